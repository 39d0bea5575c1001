//! The ordered map under everything: column families, atomic batches, pinned iterators.
//!
//! A write without `sync` is visible at once and durable after the next [`Engine::sync_wal`] (or
//! synced write): all batches share one write-ahead log, so what survives a crash is always a
//! prefix of the batches in the order they were written.
//!
//! ```text
//! write(A, sync=false)  write(B, sync=false)  sync_wal()  write(C, sync=false)  CRASH
//! after restart: A B, or A B C; never B without A, never C without B
//! ```

use crate::change_index::ChangeIndex;
use crate::error::{StorageError, StorageResult};
use crate::gc::Garbage;
use crate::hidden_part::HiddenPart;
use crate::keyspace::SUFFIX;
use crate::row_cache::RowCache;
use crate::space::Claim;
use crate::span_cache::SpanCache;
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;

/// The first byte of the keys in [`Cf::Local`] that their owner can compute again from other records. [`Engine::replace`] drops them.
pub const DERIVED_PREFIX: u8 = 0xfe;

/// The column families.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub enum Cf {
    /// Committed versions: `keyspace::version_key`.
    Data,
    /// Prewritten intents and lock intents: `keyspace::encode_key`. Normally almost empty.
    Lock,
    /// Status records of transactions, beside their primary key: `keyspace::txn_key`.
    Txn,
    /// Raft logs, votes, applied states. Keys are replication's.
    Raft,
    /// Node identity, markers, the hand-off log. Keys are their owners'.
    Local,
}

impl Cf {
    pub const ALL: [Cf; 5] = [Cf::Data, Cf::Lock, Cf::Txn, Cf::Raft, Cf::Local];
    /// The families whose keys begin with an encoded user key: what a range consists of.
    pub const REPLICATED: [Cf; 3] = [Cf::Data, Cf::Lock, Cf::Txn];

    pub fn name(self) -> &'static str {
        match self {
            Cf::Data => "data",
            Cf::Lock => "lock",
            Cf::Txn => "txn",
            Cf::Raft => "raft",
            Cf::Local => "local",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchOp {
    Put {
        cf: Cf,
        key: Bytes,
        value: Bytes,
    },
    Delete {
        cf: Cf,
        key: Bytes,
    },
    /// Every key in `[start, end)`.
    DeleteRange {
        cf: Cf,
        start: Bytes,
        end: Bytes,
    },
}

impl BatchOp {
    /// The groups of the user key, if this puts or deletes one version.
    pub(crate) fn row_key(&self) -> Option<&[u8]> {
        let (cf, key) = match self {
            BatchOp::Put { cf, key, .. } | BatchOp::Delete { cf, key } => (cf, key),
            BatchOp::DeleteRange { .. } => return None,
        };
        (*cf == Cf::Data).then(|| &key[..key.len().saturating_sub(SUFFIX)])
    }
}

/// Writes that become visible and durable together, applied in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    ops: Vec<BatchOp>,
    bytes: usize,
}

impl WriteBatch {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn put(&mut self, cf: Cf, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.push(BatchOp::Put { cf, key: key.into(), value: value.into() });
    }

    pub fn delete(&mut self, cf: Cf, key: impl Into<Bytes>) {
        self.push(BatchOp::Delete { cf, key: key.into() });
    }

    /// Deletes `[start, end)`.
    pub fn delete_range(&mut self, cf: Cf, start: impl Into<Bytes>, end: impl Into<Bytes>) {
        self.push(BatchOp::DeleteRange { cf, start: start.into(), end: end.into() });
    }

    pub fn push(&mut self, op: BatchOp) {
        self.bytes += match &op {
            BatchOp::Put { key, value, .. } => key.len() + value.len(),
            BatchOp::Delete { key, .. } => key.len(),
            BatchOp::DeleteRange { start, end, .. } => start.len() + end.len(),
        };
        self.ops.push(op);
    }

    /// Makes room for so many more operations.
    pub fn reserve(&mut self, ops: usize) {
        self.ops.reserve(ops);
    }

