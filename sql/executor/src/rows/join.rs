//! Hash joins: one side is kept in a table, and the rows of the other look for their partners there.
//!
//! Without equalities all rows share one key, which makes it a nested loop.

use super::keys::{self, ENTRY_BYTES};
use crate::execution::{ALL, BATCH_ROWS, Batch, Demand, Input, Operator, QueryContext};
use async_trait::async_trait;
use core_domain::hash::HashMap;
use datum::Datum;
use expr::work::STEP;
use expr::{EvalContext, Expr, Needs};
use plan::physical::{Join, JoinMethod, JoinType};
use smallvec::SmallVec;
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::SqlResult;
use std::collections::VecDeque;
use std::sync::Arc;

/// A rewound table keeps its room for at most so many rows, and for a key of so many bytes. That room is not counted as memory.
const SPARE_ROWS_MAX: usize = 64;
const SPARE_KEY_BYTES_MAX: usize = 256;

/// The kept side of a join.
pub(super) struct Table {
    plan: Arc<Join>,
    is_left: bool,
    entries: Vec<Entry>,
    /// The first and the last entry with each [`JoinKey::Bytes`].
    chains: HashMap<SmallVec<u8, 24>, (usize, usize)>,
    /// The same for each [`JoinKey::Word`].
    word_chains: HashMap<i64, (usize, usize)>,
    key: Vec<u8>,
    /// The pair that the filter is tested on.
    pair: Row,
    kept: Kept,
}

enum JoinKey {
    Null,
    /// One value of eight bytes. Most joins are on an integer.
    Word(i64),
    /// It is in [`Table::key`].
    Bytes,
}

struct Entry {
    row: Row,
    next: Option<usize>,
    has_partner: bool,
}

/// A row of the other side, on its way along its chain.
pub(super) struct Probe {
    pub row: Row,
    at: Option<usize>,
    pub has_partner: bool,
    /// Its last pair may take the values of `row`, because it will probe no other table.
    is_final: bool,
}

