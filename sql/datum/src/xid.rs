//! The `xid` of a transaction. Ids have 64 bits, and their low bits are mostly zero, so they are hashed.

/// From here to `i32::MAX`, the payload of a value has exactly four bytes.
const STORED_MIN: u32 = 1 << 24;

/// The cast from `bigint`. A number that fits is an `xid` already.
pub fn of_number(id: i64) -> u32 {
    u32::try_from(id).unwrap_or_else(|_| of_transaction(id as u64))
}

pub fn of_transaction(id: u64) -> u32 {
    // The finalizer of SplitMix64.
    let mixed = (id ^ (id >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    STORED_MIN + ((mixed ^ (mixed >> 31)) % u64::from((1 << 31) - STORED_MIN)) as u32
}
