//! A cursor or a portal FOR UPDATE: finds its rows at its beginning, and locks those that are fetched.
//!
//! ```text
//! WITH x AS MATERIALIZED (SELECT * FROM t ORDER BY id FOR UPDATE) SELECT * FROM x WHERE n > 15
//!
//! found 1|10 2|20 3|30 ─▶ FETCH 1 ─▶ locked 1|10 2|20 ─▶ n > 15 ─▶ 2|20
//! ```
//!
//! That goes through whatever passes rows on one by one, WITH queries among them. A join is given all.

use super::lock::{key_of, watch};
use super::streaming::counts;
use crate::calls;
use crate::execution::{ALL, Demand, ExecContext, Input, QueryContext, Unfetched};
use catalog::Oid;
use core_domain::Key;
use datum::Datum;
use expr::Expr;
use plan::QueryPlan;
use plan::physical::{Lock, Node, Op, WithQuery};
use sql_base::Row;
use sql_base::limits::Limits;
use sql_base::memory::{Kept, row_bytes};
use sql_error::SqlResult;
use std::sync::Arc;

/// The projections below a lock, if they call volatile functions.
///
/// A row that is found has NULL in place of those calls, which leaves its keys. Behind that it has the projections' input.
pub(super) struct SelectList {
    input: Arc<Node>,
    /// The lowest first.
    projections: Vec<Arc<[Expr]>>,
    width: usize,
}

impl SelectList {
    pub fn of(mut node: &Arc<Node>) -> Option<Self> {
        let (width, mut projections) = (node.fields.len(), Vec::new());
        while let Op::Project { input, exprs } = &node.op {
            projections.insert(0, exprs.clone());
            node = input;
        }
        let is_volatile = projections.iter().any(|exprs| exprs.iter().any(Expr::is_volatile));
        is_volatile.then(|| Self { input: node.clone(), projections, width })
    }

    pub async fn find(&self, context: &QueryContext, kept: &Kept) -> SqlResult<Vec<Row>> {
        let without_call = |expr: &Expr| match expr.is_volatile() || expr.calls_routine() {
            true => Expr::null(expr.ty().clone()),
            false => expr.clone(),
        };
        let projections: Vec<Arc<[Expr]>> =
            self.projections.iter().map(|exprs| exprs.iter().map(without_call).collect()).collect();
        let mut found = Input::open(&self.input, Demand::All).collect(context, kept).await?;
        for row in &mut found {
            let shown = project(&projections, row, context).await?;
            kept.bytes(row_bytes(&shown))?;
            row.splice(..0, shown);
        }
        Ok(found)
    }

    /// Computes rows of [`find`](Self::find) with their calls.
    pub async fn complete(&self, found: &mut [Row], context: &QueryContext) -> SqlResult<()> {
        for row in found {
            *row = project(&self.projections, &row[self.width..], context).await?;
        }
        Ok(())
    }
}

async fn project(
    projections: &[Arc<[Expr]>],
    row: &[Datum],
    context: &QueryContext,
) -> SqlResult<Row> {
    let mut row = row.to_vec();
    for exprs in projections {
        row = calls::project(exprs, &row, &context.eval.borrow(), &context.exec).await?;
    }
    Ok(row)
}

/// The operator that locks the rows of `node`, if they come from it one by one; and whether they pass a WITH query.
fn lock_of(mut node: &Node) -> Option<(&Arc<Lock>, bool)> {
    let (mut queries, mut is_indirect): (Vec<&WithQuery>, bool) = (Vec::new(), false);
    loop {
        node = match &node.op {
            Op::Lock(lock) => return Some((lock, is_indirect)),
            Op::Project { input, .. } | Op::Filter { input, .. } | Op::Gate { input, .. } => input,
            Op::Limit(limit) if limit.ties.is_none() => &limit.input,
            Op::With { queries: own, body } => {
                queries.extend(own);
                body
            }
            Op::WithRef { id, .. } => {
                is_indirect = true;
                &queries.iter().find(|query| query.id == *id && query.is_read_in_part)?.node
            }
            _ => return None,
        };
    }
}

