//! The key and the lineage of a written row. The general writer and `single_row.rs` both take them from here.

use crate::error::SqlResult;
use crate::exec::table_code::TableCode;
use catalog::rows::Lineage;
use core_domain::{Key, KvTransaction};
use datum::Datum;

/// The key of a new row. `row_id` is `Some` for a table without a primary key.
pub(super) fn new_key(code: &TableCode, row: &[Datum], row_id: Option<i64>) -> SqlResult<Key> {
    match row_id {
        Some(id) => Ok(code.row_keys.hidden(id)),
        None => Ok(code.row_keys.of_row(row)?),
    }
}

/// The lineage of a new row. It tells the row apart from an earlier one under the same key.
pub(super) fn inserted(txn: &dyn KvTransaction, key_was_used: bool) -> Lineage {
    if key_was_used { Lineage::born_in(txn.id()) } else { Lineage::default() }
}

/// The lineage of the next version of the row at `key`. An update under FOR UPDATE counts as a change of its key.
pub(super) fn updated(
    txn: &dyn KvTransaction,
    key: &Key,
    mut lineage: Lineage,
    changes_key: bool,
) -> Lineage {
    if changes_key || txn.holds_for_update(key) {
        lineage.rekeyed = txn.id();
    }
    lineage
}
