//! Transactions too large for one entry: versions are written ahead of the commit, each once into
//! the log and once into the state, and one small record decides about all of them (`hidden.rs`).
//!
//! ```text
//! coordinator             one range                                     on disk
//!   BulkWrite  ×n ──────▶ nobody else's locks, versions as seen   ────▶ hidden versions, "open"
//!   BulkCommit ─────────▶ C = max_ts + 1, in flight               ────▶ "committed at C", status
//!   ◀── committed         readers at C and above waited, others never
//! ```
//!
//! Over several ranges `BulkPrepare` fixes a lowest commit timestamp in each, the status record
//! beside the primary decides, and `BulkDecide` (or `Resolve` by whoever meets a version) tells the
//! others.
//!
//! What is written needs no entry in the lock table: who wants to lock or write the key meets the
//! hidden version and waits for its transaction, under one key that stands for all of it. So
//! neither leader nor coordinator remembers a million keys, and a change of leader loses nothing.
//!
//! Interleavings that this closes, beside those of the one-phase commit:
//! - A copy of a part arrives after the decision: the record refuses it. A decision waits for the
//!   parts that are in flight, and parts for the decision.
//! - A copy of a part arrives after a later part on the same key: it is older, and leaves the key.
//! - A lock is asked for while a part is in flight: its keys are latched, and the version is met.
//! - A split between part and commit: records are copied, and what the coordinator asks of a range
//!   holds for the generation that it knows.
//! - A leader that remembers nothing: versions lie at or below a timestamp that was drawn, and so
//!   below every commit to come.

use super::Committer;
use super::changed_keys::ChangedKeys;
use super::checks::recorded_commit;
use crate::context::decision::Decision;
use crate::context::proposal::{Evaluated, Frees, Obstacle};
use crate::lock::acquire::Held;
use crate::lock::large_writer::waiting_room;
use crate::lock_table::Standing;
use crate::propose::flight::Flight;
use crate::record::{Outcome, outcome_beside, outcome_op};
use crate::request::{
    BulkPart, BulkScope, LockedKey, RangeError, RangeResponse, check_span, mode_held_since,
};
use crate::state::concluded::Concluded;
use crate::state::gate::Admission;
use crate::state::hidden::{Hidden, Met, Stage, fates};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{
    Generation, Key, KvError, LockMode, PackedWrites, Span, Timestamp, TxnId, WaitPolicy,
    WritePacker, WriteRef,
};
use std::collections::HashSet;
use std::sync::Arc;
use storage::hidden::{Mark, decode_hidden, is_hidden};
use storage::mvcc::{PointReader, has_no_versions};
use storage::{Cf, HiddenPart, IterOptions, keyspace};

enum Step {
    Propose(Evaluated, Frees),
    Answer(RangeResponse),
    /// Somebody holds a lock on the key.
    Locked(Key),
    Meets(Key, Met),
}

