//! What placement needs from the layer above it: transactions, timestamps, and a way to reach a range's leader.

use async_trait::async_trait;
use core_domain::{Key, KvResult, KvTransaction, NodeId, RangeId, Span, Timestamp, TxnOptions};
use replication::RangeDescriptor;
use std::sync::Arc;
use transactions::{ForeignIntent, RangeError, RangeRequest, RangeResponse};

/// Implemented by `query`. Placement decides, and the coordinator delivers.
#[async_trait]
pub trait Coordinator: Send + Sync {
    async fn begin(&self, options: TxnOptions) -> KvResult<Arc<dyn KvTransaction>>;

    /// Allocates a timestamp.
    async fn now(&self) -> KvResult<Timestamp>;

    /// The oldest timestamp at which a replica here serves follower reads, if any does.
    fn oldest_follower_read(&self) -> Option<Timestamp>;

    /// The range that has `key`. The descriptor may be stale.
    async fn locate(&self, key: &Key) -> KvResult<Arc<RangeDescriptor>>;

    /// The range that has the keys just below `end`.
    async fn locate_before(&self, end: &Key) -> KvResult<Arc<RangeDescriptor>>;

    /// The node that is believed to lead `range`.
    async fn find_leader(&self, range: RangeId) -> Option<NodeId>;

    /// Evicts `range` from the descriptor cache.
    fn forget(&self, range: RangeId);

    /// Sends `request` to the range's leader. After `WrongRange`, the caller locates its keys again.
    async fn send(
        &self,
        range: &RangeDescriptor,
        request: RangeRequest,
    ) -> Result<RangeResponse, RangeError>;

    /// Sends a request to each range of `span`, in key order, and resolves the intents in its way.
    async fn send_over(&self, span: &Span, request: SpanRequest<'_>) -> KvResult<()>;

    /// Resolves the intents of decided transactions, and backs off if others remain. `attempt` counts from zero.
    async fn resolve_intents(&self, intents: Vec<ForeignIntent>, attempt: u32) -> KvResult<()>;

    /// Has the range's leader split it. Without `owners`, the boundary is owned by its own key.
    async fn split(
        &self,
        range: &RangeDescriptor,
        at: &Key,
        right: RangeId,
        owners: Option<Vec<Key>>,
    ) -> Result<(), RangeError>;

    /// Has the range's leader transfer it to `to`. False if the range has no voter there.
    async fn transfer(&self, range: RangeId, to: NodeId) -> KvResult<bool>;

    /// As [`transfer`](Self::transfer), but only if this node leads the range.
    async fn transfer_here(&self, range: RangeId, to: NodeId) -> Result<bool, RangeError>;

    /// Transfers `range` if its replica here is damaged or has no room.
    async fn evacuate(&self, range: RangeId);
}

/// Makes the request for one range's part of a span.
pub type SpanRequest<'a> = &'a (dyn Fn(Span) -> RangeRequest + Sync);
