//! Who holds which key of this node's ranges, and who waits behind whom.
//!
//! Pure state: the caller holds the mutex, waits on the receiver it is given, and tells the time.
//! One table serves every range that this node leads, so a circle of waiters within the node is
//! seen whichever ranges it runs through, and a split moves nothing.
//!
//! ```text
//! key a   held: t1 Exclusive            queue: t2 Exclusive, t3 KeyShare, t4 KeyShare
//! t1 ends → t2 is granted; t2 ends → t3 and t4 together
//! ```
//!
//! Queues for rows are PostgreSQL's: who conflicts with no holder has the row, whoever else waits for it. A DELETE of a
//! parent that waits would hold up all new children. Of the others, the first goes first. Queues for advisory locks are
//! fair, as there: a request that conflicts with an earlier waiter waits behind it. A holder that asks for more on the
//! same key goes to the front: the others wait for it anyway.
//!
//! Locks are memory only. A commit fails if one of its locks was lost (`held.rs`).
//! Circles through several nodes are not seen here but in `deadlock.rs`.

pub(crate) mod deadlock;
#[cfg(test)]
mod golden;
pub(crate) mod hand_over;
mod lapses;

use core_domain::hash::{Entry, HashMap, HashSet};
use core_domain::{Key, LockMode, Span, Timestamp, TxnId};
use deadlock::{Victim, WaitEdge};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::oneshot;

/// A transaction that was not heard of for so long is taken for dead: its locks are freed, and its
/// intents rolled back by whoever meets them.
pub const TXN_EXPIRY: Duration = Duration::from_secs(5);

/// Who lives is mostly heard of within that.
pub const TXN_QUIET: Duration = Duration::from_millis(1500);

/// The table shrinks to this after a large transaction. In a large, empty table each lock would miss the processor's caches.
const SPARE_KEYS: usize = 3000;

/// The place of one waiter in one queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ticket(u64);

/// What a waiter hears.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    /// The lock is its transaction's.
    Granted,
    /// The range left this node: ask its new leader.
    Moved,
    /// Waiting would never end: it is in a circle through other nodes.
    Deadlock { holder: TxnId },
}

/// The answer to [`LockTable::acquire`].
#[derive(Debug)]
pub enum Acquired {
    Granted,
    /// Wait on `wake`; give up with [`LockTable::cancel`].
    Queued {
        ticket: Ticket,
        wake: oneshot::Receiver<Wake>,
        holder: TxnId,
    },
    /// Not free, and the caller would not wait.
    Busy {
        holder: TxnId,
    },
    /// Waiting would close a circle.
    Deadlock {
        holder: TxnId,
    },
}

/// The answer to [`LockTable::standing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// In this mode or a stronger one.
    Holds,
    /// Nobody is in its way.
    Without,
    /// Another transaction holds the key in a mode against this one.
    Behind(TxnId),
}

#[derive(Default)]
pub struct LockTable {
    keys: HashMap<Key, KeyLocks>,
    txns: HashMap<TxnId, Holdings>,
    tickets: u64,
    /// The newest ticket when the waits were last reported.
    reported: u64,
    advisory_lapses: u64,
    /// Counts the calls of [`mark_claimable`](Self::mark_claimable).
    marks: u64,
}

#[derive(Default)]
struct KeyLocks {
    is_fair: bool,
    holders: SmallVec<(TxnId, LockMode), 1>,
    queue: VecDeque<Waiter>,
}

struct Waiter {
    txn: TxnId,
    mode: LockMode,
    ticket: Ticket,
    wake: oneshot::Sender<Wake>,
}

struct Holdings {
    keys: HashSet<Key>,
    waits: Vec<(Key, Ticket)>,
    /// Monotonic time at which the transaction counts as dead unless it is heard of.
    expires: Duration,
    /// For a holder of advisory locks, the schema epoch in which it asked for the first of `keys`.
    first_epoch: Timestamp,
    /// The table's count of marks when its coordinator last learned of a lock.
    marked: u64,
}

impl KeyLocks {
    fn of(key: &Key) -> Self {
        Self { is_fair: key.is_advisory(), ..Self::default() }
    }

