//! Exclusion constraints: no two rows agree in all `=` keys and overlap in all `&&` keys.
//!
//! ```text
//! write the row and its entries ─▶ lock its interval ─▶ search the newest entries ─▶ 23P01, or done
//!                                        ▲                        │ the conflicting row is being changed
//!                                        └── wait for that row ◀──┘
//! ```
//!
//! The locks are held until the transaction ends, and the search does not use its snapshot. So of two writers of
//! conflicting rows, on any nodes and at any isolation level, the second finds the row of the first.
//!
//! A constraint is checked after each chunk of rows; if it is DEFERRABLE, after the statement or the transaction.

mod locks;

use super::violation::column_ids;
use super::writer::Writer;
use super::{CHUNK_ROWS, lock_refused};
use crate::access::Cursor;
use crate::deferred::Unchecked;
use crate::execution::ExecContext;
use crate::inverted::{ExclusionKey, rows_in};
use crate::table_code::{IndexCode, TableCode};
use catalog::{ConstraintDescriptor, IndexId, Oid};
use core_domain::{Key, KvError, LockMode, LockedValue, ReadAt, SavepointKind, WaitPolicy};
use datum::Datum;
use locks::IntervalLocks;
use plan::access::inverted::Interval;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use std::slice::from_ref;
use std::sync::Arc;

/// An interval takes dozens of locks. A check of more rows, or in a transaction that has written more bytes, locks their
/// whole groups instead.
const INTERVAL_ROWS_MAX: usize = 64;
const INTERVAL_BYTES_MAX: u64 = 64 << 10;

/// One constraint, for one statement.
struct Checker<'a> {
    ctx: &'a ExecContext,
    code: &'a TableCode,
    index: &'a IndexCode,
}

struct KeyedRow {
    key: Key,
    values: ExclusionKey,
}

/// At the end of a statement: checks the rows, or leaves them to the transaction if their constraint is deferred.
///
/// # Errors
/// As [`check`].
pub async fn finish(unchecked: &Unchecked, ctx: &Arc<ExecContext>) -> SqlResult<()> {
    for (of, keys) in unchecked.take() {
        let is_deferred =
            constraint(ctx, of).is_some_and(|own| ctx.host.deferred().lock().timing.defers(own));
        match is_deferred {
            true => ctx.host.deferred().lock().exclusions.add(of, &keys)?,
            false => {
                // The rows may be those of a cascade.
                let Some(table) = ctx.catalog.table(of.0) else { continue };
                Box::pin(check(&ctx.acting_for(ctx.owner_of(table)), of, &keys)).await?;
            }
        }
    }
    Ok(())
}

