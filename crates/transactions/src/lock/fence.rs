//! Spans whose schema changes: nobody else writes there until that is decided.
//!
//! Schema changes raise fences only below cluster version 8, whose commits do not check their table locks. Cutoffs
//! (`fence/cutoff.rs`) are used at every version.
//!
//! A writer follows the schema that it was planned by. One that was planned before an index was made would
//! leave it without its row; the lock on the table does not hold it back on a node that is cut off.
//!
//! ```text
//! D  CREATE INDEX                                       W  INSERT, planned by the schema of before
//! Fence ─▶ nobody else commits in the table from now on      asks for locks: waits for D, without them
//!                                                            holds some already: is refused
//!       ─▶ what is in flight or prepared is waited for       committed before: D will read it
//! reads every row, writes its entry
//! COMMIT ─▶ draws S ─▶ who began before S is refused         begins again, and hears with its id that the
//!                                                            catalog has changed (oracle.rs)
//! ```
//!
//! S is drawn after the commit was noted at the oracle: W may have drawn its id above the commit's timestamp and
//! heard nothing, but not above S.
//!
//! What W has written ahead of its commit in the span (`bulk.rs`) is rolled back: D would not see it, and its commit
//! names no keys.
//!
//! `state/fences.rs` has the record of a fence.

mod cutoff;

use super::Locker;
use crate::record::Outcome;
use crate::request::{RangeError, RangeResponse, check_span};
use crate::state::fences::record_key;
use crate::state::gate::Admission;
use crate::state::intents::refuse;
use core_domain::blocking::spawn_blocking;
use core_domain::{Key, KvError, Span, Timestamp, TxnId};
use replication::{Applied, Command, EngineOp};
use std::collections::HashSet;
use storage::hidden::{decode_hidden, is_hidden};
use storage::{Cf, IterOptions, StorageError, keyspace};

impl Locker<'_> {
    /// From now on nobody but `txn` commits in `span`, until it is decided; and all that others have committed
    /// there is seen by who reads later.
    pub(crate) async fn fence(
        &self,
        txn: TxnId,
        primary: Key,
        span: Span,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            check_span(&admission.descriptor, &span)?;
            let start = &admission.descriptor.span.start;
            let (flight, ops) = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                let raised = state.fences.raise(txn, &primary, &span)?.op(start, txn);
                let void = state.fences.forget(self.fence_expiry());
                let void =
                    void.iter().map(|old| EngineOp::delete(Cf::Txn, record_key(start, *old)));
                (state.flights.touching(&span), void.chain([raised]).collect())
            };
            if let Some(flight) = flight {
                self.landed(&flight).await?;
                continue;
            }
            self.record(&admission, ops).await?;
            let (is_raised, mut undecided) = {
                let state = self.gate.state.lock();
                let mut undecided = state.prepared_before(Timestamp::MAX, start);
                undecided.extend(state.intents.before(&span, Timestamp::MAX));
                (state.serves(&admission) && state.fences.is_raised(txn, &span), undecided)
            };
            undecided.retain(|met| met.txn != txn);
            refuse(undecided)?;
            let ended = self.end_writers(txn, &span).await?;
            if is_raised && !ended && self.still(&admission).await? {
                return Ok(RangeResponse::Done);
            }
        }
    }

    /// `txn` has written nothing in `span`, and follows the schema of `schema_at` there.
    pub(crate) async fn pass_fences(
        &self,
        txn: TxnId,
        span: Span,
        schema_at: Timestamp,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            check_span(&admission.descriptor, &span)?;
            let mut state = self.gate.state.lock();
            if !state.serves(&admission) {
                continue;
            }
            state.fences.pass(txn, &span, schema_at);
            return Ok(RangeResponse::Done);
        }
    }

    /// Rolls back what other large transactions have written in `span` ahead of their commit; whether there was any.
    async fn end_writers(&self, txn: TxnId, span: &Span) -> Result<bool, RangeError> {
        let open: HashSet<TxnId> = {
            let state = self.gate.state.lock();
            state.open_transactions().filter(|other| *other != txn).collect()
        };
        self.end_among(open, txn, span).await
    }

    /// The same for the transactions in `open`.
    async fn end_among(
        &self,
        open: HashSet<TxnId>,
        txn: TxnId,
        span: &Span,
    ) -> Result<bool, RangeError> {
        if open.is_empty() {
            return Ok(false);
        }
        let (engine, here) = (self.node.engine.clone(), span.clone());
        let found = spawn_blocking(move || writers(&*engine, &here, open)).await;
        let found = found.map_err(|error| KvError::Internal(error.to_string()))??;
        for other in &found {
            tracing::info!(%txn, %other, "aborting a large transaction that blocks a schema change");
            self.end_open(*other).await?;
        }
        Ok(!found.is_empty())
    }

    /// `txn` is decided; nothing happens if it has no fence here.
    pub(crate) async fn settle_fence(
        &self,
        txn: TxnId,
        outcome: Outcome,
    ) -> Result<(), RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            let fence = {
                let state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                match state.fences.undecided(txn) {
                    Some(fence) => fence.clone(),
                    None => return Ok(()),
                }
            };
            let start = &admission.descriptor.span.start;
            let settled = match outcome {
                Outcome::Committed(at) => {
                    let drawn = self.node.source()?.draw().await?;
                    Some(fence.committed(drawn.max(at)))
                }
                Outcome::RolledBack => None,
            };
            let op = match &settled {
                Some(fence) => fence.op(start, txn),
                None => EngineOp::delete(Cf::Txn, record_key(start, txn)),
            };
            self.record(&admission, vec![op]).await?;
            let mut state = self.gate.state.lock();
            // After a merge the fence may have more spans.
            if !state.serves(&admission) {
                continue;
            }
            state.fences.set(txn, settled);
            return Ok(());
        }
    }

    async fn record(&self, admission: &Admission, ops: Vec<EngineOp>) -> Result<(), RangeError> {
        let generation = admission.descriptor.generation;
        let command = Command::write(self.group.range(), generation, admission.term, ops);
        match self.group.propose(command).await? {
            Applied::Ok => Ok(()),
            Applied::StaleGeneration { .. } | Applied::StaleTerm => {
                let actual = Some((*self.group.descriptor()).clone());
                Err(RangeError::WrongRange { actual })
            }
        }
    }
}

/// Those of `open` that have hidden versions in `span`.
fn writers(
    engine: &dyn storage::Engine,
    span: &Span,
    open: HashSet<TxnId>,
) -> Result<HashSet<TxnId>, StorageError> {
    let (lower, upper) = keyspace::span_bounds(span);
    let options = IterOptions { lower: Some(lower), upper, bulk: true, ..IterOptions::default() };
    let mut cursor = engine.iter(Cf::Data, options);
    let mut found = HashSet::new();
    cursor.seek_to_first();
    while cursor.valid() && found.len() < open.len() {
        if is_hidden(cursor.value()) {
            let (mark, _) = decode_hidden(cursor.value())?;
            found.extend(open.contains(&mark.start).then_some(mark.start));
        }
        cursor.next();
    }
    cursor.status()?;
    Ok(found)
}
