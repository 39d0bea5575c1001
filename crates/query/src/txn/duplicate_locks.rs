//! Keeps a late duplicate of a lock request from hiding a lost lock (rule 3).
//!
//! An attempt that got no answer may still reach a leader at any time. If the lock has been lost by then, that attempt
//! takes it again, and the commit would find it held. So the coordinator asks again, for the key and for a *witness*: a
//! key right after it that no other request names. The two are lost together, and no duplicate can restore the witness.
//! The commit checks it like any other lock.
//!
//! Advisory locks need no witness, because their renewals name the epoch of the grant.

use crate::txn::state::Locking;
use crate::txn::transaction::Transaction;
use core_domain::hash::HashSet;
use core_domain::{Key, KvError, KvResult, LockMode, Span};
use std::sync::atomic::{AtomicBool, Ordering};

/// The keys for which a request may still be on its way.
#[derive(Default)]
pub(crate) struct Duplicates {
    keys: HashSet<Key>,
    witnesses: u64,
}

impl Duplicates {
    pub fn contains(&self, key: &Key) -> bool {
        self.keys.contains(key)
    }
}

/// A lock request that is being sent. Dropping it before its answer leaves a possible duplicate.
pub(crate) struct LockRequest<'a> {
    txn: &'a Transaction,
    /// Empty if the locks need no witnesses.
    keys: &'a [Key],
    is_answered: bool,
    /// Set by the sender after an attempt without an answer.
    pub is_repeated: AtomicBool,
}

impl<'a> LockRequest<'a> {
    pub fn new(txn: &'a Transaction, keys: &'a [Key], mode: LockMode) -> Self {
        let needs_none = mode == LockMode::Unchanged || keys.first().is_some_and(Key::is_advisory);
        let keys = if needs_none { &[] } else { keys };
        Self { txn, keys, is_answered: false, is_repeated: AtomicBool::new(false) }
    }

    /// The further keys to lock in this request, which goes to the range of `span`.
    ///
    /// # Errors
    /// `LockLost` if the range ends between a key and its witness.
    pub fn witnesses(&self, span: &Span) -> KvResult<Vec<Key>> {
        let state = &mut *self.txn.state.lock();
        let Some(duplicates) = &mut state.duplicates else { return Ok(Vec::new()) };
        // A lock that is held has its witness already, if it needs one.
        let is_deferred = state.locking == Locking::Deferred;
        let new = self.keys.iter().filter(|key| is_deferred || !state.locked.contains_key(*key));
        let mut witnesses = Vec::new();
        for key in new.filter(|key| duplicates.keys.contains(*key)) {
            duplicates.witnesses += 1;
            let (txn, number) = (self.txn.id().0.to_be_bytes(), duplicates.witnesses.to_be_bytes());
            let witness = Key::from([key.as_slice(), &[0], &txn, &number].concat());
            if !span.contains(&witness) {
                return Err(KvError::LockLost { key: key.clone() });
            }
            witnesses.push(witness);
        }
        Ok(witnesses)
    }

    /// Takes note of the answer. Returns false if its locks must be asked for again.
    pub fn finish(mut self) -> bool {
        self.is_answered = !self.is_repeated.load(Ordering::Relaxed);
        self.is_answered || self.keys.is_empty()
    }
}

impl Drop for LockRequest<'_> {
    fn drop(&mut self) {
        if !self.is_answered && !self.keys.is_empty() {
            let mut state = self.txn.state.lock();
            state.duplicates.get_or_insert_default().keys.extend(self.keys.iter().cloned());
        }
    }
}
