//! Operators that pass rows on one by one.

use super::keys::{compare_keys, values};
use crate::calls;
use crate::execution::{ALL, Batch, Demand, Input, Operator, QueryContext};
use crate::projection::project;
use async_trait::async_trait;
use expr::{Expr, Needs};
use plan::physical::{self, Node};
use sql_base::Row;
use sql_base::memory::{Computed, Kept, batch_bytes_max, row_bytes};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub(super) struct Filter {
    input: Input,
    predicate: Arc<Expr>,
}

impl Filter {
    pub fn new(input: Input, predicate: &Arc<Expr>) -> Self {
        Self { input, predicate: predicate.clone() }
    }
}

#[async_trait]
impl Operator for Filter {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let needs = || Needs::of([&*self.predicate]);
        let Some(rows) = self.input.next_for(context, wanted, needs).await? else {
            return Ok(None);
        };
        let (eval, mut passed) = (context.eval.borrow(), Vec::new());
        for row in rows {
            let holds = match context.exec.calls_routines {
                true => calls::holds(&self.predicate, &row, &eval, &context.exec).await?,
                false => self.predicate.holds(&row, &eval)?,
            };
            if holds {
                passed.push(row);
            }
        }
        Ok(Some(passed))
    }

    async fn find(&mut self, context: &QueryContext) -> SqlResult<()> {
        self.input.find(context).await
    }

    async fn read_rest(
        &mut self,
        context: &QueryContext,
        _: usize,
        kept: &Kept,
    ) -> SqlResult<bool> {
        self.input.read_rest(context, ALL, kept).await
    }

    fn rewind(&mut self) -> bool {
        self.input.rewind();
        true
    }
}

pub(super) struct Gate {
    input: Input,
    /// `None` once it has held.
    condition: Option<Arc<Expr>>,
}

impl Gate {
    pub fn new(input: Input, condition: &Arc<Expr>) -> Self {
        Self { input, condition: Some(condition.clone()) }
    }

    async fn test(&mut self, context: &QueryContext) -> SqlResult<()> {
        if let Some(condition) = self.condition.take()
            && !calls::holds(&condition, &[], &context.eval.borrow(), &context.exec).await?
        {
            self.input.take();
        }
        Ok(())
    }
}

#[async_trait]
impl Operator for Gate {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        self.test(context).await?;
        self.input.next_for(context, wanted, Needs::default).await
    }

    async fn find(&mut self, context: &QueryContext) -> SqlResult<()> {
        self.test(context).await?;
        self.input.find(context).await
    }
}

pub(super) struct Project {
    input: Input,
    exprs: Arc<[Expr]>,
    pending: std::vec::IntoIter<Row>,
    /// Counts the last batch, which the reader may still hold.
    computed: Computed,
}

impl Project {
    pub fn new(input: Input, exprs: &Arc<[Expr]>) -> Self {
        Self {
            input,
            exprs: exprs.clone(),
            pending: Vec::new().into_iter(),
            computed: Computed::default(),
        }
    }
}