    fn holds(&self, txn: TxnId) -> bool {
        self.holders.iter().any(|(holder, _)| *holder == txn)
    }

    fn holds_at_least(&self, txn: TxnId, mode: LockMode) -> bool {
        self.holders.iter().any(|(holder, held)| *holder == txn && held.covers(mode))
    }

    /// Whether a request waits for holders only.
    fn passes(&self, txn: TxnId) -> bool {
        !self.is_fair || self.holds(txn)
    }

    /// Everybody whom a request would wait for: conflicting holders, and conflicting waiters in the
    /// first `ahead` places of the queue.
    fn blockers(
        &self,
        txn: TxnId,
        mode: LockMode,
        ahead: usize,
    ) -> impl Iterator<Item = TxnId> + '_ {
        self.ahead_of(txn, mode, if self.passes(txn) { 0 } else { ahead })
    }

    /// Who has to end before `txn` has its turn, as things are: holders, and whoever is served before it.
    fn ahead_of(
        &self,
        txn: TxnId,
        mode: LockMode,
        place: usize,
    ) -> impl Iterator<Item = TxnId> + '_ {
        let waiters = self.queue.iter().take(if self.holds(txn) { 0 } else { place });
        let waiters = waiters.map(|waiter| (waiter.txn, waiter.mode));
        let holders = self.holders.iter().copied();
        let all = holders
            .chain(waiters)
            .filter(move |(other, held)| *other != txn && held.conflicts_with(mode));
        all.map(|(other, _)| other)
    }

    /// As many blockers as it takes to reach the others through them: the queue of a hot key has
    /// as many edges as waiters, not their square. Whoever waits ahead for the same or more waits for
    /// all that this one does.
    fn nearest_blockers(&self, txn: TxnId, mode: LockMode, place: usize) -> Vec<TxnId> {
        if !self.passes(txn) {
            let ahead = self.queue.iter().take(place).rev();
            let mut nearest = Vec::new();
            for waiter in ahead.filter(|w| w.txn != txn && w.mode.conflicts_with(mode)) {
                nearest.push(waiter.txn);
                if waiter.mode.covers(mode) && !self.holds(waiter.txn) {
                    return nearest;
                }
            }
        }
        self.blockers(txn, mode, place).collect()
    }

    /// `Unchanged` is kept apart: it is given back alone.
    fn grant(&mut self, txn: TxnId, mode: LockMode) {
        let is_for_now = |mode| mode == LockMode::Unchanged;
        let like = |(holder, held): &&mut (TxnId, LockMode)| {
            *holder == txn && is_for_now(*held) == is_for_now(mode)
        };
        match self.holders.iter_mut().find(like) {
            Some((_, held)) => *held = held.and(mode),
            None => self.holders.push((txn, mode)),
        }
    }

    /// Grants whatever the queue's order allows; answers the transactions that got the key.
    fn wake_queue(&mut self) -> Vec<(TxnId, Ticket)> {
        let mut granted = Vec::new();
        let mut at = 0;
        while at < self.queue.len() {
            let waiter = &self.queue[at];
            if self.blockers(waiter.txn, waiter.mode, at).next().is_some() {
                at += 1;
                continue;
            }
            let waiter = self.queue.remove(at).expect("just seen");
            // A waiter that went away without cancelling takes nothing.
            if waiter.wake.send(Wake::Granted).is_ok() {
                self.grant(waiter.txn, waiter.mode);
                granted.push((waiter.txn, waiter.ticket));
            }
        }
        granted
    }
}

impl LockTable {
    /// Asks for `key`. Until `expires` (monotonic) the transaction counts as alive.
    pub fn acquire(
        &mut self,
        txn: TxnId,
        key: &Key,
        mode: LockMode,
        may_wait: bool,
        expires: Duration,
    ) -> Acquired {
        self.touch(txn, expires);
        let Some(locks) = self.keys.get(key) else {
            self.grant(txn, key, mode);
            return Acquired::Granted;
        };
        if locks.holds_at_least(txn, mode) {
            return Acquired::Granted;
        }
        let Some(holder) = locks.blockers(txn, mode, usize::MAX).next() else {
            self.grant(txn, key, mode);
            return Acquired::Granted;
        };
        if !may_wait {
            return Acquired::Busy { holder };
        }
        if self.closes_a_circle(txn, key, mode) {
            return Acquired::Deadlock { holder };
        }
        self.enqueue(txn, key, mode, holder)
    }