    /// Appends all of `other`.
    pub fn append(&mut self, mut other: WriteBatch) {
        self.bytes += other.bytes;
        self.ops.append(&mut other.ops);
    }

    pub fn ops(&self) -> &[BatchOp] {
        &self.ops
    }

    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Bytes of keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// How an iterator looks at a family.
#[derive(Clone, Debug, Default)]
pub struct IterOptions {
    /// Keys below are never seen.
    pub lower: Option<Vec<u8>>,
    /// Keys at or above are never seen.
    pub upper: Option<Vec<u8>>,
    /// Only versions of one user key will be visited (`Cf::Data` and `Cf::Txn`): lets the prefix
    /// bloom filters say no. The bounds must lie within that key's versions.
    pub one_key: bool,
    /// A long scan that should not push out what point reads need.
    pub bulk: bool,
    /// It may give up where one step would pass more deleted keys than this: see [`EngineIterator::has_given_up`].
    pub deleted_max: Option<u64>,
}

/// A cursor over one family, pinned to the moment of its creation. Starts unpositioned.
pub trait EngineIterator {
    /// To the first key ≥ `key`.
    fn seek(&mut self, key: &[u8]);
    /// To the last key ≤ `key`.
    fn seek_for_prev(&mut self, key: &[u8]);
    fn seek_to_first(&mut self);
    fn seek_to_last(&mut self);
    /// Only when valid.
    fn next(&mut self);
    /// Only when valid.
    fn prev(&mut self);
    /// Whether it stands on a key. When false, `status` tells the end from an error.
    fn valid(&self) -> bool;
    /// Only when valid.
    fn key(&self) -> &[u8];
    /// The key that it stands on, if it is valid.
    fn position(&self) -> Option<&[u8]> {
        self.valid().then(|| self.key())
    }
    /// Only when valid.
    fn value(&self) -> &[u8];
    /// The key and value that it stands on, if it is valid.
    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.valid().then(|| (self.key(), self.value()))
    }
    fn status(&self) -> StorageResult<()>;
    /// Whether it is not valid because of [`IterOptions::deleted_max`]. `status` is an error then.
    fn has_given_up(&self) -> bool {
        false
    }
}

/// What the live engine and a pinned snapshot have in common.
pub trait EngineReader: Send + Sync {
    fn get(&self, cf: Cf, key: &[u8]) -> StorageResult<Option<Bytes>>;
    /// A cursor on the state at the time of this call (or of the snapshot).
    fn iter(&self, cf: Cf, options: IterOptions) -> Box<dyn EngineIterator + '_>;
    /// The newest versions that are at hand without a cursor, of what is read now.
    fn row_cache(&self) -> Option<&RowCache> {
        None
    }
    /// The newest versions of all keys in some spans, of what is read now.
    fn span_cache(&self) -> Option<&SpanCache> {
        None
    }
}

/// One sample for Prometheus. It is a counter if its name ends in `_total`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EngineMetric {
    pub name: &'static str,
    pub help: &'static str,
    pub value: f64,
}

/// A table file that cannot be read as it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedFile {
    /// Empty if it is not known which one it is.
    pub name: String,
    pub reason: String,
    /// Its family and its first and last key, if [`Engine::drop_files`] can remove it. Otherwise only [`Engine::replace`] can.
    pub keys: Option<(Cf, Vec<u8>, Vec<u8>)>,
}

