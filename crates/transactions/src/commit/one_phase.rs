//! Commits within one range: one entry in the log.

use super::Committer;
use crate::context::proposal::{Evaluated, Frees, Obstacle};
use crate::propose::flight::Flight;
use crate::record::{Outcome, outcome_beside, outcome_op};
use crate::request::{LockedKey, RangeError, RangeResponse, Write, check_keys};
use crate::state::concluded::Concluded;
use crate::state::gate::{Admission, GateState};
use crate::state::hidden::{self, Met, Stage, fates, in_the_way};
use crate::state::intents;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvError, LockMode, Timestamp, TxnId};
use replication::EngineOp;
use storage::mvcc::{PointReader, encode_version};
use storage::{Cf, keyspace};

impl Committer<'_> {
    pub(crate) async fn commit(
        &self,
        txn: TxnId,
        primary: Key,
        floor: Timestamp,
        writes: Vec<Write>,
        locked: Vec<LockedKey>,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            let keys = writes.iter().map(|w| &w.key).chain(locked.iter().map(|l| &l.key));
            check_keys(&admission.descriptor, keys.chain([&primary]))?;
            let evaluated = match self
                .evaluate_commit(&admission, txn, &primary, floor, &writes, &locked, false)
            {
                Ok(Committing::Already(commit)) => {
                    self.node.locks.lock().release(txn);
                    return Ok(RangeResponse::Committed(commit));
                }
                Ok(Committing::Now(evaluated)) => evaluated,
                Err(Obstacle::Flight(flight)) => {
                    self.landed(&flight).await?;
                    continue;
                }
                Err(obstacle) => {
                    Box::pin(self.pass(obstacle)).await?;
                    continue;
                }
            };
            let commit = evaluated.flight.min_commit;
            self.propose(&admission, evaluated, Frees::All(txn)).await?;
            return Ok(RangeResponse::Committed(commit));
        }
    }

    /// `validates`: reads are looked at afterwards, as of the commit timestamp.
    #[allow(clippy::too_many_arguments)]
    pub(crate) fn evaluate_commit(
        &self,
        admission: &Admission,
        txn: TxnId,
        primary: &Key,
        floor: Timestamp,
        writes: &[Write],
        locked: &[LockedKey],
        validates: bool,
    ) -> Result<Committing, Obstacle> {
        let mut state = self.gate.state.lock();
        let holds = holds_rows(writes, locked);
        let at_primary = Some(primary);
        let checked =
            self.check_commit(&state, admission, txn, at_primary, floor, writes, locked, holds);
        let commit = match checked? {
            Checked::Already(commit) => return Ok(Committing::Already(commit)),
            Checked::From(lowest) => self.commit_at(state.term, primary, lowest)?,
        };
        state.assert_above_reads(txn, commit);
        if validates {
            state.raise(commit);
            state.undrawn = if commit > floor { commit } else { Timestamp::ZERO };
        }
        self.note_commit(primary, commit);
        let flight = Flight::new(txn, commit);
        let keys: Vec<Key> = writes.iter().map(|write| write.key.clone()).collect();
        state.flights.take_off(&flight, keys.iter().chain([primary]));
        drop(state);
        let mut ops = Vec::with_capacity(writes.len() + 1);
        ops.extend(writes.iter().map(|write| version_op(txn, &write.key, commit, &write.value)));
        ops.push(outcome_op(primary, txn, Outcome::Committed(commit)));
        let keys = keys.into_iter().chain([primary.clone()]).collect();
        Ok(Committing::Now(Evaluated::new(flight, keys, ops)))
    }

    /// Whether `txn` can commit what it has in this range. `primary`: if that is in it. `holds`: it holds rows, here or
    /// elsewhere, that whoever changes their schema may want.
    #[allow(clippy::too_many_arguments)]
    pub(crate) fn check_commit(
        &self,
        state: &GateState,
        admission: &Admission,
        txn: TxnId,
        primary: Option<&Key>,
        floor: Timestamp,
        writes: &[Write],
        locked: &[LockedKey],
        holds: bool,
    ) -> Result<Checked, Obstacle> {
        if !state.serves(admission) {
            return Err(Obstacle::Moved);
        }
        let keys = || writes.iter().map(|w| &w.key).chain(locked.iter().map(|l| &l.key));
        if let Some(flight) = state.latched(keys().chain(primary)) {
            return Err(Obstacle::Flight(flight));
        }
        let outcome = match primary {
            Some(primary) => outcome_beside(self.engine(), primary, txn)?,
            None => None,
        };
        match outcome {
            Some(Outcome::Committed(commit)) => return Ok(Checked::Already(commit)),
            Some(Outcome::RolledBack) => return Err(KvError::Aborted { txn }.into()),
            None => {}
        }
        match holds {
            true => state.fences.admit_or_refuse(txn, keys())?,
            false => state.fences.admit(txn, keys())?,
        }
        let newest = self.check_writes(state, txn, writes, locked, &Concluded::default())?;
        if state.is_ahead_of_oracle(newest, floor) {
            return Err(Obstacle::AheadOfOracle);
        }
        self.refuse_advanced_epoch(floor)?;
        Ok(Checked::From(newest.max(state.max_ts).next().max(floor)))
    }

    /// Rule 3: nobody else holds the keys or has intents on them, and every locked key is still at
    /// the version that was seen. And there is room on the disk. Answers the newest version's
    /// timestamp of all written keys.
    ///
    /// Versions say nothing of what a lock guards beside its row: a parent's keeps children away, and who locks a row
    /// first may read others under it. So locks must be held still.
    pub(crate) fn check_writes(
        &self,
        state: &GateState,
        txn: TxnId,
        writes: &[Write],
        locked: &[LockedKey],
        concluded: &Concluded,
    ) -> Result<Timestamp, Obstacle> {
        self.refuse_forgotten(txn)?;
        self.node.disk.refuse_growth(self.group.range(), writes)?;
        let lost_lock = self.locker().find_lost(state, txn, writes, locked)?;
        let written = writes.iter().map(|write| (&write.key, LockMode::NoKeyExclusive));
        let keys = written.chain(locked.iter().map(|l| (&l.key, l.mode)));
        let mut foreign = state.intents.foreign(txn, keys);
        concluded.forgive(&mut foreign);
        intents::refuse(foreign)?;
        let view = state.view(None);
        let reading = view.reading(Timestamp::MAX);
        let mut reader = PointReader::for_reread(self.engine()).with(fates(&reading));
        let mut newest_of_all = Timestamp::ZERO;
        let seen = writes.iter().map(|w| (&w.key, w.seen, LockMode::Exclusive));
        let locked = locked.iter().map(|l| (&l.key, Some(l.seen), l.mode));
        for (key, seen, mode) in seen.chain(locked) {
            let newest = reader.newest(key)?;
            newest_of_all = newest_of_all.max(reader.top());
            let met = reading.as_ref().and_then(hidden::Reading::take_met);
            if let Some(Met { mark, stage }) = in_the_way(met, txn, mode) {
                match stage {
                    Stage::Committing(flight) => return Err(Obstacle::Flight(flight)),
                    Stage::Open | Stage::Prepared { .. } if mark.start == txn => {}
                    // The lock was lost, and a large transaction took the key.
                    Stage::Open | Stage::Prepared { .. } => {
                        let key = key.clone();
                        return Err(KvError::Conflict { key, other: mark.start }.into());
                    }
                }
            }
            let newest = concluded.newer(key, Timestamp::MAX, newest.as_ref()).or(newest);
            let there = newest.as_ref().is_some_and(|version| version.value.is_some());
            let collected = newest.is_none();
            let (commit, start) = newest.map_or_else(Default::default, |v| (v.commit, v.start));
            // Who holds the key alone lets others change the rest of its row, not remove it.
            let may_change = mode == LockMode::KeyShare && there;
            let lost = seen.is_some_and(|seen| {
                let only_collected = collected && self.was_collected(txn, seen);
                seen != commit && !may_change && !only_collected
            });
            if lost && !is_planted(PlantedBug::CommitTrustsLocks) {
                return Err(KvError::Conflict { key: key.clone(), other: start }.into());
            }
            newest_of_all = newest_of_all.max(commit);
        }
        // Last, because a newer version names the other transaction.
        match lost_lock {
            Some(key) => Err(KvError::LockLost { key: key.clone() }.into()),
            None => Ok(newest_of_all),
        }
    }
}

/// Whether a transaction with these has locked any.
pub(crate) fn holds_rows(writes: &[Write], locked: &[LockedKey]) -> bool {
    !locked.is_empty() || writes.iter().any(|write| write.seen.is_some())
}

pub(crate) enum Checked {
    /// A retry: the first try was applied.
    Already(Timestamp),
    /// Not before this.
    From(Timestamp),
}

pub(crate) enum Committing {
    /// A retry: the first try was applied.
    Already(Timestamp),
    Now(Evaluated),
}

/// The effect that adds a version.
pub(crate) fn version_op(
    txn: TxnId,
    key: &Key,
    commit: Timestamp,
    value: &Option<core_domain::Value>,
) -> EngineOp {
    let stored = encode_version(txn, value.as_deref());
    EngineOp::put(Cf::Data, keyspace::version_key(key.as_ref(), commit), stored)
}