    /// Grants `keys` up to the first that has a holder or a waiter, and returns how many those are.
    pub fn acquire_free(
        &mut self,
        txn: TxnId,
        keys: &[Key],
        mode: LockMode,
        expires: Duration,
    ) -> usize {
        self.touch(txn, expires);
        let Some(holdings) = self.txns.get_mut(&txn) else { return 0 };
        holdings.keys.reserve(keys.len());
        self.keys.reserve(keys.len());
        let grant = |key: &&Key| {
            let Entry::Vacant(free) = self.keys.entry(Key::clone(key)) else { return false };
            free.insert(KeyLocks::of(key)).holders.push((txn, mode));
            holdings.keys.insert(Key::clone(key));
            true
        };
        keys.iter().take_while(grant).count()
    }

    fn grant(&mut self, txn: TxnId, key: &Key, mode: LockMode) {
        let locks = self.keys.entry(key.clone()).or_insert_with(|| KeyLocks::of(key));
        let known = locks.holds(txn);
        locks.grant(txn, mode);
        if !known && let Some(holdings) = self.txns.get_mut(&txn) {
            holdings.keys.insert(key.clone());
        }
    }

    fn enqueue(&mut self, txn: TxnId, key: &Key, mode: LockMode, holder: TxnId) -> Acquired {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let (wake, receiver) = oneshot::channel();
        let locks = self.keys.entry(key.clone()).or_insert_with(|| KeyLocks::of(key));
        let waiter = Waiter { txn, mode, ticket, wake };
        if locks.holds(txn) {
            locks.queue.push_front(waiter);
        } else {
            locks.queue.push_back(waiter);
        }
        if let Some(holdings) = self.txns.get_mut(&txn) {
            holdings.waits.push((key.clone(), ticket));
        }
        Acquired::Queued { ticket, wake: receiver, holder }
    }

    /// Depth first over "waits for", starting with whom the request would wait for.
    fn closes_a_circle(&self, txn: TxnId, key: &Key, mode: LockMode) -> bool {
        let Some(locks) = self.keys.get(key) else { return false };
        let mut open: Vec<TxnId> = locks.blockers(txn, mode, usize::MAX).collect();
        let mut seen = HashSet::default();
        while let Some(other) = open.pop() {
            if other == txn {
                return true;
            }
            if !seen.insert(other) {
                continue;
            }
            let waits = self.txns.get(&other).map(|h| h.waits.as_slice()).unwrap_or_default();
            for (key, ticket) in waits {
                if let Some(locks) = self.keys.get(key)
                    && let Some(place) = locks.queue.iter().position(|w| w.ticket == *ticket)
                {
                    open.extend(locks.blockers(other, locks.queue[place].mode, place));
                }
            }
        }
        false
    }

    /// Gives up waiting. If the lock was granted meanwhile it stays the transaction's.
    pub fn cancel(&mut self, txn: TxnId, key: &Key, ticket: Ticket) {
        self.forget_wait(txn, ticket);
        if let Some(locks) = self.keys.get_mut(key) {
            locks.queue.retain(|waiter| waiter.ticket != ticket);
            self.wake_waiters(key);
        }
    }

    fn forget_wait(&mut self, txn: TxnId, ticket: Ticket) {
        if let Some(holdings) = self.txns.get_mut(&txn) {
            holdings.waits.retain(|(_, waiting)| *waiting != ticket);
        }
    }

    /// Whether `txn` has `key` in `mode` or a stronger one.
    pub fn holds(&self, txn: TxnId, key: &Key, mode: LockMode) -> bool {
        self.keys.get(key).is_some_and(|locks| locks.holds_at_least(txn, mode))
    }

    /// How `txn` stands to a lock that it may have taken.
    pub fn standing(&self, txn: TxnId, key: &Key, mode: LockMode) -> Standing {
        let Some(locks) = self.keys.get(key) else { return Standing::Without };
        match locks.blockers(txn, mode, 0).next() {
            Some(other) => Standing::Behind(other),
            None if locks.holds_at_least(txn, mode) => Standing::Holds,
            None => Standing::Without,
        }
    }

