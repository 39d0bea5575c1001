//! GROUP BY and DISTINCT in a hash table. Groups come out in the order of their first rows.
//!
//! The table cannot spill. So a grouped aggregate holds its input back until it knows that it is small, and hands a large
//! one over to DataFusion.

use super::hand_over::{Held, Vectorized};
use super::keys::{self, ENTRY_BYTES, KeyMap, values};
use super::{CallShape, GroupState, shape_of};
use crate::execution::{ALL, Batch, Demand, Input, Operator, QueryContext};
use async_trait::async_trait;
use datum::Datum;
use expr::{Expr, Needs};
use plan::optimize::Executor;
use plan::physical::{self, Node};
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlResult, sqlstate};
use std::sync::Arc;

pub(super) struct Aggregate {
    node: Arc<Node>,
    input: Input,
    groups: Groups,
    handed_over: Option<Vectorized>,
    is_done: bool,
    /// The key of the presorted values of the groups in the table.
    run: Vec<u8>,
    /// The size of the last batch of a presorted input.
    batch_rows: usize,
}

struct Groups {
    plan: Arc<physical::Aggregate>,
    shapes: Vec<Arc<CallShape>>,
    numbers: KeyMap<usize>,
    values: Vec<Row>,
    /// One for each call of each group.
    states: Vec<GroupState>,
    key: Vec<u8>,
    arguments: Vec<Datum>,
    /// What all that takes, and the most that it has taken, which `kept` counts.
    bytes: usize,
    bytes_counted: usize,
    kept: Kept,
}

impl Aggregate {
    pub fn new(node: &Arc<Node>, plan: &Arc<physical::Aggregate>) -> Self {
        let groups = Groups::new(plan);
        let (node, input) = (node.clone(), Input::open(&plan.input, Demand::All));
        Self {
            node,
            input,
            groups,
            handed_over: None,
            is_done: false,
            run: Vec::new(),
            batch_rows: 0,
        }
    }

    /// The groups that a batch of a presorted input completes.
    async fn next_runs(&mut self, context: &QueryContext, wanted: usize) -> SqlResult<Vec<Row>> {
        self.batch_rows = wanted.saturating_add(1).max(self.batch_rows.saturating_mul(2));
        let needs = || needs(&self.groups.plan);
        let Some(rows) = self.input.next_for(context, self.batch_rows, needs).await? else {
            self.is_done = true;
            return self.groups.finish(context);
        };
        let (plan, mut out, mut run) = (self.groups.plan.clone(), Vec::new(), Vec::new());
        for row in rows {
            let presorted = plan.presorted.iter().map(|group| &plan.groups[*group]);
            keys::of_exprs(presorted, &row, &context.eval.borrow(), &mut run)?;
            if run != self.run {
                out.append(&mut self.groups.finish(context)?);
                std::mem::swap(&mut run, &mut self.run);
            }
            self.groups.add(&row, context)?;
        }
        Ok(out)
    }

    /// All groups; none if DataFusion has taken over.
    async fn read_all(&mut self, context: &QueryContext) -> SqlResult<Vec<Row>> {
        let mut held = Held::default();
        let is_row_only = || context.exec.planner().executor == Executor::Row;
        // The states of a user-defined aggregate cannot be merged after a spill.
        let can_spill = self.groups.plan.calls.iter().all(|call| call.function.routine.is_none());
        let may_hand_over = can_spill && !self.groups.plan.groups.is_empty() && !is_row_only();
        while let Some(rows) =
            self.input.next_for(context, ALL, || needs(&self.groups.plan)).await?
        {
            if !may_hand_over {
                rows.iter().try_for_each(|row| self.groups.add(row, context))?;
                continue;
            }
            rows.into_iter().for_each(|row| held.push(row));
            if held.is_too_large(context)? {
                self.hand_over(held.rows, context);
                return Ok(Vec::new());
            }
        }
        match held.rows.iter().try_for_each(|row| self.groups.add(row, context)) {
            // Computed keys may be much wider than the rows.
            Err(error)
                if error.sqlstate == sqlstate::OUT_OF_MEMORY && self.groups.is_repeatable() =>
            {
                self.groups = Groups::new(&self.groups.plan);
                self.hand_over(held.rows, context);
                return Ok(Vec::new());
            }
            added => added?,
        }
        if self.groups.plan.groups.is_empty() {
            self.groups.number_of(&[], context)?;
        }
        self.is_done = true;
        self.groups.finish(context)
    }

    fn hand_over(&mut self, rows: Vec<Row>, context: &QueryContext) {
        self.input.unread(context, rows);
        self.handed_over = Some(Vectorized::resuming(&self.node, self.input.take()));
    }
}

fn needs(plan: &physical::Aggregate) -> Needs {
    plan.calls.iter().fold(Needs::of(&plan.groups), |needs, call| {
        // Groups may be handed to the vectorized executor, which takes no external values.
        let is_unread = plan.groups.is_empty() && is_plain_count(call);
        let read = call.args.iter().filter(|arg| !is_unread || !matches!(arg, Expr::Column { .. }));
        needs.and(read.chain(call.order.iter().map(|key| &key.expr)).chain(&call.filter))
    })
}

