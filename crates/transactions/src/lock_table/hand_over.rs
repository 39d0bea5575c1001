//! Locks on their way to another leader.
//!
//! Only what is held goes along: who waits is told to ask the new leader. Locks may be lost on the
//! way, or outlive their transaction by its expiry: versions are checked again at commit
//! (protocol.md, rule 3).

use super::LockTable;
use core_domain::{Key, LockMode, Span, TxnId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// More are not handed over: the message must fit into one.
const LOCKS_MAX: usize = 50_000;

/// What goes along with a range's leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldLocks {
    /// The term that ends.
    pub term: u64,
    pub holders: Vec<Holder>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    pub txn: TxnId,
    /// How much longer it counts as alive, unless it is heard of.
    pub left: Duration,
    pub locks: Vec<(Key, LockMode)>,
}

impl HeldLocks {
    /// False if [`LockTable::held_in`] may have left locks out.
    pub(crate) fn is_uncut(&self) -> bool {
        self.holders.iter().map(|holder| holder.locks.len()).sum::<usize>() < LOCKS_MAX
    }
}

impl LockTable {
    /// Whether [`held_in`](Self::held_in) would leave locks out.
    pub fn is_crowded_in(&self, span: &Span) -> bool {
        self.keys.keys().filter(|key| span.contains(key)).nth(LOCKS_MAX).is_some()
    }

    /// What is held in `span`.
    pub fn held_in(&self, span: &Span, now: Duration) -> Vec<Holder> {
        let mut holders: BTreeMap<TxnId, Vec<(Key, LockMode)>> = BTreeMap::new();
        let is_lasting = |(_, mode): &&(TxnId, LockMode)| *mode != LockMode::Unchanged;
        let keys = self.keys.iter().filter(|(key, locks)| {
            span.contains(key) && locks.holders.iter().any(|holder| is_lasting(&holder))
        });
        for (key, locks) in keys.take(LOCKS_MAX) {
            // What is only held until a request is answered stays behind with it.
            let stay = locks.holders.iter().filter(is_lasting);
            for (txn, mode) in stay {
                holders.entry(*txn).or_default().push((key.clone(), *mode));
            }
        }
        let holders = holders.into_iter().map(|(txn, locks)| {
            let expires = self.txns.get(&txn).map_or(now, |holdings| holdings.expires);
            Holder { txn, left: expires.saturating_sub(now), locks }
        });
        holders.collect()
    }

    /// Takes over what another leader held in `span`, in place of anything known here.
    pub fn take_over(&mut self, span: &Span, holders: Vec<Holder>, now: Duration) {
        self.leave(span);
        for Holder { txn, left, locks } in holders {
            self.touch(txn, now + left);
            self.mark_claimable(txn);
            for (key, mode) in locks.into_iter().filter(|(key, _)| span.contains(key)) {
                self.grant(txn, &key, mode);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lock_table::{Acquired, Wake};

    const SOON: Duration = Duration::from_secs(5);

    fn key(text: &str) -> Key {
        Key::from(text.as_bytes())
    }

    #[test]
    fn holders_go_along_and_waiters_are_told() {
        let (mut old, mut new) = (LockTable::default(), LockTable::default());
        let span = Span::new(key("b"), key("y"));
        for (txn, name) in [(1, "a"), (1, "k"), (2, "l")] {
            let taken = old.acquire(TxnId(txn), &key(name), LockMode::Exclusive, true, SOON);
            assert!(matches!(taken, Acquired::Granted));
        }
        let waits = old.acquire(TxnId(3), &key("k"), LockMode::Share, true, SOON);
        let Acquired::Queued { mut wake, .. } = waits else { panic!("{waits:?}") };
        let stale = new.acquire(TxnId(9), &key("k"), LockMode::Share, true, SOON);
        assert!(matches!(stale, Acquired::Granted));
        new.take_over(&span, old.held_in(&span, Duration::from_secs(3)), Duration::ZERO);
        old.leave(&span);
        assert_eq!(wake.try_recv(), Ok(Wake::Moved));
        assert_eq!((old.len(), new.len()), (1, 2));
        let busy = new.acquire(TxnId(3), &key("k"), LockMode::Share, false, SOON);
        assert!(matches!(busy, Acquired::Busy { holder: TxnId(1) }), "{busy:?}");
        let lives = |seconds| new.is_alive(TxnId(2), Duration::from_secs(seconds));
        assert!(lives(1) && !lives(2), "no longer than there");
        new.release(TxnId(1));
        new.release(TxnId(2));
        assert!(new.is_empty());
    }
}
