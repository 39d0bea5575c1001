//! The interface of an operator, and the handle through which its reader pulls from it.

use super::QueryContext;
use crate::large_values::has_externals;
use async_trait::async_trait;
use expr::work::STEP;
use expr::{Expr, Needs};
use plan::physical::{Node, Op};
use plan::stack::{Deep, with_stack};
use sql_base::Row;
use sql_base::memory::{self, Kept};
use sql_error::SqlResult;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

/// The reader will read to the end.
pub const ALL: usize = usize::MAX;

/// Rows that an operator makes in one call, if it could make any number.
pub(crate) const BATCH_ROWS: usize = 1024;

/// Some rows, or `None` at the end.
pub type Batch = SqlResult<Option<Vec<Row>>>;

#[async_trait]
pub trait Operator: Send + Sync {
    /// The next rows; none means that it is to be called again. After the end, only a rewound operator is called.
    ///
    /// An operator that calls functions or locks rows does so for no more rows than it takes to give `wanted`. Others
    /// may give more. The rows may have external values.
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch;

    /// Offers it to leave out its first `rows`, if that is cheaper than making them. Returns whether it will.
    fn take_offset(&mut self, _context: &QueryContext, _rows: usize) -> SqlResult<bool> {
        Ok(false)
    }

    /// For a cursor FOR UPDATE: finds the rows that it will lock, before other statements run.
    async fn find(&mut self, _context: &QueryContext) -> SqlResult<()> {
        Ok(())
    }

    /// For a suspended query: reads all that its next `wanted` rows need from tables, and calls no volatile function.
    /// False if it cannot, or if that is too much to count in `kept`.
    async fn read_rest(
        &mut self,
        _: &QueryContext,
        _wanted: usize,
        _kept: &Kept,
    ) -> SqlResult<bool> {
        Ok(false)
    }

    /// Frees the rows of this run, and returns to the start. The next run may have other correlation variables and WITH
    /// queries, so it keeps only what depends on neither. False if it must be built anew instead.
    fn rewind(&mut self) -> bool {
        false
    }
}

/// How many of the rows that an operator finds may be locked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Demand {
    /// All at once, in one order.
    All,
    /// Only those that are asked for: a LIMIT, EXISTS or a cursor reads them one by one.
    Part,
}

/// A running operator.
pub struct Input {
    pub node: Arc<Node>,
    /// `None` after the end, which frees what it has kept.
    operator: Option<Deep<Box<dyn Operator>>>,
    /// In a subplan that runs again: the operator after the end, rewound.
    rewound: Option<Deep<Box<dyn Operator>>>,
    pub(crate) demand: Demand,
    /// Rows beyond those that were wanted.
    ahead: VecDeque<Row>,
    has_begun: bool,
}

impl Input {
    pub(crate) fn new(node: &Arc<Node>, demand: Demand, operator: Box<dyn Operator>) -> Self {
        Self {
            node: node.clone(),
            operator: Some(Deep::new(operator)),
            rewound: None,
            demand,
            ahead: VecDeque::new(),
            has_begun: false,
        }
    }

    /// Leaves an input without rows in its place.
    pub fn take(&mut self) -> Self {
        let (operator, ahead) = (self.operator.take(), std::mem::take(&mut self.ahead));
        let (demand, has_begun) = (self.demand, self.has_begun);
        Self { node: self.node.clone(), operator, rewound: None, demand, ahead, has_begun }
    }

    /// As [`Operator::rewind`].
    pub(crate) fn try_rewind(&mut self) -> bool {
        (self.ahead, self.has_begun) = (VecDeque::new(), false);
        self.operator = self.rewound.take().or_else(|| self.take_rewound());
        self.operator.is_some()
    }

    /// Removes the operator, and returns it if it could be rewound.
    fn take_rewound(&mut self) -> Option<Deep<Box<dyn Operator>>> {
        let mut operator = self.operator.take()?;
        with_stack(|| operator.level().rewind()).then_some(operator)
    }

