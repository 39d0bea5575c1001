//! Gives placement its transactions and its way to leaders.

use crate::txn::TxnContext;
use crate::txn::transaction::Transaction;
use async_trait::async_trait;
use core_domain::{Key, KvResult, KvTransaction, NodeId, RangeId, Span, Timestamp, TxnOptions};
use placement::{Coordinator, SpanRequest};
use replication::RangeDescriptor;
use std::sync::Arc;
use transactions::{ForeignIntent, RangeError, RangeRequest, RangeResponse};

/// It does not own placement, so the two form no reference cycle.
pub(crate) struct PlacementClient(pub Arc<TxnContext>);

#[async_trait]
impl Coordinator for PlacementClient {
    async fn begin(&self, options: TxnOptions) -> KvResult<Arc<dyn KvTransaction>> {
        Ok(Transaction::begin(&self.0, options).await?)
    }

    async fn now(&self) -> KvResult<Timestamp> {
        self.0.oracle.draw().await
    }

    fn oldest_follower_read(&self) -> Option<Timestamp> {
        self.0.closed.oldest_served()
    }

    async fn locate(&self, key: &Key) -> KvResult<Arc<RangeDescriptor>> {
        self.0.sender.locate(key).await
    }

    async fn locate_before(&self, end: &Key) -> KvResult<Arc<RangeDescriptor>> {
        self.0.sender.locate_before(end).await
    }

    async fn find_leader(&self, range: RangeId) -> Option<NodeId> {
        let sender = &self.0.sender;
        if sender.store.group(range).is_none() {
            sender.look_up_range(range).await;
        }
        sender.led_by(range)
    }

    fn forget(&self, range: RangeId) {
        self.0.sender.cache.forget(range);
    }

    async fn send(
        &self,
        range: &RangeDescriptor,
        request: RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        self.0.sender.send(range, request).await.map(|(response, _)| response)
    }

    async fn send_over(&self, span: &Span, request: SpanRequest<'_>) -> KvResult<()> {
        self.0.resolver.ask_along(span, request).await
    }

    async fn resolve_intents(&self, intents: Vec<ForeignIntent>, attempt: u32) -> KvResult<()> {
        self.0.resolver.clear_intents(intents, attempt).await
    }

    async fn split(
        &self,
        range: &RangeDescriptor,
        at: &Key,
        right: RangeId,
        owners: Option<Vec<Key>>,
    ) -> Result<(), RangeError> {
        self.0.sender.split(range, at, right, owners).await
    }

    async fn transfer(&self, range: RangeId, to: NodeId) -> KvResult<bool> {
        self.0.sender.transfer(range, to).await
    }

    async fn transfer_here(&self, range: RangeId, to: NodeId) -> Result<bool, RangeError> {
        self.0.sender.transfer_here(range, to).await
    }

    async fn evacuate(&self, range: RangeId) {
        self.0.sender.clone().evacuate(range).await;
    }
}