impl Committer<'_> {
    pub(crate) async fn bulk_write(&self, part: BulkPart) -> Result<RangeResponse, RangeError> {
        let Some(span) = part.writes.span() else { return Ok(RangeResponse::Done) };
        let keys = part.writes.iter().map(|write| write.key);
        if let Some((key, next)) = keys.clone().zip(keys.skip(1)).find(|(key, next)| key >= next) {
            // The same key twice: the second finds what the first wrote.
            return match part.absent && key == next {
                true => Ok(RangeResponse::Present { key: key.into() }),
                false => Err(KvError::Internal("the keys of a part do not ascend".into()).into()),
            };
        }
        let deadline = self.locker().deadline(part.wait);
        let mut listed = None;
        loop {
            let admission = self.admit_effects().await?;
            check_span(&admission.descriptor, &span)?;
            self.node.disk.refuse_growth(self.group.range(), part.txn, part.writes.iter())?;
            let prepared = {
                let state = self.gate.state.lock();
                let is_written = |key: &&Key| part.writes.find(key.as_slice()).is_some();
                let keys = state.intents.keys_in(&span).filter(is_written);
                state.intents.prepared_among(keys, part.mode)
            };
            if let Some(key) = prepared.first() {
                listed = Some(
                    self.locker()
                        .pause_for_prepared(part.txn, key, part.mode, part.wait, deadline)
                        .await?,
                );
                continue;
            }
            drop(listed.take());
            {
                let mut locks = self.node.locks.lock();
                let expires = self.node.expiry();
                // Who waits for the whole transaction waits here. Taken by it already, as a rule.
                locks.acquire(
                    part.txn,
                    &waiting_room(part.txn),
                    LockMode::Exclusive,
                    false,
                    expires,
                );
            }
            let flight = match self.latch(&admission, &part, &span) {
                Ok(Latched::By(flight)) => flight,
                Ok(Latched::Decided) => return Ok(RangeResponse::Done),
                Err(obstacle) => {
                    self.pass(obstacle).await?;
                    continue;
                }
            };
            let step = self.evaluate_part(&admission, &part, &span, &flight);
            if !matches!(step, Ok(Step::Propose(..))) {
                self.gate.state.lock().flights.land(&flight, [].iter());
            }
            let step = match step {
                Ok(step) => step,
                Err(obstacle) => {
                    self.pass(obstacle).await?;
                    continue;
                }
            };
            match step {
                Step::Propose(evaluated, frees) => {
                    self.propose(&admission, evaluated, frees).await?;
                    return Ok(RangeResponse::Done);
                }
                Step::Answer(response) => {
                    if self.still(&admission).await? {
                        return Ok(response);
                    }
                }
                Step::Locked(key) => {
                    let mode = LockMode::Exclusive;
                    let is_held =
                        part.writes.find(key.as_slice()).is_some_and(|write| write.seen.is_some());
                    let acquired =
                        self.locker().request(part.txn, &key, mode, part.wait, is_held)?;
                    let wish = (None, part.wait);
                    let held = self
                        .locker()
                        .await_grant(acquired, part.txn, &key, mode, wish, deadline)
                        .await?;
                    if let Held::Skipped = held {
                        return Err(KvError::LockNotAvailable { key }.into());
                    }
                }
                Step::Meets(key, met) => {
                    if !matches!(part.wait, WaitPolicy::Wait(_))
                        && !matches!(met.stage, Stage::Committing(_))
                    {
                        return Err(KvError::LockNotAvailable { key }.into());
                    }
                    self.locker().wait_for(met, part.txn, &key, part.wait, deadline).await?;
                }
            }
        }
    }

    /// Keeps everybody else off the keys while the part is evaluated and proposed. Readers pass:
    /// nothing becomes visible.
    fn latch(
        &self,
        admission: &Admission,
        part: &BulkPart,
        span: &Span,
    ) -> Result<Latched, Obstacle> {
        let mut state = self.gate.state.lock();
        state.check_admission(admission)?;
        if let Some(flight) = state.flights.deciding(part.txn) {
            return Err(Obstacle::Flight(flight));
        }
        if state.fences.may_refuse(part.txn, span) {
            state.fences.admit_or_refuse(part.txn, keys_of(&part.writes).iter())?;
        }
        match state.hidden_of(part.txn) {
            Some(Hidden::Committed(_)) => return Ok(Latched::Decided),
            Some(Hidden::RolledBack | Hidden::Prepared { .. } | Hidden::Committing(_)) => {
                return Err(KvError::Aborted { txn: part.txn }.into());
            }
            Some(Hidden::Open) => {}
            None => state.set_hidden(part.txn, Hidden::Open),
        }
        if let Some(flight) = state.flights.on_any(&part.writes, span) {
            return Err(Obstacle::Flight(flight));
        }
        let flight = Flight::new(part.txn, Timestamp::MAX);
        state.flights.take_off_many(&flight, part.writes.clone());
        Ok(Latched::By(flight))
    }

    /// Without the gate's lock: the keys are latched.
    fn evaluate_part(
        &self,
        admission: &Admission,
        part: &BulkPart,
        span: &Span,
        flight: &Arc<Flight>,
    ) -> Result<Step, Obstacle> {
        let txn = part.txn;
        self.refuse_forgotten(txn)?;
        let foreign = self.locked_by_others(part);
        let unguarded = self.written_without_lock(part);
        let view = {
            let state = self.gate.state.lock();
            state.check_admission(admission)?;
            let met = state
                .intents
                .keys_in(span)
                .filter(|key| part.writes.find(key.as_slice()).is_some());
            state.intents.refuse_foreign(txn, met.map(|key| (key, part.mode)))?;
            state.view(None)
        };
        // One seek answers for all keys of a new index, or of rows that are appended to a table.
        let is_unused = has_no_versions(self.engine(), span)?;
        if is_unused && foreign.is_empty() && part.writes.are_blind_puts() {
            let at = part.floor.max(Timestamp::ZERO.next());
            return Ok(self.propose_part(admission, part, part.writes.clone(), at, flight));
        }
        // Whatever was written after a lock lies above the transaction's start (`lock/checks.rs`), and so do its own parts.
        let start = Timestamp(txn.0);
        let may_skip_reads = !is_unused && !part.absent && start < part.floor;
        let mut changed_keys = match self.engine().change_index().filter(|_| may_skip_reads) {
            Some(index) => ChangedKeys::find(index, &view, txn, span)?,
            None => None,
        };
        let own_view = view.clone().of(txn);
        let reading = view.reading(Timestamp::MAX);
        let mut reader = PointReader::new(self.engine(), part.writes.len()).with(fates(&reading));
        let own_reading = own_view.reading(Timestamp::MAX);
        let mut own_reader: Option<PointReader<'_>> = None;
        // Readers may have been served above it: what counts for them is the commit.
        let mut at = part.floor;
        let mut writes = WritePacker::default();
        for write in part.writes.iter() {
            let key = Key::from(write.key);
            if changed_keys.as_mut().is_some_and(|changed| changed.excludes(&key))
                && !unguarded.contains(&key)
                && !foreign.contains(&key)
            {
                debug_assert!(
                    is_planted(PlantedBug::PartsReadNoKeys)
                        || is_planted(PlantedBug::ReadsRaiseNothing)
                        || {
                            let newest = reader.newest(&key)?;
                            let met = reading.as_ref().and_then(|reading| reading.take_met());
                            let has_changed =
                                |seen| self.has_changed(seen, LockMode::Exclusive, newest.as_ref());
                            reader.top() <= start
                                && met.is_none()
                                && !write.seen.is_some_and(has_changed)
                        },
                    "rule 3: a part of {txn} overlooks a version of {key}"
                );
                writes.push(WriteRef { seen: None, ..write });
                continue;
            }
            let newest = if is_unused { None } else { reader.newest(&key)? };
            at = at.max(reader.top().next());
            let met = reading.as_ref().and_then(|reading| reading.take_met());
            if let Some(Met { mark, .. }) = &met
                && mark.start == txn
            {
                // A later part with the same new key has overtaken this one.
                if part.absent && mark.sequence > part.sequence && !self.has_applied(part, &key)? {
                    return Ok(Step::Answer(RangeResponse::Present { key }));
                }
                if mark.sequence >= part.sequence && !is_planted(PlantedBug::LateCopiesWin) {
                    CodeProbe::LargePartRepeated.reach();
                    // This is a copy: it was written, and maybe changed since.
                    continue;
                }
                // The earlier version may stand for a weaker lock than this write had.
                if unguarded.contains(&key) {
                    return Err(KvError::LockLost { key }.into());
                }
                if part.absent {
                    let own = own_reader.get_or_insert_with(|| {
                        PointReader::new(self.engine(), 1).with(fates(&own_reading))
                    });
                    if own.newest(&key)?.is_some_and(|version| version.value.is_some()) {
                        return Ok(Step::Answer(RangeResponse::Present { key }));
                    }
                }
                writes.push(WriteRef { seen: None, ..write });
                continue;
            }
            // First: once the lock is taken again, nothing tells of the gap.
            if unguarded.contains(&key) {
                return Err(KvError::LockLost { key }.into());
            }
            if foreign.contains(&key) {
                return Ok(Step::Locked(key));
            }
            if let Some(met) = met {
                return match part.absent {
                    true => Ok(Step::Meets(key, met)),
                    false => Err(self.obstacle_to_write(&self.gate.state.lock(), &key, &met)),
                };
            }
            if part.absent && newest.as_ref().is_some_and(|version| version.value.is_some()) {
                return Ok(Step::Answer(RangeResponse::Present { key }));
            }
            let has_changed = |seen| self.has_changed(seen, LockMode::Exclusive, newest.as_ref());
            let changed = !part.absent && write.seen.is_some_and(has_changed);
            let (commit, start) = newest.map_or_else(Default::default, |v| (v.commit, v.start));
            if changed {
                return Err(KvError::Conflict { key, other: start }.into());
            }
            at = at.max(commit.next());
            writes.push(WriteRef { seen: None, ..write });
        }
        let writes = writes.finish();
        Ok(match writes.is_empty() {
            true => Step::Answer(RangeResponse::Done),
            false => self.propose_part(admission, part, writes, at, flight),
        })
    }

    /// The entry that makes `writes`, which are all or some of the part's, hidden versions at `at`.
    fn propose_part(
        &self,
        admission: &Admission,
        part: &BulkPart,
        writes: PackedWrites,
        at: Timestamp,
        flight: &Arc<Flight>,
    ) -> Step {
        let at = at.max(self.collected_since(part.txn).next());
        self.gate.state.lock().raise_to_version(at, part.floor);
        let mark = Mark { start: part.txn, sequence: part.sequence, mode: part.mode };
        let versions = Some(Box::new(HiddenPart { mark, at, writes }));
        let ops = vec![Hidden::Open.op(&admission.descriptor.span.start, part.txn)];
        let frees = match part.absent {
            true => Frees::Nothing,
            false => Frees::Keys(part.txn, keys_of(&part.writes)),
        };
        Step::Propose(
            Evaluated { versions, ..Evaluated::new(flight.clone(), Vec::new(), ops) },
            frees,
        )
    }

    /// Whether `key` has a version that was written by a copy of `part`.
    fn has_applied(&self, part: &BulkPart, key: &Key) -> Result<bool, Obstacle> {
        let (lower, upper) = keyspace::span_bounds(&Span::point(key.clone()));
        let options = IterOptions { lower: Some(lower), upper, ..IterOptions::default() };
        let mut versions = self.engine().iter(Cf::Data, options);
        versions.seek_to_first();
        while let Some((_, stored)) = versions.entry().filter(|(_, stored)| is_hidden(stored)) {
            let (mark, _) = decode_hidden(stored)?;
            if (mark.start, mark.sequence) == (part.txn, part.sequence) {
                return Ok(true);
            }
            versions.next();
        }
        versions.status()?;
        Ok(false)
    }

    /// As in [`check_writes`](Self::check_writes): as a rule none.
    fn written_without_lock(&self, part: &BulkPart) -> HashSet<Key> {
        if part.writes.are_blind_puts() {
            return HashSet::new();
        }
        let locks = self.node.locks.lock();
        let held = part.writes.iter().filter_map(|write| Some((write.seen?, Key::from(write.key))));
        let lost = held.filter(|(seen, key)| !locks.holds(part.txn, key, mode_held_since(*seen)));
        lost.map(|(_, key)| key).collect()
    }

    /// The part's keys that others hold in the lock table: as a rule none.
    fn locked_by_others(&self, part: &BulkPart) -> HashSet<Key> {
        let locks = self.node.locks.lock();
        let mode = LockMode::NoKeyExclusive;
        let is_held =
            |key: &Key| matches!(locks.standing(part.txn, key, mode), Standing::Behind(_));
        let is_own = |key: &Key| part.writes.find(key.as_slice()).is_some();
        match locks.held_by_others(part.txn, part.writes.len()) {
            Some(held) => held.filter(|key| is_own(key) && is_held(key)).cloned().collect(),
            None => keys_of(&part.writes).into_iter().filter(is_held).collect(),
        }
    }

    pub(crate) async fn bulk_prepare(
        &self,
        txn: TxnId,
        primary: Key,
        generation: Generation,
    ) -> Result<RangeResponse, RangeError> {
        self.decision(txn, Some(generation), |state, start| {
            let before = state.hidden_of(txn).cloned();
            let min_commit = match &before {
                Some(Hidden::Committed(at)) => return Ok(Decision::Was(*at)),
                Some(Hidden::RolledBack) => return Err(KvError::Aborted { txn }.into()),
                Some(Hidden::Committing(flight)) => return Err(Obstacle::Flight(flight.clone())),
                Some(Hidden::Prepared { min_commit, .. }) => return Ok(Decision::Was(*min_commit)),
                Some(Hidden::Open) | None => state.min_commit(Timestamp::ZERO),
            };
            let after = Hidden::Prepared { primary: primary.clone(), min_commit };
            // From now on readers at or above `min_commit` ask the primary first.
            state.set_hidden(txn, after.clone());
            let ops = vec![after.op(start, txn)];
            let before = before.unwrap_or(Hidden::Open);
            Ok(Decision::Propose { at: min_commit, ops, before, after })
        })
        .await
        .map(|decided| decided.answer(|min_commit| RangeResponse::Prewritten { min_commit }))
    }

    /// Decides.
    pub(crate) async fn bulk_commit(
        &self,
        txn: TxnId,
        primary: Key,
        floor: Timestamp,
        scope: BulkScope,
        locked: Vec<LockedKey>,
    ) -> Result<RangeResponse, RangeError> {
        let (generation, commit) = match scope {
            BulkScope::Only(generation) => (Some(generation), None),
            BulkScope::Prepared(commit) => (None, Some(commit)),
        };
        let keys: Vec<Key> =
            locked.iter().map(|l| l.key.clone()).chain([primary.clone()]).collect();
        self.step_decision(txn, &keys, generation, |state, start| {
            if let Some(at) = recorded_commit(outcome_beside(self.engine(), &primary, txn)?, txn)? {
                return Ok(Decision::Was(at));
            }
            let before = match state.hidden_of(txn) {
                Some(Hidden::Committed(at)) => return Ok(Decision::Was(*at)),
                Some(Hidden::Committing(flight)) => return Err(Obstacle::Flight(flight.clone())),
                Some(open @ Hidden::Open) if commit.is_none() => open.clone(),
                Some(prepared @ Hidden::Prepared { min_commit, .. })
                    if commit.is_some_and(|commit| commit >= *min_commit) =>
                {
                    prepared.clone()
                }
                // Rolled back; or its parts were, with the leader that had them.
                Some(Hidden::Open | Hidden::Prepared { .. } | Hidden::RolledBack) | None => {
                    return Err(KvError::Aborted { txn }.into());
                }
            };
            // Rule 5: somebody has read that it would not.
            if let Some(above) = commit.and_then(|commit| state.pushes.refusal(txn, commit)) {
                return Ok(Decision::Pushed(above));
            }
            state.fences.admit_or_refuse(txn, locked.iter().map(|locked| &locked.key))?;
            let newest = self.check_writes(
                state,
                txn,
                Timestamp::ZERO,
                &[],
                &locked,
                &Concluded::default(),
            )?;
            let at = match commit {
                Some(at) => at,
                None => {
                    let lowest = self.lowest_commit(state, newest, floor)?;
                    self.pick_commit(state, txn, &primary, lowest)?
                }
            };
            self.note_commit(&primary, at);
            let after = Hidden::Committed(at);
            let ops = vec![after.op(start, txn), outcome_op(&primary, txn, Outcome::Committed(at))];
            Ok(Decision::Propose { at, ops, before, after })
        })
        .await
        .map(|decided| decided.answer(RangeResponse::Committed))
    }

    /// What was decided elsewhere, or a rollback by the coordinator.
    pub(crate) async fn bulk_decide(
        &self,
        txn: TxnId,
        outcome: Outcome,
        spans: Vec<Span>,
        generation: Option<Generation>,
    ) -> Result<RangeResponse, RangeError> {
        self.decision(txn, generation, |state, start| {
            let before = match state.hidden_of(txn) {
                Some(Hidden::Committed(at)) => return Ok(Decision::Was(*at)),
                Some(Hidden::RolledBack) => return Ok(Decision::Was(Timestamp::MAX)),
                Some(Hidden::Committing(flight)) => return Err(Obstacle::Flight(flight.clone())),
                Some(open) => open.clone(),
                None => Hidden::Open,
            };
            let (at, after) = match outcome {
                Outcome::Committed(at) => (at, Hidden::Committed(at)),
                Outcome::RolledBack => (Timestamp::MAX, Hidden::RolledBack),
            };
            let ops = vec![after.op(start, txn)];
            Ok(Decision::Propose { at, ops, before, after })
        })
        .await?;
        if let Some(generation) =
            generation.filter(|_| outcome == Outcome::RolledBack && !spans.is_empty())
        {
            self.sweep_in_background(txn, spans, generation);
        }
        Ok(RangeResponse::Done)
    }
}

fn keys_of(writes: &PackedWrites) -> Vec<Key> {
    writes.iter().map(|write| write.key.into()).collect()
}

enum Latched {
    By(Arc<Flight>),
    /// A late copy: its transaction is committed.
    Decided,
}
