//! Finds and locks the rows that refer to one parent by a foreign key.

use super::referential::row_with;
use super::{CHUNK_ROWS, exclusion, lock_refused};
use crate::access::{Cursor, Found};
use crate::execution::ExecContext;
use crate::table_code::{IndexCode, TableCode};
use catalog::rows::{Externals, Lineage, externals_of};
use core_domain::hash::HashSet;
use core_domain::{Key, LockMode, LockedValue, ReadAt};
use datum::{Datum, RangeSet, eq_as};
use expr::Needs;
use sql_base::memory::{Kept, row_bytes};
use sql_error::SqlResult;
use std::sync::Arc;

/// Rows whose `columns` equal `values`, a parent's.
pub(super) struct Children<'a> {
    pub code: &'a Arc<TableCode>,
    pub columns: &'a [usize],
    pub values: &'a [Datum],
    /// The last column need only overlap its value.
    by_overlap: bool,
    kept: Kept,
}

impl<'a> Children<'a> {
    pub fn new(code: &'a Arc<TableCode>, columns: &'a [usize], values: &'a [Datum]) -> Self {
        Self { code, columns, values, by_overlap: false, kept: Kept::new() }
    }

    /// For either end of a foreign key with PERIOD.
    pub fn overlapping(self) -> Self {
        Self { by_overlap: true, ..self }
    }

    /// As they are at one moment, or one that moves meanwhile might not be met. Only their `columns` are decoded.
    pub async fn find(&self, ctx: &ExecContext) -> SqlResult<Vec<Found>> {
        let (code, now) = (self.code, ctx.read_at_now().await?);
        if let Some(index) = self.temporal_index() {
            return Box::pin(self.search(index, now, ctx)).await;
        }
        let mut cursor = match self.by_index(now, ctx)? {
            Some(cursor) => cursor,
            None => Cursor::by_key_prefix(code, &[], now)?,
        };
        let mut found = Vec::new();
        while let Some(page) =
            cursor.next_for(ctx, self.columns, usize::MAX, || self.needs()).await?
        {
            ctx.check_cancel()?;
            for row in page.into_iter().filter(|found| self.have(&found.row, ctx)) {
                self.kept.bytes(row.key.len() + row_bytes(&row.row))?;
                found.push(row);
            }
        }
        Ok(found)
    }

    /// An index whose leading columns are the constraint's, in any order, finds them without a scan.
    pub fn by_index(&self, now: ReadAt, ctx: &ExecContext) -> SqlResult<Option<Cursor>> {
        let (code, columns) = (self.code, self.equal_columns());
        let leads = |ordinals: &[usize]| {
            ordinals.len() >= columns.len()
                && ordinals[..columns.len()].iter().all(|o| columns.contains(o))
        };
        let arranged = |ordinals: &[usize]| -> Vec<Datum> {
            let place_of = |o: &usize| columns.iter().position(|c| c == o);
            let value_of = |o: &usize| place_of(o).map(|at| self.values[at].clone());
            ordinals[..columns.len()].iter().filter_map(value_of).collect()
        };
        // Its keys must not tell apart texts that a column's collation finds equal.
        let finds_all = |index: &catalog::IndexDescriptor| {
            index.columns.iter().take(columns.len()).enumerate().all(|(at, key)| {
                let own = code.table.column(key.column);
                let own = own.and_then(|column| ctx.catalog.column_equality(column));
                own.is_none() || own == index.collator(at)
            })
        };
        let row_key = code.table.row_key_ordinals();
        let index = code.indexes.iter().position(|i| {
            i.is_public() && i.predicate.is_none() && leads(&i.ordinals) && finds_all(&i.index)
        });
        if leads(&row_key) {
            return Cursor::by_key_prefix(code, &arranged(&row_key), now).map(Some);
        }
        let by = |at: usize| {
            Cursor::by_index_prefix(code, at, &arranged(&code.indexes[at].ordinals), now)
        };
        index.map(by).transpose()
    }

    fn equal_columns(&self) -> &[usize] {
        &self.columns[..self.columns.len() - usize::from(self.by_overlap)]
    }

    /// That of a key WITHOUT OVERLAPS over the columns.
    fn temporal_index(&self) -> Option<&IndexCode> {
        self.code.inverted.iter().find(|own| {
            self.by_overlap
                && own.index.temporal.is_some()
                && own.ordinals.last() == self.columns.last()
                && own.ordinals.iter().all(|ordinal| self.columns.contains(ordinal))
        })
    }

