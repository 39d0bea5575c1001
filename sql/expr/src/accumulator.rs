//! The state of an aggregate for one group. DISTINCT, FILTER and ORDER BY are left to the executor, which feeds it the rows that
//! count, in the requested order.

use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use crate::work::{STEP, weight_of};
use datum::Datum;
use metering::ALLOWANCE;

/// The state of one aggregate for one group.
pub trait Accumulator: Send + Sync {
    /// One row's arguments; nulls included: the aggregate itself skips those it does not count.
    fn update(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> Result<()>;

    /// What has been accumulated, as plain values that can be written to a spill file.
    fn into_state(self: Box<Self>) -> Vec<Datum>;

    /// Adds the rows behind `state`, which [`into_state`](Self::into_state) of the same aggregate gave, as if they came
    /// after its own.
    fn merge(&mut self, state: Vec<Datum>) -> Result<()>;

    /// The result; the state may go on being fed afterwards.
    fn finish(&self, ctx: &EvalContext<'_>) -> EvalResult;

    /// For memory accounting.
    fn size_bytes(&self) -> usize {
        64
    }
}

/// What executors call: the same under a [guard](crate::work).
impl dyn Accumulator {
    pub fn add_row(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> Result<()> {
        match weight_of(args) {
            0 => ctx.charge(STEP).and_then(|()| self.update(args, ctx)),
            weight => ctx.guarded(weight, ALLOWANCE, || self.update(args, ctx)),
        }
    }

    pub fn result(&self, ctx: &EvalContext<'_>) -> EvalResult {
        ctx.guarded(self.size_bytes(), ALLOWANCE, || self.finish(ctx))
    }
}
