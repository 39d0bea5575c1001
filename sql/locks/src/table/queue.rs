//! The holders and waiters of one table on one node. Pure state.
//!
//! The queue is fair: a request that comes after a waiting ALTER TABLE waits behind it. That must not
//! cause a deadlock, so two kinds of waiters go ahead:
//!
//! ```text
//! held: t1 read     queue: t2 alter, t3 write     t1 asks to write: t2 waits for it anyway
//! held: t1 read     queue: t2 alter, t3 write     t1 waits for a row of t3: t3 goes first
//! ```
//!
//! A schema change that has waited for a while *yields*: weak requests pass it, and it keeps its place among the strong ones.
//!
//! The queue is sorted by rank. A strong request has the same rank on every node, so all nodes serve
//! strong requests in one order. Ranks follow the wall clock, on which only fairness depends.

use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use syntax::locks::TableLockMode;
use tokio::sync::Notify;

/// Leaves room between two neighbours for requests that go ahead.
const RANKS_PER_MICROSECOND: i64 = 1024;

/// A lock on a table that a transaction has or waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TableWait {
    pub table: u32,
    pub owner: u64,
    pub mode: TableLockMode,
}

/// A waiter, and the transactions that it waits for.
#[derive(Serialize, Deserialize)]
pub struct Blocked {
    pub wait: TableWait,
    pub holders: Vec<u64>,
    /// Waiters before it.
    pub ahead: Vec<u64>,
}

/// Owners are transactions, each of which waits for one table at a time.
#[derive(Default)]
pub(super) struct Table {
    held: Vec<Holder>,
    /// A strong request stays here while it holds the table on some nodes only.
    queue: VecDeque<Waiter>,
    /// Holders and waiters in ACCESS EXCLUSIVE mode.
    against_readers: usize,
    /// The value of `TableLocks::changes` when the table's schema may last have changed.
    pub changed: u64,
}

struct Holder {
    owner: u64,
    mode: TableLockMode,
}

pub(super) struct Waiter {
    pub owner: u64,
    pub mode: TableLockMode,
    pub rank: i64,
    pub is_yielding: bool,
    /// When the wait began, in microseconds since 1970.
    pub since: i64,
    /// Notified when nothing is in the way any more. A request of another node polls instead.
    pub free: Option<Arc<Notify>>,
}

/// Ahead of all ordinary ranks, and of those that went to the front before `now`.
pub(super) fn front_rank(now: i64) -> i64 {
    -now * RANKS_PER_MICROSECOND
}

impl Table {
    pub fn is_idle(&self) -> bool {
        self.held.is_empty() && self.queue.is_empty()
    }

    pub fn is_against_readers(&self) -> bool {
        self.against_readers > 0
    }

