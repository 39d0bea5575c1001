//! The window operator. Its input is sorted by the partition and the order that all of its calls share.
//!
//! It holds one partition at a time, and then gives its rows out in batches. If every call needs only the rows up to the
//! current one, as `row_number`, the ranks and running aggregates do, it holds at most the current row's peers. Either
//! way, rows that do not fit in memory go to a temporary file.

use super::keys::{self, compare_keys, values};
use super::paged_rows::PagedRows;
use super::shape_of;
use super::window::{Evaluator, builtin};
use super::window_aggregate::CountedState;
use super::window_frames::PeerGroups;
use crate::execution::{BATCH_ROWS, Batch, Input, Operator, QueryContext};
use async_trait::async_trait;
use datum::Datum;
use expr::WindowFunction as Builtin;
use plan::{AggregateCall, FrameBound, WindowCall, WindowFunction};
use sql_base::Row;
use sql_base::memory::{Computed, batch_bytes_max, row_bytes};
use sql_error::SqlResult;
use std::collections::VecDeque;
use std::sync::Arc;
use syntax::options::{FrameExclude, FrameMode};

pub(super) struct Window {
    input: Input,
    calls: Arc<[WindowCall]>,
    /// Whether all calls are running ones, and whether one of those takes in the current row's later peers.
    is_running: bool,
    needs_peers: bool,
    /// The rest of the input's last batch.
    arrivals: VecDeque<Arrival>,
    /// The partition key and the order keys of the last row that arrived.
    last: Option<(Vec<u8>, Vec<Datum>)>,
    /// The rows whose results depend on each other.
    held: PagedRows,
    /// Once `held` is complete: the next of its rows to give out.
    next_position: Option<usize>,
    /// Used if all calls are running ones.
    progress: Progress,
    /// Used otherwise.
    groups: PeerGroups,
    evaluators: Vec<Evaluator>,
    is_input_done: bool,
}

struct Arrival {
    row: Row,
    starts_partition: bool,
    /// If the row starts a peer group: its first order key, or NULL without ORDER BY.
    new_key: Option<Datum>,
}

#[async_trait]
impl Operator for Window {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if self.next_position.is_none() && self.arrivals.is_empty() {
            if self.is_input_done {
                return Ok(None);
            }
            // A row's results are known only when a later one has come; a large partition is read in ever larger steps.
            let wanted = wanted.saturating_add(1).max(self.held.len());
            match self.input.next(context, wanted).await? {
                Some(rows) => rows.into_iter().try_for_each(|row| self.receive(row, context))?,
                None => {
                    self.is_input_done = true;
                    self.begin_results(context)?;
                }
            }
        }
        self.advance(context).map(Some)
    }
}

impl Window {
    pub fn new(input: Input, calls: &Arc<[WindowCall]>) -> Self {
        let takes_peers = |call: &WindowCall| {
            matches!(call.function, WindowFunction::Aggregate(_))
                && call.frame.mode != FrameMode::Rows
        };
        Self {
            input,
            calls: calls.clone(),
            is_running: calls.iter().all(is_running),
            needs_peers: calls.iter().any(takes_peers),
            arrivals: VecDeque::new(),
            last: None,
            held: PagedRows::new(1),
            next_position: None,
            progress: Progress::default(),
            groups: PeerGroups::new(calls),
            evaluators: Vec::new(),
            is_input_done: false,
        }
    }

    fn receive(&mut self, row: Row, context: &QueryContext) -> SqlResult<()> {
        let (window, mut partition) = (&self.calls[0], Vec::new());
        keys::of_exprs(&window.partition, &row, &context.eval.borrow(), &mut partition)?;
        let keys = values(window.order.iter().map(|key| &key.expr), &row, context)?;
        let before = self.last.as_ref().filter(|(last, _)| *last == partition);
        let starts_partition = before.is_none();
        let starts_peers =
            before.is_none_or(|(_, last)| compare_keys(&window.order, last, &keys).is_ne());
        let new_key = starts_peers.then(|| keys.first().cloned().unwrap_or_default());
        if starts_peers {
            self.last = Some((partition, keys));
        }
        self.arrivals.push_back(Arrival { row, starts_partition, new_key });
        Ok(())
    }

    /// Works until a batch is full or more input is needed.
    fn advance(&mut self, context: &QueryContext) -> SqlResult<Vec<Row>> {
        let (mut batch, mut bytes, mut computed) = (Vec::new(), 0, Computed::default());
        let bytes_max = batch_bytes_max();
        while batch.len() < BATCH_ROWS && bytes < bytes_max {
            if let Some(position) = self.next_position {
                let row = self.give_out(position, context)?;
                let size = row_bytes(&row);
                context.eval.borrow().charge(size)?;
                computed.bytes(size)?;
                bytes += size;
                batch.push(row);
            } else if self.arrivals.front().is_some_and(|next| self.is_complete_before(next)) {
                self.begin_results(context)?;
            } else if let Some(arrival) = self.arrivals.pop_front() {
                self.hold(arrival, context)?;
            } else {
                break;
            }
        }
        Ok(batch)
    }

    /// Whether rows are held, and their results depend neither on `next` nor on later rows.
    fn is_complete_before(&self, next: &Arrival) -> bool {
        let ends_running = self.is_running && (next.new_key.is_some() || !self.needs_peers);
        !self.held.is_empty() && (next.starts_partition || ends_running)
    }

