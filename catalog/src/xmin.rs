//! The system column `xmin`, which tells the versions of a row apart.
//!
//! A stored row ends with four bytes that derive from the id of the transaction that wrote it. A scan that needs them
//! reads the table through a descriptor with one more column, so the executors treat `xmin` like any other.

use crate::ColumnId;
use core_domain::TxnId;

/// `xmin` of a row that has none stored, as of a frozen row in PostgreSQL.
pub const FROZEN: u32 = 2;

/// `xmin` of the rows that `txn` writes.
pub fn of(txn: TxnId) -> u32 {
    datum::xid::of_transaction(txn.0)
}

impl ColumnId {
    /// Above the id of any declared column.
    pub const XMIN: Self = Self(0xf000);
}
