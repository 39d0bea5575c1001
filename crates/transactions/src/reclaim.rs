//! What a new leader asks the coordinators about their locks (rule 27), and how it reaches them.

use crate::group::Group;
use crate::lock_horizon::LockHorizon;
use async_trait::async_trait;
use core_domain::{Key, LockMode, NodeId, RangeId, Span, Timestamp, TxnId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Asks a node for the locks in `span` that `horizon` admits. The node gives them the new `stamp` before it answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reclaim {
    pub range: RangeId,
    pub span: Span,
    pub horizon: LockHorizon,
    pub stamp: Timestamp,
}

/// One transaction's locks in the span.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub txn: TxnId,
    pub locks: Vec<(Key, LockMode)>,
    /// Its commit has begun, so the last leader may have freed these locks already.
    pub is_ending: bool,
    /// The newest version that it found under one of them.
    pub newest_seen: Timestamp,
}

/// The cluster's coordinators, implemented by the layer that can reach them.
#[async_trait]
pub trait LockHolders: Send + Sync + 'static {
    /// Whether every node knows lock horizons.
    fn can_reclaim(&self) -> bool;

    /// The nodes that seem alive, this one included.
    fn nodes(&self) -> Vec<NodeId>;

    /// `None` if `node` has not answered in time. It may still get the request.
    async fn claims(&self, node: NodeId, request: &Reclaim) -> Option<Vec<Claim>>;

    /// Has every node renew its advisory locks. False if one has neither answered nor refused the connection: its sessions
    /// may still rely on their locks.
    async fn renew_advisory_locks(&self) -> bool;

    /// This node's replica of `range`.
    fn group(&self, range: RangeId) -> Option<Arc<dyn Group>>;
}
