//! The entries of a row in an inverted index.
//!
//! The index of an exclusion constraint has one more entry for each row that can conflict, under key number 255. Its
//! term is the fingerprint of the `=` keys, the row's *group*, followed by the interval of the first `&&` key.

use crate::table_code::{IndexCode, TableCode};
use catalog::ExclusionOperator;
use catalog::keys::IndexEntry;
use core_domain::{Key, Span, TxnId, Value};
use datum::{Datum, RangeSet, memcmp};
use expr::EvalContext;
use plan::access::inverted::{Interval, TermKeys, fingerprint, terms_of};
use sql_error::{SqlResult, sqlstate};

/// Key numbers that no index has: for the entries of exclusion constraints, and for their locks, which hold no values.
const EXCLUSION_ENTRIES: u8 = 255;
const EXCLUSION_LOCKS: u8 = 254;

/// What an exclusion constraint compares of one row.
pub struct ExclusionKey {
    /// One for each key of the index.
    pub values: Vec<Datum>,
    /// The `=` keys, encoded.
    group: Vec<u8>,
    /// That of the first `&&` key, if there is one.
    pub interval: Option<Interval>,
}

impl IndexCode {
    /// All entries that `writer` adds for a row, for any kind of index.
    pub fn entries(
        &self,
        code: &TableCode,
        row: &[Datum],
        key: &Key,
        writer: TxnId,
        eval: &EvalContext<'_>,
    ) -> SqlResult<impl Iterator<Item = IndexEntry> + use<>> {
        let (ordered, terms) = match &self.vector {
            Some(vector) => (
                None,
                Vec::from_iter(
                    self.key_values(row, eval)?
                        .map(|_| vector.queue.entry(writer, key))
                        .transpose()?,
                ),
            ),
            None if self.index.is_ordered() => (self.entry(row, key, eval)?, Vec::new()),
            None => (None, self.term_entries(code, row, key, eval)?),
        };
        let entry = |key| IndexEntry { key, value: Value::new(), exclusive: false };
        Ok(ordered.into_iter().chain(terms.into_iter().map(entry)))
    }

    /// The keys of a row's entries in an inverted index, ascending and each once.
    pub fn term_entries(
        &self,
        code: &TableCode,
        row: &[Datum],
        key: &Key,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Vec<Key>> {
        let Some(values) = self.key_values(row, eval)? else { return Ok(Vec::new()) };
        if self.index.temporal.is_some()
            && values
                .last()
                .is_some_and(|period| !period.is_null() && Interval::of(period).is_none())
        {
            let (table, keys) = (&code.table.name, code.table.index_keys(&self.index));
            let column = keys.last().map_or("", |(name, _)| *name);
            let message = format!(
                "empty WITHOUT OVERLAPS value found in column \"{column}\" in relation \"{table}\""
            );
            return Err(sql_error::SqlError::new(sqlstate::CHECK_VIOLATION, message));
        }
        let mut entries = Vec::new();
        for (at, (value, class)) in values.iter().zip(self.index.kind.term_classes()).enumerate() {
            let keys = TermKeys::new(code.table.id, self.index.id, at as u8);
            let terms = terms_of(*class, value, self.keys.column_type(at), eval)?;
            entries.extend(terms.iter().map(|term| keys.entry(term, key)));
        }
        if let Some(own) = ExclusionKey::new(self, values)? {
            let term = own.interval.map(Interval::term).unwrap_or_default();
            entries.push(own.group_keys(code, self, EXCLUSION_ENTRIES).entry(&term, key));
        }
        eval.sort(&mut entries, Key::cmp)?;
        entries.dedup();
        Ok(entries)
    }

    /// `None` if the row can conflict with no other.
    pub(crate) fn exclusion_key(
        &self,
        row: &[Datum],
        eval: &EvalContext<'_>,
    ) -> SqlResult<Option<ExclusionKey>> {
        self.key_values(row, eval)?.map_or(Ok(None), |values| ExclusionKey::new(self, values))
    }

    /// `None` if a partial index leaves the row out.
    pub(crate) fn key_values(
        &self,
        row: &[Datum],
        eval: &EvalContext<'_>,
    ) -> SqlResult<Option<Vec<Datum>>> {
        if let Some(predicate) = &self.predicate
            && !predicate.covers(row, eval)?
        {
            return Ok(None);
        }
        let row = self.with_keys(row, eval)?;
        Ok(Some(self.ordinals.iter().map(|ordinal| row[*ordinal].clone()).collect()))
    }
}

impl ExclusionKey {
    fn new(index: &IndexCode, values: Vec<Datum>) -> SqlResult<Option<Self>> {
        if index.index.exclusion.is_empty() || values.iter().any(Datum::is_null) {
            return Ok(None);
        }
        let (mut group, mut interval) = (Vec::new(), None);
        for (at, (value, operator)) in values.iter().zip(&index.index.exclusion).enumerate() {
            if *operator == ExclusionOperator::Equal {
                memcmp::encode(value, index.keys.column_type(at), false, false, &mut group)?;
            } else if *operator != ExclusionOperator::NotEqual {
                let extent = if *operator == ExclusionOperator::Adjacent {
                    Interval::touching
                } else {
                    Interval::of
                };
                let Some(own) = extent(value) else { return Ok(None) };
                interval.get_or_insert(own);
            }
        }
        Ok(Some(Self { values, group, interval }))
    }

    pub fn conflicts_with(&self, other: &Self, index: &IndexCode) -> bool {
        index.index.exclusion.iter().enumerate().all(|(at, operator)| {
            let (a, b) = (&self.values[at], &other.values[at]);
            match operator {
                ExclusionOperator::Equal => self.group == other.group,
                ExclusionOperator::NotEqual => !datum::eq_as(index.keys.column_type(at), a, b),
                ExclusionOperator::Overlaps => overlap(a, b),
                ExclusionOperator::Adjacent => {
                    RangeSet::of(a).zip(RangeSet::of(b)).is_some_and(|(a, b)| a.is_adjacent_to(b))
                }
            }
        })
    }

    /// Spans with the entries of all rows that conflict with this one, and of some others.
    pub fn neighbors(&self, code: &TableCode, index: &IndexCode) -> Vec<Span> {
        let keys = self.group_keys(code, index, EXCLUSION_ENTRIES);
        self.interval
            .map_or_else(|| vec![Span::prefix(keys.prefix_of(&[]))], |own| own.overlapping(&keys))
    }

    /// Names the locks of its group.
    pub fn lock_keys(&self, code: &TableCode, index: &IndexCode) -> TermKeys {
        self.group_keys(code, index, EXCLUSION_LOCKS)
    }

    fn group_keys(&self, code: &TableCode, index: &IndexCode, number: u8) -> TermKeys {
        TermKeys::new(code.table.id, index.index.id, number).within(&fingerprint(&self.group))
    }
}

fn overlap(a: &Datum, b: &Datum) -> bool {
    match (a, b) {
        (Datum::Inet(a), Datum::Inet(b)) => a.contains(*b) || b.contains(*a),
        (Datum::Figure(a), Datum::Figure(b)) => a.overlaps(b) == Some(true),
        _ => RangeSet::of(a).zip(RangeSet::of(b)).is_some_and(|(a, b)| a.overlaps(b)),
    }
}
