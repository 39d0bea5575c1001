//! A transaction that changes the schema keeps writers of other nodes out of its tables
//! (`transactions`, lock/fence.rs).
//!
//! ```text
//! DDL ─▶ fence: every range of the table ─▶ rows are read, index entries written ─▶ COMMIT ─▶ fences settled
//!        a node alone: none, its tables are held in its process; nobody joins until the end
//! ROLLBACK TO before it: fences taken down
//! ```
//!
//! What is not settled here, since a range or this node failed, is by whoever meets it: he asks at the primary what
//! became of the transaction.
//!
//! Whoever waits at a fence holds no row of that table. He may hold others that the transaction wants: the detector of
//! deadlocks is told.

use crate::intents::resolver::IntentResolver;
use crate::txn::transaction::Transaction;
use crate::waits::FenceWait;
use core_domain::{
    CommitReceipt, Key, KvError, KvLocks, KvResult, LockMode, LockedValue, Span, TxnId, WaitPolicy,
    next_node_key,
};
use std::time::{Duration, Instant};
use transactions::{ForeignIntent, Outcome, RangeRequest};

/// How long a commit is not answered because its fences are being settled.
const SETTLE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Where a transaction changes the schema.
pub(crate) struct Fenced {
    /// Beside it the transaction is decided.
    pub primary: Key,
    spans: Vec<Span>,
}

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

    pub(crate) async fn put_up_fence(&self, span: &Span, decided_by: &Key) -> KvResult<()> {
        self.ensure_id().await?;
        if self.is_only_node().await? {
            return Ok(());
        }
        {
            let mut state = self.state.lock();
            let fenced = state.fenced.get_or_insert_with(|| {
                Box::new(Fenced { primary: decided_by.clone(), spans: Vec::new() })
            });
            if fenced.spans.contains(span) {
                return Ok(());
            }
            fenced.spans.push(span.clone());
        }
        let (txn, primary) = (self.id(), decided_by.clone());
        let fence = |span| RangeRequest::Fence { txn, primary: primary.clone(), span };
        self.context.resolver.ask_along(span, fence).await
    }

    /// Whether what the fences are for has been written, and not taken back.
    fn changes_schema(&self) -> bool {
        let primary = {
            let state = self.state.lock();
            let Some(fenced) = &state.fenced else { return false };
            if state.buffer.get(&fenced.primary).is_some() {
                return true;
            }
            fenced.primary.clone()
        };
        self.bulk.get().is_some_and(|bulk| bulk.touches(&Span::point(primary)))
    }

    pub(crate) async fn commit_schema_change(&self) -> KvResult<CommitReceipt> {
        let changes = self.changes_schema();
        let committed = self.commit_buffer().await;
        let outcome = match &committed {
            Ok(receipt) if changes => Outcome::Committed(receipt.timestamp),
            Ok(_) => Outcome::RolledBack,
            Err(KvError::OutcomeUnknown { .. }) => return committed,
            Err(_) => Outcome::RolledBack,
        };
        if let Some(fenced) = self.take_fences() {
            let settled = settle_fences(&self.context.resolver, self.id(), outcome, fenced);
            let _ = tokio::time::timeout(SETTLE_WAIT_MAX, settled).await;
        }
        committed
    }

    /// After a return to a savepoint.
    ///
    /// # Errors
    /// A fence could not be taken down: the transaction is over. Who meets that fence would take all of it for
    /// rolled back.
    pub(crate) async fn take_down_undone(&self) -> KvResult<()> {
        if self.changes_schema() {
            return Ok(());
        }
        let Some(fenced) = self.take_fences() else { return Ok(()) };
        let settled =
            settle_fences(&self.context.resolver, self.id(), Outcome::RolledBack, fenced).await;
        self.state.lock().ended |= settled.is_err();
        settled
    }

    pub(crate) fn take_fences(&self) -> Option<Box<Fenced>> {
        self.state.lock().fenced.take()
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

/// # Errors
/// The last one; all were tried.
pub(crate) async fn settle_fences(
    resolver: &IntentResolver,
    txn: TxnId,
    outcome: Outcome,
    fenced: Box<Fenced>,
) -> KvResult<()> {
    let mut settled = Ok(());
    for span in &fenced.spans {
        let settle = |_| RangeRequest::SettleFence { txn, outcome };
        if let Err(error) = resolver.ask_along(span, settle).await {
            tracing::debug!(%txn, %error, "a fence left to whoever meets it");
            settled = Err(error);
        }
    }
    settled
}
