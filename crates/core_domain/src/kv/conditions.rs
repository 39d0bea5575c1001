//! What a commit depends on besides the transaction's own keys: the schema, locked tables and the leaders of its ranges.

use crate::error::KvResult;
use crate::id::TxnId;
use crate::key::Key;
use crate::read_set::ReadSpan;
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[async_trait]
pub trait KvCommitConditions: Send + Sync {
    /// The commit fails with the error of `check`, even if nothing was written. A provisional commit checks nothing.
    fn check_at_commit(&self, check: Arc<dyn CommitCheck>);

    /// The commit scans `rows`, and fails with `Conflict` if another transaction has written them since their timestamp.
    /// A provisional commit checks nothing.
    fn require_unchanged(&self, rows: ReadSpan);

    /// Where the commit would probably be decided if it began now. `None` without buffered writes.
    fn expected_commit_point(&self) -> Option<CommitPoint>;

    /// Whether the cluster has one node. If so, no other joins until the transaction ends.
    ///
    /// # Errors
    /// `Unavailable`: the system range has no leader.
    async fn is_alone(&self) -> KvResult<bool>;

    /// Checks that each range of the commit has a leader. Call it before taking a lock that many transactions wait for.
    ///
    /// # Errors
    /// `Unavailable`: one has none.
    async fn reach_leaders(&self) -> KvResult<()>;
}

/// Something outside its own keys that a transaction relies on. Whatever could break it must advance the
/// [schema epoch](super::TimestampOracle::catalog_changed) first.
#[async_trait]
pub trait CommitCheck: Send + Sync {
    /// Fails unless it has held until `at`, a timestamp whose epoch this node knows. The transaction then commits
    /// before the epoch passes `at`, or this is called again.
    ///
    /// The transaction may have prewritten its keys, so this must not read them or wait for a lock.
    async fn verify(&self, at: Timestamp) -> KvResult<()>;
}

/// Where a transaction is decided. Any node can [abort](super::KvStore::abort) it there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitPoint {
    pub txn: TxnId,
    pub primary: Key,
}

/// Must agree before anything is sent that could commit a transaction's writes (rule 28).
#[async_trait]
pub trait CommitGate: Send + Sync {
    /// `None`: the writes are provisional, so no other node can abort them. After an error, the transaction is rolled back.
    async fn admit(&self, point: Option<CommitPoint>) -> KvResult<()>;
}
