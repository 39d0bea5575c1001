//! The checks of a commit at a leader. Each is written once, here or in what this module calls.
//!
//! ```text
//!                                  one phase,  one   prewrite  async     large:  large:
//!                                  validated   log             prewrite  part    commit
//! term and latches (1, 2)              x        x       x         x        x       x
//! recorded outcome (4)                 x        x       x         x        a       x
//! fences (22)                          x        x       x         x        x       x
//! check_writes (3, 16)                 x        x       x         x        b       x
//! lowest_commit (1, 22)                x        x       c         x                d
//! ```
//!
//! - a: the range's record of the large transaction refuses a late part.
//! - b: a part may wait for locks, so it has its own loop over the keys. It shares `has_changed`.
//! - c: only `min_commit`. The coordinator picks the timestamp, and verifies the schema epoch for it.
//! - d: over several ranges as c.
//!
//! Only a timestamp that the coordinator picks can be refused because of a push (rule 5, `state/pushes.rs`).

use super::Committer;
use crate::context::proposal::Obstacle;
use crate::lock_table::Standing;
use crate::record::{Outcome, outcome_beside};
use crate::request::{LockedKey, Write};
use crate::state::concluded::Concluded;
use crate::state::gate::{Admission, GateState};
use crate::state::hidden::{self, Met, Stage, fates, in_the_way};
use crate::state::intents;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Key, KvError, KvResult, LockMode, Timestamp, TxnId, WriteRef};
use storage::ChangeIndex;
use storage::mvcc::{PointReader, Version};

/// The result of [`Committer::check_commit`].
pub(super) enum Checked {
    /// The request is a retry, and the transaction has committed at this timestamp.
    Already(Timestamp),
    /// The transaction may commit at this timestamp or above.
    From(Timestamp),
}

