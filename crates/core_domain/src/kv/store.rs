//! What a node offers outside a transaction.

use super::{
    CommitPoint, Counters, KvTransaction, LockMode, PointRead, ReserveDisk, SharedSnapshot,
    TxnOptions,
};
use crate::consistency::ReadWish;
use crate::edge::Edge;
use crate::error::KvResult;
use crate::handoff::HandOff;
use crate::history::{Export, ExportPage};
use crate::id::{NodeId, RangeId, TxnId};
use crate::key::{Key, Span};
use crate::scan::PushdownDecoder;
use crate::standby::WriteGuard;
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Begins transactions, and serves the reads that need none.
#[async_trait]
pub trait KvStore: TimestampOracle + Counters + ReserveDisk + WaitGraph + RangeAdmin {
    async fn begin(&self, options: TxnOptions) -> KvResult<Arc<dyn KvTransaction>>;

    /// A read-only transaction whose statement has the snapshot of one on another node.
    fn join_snapshot(&self, snapshot: SharedSnapshot) -> Arc<dyn KvTransaction>;

    /// Whether `node` has answered a heartbeat lately.
    fn hears(&self, node: NodeId) -> bool;

    /// Reads one key, if `options` can be met without waiting. After `None`, begin a transaction.
    fn try_get(&self, key: &Key, options: &ReadWish) -> Option<PointRead>;

    /// Reads one key at the strong level, and may wait for another node or transaction. Other levels return `None`: begin a
    /// transaction.
    ///
    /// # Errors
    /// `Unavailable`: the key's leader, or the oracle, does not answer.
    async fn get(&self, key: &Key, options: &ReadWish) -> KvResult<Option<PointRead>>;

    /// One page of committed versions, from one range; call again with its `rest`. Writers are not blocked.
    ///
    /// # Errors
    /// `SnapshotTooOld` if garbage collection has passed the start of the export.
    async fn export(&self, export: Export) -> KvResult<ExportPage>;

    /// The outcome of any transaction of the cluster.
    async fn txn_status(&self, txn: TxnId) -> KvResult<TxnStatus>;

    /// Rolls a transaction of any node back for good, unless it has committed (rule 28). `Unknown`: its status record may have
    /// expired. Needs cluster version 9.
    async fn abort(&self, point: &CommitPoint) -> KvResult<TxnStatus>;

    /// Once this returns, each transaction that `cutoff` refuses has committed in its spans, or never will.
    ///
    /// # Errors
    /// `Unavailable`: a range has no leader.
    async fn cut_off(&self, cutoff: &Cutoff) -> KvResult<()>;

    /// The node's provisional writes, if it takes any.
    fn hand_off(&self) -> Option<Arc<dyn HandOff>>;

    /// The node's copy and its link, if it is an edge node.
    fn edge(&self) -> Option<&dyn Edge>;

    /// From now on this node's commits of data must pass `guard`. The first guard stays.
    fn guard_writes(&self, guard: Arc<dyn WriteGuard>);

    /// From now on this node's ranges apply the pushdowns that scans bring.
    fn decode_pushdowns_with(&self, decoder: PushdownDecoder);
}

/// The cluster's timestamp oracle, as one node sees it.
#[async_trait]
pub trait TimestampOracle: Send + Sync {
    /// Allocates a timestamp.
    async fn now(&self) -> KvResult<Timestamp>;

    /// The same, if this node serves the oracle and need not wait.
    fn try_now(&self) -> Option<Timestamp>;

    /// The last timestamp that this node has allocated, and how long ago.
    fn last_allocated(&self) -> Option<(Timestamp, Duration)>;

    /// The *schema epoch*: no commit that [advances it](Key::advances_epoch) lies between this and any timestamp that
    /// this node has seen. A node whose catalog is older must reload it.
    fn catalog_changed(&self) -> Timestamp;

    /// From now on this node's transactions get only ids that are allocated after this call.
    fn discard_early_ids(&self);

    /// From now on every timestamp is above `timestamp`.
    async fn advance_oracle(&self, timestamp: Timestamp) -> KvResult<()>;
}

/// Which transactions wait for which, for deadlock detection and the lock views.
#[async_trait]
pub trait WaitGraph: Send + Sync {
    /// The lock waits in the cluster. Those on other nodes may be a moment late.
    async fn lock_waits(&self) -> KvResult<Vec<LockWait>>;

    /// The transactions of this node that wait at a fence.
    fn fence_waits(&self) -> Vec<LockWait>;

    /// Adds these waits to deadlock detection.
    fn watch_waits(&self, others: OtherWaits);
}

/// Manual changes of range boundaries and leaders.
#[async_trait]
pub trait RangeAdmin: Send + Sync {
    /// Makes sure a range boundary lies at `key` (a table group's start). Idempotent. The boundary stays until a span
    /// with `key` is unsplit or dropped.
    async fn split_at(&self, key: &Key) -> KvResult<()>;

    /// Makes sure that boundaries lie at both ends of `span`. They stay until its first key is unsplit or dropped.
    async fn split_apart(&self, span: &Span) -> KvResult<()>;

    /// Lets ranges merge across the boundaries that were made for keys in `span`.
    async fn unsplit(&self, span: &Span) -> KvResult<()>;

    /// Makes the replica of `range` on `node` its leader; false if there is none that could be.
    async fn transfer_leader(&self, range: RangeId, node: NodeId) -> KvResult<bool>;
}

/// A transaction's request for a lock that it has not been granted yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockWait {
    pub waiter: TxnId,
    pub key: Key,
    pub mode: LockMode,
    /// The transactions that must end first: holders of the key, and earlier waiters.
    pub blockers: Vec<TxnId>,
}

/// Reports waits that the store does not see, as pairs of waiter and blocker. A pair in both directions belongs to one session.
pub type OtherWaits = Arc<dyn Fn() -> Vec<(TxnId, TxnId)> + Send + Sync>;

/// What became of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnStatus {
    InProgress,
    Committed(Timestamp),
    RolledBack,
    /// Older than status records are kept, or never seen.
    Unknown,
}

/// Keeps transactions that may follow an outdated schema from committing. Newer ones never wait for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cutoff {
    /// Allocated for this cutoff, after the schema changed. Transactions with lower ids are refused.
    pub before: Timestamp,
    /// Older transactions that are known to follow the new schema.
    pub exempt: Vec<TxnId>,
    pub spans: Vec<Span>,
    /// An index within `spans` that writers are about to stop maintaining. SERIALIZABLE cannot validate earlier reads of
    /// it any more, so they fail.
    pub abandoned: Option<Span>,
}
