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

use crate::txn::coordinator::Shared;
use crate::txn::transaction::Transaction;
use core_domain::{
    CommitReceipt, Cutoff, Key, KvError, KvResult, Span, TxnId, WaitLimit, WaitPolicy,
};
use std::sync::Arc;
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
    pub(crate) async fn put_up_fence(&self, span: &Span, decided_by: &Key) -> KvResult<()> {
        self.ensure_id().await?;
        if self.shared.is_only_node(self).await? {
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
        self.shared.ask_along(span, fence).await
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
            let settled = self.shared.settle_fences(self.id(), outcome, fenced);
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
        let settled = self.shared.settle_fences(self.id(), Outcome::RolledBack, fenced).await;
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
        FenceWait::begin(&self.shared, self.id(), met, self.fence_wait_limit.get(), since)
    }
}

/// A transaction waits at the fence of another.
pub(crate) struct FenceWait {
    shared: Arc<Shared>,
    edge: (TxnId, TxnId, Key),
}

impl FenceWait {
    /// `None` if no fence is among what `txn` has `met`, whose request was first sent at `since`.
    ///
    /// # Errors
    /// `LockTimeout`: `limit` is reached.
    pub(crate) fn begin(
        shared: &Arc<Shared>,
        txn: TxnId,
        met: &[ForeignIntent],
        limit: Option<&Arc<dyn WaitLimit>>,
        since: Instant,
    ) -> KvResult<Option<Self>> {
        let Some(fence) = met.iter().find(|met| met.is_fence) else { return Ok(None) };
        if limit.is_some_and(|limit| limit.is_reached(since.elapsed())) {
            return Err(KvError::LockTimeout { key: fence.key.clone() });
        }
        let edge = (txn, fence.txn, fence.key.clone());
        shared.fence_waits.lock().push(edge.clone());
        Ok(Some(Self { shared: shared.clone(), edge }))
    }
}

impl Drop for FenceWait {
    fn drop(&mut self) {
        let mut waits = self.shared.fence_waits.lock();
        if let Some(at) = waits.iter().position(|edge| *edge == self.edge) {
            waits.swap_remove(at);
        }
    }
}

impl Shared {
    pub(crate) async fn cut_off(&self, cutoff: &Cutoff) -> KvResult<()> {
        for span in &cutoff.spans {
            let request = |span| RangeRequest::CutOff { cutoff: Box::new(cutoff.clone()), span };
            self.ask_along(span, request).await?;
        }
        Ok(())
    }

    /// # Errors
    /// The last one; all were tried.
    pub(crate) async fn settle_fences(
        &self,
        txn: TxnId,
        outcome: Outcome,
        fenced: Box<Fenced>,
    ) -> KvResult<()> {
        let mut settled = Ok(());
        for span in &fenced.spans {
            let settle = |_| RangeRequest::SettleFence { txn, outcome };
            if let Err(error) = self.ask_along(span, settle).await {
                tracing::debug!(%txn, %error, "a fence left to whoever meets it");
                settled = Err(error);
            }
        }
        settled
    }
}