#[async_trait]
impl Operator for Project {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if self.pending.len() == 0 {
            let needs =
                || Needs::of(self.exprs.iter().filter(|expr| !matches!(expr, Expr::Column { .. })));
            let Some(rows) = self.input.next_for(context, wanted, needs).await? else {
                return Ok(None);
            };
            self.pending = rows.into_iter();
        }
        self.computed = Computed::default();
        let computes = self.exprs.iter().any(|expr| !matches!(expr, Expr::Column { .. }));
        let keeps_order = !computes && self.exprs.is_sorted_by(|a, b| picked(a) < picked(b));
        let (eval, mut bytes, bytes_max) = (context.eval.borrow(), 0, batch_bytes_max());
        let mut rows = Vec::with_capacity(self.pending.len().min(wanted));
        while bytes < bytes_max
            && rows.len() < wanted
            && let Some(row) = self.pending.next()
        {
            let row = match context.exec.calls_routines {
                // The spare capacity of a row is not counted as memory, so it must be small.
                _ if keeps_order && row.capacity() <= 2 * self.exprs.len() => {
                    pick_in_place(&self.exprs, row)
                }
                true => calls::project(&self.exprs, &row, &eval, &context.exec).await?,
                false => project(&self.exprs, &row, &eval)?,
            };
            if computes {
                let own = row_bytes(&row);
                self.computed.bytes(own)?;
                bytes += own;
            }
            rows.push(row);
        }
        Ok(Some(rows))
    }

    /// Expressions are evaluated for skipped rows too, as in PostgreSQL.
    fn take_offset(&mut self, context: &QueryContext, rows: usize) -> SqlResult<bool> {
        let only_picks = self.exprs.iter().all(|expr| matches!(expr, Expr::Column { .. }));
        Ok(only_picks && self.pending.len() == 0 && self.input.take_offset(context, rows)?)
    }

    async fn find(&mut self, context: &QueryContext) -> SqlResult<()> {
        self.input.find(context).await
    }

    async fn read_rest(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<bool> {
        self.input.read_rest(context, wanted, kept).await
    }

    fn rewind(&mut self) -> bool {
        let Self { input, exprs: _, pending, computed } = self;
        input.rewind();
        (*pending, *computed) = (Vec::new().into_iter(), Computed::default());
        true
    }
}

/// The position of the column that `expr` is, if it is one.
fn picked(expr: &Expr) -> Option<usize> {
    if let Expr::Column { index, .. } = expr { Some(*index) } else { None }
}

/// Keeps only the `columns` of `row`, whose positions must be strictly ascending.
fn pick_in_place(columns: &[Expr], mut row: Row) -> Row {
    for (to, from) in columns.iter().filter_map(picked).enumerate() {
        row.swap(to, from);
    }
    row.truncate(columns.len());
    row
}

pub(super) struct Limit {
    plan: Arc<physical::Limit>,
    input: Input,
    /// What is left of OFFSET and LIMIT, once they are evaluated.
    counts: Option<(usize, usize)>,
    /// WITH TIES: the keys of the last row within the limit.
    last: Option<Row>,
}

impl Limit {
    pub fn new(plan: &Arc<physical::Limit>, demand: Demand) -> Self {
        let demand = match (&plan.ties, &plan.limit) {
            (Some(_), _) => Demand::All,
            (None, Some(_)) => Demand::Part,
            (None, None) => demand,
        };
        Self {
            plan: plan.clone(),
            input: Input::open(&plan.input, demand),
            counts: None,
            last: None,
        }
    }

    fn counts(&mut self, context: &QueryContext) -> SqlResult<(usize, usize)> {
        let counts = match self.counts {
            Some(counts) => counts,
            None => counts(self.plan.limit.as_ref(), self.plan.offset.as_ref(), context)?,
        };
        Ok(*self.counts.insert(counts))
    }

    /// The rows that tie with the last one.
    async fn ties(&mut self, context: &QueryContext) -> Batch {
        let (Some(keys), Some(last)) = (&self.plan.ties, &self.last) else { return Ok(None) };
        let Some(rows) = self.input.next(context, 1).await? else { return Ok(None) };
        let own = values(keys.iter().map(|key| &key.expr), &rows[0], context)?;
        Ok(compare_keys(keys, last, &own).is_eq().then_some(rows))
    }
}

