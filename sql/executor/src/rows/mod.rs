//! The row executor: runs a physical plan by pulling batches of rows from its root.
//!
//! ```text
//! operator.rs   the operators' interface, and the operator for each node
//! context.rs    QueryContext: correlation variables and WITH queries     planning.rs  the optimizer's environment
//! read.rs       tables                          functions.rs  VALUES, functions, system relations
//! streaming.rs  filter, project, limit, append  keys.rs       rows as keys of hash tables
//! join.rs       hash joins                      lookup.rs     joins through an index
//! apply.rs      subqueries and LATERAL          with.rs       WITH and recursion
//! answer.rs     the result of one subquery      sliding.rs    aggregates over moving frames
//! aggregate.rs  GROUP BY and DISTINCT           sort.rs       sorts
//! window_stream.rs  the window operator         window.rs     one call over a partition
//! window_frames.rs  peers and frames            window_aggregate.rs  an aggregate over each frame
//! paged_rows.rs a list of rows that can spill
//! range_frame.rs  the edges of RANGE frames     read_sizes.rs  how many rows to read next
//! read_ahead.rs batched reads for subqueries    sets.rs       INTERSECT, EXCEPT, DISTINCT ON
//! lock.rs       FOR UPDATE                      to_lock.rs    the same for cursors
//! profile.rs    counters for EXPLAIN ANALYZE    shared_scan.rs  one scan read by several threads
//! ```
//!
//! A reader says how many rows it wants, so LIMIT and EXISTS stop the work below them. Large sorts and aggregates run on
//! DataFusion (`relational`), which spills: either the plan says so, or the operator hands its input over when that turns
//! out larger than estimated. Each executor can read from the other.

mod aggregate;
mod answer;
mod apply;
mod context;
mod functions;
mod join;
mod keys;
mod lock;
mod lookup;
mod operator;
mod paged_rows;
mod planning;
pub mod profile;
mod range_frame;
mod read;
mod read_ahead;
mod read_sizes;
mod sets;
mod shared_scan;
mod sliding;
mod sort;
mod streaming;
mod system;
mod to_lock;
mod window;
mod window_aggregate;
mod window_frames;
mod window_stream;
mod with;

pub use answer::Answer;
pub use context::QueryContext;
pub use keys::compare_keys;
pub use operator::{Batch, Demand, Input, Operator};
pub use planning::{choose_access, plan, plan_once, table_plan};
pub use read::{Reader, Use};
pub use shared_scan::{SharedScan, between, cut_at, cut_span, readers_max};
pub use streaming::counts;
pub use to_lock::ToLock;
pub use with::Frame;

use crate::context::ExecContext;
use crate::outcome::{Row, RowSource, RowStream};
use crate::relational::{Kept, distributed, row_bytes};
use async_trait::async_trait;
use operator::ALL;
use plan::physical::Node;
use plan::{QueryPlan, Rel};
use sql_base::SqlResult;
use std::sync::Arc;

/// A result that ends within so many rows and bytes is answered whole.
const READY_ROWS_MAX: usize = 1000;
const READY_BYTES_MAX: usize = 1 << 20;

/// Runs a query. One that locks rows has locked them all when this returns.
///
/// # Errors
/// What the statement's expressions, reads and locks meet; 53200 beyond the memory budget.
pub async fn execute(query: &QueryPlan, ctx: &Arc<ExecContext>) -> SqlResult<RowStream> {
    let node = plan(&query.rel, &query.plans, ctx)?;
    if !query.locks_rows {
        return stream(&node, ctx).await;
    }
    let kept = Kept::new();
    let rows =
        Input::open(&node, Demand::All).collect(&QueryContext::new(ctx.clone()), &kept).await?;
    Ok(RowStream::ready(rows).keeping(kept))
}

/// Runs a plan; beyond the first, rows come as they are asked for.
///
/// # Errors
/// As [`execute`].
pub async fn stream(node: &Arc<Node>, ctx: &Arc<ExecContext>) -> SqlResult<RowStream> {
    let context = QueryContext::new(ctx.clone());
    let mut input = match distributed::may_place(node, &context) {
        true => Input::open(&Box::pin(distributed::place(node, &context)).await, Demand::All),
        false => Input::open(node, Demand::All),
    };
    let (mut first, mut bytes) = (Vec::new(), 0);
    while first.len() < READY_ROWS_MAX && bytes < READY_BYTES_MAX {
        let Some(mut rows) = input.next(&context, ALL).await? else {
            return Ok(RowStream::ready(first));
        };
        bytes += rows.iter().map(|row| row_bytes(row)).sum::<usize>();
        first.append(&mut rows);
    }
    input.unread(&context, first);
    Ok(RowStream::pull(Box::new(Root { input, context })))
}

/// Plans a query that is made while its statement runs, and runs it to its end.
///
/// # Errors
/// As [`execute`].
pub async fn collect(rel: &Rel, context: &QueryContext) -> SqlResult<Vec<Row>> {
    let node = plan_once(rel, &context.exec)?;
    Input::open(&node, Demand::All).collect(context, &Kept::new()).await
}

/// A query whose operators do no more than the rows that are asked for take.
pub struct Stepwise(Input);

impl Stepwise {
    pub fn open(query: &QueryPlan, ctx: &ExecContext) -> SqlResult<Self> {
        let node = planning::plan_for_rows(&query.rel, &query.plans, ctx)?;
        Ok(Self(Input::open(&node, Demand::Part)))
    }

    /// The next `wanted` rows, counted in `kept`; fewer at the end.
    pub async fn next(
        &mut self,
        ctx: &Arc<ExecContext>,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<Vec<Row>> {
        self.0.first(&QueryContext::new(ctx.clone()), wanted, kept).await
    }
}

struct Root {
    input: Input,
    context: QueryContext,
}

#[async_trait]
impl RowSource for Root {
    async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        self.input.next(&self.context, rows_max).await
    }
}