impl Table {
    pub fn new(plan: &Arc<Join>) -> Self {
        let (plan, is_left) = (plan.clone(), plan.method == JoinMethod::HashLeft);
        let (entries, chains, kept) = (Vec::new(), HashMap::default(), Kept::new());
        let (word_chains, key, pair) = (HashMap::default(), Vec::new(), Row::new());
        Self { plan, is_left, entries, chains, word_chains, key, pair, kept }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// The memory that its rows take.
    pub fn bytes(&self) -> usize {
        self.kept.counted()
    }

    pub fn clear(&mut self) {
        self.entries.clear();
        self.chains.clear();
        self.word_chains.clear();
        self.kept.give_back();
    }

    /// Clears it, and frees its memory unless that is little.
    pub fn rewind(&mut self) {
        if self.entries.capacity() > SPARE_ROWS_MAX || self.key.capacity() > SPARE_KEY_BYTES_MAX {
            *self = Self::new(&self.plan);
        } else {
            self.clear();
            self.pair.clear();
        }
    }

    /// Whether its rows without a partner are part of the result.
    fn keeps_unmatched(&self) -> bool {
        self.plan.kind == JoinType::Full
            || (self.is_left && matches!(self.plan.kind, JoinType::Left | JoinType::Anti))
    }

    /// Computes the key of a left or right row.
    #[inline]
    fn compute_key(
        &mut self,
        row: &[Datum],
        is_left: bool,
        eval: &EvalContext<'_>,
    ) -> SqlResult<JoinKey> {
        let exprs = self.plan.on.iter().map(|(left, right)| if is_left { left } else { right });
        if self.plan.on.len() == 1
            && let Some(Expr::Column { index, .. }) = exprs.clone().next()
        {
            match &row[*index] {
                Datum::Int4(number) => return Ok(JoinKey::Word(i64::from(*number))),
                Datum::Int8(number) => return Ok(JoinKey::Word(*number)),
                _ => {}
            }
        }
        if !keys::of_exprs(exprs, row, eval, &mut self.key)? {
            return Ok(JoinKey::Null);
        }
        Ok(keys::as_word(&self.key).map_or(JoinKey::Bytes, JoinKey::Word))
    }

    pub fn extend(&mut self, rows: Vec<Row>, eval: &EvalContext<'_>) -> SqlResult<()> {
        let (mut bytes, count) = (0, rows.len());
        eval.charge(STEP * count)?;
        self.entries.reserve(count);
        for (done, row) in rows.into_iter().enumerate() {
            let at = self.entries.len();
            let keys_max = if self.plan.on.is_empty() { 1 } else { count - done };
            let (chain, key_bytes) = match self.compute_key(&row, self.is_left, eval)? {
                JoinKey::Word(word) => {
                    self.word_chains.reserve(keys_max);
                    (Some(self.word_chains.entry(word).or_insert((at, at))), size_of::<i64>())
                }
                JoinKey::Bytes => {
                    self.chains.reserve(keys_max);
                    let chain = self.chains.entry(SmallVec::from(&self.key[..]));
                    (Some(chain.or_insert((at, at))), self.key.len())
                }
                JoinKey::Null if self.keeps_unmatched() => (None, 0),
                JoinKey::Null => continue,
            };
            match chain.map(|(_, last)| std::mem::replace(last, at)) {
                Some(last) if last == at => bytes += ENTRY_BYTES + key_bytes,
                Some(last) => self.entries[last].next = Some(at),
                None => {}
            }
            bytes += size_of::<Entry>() + row_bytes(&row);
            self.entries.push(Entry { row, next: None, has_partner: false });
        }
        self.kept.bytes(bytes)
    }

    #[inline]
    pub fn probe(&mut self, row: Row, eval: &EvalContext<'_>) -> SqlResult<Probe> {
        let key = match self.entries.is_empty() {
            true => JoinKey::Null,
            false => self.compute_key(&row, !self.is_left, eval)?,
        };
        let chain = match key {
            JoinKey::Null => None,
            JoinKey::Word(word) => self.word_chains.get(&word),
            JoinKey::Bytes => self.chains.get(&self.key[..]),
        };
        Ok(Probe { row, at: chain.map(|(first, _)| *first), has_partner: false, is_final: false })
    }

    /// Adds the probe's pairs to `out` until that has `rows_max` rows. True when it has no more.
    pub fn pairs(
        &mut self,
        probe: &mut Probe,
        out: &mut Vec<Row>,
        rows_max: usize,
        eval: &EvalContext<'_>,
    ) -> SqlResult<bool> {
        let Join { kind, filter, .. } = &*self.plan;
        let needs_one = matches!(kind, JoinType::Semi | JoinType::Anti);
        while let Some(at) = probe.at {
            if out.len() >= rows_max {
                return Ok(false);
            }
            eval.charge(STEP)?;
            let entry = &mut self.entries[at];
            probe.at = entry.next;
            if needs_one && self.is_left && entry.has_partner {
                // Without a filter, the same probe has found all the rest of the chain.
                probe.at = entry.next.filter(|_| filter.is_some());
                continue;
            }
            let (left, right) =
                if self.is_left { (&entry.row, &probe.row) } else { (&probe.row, &entry.row) };
            if !passes(filter.as_ref(), left, right, &mut self.pair, eval)? {
                continue;
            }
            match (kind, self.is_left) {
                (JoinType::Semi, true) => out.push(left.clone()),
                (JoinType::Anti, true) => {}
                (JoinType::Semi | JoinType::Anti, false) => probe.at = None,
                _ if filter.is_some() => out.push(std::mem::take(&mut self.pair)),
                _ if probe.is_final && probe.at.is_none() => {
                    out.push(last_pair(&entry.row, self.is_left, &mut probe.row))
                }
                _ => out.push([&left[..], right].concat()),
            }
            (entry.has_partner, probe.has_partner) = (true, true);
        }
        Ok(true)
    }

    /// What a row adds to the result after all its pairs.
    pub fn conclude(&self, probe: Probe) -> Option<Row> {
        let Probe { mut row, has_partner, .. } = probe;
        match (self.plan.kind, has_partner) {
            _ if self.is_left => None,
            (JoinType::Semi, true) | (JoinType::Anti, false) => Some(row),
            (JoinType::Left | JoinType::Full, false) => {
                row.resize(row.len() + self.plan.right.fields.len(), Datum::Null);
                Some(row)
            }
            _ => None,
        }
    }

    /// Of the entries in `range`, those without a partner as rows of the result.
    fn unmatched(&mut self, range: std::ops::Range<usize>) -> Vec<Row> {
        let (is_left, plan) = (self.is_left, &self.plan);
        let alone = self.entries[range].iter_mut().filter(|entry| !entry.has_partner);
        let padded = alone.map(|entry| {
            let row = std::mem::take(&mut entry.row);
            let nulls = |side: &plan::physical::Node| vec![Datum::Null; side.fields.len()];
            match (plan.kind, is_left) {
                (JoinType::Anti, _) => row,
                (_, true) => [row, nulls(&plan.right)].concat(),
                (_, false) => [nulls(&plan.left), row].concat(),
            }
        });
        padded.collect()
    }
}

/// Joins the row of a table's `entry` with the values of `probe`, which it moves.
fn last_pair(entry: &[Datum], is_entry_left: bool, probe: &mut Row) -> Row {
    let mut pair = Vec::with_capacity(entry.len() + probe.len());
    if is_entry_left {
        pair.extend_from_slice(entry);
        pair.append(probe);
    } else {
        pair.append(probe);
        pair.extend_from_slice(entry);
    }
    pair
}

/// What a join reads of its left or its right rows.
pub(super) fn needs(plan: &Join, is_left: bool) -> Needs {
    let width = plan.left.fields.len();
    let tested = plan.filter.iter().flat_map(Expr::columns);
    let keys = plan.on.iter().map(|(left, right)| if is_left { left } else { right });
    Needs::of(keys).and_columns(tested.filter_map(|at| match is_left {
        true => (at < width).then_some(at),
        false => at.checked_sub(width),
    }))
}

/// Tests `filter` on [left][right], which it leaves in `pair`.
fn passes(
    filter: Option<&Expr>,
    left: &[Datum],
    right: &[Datum],
    pair: &mut Row,
    eval: &EvalContext<'_>,
) -> SqlResult<bool> {
    let Some(filter) = filter else { return Ok(true) };
    pair.clear();
    pair.reserve(left.len() + right.len());
    pair.extend_from_slice(left);
    pair.extend_from_slice(right);
    filter.holds(pair, eval)
}

/// Rows that wait for their turn to probe a table.
#[derive(Default)]
pub(super) struct Probes {
    pub waiting: VecDeque<Row>,
    current: Option<Probe>,
}

impl Probes {
    pub fn is_empty(&self) -> bool {
        self.current.is_none() && self.waiting.is_empty()
    }

