//! The window operator. Its input is sorted by the partition and the order that all of its calls share.
//!
//! It holds one partition at a time. If every call needs only the rows up to the current one, as `row_number`, the ranks
//! and running aggregates do, it holds at most the current row's peers.

use super::context::QueryContext;
use super::keys::{self, compare_keys, values};
use super::operator::{Batch, Input, Operator};
use super::window::{Member, evaluate};
use crate::error::SqlResult;
use crate::exec::outcome::Row;
use crate::exec::relational::{Computed, GroupState, Kept, row_bytes, shape_of};
use async_trait::async_trait;
use datum::Datum;
use expr::{FunctionKind, WindowFunction as Builtin};
use planner::plan::{
    AggregateCall, FrameBound, FrameExclude, FrameMode, WindowCall, WindowFunction,
};
use std::sync::Arc;

pub(super) struct Window {
    input: Input,
    calls: Arc<[WindowCall]>,
    /// Whether all calls are running ones, and whether one of those takes in the current row's later peers.
    is_running: bool,
    needs_peers: bool,
    /// The rows that have no results yet, and their order keys.
    rows: Vec<Row>,
    members: Vec<Member>,
    kept: Kept,
    /// The partition key and the order keys of the last row.
    last: Option<(Vec<u8>, Vec<Datum>)>,
    progress: Progress,
    is_done: bool,
}

/// Of running calls, within the current partition.
#[derive(Default)]
struct Progress {
    rows: i64,
    rank: i64,
    dense_rank: i64,
    /// By call.
    aggregates: Vec<Option<GroupState>>,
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
            rows: Vec::new(),
            members: Vec::new(),
            kept: Kept::new(),
            last: None,
            progress: Progress::default(),
            is_done: false,
        }
    }

    fn add(&mut self, row: Row, out: &mut Output, context: &QueryContext) -> SqlResult<()> {
        let (window, mut partition) = (&self.calls[0], Vec::new());
        keys::of_exprs(&window.partition, &row, &context.eval.borrow(), &mut partition)?;
        let keys = values(window.order.iter().map(|key| &key.expr), &row, context)?;
        let before = self.last.as_ref().filter(|(last, _)| *last == partition);
        let starts_partition = before.is_none();
        let starts_peers =
            before.is_none_or(|(_, last)| compare_keys(&window.order, last, &keys).is_ne());
        if starts_partition || (self.is_running && (starts_peers || !self.needs_peers)) {
            self.flush(out, context)?;
        }
        if starts_partition {
            self.progress = Progress::default();
        }
        if starts_peers {
            self.progress.rank = self.progress.rows + 1;
            self.progress.dense_rank += 1;
            self.last = Some((partition, keys.clone()));
        }
        self.kept.bytes(row_bytes(&row) + row_bytes(&keys))?;
        self.members.push(Member { index: self.rows.len(), keys });
        self.rows.push(row);
        Ok(())
    }

    /// Appends the results to the rows that are held, and gives those out.
    fn flush(&mut self, out: &mut Output, context: &QueryContext) -> SqlResult<()> {
        let Some(width) = self.rows.first().map(Vec::len) else { return Ok(()) };
        self.progress.aggregates.resize_with(self.calls.len(), || None);
        for (number, call) in self.calls.iter().enumerate() {
            let results = match self.is_running {
                true => self.progress.results(number, call, &self.rows, context)?,
                false => evaluate(&self.members, &self.rows, width, call, context)?,
            };
            out.computed.bytes(results.iter().map(Datum::size_bytes).sum())?;
            self.rows.iter_mut().zip(results).for_each(|(row, result)| row.push(result));
        }
        self.progress.rows += self.rows.len() as i64;
        out.rows.append(&mut self.rows);
        self.members.clear();
        self.kept.give_back();
        Ok(())
    }
}

#[derive(Default)]
struct Output {
    rows: Vec<Row>,
    computed: Computed,
}

#[async_trait]
impl Operator for Window {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if self.is_done {
            return Ok(None);
        }
        let mut out = Output::default();
        // A row's results are known only when a later one has come; a large partition is read in ever larger steps.
        match self.input.next(context, wanted.saturating_add(1).max(self.rows.len())).await? {
            Some(rows) => rows.into_iter().try_for_each(|row| self.add(row, &mut out, context))?,
            None => {
                self.is_done = true;
                self.flush(&mut out, context)?;
            }
        }
        Ok(Some(out.rows))
    }
}

impl Progress {
    /// The results of a running call for the next rows, which are peers.
    fn results(
        &mut self,
        number: usize,
        call: &WindowCall,
        rows: &[Row],
        context: &QueryContext,
    ) -> SqlResult<Vec<Datum>> {
        let WindowFunction::Aggregate(aggregate) = &call.function else {
            let value = |at: i64| match builtin(call) {
                Some(Builtin::Rank) => self.rank,
                Some(Builtin::DenseRank) => self.dense_rank,
                _ => self.rows + at,
            };
            return Ok((1..=rows.len() as i64).map(value).map(Datum::Int8).collect());
        };
        let state = match &mut self.aggregates[number] {
            Some(state) => state,
            empty => empty.insert(GroupState::new(&shape_of(aggregate))?),
        };
        let frame_rows = if call.frame.mode == FrameMode::Rows { 1 } else { rows.len() };
        let (mut results, mut computed) = (Vec::with_capacity(rows.len()), Computed::default());
        for added in rows.chunks(frame_rows) {
            added.iter().try_for_each(|row| feed(state, aggregate, row, context))?;
            let result = state.finish(&context.eval.borrow())?;
            computed.bytes(result.size_bytes())?;
            results.resize(results.len() + added.len(), result);
        }
        Ok(results)
    }
}

fn feed(
    state: &mut GroupState,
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

fn builtin(call: &WindowCall) -> Option<Builtin> {
    match &call.function {
        WindowFunction::Window { function, .. } => match function.def.kind {
            FunctionKind::Window(kind) => Some(kind),
            _ => None,
        },
        WindowFunction::Aggregate(_) => None,
    }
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
