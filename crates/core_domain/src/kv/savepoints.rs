//! Positions in a transaction's sequence of writes and locks: what has happened since, and how to undo it.

use crate::error::KvResult;
use crate::key::Key;
use async_trait::async_trait;

#[async_trait]
pub trait KvSavepoints: Send + Sync {
    /// A position after every write and lock so far.
    fn savepoint(&self, kind: SavepointKind) -> SavepointId;

    /// Undoes every write since `savepoint`, which stays valid. Locks are kept.
    fn rollback_to(&self, savepoint: SavepointId) -> KvResult<()>;

    /// Releases the locks taken since `savepoint`, and weakens those strengthened since. Writes must be undone first.
    ///
    /// # Errors
    /// A leader did not answer. Its locks end with the transaction.
    async fn release_since(&self, savepoint: SavepointId) -> KvResult<()>;

    /// Whether the transaction has written `key` after the position `since`. A spilled write counts only if its key is watched.
    fn has_written(&self, key: &Key, since: u64) -> bool;

    /// From now on [`has_written`](Self::has_written) forgets no write of `key`.
    fn watch_writes(&self, key: &Key);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SavepointId(pub u64);

/// What a savepoint is used for. Each kind also serves the uses of those above it, and costs more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SavepointKind {
    /// Comparisons, as in [`KvSavepoints::has_written`]. Nothing is retained for it.
    Position,
    /// [`KvSavepoints::release_since`] before anything is written, and [`ReadAt::Earlier`](super::ReadAt::Earlier). Later
    /// writes may still be spilled.
    Locks,
    /// [`KvSavepoints::rollback_to`]. Later writes stay in memory for as long as they fit.
    Writes,
}
