//! Commits over several ranges, or too large for one entry.
//!
//! ```text
//! coordinator          range of the primary          other ranges
//!   Prewrite ─────────▶ intents ◀──────────────────── intents          (parallel)
//!   C = oracle, or comes with their answers (timestamped.rs)
//!   CommitPrimary ────▶ versions at C, status record                   decided here
//!   ◀── committed
//!   Resolve ─────────────────────────────────────────▶ versions at C    (in the background)
//! ```
//!
//! Who meets an intent asks the primary (`QueryTxn`). A transaction that was not heard of for
//! [`TXN_EXPIRY`] is rolled back there; markers refuse what of it arrives later (rule 4).

use super::Committer;
use super::async_commit::{ASYNC_KEYS_MAX, AsyncPart};
use super::checks::recorded_commit;
use super::one_phase::version_op;
use crate::context::checks::check_durable;
use crate::context::proposal::{Evaluated, Frees, Obstacle, Step};
use crate::lock_table::TXN_EXPIRY;
use crate::propose::flight::Flight;
use crate::propose::pipeline::Leaves;
use crate::record::{
    Intents, LockIntent, Outcome, Outcomes, Resolved, WriteIntent, finished_by, outcome_beside,
    outcome_op,
};
use crate::request::{LockedKey, RangeError, RangeResponse, Write};
use crate::state::concluded::Concluded;
use crate::state::gate::Admission;
use crate::state::hidden::Hidden;
use core_domain::fail_points::FailPoint;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::prepared::recorded_at;
use core_domain::{Key, KvError, Timestamp, TxnId, TxnStatus};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use storage::{Cf, IterOptions, keyspace};

/// What one entry carries that finishes intents.
const RESOLVE_BYTES_MAX: usize = 1 << 20;

