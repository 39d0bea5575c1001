//! Reports this node's lock waits to the deadlock detector, and aborts the victims that it chooses (rule 23).
//!
//! ```text
//! waits in the lock tables here ─┐
//! waits at schema fences        ─┼─▶ every 100 ms ─▶ the system range's leader ─▶ victims
//! waits that SQL reports        ─┘
//! ```
//!
//! While no transaction waits, nothing is sent, except one report that says so.

use crate::routing::sender::{RangeSender, surprise};
use core_domain::{Key, KvError, KvResult, LockMode, LockWait, OtherWaits, TxnId, WaitLimit};
use parking_lot::Mutex;
use replication::SYSTEM_RANGE;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use transactions::{ForeignIntent, RangeRequest, RangeResponse, WaitReport};

/// How often waits are reported. A wait is reported once it has lasted that long.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct LockWaits {
    sender: Arc<RangeSender>,
    /// The waiter, the owner of the fence, and the key.
    at_fences: Mutex<Vec<(TxnId, TxnId, Key)>>,
    others: Mutex<Option<OtherWaits>>,
}

impl LockWaits {
    pub fn start(sender: Arc<RangeSender>) -> Arc<Self> {
        let waits =
            Arc::new(Self { sender, at_fences: Mutex::default(), others: Mutex::default() });
        tokio::spawn(report(Arc::downgrade(&waits)));
        waits
    }

    /// Adds the waits that `others` lists to every report.
    pub fn watch(&self, others: OtherWaits) {
        *self.others.lock() = Some(others);
    }

    /// The waits for row locks in the cluster, or only those here if the detector cannot be reached.
    pub async fn in_cluster(&self) -> KvResult<Vec<LockWait>> {
        let reported = match self.sender.to_range(SYSTEM_RANGE, RangeRequest::ListWaits).await {
            Ok(RangeResponse::Waits(waits)) => waits,
            Ok(other) => return Err(surprise("a list of waits", &other)),
            Err(error) => {
                tracing::debug!(%error, "waits on other nodes are not known");
                Vec::new()
            }
        };
        let mut waits = self.sender.evaluator.waits(false);
        for wait in reported {
            if !waits.iter().any(|own| own.waiter == wait.waiter && own.key == wait.key) {
                waits.push(wait);
            }
        }
        let waits = waits.into_iter().map(|wait| LockWait {
            waiter: wait.waiter,
            key: wait.key,
            mode: wait.mode,
            blockers: wait.blockers,
        });
        Ok(waits.collect())
    }

    /// The waits of this node's transactions at schema fences.
    pub fn at_fences(&self) -> Vec<LockWait> {
        let waits = self.at_fences.lock().clone().into_iter();
        let mode = LockMode::Exclusive;
        waits
            .map(|(waiter, holder, key)| LockWait { waiter, key, mode, blockers: vec![holder] })
            .collect()
    }
}

/// A transaction waits at the fence of another.
pub(crate) struct FenceWait {
    waits: Arc<LockWaits>,
    edge: (TxnId, TxnId, Key),
}

impl FenceWait {
    /// `None` if no fence is among what `txn` has `met`, whose request was first sent at `since`.
    ///
    /// # Errors
    /// `LockTimeout`: `limit` is reached.
    pub(crate) fn begin(
        waits: &Arc<LockWaits>,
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
        waits.at_fences.lock().push(edge.clone());
        Ok(Some(Self { waits: waits.clone(), edge }))
    }
}

impl Drop for FenceWait {
    fn drop(&mut self) {
        let mut waits = self.waits.at_fences.lock();
        if let Some(at) = waits.iter().position(|edge| *edge == self.edge) {
            waits.swap_remove(at);
        }
    }
}

async fn report(source: Weak<LockWaits>) {
    let (mut sequence, mut answered, mut had_waits) = (0, 0, false);
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let Some(source) = source.upgrade() else { return };
        let sender = &source.sender;
        let waits = sender.evaluator.waits(true);
        let list_others = source.others.lock().clone();
        let mut others = list_others.map(|list| list()).unwrap_or_default();
        others.extend(source.at_fences.lock().iter().map(|(waiter, holder, _)| (*waiter, *holder)));
        let has_waits = !waits.is_empty() || !others.is_empty();
        if !has_waits && !had_waits {
            continue;
        }
        had_waits = has_waits;
        sequence += 1;
        let report = WaitReport { node: sender.node(), sequence, answered, waits, others };
        match sender.to_range(SYSTEM_RANGE, RangeRequest::ReportWaits(report)).await {
            Ok(RangeResponse::Victims(victims)) => {
                answered = sequence;
                victims.iter().for_each(|victim| sender.evaluator.give_way(victim));
            }
            Ok(other) => tracing::warn!("unexpected response to a lock-wait report: {other:?}"),
            Err(error) => tracing::debug!(%error, "waits not reported"),
        }
    }
}