    /// The keys that other transactions than `txn` hold. `None` if there are more than `count_max`.
    pub fn held_by_others(
        &self,
        txn: TxnId,
        count_max: usize,
    ) -> Option<impl Iterator<Item = &Key>> {
        let others = || self.txns.iter().filter(move |(other, _)| **other != txn);
        let count: usize = others().map(|(_, holdings)| holdings.keys.len()).sum();
        (count <= count_max).then(|| others().flat_map(|(_, holdings)| holdings.keys.iter()))
    }

    /// Heard of the transaction: it lives until `expires`.
    pub fn touch(&mut self, txn: TxnId, expires: Duration) {
        self.txns
            .entry(txn)
            .and_modify(|holdings| holdings.expires = holdings.expires.max(expires))
            .or_insert_with(|| Holdings {
                keys: HashSet::default(),
                waits: Vec::new(),
                expires,
                first_epoch: Timestamp::ZERO,
                marked: 0,
            });
    }

    /// `txn` is about to ask for an advisory lock in `epoch`.
    pub fn note_epoch(&mut self, txn: TxnId, epoch: Timestamp, expires: Duration) {
        self.touch(txn, expires);
        if let Some(holdings) = self.txns.get_mut(&txn).filter(|held| held.keys.is_empty()) {
            holdings.first_epoch = epoch;
        }
    }

    /// Whether all advisory locks of `txn` were asked for after `epoch`.
    pub fn began_after(&self, txn: TxnId, epoch: Timestamp) -> bool {
        self.txns.get(&txn).is_some_and(|holdings| holdings.first_epoch > epoch)
    }

    pub fn is_alive(&self, txn: TxnId, now: Duration) -> bool {
        self.txns.get(&txn).is_some_and(|holdings| holdings.expires > now)
    }

    /// The transaction ended: all its locks are free, and whoever waited for them is woken.
    pub fn release(&mut self, txn: TxnId) {
        let Some(holdings) = self.txns.remove(&txn) else { return };
        for (key, ticket) in &holdings.waits {
            if let Some(locks) = self.keys.get_mut(key) {
                locks.queue.retain(|waiter| waiter.ticket != *ticket);
            }
        }
        let waited = holdings.waits.into_iter().map(|(key, _)| key);
        for key in holdings.keys.into_iter().chain(waited) {
            self.release_key(txn, key);
        }
        if self.keys.capacity() > 2 * SPARE_KEYS + 8 * self.keys.len() {
            self.keys.shrink_to(SPARE_KEYS);
        }
    }

