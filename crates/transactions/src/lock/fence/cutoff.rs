//! A cutoff is a fence that is decided from the start, so no transaction waits at it.
//!
//! An online index build commits a new index state without stopping writers, waits for the transactions that it can
//! reach, and then cuts off the rest:
//!
//! ```text
//! id below the cutoff, not exempt    has committed            later reads see it
//!                                    is committing            the cutoff waits for the outcome
//!                                    has uncommitted versions rolled back
//!                                    anything else            its locks and its commit are refused
//! any other transaction              not affected
//! ```
//!
//! The record is filed under the cutoff's timestamp, and is the same in every range.

use crate::lock::Locker;
use crate::request::{RangeError, RangeResponse, check_span};
use crate::state::fences::{Fence, record_key};
use crate::state::intents::refuse;
use core_domain::{Cutoff, Span, Timestamp, TxnId};
use replication::EngineOp;
use storage::Cf;

impl Locker<'_> {
    /// `span` is the part of one of the cutoff's spans that lies in this range.
    ///
    /// # Errors
    /// `Intents` of older transactions, which the caller resolves before it asks again.
    pub(crate) async fn cut_off(
        &self,
        cutoff: &Cutoff,
        span: Span,
    ) -> Result<RangeResponse, RangeError> {
        let id = TxnId(cutoff.before.0);
        let is_refused =
            |txn: TxnId| Timestamp(txn.0) < cutoff.before && !cutoff.exempt.contains(&txn);
        let fence = Fence::of_cutoff(cutoff);
        loop {
            let admission = self.admit_effects().await?;
            check_span(&admission.descriptor, &span)?;
            let start = &admission.descriptor.span.start;
            let ops = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                let void = state.fences.forget(self.fence_expiry());
                state.fences.set(id, Some(fence.clone()));
                let void =
                    void.iter().map(|old| EngineOp::delete(Cf::Txn, record_key(start, *old)));
                void.chain([fence.op(start, id)]).collect()
            };
            self.record(&admission, ops).await?;
            // In one look, so that a transaction cannot slip from one stage to the next unseen.
            let (flight, undecided, open) = {
                let state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                let mut undecided = state.prepared_before(cutoff.before, start);
                undecided.extend(state.intents.before(&span, cutoff.before));
                let open = state.open_transactions().filter(|txn| is_refused(*txn)).collect();
                (state.flights.of_any(is_refused), undecided, open)
            };
            if let Some(flight) = flight {
                self.landed(&flight).await?;
                continue;
            }
            refuse(undecided)?;
            if !self.end_among(open, id, &span).await? && self.still(&admission).await? {
                return Ok(RangeResponse::Done);
            }
        }
    }
}
