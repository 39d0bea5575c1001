//! The lock table, as deadlock detection and the expiry of transactions see it.

use super::Evaluator;
use crate::lock_table::TXN_EXPIRY;
use crate::lock_table::deadlock::{Victim, WaitEdge};
use crate::node_state::NodeState;
use core_domain::LockWait;
use core_domain::TxnId;
use core_domain::fail_points::FailPoint;
use core_domain::probes::CodeProbe;
use std::sync::Weak;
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

    /// Transactions that block others here, and whose heartbeats are overdue.
    pub fn quiet_holders(&self) -> Vec<TxnId> {
        let mut locks = self.node.locks.lock();
        if FailPoint::HoldersPresumedDead.is_hit() {
            locks.quiet_holders(Duration::MAX).into_iter().for_each(|txn| locks.release(txn));
        }
        locks.quiet_holders(self.node.quiet_since())
    }

    /// Frees the locks of `txn`, which no node runs, unless a heartbeat has arrived meanwhile. Advisory locks are leases,
    /// and stay until they expire.
    pub fn free_orphan(&self, txn: TxnId) {
        let quiet_since = self.node.quiet_since();
        let mut locks = self.node.locks.lock();
        if locks.quiet_holders(quiet_since).contains(&txn) {
            tracing::warn!(%txn, "released the locks of a transaction that no node runs");
            CodeProbe::OrphanLock.reach();
            locks.release(txn);
        }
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
        let dead = {
            let mut locks = node.locks.lock();
            if let Some(before) = checked.replace(now) {
                // No heartbeat could arrive while this process was paused.
                locks.put_off(now.saturating_sub(before).saturating_sub(2 * interval));
            }
            locks.expire(if FailPoint::LocksExpired.is_hit() { Duration::MAX } else { now })
        };
        if !dead.is_empty() {
            tracing::warn!(
                ?dead,
                "released the locks of transactions whose heartbeats have stopped"
            );
        }
    }
}
