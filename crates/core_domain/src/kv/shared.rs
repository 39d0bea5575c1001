//! A statement's snapshot, read by other nodes on its behalf.
//!
//! ```text
//! coordinator   share_snapshot ──▶ ............................. ──▶ note_shared_reads
//! each worker                      join_snapshot ──▶ ordinary reads
//! ```
//!
//! A worker's transaction reads any range, wherever that is by then. So the assignment of spans to workers decides only the speed.

use super::ReadAt;
use crate::consistency::{ConsistencyLevel, ReadWish};
use crate::error::KvResult;
use crate::id::{NodeId, RangeId};
use crate::key::{Key, Span};
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};

#[async_trait]
pub trait KvShared: Send + Sync {
    /// `None` if `read_at` does not simply show the committed rows of the statement's snapshot below the transaction's own writes.
    fn share_snapshot(&self, read_at: ReadAt) -> Option<SharedSnapshot>;

    /// The range that has `key`.
    async fn locate(&self, key: &Key) -> KvResult<NearestReplicas>;

    /// The statement is going to read these spans, so it pays to have their replicas on this node confirmed.
    fn expect_reads(&self, spans: &[Span]);

    /// Workers have read `spans` at the statement's snapshot, from the replicas on these nodes.
    fn note_shared_reads(&self, spans: Vec<Span>, replicas: &[NodeId]);
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SharedSnapshot {
    pub at: Timestamp,
    /// The schema epoch that came with it, or a later one.
    pub epoch: Timestamp,
    pub level: ConsistencyLevel,
    /// It may be read at any replica.
    pub near: Option<ReadWish>,
    /// The commit validates what is read, so every read must be [noted](KvShared::note_shared_reads).
    pub is_tracked: bool,
}

/// Where a range is read best, as far as this node knows.
#[derive(Clone, Debug)]
pub struct NearestReplicas {
    pub range: RangeId,
    pub span: Span,
    /// Ascending: the nearest node with a replica, and those that are about as near. It may be this one. Silent nodes are left out.
    pub nodes: Vec<NodeId>,
}
