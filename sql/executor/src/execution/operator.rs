//! The interface of an operator, and the handle through which its reader pulls from it.

use super::context::QueryContext;
use super::{
    Stepwise, aggregate, apply, functions, join, lock, lookup, read, sets, sort, streaming,
    window_stream, with,
};
use crate::context::ExecContext;
use crate::outcome::Row;
use crate::relational::{self, Kept, memory, row_bytes};
use crate::suspended::has_room;
use async_trait::async_trait;
use expr::Expr;
use expr::work::STEP;
use plan::optimize::Executor;
use plan::physical::{JoinMethod, Node, Op};
use plan::stack::{Deep, with_stack};
use sql_base::SqlResult;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

/// The reader will read to the end.
pub const ALL: usize = usize::MAX;

/// Rows that an operator makes in one call, if it could make any number.
pub(super) const BATCH_ROWS: usize = 1024;

/// A sort or aggregate hands an input beyond this size over to DataFusion.
const IN_MEMORY_ROWS_MAX: usize = 100_000;
const IN_MEMORY_BYTES_MAX: usize = 32 << 20;
/// Or beyond this share of the node's memory for queries.
const IN_MEMORY_SHARE: usize = 16;

/// Some rows, or `None` at the end.
pub type Batch = SqlResult<Option<Vec<Row>>>;

#[async_trait]
pub trait Operator: Send + Sync {
    /// The next rows; none means that it is to be called again. It is not called after the end.
    ///
    /// An operator that calls functions or locks rows does so for no more rows than it takes to give `wanted`. Others
    /// may give more.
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
    /// Rows beyond those that were wanted.
    ahead: VecDeque<Row>,
    has_begun: bool,
}

impl Input {
    /// Does no work yet.
    pub fn open(node: &Arc<Node>, demand: Demand) -> Self {
        let operator = Deep::new(with_stack(|| operator(node, demand)));
        Self {
            node: node.clone(),
            operator: Some(operator),
            ahead: VecDeque::new(),
            has_begun: false,
        }
    }

    /// Leaves an input without rows in its place.
    pub fn take(&mut self) -> Self {
        let (operator, ahead) = (self.operator.take(), std::mem::take(&mut self.ahead));
        Self { node: self.node.clone(), operator, ahead, has_begun: self.has_begun }
    }