impl Committer<'_> {
    pub(crate) async fn prewrite(
        &self,
        txn: TxnId,
        primary: Key,
        writes: Vec<Write>,
        locked: Vec<LockedKey>,
    ) -> Result<RangeResponse, RangeError> {
        self.prewrite_as(txn, primary, writes, locked, None, || ()).await
    }

    /// Calls `on_latched` once the keys are in flight or are found prewritten, and again if the evaluation is repeated.
    pub(crate) async fn prewrite_as(
        &self,
        txn: TxnId,
        primary: Key,
        writes: Vec<Write>,
        locked: Vec<LockedKey>,
        of_async: Option<&AsyncPart>,
        on_latched: impl Fn(),
    ) -> Result<RangeResponse, RangeError> {
        let keys: Vec<Key> =
            writes.iter().map(|w| &w.key).chain(locked.iter().map(|l| &l.key)).cloned().collect();
        self.node.locks.lock().touch(txn, self.node.expiry());
        self.step(&keys, |admission| {
            self.evaluate_prewrite(admission, txn, &primary, &writes, &locked, &keys, of_async)
                .inspect(|_| on_latched())
        })
        .await
    }

    #[allow(clippy::too_many_arguments)]
    fn evaluate_prewrite(
        &self,
        admission: &Admission,
        txn: TxnId,
        primary: &Key,
        writes: &[Write],
        locked: &[LockedKey],
        keys: &[Key],
        of_async: Option<&AsyncPart>,
    ) -> Result<Step, Obstacle> {
        let mut state = self.gate.state.lock();
        let concluded = match of_async {
            Some(_) => state.concluded(keys.iter()).but_of(txn),
            None => Concluded::default(),
        };
        state.check_latches(admission, keys.iter().filter(|key| !concluded.covers(key)))?;
        let mut intents_before = Vec::with_capacity(keys.len());
        let mut own_before = 0;
        let mut outcomes = Outcomes::new(self.engine(), keys.len());
        for key in keys {
            // A late copy of a prewrite whose transaction is long committed.
            if let Some(at) = recorded_commit(outcomes.beside(key, txn)?, txn)? {
                return Ok(Step::Answer(RangeResponse::Prewritten { min_commit: at }));
            }
            let mut intents = state.intents.on(key).cloned().unwrap_or_default();
            concluded.leave(key, &mut intents);
            own_before += usize::from(intents.are_of(txn));
            intents_before.push(intents);
        }
        if own_before == keys.len() && own_before > 0 {
            return Ok(Step::Answer(RangeResponse::Prewritten {
                min_commit: own_min_commit(&intents_before, txn),
            }));
        }
        // Not waited for: whoever changes the schema may wait for what is prewritten elsewhere.
        state.fences.admit_or_refuse(txn, keys.iter())?;
        let floor = of_async.map_or(Timestamp::ZERO, |part| part.floor);
        if recorded_at(primary) == Some(txn) {
            self.check_room_to_prepare(txn, locked)?;
        }
        let newest = match finished_by(txn, primary) {
            Some(prepared) => self.check_finisher(&state, txn, prepared, writes)?,
            None => self.check_writes(&state, txn, floor, writes, locked, &concluded)?,
        };
        let mut min_commit = match of_async {
            Some(part) => self.lowest_commit(&state, newest, part.floor)?,
            None => state.min_commit(newest),
        };
        if of_async.is_some()
            && keys.contains(primary)
            && !is_planted(PlantedBug::AsyncCommitIgnoresPushes)
        {
            min_commit = min_commit.max(state.pushes.against(txn).next());
        }
        state.assert_above_reads(txn, min_commit);
        let ground = concluded.flights();
        // What these write has yet to land, too.
        let visible_from = ground.iter().map(|flight| flight.min_commit).fold(min_commit, Ord::min);
        let flight = Flight::new(txn, visible_from);
        state.flights.take_off(&flight, keys.iter());
        drop(state);
        let mut intents_after = Vec::with_capacity(keys.len());
        let (of_writes, of_locked) = intents_before.split_at(writes.len());
        // What an asynchronous commit has prewritten stays as it was answered.
        let is_kept = |before: &Intents| of_async.is_some() && before.are_of(txn);
        for (write, before) in writes.iter().zip(of_writes) {
            if is_kept(before) {
                continue;
            }
            let mut intents = before.clone();
            let owner = before.write.as_ref().map_or(txn, |intent| intent.txn);
            assert!(
                owner == txn,
                "rule 3: {txn} would replace the intent of {owner} on {}",
                write.key
            );
            intents.write = Some(WriteIntent {
                txn,
                primary: primary.clone(),
                sequence: 0,
                min_commit,
                value: write.value.clone(),
                secondaries: of_async
                    .filter(|_| write.key == *primary)
                    .map(|part| part.secondaries.clone()),
            });
            intents_after.push((write.key.clone(), intents));
        }
        for (held, before) in locked.iter().zip(of_locked) {
            if is_kept(before) {
                continue;
            }
            let mut intents = before.clone();
            intents.locks.retain(|intent| intent.txn != txn);
            let primary = primary.clone();
            intents.locks.push(LockIntent { txn, primary, mode: held.mode, min_commit });
            intents_after.push((held.key.clone(), intents));
        }
        let evaluated = Evaluated {
            intents: intents_after,
            ground,
            leaves: Leaves::InConvoy,
            ..Evaluated::new(flight, keys.to_vec(), Vec::new())
        };
        let min_commit = min_commit.max(own_min_commit(&intents_before, txn));
        Ok(Step::Propose(evaluated, Frees::Nothing, RangeResponse::Prewritten { min_commit }))
    }

    pub(crate) async fn commit_primary(
        &self,
        txn: TxnId,
        primary: Key,
        commit: Timestamp,
        keys: Vec<Key>,
    ) -> Result<RangeResponse, RangeError> {
        let all: BTreeSet<Key> = keys.into_iter().chain([primary.clone()]).collect();
        let all: Vec<Key> = all.into_iter().collect();
        self.step(&all, |admission| {
            if let Some(at) = recorded_commit(self.decided(admission, &all, &primary, txn)?, txn)? {
                return Ok(Step::Answer(RangeResponse::Committed(at)));
            }
            let Some(own) = self.write_of(admission, txn, &primary)? else {
                // Somebody else may have committed it since the look at the record.
                if outcome_beside(self.engine(), &primary, txn)?.is_some() {
                    return Err(Obstacle::Moved);
                }
                // Its record may have expired.
                self.refuse_forgotten(txn)?;
                return Err(KvError::Aborted { txn }.into());
            };
            if commit < own.min_commit {
                let text = format!("commit of {txn} at {commit} is below {}", own.min_commit);
                return Err(KvError::Internal(text).into());
            }
            let outcome = Outcome::Committed(commit);
            let mut evaluated = self.finish(admission, txn, outcome, &all, usize::MAX, false)?;
            self.refuse_decided(&evaluated, &primary, txn)?;
            if own.secondaries.is_none()
                && !is_planted(PlantedBug::TwoPhaseCommitIgnoresPushes)
                && let Some(above) = self.pushed(&evaluated, txn, commit)
            {
                return Ok(Step::Answer(RangeResponse::Pushed { above }));
            }
            self.note_commit(&primary, commit);
            evaluated.ops.push(outcome_op(&primary, txn, outcome));
            let frees = Frees::Keys(txn, all.clone());
            Ok(Step::Propose(evaluated, frees, RangeResponse::Committed(commit)))
        })
        .await
    }

    /// Somebody has read that `txn` did not commit at `commit` (rule 5). The evaluation is undone
    /// then.
    fn pushed(&self, evaluated: &Evaluated, txn: TxnId, commit: Timestamp) -> Option<Timestamp> {
        let mut state = self.gate.state.lock();
        let above = state.pushes.refusal(txn, commit)?;
        state.flights.land(&evaluated.flight, evaluated.keys.iter());
        Some(above)
    }

    /// The other decision may have been applied between the look at the record and this flight. Then the evaluation is
    /// undone, and begins again.
    fn refuse_decided(
        &self,
        evaluated: &Evaluated,
        primary: &Key,
        txn: TxnId,
    ) -> Result<(), Obstacle> {
        let decided = outcome_beside(self.engine(), primary, txn);
        if let Ok(None) = decided {
            return Ok(());
        }
        self.gate.state.lock().flights.land(&evaluated.flight, evaluated.keys.iter());
        decided?;
        Err(Obstacle::Moved)
    }

    /// What the status record says, once nothing is in flight on `keys`.
    fn decided(
        &self,
        admission: &Admission,
        keys: &[Key],
        primary: &Key,
        txn: TxnId,
    ) -> Result<Option<Outcome>, Obstacle> {
        self.gate.state.lock().check_latches(admission, keys.iter().chain([primary]))?;
        let outcome = outcome_beside(self.engine(), primary, txn)?;
        if outcome.is_some() {
            check_durable(self.gate, admission, std::iter::once(primary))?;
        }
        Ok(outcome)
    }

    /// Takes the intents of `txn` off `keys`: into versions, or into nothing with a marker each.
    /// Only off the first of them, at least one, if all together are more than `bytes_max`.
    /// `lingers`: nobody waits for it.
    pub(crate) fn finish(
        &self,
        admission: &Admission,
        txn: TxnId,
        outcome: Outcome,
        keys: &[Key],
        bytes_max: usize,
        lingers: bool,
    ) -> Result<Evaluated, Obstacle> {
        let mut state = self.gate.state.lock();
        state.check_latches(admission, keys.iter())?;
        let threshold = self.engine().garbage().threshold();
        let mut ops = Vec::with_capacity(keys.len());
        let mut intents_after = Vec::with_capacity(keys.len());
        let mut taken = 0;
        let mut bytes = 0;
        for key in keys {
            let mut intents = state.intents.on(key).cloned().unwrap_or_default();
            let value = intents.write.as_ref().and_then(|intent| intent.value.as_ref());
            bytes += 2 * key.len() + value.map_or(0, |value| value.len());
            if taken > 0 && bytes > bytes_max {
                break;
            }
            taken += 1;
            let write = intents.write.clone().filter(|intent| intent.txn == txn);
            let resolved = intents.resolve(txn, outcome);
            if let Resolved::Finished(prepared) = resolved {
                // Rule 4: a late copy of its prewrite would bring back a lock that nothing removes.
                ops.push(outcome_op(key, prepared, outcome));
            }
            if resolved != Resolved::Unchanged {
                intents_after.push((key.clone(), intents));
            }
            match (outcome, write) {
                // A late copy of one that was resolved long ago: its version was written then, and
                // may be gone together with the tombstone above it.
                (Outcome::Committed(at), Some(write))
                    if at < write.min_commit && at <= threshold => {}
                (Outcome::Committed(at), Some(write)) => {
                    ops.push(version_op(txn, key, at, &write.value));
                }
                (Outcome::Committed(_), None) => {}
                (Outcome::RolledBack, _) if is_planted(PlantedBug::RollbackLeavesNoMarker) => {}
                (Outcome::RolledBack, _) => ops.push(outcome_op(key, txn, outcome)),
            }
        }
        let at = match outcome {
            Outcome::Committed(at) => at,
            // Nothing becomes visible: no reader has to wait.
            Outcome::RolledBack => Timestamp::MAX,
        };
        let flight = match lingers {
            true => Flight::lingering(txn, at, &self.gate.pipeline.hurry),
            false => Flight::new(txn, at),
        };
        let keys = keys[..taken].to_vec();
        state.flights.take_off(&flight, keys.iter());
        Ok(Evaluated { intents: intents_after, ..Evaluated::new(flight, keys, ops) })
    }

    pub(crate) async fn resolve(
        &self,
        txn: TxnId,
        outcome: Outcome,
        keys: Vec<Key>,
    ) -> Result<RangeResponse, RangeError> {
        self.locker().settle_fence(txn, outcome).await?;
        let is_bulk = {
            let state = self.gate.state.lock();
            state.hidden_of(txn).is_some_and(Hidden::is_undecided)
        };
        if is_bulk {
            // Decided at its primary: what it wrote here ahead of its commit follows.
            self.bulk_decide(txn, outcome, Vec::new(), None).await?;
        }
        // The coordinator of an asynchronous commit may still repeat a prewrite. Without a record it would get a new intent
        // and a later `min_commit`, and would write these keys again at that timestamp (rule 4).
        let may_be_async = matches!(outcome, Outcome::Committed(_)) && keys.len() <= ASYNC_KEYS_MAX;
        let mut left = &keys[..];
        while !left.is_empty() {
            let taken = AtomicUsize::new(0);
            self.step(left, |admission| {
                let mut evaluated =
                    self.finish(admission, txn, outcome, left, RESOLVE_BYTES_MAX, false)?;
                if may_be_async {
                    let resolved = evaluated.intents.iter();
                    evaluated.ops.extend(resolved.map(|(key, _)| outcome_op(key, txn, outcome)));
                }
                taken.store(evaluated.keys.len(), Ordering::Relaxed);
                if evaluated.ops.is_empty() && evaluated.intents.is_empty() {
                    self.gate.state.lock().flights.land(&evaluated.flight, evaluated.keys.iter());
                    self.node.locks.lock().release_keys(txn, &evaluated.keys);
                    return Ok(Step::Answer(RangeResponse::Done));
                }
                let frees = Frees::Keys(txn, evaluated.keys.clone());
                Ok(Step::Propose(evaluated, frees, RangeResponse::Done))
            })
            .await?;
            left = &left[taken.into_inner()..];
        }
        Ok(RangeResponse::Done)
    }

    pub(crate) async fn rollback(
        &self,
        txn: TxnId,
        primary: Key,
    ) -> Result<RangeResponse, RangeError> {
        let keys = [primary];
        self.step(&keys, |admission| self.decide_rollback(admission, txn, &keys[0])).await
    }

    fn decide_rollback(
        &self,
        admission: &Admission,
        txn: TxnId,
        primary: &Key,
    ) -> Result<Step, Obstacle> {
        let keys = std::slice::from_ref(primary);
        if let Some(outcome) = self.decided(admission, keys, primary, txn)? {
            return Ok(Step::Answer(RangeResponse::Status(outcome.into())));
        }
        let evaluated =
            self.finish(admission, txn, Outcome::RolledBack, keys, usize::MAX, false)?;
        self.refuse_decided(&evaluated, primary, txn)?;
        let frees = Frees::Keys(txn, keys.to_vec());
        Ok(Step::Propose(evaluated, frees, RangeResponse::Status(TxnStatus::RolledBack)))
    }

    pub(crate) async fn query_txn(
        &self,
        txn: TxnId,
        primary: Key,
        seen: Timestamp,
        now: Timestamp,
    ) -> Result<RangeResponse, RangeError> {
        let keys = [primary];
        self.step(&keys, |admission| {
            let recorded = self.decided(admission, &keys, &keys[0], txn)?;
            if let Some(outcome) = recorded {
                return Ok(Step::Answer(RangeResponse::Status(outcome.into())));
            }
            if self.may_go_on(self.gate.state.lock().since, txn, seen, now) {
                return Ok(Step::Answer(RangeResponse::Status(TxnStatus::InProgress)));
            }
            self.decide_abandoned(admission, txn, &keys[0])
        })
        .await
    }

    /// As `query_txn`, but it does not wait for the coordinator.
    pub(crate) async fn abort(
        &self,
        txn: TxnId,
        primary: Key,
    ) -> Result<RangeResponse, RangeError> {
        let keys = [primary];
        self.step(&keys, |admission| match self.decided(admission, &keys, &keys[0], txn)? {
            Some(outcome) => Ok(Step::Answer(RangeResponse::Status(outcome.into()))),
            None => self.decide_abandoned(admission, txn, &keys[0]),
        })
        .await
    }

    /// Whether `txn` may live, as far as this leader knows, which serves since `since`. `seen`, `now`: timestamps of when
    /// an intent of it was met first, and of now. Zero for `seen`: no node says that it runs it.
    pub(crate) fn may_go_on(
        &self,
        since: Duration,
        txn: TxnId,
        seen: Timestamp,
        now: Timestamp,
    ) -> bool {
        if FailPoint::WriterPresumedDead.is_hit() {
            return false;
        }
        if seen == Timestamp::ZERO {
            return self.node.locks.lock().is_alive(txn, self.node.quiet_since());
        }
        if self.node.locks.lock().is_alive(txn, self.now()) {
            return true;
        }
        // Whoever is alone and was started again had run it itself.
        let is_alone = self.group.descriptor().replicas.len() == 1;
        if is_alone && Timestamp(txn.0) < self.node.oracle.issued_before_start() {
            return false;
        }
        self.now() < since + TXN_EXPIRY || now < seen.plus(TXN_EXPIRY)
    }

    /// Nobody has heard of `txn` for long, and nothing is recorded about it.
    pub(crate) fn decide_abandoned(
        &self,
        admission: &Admission,
        txn: TxnId,
        primary: &Key,
    ) -> Result<Step, Obstacle> {
        let own = self.write_of(admission, txn, primary)?;
        if let Some(WriteIntent { secondaries: Some(keys), min_commit, .. }) = own {
            let keys = keys.to_vec();
            return Ok(Step::Answer(RangeResponse::Secondaries { keys, min_commit }));
        }
        tracing::warn!(%txn, %primary, "rolling back an abandoned transaction");
        let step = self.decide_rollback(admission, txn, primary)?;
        if let Step::Propose(evaluated, ..) = &step {
            let mut state = self.gate.state.lock();
            // An asynchronous prewrite may have been applied before the key was latched, and have committed the transaction.
            let own = state.intents.write_on(primary).filter(|write| write.txn == txn);
            if own.is_some_and(|write| write.secondaries.is_some()) {
                state.flights.land(&evaluated.flight, evaluated.keys.iter());
                return Err(Obstacle::Moved);
            }
        }
        Ok(step)
    }

    /// What `txn` has prewritten on `key`.
    fn write_of(
        &self,
        admission: &Admission,
        txn: TxnId,
        key: &Key,
    ) -> Result<Option<WriteIntent>, Obstacle> {
        let state = self.gate.state.lock();
        state.check_admission(admission)?;
        Ok(state.intents.write_on(key).filter(|write| write.txn == txn).cloned())
    }

    /// Reads every status record of the range: slow, for `txid_status` alone.
    ///
    /// # Errors
    /// `Intents` of `txn` itself, if it is undecided here: its primary knows.
    pub(crate) async fn find_txn(&self, txn: TxnId) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit().await?;
            // First: once they are resolved, there is a record.
            let span = &admission.descriptor.span;
            let prewritten = {
                let state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                state.intents.one_of(span, txn)
            };
            let found = self.search_record(&admission, txn)?;
            // Rule 13: the record may not be durable yet.
            let writing = self.gate.state.lock().flights.of_any(|other| other == txn);
            if let Some(flight) = writing.filter(|_| found.is_some()) {
                self.landed(&flight).await?;
                continue;
            }
            if self.still(&admission).await? {
                if let (None, Some(intent)) = (found, prewritten) {
                    return Err(RangeError::Intents(vec![intent]));
                }
                // A marker that outlived the record may be of somebody who met a late copy of an intent.
                let forgotten = Timestamp(txn.0) < self.engine().garbage().records();
                let status = match found {
                    Some(Outcome::RolledBack) if forgotten => TxnStatus::Unknown,
                    Some(outcome) => outcome.into(),
                    None if self.node.locks.lock().is_alive(txn, self.now()) => {
                        TxnStatus::InProgress
                    }
                    None => TxnStatus::Unknown,
                };
                return Ok(RangeResponse::Status(status));
            }
        }
    }

    fn search_record(
        &self,
        admission: &Admission,
        txn: TxnId,
    ) -> Result<Option<Outcome>, RangeError> {
        let (lower, upper) = keyspace::span_bounds(&admission.descriptor.span);
        let options = IterOptions { lower: Some(lower), upper, bulk: true, ..Default::default() };
        let mut cursor = self.engine().iter(Cf::Txn, options);
        cursor.seek_to_first();
        // A marker on a key says less than the record of the primary.
        let mut marker = None;
        while cursor.valid() {
            if cursor.key().ends_with(&txn.0.to_be_bytes()) {
                let found = match storage::hidden::is_record(cursor.value()) {
                    true => Hidden::outcome_in(cursor.value()),
                    false => Some(Outcome::decode(cursor.value())?),
                };
                match found {
                    Some(Outcome::RolledBack) => marker = found,
                    Some(Outcome::Committed(_)) => return Ok(found),
                    None => {}
                }
            }
            cursor.next();
        }
        cursor.status()?;
        Ok(marker)
    }
}

pub(crate) fn own_min_commit(intents: &[Intents], txn: TxnId) -> Timestamp {
    let writes = intents.iter().filter_map(|i| i.write.as_ref()).map(|i| (i.txn, i.min_commit));
    let locks = intents.iter().flat_map(|i| &i.locks).map(|i| (i.txn, i.min_commit));
    let own = writes.chain(locks).filter(|(other, _)| *other == txn);
    own.map(|(_, min_commit)| min_commit).max().unwrap_or_default()
}
