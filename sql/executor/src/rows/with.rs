//! WITH queries and recursion. A WITH query runs only as far as one of its references reads, and keeps its rows for the
//! others.

use super::keys::{self, ENTRY_BYTES, KeySet};
use crate::execution::{
    ALL, BATCH_ROWS, Batch, Demand, ExecContext, Frame, FrameState, Input, Operator, QueryContext,
};
use async_trait::async_trait;
use expr::Expr;
use plan::physical::{self, WithQuery};
use plan::{CteId, QueryPlan};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// A query for the later parts of the statement. It does no work until one of them reads it.
pub(crate) fn shared_query(
    id: CteId,
    query: &QueryPlan,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Arc<Frame>> {
    let rest = Input::open(&super::plan(&query.rel, &query.plans, ctx)?, Demand::Part);
    Ok(Frame::shared(id, rest, QueryContext::new(ctx.clone())))
}

pub(super) struct With {
    /// Until they are defined.
    queries: Vec<WithQuery>,
    frame: Option<Arc<Frame>>,
    body: Input,
}

impl With {
    pub fn new(queries: &[WithQuery], body: Input) -> Self {
        Self { queries: queries.to_vec(), frame: None, body }
    }

    fn enter(&mut self, context: &QueryContext) -> QueryContext {
        if self.frame.is_none() {
            self.frame.clone_from(&context.with);
            for query in self.queries.drain(..) {
                let demand = if query.is_read_in_part { Demand::Part } else { Demand::All };
                let state = FrameState {
                    rest: Some(Input::open(&query.node, demand)),
                    ..FrameState::default()
                };
                self.frame = Frame::new(query.id, self.frame.take(), context, state);
            }
        }
        context.within(self.frame.clone())
    }
}

#[async_trait]
impl Operator for With {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let inner = self.enter(context);
        self.body.next(&inner, wanted).await
    }

    async fn find(&mut self, context: &QueryContext) -> SqlResult<()> {
        let inner = self.enter(context);
        self.body.find(&inner).await
    }

    async fn read_rest(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<bool> {
        let inner = self.enter(context);
        self.body.read_rest(&inner, wanted, kept).await
    }
}

pub(super) struct WithRef {
    id: CteId,
    /// So many rows have been given.
    read: usize,
}

impl WithRef {
    pub fn new(id: CteId) -> Self {
        Self { id, read: 0 }
    }

    fn take(&mut self, rows: &[Row], wanted: usize) -> Option<Vec<Row>> {
        let rest = rows.get(self.read..).filter(|rest| !rest.is_empty())?;
        let taken = rest[..rest.len().min(wanted).min(BATCH_ROWS)].to_vec();
        self.read += taken.len();
        Some(taken)
    }
}

#[async_trait]
impl Operator for WithRef {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let Some(frame) = Frame::find(context, self.id) else {
            let written = context.exec.cte_rows.get(&self.id);
            let written = written
                .ok_or_else(|| SqlError::internal("a WITH query is read before it is defined"))?;
            return Ok(self.take(written, wanted));
        };
        let FrameState { rows, rest, kept, .. } = &mut *frame.state.lock().await;
        if self.read == rows.len()
            && let Some(input) = rest
            && let Some(mut more) = input.next(&frame.own_context(context), wanted).await?
        {
            kept.rows_once(&more)?;
            rows.append(&mut more);
        }
        Ok(self.take(rows, wanted))
    }

    async fn find(&mut self, context: &QueryContext) -> SqlResult<()> {
        let Some(frame) = Frame::find(context, self.id) else { return Ok(()) };
        match &mut frame.state.lock().await.rest {
            Some(input) => input.find(&frame.own_context(context)).await,
            None => Ok(()),
        }
    }

    fn rewind(&mut self) -> bool {
        self.read = 0;
        true
    }
}

/// The rows of a WITH query that have some values. The first execution reads and hashes all its rows.
pub(super) struct KeyedRef {
    id: CteId,
    keys: Arc<[(Expr, Expr)]>,
    /// So many rows have been given.
    read: usize,
}

