//! From an evaluation to an applied log entry.
//!
//! ```text
//! evaluate ─▶ Obstacle ─▶ wait for it, evaluate again
//!         └─▶ Evaluated ─▶ the range's pipeline ─▶ applied: update the leader state, free locks, reply
//! ```
//!
//! The last step runs whether or not the sender of the request still waits.

use super::RangeContext;
use crate::group::Group;
use crate::lock_table::LockTable;
use crate::node_state::NodeState;
use crate::propose::flight::Flight;
use crate::propose::pipeline::{Landing, Leaves, Submission};
use crate::record::Intents;
use crate::request::{RangeError, RangeResponse, check_keys};
use crate::state::gate::{Admission, Gate};
use crate::state::hidden::{self, Hidden};
use crate::state::intents;
use core_domain::{Key, KvResult, Span, Timestamp, TxnId};
use replication::{Applied, Command, EngineOp, Guest};
use std::sync::Arc;
use std::time::Duration;
use storage::HiddenPart;
use tokio::sync::oneshot;

/// What stops an evaluation.
pub(crate) enum Obstacle {
    /// Another entry on the same keys: wait for it, then look again.
    Flight(Arc<Flight>),
    /// The term ended, the range is split, or a scan has skipped keys that were written meanwhile: look again.
    Moved,
    /// `max_ts` is above everything that was drawn: draw, then look again.
    AheadOfOracle,
    /// An uncommitted version of a large transaction that is gone: roll that back, then look again.
    Abandoned(TxnId),
    Error(RangeError),
}

impl<E: Into<RangeError>> From<E> for Obstacle {
    fn from(error: E) -> Self {
        Obstacle::Error(error.into())
    }
}

/// What an evaluation leads to.
pub(crate) enum Step {
    Answer(RangeResponse),
    Propose(Evaluated, Frees, RangeResponse),
}

/// An entry that is evaluated and recorded, and now must be proposed.
pub(crate) struct Evaluated {
    pub flight: Arc<Flight>,
    /// The keys it is recorded on.
    pub keys: Vec<Key>,
    pub ops: Vec<EngineOp>,
    /// Of a large transaction. They are written before `ops`.
    pub versions: Option<Box<HiddenPart>>,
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
        Self { flight, keys, ops, versions: None, intents, decides, elsewhere, ground, leaves }
    }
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

/// What the leader remembers of a large transaction once an entry is applied, or never will be.
pub(crate) struct Decides {
    pub txn: TxnId,
    pub before: Hidden,
    pub after: Hidden,
}

/// What an entry writes in ranges whose logs do not have it.
#[derive(Default)]
pub(crate) struct Elsewhere {
    pub flights: Vec<(Arc<Gate>, Arc<Flight>, Vec<Key>)>,
    /// One for each range, that of the log included.
    pub guests: Vec<Guest>,
}

impl Elsewhere {
    pub fn is_empty(&self) -> bool {
        self.guests.is_empty()
    }

    /// The entry is applied, or never will be.
    pub fn land(self) {
        for (gate, flight, keys) in self.flights {
            gate.state.lock().flights.land(&flight, keys.iter());
        }
    }
}

impl RangeContext<'_> {
    /// Evaluates until nothing is in the way, then proposes if there is something to.
    pub(crate) async fn step(
        &self,
        keys: &[Key],
        evaluate: impl Fn(&Admission) -> Result<Step, Obstacle>,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            check_keys(&admission.descriptor, keys.iter())?;
            match evaluate(&admission) {
                Ok(Step::Answer(response)) => {
                    if self.still(&admission).await? {
                        return Ok(response);
                    }
                }
                Ok(Step::Propose(evaluated, frees, response)) => {
                    self.propose(&admission, evaluated, frees).await?;
                    return Ok(response);
                }
                Err(obstacle) => self.pass(obstacle).await?,
            }
        }
    }

    /// Waits for what is in the way of an evaluation, if it can be waited for.
    pub(crate) async fn pass(&self, obstacle: Obstacle) -> Result<(), RangeError> {
        match obstacle {
            Obstacle::Flight(flight) => self.landed(&flight).await?,
            Obstacle::Moved => {}
            Obstacle::AheadOfOracle => self.catch_up().await?,
            Obstacle::Abandoned(txn) => self.roll_back_abandoned(txn).await?,
            Obstacle::Error(error) => return Err(error),
        }
        Ok(())
    }

    /// Draws until the oracle has reached `max_ts`: a commit above a timestamp that was never
    /// drawn could be above the next reader's.
    async fn catch_up(&self) -> Result<(), RangeError> {
        let drawn = self.node.source()?.draw().await?;
        let mut state = self.gate.state.lock();
        if drawn >= state.max_ts {
            state.max_ts = drawn;
            state.undrawn = Timestamp::ZERO;
        }
        Ok(())
    }

    /// Proposes, and answers after the entry is applied and what it held is free.
    pub(crate) async fn propose(
        &self,
        admission: &Admission,
        evaluated: Evaluated,
        frees: Frees,
    ) -> Result<(), RangeError> {
        let (answer, answered) = oneshot::channel();
        let Evaluated {
            flight,
            keys,
            mut ops,
            versions,
            intents,
            decides,
            elsewhere,
            ground,
            leaves,
        } = evaluated;
        let descriptor = &admission.descriptor;
        debug_assert_eq!(
            keys.iter().find(|key| !descriptor.span.contains(key)),
            None,
            "rule 8: {} writes outside {descriptor:?}",
            flight.txn
        );
        ops.extend(intents.iter().map(|(key, intents)| intents.op(key)));
        let frees = match flight.lingers() {
            // Whoever takes the locks next finds the flight on the keys, and what it will write.
            true => {
                frees.free(&mut self.node.locks.lock());
                Frees::Nothing
            }
            false => frees,
        };
        let aftermath = Aftermath {
            node: self.node.clone(),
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
            versions,
            leaves,
            flight: flight.clone(),
            ground,
            span: telemetry::trace::Context::current(),
            done: Box::new(move |landing| aftermath.settle(landing)),
        };
        self.gate.pipeline.submit(self.group, &self.node.convoys, submission);
        flight.begins_to_linger();
        answered.await.unwrap_or_else(|_| {
            let (range, reason) =
                (self.group.range(), "the outcome of its Raft proposal was lost".into());
            Err(RangeError::OutcomeUnknown { range, reason })
        })
    }
}

/// What follows a proposal, whoever still listens.
struct Aftermath {
    node: Arc<NodeState>,
    gate: Arc<Gate>,
    group: Arc<dyn Group>,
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
                self.frees.free(&mut self.node.locks.lock());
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
        let engine = &*self.node.engine;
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