/// The store of one node. Used as `Arc<dyn Engine>`. All methods may block on the disk, briefly.
///
/// An engine on a real disk ends the process when a write, sync or flush fails. Only simulated ones return that error.
pub trait Engine: EngineReader + 'static {
    /// Applies all of `batch` atomically; with `sync`, returns after it is durable.
    fn write(&self, batch: WriteBatch, sync: bool) -> StorageResult<()>;

    /// As [`write`](Self::write), for a caller that needs the batch afterwards.
    fn write_borrowed(&self, batch: &WriteBatch, sync: bool) -> StorageResult<()> {
        self.write(batch.clone(), sync)
    }

    /// As [`write`](Self::write), for many uncommitted versions. If no key is stored among them, the engine may
    /// sync and then add them as one table file. That file survives even the loss of the write-ahead log. Blocks for milliseconds.
    fn ingest(&self, versions: &HiddenPart) -> StorageResult<()> {
        self.write(versions.to_batch(), false)
    }

    /// Merges some of the small files that [`ingest`](Self::ingest) has left, if there are too many. Blocks until that is done.
    fn merge_small_files(&self) -> StorageResult<()> {
        Ok(())
    }

    /// Makes every batch written so far durable.
    fn sync_wal(&self) -> StorageResult<()>;

    /// Makes every batch written so far durable without the write-ahead log, so that it survives the
    /// loss of that log. Slow.
    fn flush(&self) -> StorageResult<()> {
        self.sync_wal()
    }

    /// A consistent view of all families, for as long as it is held.
    fn snapshot(&self) -> Arc<dyn EngineReader>;

    /// Hard-linked copy of the whole store in the new directory `dir`.
    fn checkpoint(&self, dir: &Path) -> StorageResult<()>;

    /// About how many bytes `[start, end)` takes in files.
    fn approximate_bytes(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<u64>;

    /// About how many more it takes in memtables.
    fn unflushed_bytes(&self, _cf: Cf, _start: &[u8], _end: &[u8]) -> StorageResult<u64> {
        Ok(0)
    }

    /// Whether so little room is left that the store must take no more data, to go on at all. Asks
    /// the system.
    fn is_nearly_full(&self) -> bool {
        false
    }

    /// Whether `claim` may take `bytes` more of the disk. Cheap while the disk has ample room.
    fn has_room(&self, _claim: Claim, _bytes: u64) -> bool {
        true
    }

    /// Restores the ballast, and pauses or resumes compactions as the free space requires. Call it several times a second.
    fn guard_reserve(&self) {}

    /// If space is low, compacts some files that may hold garbage. Blocks until that is done.
    fn reclaim(&self) -> StorageResult<()> {
        Ok(())
    }

    /// How far compactions are behind. From 1.0 on, the engine itself slows every write.
    fn compaction_backlog(&self) -> f64 {
        0.0
    }

    /// Changes how much memory the cache of files' blocks may take, if there is one.
    fn resize_block_cache(&self, _bytes: usize) {}

    /// What may be dropped, and what was.
    fn garbage(&self) -> &Garbage;

    /// Rewrites `[start, end)`, without what garbage collection lets go. Blocks until it is done.
    fn compact(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<()>;

    /// Deletes files that lie within `[start, end)`, where everything has been deleted.
    fn drop_files(&self, _cf: Cf, _start: &[u8], _end: &[u8]) -> StorageResult<()> {
        Ok(())
    }

    fn change_index(&self) -> Option<&ChangeIndex> {
        None
    }

    /// Whether a read or a compaction has met a damaged file. It does not block.
    fn is_damaged(&self) -> bool {
        false
    }

    /// The damaged files that are still part of the store. Call it regularly: it also keeps compactions away from them.
    fn damage(&self) -> StorageResult<Vec<DamagedFile>> {
        Ok(Vec::new())
    }

    /// Deletes everything but the local family, without reading it, and puts the records of `keep`. All rows must have been
    /// deleted before, which empties the caches. It fails, and changes nothing, while a snapshot is held.
    /// Local records under [`DERIVED_PREFIX`] are deleted too. So are those from a damaged block on that have the same first byte,
    /// unless they have a fixed name.
    fn replace(&self, _keep: &WriteBatch) -> StorageResult<()> {
        Err(StorageError::Io("this engine has no files to replace".into()))
    }

    /// How often [`replace`](Self::replace) has succeeded. It rises before any read sees the new database.
    fn replacements(&self) -> u64 {
        0
    }

    /// Facts for `/metrics`: name and value.
    fn metrics(&self) -> Vec<EngineMetric>;
}