    /// The next rows of the result, about `wanted` at most.
    pub fn run(
        &mut self,
        table: &mut Table,
        wanted: usize,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Vec<Row>> {
        let rows_max = wanted.min(BATCH_ROWS);
        let mut out = Vec::with_capacity(self.waiting.len().min(rows_max));
        while out.len() < rows_max {
            let mut probe = match self.current.take() {
                Some(probe) => probe,
                None => match self.waiting.pop_front() {
                    Some(row) => Probe { is_final: true, ..table.probe(row, eval)? },
                    None => break,
                },
            };
            match table.pairs(&mut probe, &mut out, rows_max, eval)? {
                true => out.extend(table.conclude(probe)),
                false => self.current = Some(probe),
            }
        }
        Ok(out)
    }
}

pub(super) struct HashJoin {
    table: Table,
    build: Input,
    is_built: bool,
    probe: Input,
    probes: Probes,
    /// So many entries have been looked at for rows without a partner.
    swept: usize,
}

impl HashJoin {
    pub fn new(plan: &Arc<Join>) -> Self {
        let table = Table::new(plan);
        let [left, right] = [&plan.left, &plan.right].map(|side| Input::open(side, Demand::All));
        let (build, probe) = if table.is_left { (left, right) } else { (right, left) };
        Self { table, build, is_built: false, probe, probes: Probes::default(), swept: 0 }
    }
}

#[async_trait]
impl Operator for HashJoin {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let table = &mut self.table;
        if !std::mem::replace(&mut self.is_built, true) {
            while let Some(rows) =
                self.build.next_for(context, ALL, || needs(&table.plan, table.is_left)).await?
            {
                table.extend(rows, &context.eval.borrow())?;
            }
            if table.len() == 0
                && (table.is_left || matches!(table.plan.kind, JoinType::Inner | JoinType::Semi))
            {
                return Ok(None);
            }
        }
        if self.probes.is_empty() {
            match self
                .probe
                .next_for(context, wanted, || needs(&table.plan, !table.is_left))
                .await?
            {
                Some(rows) => self.probes.waiting = rows.into(),
                None if table.keeps_unmatched() && self.swept < table.len() => {
                    let range = self.swept..table.len().min(self.swept + BATCH_ROWS);
                    self.swept = range.end;
                    return Ok(Some(table.unmatched(range)));
                }
                None => return Ok(None),
            }
        }
        self.probes.run(table, wanted, &context.eval.borrow()).map(Some)
    }

    fn rewind(&mut self) -> bool {
        self.table.rewind();
        self.build.rewind();
        self.probe.rewind();
        (self.is_built, self.probes, self.swept) = (false, Probes::default(), 0);
        true
    }
}
