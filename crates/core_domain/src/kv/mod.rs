//! The interface between SQL and the ranges: transactions over ordered keys. `query` implements it.
//!
//! A [`KvStore`] begins a [`KvTransaction`], which has one supertrait for each job. A function that needs only one of them
//! takes only that.
//!
//! ```text
//! statements.rs   KvStatements        the snapshot of each statement
//! reads.rs        KvReads             keys and spans, under the transaction's own writes
//! committed.rs    KvCommitted         reads for a cache, which `KvReads` hands out
//! shared.rs       KvShared            reads that other nodes make for a statement
//! locks.rs        KvLocks             row locks and advisory locks at the leaders
//! writes.rs       KvWrites            buffered until the commit
//! savepoints.rs   KvSavepoints        undoing writes and locks
//! conditions.rs   KvCommitConditions  what must hold for the commit to succeed
//! no_wait.rs      KvNoWait            statements on one row, without a future
//! store.rs        KvStore             with TimestampOracle, WaitGraph and RangeAdmin
//! counters.rs     Counters            values in one order for all nodes
//! reserve_disk.rs ReserveDisk         the values that this node keeps for an outage
//! ```
//!
//! An UPDATE calls `begin_statement`, `lock` and `put`, and then its transaction calls `commit`. Constraints, rows, types and
//! retries of statements belong to SQL.

mod committed;
mod conditions;
mod counters;
mod locks;
mod no_wait;
mod reads;
mod reserve_disk;
mod savepoints;
mod shared;
mod statements;
mod store;
mod writes;

pub use committed::{ChangeList, Changes, KvCommitted, RangeVersion};
pub use conditions::{CommitCheck, CommitGate, CommitPoint, KvCommitConditions};
pub use counters::{Counter, CounterAnswer, CounterCall, CounterOp, Counters, Run};
pub use locks::{KvLocks, LockMode, LockedValue, Unlock, WaitPolicy};
pub use no_wait::KvNoWait;
pub use reads::{KvReads, PointRead, ReadAt, ScanOptions, ScanPage};
pub use reserve_disk::{RESERVES_KEY, ReserveDisk};
pub use savepoints::{KvSavepoints, SavepointId, SavepointKind};
pub use shared::{KvShared, NearestReplicas, SharedSnapshot};
pub use statements::{KvStatements, RecentStatement, RecentUse, StatementMode, StatementState};
pub use store::{
    Cutoff, KvStore, LockWait, OtherWaits, RangeAdmin, TimestampOracle, TxnStatus, WaitGraph,
};
pub use writes::{KvWrites, insert_by_locks};

use crate::consistency::IsolationLevel;
use crate::error::KvResult;
use crate::handoff::LeftHint;
use crate::id::TxnId;
use crate::key::{Key, Value};
use crate::prepared::Verdict;
use crate::time::Timestamp;
use async_trait::async_trait;
use std::sync::Arc;
use std::time::Duration;

/// One transaction. Methods take `&self`, because the scans of one statement may run concurrently. Dropping it without a
/// commit rolls it back in the background.
///
/// After an error that [is retryable](crate::KvError::is_retryable), only `rollback` is of use.
#[async_trait]
pub trait KvTransaction:
    KvStatements + KvReads + KvLocks + KvWrites + KvSavepoints + KvCommitConditions + KvNoWait
{
    /// The start timestamp, or a virtual id until the first lock or write. Both are unique among live transactions.
    fn id(&self) -> TxnId;

    /// The start timestamp, which is allocated now if there is none.
    ///
    /// # Errors
    /// `Unavailable`: the oracle does not answer.
    async fn assign_id(&self) -> KvResult<TxnId>;

    fn options(&self) -> TxnOptions;
    fn configure(&self, settings: TxnSettings);
    fn summary(&self) -> TxnSummary;

    async fn commit(&self) -> KvResult<CommitReceipt>;
    async fn rollback(&self);

    /// Ends the transaction in place of `commit`, with the same checks. Its writes are stored but stay invisible, and its row
    /// locks stay until it is [finished](Self::finish_prepared). `description` is committed under `name`, a
    /// [`name_key`](crate::prepared::name_key).
    ///
    /// It must not be SERIALIZABLE or provisional, have spilled, or have written system keys.
    ///
    /// # Errors
    /// `Conflict` on `name` if that is taken. `TooLarge`, and those of `commit`.
    async fn prepare(&self, name: Key, description: Value) -> KvResult<CommitReceipt>;

    /// Ends this transaction, which must have no writes, by finishing the one that was prepared under `name`.
    ///
    /// # Errors
    /// Those of `commit`. After a retryable one, a new transaction reads `name` and tries again.
    async fn finish_prepared(
        &self,
        prepared: TxnId,
        name: Key,
        verdict: Verdict,
    ) -> KvResult<CommitReceipt>;
}

/// What is fixed when a transaction begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnOptions {
    pub isolation: IsolationLevel,
    pub read_only: bool,
    /// Every read is at this past timestamp, whatever the isolation level. Nothing is locked or written.
    pub as_of: Option<Timestamp>,
}

/// What can be set while a transaction runs. `None` leaves a setting as it is.
#[derive(Default)]
pub struct TxnSettings {
    /// How much the transaction may hold in memory.
    pub memory_bytes_max: Option<u64>,
    /// A majority confirms what leaders answer, whatever their leases say. A kept snapshot stays as it is.
    pub read_by_quorum: Option<bool>,
    /// A wait at a fence, including the commit's, fails with `LockTimeout` at this limit. The first limit stays.
    pub fence_wait_limit: Option<Arc<dyn WaitLimit>>,
    /// Optimistic locking: row locks are only noted, and the commit takes them. It counts only for a transaction that keeps
    /// its snapshot, and has neither a snapshot nor a lock yet.
    pub defers_locks: bool,
    /// The first gate stays.
    pub commit_gate: Option<Arc<dyn CommitGate>>,
}

/// Ends the waits of a transaction at fences. The store polls it a few times a second.
pub trait WaitLimit: Send + Sync {
    fn is_reached(&self, waited: Duration) -> bool;
}

/// What a transaction has done so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnSummary {
    pub has_writes: bool,
    /// Of the keys and values in the write buffer.
    pub buffered_bytes: u64,
    /// It is so large that writes have left the buffer ahead of the commit.
    pub has_spilled: bool,
    /// It has spilled, and no savepoint holds its further writes back: `insert` sends rows without locking each.
    pub is_sending: bool,
    /// How many of its reads and lock requests other nodes have answered.
    pub remote_calls: u64,
    /// The newest version that its locks have returned. It may be newer than every snapshot of the transaction.
    pub newest_met: Timestamp,
    /// The running statement reads provisional writes, so an index entry may belong to an older version of its row.
    pub sees_hints: bool,
    /// Its row locks wait for the commit, and it reads the newest versions at its snapshot.
    pub defers_locks: bool,
    /// Some range has a replica on another node.
    pub is_distributed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitReceipt {
    /// When the writes became visible; the last snapshot for a transaction that wrote nothing.
    pub timestamp: Timestamp,
    /// The hint that holds the writes, if they were provisional.
    pub hint: Option<LeftHint>,
}

impl CommitReceipt {
    /// Of a commit that left no hint.
    pub fn at(timestamp: Timestamp) -> Self {
        Self { timestamp, hint: None }
    }
}
