//! Reports to a [simulation](core_domain::facts) what SQL has asked of a transaction, and what it was told.
//!
//! Reads are reported as they return, not from the read set, and writes and locks before the commit takes them. So a fault in either
//! shows as a difference from what the ranges do.

use crate::txn::state::Locking;
use crate::txn::transaction::Transaction;
use async_trait::async_trait;
use core_domain::facts::{Moment, Tap};
use core_domain::prepared::Verdict;
use core_domain::{
    CommitCheck, CommitReceipt, ConsistencyLevel, IsolationLevel, Key, KvResult, LockMode, ReadAt,
    Span, StatementMode, Timestamp, TxnId, TxnStatus, Value,
};
use std::sync::Arc;
use transactions::LockedKey;

/// Gets each fact with the virtual id of its transaction.
pub static TXN_FACTS: Tap<fn(TxnId, TxnFact<'_>)> = Tap::unobserved();

/// Gets each outcome that `txid_status` has found.
pub static STATUSES: Tap<fn(TxnId, TxnStatus)> = Tap::unobserved();

pub enum TxnFact<'a> {
    /// A strong statement has got a new snapshot.
    Snapshot {
        asked: Moment,
        at: Timestamp,
    },
    /// Its only statement begins, which may allocate the commit's floor.
    Standalone,
    /// The commit must find `span` unchanged since this read. Without `at`, it has read the newest rows.
    Read {
        span: Span,
        at: Option<Timestamp>,
    },
    /// A leader's grant has arrived.
    Locked {
        key: &'a Key,
        mode: LockMode,
    },
    /// The commit check that was added at this moment holds up to `at`, which is zero at first.
    Verified {
        check: Moment,
        at: Timestamp,
    },
    Committing(CommitRequest),
    /// The id under which it commits.
    Identified(TxnId),
    Ended(TxnId, &'a KvResult<CommitReceipt>),
}

pub struct CommitRequest {
    pub kind: CommitKind,
    /// Without those that a large transaction has sent already.
    pub writes: Vec<(Key, Option<Value>)>,
    pub locks: Vec<LockedKey>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CommitKind {
    Plain,
    Prepare,
    Finish(TxnId, Verdict),
}

impl Transaction {
    #[inline(always)]
    pub(super) fn report<'a>(&self, fact: impl FnOnce() -> TxnFact<'a>) {
        if let Some(report) = TXN_FACTS.observer() {
            report(self.virtual_id, fact());
        }
    }

    /// The present moment, if a statement in `mode` must see every commit that is acknowledged by now.
    #[inline(always)]
    pub(super) fn expect_new_snapshot(&self, mode: &StatementMode<'_>) -> Option<Moment> {
        TXN_FACTS.observer()?;
        let is_weak =
            matches!(mode, StatementMode::Read(wish, _) if wish.level != ConsistencyLevel::Strong);
        let is_kept = self.options.as_of.is_some()
            || self.options.isolation.keeps_snapshot() && self.state.lock().snapshot.is_some();
        (!is_weak && !is_kept).then(Moment::now)
    }

    /// Leaves out the keys that the write buffer has answered.
    #[inline(always)]
    pub(super) fn report_keys_read(&self, at: ReadAt, keys: &[Key]) {
        let is_stored = |key: &&Key| self.state.lock().buffer.get(key).is_none();
        self.report_spans_read(at, || keys.iter().filter(is_stored).cloned().map(Span::point));
    }

    /// Reports those reads that rules 5 and 25 want validated.
    #[inline(always)]
    pub(super) fn report_spans_read<I: IntoIterator<Item = Span>>(
        &self,
        read_at: ReadAt,
        spans: impl FnOnce() -> I,
    ) {
        if TXN_FACTS.observer().is_none()
            || self.options.read_only
            || self.state.lock().hints.is_some()
        {
            return;
        }
        let Some(snapshot) = self.state.lock().snapshot else { return };
        let (isolation, defers) = (self.options.isolation, self.defers_locks());
        for span in spans() {
            let at = match read_at {
                ReadAt::Latest if defers && !span.start.is_system() => Some(snapshot),
                ReadAt::At(at) if defers && at == snapshot => Some(snapshot),
                _ if isolation != IsolationLevel::Serializable => continue,
                ReadAt::Untracked | ReadAt::Sample(_) => continue,
                ReadAt::Snapshot => Some(snapshot),
                ReadAt::At(at) | ReadAt::Earlier { snapshot: at, .. } => Some(at),
                ReadAt::Latest => None,
            };
            self.report(|| TxnFact::Read { span, at });
        }
    }

    /// A deferred or guessed lock is no grant.
    #[inline(always)]
    pub(super) fn report_lock(&self, key: &Key, mode: LockMode) {
        if TXN_FACTS.observer().is_some() && self.state.lock().locking == Locking::Immediate {
            self.report(|| TxnFact::Locked { key, mode });
        }
    }

    #[inline(always)]
    pub(super) fn report_commit(&self, kind: CommitKind) {
        if TXN_FACTS.observer().is_none() || self.is_provisional() {
            return;
        }
        let state = self.state.lock();
        let writes = state.buffer.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        let locks = state.locked.iter().map(|(key, held)| LockedKey {
            key: key.clone(),
            mode: held.mode,
            seen: held.seen,
        });
        self.report(|| TxnFact::Committing(CommitRequest { kind, writes, locks: locks.collect() }));
    }

    #[inline(always)]
    pub(super) fn report_end(&self, result: KvResult<CommitReceipt>) -> KvResult<CommitReceipt> {
        self.report(|| TxnFact::Ended(self.id(), &result));
        result
    }

    /// Makes `inner` report each time that it passes.
    #[inline(always)]
    pub(super) fn reporting(&self, inner: Arc<dyn CommitCheck>) -> Arc<dyn CommitCheck> {
        if TXN_FACTS.observer().is_none() {
            return inner;
        }
        let added = Moment::now();
        self.report(|| TxnFact::Verified { check: added, at: Timestamp::ZERO });
        Arc::new(ReportingCheck { inner, virtual_id: self.virtual_id, added })
    }
}

struct ReportingCheck {
    inner: Arc<dyn CommitCheck>,
    virtual_id: TxnId,
    added: Moment,
}

#[async_trait]
impl CommitCheck for ReportingCheck {
    async fn verify(&self, at: Timestamp) -> KvResult<()> {
        self.inner.verify(at).await?;
        if let Some(report) = TXN_FACTS.observer() {
            report(self.virtual_id, TxnFact::Verified { check: self.added, at });
        }
        Ok(())
    }
}