impl KeyedRef {
    pub fn new(id: CteId, keys: &Arc<[(Expr, Expr)]>) -> Self {
        Self { id, keys: keys.clone(), read: 0 }
    }
}

#[async_trait]
impl Operator for KeyedRef {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let frame = Frame::find(context, self.id);
        let frame =
            frame.ok_or_else(|| SqlError::internal("a WITH query is read before it is defined"))?;
        let FrameState { rows, rest, index, kept } = &mut *frame.state.lock().await;
        let (eval, mut key) = (context.eval.borrow(), Vec::new());
        while let Some(input) = rest {
            let Some(more) = input.next(&frame.own_context(context), ALL).await? else {
                *rest = None;
                break;
            };
            kept.rows_once(&more)?;
            for row in more {
                if keys::of_exprs(self.keys.iter().map(|(own, _)| own), &row, &eval, &mut key)? {
                    kept.bytes(ENTRY_BYTES + key.len())?;
                    index.entry(key.clone()).or_default().push(rows.len());
                    rows.push(row);
                }
            }
        }
        keys::of_exprs(self.keys.iter().map(|(_, value)| value), &[], &eval, &mut key)?;
        let unread =
            index.get(&key).into_iter().flat_map(|all| all.get(self.read..).unwrap_or_default());
        let found = Vec::from_iter(unread.take(wanted.min(BATCH_ROWS)).map(|at| rows[*at].clone()));
        self.read += found.len();
        Ok((!found.is_empty()).then_some(found))
    }

    fn rewind(&mut self) -> bool {
        self.read = 0;
        true
    }
}

/// Rounds over a working table until one adds nothing. Without ALL, a row that was seen before is dropped, and so does
/// not feed the next round.
pub(super) struct Recursion {
    plan: Arc<physical::Recursion>,
    current: Input,
    /// The working table of the running round; `None` in the first.
    frame: Option<Arc<Frame>>,
    /// What the running round has given.
    produced: Vec<Row>,
    produced_kept: Kept,
    seen: KeySet,
    seen_kept: Kept,
}

impl Recursion {
    pub fn new(plan: &Arc<physical::Recursion>) -> Self {
        Self {
            plan: plan.clone(),
            current: Input::open(&plan.base, Demand::All),
            frame: None,
            produced: Vec::new(),
            produced_kept: Kept::new(),
            seen: KeySet::default(),
            seen_kept: Kept::new(),
        }
    }

    fn is_new(&mut self, row: &Row) -> SqlResult<bool> {
        if self.plan.all {
            return Ok(true);
        }
        let key = keys::of_row(row, &self.plan.base.fields)?;
        let bytes = ENTRY_BYTES + key.len();
        let is_new = self.seen.insert(key);
        self.seen_kept.bytes(if is_new { bytes } else { 0 })?;
        Ok(is_new)
    }
}

#[async_trait]
impl Operator for Recursion {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let mut inner = context.within(self.frame.clone().or_else(|| context.with.clone()));
        inner.repeats = self.frame.is_some();
        let Some(rows) = self.current.next(&inner, wanted).await? else {
            if self.produced.is_empty() {
                return Ok(None);
            }
            let (rows, kept) =
                (std::mem::take(&mut self.produced), std::mem::take(&mut self.produced_kept));
            self.frame = Frame::new(
                self.plan.id,
                context.with.clone(),
                context,
                FrameState { rows, kept, ..FrameState::default() },
            );
            match inner.repeats {
                true => self.current.rewind(),
                false => self.current = Input::open(&self.plan.step, Demand::All),
            }
            return Ok(Some(Vec::new()));
        };
        let mut fresh = Vec::new();
        for row in rows {
            if self.is_new(&row)? {
                fresh.push(row);
            }
        }
        self.produced_kept.rows_once(&fresh)?;
        self.produced.extend_from_slice(&fresh);
        Ok(Some(fresh))
    }
}
