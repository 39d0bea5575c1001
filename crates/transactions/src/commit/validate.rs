//! Validation: what a SERIALIZABLE transaction read has not changed until it commits, nor will
//! (protocol.md, rule 5).
//!
//! ```text
//! read ─────────────────────────── C          a version of another in (read, C]: 40001
//!   │   x=1            x=2?        │          an intent below C: finish it, or push it above C
//!   └── a, [d, g) ─────────────────┘          an entry in flight below C: wait for it
//! ```
//!
//! It is a read at C: `max_ts` is raised to C first, so that nothing can slip in below afterwards.
//! One range: C is fixed and the writes are latched, then the spans are looked at, then the entry
//! is proposed. Two validating commits wait for each other's entries only downwards in C, so never
//! in a circle.
//!
//! ```text
//! T1 validates at C1, meets T2's intent   ──PushTxn above C1──▶  T2's primary: noted, if undecided
//! T2: CommitPrimary at C2 ≤ C1            ◀── Pushed ─────────   redraw, validate again
//! ```
//!
//! Pushes are memory of the primary's leader. A new leader refuses every commit below the
//! timestamp with which it began: no push was ever granted above that.

use super::Committer;
use crate::context::proposal::Step;
use crate::propose::flight::Flight;
use crate::read::changes::find_change;
use crate::record::{WriteIntent, outcome_beside};
use crate::request::{RangeError, RangeResponse, ValidatedCommit, check_span};
use crate::state::gate::{Admission, Gate};
use crate::state::hidden::{View, fates};
use crate::state::intents::refuse;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvError, ReadSpan, Timestamp, TxnId, TxnStatus};
use std::sync::Arc;

/// A flight that no entry has followed yet: it lands if the evaluation ends before.
struct Latched<'a> {
    gate: &'a Gate,
    flight: Option<Arc<Flight>>,
    keys: Vec<Key>,
}

impl Drop for Latched<'_> {
    fn drop(&mut self) {
        if let Some(flight) = &self.flight {
            self.gate.state.lock().flights.land(flight, self.keys.iter());
        }
    }
}

impl Committer<'_> {
    pub(crate) async fn commit_validated(
        &self,
        commit: ValidatedCommit,
    ) -> Result<RangeResponse, RangeError> {
        let ValidatedCommit { txn, primary, floor, writes, locked, reads } = commit;
        self.commit(txn, primary, floor, writes, locked, Some(&reads)).await
    }

    /// Validates `reads` for a one-phase commit that has latched `keys` as `flight`. The latches stay only if it returns
    /// true. False: the admission did not last.
    pub(super) async fn validate_latched(
        &self,
        admission: &Admission,
        flight: Arc<Flight>,
        keys: Vec<Key>,
        reads: &[ReadSpan],
    ) -> Result<bool, RangeError> {
        let (txn, commit) = (flight.txn, flight.min_commit);
        let mut latched = Latched { gate: self.gate, flight: Some(flight), keys };
        let is_valid = self.is_unchanged(admission, txn, commit, reads, &[]).await?;
        if is_valid {
            latched.flight = None;
        }
        Ok(is_valid)
    }

    pub(crate) async fn validate(
        &self,
        txn: TxnId,
        at: Timestamp,
        reads: &[ReadSpan],
        passed: &[TxnId],
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit().await?;
            for read in reads {
                check_span(&admission.descriptor, &read.span)?;
            }
            if self.is_unchanged(&admission, txn, at, reads, passed).await? {
                return Ok(RangeResponse::Done);
            }
        }
    }

    /// False if the admission did not last.
    async fn is_unchanged(
        &self,
        admission: &Admission,
        txn: TxnId,
        at: Timestamp,
        reads: &[ReadSpan],
        passed: &[TxnId],
    ) -> Result<bool, RangeError> {
        loop {
            let looked = {
                let mut state = self.gate.state.lock();
                if !state.serves(admission) {
                    return Ok(false);
                }
                state.fences.refuse_abandoned(reads)?;
                if !is_planted(PlantedBug::ValidationRaisesNothing) {
                    state.raise(at);
                }
                let against = |read: &ReadSpan| state.flights.against(&read.span, at, txn).cloned();
                let waits = !is_planted(PlantedBug::ValidationSkipsFlights);
                match reads.iter().find_map(against).filter(|_| waits) {
                    Some(flight) => Err(flight),
                    None => {
                        let in_the_way = |write: &WriteIntent| {
                            write.txn != txn
                                && write.min_commit <= at
                                && !passed.contains(&write.txn)
                        };
                        let met = reads
                            .iter()
                            .flat_map(|read| state.intents.writes_in(&read.span, in_the_way))
                            .collect();
                        Ok((met, state.view(None)))
                    }
                }
            };
            let flight = match looked {
                Err(flight) => Some(flight),
                Ok((met, view)) => {
                    let flight = self.look_at_reads(txn, at, reads, passed, &view)?;
                    if flight.is_none() {
                        refuse(met)?;
                    }
                    flight
                }
            };
            match flight {
                Some(flight) => self.landed(&flight).await?,
                None => return self.still(admission).await,
            }
        }
    }

    /// What has to land first, if anything.
    fn look_at_reads(
        &self,
        txn: TxnId,
        at: Timestamp,
        reads: &[ReadSpan],
        passed: &[TxnId],
        view: &View,
    ) -> Result<Option<Arc<Flight>>, RangeError> {
        let snapshot = self.engine().snapshot();
        let reading = view.reading(at).map(|reading| reading.passing(passed));
        for read in reads {
            if let Some((key, other)) = find_change(&*snapshot, read, at, txn, fates(&reading))? {
                return Err(KvError::Conflict { key, other }.into());
            }
            if let Some(reading) = &reading
                && let Some(flight) = reading.check(&read.span.start)?
            {
                return Ok(Some(flight));
            }
            // What was written and deleted after it was read may be gone.
            self.refuse_old(read.since)?;
        }
        Ok(None)
    }

    pub(crate) async fn push_txn(
        &self,
        txn: TxnId,
        primary: Key,
        seen: Timestamp,
        now: Timestamp,
        above: Timestamp,
    ) -> Result<RangeResponse, RangeError> {
        let keys = [primary];
        self.step(&keys, |admission| {
            let mut state = self.gate.state.lock();
            state.check_latches(admission, keys.iter())?;
            if let Some(outcome) = outcome_beside(self.engine(), &keys[0], txn)? {
                return Ok(Step::Answer(RangeResponse::Status(outcome.into())));
            }
            if !self.may_go_on(state.since, txn, seen, now) {
                drop(state);
                return self.decide_abandoned(admission, txn, &keys[0]);
            }
            let on_primary = state.intents.write_on(&keys[0]);
            if on_primary.is_some_and(|own| own.txn == txn && own.secondaries.is_some()) {
                // Its timestamp is given by its prewrites.
                return Ok(Step::Answer(RangeResponse::Status(TxnStatus::InProgress)));
            }
            state.pushes.push(txn, above);
            Ok(Step::Answer(RangeResponse::Pushed { above }))
        })
        .await
    }
}
