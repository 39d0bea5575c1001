//! Changes the record of a large transaction (`state/hidden.rs`). Its own commit does that, and so does a lock request or
//! a schema fence that rolls it back.

use super::RangeContext;
use super::proposal::{Decides, Evaluated, Frees, Obstacle};
use crate::propose::flight::Flight;
use crate::request::{RangeError, RangeResponse, check_keys};
use crate::state::gate::{Admission, GateState};
use crate::state::hidden::Hidden;
use core_domain::{Generation, Key, Timestamp, TxnId};
use replication::EngineOp;

impl RangeContext<'_> {
    /// Rolls back what `txn` has written here, unless it has begun to commit.
    pub(crate) async fn end_open(&self, txn: TxnId) -> Result<(), RangeError> {
        let is_open = std::sync::atomic::AtomicBool::new(false);
        self.decision(txn, None, |state, start| {
            let is_still = matches!(state.hidden_of(txn), Some(Hidden::Open));
            is_open.store(is_still, std::sync::atomic::Ordering::Relaxed);
            if !is_still {
                return Ok(Decision::Was(Timestamp::MAX));
            }
            let (before, after) = (Hidden::Open, Hidden::RolledBack);
            let ops = vec![after.op(start, txn)];
            Ok(Decision::Propose { at: Timestamp::MAX, ops, before, after })
        })
        .await?;
        if is_open.into_inner() {
            let descriptor = self.group.descriptor();
            self.sweep_in_background(txn, vec![descriptor.span.clone()], descriptor.generation);
        }
        Ok(())
    }

    pub(crate) async fn decision(
        &self,
        txn: TxnId,
        generation: Option<Generation>,
        decide: impl Fn(&mut GateState, &Key) -> Result<Decision, Obstacle>,
    ) -> Result<Decided, RangeError> {
        self.step_decision(txn, &[], generation, decide).await
    }

    /// Writes the record that `decide` wants, once nothing of the transaction is in flight.
    pub(crate) async fn step_decision(
        &self,
        txn: TxnId,
        keys: &[Key],
        generation: Option<Generation>,
        decide: impl Fn(&mut GateState, &Key) -> Result<Decision, Obstacle>,
    ) -> Result<Decided, RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            let descriptor = &admission.descriptor;
            check_keys(descriptor, keys.iter())?;
            if generation.is_some_and(|known| known != descriptor.generation) {
                // What was asked for may be about more than this range has now.
                return Err(RangeError::WrongRange { actual: Some((**descriptor).clone()) });
            }
            let start = &descriptor.span.start;
            match self.evaluate_decision(&admission, txn, keys, |state| decide(state, start)) {
                Ok(Evaluation::Known(decided)) => {
                    if self.still(&admission).await? {
                        return Ok(decided);
                    }
                }
                Ok(Evaluation::Propose(evaluated, frees)) => {
                    let at = evaluated.flight.min_commit;
                    self.propose(&admission, evaluated, frees).await?;
                    return Ok(Decided::At(at));
                }
                Err(obstacle) => self.pass(obstacle).await?,
            }
        }
    }

    fn evaluate_decision(
        &self,
        admission: &Admission,
        txn: TxnId,
        keys: &[Key],
        decide: impl Fn(&mut GateState) -> Result<Decision, Obstacle>,
    ) -> Result<Evaluation, Obstacle> {
        let mut state = self.gate.state.lock();
        state.check_admission(admission)?;
        let flights = &state.flights;
        let own = flights.deciding(txn).or_else(|| flights.many_of(txn));
        if let Some(flight) = own.or_else(|| state.latched(keys.iter())) {
            return Err(Obstacle::Flight(flight));
        }
        match decide(&mut state)? {
            Decision::Was(at) => Ok(Evaluation::Known(Decided::At(at))),
            Decision::Pushed(above) => Ok(Evaluation::Known(Decided::Pushed(above))),
            Decision::Propose { at, ops, before, after } => {
                let current = state.hidden_of(txn);
                assert!(
                    current.is_none_or(Hidden::is_undecided),
                    "rule 4: the outcome of {txn} would change to {after:?} from {current:?}"
                );
                let flight = Flight::new(txn, at);
                if let Hidden::Committed(_) = after {
                    state.set_hidden(txn, Hidden::Committing(flight.clone()));
                }
                let keys = keys.to_vec();
                state.flights.take_off(&flight, keys.iter());
                state.flights.take_off_decision(&flight);
                let frees = match after.is_undecided() {
                    true => Frees::Nothing,
                    false => Frees::All(txn),
                };
                let decides = Some(Box::new(Decides { txn, before, after }));
                let evaluated = Evaluated { decides, ..Evaluated::new(flight, keys, ops) };
                Ok(Evaluation::Propose(evaluated, frees))
            }
        }
    }
}

/// What a leader answers about a transaction.
#[derive(Clone, Copy)]
pub(crate) enum Decided {
    At(Timestamp),
    Pushed(Timestamp),
}

impl Decided {
    pub(crate) fn answer(self, at: impl FnOnce(Timestamp) -> RangeResponse) -> RangeResponse {
        match self {
            Decided::At(timestamp) => at(timestamp),
            Decided::Pushed(above) => RangeResponse::Pushed { above },
        }
    }
}

enum Evaluation {
    Known(Decided),
    Propose(Evaluated, Frees),
}

pub(crate) enum Decision {
    Was(Timestamp),
    /// It must commit above this.
    Pushed(Timestamp),
    Propose {
        at: Timestamp,
        ops: Vec<EngineOp>,
        before: Hidden,
        after: Hidden,
    },
}