/// The LIMIT of a query's last step.
fn rows_max(node: &Node, context: &QueryContext) -> SqlResult<usize> {
    match &node.op {
        Op::Project { input, .. } | Op::With { body: input, .. } => rows_max(input, context),
        Op::Limit(limit) if !limit.limit.iter().any(Expr::is_volatile) => {
            Ok(counts(limit.limit.as_ref(), None, context)?.1)
        }
        _ => Ok(ALL),
    }
}

pub struct ToLock {
    input: Input,
    context: QueryContext,
    unfetched: Arc<Unfetched>,
    /// The operator whose rows WHERE CURRENT OF can mean.
    current: Option<Arc<Lock>>,
    /// The last fetch has run out of rows.
    is_past_end: bool,
    fetched: usize,
}

impl ToLock {
    /// Finds the rows of `query`. `None`, and nothing done: its locks are not the last that it does, or its
    /// LIMIT lets it give no more than the `first_part` of its rows.
    ///
    /// # Errors
    /// What the query meets.
    pub async fn find(
        query: &QueryPlan,
        first_part: usize,
        exec: &Arc<ExecContext>,
    ) -> SqlResult<Option<Self>> {
        let node = super::planning::plan_for_rows(&query.rel, &query.plans, exec)?;
        let Some((lock, is_indirect)) = lock_of(&node) else { return Ok(None) };
        let (current, unfetched) =
            ((!is_indirect).then(|| lock.clone()), Arc::<Unfetched>::default());
        let context =
            QueryContext { cursor: Some(unfetched.clone()), ..QueryContext::new(exec.clone()) };
        if first_part > 0 && rows_max(&node, &context)? <= first_part {
            return Ok(None);
        }
        let mut input = Input::open(&node, Demand::Part);
        input.find(&context).await?;
        let mut found = Self { input, context, unfetched, current, is_past_end: false, fetched: 0 };
        found.go_on_with(exec.for_later());
        Ok(Some(found))
    }

    fn go_on_with(&mut self, exec: ExecContext) {
        let cursor = Some(self.unfetched.clone());
        self.context = QueryContext { cursor, ..QueryContext::new(Arc::new(exec)) };
    }

    /// Before other statements of the transaction: what they write of its rows is not forgotten.
    ///
    /// # Errors
    /// A row has no key.
    pub fn watch_rest(&self) -> SqlResult<()> {
        self.unfetched.all().iter().try_for_each(|pending| {
            let pending = pending.lock();
            watch(&self.context.exec, &pending.plan.sources, pending.rest.as_slice())
        })
    }

    /// Another statement goes on with it.
    pub fn limit_by(&mut self, limits: Limits) {
        self.go_on_with(self.context.exec.with_limits(limits));
    }

    /// It may have been set since the last part.
    pub(crate) fn renew_lock_timeout(&mut self) {
        self.go_on_with(self.context.exec.with_current_lock_timeout());
    }

    /// How many rows have been answered.
    pub fn fetched(&self) -> usize {
        self.fetched
    }

    /// The next `wanted` rows, locked; fewer at the end.
    ///
    /// # Errors
    /// What the locks meet, and the query where it is asked again.
    pub async fn next(&mut self, wanted: usize) -> SqlResult<Vec<Row>> {
        let rows = self.input.first(&self.context, wanted, &Kept::new()).await?;
        self.fetched += rows.len();
        self.is_past_end |= rows.len() < wanted;
        Ok(rows)
    }

    /// The tables that it locks rows of, each with the key of the row that it is positioned on.
    ///
    /// # Errors
    /// A row has no key.
    pub fn current_keys(&self) -> SqlResult<Vec<(Oid, Option<Key>)>> {
        let (Some(lock), exec) = (&self.current, &self.context.exec) else { return Ok(Vec::new()) };
        let last = self.unfetched.all().iter().find_map(|pending| {
            let pending = pending.lock();
            pending.last.clone().filter(|_| !self.is_past_end && Arc::ptr_eq(lock, &pending.plan))
        });
        let mut keys = Vec::new();
        for source in lock.sources.iter().filter(|source| source.lock.is_some()) {
            let Some(table) = &source.table else { continue };
            let found = match &last {
                Some(row) => key_of(&exec.code(table)?, &row[source.columns.clone()], exec)?,
                None => None,
            };
            keys.push((table.oid, found.map(|(_, key)| key)));
        }
        Ok(keys)
    }
}
