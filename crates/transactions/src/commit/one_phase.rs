//! Commits within one range: one entry in the log.

use super::bulk::Decides;
use super::one_log::Elsewhere;
use crate::propose::flight::Flight;
use crate::propose::pipeline::{Landing, Leaves, Submission};
use crate::state::concluded::Concluded;
use crate::state::gate::GateState;
use crate::state::hidden::{self, Hidden, Met, Stage, fates};
use crate::state::intents;
use crate::state::record::{Intents, Outcome, outcome_beside, outcome_op};
use crate::{
    Admission, Evaluator, LockTable, LockedKey, Place, RangeError, RangeResponse, Write, check_keys,
};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvError, KvResult, LockMode, Span, Timestamp, TxnId};
use replication::{Applied, Command, EngineOp};
use std::sync::Arc;
use std::time::Duration;
use storage::mvcc::{PointReader, encode_version};
use storage::{Cf, keyspace};
use tokio::sync::oneshot;

/// What stops an evaluation.
pub(crate) enum Obstacle {
    /// Another entry on the same keys: wait for it, then look again.
    Flight(Arc<Flight>),
    /// The term ended, or the range is split: look again.
    Moved,
    /// `max_ts` is above everything that was drawn: draw, then look again.
    AheadOfOracle,
    Error(RangeError),
}

impl<E: Into<RangeError>> From<E> for Obstacle {
    fn from(error: E) -> Self {
        Obstacle::Error(error.into())
    }
}

/// An entry that is evaluated and recorded, and now must be proposed.
pub(crate) struct Evaluated {
    pub flight: Arc<Flight>,
    /// The keys it is recorded on.
    pub keys: Vec<Key>,
    pub ops: Vec<EngineOp>,
    /// What will be prewritten on some of the keys.
    pub intents: Vec<(Key, Intents)>,
    /// Rare: what becomes of a large transaction by it.
    pub decides: Option<Box<Decides>>,
    /// What it writes in other ranges (one_log.rs).
    pub elsewhere: Elsewhere,
    /// What was taken for applied (concluded.rs).
    pub ground: Vec<Arc<Flight>>,
    pub leaves: Leaves,
}

impl Evaluated {
    /// One that changes no intents and decides no large transaction.
    pub fn new(flight: Arc<Flight>, keys: Vec<Key>, ops: Vec<EngineOp>) -> Self {
        let (intents, decides, elsewhere, ground) = Default::default();
        let leaves = if flight.lingers() { Leaves::Later } else { Leaves::AtOnce };
        Self { flight, keys, ops, intents, decides, elsewhere, ground, leaves }
    }
}

