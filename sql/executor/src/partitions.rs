//! From a row of a partitioned table to the row that its partition stores, and rows that move between partitions.

use crate::execution::ExecContext;
use crate::table_code::{TableCode, row_key};
use catalog::{RowKey, TableDescriptor};
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, LockMode, LockedValue};
use datum::{Datum, SqlType, tid_keys};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// An index number that no index has.
const MOVE_MARKS: u32 = u32::MAX;

/// The table and key of a [located row](plan::PartitionTree) of `parent`. Other columns may follow it.
pub fn locate(
    parent: &TableDescriptor,
    row: &[Datum],
    ctx: &ExecContext,
) -> SqlResult<(Arc<TableCode>, Key)> {
    let unlocated = || SqlError::internal("a row of a partitioned table names no partition");
    let Some([id, Datum::Oid(oid), ..]) = row.get(parent.columns.len()..) else {
        return Err(unlocated());
    };
    let leaf = ctx.catalog.table(*oid).ok_or_else(unlocated)?;
    let code = ctx.code(leaf)?;
    let key = match id {
        Datum::Int8(id) => code.row_keys.hidden(*id),
        Datum::Bytea(ctid) => {
            let types = match leaf.row_key() {
                RowKey::Hidden => vec![SqlType::Int8],
                RowKey::PrimaryKey(index) => {
                    leaf.index_keys(index).into_iter().map(|(_, ty)| ty.ty.clone()).collect()
                }
            };
            row_key(&code, &tid_keys::key(ctid, &types).ok_or_else(unlocated)?)?
        }
        _ => code.row_keys.of_row(&reordered(row, parent, leaf))?,
    };
    Ok((code, key))
}

/// A row of `from` in the column order of `to`, all of whose columns it has.
pub(crate) fn reordered(row: &[Datum], from: &TableDescriptor, to: &TableDescriptor) -> Row {
    to.ordinals_in(from).into_iter().map(|ordinal| row[ordinal].clone()).collect()
}

/// Records that the locked row at `key` leaves `partition` for another one.
///
/// The mark is the deletion of a key that never holds a value, so garbage collection removes it once no snapshot is older.
pub(crate) fn mark_moved(
    ctx: &ExecContext,
    partition: &TableDescriptor,
    key: &Key,
) -> SqlResult<()> {
    Ok(ctx.txn.delete(move_mark(partition, key))?)
}

/// Checks rows of `partition` that the statement has found, and that were gone when it locked them.
///
/// # Errors
/// 40001 if one has moved to another partition, where the statement would miss it.
pub(crate) async fn refuse_moved(
    ctx: &ExecContext,
    partition: &TableDescriptor,
    gone: &[Key],
) -> SqlResult<()> {
    let marks: Vec<Key> = gone.iter().map(|key| move_mark(partition, key)).collect();
    let marks = ctx.txn.claim(&marks, LockMode::Unchanged, ctx.wait()).await?;
    let is_new = |mark: &LockedValue| matches!(mark, LockedValue::Locked { committed_at, .. } if *committed_at > ctx.snapshot);
    if !marks.iter().any(is_new) {
        return Ok(());
    }
    let mut error = SqlError::new(
        sqlstate::SERIALIZATION_FAILURE,
        "tuple to be locked was already moved to another partition due to concurrent update",
    );
    error.retryable = true;
    Err(error)
}

fn move_mark(partition: &TableDescriptor, row: &Key) -> Key {
    let prefix = Key::index_prefix(partition.id, MOVE_MARKS);
    [prefix.as_slice(), &row.as_slice()[TABLE_KEY_HEADER..]].concat().into()
}