    /// From one to `wanted` rows, with all their values.
    #[inline]
    pub async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        self.next_for(context, wanted, Needs::all).await
    }

    /// The same for an operator that only passes on the values that it has no `needs` of. Those may stay external, and are fetched
    /// for the rows that reach a later reader.
    pub(crate) async fn next_for(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        needs: impl FnOnce() -> Needs,
    ) -> Batch {
        let Some(mut rows) = self.next_as_given(context, wanted).await? else { return Ok(None) };
        if rows.iter().any(|row| has_externals(row)) {
            let fetched = context.values().fetch_batch(&mut rows, needs).await?;
            self.unread(context, rows.split_off(fetched));
        }
        Ok(Some(rows))
    }

    async fn next_as_given(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let wanted = wanted.max(1);
        while self.ahead.is_empty() {
            let Some(operator) = &mut self.operator else { return Ok(None) };
            let started = context.exec.profile.as_ref().map(|_| Instant::now());
            let batch = Deep::new(operator.level().next(context, wanted)).await?;
            let count = batch.as_ref().map_or(0, Vec::len);
            context.eval.borrow().charge(STEP * (1 + count))?;
            self.record(context, started, count.min(wanted));
            match batch {
                None if context.repeats => self.rewound = self.take_rewound(),
                None => self.operator = None,
                Some(rows) if (1..=wanted).contains(&count) => return Ok(Some(rows)),
                Some(rows) if count == 0 => drop(rows),
                Some(mut rows) => {
                    self.ahead = rows.split_off(wanted).into();
                    return Ok(Some(rows));
                }
            }
        }
        let rows: Vec<Row> =
            self.ahead.drain(..wanted.min(self.ahead.len()).min(BATCH_ROWS)).collect();
        self.record(context, None, rows.len());
        Ok(Some(rows))
    }

    /// An exchange counts its rows itself.
    fn is_counted(&self) -> bool {
        !matches!(self.node.op, Op::Exchange(_))
    }

    fn record(&mut self, context: &QueryContext, started: Option<Instant>, rows: usize) {
        let Some(profile) = context.exec.profile.as_ref().filter(|_| self.is_counted()) else {
            return;
        };
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        let elapsed = started.map(|started| started.elapsed()).unwrap_or_default();
        profile.record(&self.node, |actual| {
            actual.loops += u64::from(is_first);
            actual.rows += rows as u64;
            actual.total += elapsed;
            if is_first {
                actual.startup += elapsed;
            }
        });
    }

    /// Makes `rows`, which it has given, the next ones again.
    pub fn unread(&mut self, context: &QueryContext, rows: Vec<Row>) {
        if let Some(profile) = context.exec.profile.as_ref().filter(|_| self.is_counted()) {
            profile.record(&self.node, |actual| actual.rows -= rows.len() as u64);
        }
        self.ahead.reserve(rows.len());
        rows.into_iter().rev().for_each(|row| self.ahead.push_front(row));
    }

    /// As [`Operator::take_offset`].
    pub(crate) fn take_offset(&mut self, context: &QueryContext, rows: usize) -> SqlResult<bool> {
        match self.operator.as_mut().filter(|_| self.ahead.is_empty()) {
            Some(operator) => with_stack(|| operator.level().take_offset(context, rows)),
            None => Ok(false),
        }
    }

    /// As [`Operator::find`].
    pub async fn find(&mut self, context: &QueryContext) -> SqlResult<()> {
        let Some(operator) = &mut self.operator else { return Ok(()) };
        Deep::new(operator.level().find(context)).await
    }

    /// As [`Operator::read_rest`].
    pub async fn read_rest(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<bool> {
        let Some(operator) = &mut self.operator else { return Ok(true) };
        if may_be_volatile(&self.node) {
            return Deep::new(operator.level().read_rest(context, wanted, kept)).await;
        }
        let mut read = Vec::new();
        while read.len() < wanted
            && has_room(kept)
            && let Some(mut rows) = self.next(context, wanted - read.len()).await?
        {
            kept.rows_once(&rows)?;
            read.append(&mut rows);
        }
        self.unread(context, read);
        Ok(has_room(kept))
    }

    /// All rows that are left, counted in `kept`.
    pub async fn collect(&mut self, context: &QueryContext, kept: &Kept) -> SqlResult<Vec<Row>> {
        self.first(context, ALL, kept).await
    }

    /// The next `wanted` rows, counted in `kept`; fewer at the end.
    pub async fn first(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<Vec<Row>> {
        let mut all = Vec::new();
        while all.len() < wanted
            && let Some(mut rows) = self.next(context, wanted - all.len()).await?
        {
            kept.rows_once(&rows)?;
            all.append(&mut rows);
        }
        Ok(all)
    }
}

/// It errs on the side of yes.
fn may_be_volatile(node: &Node) -> bool {
    let is_own = match &node.op {
        Op::Read(read) => read.filter.iter().any(Expr::is_volatile),
        Op::Filter { predicate, .. } => predicate.is_volatile(),
        Op::Project { exprs, .. } | Op::DistinctOn { keys: exprs, .. } => {
            exprs.iter().any(Expr::is_volatile)
        }
        Op::Sort(sort) => sort.keys.iter().any(|key| key.expr.is_volatile()),
        Op::Join(join) => join
            .on
            .iter()
            .flat_map(|(left, right)| [left, right])
            .chain(&join.filter)
            .any(Expr::is_volatile),
        Op::Limit(_)
        | Op::Append(_)
        | Op::DynamicAppend(_)
        | Op::Keyed { .. }
        | Op::SetOp { .. }
        | Op::Virtual { .. }
        | Op::Apply(_) => false,
        Op::WithRef { keys, .. } => keys.is_empty(),
        _ => true,
    };
    is_own || with_stack(|| node.inputs().into_iter().any(|input| may_be_volatile(input)))
}

/// A query reads no more of its input ahead than this share of the node's memory for queries.
const READ_AHEAD_SHARE: usize = 8;

/// Whether a query may read more of its input ahead than `kept` has counted.
pub(crate) fn has_room(kept: &Kept) -> bool {
    kept.counted() < memory::budget() / READ_AHEAD_SHARE
}
