//! Keeps a transaction's locks and intents from expiring. The heartbeats follow its locks into ranges that have split off.

use super::advisory;
use crate::commit::release::Touched;
use crate::registry::{HEARTBEAT_INTERVAL, Heartbeat};
use crate::txn::transaction::Transaction;
use core_domain::{Key, KvResult};
use futures::future::{BoxFuture, join_all};
use replication::RangeDescriptor;
use std::sync::Arc;
use transactions::{Claim, Reclaim};

impl Heartbeat for Transaction {
    fn is_ending(&self) -> bool {
        self.state.lock().ended
    }

    fn claim(&self, request: &Reclaim, bytes_left: &mut usize) -> Option<Claim> {
        self.claim_grants(request, bytes_left)
    }

    fn renew_advisory_locks(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if advisory::has_advisory_locks(&self)
                && let Err(error) = advisory::renew(&self).await
            {
                tracing::debug!(txn = %self.id(), %error, "advisory locks not renewed");
            }
        })
    }

    fn heartbeat(self: Arc<Self>) {
        if self.age() < HEARTBEAT_INTERVAL {
            return;
        }
        if advisory::has_advisory_locks(&self) {
            tokio::spawn(self.clone().renew_advisory_locks());
        }
        tokio::spawn(send_heartbeats(self));
    }
}

async fn send_heartbeats(txn: Arc<Transaction>) {
    let (id, sender) = (txn.id(), txn.context.sender.clone());
    let keys = txn.heartbeat_keys().await;
    // Or the transaction would not be dropped while a heartbeat waits for a leader.
    drop(txn);
    let heartbeats = keys.into_iter().map(|key| {
        let sender = sender.clone();
        async move {
            if let Err(error) = sender.beat_at(&key, id).await {
                tracing::debug!(%id, %error, "heartbeat not delivered");
            }
        }
    });
    join_all(heartbeats).await;
}

impl Transaction {
    /// Where leaders must hear that the transaction lives: one key of each range.
    async fn heartbeat_keys(&self) -> Vec<Key> {
        let mut changed = Vec::new();
        for Touched { key, generation } in self.touched().touched {
            if let Ok(now) = self.context.sender.locate(&key).await
                && now.generation != generation
            {
                changed.push(now);
            }
        }
        if !changed.is_empty()
            && let Err(error) = self.follow_locks(changed).await
        {
            tracing::debug!(txn = %self.id(), %error, "where the locks are is not known");
        }
        self.touched().touched.into_iter().map(|touched| touched.key).collect()
    }

    /// The locks of ranges that have `changed` may be in other ranges by now.
    async fn follow_locks(&self, changed: Vec<Arc<RangeDescriptor>>) -> KvResult<()> {
        let locked = self.state.lock().locked.keys().cloned().collect();
        let mut holding = self.context.sender.locate_all(locked).await?;
        if let Some(bulk) = self.bulk.get() {
            holding.extend(Box::pin(bulk.places(&self.context.commit)).await?);
        }
        let mut state = self.state.lock();
        // Once it has ended nothing is held.
        if state.touched.is_empty() {
            return Ok(());
        }
        for (now, key) in holding {
            let generation = now.generation;
            state.touched.entry(now.range).or_insert(Touched { key, generation });
        }
        for now in changed {
            if let Some(before) = state.touched.get_mut(&now.range) {
                before.generation = now.generation;
            }
        }
        Ok(())
    }
}
