//! Synchronous steps for statements on one row, when this node has a replica of its range.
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

    /// For a transaction of one statement. Until [`end_guessing`](Self::end_guessing), `try_lock` and `try_claim` answer from a
    /// follower on this node. The commit takes those locks, and fails with `Conflict` if the follower was behind.
    fn begin_guessing(&self);

    /// Returns whether the commit rests on a guess. If nothing was written, the guesses are forgotten.
    fn end_guessing(&self) -> bool;

    /// Whether a follower on this node shows `key`, as of the schema epoch or later. It takes no lock: the caller's table lock
    /// must keep every transaction out that could delete the key. False also if that is not known.
    fn is_present_nearby(&self, key: &Key) -> bool;
}
