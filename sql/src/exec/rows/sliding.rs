//! An aggregate over a frame that moves forward, in constant time for each row, on average.
//!
//! ```text
//! rows    a b c │ d e       the frame is the front and the back
//! front   abc bc c          the state of each of its suffixes; a row leaves by dropping one
//! back            de        one state; a row enters by updating it
//! ```
//!
//! When the front is used up, the back's rows become the front. No row is ever subtracted, so this also serves `min` and `max`.

use crate::error::SqlResult;
use crate::exec::relational::{CallShape, GroupState, Kept, row_bytes};
use datum::Datum;
use expr::{EvalContext, Frame};
use std::sync::Arc;

pub(super) struct Sliding<'a> {
    shape: &'a Arc<CallShape>,
    /// The arguments of each row of the partition, or `None` if it does not count.
    rows: &'a [Option<Vec<Datum>>],
    /// The state of the longest suffix is last.
    front: Vec<Vec<Datum>>,
    back: Vec<Datum>,
    /// The rows of the back.
    behind: Frame,
    kept: Kept,
}

impl<'a> Sliding<'a> {
    pub fn new(shape: &'a Arc<CallShape>, rows: &'a [Option<Vec<Datum>>]) -> SqlResult<Self> {
        let (back, behind) = (GroupState::new(shape)?.into_state(), Frame { start: 0, end: 0 });
        Ok(Self { shape, rows, front: Vec::new(), back, behind, kept: Kept::new() })
    }

    /// Is fast if neither edge of `frame` lies before that of the last one.
    pub fn over(&mut self, frame: Frame, eval: &EvalContext<'_>) -> SqlResult<Datum> {
        let first = self.behind.start - self.front.len();
        if frame.start < first || frame.start > self.behind.start || frame.end < self.behind.end {
            self.restart(frame, eval)?;
        }
        self.front.truncate(self.behind.start - frame.start);
        let mut back = GroupState::new(self.shape)?;
        back.merge(std::mem::take(&mut self.back), eval)?;
        for row in self.rows[self.behind.end..frame.end].iter().flatten() {
            back.update(row, eval)?;
        }
        (self.back, self.behind.end) = (back.into_state(), frame.end);
        let mut all = GroupState::new(self.shape)?;
        for state in self.front.last().into_iter().chain([&self.back]) {
            all.merge(state.clone(), eval)?;
        }
        Ok(all.finish(eval)?)
    }

    /// Makes all rows of `frame` the front.
    fn restart(&mut self, frame: Frame, eval: &EvalContext<'_>) -> SqlResult<()> {
        self.front.clear();
        self.kept.give_back();
        for row in self.rows[frame.start..frame.end].iter().rev() {
            let mut suffix = GroupState::new(self.shape)?;
            row.iter().try_for_each(|row| suffix.update(row, eval))?;
            self.front
                .last()
                .into_iter()
                .try_for_each(|later| suffix.merge(later.clone(), eval))?;
            let state = suffix.into_state();
            self.kept.bytes(row_bytes(&state))?;
            self.front.push(state);
        }
        self.back = GroupState::new(self.shape)?.into_state();
        self.behind = Frame { start: frame.end, end: frame.end };
        Ok(())
    }
}