/// It only tests its argument for NULL.
fn is_plain_count(call: &plan::AggregateCall) -> bool {
    call.function.def.name == "count" && call.function.routine.is_none() && !call.distinct
}

#[async_trait]
impl Operator for Aggregate {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        match &mut self.handed_over {
            Some(vectorized) => vectorized.next(context, wanted).await,
            None if self.is_done => Ok(None),
            None if self.groups.plan.presorted.is_empty() => self.read_all(context).await.map(Some),
            None => self.next_runs(context, wanted).await.map(Some),
        }
    }

    fn rewind(&mut self) -> bool {
        let Self { node: _, input, groups, handed_over, is_done, run, batch_rows } = self;
        (*handed_over, *is_done, *run, *batch_rows) = (None, false, Vec::new(), 0);
        input.rewind();
        let Groups {
            plan: _,
            shapes: _,
            numbers,
            values,
            states,
            key,
            arguments,
            bytes,
            bytes_counted,
            kept,
        } = groups;
        (*numbers, *values, *states) = (KeyMap::default(), Vec::new(), Vec::new());
        (*key, *bytes, *bytes_counted) = (Vec::new(), 0, 0);
        arguments.clear();
        kept.give_back();
        true
    }
}

impl Groups {
    fn new(plan: &Arc<physical::Aggregate>) -> Self {
        Self {
            plan: plan.clone(),
            shapes: plan.calls.iter().map(shape_of).collect(),
            numbers: KeyMap::default(),
            values: Vec::new(),
            states: Vec::new(),
            key: Vec::new(),
            arguments: Vec::new(),
            bytes: 0,
            bytes_counted: 0,
            kept: Kept::new(),
        }
    }

    /// Whether a row may be added a second time, to another table, without a visible effect.
    fn is_repeatable(&self) -> bool {
        let operands = self.plan.calls.iter().flat_map(|call| {
            call.args.iter().chain(&call.filter).chain(call.order.iter().map(|key| &key.expr))
        });
        !self.plan.groups.iter().chain(operands).any(|e| e.is_volatile() || e.calls_routine())
    }

    /// The number of the row's group, which is added if it is new.
    fn number_of(&mut self, row: &[Datum], context: &QueryContext) -> SqlResult<usize> {
        if self.plan.groups.is_empty() && !self.values.is_empty() {
            return Ok(0);
        }
        keys::of_exprs(&self.plan.groups, row, &context.eval.borrow(), &mut self.key)?;
        if let Some(number) = self.numbers.get(&self.key) {
            return Ok(*number);
        }
        let own = values(&self.plan.groups, row, context)?;
        self.bytes += ENTRY_BYTES + self.key.len() + row_bytes(&own);
        for shape in &self.shapes {
            let state = GroupState::new(shape)?;
            self.bytes += size_of::<GroupState>() + state.size_bytes();
            self.states.push(state);
        }
        if !self.plan.groups.is_empty() {
            self.numbers.insert(self.key.clone(), self.values.len());
        }
        self.values.push(own);
        Ok(self.values.len() - 1)
    }

    fn add(&mut self, row: &[Datum], context: &QueryContext) -> SqlResult<()> {
        let first = self.number_of(row, context)? * self.shapes.len();
        let eval = context.eval.borrow();
        for (call, state) in self.plan.calls.iter().zip(&mut self.states[first..]) {
            if let Some(filter) = &call.filter
                && !filter.holds(row, &eval)?
            {
                continue;
            }
            let arguments = match (&call.args[..], &call.order[..]) {
                ([Expr::Column { index, .. }], []) if !row[*index].is_external() => {
                    std::slice::from_ref(&row[*index])
                }
                _ => {
                    self.arguments.clear();
                    for expr in call.args.iter().chain(call.order.iter().map(|key| &key.expr)) {
                        self.arguments.push(expr.eval(row, &eval)?);
                    }
                    if let Some(value @ Datum::External(_)) = self.arguments.first_mut()
                        && is_plain_count(call)
                    {
                        *value = Datum::Bool(true);
                    }
                    &self.arguments[..]
                }
            };
            let before = state.size_bytes();
            state.update(arguments, &eval)?;
            self.bytes = self.bytes + state.size_bytes() - before;
        }
        if self.bytes > self.bytes_counted {
            self.kept.bytes(self.bytes - self.bytes_counted)?;
            self.bytes_counted = self.bytes;
        }
        Ok(())
    }

    /// The rows of all groups; the table is empty afterwards.
    fn finish(&mut self, context: &QueryContext) -> SqlResult<Vec<Row>> {
        let eval = context.eval.borrow();
        let (mut rows, mut states) = (std::mem::take(&mut self.values), self.states.drain(..));
        for row in &mut rows {
            for mut state in states.by_ref().take(self.shapes.len()) {
                row.push(state.finish(&eval)?);
            }
        }
        self.numbers.clear();
        self.bytes = 0;
        Ok(rows)
    }
}