    pub fn holders(&self) -> impl Iterator<Item = (u64, TableLockMode)> + '_ {
        self.held.iter().map(|holder| (holder.owner, holder.mode))
    }

    pub fn is_held_by(&self, owner: u64, mode: TableLockMode) -> bool {
        self.holders().any(|held| held == (owner, mode))
    }

    pub fn holders_against(
        &self,
        owner: u64,
        mode: TableLockMode,
    ) -> impl Iterator<Item = u64> + '_ {
        let others = self.holders().filter(move |(other, _)| *other != owner);
        others.filter(move |(_, held)| held.conflicts_with(mode)).map(|(other, _)| other)
    }

    pub fn is_free(&self, owner: u64, mode: TableLockMode) -> bool {
        self.holders_against(owner, mode).next().is_none()
            && (self.queue.is_empty() || self.ahead_of(owner, mode).next().is_none())
    }

    /// Adds a holder, whatever it conflicts with.
    pub fn grant(&mut self, owner: u64, mode: TableLockMode) {
        self.held.push(Holder { owner, mode });
        self.against_readers += usize::from(mode == TableLockMode::AccessExclusive);
    }

    /// Whether `owner` holds the table from now on. It keeps its place in the queue.
    pub fn take(&mut self, owner: u64, mode: TableLockMode) -> bool {
        if self.is_held_by(owner, mode) {
            return true;
        }
        let is_free = self.is_free(owner, mode);
        if is_free {
            self.grant(owner, mode);
        }
        is_free
    }

    pub fn release(&mut self, owner: u64, mode: TableLockMode) {
        let Some(at) = self.holders().position(|held| held == (owner, mode)) else { return };
        self.held.swap_remove(at);
        self.left(mode);
    }

    pub fn rename(&mut self, from: u64, to: u64, mode: TableLockMode) {
        let own = self.held.iter_mut().filter(|held| (held.owner, held.mode) == (from, mode));
        own.for_each(|held| held.owner = to);
    }

    /// The rank of a request that `owner` makes at `now`.
    pub fn rank_for(&self, owner: u64, now: i64) -> i64 {
        let place = self.place(owner);
        let before = place.checked_sub(1).map(|at| self.queue[at].rank);
        match (before, self.queue.get(place)) {
            (Some(before), Some(next)) => before + (next.rank - before) / 2,
            (None, Some(next)) => next.rank - RANKS_PER_MICROSECOND,
            (Some(last), None) => (last + RANKS_PER_MICROSECOND).max(now * RANKS_PER_MICROSECOND),
            (None, None) => now * RANKS_PER_MICROSECOND,
        }
    }

    /// Adds a waiter, or moves it to its new rank.
    pub fn enqueue(&mut self, waiter: Waiter) {
        let (mode, order, is_yielding) =
            (waiter.mode, (waiter.rank, waiter.owner), waiter.is_yielding);
        let before = self.position(waiter.owner, mode).and_then(|at| self.queue.remove(at));
        let at = self.queue.partition_point(|other| (other.rank, other.owner) < order);
        self.queue.insert(at, waiter);
        match before {
            None => self.against_readers += usize::from(mode == TableLockMode::AccessExclusive),
            Some(before) if (before.rank, before.is_yielding) != (order.0, is_yielding) => {
                self.wake(mode)
            }
            Some(_) => {}
        }
    }

    pub fn set_yielding(&mut self, owner: u64, mode: TableLockMode, is_yielding: bool) {
        if let Some(at) = self.position(owner, mode) {
            self.queue[at].is_yielding = is_yielding;
            self.wake(mode);
        }
    }

    pub fn dequeue(&mut self, owner: u64, mode: TableLockMode) {
        if self.position(owner, mode).and_then(|at| self.queue.remove(at)).is_some() {
            self.left(mode);
        }
    }

    /// The waits for this table, whose oid is `table`, and when each began.
    pub fn waits(&self, table: u32) -> Vec<(Blocked, i64)> {
        // Such a holder gives the table back if it must wait on another node.
        let is_tentative = |held: &Holder| self.position(held.owner, held.mode).is_some();
        let mut waits = Vec::new();
        for &Waiter { owner, mode, since, .. } in &self.queue {
            if self.is_held_by(owner, mode) {
                continue;
            }
            let against = |held: &&Holder| held.owner != owner && held.mode.conflicts_with(mode);
            let holders = self.held.iter().filter(against).filter(|held| !is_tentative(held));
            let blocked = Blocked {
                wait: TableWait { table, owner, mode },
                holders: holders.map(|held| held.owner).collect(),
                ahead: self.ahead_of(owner, mode).collect(),
            };
            waits.push((blocked, since));
        }
        waits
    }

    fn position(&self, owner: u64, mode: TableLockMode) -> Option<usize> {
        self.queue.iter().position(|waiter| (waiter.owner, waiter.mode) == (owner, mode))
    }

    /// Where `owner` stands in the queue, or would: before the first waiter that waits for it.
    fn place(&self, owner: u64) -> usize {
        let own = self.holders().filter(|(holder, _)| *holder == owner);
        let own: Vec<TableLockMode> = own.map(|(_, mode)| mode).collect();
        let comes_after = |waiter: &Waiter| {
            waiter.owner == owner || own.iter().any(|held| held.conflicts_with(waiter.mode))
        };
        self.queue.iter().position(comes_after).unwrap_or(self.queue.len())
    }

    /// Conflicting waiters that come first.
    fn ahead_of(&self, owner: u64, mode: TableLockMode) -> impl Iterator<Item = u64> + '_ {
        let ahead = self.queue.iter().take(self.place(owner));
        let ahead = ahead.filter(move |waiter| !waiter.is_yielding || mode.is_strong());
        ahead.filter(move |waiter| waiter.mode.conflicts_with(mode)).map(|waiter| waiter.owner)
    }

    /// A holder or waiter in `mode` has gone.
    fn left(&mut self, mode: TableLockMode) {
        self.against_readers -= usize::from(mode == TableLockMode::AccessExclusive);
        self.wake(mode);
    }

    fn wake(&self, gone: TableLockMode) {
        if !self.queue.iter().any(|waiter| waiter.mode.conflicts_with(gone)) {
            return;
        }
        for waiter in &self.queue {
            if let Some(free) = &waiter.free
                && self.is_free(waiter.owner, waiter.mode)
            {
                free.notify_one();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TableLockMode::*;

    fn table(held: &[(u64, TableLockMode)], queue: &[(u64, TableLockMode)]) -> Table {
        let mut table = Table::default();
        held.iter().for_each(|&(owner, mode)| table.grant(owner, mode));
        for &(owner, mode) in queue {
            let rank = table.rank_for(owner, 7);
            table.enqueue(Waiter { owner, mode, rank, is_yielding: false, since: 7, free: None });
        }
        table
    }

    #[test]
    fn later_requests_wait_behind_a_schema_change() {
        let t = table(&[(1, AccessShare)], &[(2, AccessExclusive), (3, RowExclusive)]);
        assert!(!t.is_free(4, AccessShare));
        assert_eq!(t.ahead_of(4, AccessShare).collect::<Vec<_>>(), [2]);
        assert_eq!(t.holders_against(3, RowExclusive).count(), 0);
        assert!(!t.is_free(3, RowExclusive));
        let t = table(&[], &[(2, AccessExclusive), (3, RowExclusive)]);
        assert!(t.is_free(2, AccessExclusive) && !t.is_free(3, RowExclusive));
        // Readers and writers do not wait for each other, nor readers for a new index.
        let t = table(&[(1, RowExclusive)], &[(2, Share), (3, RowExclusive)]);
        assert!(t.is_free(4, AccessShare) && !t.is_free(4, RowExclusive));
    }

    #[test]
    fn only_weak_requests_pass_a_yielding_schema_change() {
        let mut t = table(&[(1, AccessShare)], &[(2, AccessExclusive), (3, RowExclusive)]);
        t.set_yielding(2, AccessExclusive, true);
        assert!(t.is_free(3, RowExclusive) && t.is_free(4, AccessShare));
        assert!(!t.is_free(4, ShareUpdateExclusive));
        t.set_yielding(2, AccessExclusive, false);
        assert!(!t.is_free(4, AccessShare));
    }

    #[test]
    fn a_holder_does_not_wait_behind_those_that_wait_for_it() {
        let t = table(
            &[(1, AccessShare), (5, AccessShare)],
            &[(2, AccessExclusive), (3, RowExclusive)],
        );
        assert!(t.is_free(1, RowExclusive));
        assert!(!t.is_free(1, AccessExclusive), "5 reads");
        assert_eq!(t.place(1), 0);
        // A reader is in the way of the second waiter only.
        let t = table(&[(1, AccessShare)], &[(4, Share), (2, AccessExclusive)]);
        assert_eq!(t.place(1), 1);
        assert!(!t.is_free(1, RowExclusive));
        let rank = t.rank_for(1, 9);
        assert!(t.queue[0].rank < rank && rank < t.queue[1].rank);
    }

    #[test]
    fn the_order_of_the_queue_does_not_depend_on_arrival() {
        for owners in [[1, 2], [2, 1]] {
            let mut t = Table::default();
            for owner in owners {
                let rank = 10 - owner as i64;
                t.enqueue(Waiter {
                    owner,
                    mode: Exclusive,
                    rank,
                    is_yielding: false,
                    since: 0,
                    free: None,
                });
            }
            assert!(t.is_free(2, Exclusive) && !t.is_free(1, Exclusive));
        }
    }
}
