//! From a row of a partitioned table to the row that its partition stores.

use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::outcome::Row;
use crate::exec::table_code::TableCode;
use catalog::TableDescriptor;
use core_domain::Key;
use datum::Datum;
use std::sync::Arc;

/// The partition and key of a [located row](planner::PartitionTree) of `parent`. Other columns may follow it.
pub(crate) fn locate(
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
        _ => code.row_keys.of_row(&reordered(row, parent, leaf))?,
    };
    Ok((code, key))
}

/// A row of `from` in the column order of `to`, which is in the same partition tree.
pub(crate) fn reordered(row: &[Datum], from: &TableDescriptor, to: &TableDescriptor) -> Row {
    to.ordinals_in(from).into_iter().map(|ordinal| row[ordinal].clone()).collect()
}
