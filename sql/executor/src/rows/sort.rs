//! Sorts in memory, stable.
//!
//! Under a LIMIT only the first rows are kept. If the input is sorted by the leading keys, each run of equal values is
//! sorted and given out as soon as it ends. Rows that turn out too many are handed over to DataFusion, which spills.
//!
//! If the input is only roughly sorted, no more rows are read than the LIMIT needs.

use super::hand_over::{Held, Vectorized};
use super::keys::compare;
use super::streaming::counts;
use crate::execution::{ALL, BATCH_ROWS, Batch, Demand, Input, Operator, QueryContext};
use async_trait::async_trait;
use datum::Datum;
use expr::{Expr, Needs};
use plan::SortKey;
use plan::physical::{self, Node};
use sql_base::Row;
use sql_base::memory::batch_bytes_max;
use sql_error::SqlResult;
use std::cmp::Ordering;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub(super) struct Sort {
    node: Arc<Node>,
    plan: Arc<physical::Sort>,
    input: Input,
    /// Where each key is in a held row: computed keys are appended to it.
    positions: Vec<usize>,
    held: Held,
    /// How many rows can be read at all, once that is evaluated.
    bound: Option<usize>,
    /// The first `bound` held rows are sorted, so no row after the last of them matters.
    is_full: bool,
    handed_over: Option<Vectorized>,
    is_done: bool,
    /// The size of the last batch of a presorted input.
    batch_rows: usize,
    /// Of a roughly sorted input: the rows so far, and the first key of the one at the bound while later rows tie with it.
    taken: usize,
    tie: Option<Datum>,
    has_lost_order: bool,
}

impl Sort {
    pub fn new(node: &Arc<Node>, plan: &Arc<physical::Sort>) -> Self {
        let mut appended = node.fields.len()..;
        let position = |key: &SortKey| match key.expr {
            Expr::Column { index, .. } => Some(index),
            _ => appended.next(),
        };
        Self {
            node: node.clone(),
            plan: plan.clone(),
            input: Input::open(&plan.input, Demand::All),
            positions: plan.keys.iter().filter_map(position).collect(),
            held: Held::default(),
            bound: None,
            is_full: false,
            handed_over: None,
            is_done: false,
            batch_rows: 0,
            taken: 0,
            tie: None,
            has_lost_order: false,
        }
    }

    fn bound(&mut self, context: &QueryContext) -> SqlResult<usize> {
        let bound = match (self.bound, &self.plan.bound) {
            (Some(bound), _) => bound,
            (None, None) => ALL,
            (None, Some((limit, offset))) => {
                let (skip, count) = counts(Some(limit), offset.as_ref(), context)?;
                skip.saturating_add(count).max(1)
            }
        };
        Ok(*self.bound.insert(bound))
    }

    /// How many more rows to read of a roughly sorted input. Further keys choose among all rows that tie at the bound.
    fn rough_demand(&self, bound: usize) -> usize {
        match self.taken.checked_sub(bound) {
            _ if self.has_lost_order => ALL,
            None => (bound - self.taken).saturating_add((self.plan.keys.len() > 1).into()),
            Some(beyond) if self.tie.is_some() => beyond + 1,
            Some(_) => 0,
        }
    }

    /// Holds a row; answers the rows of the run that it ends.
    fn add(&mut self, mut row: Row, bound: usize, context: &QueryContext) -> SqlResult<Vec<Row>> {
        let physical::Sort { keys, presorted, is_rough, .. } = &*self.plan;
        for key in keys.iter().filter(|key| !matches!(key.expr, Expr::Column { .. })) {
            row.push(key.expr.eval(&row, &context.eval.borrow())?);
        }
        if *is_rough {
            self.taken += 1;
            let first = &row[self.positions[0]];
            self.tie.take_if(|tie| compare(&keys[0], tie, first).is_ne());
            if self.taken == bound && keys.len() > 1 {
                self.tie = Some(first.clone());
            }
        }
        let mut ended = Vec::new();
        if !is_rough
            && self
                .held
                .rows
                .last()
                .is_some_and(|last| order(&keys[..*presorted], &self.positions, last, &row).is_ne())
        {
            ended = self.finish(context)?;
        } else if self.is_full
            && order(keys, &self.positions, &row, &self.held.rows[bound - 1]).is_ge()
        {
            return Ok(ended);
        }
        self.held.push(row);
        if self.held.rows.len() >= bound.saturating_add(bound.max(BATCH_ROWS / 8)) {
            self.sort(context)?;
            self.held.rows.truncate(bound);
            self.held.recount();
            self.is_full = true;
        }
        Ok(ended)
    }

