//! Finds and stores the mark of a row: which provisional write changed it last, and when.
//!
//! | Table | Its marks are | For | They also record |
//! |---|---|---|---|
//! | With `nonvoter_localities` | In its own storage ([`catalog::marks`]) | `edge_away_max` | Every deletion |
//! | Any other | In the system range | A day | |
//!
//! A mark counts only while no later commit has changed its row. In a table's storage, its writer is a record of the [`Mark`] and
//! a timestamp: that of the deletion if an earlier commit has made it, and otherwise zero.

use super::locks::Ahead;
use super::{Mark, decode, encode};
use catalog::marks::{self, StoredMark};
use catalog::{Catalog, TableDescriptor};
use core_domain::time::cluster_micros;
use core_domain::{Key, ReadAt, TableId, Timestamp};
use executor::execution::ExecContext;
use sql_error::SqlResult;
use std::collections::HashMap;

/// The marks as one merge transaction sees them.
#[derive(Default)]
pub(super) struct Marks {
    /// What earlier hints wrote in this transaction.
    pub written: HashMap<Key, Mark>,
    /// The last switch of each storage that has been looked up.
    switches: HashMap<TableId, Option<Timestamp>>,
}

/// A row as its lock has returned it.
pub(super) struct LockedRow<'a> {
    pub table: &'a TableDescriptor,
    pub key: &'a Key,
    pub exists: bool,
    /// Zero if it has no version.
    pub committed_at: Timestamp,
    /// It has the values and the version that the hint's writer saw.
    pub is_as_seen: bool,
}

/// The last change of a row.
pub(super) struct LastChange {
    /// Its commit. Zero if that is not known.
    pub at: Timestamp,
    /// `None` if it is not known to be provisional.
    pub mark: Option<Mark>,
    /// It is a deletion, and the table has a record of it.
    pub is_recorded_deletion: bool,
}

impl Marks {
    /// Locks the row's mark.
    pub async fn last_change(
        &mut self,
        ctx: &ExecContext,
        ahead: &mut Ahead,
        row: &LockedRow<'_>,
    ) -> SqlResult<LastChange> {
        let (at, are_kept) = (row.committed_at, marks::are_kept(row.table, &ctx.catalog));
        if let Some(mark) = self.written.get(row.key) {
            let is_recorded_deletion = are_kept && !row.exists;
            return Ok(LastChange { at, mark: Some(mark.clone()), is_recorded_deletion });
        }
        let mut found = read(ctx, ahead, row, are_kept).await?;
        if at == Timestamp::ZERO {
            // Only the mark is left, and a later deletion may have gone unrecorded.
            if found.is_some() {
                let switch = self.switch(ctx, row.table.id).await?;
                found = found.filter(|own| switch.is_none_or(|switch| own.at > switch));
            }
        } else if found.is_none()
            && !row.is_as_seen
            && self.switch(ctx, row.table.id).await?.is_some()
        {
            // The mark may date from before the table gained or lost its rule.
            let older = read(ctx, ahead, row, !are_kept).await?;
            found = older.map(|own| LastChange { is_recorded_deletion: false, ..own });
        }
        Ok(found.unwrap_or(LastChange { at, mark: None, is_recorded_deletion: false }))
    }

    async fn switch(&mut self, ctx: &ExecContext, table: TableId) -> SqlResult<Option<Timestamp>> {
        if let Some(known) = self.switches.get(&table) {
            return Ok(*known);
        }
        let key = marks::switch_key(table);
        let at = match ctx.txn.get(&key, ReadAt::Latest).await? {
            Some(value) => Some(marks::decode_switch(&key, &value)?.1),
            None => None,
        };
        self.switches.insert(table, at);
        Ok(at)
    }
}

/// Where a merge stores the mark of the row at `row`.
pub(super) fn key_of(row: &Key, catalog: &Catalog) -> Key {
    match keeper_of(row, catalog) {
        Some(table) => marks::key(table, row),
        None => Mark::key(row),
    }
}

/// Stores the mark of the row at `row`. `deleted_at` is `None` if the row exists, and zero if this transaction deletes it.
pub(super) fn store(
    ctx: &ExecContext,
    row: &Key,
    mark: &Mark,
    deleted_at: Option<Timestamp>,
) -> SqlResult<()> {
    let Some(table) = keeper_of(row, &ctx.catalog) else {
        return Ok(ctx.txn.put(Mark::key(row), mark.encode())?);
    };
    let writer = encode(&(mark, deleted_at.unwrap_or(Timestamp::ZERO)));
    let stored_ms = cluster_micros().cast_unsigned() / 1000;
    let stored = StoredMark { is_deletion: deleted_at.is_some(), stored_ms, writer: &writer };
    Ok(ctx.txn.put(marks::key(table, row), stored.encode())?)
}

/// The storage of `row`, if it keeps marks.
fn keeper_of(row: &Key, catalog: &Catalog) -> Option<TableId> {
    let table = catalog.table_by_storage(row.table()?)?;
    marks::are_kept(table, catalog).then_some(table.id)
}

/// Locks the mark in the table's storage or in the system range. `None` unless it fits the row's newest version.
async fn read(
    ctx: &ExecContext,
    ahead: &mut Ahead,
    row: &LockedRow<'_>,
    is_in_table: bool,
) -> SqlResult<Option<LastChange>> {
    let key = if is_in_table { marks::key(row.table.id, row.key) } else { Mark::key(row.key) };
    let (Some(value), marked_at) = ahead.take(&*ctx.txn, &key).await? else { return Ok(None) };
    if !is_in_table {
        let mark = Mark::decode(Some(&value[..]))?;
        let change = LastChange { at: marked_at, mark, is_recorded_deletion: false };
        return Ok((marked_at == row.committed_at).then_some(change));
    }
    let StoredMark { is_deletion, writer, .. } = StoredMark::decode(&value)?;
    let fits = if row.exists {
        !is_deletion && marked_at == row.committed_at
    } else {
        is_deletion && marked_at >= row.committed_at
    };
    if !fits {
        return Ok(None);
    }
    let mut change = LastChange { at: marked_at, mark: None, is_recorded_deletion: is_deletion };
    if !writer.is_empty() {
        let (mark, deleted_at) = decode::<(Mark, Timestamp)>(writer)?;
        change.mark = Some(mark);
        if deleted_at != Timestamp::ZERO {
            // A restored mark may bear a timestamp of another cluster, which this one has not reached.
            change.at = deleted_at.min(marked_at);
        }
    }
    Ok(Some(change))
}
