//! An aggregate over a frame that moves forward, in constant time for each row, on average.
//!
//! ```text
//! rows    a b c │ d e       the frame is the front and the back
//! front   abc bc c          the state of each of its suffixes; a row leaves by dropping one
//! back            de        one state; a row enters by updating it
//! ```
//!
//! When the front is used up, the back's rows become the front. No row is ever subtracted, so this also serves `min` and `max`.
//! The front has a state for each row of the frame, so it may spill. It is then read backward, page by page.

use super::paged_rows::PagedRows;
use super::{CallShape, GroupState};
use datum::Datum;
use expr::work::STEP;
use expr::{EvalContext, Frame};
use sql_error::SqlResult;
use std::sync::Arc;

pub(super) struct Sliding {
    shape: Arc<CallShape>,
    /// The states of ever longer suffixes. Only the first `front_rows` are still within the frame.
    front: PagedRows,
    front_rows: usize,
    back: Vec<Datum>,
    /// The rows of the back.
    behind: Frame,
}

impl Sliding {
    pub fn new(shape: &Arc<CallShape>) -> SqlResult<Self> {
        Ok(Self {
            shape: shape.clone(),
            front: PagedRows::new(1),
            front_rows: 0,
            back: GroupState::new(shape)?.into_state(),
            behind: Frame::default(),
        })
    }

    /// Is fast if neither edge of `frame` lies before that of the last one. `feed` adds a row of the partition to a state.
    pub fn over(
        &mut self,
        frame: Frame,
        mut feed: impl FnMut(usize, &mut GroupState) -> SqlResult<()>,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Datum> {
        let first = self.behind.start - self.front_rows;
        if frame.start < first || frame.start > self.behind.start || frame.end < self.behind.end {
            self.restart(frame, &mut feed, eval)?;
        }
        self.front_rows = self.behind.start - frame.start;
        let mut back = GroupState::new(&self.shape)?;
        back.merge(std::mem::take(&mut self.back), eval)?;
        for row in self.behind.end..frame.end {
            feed(row, &mut back)?;
        }
        (self.back, self.behind.end) = (back.into_state(), frame.end);
        let mut all = GroupState::new(&self.shape)?;
        if let Some(longest) = self.front_rows.checked_sub(1) {
            all.merge(self.front.get(longest, eval)?.to_vec(), eval)?;
        }
        all.merge(self.back.clone(), eval)?;
        all.finish(eval)
    }

    /// Makes all rows of `frame` the front.
    fn restart(
        &mut self,
        frame: Frame,
        feed: &mut impl FnMut(usize, &mut GroupState) -> SqlResult<()>,
        eval: &EvalContext<'_>,
    ) -> SqlResult<()> {
        self.front.clear();
        for row in (frame.start..frame.end).rev() {
            eval.charge(STEP)?;
            let mut suffix = GroupState::new(&self.shape)?;
            feed(row, &mut suffix)?;
            if let Some(later) = self.front.len().checked_sub(1) {
                suffix.merge(self.front.get(later, eval)?.to_vec(), eval)?;
            }
            self.front.push(suffix.into_state(), eval)?;
        }
        self.back = GroupState::new(&self.shape)?.into_state();
        self.behind = Frame { start: frame.end, end: frame.end };
        Ok(())
    }
}
