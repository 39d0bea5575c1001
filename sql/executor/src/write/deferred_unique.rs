//! UNIQUE constraints that are checked at the end of their transaction.
//!
//! A unique index has one place for each value. While its constraint is deferred, a new entry does
//! not take that place but *waits* under the key that a non-unique index would give it, where the
//! transaction's own scans find it. COMMIT or SET CONSTRAINTS ... IMMEDIATE moves it to its place:
//!
//! ```text
//! waiting    <value><row key>  ─▶ (empty)        no lock, no conflict
//! moved      <value>           ─▶ <row key>      waits for other writers of the value; 23505
//! ```
//!
//! No waiting entry is ever committed.

use super::CHUNK_ROWS;
use super::postponed::Postponed;
use super::row::Placed;
use super::writer::Writer;
use crate::execution::ExecContext;
use crate::table_code::IndexCode;
use catalog::keys::IndexEntry;
use core_domain::{Key, ReadAt, Value};
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

impl Writer<'_> {
    /// The constraint of `index`, if it is deferred now. One that a foreign key refers to never is.
    pub(super) fn deferred_constraint(&self, index: &IndexCode) -> Option<u32> {
        if !index.is_deferrable {
            return None;
        }
        let (ctx, table) = (self.ctx, &self.code.table);
        let constraint = table.constraint_of_index(index.index.oid)?;
        let mut children = ctx.catalog.referenced_by(table.oid);
        let is_deferred = ctx.host.deferred().lock().timing.defers(constraint)
            && !children.any(|(_, _, key)| key.referenced_index == index.index.oid);
        is_deferred.then_some(constraint.oid)
    }

    /// Makes `entry`, a new one of `index`, a waiting one if its constraint is deferred.
    ///
    /// # Errors
    /// 53200; 0A000 among provisional writes.
    pub(super) fn defer(&self, index: &IndexCode, entry: &mut Option<IndexEntry>) -> SqlResult<()> {
        // A statement that is the only write of its transaction checks at its own end.
        let others_write =
            || self.ctx.host.in_block() || self.ctx.unseen.is_some() || self.ctx.calls_routines;
        let constraint = self.deferred_constraint(index).filter(|_| others_write());
        let (Some(constraint), Some(entry @ IndexEntry { exclusive: true, .. })) =
            (constraint, entry)
        else {
            return Ok(());
        };
        if self.ctx.is_provisional {
            return Err(SqlError::unsupported(
                "a deferred UNIQUE constraint in provisional writes",
            ));
        }
        let placed = std::mem::replace(entry, waiting(index, entry));
        self.ctx.host.deferred().lock().put_off_entry(
            (self.code.table.oid, constraint),
            entry.key.clone(),
            placed,
        )
    }

    /// Stores `entry` as a waiting one, whether or not its constraint is deferred.
    pub(super) fn put_waiting(&self, entry: &IndexEntry) -> SqlResult<()> {
        let table = &self.code.table;
        let index = self.code.index_of(&entry.key);
        let constraint = index.and_then(|index| table.constraint_of_index(index.index.oid));
        let (index, constraint) = index
            .zip(constraint)
            .ok_or_else(|| SqlError::internal("a deferrable index has no constraint"))?;
        let IndexEntry { key, value, .. } = waiting(index, entry);
        self.ctx.txn.put(key.clone(), value)?;
        self.ctx.host.deferred().lock().put_off_entry(
            (table.oid, constraint.oid),
            key,
            entry.clone(),
        )
    }

    /// [`Writer::defer`] for all entries of new rows.
    pub(super) fn defer_all(&self, placed: &mut [Placed]) -> SqlResult<()> {
        for (at, index) in self.code.indexes.iter().enumerate().filter(|(_, i)| i.is_deferrable) {
            placed.iter_mut().try_for_each(|place| self.defer(index, &mut place.entries[at]))?;
        }
        Ok(())
    }

    /// Makes `entry`, that of an existing row, a waiting one if that is how it is stored.
    pub(super) async fn locate(
        &self,
        index: &IndexCode,
        entry: &mut Option<IndexEntry>,
    ) -> SqlResult<()> {
        let Some(entry) = entry.as_mut().filter(|entry| index.is_deferrable && entry.exclusive)
        else {
            return Ok(());
        };
        let waiting = waiting(index, entry);
        let may_wait = self.ctx.host.deferred().lock().has_entry(&waiting.key);
        if may_wait && self.ctx.txn.get(&waiting.key, ReadAt::Latest).await?.is_some() {
            *entry = waiting;
        }
        Ok(())
    }
}

/// Moves those of `entries` that still wait to their places in an index of `table`.
///
/// # Errors
/// 23505, and what ends a wait.
pub async fn check(
    ctx: &Arc<ExecContext>,
    table: u32,
    mut entries: Vec<IndexEntry>,
) -> SqlResult<()> {
    let Some(table) = ctx.catalog.table(table) else { return Ok(()) };
    let writer = Writer::new(ctx, ctx.code(table)?);
    // The index may have been dropped, or built anew with a rewrite of its table.
    let with_index = |entry: IndexEntry| Some((writer.code.index_of(&entry.key)?, entry));
    entries.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    let entries = Vec::from_iter(entries.into_iter().filter_map(with_index));
    for chunk in entries.chunks(CHUNK_ROWS) {
        ctx.check_cancel()?;
        let keys: Vec<Key> = chunk.iter().map(|(index, entry)| waiting(index, entry).key).collect();
        let found = ctx.txn.multi_get(&keys, ReadAt::Latest).await?;
        let mut moved = Vec::with_capacity(chunk.len());
        for (((index, entry), key), found) in chunk.iter().zip(keys).zip(found) {
            // They may have changed while it waited.
            let Some(included) = found else { continue };
            ctx.txn.delete(key)?;
            let value = [&included, index.keys.split_value(&entry.value).1].concat().into();
            moved.push(IndexEntry { value, ..entry.clone() });
        }
        Postponed::of(moved).put_rest(&writer).await?;
    }
    Ok(())
}

fn waiting(index: &IndexCode, entry: &IndexEntry) -> IndexEntry {
    let (included, row) = index.keys.split_value(&entry.value);
    let key = [entry.key.as_slice(), row].concat().into();
    IndexEntry { key, value: Value::copy_from_slice(included), exclusive: false }
}