    /// Frees some keys of a transaction that lives on elsewhere.
    pub fn release_keys<'a>(&mut self, txn: TxnId, keys: impl IntoIterator<Item = &'a Key>) {
        for key in keys {
            if let Some(holdings) = self.txns.get_mut(&txn) {
                holdings.keys.remove(key);
            }
            self.release_key(txn, key.clone());
        }
    }

    /// Frees what it holds in `span`, and ends its waits there.
    pub fn release_within(&mut self, txn: TxnId, span: &Span) {
        let Some(holdings) = self.txns.get(&txn) else { return };
        let keys: Vec<Key> =
            holdings.keys.iter().filter(|key| span.contains(key)).cloned().collect();
        let waits: Vec<(Key, Ticket)> =
            holdings.waits.iter().filter(|(key, _)| span.contains(key)).cloned().collect();
        for (key, ticket) in &waits {
            self.cancel(txn, key, *ticket);
        }
        self.release_keys(txn, &keys);
        if self.txns.get(&txn).is_some_and(|left| left.keys.is_empty() && left.waits.is_empty()) {
            self.txns.remove(&txn);
        }
    }

    /// The transaction holds `key`, if it does, in no more than `mode` from now on.
    pub fn weaken(&mut self, txn: TxnId, key: &Key, mode: LockMode) {
        if let Some(locks) = self.keys.get_mut(key) {
            let stronger =
                |(holder, held): &&mut (TxnId, LockMode)| *holder == txn && held.covers(mode);
            if let Some((_, held)) = locks.holders.iter_mut().find(stronger) {
                *held = mode;
            }
            self.wake_waiters(key);
        }
    }

    /// It has been told what it wanted to know under `Unchanged`: others may change `keys` again.
    pub fn answered(&mut self, txn: TxnId, keys: &[Key]) {
        for key in keys {
            let Some(locks) = self.keys.get_mut(key) else { continue };
            locks.holders.retain(|holder| *holder != (txn, LockMode::Unchanged));
            if !locks.holds(txn)
                && let Some(holdings) = self.txns.get_mut(&txn)
            {
                holdings.keys.remove(key);
            }
            self.wake_waiters(key);
        }
    }

    fn release_key(&mut self, txn: TxnId, key: Key) {
        let Entry::Occupied(mut entry) = self.keys.entry(key) else { return };
        let locks = entry.get_mut();
        locks.holders.retain(|(holder, _)| *holder != txn);
        if !locks.queue.is_empty() {
            let key = entry.key().clone();
            self.wake_waiters(&key);
        } else if locks.holders.is_empty() {
            entry.remove();
        }
    }

    fn wake_waiters(&mut self, key: &Key) {
        let Some(locks) = self.keys.get_mut(key) else { return };
        let granted = locks.wake_queue();
        if locks.holders.is_empty() && locks.queue.is_empty() {
            self.keys.remove(key);
        }
        for (txn, ticket) in granted {
            self.forget_wait(txn, ticket);
            if let Some(holdings) = self.txns.get_mut(&txn) {
                holdings.keys.insert(key.clone());
            }
        }
    }

    /// All that is alive lives so much longer.
    pub fn put_off(&mut self, by: Duration) {
        if !by.is_zero() {
            self.txns.values_mut().for_each(|holdings| holdings.expires += by);
        }
    }

    /// Who holds what others wait for, and expires before `expires`; but for holders of advisory locks.
    pub fn quiet_holders(&self, expires: Duration) -> Vec<TxnId> {
        let waited_for = self.keys.values().filter(|locks| !locks.queue.is_empty());
        let holders = waited_for.flat_map(|locks| locks.holders.iter().map(|(txn, _)| *txn));
        let is_quiet = |txn: &TxnId| {
            self.txns.get(txn).is_some_and(|holdings| {
                holdings.expires < expires && !holdings.keys.iter().any(Key::is_advisory)
            })
        };
        let quiet: HashSet<TxnId> = holders.filter(is_quiet).collect();
        quiet.into_iter().collect()
    }

    /// Rises whenever an advisory lock is taken from its holder.
    pub fn advisory_lapses(&self) -> u64 {
        self.advisory_lapses
    }

    /// The range of `span` is led elsewhere now: its locks are void, its waiters must move.
    pub fn leave(&mut self, span: &Span) {
        let left: Vec<Key> = self.keys.keys().filter(|key| span.contains(key)).cloned().collect();
        for key in left {
            let Some(locks) = self.keys.remove(&key) else { continue };
            self.advisory_lapses += u64::from(key.is_advisory());
            for (holder, _) in locks.holders {
                if let Some(holdings) = self.txns.get_mut(&holder) {
                    holdings.keys.remove(&key);
                }
            }
            for waiter in locks.queue {
                self.forget_wait(waiter.txn, waiter.ticket);
                // A waiter that is gone needs no word.
                let _ = waiter.wake.send(Wake::Moved);
            }
        }
    }

    /// Who waits for whom. `again`: only whoever has waited at the last such call already.
    pub fn waits(&mut self, again: bool) -> Vec<WaitEdge> {
        let newest = match again {
            true => std::mem::replace(&mut self.reported, self.tickets),
            false => u64::MAX,
        };
        let mut edges = Vec::new();
        for (txn, holdings) in self.txns.iter().filter(|(_, holdings)| !holdings.waits.is_empty()) {
            for (key, ticket) in holdings.waits.iter().filter(|(_, ticket)| ticket.0 <= newest) {
                let Some(locks) = self.keys.get(key) else { continue };
                let Some(place) = locks.queue.iter().position(|w| w.ticket == *ticket) else {
                    continue;
                };
                let mode = locks.queue[place].mode;
                let blockers = match again {
                    true => locks.nearest_blockers(*txn, mode, place),
                    false => locks.ahead_of(*txn, mode, place).collect(),
                };
                let (waiter, key) = (*txn, key.clone());
                edges.push(WaitEdge { ticket: ticket.0, waiter, key, mode, blockers });
            }
        }
        edges
    }

    /// Tells a waiter that it must give up.
    pub fn give_way(&mut self, victim: &Victim) {
        let ticket = Ticket(victim.ticket);
        let Some(locks) = self.keys.get_mut(&victim.key) else { return };
        let waiting = |waiter: &Waiter| waiter.ticket == ticket && waiter.txn == victim.waiter;
        let Some(place) = locks.queue.iter().position(waiting) else { return };
        if let Some(waiter) = locks.queue.remove(place) {
            // One that has gone needs no word.
            let _ = waiter.wake.send(Wake::Deadlock { holder: victim.holder });
        }
        self.forget_wait(victim.waiter, ticket);
        self.wake_waiters(&victim.key);
    }

    /// Keys that are held or waited for.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_secs(5);
    const ADVISORY: &str = "\x01advisory/a";

    /// A conversation with the table: each line is a request, each answer what its user would see.
    struct Talk {
        table: LockTable,
        waiting: Vec<(TxnId, Key, Ticket, oneshot::Receiver<Wake>)>,
    }

    impl Talk {
        fn new() -> Self {
            Self { table: LockTable::default(), waiting: Vec::new() }
        }

        fn lock(&mut self, txn: u64, key: &str, mode: LockMode) -> &'static str {
            let key = Key::from(key.as_bytes());
            match self.table.acquire(TxnId(txn), &key, mode, true, SOON) {
                Acquired::Granted => "granted",
                Acquired::Queued { ticket, wake, .. } => {
                    self.waiting.push((TxnId(txn), key, ticket, wake));
                    "waits"
                }
                Acquired::Busy { .. } => "busy",
                Acquired::Deadlock { .. } => "deadlock",
            }
        }

        /// Transactions woken since the last call.
        fn woken(&mut self) -> Vec<u64> {
            let mut woken = Vec::new();
            self.waiting.retain_mut(|(txn, _, _, wake)| match wake.try_recv() {
                Ok(Wake::Granted) => {
                    woken.push(txn.0);
                    false
                }
                _ => true,
            });
            woken
        }

        fn answer(&mut self, txn: u64) {
            self.table.answered(TxnId(txn), &[Key::from(&b"a"[..])]);
        }

        fn end(&mut self, txn: u64) -> Vec<u64> {
            self.table.release(TxnId(txn));
            self.woken()
        }
    }

    use LockMode::*;

    /// PostgreSQL's table of row-level lock conflicts; and what one holds does not stand for more.
    #[test]
    fn modes_conflict_as_postgresqls_do_also_after_an_upgrade() {
        let modes = [KeyShare, Share, NoKeyExclusive, Exclusive];
        for (h, held) in modes.into_iter().enumerate() {
            for (w, wanted) in modes.into_iter().enumerate() {
                let answer = if h + w < 3 { "granted" } else { "waits" };
                let mut talk = Talk::new();
                talk.lock(1, "a", held);
                assert_eq!(talk.lock(2, "a", wanted), answer, "{wanted:?} beside {held:?}");
                // The holder takes `wanted` too: the weakest that conflicts with it has to wait.
                let mut talk = Talk::new();
                talk.lock(1, "a", held);
                assert_eq!(talk.lock(1, "a", wanted), "granted");
                let strongest = h.max(w);
                assert_eq!(
                    talk.lock(2, "a", modes[3 - strongest]),
                    "waits",
                    "{held:?}, {wanted:?}"
                );
            }
        }
    }

    #[test]
    fn a_lock_made_weaker_lets_those_in_who_may() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", Share), "granted");
        assert_eq!(talk.lock(1, "a", Exclusive), "granted");
        assert_eq!(talk.lock(2, "a", Share), "waits");
        assert_eq!(talk.lock(3, "a", NoKeyExclusive), "waits");
        talk.table.weaken(TxnId(1), &Key::from(&b"a"[..]), Share);
        assert_eq!(talk.woken(), [2]);
        talk.table.weaken(TxnId(1), &Key::from(&b"a"[..]), Exclusive);
        assert_eq!(talk.lock(4, "a", KeyShare), "granted");
        assert!(talk.end(2).is_empty());
        assert_eq!(talk.end(1), [3]);
    }

    #[test]
    fn waiters_are_woken_in_order_and_sharers_together() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", Exclusive), "granted");
        assert_eq!(talk.lock(2, "a", Exclusive), "waits");
        assert_eq!(talk.lock(3, "a", KeyShare), "waits");
        assert_eq!(talk.lock(4, "a", KeyShare), "waits");
        assert_eq!(talk.lock(5, "a", Exclusive), "waits");
        assert_eq!(talk.end(1), [2]);
        assert_eq!(talk.end(2), [3, 4]);
        assert_eq!(talk.end(3), [0u64; 0]);
        assert_eq!(talk.end(4), [5]);
        assert_eq!(talk.end(5), [0u64; 0]);
        assert!(talk.table.is_empty());
    }

    #[test]
    fn a_sharer_overtakes_a_waiting_writer_but_for_advisory_locks() {
        for (key, comes_later) in [("a", "granted"), (ADVISORY, "waits")] {
            let mut talk = Talk::new();
            assert_eq!(talk.lock(1, key, Share), "granted");
            assert_eq!(talk.lock(2, key, Exclusive), "waits");
            assert_eq!(talk.lock(3, key, Share), comes_later);
        }
    }

    #[test]
    fn sharers_that_wait_are_woken_together() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", Exclusive), "granted");
        assert_eq!(talk.lock(2, "a", Share), "waits");
        assert_eq!(talk.lock(3, "a", Exclusive), "waits");
        assert_eq!(talk.lock(4, "a", Share), "waits");
        assert_eq!(talk.end(1), [2, 4]);
        assert_eq!(talk.end(2), [0u64; 0]);
        assert_eq!(talk.end(4), [3]);
    }

    #[test]
    fn key_share_and_update_of_other_columns_go_together() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", KeyShare), "granted");
        assert_eq!(talk.lock(2, "a", NoKeyExclusive), "granted");
        assert_eq!(talk.lock(3, "a", KeyShare), "granted");
        assert_eq!(talk.lock(4, "a", Exclusive), "waits");
        assert_eq!(talk.end(2), [0u64; 0]);
        assert_eq!(talk.end(1), [0u64; 0]);
        assert_eq!(talk.end(3), [4]);
    }

    /// An INSERT that has found a duplicate.
    #[test]
    fn who_asks_whether_a_row_changes_does_not_wait_for_locks() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", ForUpdate), "granted");
        assert_eq!(talk.lock(2, "a", Unchanged), "granted");
        talk.answer(2);
        // The holder changes it now, and still keeps away whom FOR UPDATE does. Nobody is in its way.
        assert_eq!(talk.lock(1, "a", NoKeyExclusive), "granted");
        assert_eq!(talk.lock(3, "a", Unchanged), "waits");
        assert_eq!(talk.lock(4, "a", KeyShare), "waits");
        assert_eq!(talk.end(1), [3, 4]);
        assert!(talk.end(4).is_empty());
        talk.answer(3);
        assert!(talk.table.is_empty(), "to have been told is to hold nothing");
    }

    /// However many want to change it.
    #[test]
    fn who_asks_whether_a_row_changes_has_its_turn_and_keeps_what_it_had() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", NoKeyExclusive), "granted");
        assert_eq!(talk.lock(2, "a", KeyShare), "granted");
        assert_eq!(talk.lock(2, "a", Unchanged), "waits");
        assert_eq!(talk.lock(3, "a", NoKeyExclusive), "waits");
        assert_eq!(talk.end(1), [2]);
        talk.answer(2);
        assert_eq!(talk.woken(), [3]);
        assert_eq!(talk.lock(4, "a", Exclusive), "waits");
        assert!(talk.end(3).is_empty(), "the second still shares the key");
        assert_eq!(talk.end(2), [4]);
    }

    #[test]
    fn an_upgrade_goes_first_and_two_upgrades_are_a_deadlock() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", Share), "granted");
        assert_eq!(talk.lock(2, "a", Share), "granted");
        assert_eq!(talk.lock(3, "a", Exclusive), "waits");
        assert_eq!(talk.lock(1, "a", Exclusive), "waits");
        assert_eq!(talk.lock(2, "a", Exclusive), "deadlock");
        assert_eq!(talk.end(2), [1]);
        assert_eq!(talk.end(1), [3]);
    }

    #[test]
    fn the_request_that_closes_a_circle_is_refused_whoever_is_in_between() {
        let mut talk = Talk::new();
        for (txn, key) in [(1, "a"), (2, "b"), (3, "c")] {
            assert_eq!(talk.lock(txn, key, Exclusive), "granted");
        }
        assert_eq!(talk.lock(1, "b", Exclusive), "waits");
        assert_eq!(talk.lock(2, "c", Exclusive), "waits");
        assert_eq!(talk.lock(3, "a", Exclusive), "deadlock");
        assert_eq!(talk.end(3), [2]);
    }

    /// t3 waits for t2 only because t2 stands before it in the queue.
    #[test]
    fn a_circle_through_the_queue_is_seen() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, ADVISORY, Share), "granted");
        assert_eq!(talk.lock(3, "b", Exclusive), "granted");
        assert_eq!(talk.lock(2, ADVISORY, Exclusive), "waits");
        assert_eq!(talk.lock(3, ADVISORY, Share), "waits");
        assert_eq!(talk.lock(1, "b", Exclusive), "deadlock");
    }

    /// t2 wants to delete a parent, the others add children.
    #[test]
    fn who_shares_the_key_waits_for_no_waiter() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", KeyShare), "granted");
        assert_eq!(talk.lock(3, "b", Exclusive), "granted");
        assert_eq!(talk.lock(2, "a", Exclusive), "waits");
        assert_eq!(talk.lock(3, "a", KeyShare), "granted");
        assert_eq!(talk.lock(1, "b", Exclusive), "waits");
        assert_eq!(talk.end(3), [1]);
        assert_eq!(talk.end(1), [2]);
    }

    #[test]
    fn a_process_that_stood_still_gives_its_transactions_time() {
        let mut table = LockTable::default();
        let (key, expires) = (Key::from(&b"a"[..]), Duration::from_secs(5));
        table.acquire(TxnId(1), &key, Exclusive, false, expires);
        table.put_off(Duration::from_secs(10));
        assert!(table.expire(Duration::from_secs(14)).is_empty());
        assert_eq!(table.expire(Duration::from_secs(15)), [TxnId(1)]);
    }

    #[test]
    fn a_waiter_that_gives_up_lets_those_behind_it_pass() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, ADVISORY, Share), "granted");
        assert_eq!(talk.lock(2, ADVISORY, Exclusive), "waits");
        assert_eq!(talk.lock(3, ADVISORY, Share), "waits");
        let (txn, key, ticket, _) = talk.waiting.remove(0);
        talk.table.cancel(txn, &key, ticket);
        assert_eq!(talk.woken(), [3]);
    }

    #[test]
    fn the_locks_of_a_silent_transaction_expire() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", Exclusive), "granted");
        assert_eq!(talk.lock(2, "a", Exclusive), "waits");
        talk.table.touch(TxnId(2), SOON * 3);
        assert_eq!(talk.table.expire(SOON * 2), [TxnId(1)]);
        assert_eq!(talk.woken(), [2]);
        assert!(talk.table.is_alive(TxnId(2), SOON * 2));
        assert!(!talk.table.is_alive(TxnId(1), Duration::ZERO));
    }

    #[test]
    fn waiters_of_a_range_that_left_are_sent_after_it() {
        let mut talk = Talk::new();
        assert_eq!(talk.lock(1, "a", Exclusive), "granted");
        assert_eq!(talk.lock(2, "a", Exclusive), "waits");
        assert_eq!(talk.lock(1, "z", Exclusive), "granted");
        talk.table.leave(&Span::new(Key::from(&b"a"[..]), Key::from(&b"m"[..])));
        assert_eq!(talk.waiting[0].3.try_recv(), Ok(Wake::Moved));
        assert_eq!(talk.lock(3, "a", Exclusive), "granted");
        assert_eq!(talk.lock(3, "z", Exclusive), "waits");
    }
}
