//! What schema changes need of a transaction: whether its node is alone, and waits at fences (`transactions`, lock/fence.rs).
//!
//! Only a schema change of format 7 can have left an undecided fence. A transaction that waits at one holds no row of that table.
//! It may hold others, so the deadlock detector is told.

use crate::txn::transaction::Transaction;
use crate::waits::FenceWait;
use core_domain::{
    Key, KvError, KvLocks, KvResult, LockMode, LockedValue, WaitPolicy, next_node_key,
};
use std::time::Instant;
use transactions::{ForeignIntent, RangeRequest};

impl Transaction {
    /// Whether no other node has ever joined. Then none does before this transaction ends. Gossip cannot tell: to a node
    /// that has just started, the others are yet unknown.
    pub(crate) async fn is_only_node(&self) -> KvResult<bool> {
        if !self.context.sender.store.is_alone()
            || !self.context.sender.liveness.others().is_empty()
        {
            return Ok(false);
        }
        Ok(self.nodes_ever().await? == Some(1))
    }

    /// How many nodes have ever joined; none does before this transaction ends.
    pub(crate) async fn nodes_ever(&self) -> KvResult<Option<u64>> {
        let next = self.lock(&[next_node_key()], LockMode::Share, WaitPolicy::Wait(None)).await?;
        let Some(LockedValue::Locked { value: Some(next), .. }) = next.first() else {
            return Ok(None);
        };
        let next: Result<u64, _> = postcard::from_bytes(next);
        next.map(|next| Some(next - 1)).map_err(|error| KvError::Corruption(error.to_string()))
    }

    /// Before waiting for `met`, whose locks were asked for at `since`: if that is for a schema change, the
    /// detector knows of it while the answer lives.
    ///
    /// # Errors
    /// `Conflict`: rows of the same table are held already, which the other may be waiting for. `LockTimeout`.
    pub(crate) fn wait_at_fence(
        &self,
        request: &RangeRequest,
        met: &[ForeignIntent],
        since: Instant,
    ) -> KvResult<Option<FenceWait>> {
        let request = match request {
            RangeRequest::Confirmed(inner) => inner,
            request => request,
        };
        let (RangeRequest::Lock { wait, .. }, Some(fence)) =
            (request, met.iter().find(|met| met.is_fence))
        else {
            return Ok(None);
        };
        let (key, other) = (fence.key.clone(), fence.txn);
        let table = key.table();
        let is_of_table = |held: &Key| table.is_some() && held.table() == table;
        if self.state.lock().locked.keys().any(is_of_table) {
            return Err(KvError::Conflict { key, other });
        }
        if let WaitPolicy::Wait(Some(limit)) = wait
            && since.elapsed() >= *limit
        {
            return Err(KvError::LockTimeout { key });
        }
        FenceWait::begin(&self.context.waits, self.id(), met, self.fence_wait_limit.get(), since)
    }
}