impl Writer<'_> {
    /// Checks the rows written since the last call. Those of DEFERRABLE constraints go to `later`.
    ///
    /// # Errors
    /// As [`check`].
    pub(super) async fn check_exclusions(&self, later: &Unchecked) -> SqlResult<()> {
        for (of, keys) in self.unchecked.take() {
            match constraint(self.ctx, of).is_some_and(|own| own.deferrable) {
                true => later.add(of, &keys)?,
                false => Box::pin(check(self.ctx, of, &keys)).await?,
            }
        }
        Ok(())
    }

    /// For ON CONFLICT DO NOTHING: whether a row conflicts with `row` in one of `arbiters`, or in any constraint if there
    /// is no list. If none does, none will until the transaction ends.
    ///
    /// # Errors
    /// 55000 for a DEFERRABLE arbiter; 40001 if the transaction's snapshot lacks the conflicting row.
    pub(super) async fn is_excluded(
        &self,
        row: &[Datum],
        arbiters: Option<&[IndexId]>,
    ) -> SqlResult<bool> {
        let (ctx, code) = (&**self.ctx, &*self.code);
        let mut before = None;
        for index in &code.inverted {
            if index.index.exclusion.is_empty()
                || arbiters.is_some_and(|list| !list.contains(&index.index.id))
            {
                continue;
            }
            if code.table.constraint_of_index(index.index.oid).is_some_and(|own| own.deferrable) {
                return Err(super::violation::deferrable_arbiter());
            }
            let Some(values) = index.exclusion_key(row, &ctx.eval())? else { continue };
            let before = *before.get_or_insert_with(|| ctx.txn.savepoint(SavepointKind::Locks));
            let (checker, new) =
                (Checker { ctx, code, index }, [KeyedRow { key: Key::default(), values }]);
            if let Some((_, other)) = Box::pin(checker.lock_and_search(&new)).await? {
                ctx.txn.release_since(before).await?;
                if ctx.txn.options().isolation.keeps_snapshot() {
                    ctx.txn.lock(&[other.key], LockMode::Unchanged, ctx.wait()).await?;
                }
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Checks the rows that are under `keys` now against one constraint of one table, unless that has been dropped.
///
/// # Errors
/// 23P01, and what ends a wait.
pub async fn check(ctx: &Arc<ExecContext>, of: (Oid, Oid), keys: &[Key]) -> SqlResult<()> {
    let Some((table, index)) = constraint(ctx, of).and_then(|own| ctx.catalog.index(own.index()?))
    else {
        return Ok(());
    };
    let code = ctx.code(table)?;
    let (checker, span) =
        (Checker { ctx, code: &code, index: code.index(index.id)? }, code.row_keys.span());
    for chunk in keys.chunks(CHUNK_ROWS) {
        // A rewrite of the table has moved its rows, and validated them.
        let current = chunk.iter().filter(|key| span.contains(key)).cloned().collect();
        let rows = checker.read(current).await?;
        if let Some((row, other)) = checker.lock_and_search(&rows).await? {
            return Err(checker.violation(
                "conflicting key value violates",
                row,
                "existing key",
                &other,
            ));
        }
    }
    Ok(())
}

/// Checks all rows of a table against a new index, which has been filled.
///
/// # Errors
/// 23P01.
pub async fn validate(
    code: &Arc<TableCode>,
    index: &IndexCode,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let checker = Checker { ctx, code, index };
    let columns: Vec<usize> = index.columns().collect();
    let mut cursor = Cursor::by_key_prefix(code, &[], ctx.newest())?;
    while let Some(page) = cursor.next(ctx, &columns, usize::MAX).await? {
        ctx.note_work(0, page.len()).await?;
        for found in page {
            let Some(values) = index.exclusion_key(&found.row, &ctx.eval())? else { continue };
            checker.validate(&KeyedRow { key: found.key, values }).await?;
        }
    }
    Ok(())
}

/// The same for the rows under `keys`.
///
/// # Errors
/// 23P01.
pub async fn validate_rows(
    code: &TableCode,
    index: &IndexCode,
    keys: &[Key],
    ctx: &ExecContext,
) -> SqlResult<()> {
    let checker = Checker { ctx, code, index };
    for chunk in keys.chunks(CHUNK_ROWS) {
        for row in checker.read(chunk.to_vec()).await? {
            checker.validate(&row).await?;
        }
    }
    Ok(())
}

/// The keys of all rows that conflict with `values`, and of some others.
pub(super) async fn candidates(
    code: &TableCode,
    index: &IndexCode,
    values: &ExclusionKey,
    at: ReadAt,
    ctx: &ExecContext,
) -> SqlResult<Vec<Key>> {
    let (spans, kept) = (values.neighbors(code, index), Kept::new());
    let found = rows_in(spans, at, &kept, &mut Default::default(), ctx).await?;
    Ok(found.iter().map(|(suffix, _)| code.row_keys.of_suffix(suffix)).collect())
}

fn constraint(ctx: &ExecContext, (table, constraint): (Oid, Oid)) -> Option<&ConstraintDescriptor> {
    ctx.catalog.table(table)?.constraint(constraint)
}

impl Checker<'_> {
    async fn validate(&self, row: &KeyedRow) -> SqlResult<()> {
        match self.conflict_of(row, &|other| *other != row.key).await? {
            Some(other) => Err(self.violation("could not create", row, "key", &other)),
            None => Ok(()),
        }
    }

    /// Locks the intervals of `rows`. Returns the first that has a conflict, and the other row.
    async fn lock_and_search<'r>(
        &self,
        rows: &'r [KeyedRow],
    ) -> SqlResult<Option<(&'r KeyedRow, KeyedRow)>> {
        let (txn, locks) = (&self.ctx.txn, self.locks_for(rows));
        loop {
            let before = txn.savepoint(SavepointKind::Locks);
            locks.acquire(self.ctx).await?;
            let Some((row, other)) = self.first_conflict(rows).await? else { return Ok(None) };
            match txn.claim(from_ref(&other.key), LockMode::Unchanged, WaitPolicy::NoWait).await {
                Ok(mut locked) => {
                    let Some(LockedValue::Locked { value, .. }) = locked.pop() else {
                        return Err(lock_refused());
                    };
                    let newest = self.keyed(other.key, value.as_deref()).await?;
                    if let Some(other) =
                        newest.filter(|own| own.values.conflicts_with(&row.values, self.index))
                    {
                        return Ok(Some((row, other)));
                    }
                }
                Err(KvError::LockNotAvailable { .. }) => {
                    // The transaction that changes the row may need the interval next.
                    txn.release_since(before).await?;
                    txn.claim(from_ref(&other.key), LockMode::Unchanged, self.ctx.wait()).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn locks_for(&self, rows: &[KeyedRow]) -> IntervalLocks {
        let txn = self.ctx.txn.summary();
        let is_small = rows.len() <= INTERVAL_ROWS_MAX
            && txn.buffered_bytes <= INTERVAL_BYTES_MAX
            && !txn.has_spilled;
        let mut locks = IntervalLocks::default();
        for KeyedRow { values, .. } in rows {
            let interval = values.interval.filter(|_| is_small).unwrap_or(Interval::ALL);
            locks.add(&values.lock_keys(self.code, self.index), interval);
        }
        locks
    }

    /// A conflict between two of `rows` counts for the later one.
    async fn first_conflict<'r>(
        &self,
        rows: &'r [KeyedRow],
    ) -> SqlResult<Option<(&'r KeyedRow, KeyedRow)>> {
        let positions: HashMap<&Key, usize> = rows.iter().map(|row| &row.key).zip(0..).collect();
        for (at, row) in rows.iter().enumerate() {
            let is_earlier = |other: &Key| positions.get(other).is_none_or(|own| *own < at);
            if let Some(other) = self.conflict_of(row, &is_earlier).await? {
                return Ok(Some((row, other)));
            }
        }
        Ok(None)
    }

    async fn conflict_of(
        &self,
        row: &KeyedRow,
        counts: &(dyn Fn(&Key) -> bool + Sync),
    ) -> SqlResult<Option<KeyedRow>> {
        let mut keys =
            candidates(self.code, self.index, &row.values, self.ctx.newest(), self.ctx).await?;
        keys.retain(counts);
        for chunk in keys.chunks(CHUNK_ROWS) {
            let mut others = self.read(chunk.to_vec()).await?.into_iter();
            if let Some(other) =
                others.find(|own| own.values.conflicts_with(&row.values, self.index))
            {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    /// The newest versions of those rows that exist and can conflict.
    async fn read(&self, keys: Vec<Key>) -> SqlResult<Vec<KeyedRow>> {
        self.ctx.check_cancel()?;
        let stored = self.ctx.txn.multi_get(&keys, self.ctx.newest()).await?;
        let mut rows = Vec::new();
        for (key, stored) in keys.into_iter().zip(stored) {
            rows.extend(self.keyed(key, stored.as_deref()).await?);
        }
        Ok(rows)
    }

    /// `stored` is the newest version.
    async fn keyed(&self, key: Key, stored: Option<&[u8]>) -> SqlResult<Option<KeyedRow>> {
        let Some(stored) = stored else { return Ok(None) };
        let mut row = self.code.decode(stored, &self.index.columns().collect::<Vec<_>>())?;
        self.ctx.values_at(self.ctx.newest()).fetch_row(&mut row, expr::Needs::all).await?;
        Ok(self.index.exclusion_key(&row, &self.ctx.eval())?.map(|values| KeyedRow { key, values }))
    }

    fn violation(
        &self,
        failure: &str,
        row: &KeyedRow,
        other_is: &str,
        other: &KeyedRow,
    ) -> SqlError {
        let (table, name) = (&self.code.table, self.code.constraint_name(&self.index.index));
        let [own, other] = [row, other].map(|row| self.key_text(&row.values));
        SqlError::new(
            sqlstate::EXCLUSION_VIOLATION,
            format!("{failure} exclusion constraint \"{name}\""),
        )
        .with_detail(format!("Key {own} conflicts with {other_is} {other}."))
        .showing(column_ids(table, table.ordinals(self.index.index.key_columns())))
        .with_table(&self.code.schema_name, &table.name)
        .with_constraint(name)
    }

    /// `(room, during)=(1, [1,5))`.
    fn key_text(&self, key: &ExclusionKey) -> String {
        let table = self.code.table.with_keys_of(&self.index.index);
        let columns =
            self.index.ordinals.iter().map(|ordinal| &table.columns[*ordinal]).zip(&key.values);
        let (names, values): (Vec<&str>, Vec<String>) = columns
            .map(|(column, value)| {
                (
                    column.name.as_str(),
                    datum::text::to_string(value, &column.ty.ty, &self.ctx.types),
                )
            })
            .unzip();
        format!("({})=({})", names.join(", "), values.join(", "))
    }
}
