//! A statement's snapshot, read by other nodes on its behalf.

use super::{facts, visible};
use crate::routing::sender::Served;
use crate::txn::TxnContext;
use crate::txn::state::tracks_reads;
use crate::txn::transaction::Transaction;
use async_trait::async_trait;
use core_domain::{
    ConsistencyLevel, Key, KvResult, KvShared, NearestReplicas, NodeId, ReadAt, SharedSnapshot,
    Span, TxnOptions,
};
use std::sync::Arc;

#[async_trait]
impl KvShared for Transaction {
    fn share_snapshot(&self, read_at: ReadAt) -> Option<SharedSnapshot> {
        let state = self.state.lock();
        let is_plain = read_at == ReadAt::Snapshot
            && !self.is_by_quorum()
            // No other node can call an edge node with its rows.
            && self.context.sender.edge().is_none()
            && state.hints.is_none()
            && state.recent.is_none();
        Some(SharedSnapshot {
            at: state.snapshot.filter(|_| is_plain)?,
            epoch: self.context.oracle.catalog_changed(),
            level: state.level,
            near: state.near,
            is_tracked: tracks_reads(self.options),
        })
    }

    async fn locate(&self, key: &Key) -> KvResult<NearestReplicas> {
        let descriptor = self.context.sender.locate(key).await?;
        let nodes = self.context.follower_reads.nearest_nodes(&descriptor);
        Ok(NearestReplicas { range: descriptor.range, span: descriptor.span.clone(), nodes })
    }

    fn expect_reads(&self, spans: &[Span]) {
        self.state.lock().confirmations.expect(spans);
    }

    fn note_shared_reads(&self, spans: Vec<Span>, replicas: &[NodeId]) {
        let snapshot = self.state.lock().snapshot.unwrap_or_default();
        facts::report_spans_read(self, ReadAt::Snapshot, || spans.clone());
        visible::note_reads(self, ReadAt::Snapshot, snapshot, || spans);
        for node in replicas {
            self.served(Served { node: *node, ..Served::default() });
        }
    }
}

impl Transaction {
    /// It reads as the statement that has shared the snapshot would, from this node.
    pub(crate) fn join(context: &Arc<TxnContext>, shared: SharedSnapshot) -> Arc<Self> {
        let SharedSnapshot { at, epoch, level, near, .. } = shared;
        // The requests of this transaction must carry the snapshot's epoch (rule 22).
        match (level, near) {
            (ConsistencyLevel::Strong, None) => context.oracle.adopt(at, epoch),
            _ => context.oracle.hear_of_catalog(epoch),
        }
        let options = TxnOptions { read_only: true, as_of: Some(at), ..TxnOptions::default() };
        let txn = Self::new(context.clone(), options, context.snapshots.hold_past(at));
        let mut state = txn.state.lock();
        (state.level, state.near) = (level, near);
        drop(state);
        txn
    }
}
