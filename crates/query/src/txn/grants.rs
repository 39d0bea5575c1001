//! The row locks that leaders have granted to a transaction, kept so that a new leader can restore them (rule 27).
//!
//! This follows the leaders' lock tables: a lock enters with the leader's answer, and leaves before its release is sent.
//! `held_locks.rs` has what the transaction relies on, which differs while requests are under way. Forgetting a grant is always safe.

use crate::txn::transaction::Transaction;
use core_domain::hash::HashMap;
use core_domain::{Key, LockMode, LockedValue, Span, Timestamp};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use transactions::{Claim, Reclaim};

/// What a grant costs in memory. It shares the bytes of its key.
const GRANT_BYTES: u64 = 64;
/// What a lock takes in a claim, beside its key.
const CLAIMED_BYTES: usize = 4;
const RECLAIMS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct Grants {
    by_key: HashMap<Key, Grant>,
    /// The last requests of new leaders for spans where the transaction has asked for locks, with their stamps.
    reclaims: VecDeque<(Span, Timestamp)>,
    /// The keys of the writes that were last sent ahead of the commit.
    spilled: Vec<Key>,
    /// A release got no answer. It may arrive after its key has been locked again, so later grants prove nothing.
    has_stray_release: bool,
}

struct Grant {
    mode: LockMode,
    stamp: Timestamp,
    seen: Timestamp,
}

impl Grants {
    pub fn bytes(&self) -> u64 {
        GRANT_BYTES * self.by_key.len() as u64
    }

    /// Whether an answer with `stamp` comes from a leader whose successor has already collected the locks on `keys`. That leader
    /// may hold them in a weaker mode, so the answer must not count. The next one does.
    pub fn take_overtaken(&mut self, keys: &[Key], stamp: Timestamp) -> bool {
        let before = (self.reclaims.len(), self.by_key.len());
        self.reclaims.retain(|(span, newer)| stamp >= *newer || !span.contains(&keys[0]));
        for key in keys {
            if self.by_key.get(key).is_some_and(|grant| grant.stamp > stamp) {
                self.by_key.remove(key);
            }
        }
        (self.reclaims.len(), self.by_key.len()) != before
    }

    pub fn note(&mut self, key: &Key, mode: LockMode, locked: &LockedValue, stamp: Timestamp) {
        let &LockedValue::Locked { committed_at: seen, .. } = locked else { return };
        if mode == LockMode::Unchanged {
            return;
        }
        if self.has_stray_release {
            // An earlier grant would be restored in a weaker mode than the transaction now relies on.
            self.by_key.remove(key);
            return;
        }
        let grant = self.by_key.entry(key.clone()).or_insert(Grant { mode, stamp, seen });
        // Otherwise a part of the mode rests on the earlier grant.
        grant.stamp = if mode.covers(grant.mode) { stamp } else { grant.stamp.min(stamp) };
        (grant.mode, grant.seen) = (grant.mode.and(mode), seen);
    }

    pub fn forget(&mut self, keys: &[Key]) {
        for key in keys {
            self.by_key.remove(key);
        }
    }

    pub fn weaken(&mut self, locks: &[(Key, LockMode)]) {
        for (key, mode) in locks {
            if let Some(grant) = self.by_key.get_mut(key).filter(|grant| grant.mode.covers(*mode)) {
                grant.mode = *mode;
            }
        }
    }

    /// The writes of `keys` are about to be sent. The earlier ones have arrived, and stand for their locks unless `is_held` again.
    pub fn spill(&mut self, keys: Vec<Key>, is_held: impl Fn(&Key) -> bool) {
        for key in std::mem::replace(&mut self.spilled, keys) {
            if !is_held(&key) {
                self.by_key.remove(&key);
            }
        }
    }

    pub fn has(&self, key: &Key) -> bool {
        self.by_key.contains_key(key)
    }
}

/// A request that frees or weakens locks. Dropping it before [`finish`](Self::finish) leaves a stray release.
pub(super) struct Release<'a> {
    txn: &'a Transaction,
    is_answered: bool,
    /// Set by the sender after an attempt without an answer.
    pub is_repeated: AtomicBool,
}

impl<'a> Release<'a> {
    pub fn new(txn: &'a Transaction) -> Self {
        Self { txn, is_answered: false, is_repeated: AtomicBool::new(false) }
    }

    pub fn finish(mut self) {
        self.is_answered = !self.is_repeated.load(Ordering::Relaxed);
    }
}

impl Drop for Release<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            self.txn.state.lock().grants.has_stray_release = true;
        }
    }
}

impl Transaction {
    /// Restamps and returns the locks that `request` asks for, if they fit into `bytes_left`.
    pub(super) fn claim_grants(&self, request: &Reclaim, bytes_left: &mut usize) -> Option<Claim> {
        let (txn, state) = (self.id(), &mut *self.state.lock());
        let (span, grants) = (&request.span, &mut state.grants);
        if state.touched.values().any(|touched| span.contains(&touched.key)) {
            if grants.reclaims.len() == RECLAIMS_MAX {
                grants.reclaims.pop_front();
            }
            grants.reclaims.push_back((span.clone(), request.stamp));
        }
        let claimed = grants.by_key.iter_mut().filter(|(key, grant)| {
            span.contains(key) && request.horizon.admits(txn, key, grant.stamp)
        });
        let claimed: Vec<(&Key, &mut Grant)> = claimed.collect();
        let newest_seen = claimed.iter().map(|(_, grant)| grant.seen).max()?;
        let bytes = claimed.iter().map(|(key, _)| key.len() + CLAIMED_BYTES).sum();
        *bytes_left = bytes_left.checked_sub(bytes)?;
        let restamp = |(key, grant): (&Key, &mut Grant)| {
            grant.stamp = grant.stamp.max(request.stamp);
            (key.clone(), grant.mode)
        };
        let locks = claimed.into_iter().map(restamp).collect();
        Some(Claim { txn, locks, is_ending: state.ended, newest_seen })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: LockedValue = LockedValue::Locked {
        value: None,
        committed_at: Timestamp::ZERO,
        there_since: Timestamp::ZERO,
    };

    fn with_weak_grant(stamp: u64) -> (Grants, [Key; 1]) {
        let (mut grants, key) = (Grants::default(), Key::from(&b"k"[..]));
        grants.note(&key, LockMode::NoKeyExclusive, &ROW, Timestamp(stamp));
        (grants, [key])
    }

    #[test]
    fn an_upgrade_that_cannot_be_kept_takes_the_weaker_grant_along() {
        let (mut grants, [key]) = with_weak_grant(1);
        grants.has_stray_release = true;
        grants.note(&key, LockMode::Exclusive, &ROW, Timestamp(1));
        assert!(!grants.has(&key));
    }

    #[test]
    fn the_old_leaders_upgrade_of_a_restamped_lock_is_asked_for_again() {
        let (mut grants, keys) = with_weak_grant(2);
        assert!(!grants.take_overtaken(&keys, Timestamp(2)));
        assert!(grants.take_overtaken(&keys, Timestamp(1)));
        assert!(!grants.take_overtaken(&keys, Timestamp(1)));
    }
}