impl Committer<'_> {
    /// All checks of a commit without intents, for the keys in this range. `primary` is `None` if it is in another range.
    /// `holds_rows`: the transaction has row locks in any range.
    pub(super) fn check_commit(
        &self,
        state: &GateState,
        admission: &Admission,
        txn: TxnId,
        primary: Option<&Key>,
        floor: Timestamp,
        writes: &[Write],
        locked: &[LockedKey],
        holds_rows: bool,
    ) -> Result<Checked, Obstacle> {
        let keys = || writes.iter().map(|w| &w.key).chain(locked.iter().map(|l| &l.key));
        state.check_latches(admission, keys().chain(primary))?;
        if let Some(primary) = primary
            && let Some(commit) =
                recorded_commit(outcome_beside(self.engine(), primary, txn)?, txn)?
        {
            return Ok(Checked::Already(commit));
        }
        if holds_rows {
            // The schema change may wait for those rows, so waiting for it could deadlock.
            state.fences.admit_or_refuse(txn, keys())?;
        } else {
            state.fences.admit(txn, keys())?;
        }
        let newest = self.check_writes(state, txn, floor, writes, locked, &Concluded::default())?;
        Ok(Checked::From(self.lowest_commit(state, newest, floor)?))
    }

    /// Rule 3: `txn` still holds its locks, no other transaction has a conflicting lock or intent, and each locked key is
    /// unchanged. The disk must have room, too. Returns the timestamp of the newest version of all the keys, or less if that
    /// lies below `floor`, the lowest timestamp at which `txn` may commit.
    ///
    /// An unchanged version does not prove a lock, which also guards other rows, such as the children of a parent.
    pub(super) fn check_writes(
        &self,
        state: &GateState,
        txn: TxnId,
        floor: Timestamp,
        writes: &[Write],
        locked: &[LockedKey],
        concluded: &Concluded,
    ) -> Result<Timestamp, Obstacle> {
        self.refuse_forgotten(txn)?;
        self.node.disk.refuse_growth(
            self.group.range(),
            txn,
            writes.iter().map(Write::borrowed),
        )?;
        let lost_lock = match self.late_locks {
            None => self.check_held_locks(state, txn, writes, locked, concluded)?,
            Some(modes) => {
                self.check_late_locks(state, txn, (writes, modes), locked, concluded)?;
                None
            }
        };
        let newest = self.check_versions(state, txn, floor, writes, locked, concluded)?;
        // Last, because a newer version names the other transaction.
        match lost_lock {
            Some(key) => Err(KvError::LockLost { key: key.clone() }.into()),
            None => Ok(newest),
        }
    }

    /// For the commit that prepares a transaction. The one that finishes it is not refused on a nearly full disk, so this one
    /// is. Its locks do not tell deletions from other changes.
    pub(super) fn check_room_to_prepare(&self, txn: TxnId, locked: &[LockedKey]) -> KvResult<()> {
        let changed = locked.iter().filter(|held| held.mode.conflicts_with(LockMode::Unchanged));
        let writes =
            changed.map(|held| WriteRef { key: held.key.as_slice(), value: Some(&[]), seen: None });
        self.node.disk.refuse_growth(self.group.range(), txn, writes)
    }

    /// Replaces [`check_writes`](Self::check_writes) for the commit that finishes the transaction `prepared`. Only its locks
    /// on that one's records are its own. The prepared locks guard its other keys, so the lock table and a nearly full disk cannot
    /// refuse those.
    pub(super) fn check_finisher(
        &self,
        state: &GateState,
        txn: TxnId,
        prepared: TxnId,
        writes: &[Write],
    ) -> Result<Timestamp, Obstacle> {
        self.refuse_forgotten(txn)?;
        let records: Vec<Write> =
            writes.iter().filter(|write| write.seen.is_some()).cloned().collect();
        if let Some(key) = self.locker().find_lost(state, txn, &records, &[])? {
            return Err(KvError::LockLost { key: key.clone() }.into());
        }
        let written = writes.iter().map(|write| (&write.key, LockMode::NoKeyExclusive));
        let mut foreign = state.intents.foreign(txn, written);
        foreign.retain(|intent| intent.txn != prepared || intent.key.is_system());
        intents::refuse(foreign)?;
        self.check_versions(state, txn, Timestamp::ZERO, writes, &[], &Concluded::default())
    }

    /// The part of [`check_writes`](Self::check_writes) that reads the keys.
    fn check_versions(
        &self,
        state: &GateState,
        txn: TxnId,
        floor: Timestamp,
        writes: &[Write],
        locked: &[LockedKey],
        concluded: &Concluded,
    ) -> Result<Timestamp, Obstacle> {
        let view = state.view(None);
        let reading = view.reading(Timestamp::MAX);
        let mut reader = PointReader::new(self.engine(), writes.len() + locked.len());
        reader = reader.without_fills().with(fates(&reading));
        let mut newest_of_all = Timestamp::ZERO;
        let seen = writes.iter().map(|w| (&w.key, w.seen, LockMode::Exclusive));
        let locked = locked.iter().map(|l| (&l.key, Some(l.seen), l.mode));
        let mut recent = self.engine().change_index().and_then(ChangeIndex::recent_writes);
        let mut is_unwritten = |key: &Key, since: Timestamp| {
            state.hidden_upto <= since
                && !concluded.covers(key)
                && recent.as_mut().is_some_and(|recent| recent.is_unwritten_since(key, since))
        };
        for (key, seen, mode) in seen.chain(locked) {
            let since = match seen {
                // A key without a lock, such as an index entry, is read only to place the commit above its versions.
                None => (floor > Timestamp::ZERO).then(|| floor.prev()),
                // Whatever was written after the lock lies above the transaction's start (`lock/checks.rs`).
                Some(_) => self.late_locks.is_none().then_some(Timestamp(txn.0)),
            };
            if let Some(since) = since.filter(|since| is_unwritten(key, *since)) {
                debug_assert!(
                    is_planted(PlantedBug::ReadsRaiseNothing) || {
                        let newest = reader.newest(key)?;
                        let has_changed = |seen| self.has_changed(seen, mode, newest.as_ref());
                        reader.top() <= since && !seen.is_some_and(has_changed)
                    },
                    "rule 3: {txn} overlooks a version of {key}, which it has seen at {seen:?}"
                );
                newest_of_all = newest_of_all.max(seen.unwrap_or_default());
                continue;
            }
            let newest = reader.newest(key)?;
            newest_of_all = newest_of_all.max(reader.top());
            let met = reading.as_ref().and_then(hidden::Reading::take_met);
            match in_the_way(met, txn, mode) {
                Some(Met { stage: Stage::Committing(flight), .. }) => {
                    return Err(Obstacle::Flight(flight));
                }
                Some(met) if met.mark.start != txn => {
                    return Err(self.obstacle_to_write(state, key, &met));
                }
                Some(_) | None => {}
            }
            let newest = concluded.newer(key, Timestamp::MAX, newest.as_ref()).or(newest);
            let changed = seen.is_some_and(|seen| self.has_changed(seen, mode, newest.as_ref()));
            let (commit, start) = newest.map_or_else(Default::default, |v| (v.commit, v.start));
            if changed && !is_planted(PlantedBug::CommitTrustsLocks) {
                return Err(KvError::Conflict { key: key.clone(), other: start }.into());
            }
            newest_of_all = newest_of_all.max(commit);
        }
        Ok(newest_of_all.max(self.collected_since(txn)))
    }

    /// Returns a key whose lock is lost.
    fn check_held_locks<'k>(
        &self,
        state: &GateState,
        txn: TxnId,
        writes: &'k [Write],
        locked: &'k [LockedKey],
        concluded: &Concluded,
    ) -> Result<Option<&'k Key>, Obstacle> {
        let lost_lock = self.locker().find_lost(state, txn, writes, locked)?;
        let written = writes.iter().map(|write| (&write.key, LockMode::NoKeyExclusive));
        let keys = written.chain(locked.iter().map(|l| (&l.key, l.mode)));
        let mut foreign = state.intents.foreign(txn, keys);
        concluded.forgive(&mut foreign);
        if let Some((key, intent)) = lost_lock.zip(foreign.first()) {
            // Waiting would be in vain, and the other transaction may be waiting for this one's intents in another range.
            return Err(KvError::Conflict { key: key.clone(), other: intent.txn }.into());
        }
        intents::refuse(foreign)?;
        Ok(lost_lock)
    }

    /// Rule 25: every lock of `txn` could be granted now. The lock table gets no entry, because the caller's latches, and then
    /// its intents, keep other transactions from the keys.
    fn check_late_locks(
        &self,
        state: &GateState,
        txn: TxnId,
        (writes, modes): (&[Write], &[LockMode]),
        locked: &[LockedKey],
        concluded: &Concluded,
    ) -> Result<(), Obstacle> {
        if writes.len() != modes.len() {
            let text = format!("rule 25: {} locks for {} writes", modes.len(), writes.len());
            return Err(KvError::Internal(text).into());
        }
        let written = writes.iter().zip(modes).map(|(write, mode)| (&write.key, *mode));
        let mut keys = written.chain(locked.iter().map(|held| (&held.key, held.mode)));
        // Intents first: their transaction may have committed, and be about to release its locks.
        let mut foreign = state.intents.foreign(txn, keys.clone());
        concluded.forgive(&mut foreign);
        intents::refuse(foreign)?;
        let locks = self.node.locks.lock();
        keys.try_for_each(|(key, mode)| match locks.standing(txn, key, mode) {
            Standing::Behind(other) => Err(KvError::Conflict { key: key.clone(), other }.into()),
            Standing::Holds | Standing::Without => Ok(()),
        })
    }

    /// Rule 3: whether a key that was locked in `mode`, at the version `seen`, has changed in a way that the lock forbids.
    pub(super) fn has_changed(
        &self,
        seen: Timestamp,
        mode: LockMode,
        newest: Option<&Version>,
    ) -> bool {
        match newest {
            // FOR KEY SHARE lets other transactions update the row, but not delete it.
            Some(version) if mode == LockMode::KeyShare && version.value.is_some() => false,
            _ if self.late_locks.is_some() => {
                let has_changed = match newest {
                    Some(version) => version.commit > seen,
                    // A later deletion may have been collected.
                    None => seen != Timestamp::ZERO && seen < self.engine().garbage().threshold(),
                };
                CodeProbe::LateLockFoundChange.reach_if(has_changed);
                has_changed && !is_planted(PlantedBug::LateLocksCheckNothing)
            }
            Some(version) => version.commit != seen,
            None => seen != Timestamp::ZERO && !self.was_collected(seen),
        }
    }

    /// The lowest timestamp that this leader may pick for a commit (rules 1 and 22). `newest` is the result of
    /// `check_writes`. The coordinator has allocated `floor`, and verified the schema epoch up to it.
    pub(super) fn lowest_commit(
        &self,
        state: &GateState,
        newest: Timestamp,
        floor: Timestamp,
    ) -> Result<Timestamp, Obstacle> {
        if state.is_ahead_of_oracle(newest, floor) {
            return Err(Obstacle::AheadOfOracle);
        }
        self.refuse_advanced_epoch(floor)?;
        Ok(state.min_commit(newest).max(floor))
    }

    /// The commit timestamp, `lowest` or above, of a transaction that this leader decides without intents.
    pub(super) fn pick_commit(
        &self,
        state: &GateState,
        txn: TxnId,
        primary: &Key,
        lowest: Timestamp,
    ) -> Result<Timestamp, Obstacle> {
        let commit = self.commit_at(state.term, primary, lowest)?;
        state.assert_above_reads(txn, commit);
        Ok(commit)
    }
}

/// Rule 4: the timestamp with which a repeated request is answered, if the status record has one.
///
/// # Errors
/// `Aborted` if the record is a rollback marker.
pub(super) fn recorded_commit(record: Option<Outcome>, txn: TxnId) -> KvResult<Option<Timestamp>> {
    match record {
        Some(Outcome::Committed(commit)) => Ok(Some(commit)),
        Some(Outcome::RolledBack) => Err(KvError::Aborted { txn }),
        None => Ok(None),
    }
}

/// Whether a transaction with these keys has locked any of them.
pub(super) fn holds_rows(writes: &[Write], locked: &[LockedKey]) -> bool {
    !locked.is_empty() || writes.iter().any(|write| write.seen.is_some())
}