impl Place<'_> {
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
                    self.evaluator.locks.lock().release(txn);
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
        self.evaluator.refuse_growth(self.group.range(), writes)?;
        let lost_lock = self.find_lost(state, txn, writes, locked)?;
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
            if let Some(Met { mark, stage }) = Self::in_the_way(met, txn, mode) {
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

    /// Proposes, and answers after the entry is applied and what it held is free.
    pub(crate) async fn propose(
        &self,
        admission: &Admission,
        evaluated: Evaluated,
        frees: Frees,
    ) -> Result<(), RangeError> {
        let (answer, answered) = oneshot::channel();
        let Evaluated { flight, keys, mut ops, intents, decides, elsewhere, ground, leaves } =
            evaluated;
        ops.extend(intents.iter().map(|(key, intents)| intents.op(key)));
        let frees = match flight.lingers() {
            // Whoever takes the locks next finds the flight on the keys, and what it will write.
            true => {
                frees.free(&mut self.evaluator.locks.lock());
                Frees::Nothing
            }
            false => frees,
        };
        let aftermath = Aftermath {
            evaluator: self.evaluator.clone(),
            gate: self.gate.clone(),
            group: self.group.clone(),
            term: admission.term,
            flight: flight.clone(),
            keys,
            intents,
            frees,
            decides,
            elsewhere,
            answer: Some(answer),
        };
        let submission = Submission {
            term: admission.term,
            generation: admission.descriptor.generation,
            ops,
            leaves,
            flight: flight.clone(),
            ground,
            span: telemetry::trace::Context::current(),
            done: Box::new(move |landing| aftermath.settle(landing)),
        };
        self.gate.pipeline.submit(self.group, &self.evaluator.convoys, submission);
        flight.begins_to_linger();
        answered.await.unwrap_or_else(|_| {
            let (range, reason) =
                (self.group.range(), "the outcome of its Raft proposal was lost".into());
            Err(RangeError::OutcomeUnknown { range, reason })
        })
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

/// Locks that are free once an entry is applied.
pub(crate) enum Frees {
    Nothing,
    All(TxnId),
    Keys(TxnId, Vec<Key>),
    /// All that it holds there.
    Within(TxnId, Span),
}

impl Frees {
    fn free(&self, locks: &mut LockTable) {
        match self {
            Frees::Nothing => {}
            Frees::All(txn) => locks.release(*txn),
            Frees::Keys(txn, keys) => locks.release_keys(*txn, keys),
            Frees::Within(txn, span) => locks.release_within(*txn, span),
        }
    }
}

/// What follows a proposal, whoever still listens.
struct Aftermath {
    evaluator: Arc<Evaluator>,
    gate: Arc<crate::state::gate::Gate>,
    group: Arc<dyn crate::Group>,
    term: u64,
    flight: Arc<Flight>,
    keys: Vec<Key>,
    intents: Vec<(Key, Intents)>,
    frees: Frees,
    decides: Option<Box<Decides>>,
    elsewhere: Elsewhere,
    answer: Option<oneshot::Sender<Result<(), RangeError>>>,
}

/// What is prewritten on some keys, and what became of a large transaction.
type Found = (Vec<(Key, Intents)>, Option<(TxnId, Hidden)>);

impl Aftermath {
    fn settle(mut self, landing: Landing) {
        if !matches!(landing, Landing::Applied) {
            let _ = self.flight.applied.set(false); // Nobody else does.
        }
        let decides = self.decides.take();
        match landing {
            Landing::Applied => {
                let intents = std::mem::take(&mut self.intents);
                self.land(intents, decides.map(|d| (d.txn, d.after)));
                self.frees.free(&mut self.evaluator.locks.lock());
                self.tell(Ok(()));
            }
            Landing::Stale => {
                self.land(Vec::new(), decides.map(|d| (d.txn, d.before)));
                let actual = Some((*self.group.descriptor()).clone());
                self.tell(Err(RangeError::WrongRange { actual }));
            }
            Landing::NotProposed(error) => {
                self.land(Vec::new(), decides.map(|d| (d.txn, d.before)));
                self.tell(Err(error.into()));
            }
            Landing::Unknown(error) => {
                self.tell(Err(error.into()));
                tokio::spawn(self.land_when_certain(decides.map(|decides| decides.txn)));
            }
        }
    }

    /// `intents`: what is prewritten now. `decided`: a large transaction.
    fn land(&mut self, intents: Vec<(Key, Intents)>, decided: Option<(TxnId, Hidden)>) {
        std::mem::take(&mut self.elsewhere).land();
        let mut state = self.gate.state.lock();
        if state.flights_of == self.term {
            if let Some((txn, hidden)) = decided {
                state.set_hidden(txn, hidden);
            }
            intents.into_iter().for_each(|(key, intents)| state.intents.set(key, intents));
        }
        // False if nobody knew for a while: what was evaluated on top of it has given up.
        self.flight.applied.get_or_init(|| true);
        state.flights.land(&self.flight, self.keys.iter());
    }

    /// A proposal without an answer stays in flight until a later entry of the same term is applied:
    /// then it was applied too, or never will be. A loss of leadership clears it by itself, though not what it has
    /// in other ranges: there it stays until any later entry is applied. `decided`: as in `land`, if it decides one.
    async fn land_when_certain(mut self, decided: Option<TxnId>) {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let is_lost = self.gate.state.lock().flights_of != self.term;
            if self.group.is_stopped() || (is_lost && self.elsewhere.is_empty()) {
                return;
            }
            let generation = self.group.descriptor().generation;
            let term = if is_lost { 0 } else { self.term };
            let barrier = Command::write(self.group.range(), generation, term, Vec::new());
            if self.group.propose(barrier).await.is_ok_and(|applied| applied != Applied::StaleTerm)
            {
                match self.find_outcome(decided) {
                    Ok((intents, decided)) => return self.land(intents, decided),
                    Err(error) => {
                        tracing::error!(%error, "failed to read the outcome of a Raft entry")
                    }
                }
            }
        }
    }

    /// What `land` has to know, from the disk.
    fn find_outcome(&self, decided: Option<TxnId>) -> KvResult<Found> {
        let engine = &*self.evaluator.engine;
        let keys = self.intents.iter().map(|(key, _)| key);
        let intents = keys.map(|key| Ok((key.clone(), intents::on_disk(engine, key)?)));
        let intents = intents.collect::<KvResult<_>>()?;
        let Some(txn) = decided else { return Ok((intents, None)) };
        let found = hidden::load(engine, &self.group.descriptor().span.start)?.remove(&txn);
        Ok((intents, Some((txn, found.unwrap_or(Hidden::Open)))))
    }

    fn tell(&mut self, answer: Result<(), RangeError>) {
        if let Some(asked) = self.answer.take() {
            // Whoever asked may be gone.
            let _ = asked.send(answer);
        }
    }
}