    fn hold(&mut self, arrival: Arrival, context: &QueryContext) -> SqlResult<()> {
        let eval = context.eval.borrow();
        if self.is_running {
            self.progress.enter(&arrival);
        } else {
            self.groups.push(arrival.new_key, &eval)?;
        }
        self.held.push(arrival.row, &eval)
    }

    fn begin_results(&mut self, context: &QueryContext) -> SqlResult<()> {
        if self.held.is_empty() {
            return Ok(());
        }
        if self.is_running {
            self.progress.feed_peers(&self.calls, &mut self.held, context)?;
        } else {
            for call in self.calls.iter() {
                self.evaluators.push(Evaluator::new(call, &mut self.held, context)?);
            }
        }
        self.next_position = Some(0);
        Ok(())
    }

    /// A held row, with its results appended.
    fn give_out(&mut self, position: usize, context: &QueryContext) -> SqlResult<Row> {
        let eval = context.eval.borrow();
        let mut row = self.held.take(position, &eval)?;
        let width = row.len();
        if self.is_running {
            self.progress.rows += 1;
            for (number, call) in self.calls.iter().enumerate() {
                let result = self.progress.result(number, call, &row[..width], context)?;
                row.push(result);
            }
        } else {
            let input = self.groups.locate(position, &eval)?;
            for (evaluator, call) in self.evaluators.iter_mut().zip(self.calls.iter()) {
                let result =
                    evaluator.result(call, &row[..width], &input, &mut self.groups, &eval)?;
                row.push(result);
            }
        }
        self.next_position = Some(position + 1).filter(|next| *next < self.held.len());
        if self.next_position.is_none() {
            self.held.clear();
            self.groups.clear();
            self.evaluators.clear();
        }
        Ok(row)
    }
}

/// Of running calls, within the current partition.
#[derive(Default)]
struct Progress {
    /// How many have been given out.
    rows: i64,
    rank: i64,
    dense_rank: i64,
    /// By call.
    aggregates: Vec<RunningAggregate>,
}

impl Progress {
    fn enter(&mut self, arrival: &Arrival) {
        if arrival.starts_partition {
            *self = Self::default();
        }
        if arrival.new_key.is_some() {
            self.rank = self.rows + 1;
            self.dense_rank += 1;
        }
    }

    /// Computes the aggregates whose frames end with the last of `peers`.
    fn feed_peers(
        &mut self,
        calls: &[WindowCall],
        peers: &mut PagedRows,
        context: &QueryContext,
    ) -> SqlResult<()> {
        let eval = context.eval.borrow();
        self.aggregates.resize_with(calls.len(), RunningAggregate::default);
        for (running, call) in self.aggregates.iter_mut().zip(calls) {
            if let WindowFunction::Aggregate(aggregate) = &call.function
                && call.frame.mode != FrameMode::Rows
            {
                let state = running.state(aggregate)?;
                for position in 0..peers.len() {
                    feed(state, aggregate, peers.get(position, &eval)?, context)?;
                }
                running.peers_result = state.finish(&eval)?;
            }
        }
        Ok(())
    }

    fn result(
        &mut self,
        number: usize,
        call: &WindowCall,
        row: &[Datum],
        context: &QueryContext,
    ) -> SqlResult<Datum> {
        let WindowFunction::Aggregate(aggregate) = &call.function else {
            return Ok(Datum::Int8(match builtin(call) {
                Some(Builtin::Rank) => self.rank,
                Some(Builtin::DenseRank) => self.dense_rank,
                _ => self.rows,
            }));
        };
        let running = &mut self.aggregates[number];
        if call.frame.mode != FrameMode::Rows {
            return Ok(running.peers_result.clone());
        }
        let state = running.state(aggregate)?;
        feed(state, aggregate, row, context)?;
        state.finish(&context.eval.borrow())
    }
}

#[derive(Default)]
struct RunningAggregate {
    state: Option<CountedState>,
    /// The result of all held rows, unless the frame is in ROWS mode.
    peers_result: Datum,
}

impl RunningAggregate {
    fn state(&mut self, call: &AggregateCall) -> SqlResult<&mut CountedState> {
        let state = match self.state.take() {
            Some(state) => state,
            None => CountedState::new(&shape_of(call))?,
        };
        Ok(self.state.insert(state))
    }
}

fn feed(
    state: &mut CountedState,
    call: &AggregateCall,
    row: &[Datum],
    context: &QueryContext,
) -> SqlResult<()> {
    let eval = context.eval.borrow();
    if call.filter.as_ref().map_or(Ok(true), |filter| filter.holds(row, &eval))? {
        state.update(&values(&call.args, row, context)?, &eval)?;
    }
    Ok(())
}

/// Whether its result depends on no row after the current one's peers, and on no single earlier row.
fn is_running(call: &WindowCall) -> bool {
    let WindowFunction::Aggregate(aggregate) = &call.function else {
        return matches!(
            builtin(call),
            Some(Builtin::RowNumber | Builtin::Rank | Builtin::DenseRank)
        );
    };
    matches!(
        (&call.frame.start, &call.frame.end),
        (FrameBound::UnboundedPreceding, FrameBound::CurrentRow)
    ) && call.frame.exclude == FrameExclude::NoOthers
        && !aggregate.distinct
        && aggregate.order.is_empty()
}
