//! Locks that leave or enter the table without a request of their transaction.

use super::{LockTable, Standing};
use core_domain::{Key, LockMode, TxnId};
use std::time::Duration;

impl LockTable {
    /// The transactions that were not heard of in time, in ascending order.
    pub fn expired(&self, now: Duration) -> Vec<TxnId> {
        let dead = self.txns.iter().filter(|(_, holdings)| holdings.expires <= now);
        let mut dead: Vec<TxnId> = dead.map(|(txn, _)| *txn).collect();
        dead.sort_unstable();
        dead
    }

    pub fn keys_of(&self, txn: TxnId) -> impl Iterator<Item = &Key> {
        self.txns.get(&txn).into_iter().flat_map(|holdings| &holdings.keys)
    }

    /// Frees all that `txn` has, because it seems dead.
    pub fn lapse(&mut self, txn: TxnId) {
        let has_advisory = self.keys_of(txn).any(Key::is_advisory);
        self.advisory_lapses += u64::from(has_advisory);
        self.release(txn);
    }

    /// As a node without lock horizons does. Returns the transactions that held something.
    #[cfg(test)]
    pub fn expire(&mut self, now: Duration) -> Vec<TxnId> {
        let expired = self.expired(now);
        let holders = expired.iter().copied().filter(|txn| self.keys_of(*txn).next().is_some());
        let holders = holders.collect();
        expired.into_iter().for_each(|txn| self.lapse(txn));
        holders
    }

    /// The coordinator of `txn` is told of locks, and may claim them from the next leader.
    pub fn mark_claimable(&mut self, txn: TxnId) {
        self.marks += 1;
        if let Some(holdings) = self.txns.get_mut(&txn) {
            holdings.marked = self.marks;
        }
    }

    /// To be passed to [`is_marked_since`](Self::is_marked_since).
    pub fn marks(&self) -> u64 {
        self.marks
    }

    pub fn is_marked_since(&self, txn: TxnId, marks: u64) -> bool {
        self.txns.get(&txn).is_some_and(|holdings| holdings.marked > marks)
    }

    /// Gives `txn` the `locks` that it had under an earlier leader, or none if another transaction holds one of them.
    pub fn restore(&mut self, txn: TxnId, locks: &[(Key, LockMode)], expires: Duration) -> bool {
        let is_taken = |(key, mode): &(Key, LockMode)| {
            matches!(self.standing(txn, key, *mode), Standing::Behind(_))
        };
        if locks.iter().any(is_taken) {
            return false;
        }
        self.touch(txn, expires);
        locks.iter().for_each(|(key, mode)| self.grant(txn, key, *mode));
        self.mark_claimable(txn);
        true
    }
}
