//! Which partition stores a row. A table that is not partitioned is its own only leaf.

use super::violation;
use crate::execution::ExecContext;
use crate::partitions::reordered;
use crate::table_code::TableCode;
use core_domain::Key;
use datum::Datum;
use plan::Route;
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// The leaf that takes a new row of `root`.
///
/// # Errors
/// 23514 if there is none.
pub(super) fn route(
    ctx: &ExecContext,
    root: &Arc<TableCode>,
    row: &[Datum],
) -> SqlResult<Arc<TableCode>> {
    if !root.table.is_partitioned() {
        return Ok(root.clone());
    }
    require_admitted(ctx, root, row)?;
    match root.partition_tree(&ctx.catalog)?.route(row, &ctx.eval())? {
        Route::Leaf(leaf) if ctx.has_chosen(root.table.oid, leaf.oid) => ctx.code(leaf),
        Route::Leaf(leaf) => Err(SqlError::internal(format!(
            "a row belongs in partition \"{}\", which its statement has not locked",
            leaf.name
        ))),
        Route::Missing { table, key } => {
            Err(violation::no_partition(&*ctx.code(table)?, &key, &ctx.types))
        }
    }
}

/// Whether `row` satisfies the partition constraint of its table, if that has one.
pub fn admits(ctx: &ExecContext, code: &TableCode, row: &[Datum]) -> SqlResult<bool> {
    Ok(code.table.parent().is_none()
        || code.partition_constraint(&ctx.catalog)?.admits(row, &ctx.eval())?)
}

/// # Errors
/// 23514 unless the table [`admits`] the row.
pub(super) fn require_admitted(
    ctx: &ExecContext,
    code: &TableCode,
    row: &[Datum],
) -> SqlResult<()> {
    match admits(ctx, code, row)? {
        true => Ok(()),
        false => Err(violation::outside_partition(code, row, &ctx.types)),
    }
}

/// The table that stores `key`.
pub(super) fn leaf_at(ctx: &ExecContext, key: &Key) -> SqlResult<Arc<TableCode>> {
    let table = key.table().and_then(|id| ctx.catalog.table_by_storage(id));
    ctx.code(table.ok_or_else(|| SqlError::internal(format!("{key} is of no table")))?)
}

/// A row of `from` in the column order of `to`.
///
/// A child may have more columns than the table that the statement names. In the order of that table, they follow its own
/// columns, so that the row can be converted back.
pub(super) fn convert(mut row: Row, from: &TableCode, to: &TableCode) -> Row {
    if from.table.oid == to.table.oid {
        return row;
    }
    if from.width() == to.width() {
        return reordered(&row, &from.table, &to.table);
    }
    let (parent, child) = if from.width() < to.width() { (from, to) } else { (to, from) };
    let mut order = parent.table.ordinals_in(&child.table);
    let mut is_inherited = vec![false; child.width()];
    order.iter().for_each(|ordinal| is_inherited[*ordinal] = true);
    order.extend((0..child.width()).filter(|ordinal| !is_inherited[*ordinal]));
    if from.width() > to.width() {
        return order.into_iter().map(|ordinal| std::mem::take(&mut row[ordinal])).collect();
    }
    let mut own = vec![Datum::Null; child.width()];
    order.into_iter().zip(row).for_each(|(ordinal, value)| own[ordinal] = value);
    own
}
