//! The lock table, as deadlock detection and the expiry of transactions see it.

use super::Evaluator;
use crate::lock::lapses::Lapses;
use crate::lock_table::TXN_EXPIRY;
use crate::lock_table::deadlock::{Victim, WaitEdge};
use crate::node_state::NodeState;
use crate::reclaim::LockHolders;
use core_domain::LockWait;
use core_domain::TxnId;
use core_domain::fail_points::FailPoint;
use core_domain::probes::CodeProbe;
use std::sync::{Arc, Weak};
use std::time::Duration;

impl Evaluator {
    /// The waits in this node's lock queues. `again`: only those that the previous such call saw too.
    pub fn waits(&self, again: bool) -> Vec<WaitEdge> {
        let mut edges = self.node.locks.lock().waits(again);
        let mut listed = std::collections::BTreeSet::new();
        for wait in self.node.prepared_waits.lock().iter() {
            let LockWait { waiter, key, mode, blockers } = LockWait::clone(wait);
            if listed.insert((waiter, key.clone())) {
                // It is part of no deadlock, so it needs no ticket by which it could be ended.
                edges.push(WaitEdge { ticket: u64::MAX, waiter, key, mode, blockers });
            }
        }
        edges
    }

    /// Ends the wait of a deadlock victim, if it still waits.
    pub fn give_way(&self, victim: &Victim) {
        CodeProbe::DistributedDeadlock.reach();
        self.node.locks.lock().give_way(victim);
    }

    /// Whether a request or a heartbeat of `txn` has arrived here within [`TXN_EXPIRY`].
    pub fn hears_from(&self, txn: TxnId) -> bool {
        self.node.locks.lock().is_alive(txn, self.node.clock.monotonic())
    }

    /// Transactions that block others here, and whose heartbeats are overdue.
    pub fn quiet_holders(&self) -> Vec<TxnId> {
        if FailPoint::HoldersPresumedDead.is_hit() {
            let holders = self.node.locks.lock().quiet_holders(Duration::MAX);
            Lapses::free(&self.node, holders, Duration::MAX).map(tokio::spawn);
        }
        self.node.locks.lock().quiet_holders(self.node.quiet_since())
    }

    /// Frees the locks of `txn`, which no node runs, unless a heartbeat has arrived meanwhile. Advisory locks are leases,
    /// and stay until they expire.
    pub fn free_orphan(&self, txn: TxnId) {
        let quiet_since = self.node.quiet_since();
        let is_quiet = self.node.locks.lock().quiet_holders(quiet_since).contains(&txn);
        if is_quiet {
            tracing::warn!(%txn, "releasing the locks of a transaction that no node runs");
            CodeProbe::OrphanLock.reach();
            Lapses::free(&self.node, vec![txn], quiet_since).map(tokio::spawn);
        }
    }

    /// Frees the locks of `txn` as if its heartbeats had stopped. That is safe for any transaction at any time.
    pub async fn presume_dead(&self, txn: TxnId) {
        if let Some(rest) = Lapses::free(&self.node, vec![txn], Duration::MAX) {
            rest.await;
        }
    }

    /// Until this is called, a new leader restores no locks.
    pub fn reclaim_locks_from(&self, holders: Arc<dyn LockHolders>) {
        self.node.holders.get_or_init(|| holders);
    }

    /// How many keys are locked or waited for on this node.
    pub fn locked_keys(&self) -> usize {
        self.node.locks.lock().len()
    }
}

/// Frees the locks of expired transactions until `node` is dropped.
pub(super) async fn expire_locks(node: Weak<NodeState>) {
    let interval = TXN_EXPIRY / 5;
    let mut checked = None;
    loop {
        tokio::time::sleep(interval).await;
        let Some(node) = node.upgrade() else { return };
        let now = node.clock.monotonic();
        let expired_by = if FailPoint::LocksExpired.is_hit() { Duration::MAX } else { now };
        let (expired, dead) = {
            let mut locks = node.locks.lock();
            if let Some(before) = checked.replace(now) {
                // No heartbeat could arrive while this process was paused.
                locks.put_off(now.saturating_sub(before).saturating_sub(2 * interval));
            }
            let expired = locks.expired(expired_by);
            let holds_any = |txn: &TxnId| locks.keys_of(*txn).next().is_some();
            let dead: Vec<TxnId> = expired.iter().copied().filter(holds_any).collect();
            (expired, dead)
        };
        // A range without a majority must not delay the next look at the others.
        Lapses::free(&node, expired, expired_by).map(tokio::spawn);
        if !dead.is_empty() {
            tracing::warn!(
                ?dead,
                "releasing the locks of transactions whose heartbeats have stopped"
            );
        }
    }
}