    async fn search(
        &self,
        index: &IndexCode,
        at: ReadAt,
        ctx: &ExecContext,
    ) -> SqlResult<Vec<Found>> {
        let sought = row_with(&self.code.table, self.columns, self.values);
        let Some(sought) = index.exclusion_key(&sought, &ctx.eval())? else {
            return Ok(Vec::new());
        };
        let keys = exclusion::candidates(self.code, index, &sought, at, ctx).await?;
        let mut found = Vec::new();
        for keys in keys.chunks(CHUNK_ROWS) {
            ctx.check_cancel()?;
            for (key, value) in keys.iter().zip(ctx.txn.multi_get(keys, at).await?) {
                let Some(value) = value else { continue };
                let mut row = self.code.decode_all(&value)?;
                ctx.values_at(at).fetch_row(&mut row, || self.needs()).await?;
                if self.have(&row, ctx) {
                    self.kept.bytes(key.len() + row_bytes(&row))?;
                    found.push(Found::new(key.clone(), row));
                }
            }
        }
        Ok(found)
    }

    /// The other large values of the rows that it finds and locks stay external.
    fn needs(&self) -> Needs {
        Needs::columns(self.columns.iter().copied())
    }

    /// Whether `row` is one.
    fn have(&self, row: &[Datum], ctx: &ExecContext) -> bool {
        if self.by_overlap {
            let last = self.columns.len() - 1;
            let periods =
                RangeSet::of(&row[self.columns[last]]).zip(RangeSet::of(&self.values[last]));
            if !periods.is_some_and(|(own, sought)| own.overlaps(sought)) {
                return false;
            }
        }
        self.equal_columns().iter().zip(self.values).all(|(column, value)| {
            let datum = &row[*column];
            let column = &self.code.table.columns[*column];
            let ty = &column.ty.ty;
            match ctx.catalog.column_equality(column) {
                _ if datum.is_null() => false,
                Some(collator) => eq_as(ty, &collator.key(ty, datum), &collator.key(ty, value)),
                None => eq_as(ty, datum, value),
            }
        })
    }

    /// Locks those `found`, and others that they turn out to have become; `enough` of them or all. Answers their
    /// newest versions. No row comes to refer to a parent that is locked.
    pub async fn lock(
        &self,
        found: Vec<Found>,
        mode: LockMode,
        enough: usize,
        ctx: &ExecContext,
    ) -> SqlResult<Vec<(Found, Lineage, Externals)>> {
        self.lock_decoding(found, mode, enough, None, ctx).await
    }

    /// As [`lock`](Self::lock). With `wanted`, only those columns and the constraint's are decoded, and the others are NULL.
    pub async fn lock_decoding(
        &self,
        mut found: Vec<Found>,
        mode: LockMode,
        enough: usize,
        mut wanted: Option<Vec<usize>>,
        ctx: &ExecContext,
    ) -> SqlResult<Vec<(Found, Lineage, Externals)>> {
        if let Some(wanted) = &mut wanted {
            wanted.extend_from_slice(self.columns);
            wanted.sort_unstable();
            wanted.dedup();
        }
        let mut locked = Vec::with_capacity(enough.min(found.len()));
        loop {
            let mut has_moved = false;
            for some in found.chunks(enough.min(found.len()).max(1)) {
                let keys: Vec<Key> = some.iter().map(|found| found.key.clone()).collect();
                let answers = ctx.txn.lock(&keys, mode, ctx.wait()).await?;
                for (key, answer) in keys.into_iter().zip(answers) {
                    match answer {
                        LockedValue::Locked { value: Some(value), .. } => {
                            let mut row = match &wanted {
                                Some(wanted) => self.code.decode(&value, wanted)?,
                                None => self.code.decode_all(&value)?,
                            };
                            ctx.values_at(ReadAt::Latest)
                                .fetch_row(&mut row, || self.needs())
                                .await?;
                            match self.have(&row, ctx) {
                                true => locked.push((
                                    Found::new(key, row),
                                    Lineage::of(&value)?,
                                    externals_of(&value)?,
                                )),
                                false => has_moved = true,
                            }
                        }
                        // Deleted, or it has another key now; so it may have if there is another row.
                        LockedValue::Locked { value: None, .. } => has_moved = true,
                        LockedValue::Skipped => return Err(lock_refused()),
                    }
                }
                if locked.len() >= enough {
                    return Ok(locked);
                }
            }
            if !has_moved {
                return Ok(locked);
            }
            let known: HashSet<Key> = locked.iter().map(|(found, ..)| found.key.clone()).collect();
            found = self.find(ctx).await?;
            found.retain(|found| !known.contains(&found.key));
        }
    }
}