/// The values of OFFSET and LIMIT.
pub fn counts(
    limit: Option<&Expr>,
    offset: Option<&Expr>,
    context: &QueryContext,
) -> SqlResult<(usize, usize)> {
    let count = |expr: Option<&Expr>, clause: &str, sqlstate: &str| {
        let value = expr.map(|expr| expr.eval(&[], &context.eval.borrow())).transpose()?;
        let count = value.and_then(|value| value.as_i64()).map(usize::try_from).transpose();
        count.map_err(|_| SqlError::new(sqlstate, format!("{clause} must not be negative")))
    };
    Ok((
        count(offset, "OFFSET", sqlstate::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?.unwrap_or(0),
        count(limit, "LIMIT", sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE)?.unwrap_or(ALL),
    ))
}

#[async_trait]
impl Operator for Limit {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let (mut skip, left) = self.counts(context)?;
        if left == 0 {
            return self.ties(context).await;
        }
        if skip > 0 && self.input.take_offset(context, skip)? {
            skip = 0;
            self.counts = Some((skip, left));
        }
        let asked = skip.saturating_add(left.min(wanted));
        let needs = || Needs::of(self.plan.ties.iter().flatten().map(|key| &key.expr));
        let Some(mut rows) = self.input.next_for(context, asked, needs).await? else {
            return Ok(None);
        };
        let skipped = skip.min(rows.len());
        rows.drain(..skipped);
        self.counts = Some((skip - skipped, left - rows.len()));
        if let (Some(keys), Some(row)) = (&self.plan.ties, rows.last()) {
            self.last = Some(values(keys.iter().map(|key| &key.expr), row, context)?);
        }
        Ok(Some(rows))
    }

    async fn find(&mut self, context: &QueryContext) -> SqlResult<()> {
        self.counts(context)?;
        self.input.find(context).await
    }

    async fn read_rest(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<bool> {
        let (skip, left) = self.counts(context)?;
        let needed =
            if self.plan.ties.is_some() { ALL } else { skip.saturating_add(left.min(wanted)) };
        self.input.read_rest(context, needed, kept).await
    }

    fn rewind(&mut self) -> bool {
        let Self { plan: _, input, counts, last } = self;
        input.rewind();
        (*counts, *last) = (None, None);
        true
    }
}

pub(super) struct Append {
    arms: Arc<[Arc<Node>]>,
    demand: Demand,
    current: Option<Input>,
    opened: usize,
}

impl Append {
    pub fn new(arms: &Arc<[Arc<Node>]>, demand: Demand) -> Self {
        Self { arms: arms.clone(), demand, current: None, opened: 0 }
    }
}

#[async_trait]
impl Operator for Append {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if let Some(current) = &mut self.current
            && let Some(rows) = current.next_for(context, wanted, Needs::default).await?
        {
            return Ok(Some(rows));
        }
        self.current = self.arms.get(self.opened).map(|arm| Input::open(arm, self.demand));
        self.opened += 1;
        Ok(self.current.as_ref().map(|_| Vec::new()))
    }
}

/// TABLESAMPLE: each row with the given probability.
pub(super) struct Sample {
    input: Input,
    sample: Arc<plan::Sample>,
    /// The percentage, and the state of the random numbers.
    state: Option<(f64, u64)>,
}

impl Sample {
    pub fn new(input: Input, sample: &Arc<plan::Sample>) -> Self {
        Self { input, sample: sample.clone(), state: None }
    }

    fn begin(&self, context: &QueryContext) -> SqlResult<(f64, u64)> {
        let number =
            |expr: &Expr| expr.eval(&[], &context.eval.borrow()).map(|value| value.as_f64());
        let percent = number(&self.sample.percent)?
            .filter(|percent| (0.0..=100.0).contains(percent))
            .ok_or_else(|| {
                SqlError::new(
                    sqlstate::INVALID_TABLESAMPLE_ARGUMENT,
                    "sample percentage must be between 0 and 100",
                )
            })?;
        let Some(seed) = &self.sample.seed else { return Ok((percent, rand::random())) };
        let seed = number(seed)?.ok_or_else(|| {
            SqlError::new(
                sqlstate::INVALID_TABLESAMPLE_REPEAT,
                "TABLESAMPLE REPEATABLE parameter cannot be null",
            )
        })?;
        Ok((percent, seed.to_bits()))
    }
}

#[async_trait]
impl Operator for Sample {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let (percent, mut state) = self.state.map_or_else(|| self.begin(context), Ok)?;
        let Some(mut rows) = self.input.next_for(context, wanted, Needs::default).await? else {
            return Ok(None);
        };
        // splitmix64, so that one seed always gives one sample.
        rows.retain(|_| {
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1u64 << 53) as f64 * 100.0 < percent
        });
        self.state = Some((percent, state));
        Ok(Some(rows))
    }
}
