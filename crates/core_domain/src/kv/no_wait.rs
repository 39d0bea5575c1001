//! Synchronous steps for statements on one row, when this node leads its range.
//!
//! Each returns `None` if it would have to wait, or if the transaction keeps its snapshot. The caller then uses the
//! asynchronous method, as if it had not tried.

use super::{LockMode, PointRead};
use crate::key::{Key, Value};
use crate::time::Timestamp;

pub trait KvNoWait: Send + Sync {
    /// A whole statement: a strong read of `key`, under the transaction's own writes.
    fn try_get(&self, key: &Key) -> Option<PointRead>;

    /// Starts a [`StatementMode::Write`](super::StatementMode::Write), and returns its snapshot.
    fn try_begin_writing(&self) -> Option<Timestamp>;

    /// Locks a row that the snapshot shows or this transaction has written, and returns its newest version.
    fn try_lock(&self, key: &Key, mode: LockMode) -> Option<Value>;

    /// Locks a free key for an insert. Returns the timestamp of its newest committed version, or zero if it has none.
    fn try_claim(&self, key: &Key) -> Option<Timestamp>;
}
