//! Reports to a [simulation](core_domain::facts) what SQL has asked of a transaction, and what it was told.
//!
//! Reads are reported as they return, not from the read set, and writes and locks before the commit takes them. So a fault in either
//! shows as a difference from what the ranges do.

use super::deferred_locks;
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

#[inline(always)]
pub(super) fn report<'a>(transaction: &Transaction, fact: impl FnOnce() -> TxnFact<'a>) {
    if let Some(report) = TXN_FACTS.observer() {
        report(transaction.virtual_id, fact());
    }
}

/// The present moment, if a statement in `mode` must see every commit that is acknowledged by now.
#[inline(always)]
pub(super) fn expect_new_snapshot(
    transaction: &Transaction,
    mode: &StatementMode<'_>,
) -> Option<Moment> {
    TXN_FACTS.observer()?;
    let is_weak =
        matches!(mode, StatementMode::Read(wish, _) if wish.level != ConsistencyLevel::Strong);
    let is_kept = transaction.options.as_of.is_some()
        || transaction.options.isolation.keeps_snapshot()
            && transaction.state.lock().snapshot.is_some();
    (!is_weak && !is_kept).then(Moment::now)
}

/// Leaves out the keys that the write buffer has answered.
#[inline(always)]
pub(super) fn report_keys_read(transaction: &Transaction, at: ReadAt, keys: &[Key]) {
    let is_stored = |key: &&Key| transaction.state.lock().buffer.get(key).is_none();
    report_spans_read(transaction, at, || keys.iter().filter(is_stored).cloned().map(Span::point));
}

/// Reports those reads that rules 5 and 25 want validated.
#[inline(always)]
pub(super) fn report_spans_read<I: IntoIterator<Item = Span>>(
    transaction: &Transaction,
    read_at: ReadAt,
    spans: impl FnOnce() -> I,
) {
    if TXN_FACTS.observer().is_none()
        || transaction.options.read_only
        || transaction.state.lock().hints.is_some()
    {
        return;
    }
    let Some(snapshot) = transaction.state.lock().snapshot else { return };
    let (isolation, defers) =
        (transaction.options.isolation, deferred_locks::defers_locks(transaction));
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
        report(transaction, || TxnFact::Read { span, at });
    }
}

/// A deferred or guessed lock is no grant.
#[inline(always)]
pub(super) fn report_lock(transaction: &Transaction, key: &Key, mode: LockMode) {
    if TXN_FACTS.observer().is_some() && transaction.state.lock().locking == Locking::Immediate {
        report(transaction, || TxnFact::Locked { key, mode });
    }
}

#[inline(always)]
pub(super) fn report_commit(transaction: &Transaction, kind: CommitKind) {
    if TXN_FACTS.observer().is_none() || transaction.is_provisional() {
        return;
    }
    let state = transaction.state.lock();
    let writes = state.buffer.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
    let locks = state.locked.iter().map(|(key, held)| LockedKey {
        key: key.clone(),
        mode: held.mode,
        seen: held.seen,
    });
    report(transaction, || {
        TxnFact::Committing(CommitRequest { kind, writes, locks: locks.collect() })
    });
}

#[inline(always)]
pub(super) fn report_end(
    transaction: &Transaction,
    result: KvResult<CommitReceipt>,
) -> KvResult<CommitReceipt> {
    report(transaction, || TxnFact::Ended(transaction.id(), &result));
    result
}

/// Makes `inner` report each time that it passes.
#[inline(always)]
pub(super) fn reporting(
    transaction: &Transaction,
    inner: Arc<dyn CommitCheck>,
) -> Arc<dyn CommitCheck> {
    if TXN_FACTS.observer().is_none() {
        return inner;
    }
    let added = Moment::now();
    report(transaction, || TxnFact::Verified { check: added, at: Timestamp::ZERO });
    Arc::new(ReportingCheck { inner, virtual_id: transaction.virtual_id, added })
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