    /// From one to `wanted` rows.
    pub async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let wanted = wanted.max(1);
        while self.ahead.is_empty() {
            let Some(operator) = &mut self.operator else { return Ok(None) };
            let started = context.exec.profile.as_ref().map(|_| Instant::now());
            let batch = Deep::new(operator.level().next(context, wanted)).await?;
            let count = batch.as_ref().map_or(0, Vec::len);
            context.eval.borrow().charge(STEP * (1 + count))?;
            self.record(context, started, count.min(wanted));
            match batch {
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
    pub fn take_offset(&mut self, context: &QueryContext, rows: usize) -> SqlResult<bool> {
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

impl Stepwise {
    /// As [`Operator::read_rest`], for all its rows.
    pub async fn read_rest(&mut self, ctx: &Arc<ExecContext>, kept: &Kept) -> SqlResult<bool> {
        self.0.read_rest(&QueryContext::new(ctx.clone()), ALL, kept).await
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
        Op::Limit(_) | Op::Append(_) | Op::SetOp { .. } | Op::Virtual { .. } | Op::Apply(_) => {
            false
        }
        Op::WithRef { keys, .. } => keys.is_empty(),
        _ => true,
    };
    is_own || with_stack(|| node.inputs().into_iter().any(|input| may_be_volatile(input)))
}

/// The rows that a sort or aggregate holds before it knows whether they are few.
#[derive(Default)]
pub(super) struct Held {
    pub rows: Vec<Row>,
    bytes: usize,
    /// So many of those have been counted in `kept`.
    counted: usize,
    kept: Kept,
}

impl Held {
    pub fn push(&mut self, row: Row) {
        self.bytes += row_bytes(&row);
        self.rows.push(row);
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// After rows have been removed.
    pub fn recount(&mut self) {
        self.kept.give_back();
        self.counted = 0;
        self.bytes = self.rows.iter().map(|row| row_bytes(row)).sum();
    }

    /// Counts the rows against the budget. True if DataFusion should take them over.
    ///
    /// # Errors
    /// 53200 if they do not fit, and the session allows only the row executor.
    pub fn is_too_large(&mut self, context: &QueryContext) -> SqlResult<bool> {
        let counted =
            self.kept.bytes(self.bytes - std::mem::replace(&mut self.counted, self.bytes));
        let bytes_max = IN_MEMORY_BYTES_MAX.min(memory::budget() / IN_MEMORY_SHARE);
        let is_large = self.rows.len() > IN_MEMORY_ROWS_MAX || self.bytes > bytes_max;
        if (is_large || counted.is_err())
            && context.exec.host.effective().planner.executor != Executor::Row
        {
            return Ok(true);
        }
        counted.map(|()| false)
    }
}

fn operator(node: &Arc<Node>, demand: Demand) -> Box<dyn Operator> {
    let whole = |input| Input::open(input, Demand::All);
    let passed = |input| Input::open(input, demand);
    match &node.op {
        Op::Join(_) | Op::Aggregate(_) if relational::distributed::needs_vectorized(node) => {
            Box::new(relational::Vectorized::new(node))
        }
        Op::Exchange(_) => Box::new(relational::Vectorized::new(node)),
        Op::Read(plan) => Box::new(read::Reader::new(node, plan)),
        Op::Sample { input, sample } => Box::new(streaming::Sample::new(whole(input), sample)),
        Op::Virtual { .. } => Box::new(super::system::SystemRead::new(node)),
        Op::Values(rows) => Box::new(functions::Values::new(rows)),
        Op::Functions { functions, ordinality } => {
            Box::new(functions::Functions::new(functions, *ordinality))
        }
        Op::Filter { input, predicate } => {
            Box::new(streaming::Filter::new(passed(input), predicate))
        }
        Op::Gate { input, condition } => Box::new(streaming::Gate::new(passed(input), condition)),
        Op::Project { input, exprs } => Box::new(streaming::Project::new(passed(input), exprs)),
        Op::ProjectSet { input, items } => {
            Box::new(functions::ProjectSet::new(whole(input), items))
        }
        Op::Join(plan) if plan.method == JoinMethod::Lookup => {
            Box::new(lookup::LookupJoin::new(plan))
        }
        Op::Join(plan) => Box::new(join::HashJoin::new(plan)),
        Op::Apply(plan) => Box::new(apply::Apply::new(plan)),
        Op::Aggregate(plan) => Box::new(aggregate::Aggregate::new(node, plan)),
        Op::Window { input, calls } => Box::new(window_stream::Window::new(whole(input), calls)),
        Op::Sort(plan) => Box::new(sort::Sort::new(node, plan)),
        Op::Limit(plan) => Box::new(streaming::Limit::new(plan, demand)),
        Op::DistinctOn { input, keys } => Box::new(sets::DistinctOn::new(whole(input), keys)),
        Op::Append(arms) => Box::new(streaming::Append::new(arms, demand)),
        Op::SetOp { intersect, all, left, right } => {
            Box::new(sets::SetOp::new(*intersect, *all, whole(left), whole(right)))
        }
        Op::With { queries, body } => Box::new(with::With::new(queries, passed(body))),
        Op::WithRef { id, keys, .. } if keys.is_empty() => Box::new(with::WithRef::new(*id)),
        Op::WithRef { id, keys, .. } => Box::new(with::KeyedRef::new(*id, keys)),
        Op::Recursion(plan) => Box::new(with::Recursion::new(plan)),
        Op::Lock(plan) => Box::new(lock::Lock::new(plan, demand)),
        Op::Vectorized(input) => Box::new(relational::Vectorized::new(input)),
    }
}
