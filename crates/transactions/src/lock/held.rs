//! Checks that a transaction still holds its locks when it commits (rule 3).
//!
//! A lock table forgets locks when its node stops leading, or when their transaction's heartbeats stop. No version shows
//! what another transaction did under the lock after that: it may have written other rows, and many locked keys have no
//! row at all. So only two things count as held: an entry in the lock table, which a second request never restores
//! (`acquire.rs`), and the transaction's own intent.

use super::Locker;
use crate::lock_table::Standing;
use crate::request::{LockedKey, RangeError, RangeResponse, Write, check_keys};
use crate::state::gate::GateState;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Key, KvError, KvResult, LockMode, Span, TxnId};

impl Locker<'_> {
    /// One of the keys that `txn` has locked and no longer holds.
    ///
    /// # Errors
    /// `Conflict` if another transaction holds one in a conflicting mode.
    pub(crate) fn find_lost<'k>(
        &self,
        state: &GateState,
        txn: TxnId,
        writes: &'k [Write],
        locked: &'k [LockedKey],
    ) -> KvResult<Option<&'k Key>> {
        let written = writes.iter().map(|w| (&w.key, LockMode::NoKeyExclusive, w.held_mode()));
        let only_locked = locked.iter().map(|l| (&l.key, l.mode, Some(l.mode)));
        let locks = self.node.locks.lock();
        let mut lost = None;
        for (key, needed, held) in written.chain(only_locked) {
            match locks.standing(txn, key, needed) {
                Standing::Holds => {}
                Standing::Behind(other) => {
                    return Err(KvError::Conflict { key: key.clone(), other });
                }
                Standing::Without => {
                    let is_prewritten = || state.intents.on(key).is_some_and(|on| on.are_of(txn));
                    if held.is_some_and(|mode| !locks.holds(txn, key, mode)) && !is_prewritten() {
                        lost.get_or_insert(key);
                    }
                }
            }
        }
        CodeProbe::CommitFoundLockLost.reach_if(lost.is_some());
        let is_ignored = is_planted(PlantedBug::CommitTrustsLocks)
            || is_planted(PlantedBug::LostLocksAreIgnored);
        Ok(lost.filter(|_| !is_ignored))
    }

    /// The commit of a transaction that wrote nothing. Once `locks` are found held, all its locks in `release` are freed.
    pub(crate) async fn check_locks(
        &self,
        txn: TxnId,
        locks: &[(Key, LockMode)],
        release: Option<Span>,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit().await?;
            check_keys(&admission.descriptor, locks.iter().map(|(key, _)| key))?;
            let lost = {
                let state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                let table = self.node.locks.lock();
                locks.iter().find(|(key, mode)| !table.holds(txn, key, *mode))
            };
            // A deposed leader's table proves nothing.
            if !self.still(&admission).await? {
                continue;
            }
            CodeProbe::ReaderFoundLockLost.reach_if(lost.is_some());
            return match (lost, &release) {
                (Some((key, _)), _) => Err(KvError::LockLost { key: key.clone() }.into()),
                (None, Some(span)) => {
                    self.gate.free(&self.node.locks, |table| table.release_within(txn, span))
                }
                (None, None) => Ok(RangeResponse::Done),
            };
        }
    }
}
