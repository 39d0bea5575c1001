//! What can go wrong below SQL, named by what the caller can do about it.

use crate::id::{RangeId, TableId, TxnId};
use crate::key::Key;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub type KvResult<T> = Result<T, KvError>;

/// An error of the key-value interface. `sqlstate` says how SQL reports it.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum KvError {
    /// Someone else committed to a key that this transaction read or wrote: start again.
    #[error("could not serialize access due to concurrent update of {key} by transaction {other}")]
    Conflict { key: Key, other: TxnId },
    /// Waiting would never end: this transaction was chosen to give way.
    #[error("deadlock detected: transaction {waiter} waits for {key}, held by {holder}")]
    Deadlock { key: Key, waiter: TxnId, holder: TxnId },
    /// A lock was not free and the caller would not wait (NOWAIT).
    #[error("could not obtain lock on {key}")]
    LockNotAvailable { key: Key },
    /// A lock was not free within the caller's `lock_timeout`.
    #[error("canceling statement due to lock timeout")]
    LockTimeout { key: Key },
    /// The transaction was rolled back by someone else (its heartbeat lapsed) or by itself.
    #[error("transaction {txn} was aborted")]
    Aborted { txn: TxnId },
    /// The range has no leader, or its leader no quorum, within the time allowed.
    #[error("range {range} is unavailable: {reason}")]
    Unavailable { range: RangeId, reason: String },
    /// No replica within reach has got so far as the reader asked for: its causal token, or a bound on
    /// staleness.
    #[error("the guarantee asked for cannot be given: {0}")]
    Behind(String),
    /// The commit was sent and its outcome is not known.
    #[error("the outcome of the commit of transaction {txn} is unknown")]
    OutcomeUnknown { txn: TxnId },
    /// The snapshot is older than what garbage collection left.
    #[error("snapshot too old")]
    SnapshotTooOld { at: Timestamp },
    /// A key, a value or a transaction is over its documented limit.
    #[error("{what} is too large: {bytes} bytes, at most {bytes_max} are allowed")]
    TooLarge { what: String, bytes: u64, bytes_max: u64 },
    /// More is buffered than a transaction may hold in memory, and it cannot be written ahead.
    #[error("the transaction needs {bytes} bytes of memory, at most {bytes_max} are allowed")]
    OverBudget { bytes: u64, bytes_max: u64 },
    /// So many provisional writes wait that no more are taken.
    #[error("{what} are waiting to be merged: no more are accepted")]
    HandOffFull {
        what: String,
        /// All of them are its changes.
        table: Option<TableId>,
    },
    /// What was written since the savepoint is no longer in memory only.
    #[error("cannot roll back to the savepoint: the writes since then exceeded transaction_memory")]
    Unsaved,
    /// A read as of an earlier statement meets what the transaction has written since, and sent ahead of its commit.
    #[error(
        "cannot read from the cursor: the writes since it was opened exceeded transaction_memory"
    )]
    Overwritten,
    /// A transaction that has to write ahead of its commit, for its size, finds no room on the disk.
    #[error("the transaction is larger than the disk has room for: {0}")]
    LargerThanDisk(String),
    /// The disk is full, or the store refuses work to stay alive.
    #[error("{0}")]
    DiskFull(String),
    /// Bytes on disk or on the wire that cannot be.
    #[error("data corrupted: {0}")]
    Corruption(String),
    /// The node is going away.
    #[error("the node is shutting down")]
    ShuttingDown,
    /// A broken promise in our own code; reported, never hidden.
    #[error("internal error: {0}")]
    Internal(String),
    /// A leader has freed the lock, or could not restore it. Another transaction may have had it since.
    #[error("the lock on {key} was lost: the range's leader did not hear from this node in time")]
    LockLost { key: Key },
    /// A [`CommitCheck`](crate::CommitCheck) has failed. Never sent between nodes.
    #[error("could not serialize access {cause}")]
    CheckFailed { cause: String, detail: String },
    /// The [`WriteGuard`](crate::standby::WriteGuard) has refused the commit. Never sent between nodes.
    #[error("cannot commit writes, because this cluster is a standby")]
    ReadOnly,
}

impl KvError {
    /// Whether the same transaction, begun again, may succeed.
    pub fn is_retryable(&self) -> bool {
        match self {
            KvError::Conflict { .. }
            | KvError::LockLost { .. }
            | KvError::CheckFailed { .. }
            | KvError::Deadlock { .. }
            | KvError::Aborted { .. } => true,
            KvError::LockNotAvailable { .. }
            | KvError::LockTimeout { .. }
            | KvError::Unavailable { .. }
            | KvError::Behind(_)
            | KvError::OutcomeUnknown { .. }
            | KvError::SnapshotTooOld { .. }
            | KvError::TooLarge { .. }
            | KvError::OverBudget { .. }
            | KvError::HandOffFull { .. }
            | KvError::Unsaved
            | KvError::Overwritten
            | KvError::LargerThanDisk(_)
            | KvError::DiskFull(_)
            | KvError::Corruption(_)
            | KvError::ShuttingDown
            | KvError::ReadOnly
            | KvError::Internal(_) => false,
        }
    }

    /// The five characters PostgreSQL uses for this.
    pub fn sqlstate(&self) -> &'static str {
        match self {
            KvError::Conflict { .. }
            | KvError::LockLost { .. }
            | KvError::CheckFailed { .. }
            | KvError::Aborted { .. } => "40001",
            KvError::Deadlock { .. } => "40P01",
            KvError::LockNotAvailable { .. } | KvError::LockTimeout { .. } => "55P03",
            KvError::Unavailable { .. } | KvError::Behind(_) => "58030",
            KvError::OutcomeUnknown { .. } => "40003",
            KvError::SnapshotTooOld { .. } => "72000",
            KvError::TooLarge { .. } => "54000",
            KvError::OverBudget { .. }
            | KvError::Unsaved
            | KvError::Overwritten
            | KvError::LargerThanDisk(_) => "53200",
            KvError::HandOffFull { .. } => "53400",
            KvError::DiskFull(_) => "53100",
            KvError::Corruption(_) => "XX001",
            KvError::ShuttingDown => "57P01",
            KvError::ReadOnly => "25006",
            KvError::Internal(_) => "XX000",
        }
    }
}
