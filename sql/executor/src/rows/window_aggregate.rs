//! An aggregate over the frame of each row of a partition.
//!
//! Equal and growing frames are not computed anew, nor are moving ones if the order of rows cannot change the result.

use super::keys::values;
use super::paged_rows::PagedRows;
use super::sliding::Sliding;
use super::{CallShape, GroupState, shape_of};
use crate::execution::QueryContext;
use datum::Datum;
use expr::{EvalContext, Frame as Rows, FunctionKind, WindowInput};
use plan::AggregateCall;
use sql_base::memory::Kept;
use sql_error::SqlResult;
use std::sync::Arc;
use syntax::options::FrameExclude;

/// Frames with fewer rows are computed anew for each row.
const SLIDING_ROWS_MIN: usize = 16;

pub(super) struct FrameAggregate {
    shape: Arc<CallShape>,
    arguments: Arguments,
    exclude: FrameExclude,
    is_incremental: bool,
    can_slide: bool,
    /// The state of the rows `fed`.
    state: CountedState,
    fed: Rows,
    /// Takes over from the first large frame whose start has moved.
    sliding: Option<Sliding>,
    /// The previous frame and its result, if an equal frame has the same result.
    last: Option<(Rows, Datum)>,
}

impl FrameAggregate {
    pub fn new(
        call: &AggregateCall,
        exclude: FrameExclude,
        partition: &mut PagedRows,
        context: &QueryContext,
    ) -> SqlResult<Self> {
        let shape = shape_of(call);
        let is_incremental =
            exclude == FrameExclude::NoOthers && !call.distinct && call.order.is_empty();
        let takes_any_order = matches!(&call.function.def.kind, FunctionKind::Aggregate(def) if def.order_insensitive);
        Ok(Self {
            arguments: Arguments::new(call, partition, context)?,
            exclude,
            is_incremental,
            can_slide: is_incremental && takes_any_order,
            state: CountedState::new(&shape)?,
            fed: Rows::default(),
            sliding: None,
            last: None,
            shape,
        })
    }

    pub fn over(
        &mut self,
        frame: Rows,
        input: &WindowInput,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Datum> {
        if let Some((_, result)) = self.last.as_ref().filter(|(last, _)| *last == frame) {
            return Ok(result.clone());
        }
        let is_moving =
            frame.start != self.fed.start && frame.end - frame.start >= SLIDING_ROWS_MIN;
        if is_moving && self.can_slide && self.sliding.is_none() {
            self.sliding = Some(Sliding::new(&self.shape)?);
        }
        let result = match &mut self.sliding {
            Some(sliding) => {
                let arguments = &mut self.arguments;
                let feed = |member: usize, state: &mut GroupState| -> SqlResult<()> {
                    if let Some(values) = arguments.get(member, eval)? {
                        state.update(values, eval)?;
                    }
                    Ok(())
                };
                sliding.over(frame, feed, eval)?
            }
            None => self.accumulate(frame, input, eval)?,
        };
        if self.is_incremental {
            self.last = Some((frame, result.clone()));
        }
        Ok(result)
    }

    fn accumulate(
        &mut self,
        frame: Rows,
        input: &WindowInput,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Datum> {
        if !self.is_incremental || frame.start != self.fed.start || frame.end < self.fed.end {
            self.state = CountedState::new(&self.shape)?;
            self.fed = Rows { start: frame.start, end: frame.start };
        }
        eval.charge(frame.end - self.fed.end)?;
        let peers = input.peers.start..input.peers.end;
        for member in self.fed.end..frame.end {
            let is_excluded = match self.exclude {
                FrameExclude::NoOthers => false,
                FrameExclude::CurrentRow => member == input.position,
                FrameExclude::Group => peers.contains(&member),
                FrameExclude::Ties => peers.contains(&member) && member != input.position,
            };
            if !is_excluded && let Some(values) = self.arguments.get(member, eval)? {
                self.state.update(values, eval)?;
            }
        }
        self.fed.end = frame.end;
        self.state.finish(eval)
    }
}

/// The aggregate's input for each row of the partition, evaluated once.
struct Arguments {
    rows: PagedRows,
    /// A row that FILTER rejects is stored with another number of values.
    width: usize,
}

impl Arguments {
    fn new(
        call: &AggregateCall,
        partition: &mut PagedRows,
        context: &QueryContext,
    ) -> SqlResult<Self> {
        let (eval, width) = (context.eval.borrow(), call.args.len() + call.order.len());
        // They are read at both edges of the frame.
        let mut rows = PagedRows::new(2);
        for position in 0..partition.len() {
            let row = partition.get(position, &eval)?;
            let all = call.args.iter().chain(call.order.iter().map(|key| &key.expr));
            let stored = match &call.filter {
                Some(filter) if !filter.holds(row, &eval)? => {
                    vec![Datum::Null; usize::from(width == 0)]
                }
                _ => values(all, row, context)?,
            };
            rows.push(stored, &eval)?;
        }
        Ok(Self { rows, width })
    }

    /// `None` if FILTER rejects the row.
    fn get(&mut self, position: usize, eval: &EvalContext<'_>) -> SqlResult<Option<&[Datum]>> {
        let values = self.rows.get(position, eval)?;
        Ok((values.len() == self.width).then_some(values))
    }
}

/// An aggregate's state, counted against `query_memory`. That of `array_agg`, say, grows with its rows and cannot spill.
pub(super) struct CountedState {
    state: GroupState,
    kept: Kept,
}

impl CountedState {
    pub fn new(shape: &Arc<CallShape>) -> SqlResult<Self> {
        Ok(Self { state: GroupState::new(shape)?, kept: Kept::new() })
    }

    /// # Errors
    /// 53200, and those of the aggregate.
    pub fn update(&mut self, values: &[Datum], eval: &EvalContext<'_>) -> SqlResult<()> {
        self.state.update(values, eval)?;
        let bytes = self.state.size_bytes();
        if bytes > self.kept.counted() {
            // The margin spares most rows a visit to the shared pool.
            self.kept.resize(bytes + bytes / 8)?;
        }
        Ok(())
    }

    pub fn finish(&mut self, eval: &EvalContext<'_>) -> SqlResult<Datum> {
        self.state.finish(eval)
    }
}
