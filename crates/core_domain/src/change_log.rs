//! The keys of a change log, in which each transaction describes its own changes.
//!
//! A transaction's *entry* is a sequence of bytes, stored in chunks. They commit with the transaction, so their commit timestamp
//! is its own. Chunk numbers ascend, and may have gaps.
//!
//! ```text
//! /table/<log>/1/ <transaction id, 8 bytes BE> <chunk number, 8 bytes BE>
//! ```

use crate::key::TABLE_KEY_HEADER;
use crate::{Key, Span, TableId, TxnId};

pub fn chunk_key(log: TableId, txn: TxnId, chunk: u64) -> Key {
    [Key::index_prefix(log, 1).as_slice(), &txn.0.to_be_bytes(), &chunk.to_be_bytes()]
        .concat()
        .into()
}

/// The entries of the transactions from `first` to `last`, both included.
pub fn entries(log: TableId, first: TxnId, last: TxnId) -> Span {
    Span::new(chunk_key(log, first, 0), chunk_key(log, last, u64::MAX))
}

/// The transaction that has written a chunk.
pub fn writer_of(chunk: &Key) -> Option<TxnId> {
    Some(TxnId(u64::from_be_bytes(*chunk.as_slice().get(TABLE_KEY_HEADER..)?.first_chunk()?)))
}
