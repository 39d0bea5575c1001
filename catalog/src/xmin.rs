//! The system column `xmin`, which tells the versions of a row apart.
//!
//! A stored row ends with four bytes that derive from the id of the transaction that wrote it. A scan that needs them
//! reads the table through a descriptor with one more column, so the executors treat `xmin` like any other.

use crate::ColumnId;
use core_domain::TxnId;

/// `xmin` of a row that has none stored, as of a frozen row in PostgreSQL.
pub const FROZEN: u32 = 2;

/// From here to `i32::MAX`, the payload of a value has exactly four bytes.
const STORED_MIN: u32 = 1 << 24;

/// `xmin` of the rows that `txn` writes. Ids are timestamps whose low bits are mostly zero, so they are hashed.
pub fn of(txn: TxnId) -> u32 {
    // The finalizer of SplitMix64.
    let mixed = (txn.0 ^ (txn.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    STORED_MIN + ((mixed ^ (mixed >> 31)) % u64::from((1 << 31) - STORED_MIN)) as u32
}

impl ColumnId {
    /// Above the id of any declared column.
    pub const XMIN: Self = Self(0xf000);
}