    fn sort(&mut self, context: &QueryContext) -> SqlResult<()> {
        let (keys, positions) = (&self.plan.keys, &self.positions);
        context.eval.borrow().sort(&mut self.held.rows, |a, b| order(keys, positions, a, b))
    }

    /// The held rows, sorted.
    fn finish(&mut self, context: &QueryContext) -> SqlResult<Vec<Row>> {
        self.sort(context)?;
        let rows = self.release();
        // The last rows stay counted until the operator is dropped.
        if !self.is_done {
            self.held.recount();
        }
        Ok(rows)
    }

    fn release(&mut self) -> Vec<Row> {
        self.is_full = false;
        let mut rows = std::mem::take(&mut self.held.rows);
        rows.iter_mut().for_each(|row| row.truncate(self.node.fields.len()));
        rows
    }
}

#[async_trait]
impl Operator for Sort {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if let Some(vectorized) = &mut self.handed_over {
            return vectorized.next(context, wanted).await;
        }
        if self.is_done {
            return Ok(None);
        }
        let bound = self.bound(context)?;
        self.batch_rows = match self.plan.presorted {
            0 => ALL,
            _ if self.plan.is_rough => self.rough_demand(bound),
            _ => wanted.saturating_add(1).max(self.batch_rows.saturating_mul(2)),
        };
        let unordered_scans = context.exec.unordered_scans.load(Relaxed);
        let batch = match self.batch_rows {
            0 => None,
            rows => {
                let needs = || Needs::of(self.plan.keys.iter().map(|key| &key.expr));
                self.input.next_for(context, rows, needs).await?
            }
        };
        self.has_lost_order |= context.exec.unordered_scans.load(Relaxed) != unordered_scans;
        let Some(rows) = batch else {
            self.is_done = true;
            return self.finish(context).map(Some);
        };
        // Computed keys may be much wider than the rows.
        let (mut out, mut rows) = (Vec::new(), rows.into_iter());
        let bytes_max = self.held.bytes() + batch_bytes_max();
        while self.held.bytes() < bytes_max
            && let Some(row) = rows.next()
        {
            out.append(&mut self.add(row, bound, context)?);
        }
        self.input.unread(context, rows.collect());
        if self.held.is_too_large(context)? && !self.node.fields.is_empty() {
            let rows = self.release();
            self.held = Held::default();
            self.input.unread(context, rows);
            self.handed_over = Some(Vectorized::resuming(&self.node, self.input.take()));
        }
        Ok(Some(out))
    }

    fn rewind(&mut self) -> bool {
        let Self {
            node: _,
            plan: _,
            input,
            positions: _,
            held,
            bound,
            is_full,
            handed_over,
            is_done,
            batch_rows,
            taken,
            tie,
            has_lost_order,
        } = self;
        (*held, *bound, *handed_over, *tie) = (Held::default(), None, None, None);
        (*is_full, *is_done, *has_lost_order) = (false, false, false);
        (*batch_rows, *taken) = (0, 0);
        input.rewind();
        true
    }
}

fn order(keys: &[SortKey], positions: &[usize], a: &Row, b: &Row) -> Ordering {
    let mut orders = keys.iter().zip(positions).map(|(key, at)| compare(key, &a[*at], &b[*at]));
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
