//! The row executor: runs a physical plan by pulling batches of rows from its root.
//!
//! ```text
//! build.rs      the operator for each node      planning.rs   the optimizer's environment
//! hand_over.rs  subplans for DataFusion         group_state.rs  one aggregate over one group
//! read.rs       tables                          functions.rs  VALUES, functions, system relations
//! streaming.rs  filter, project, limit, append  keys.rs       rows as keys of hash tables
//! join.rs       hash joins                      lookup.rs     joins through an index
//! apply.rs      subqueries and LATERAL          with.rs       WITH and recursion
//! answer.rs     the result of one subquery      sliding.rs    aggregates over moving frames
//! aggregate.rs  GROUP BY and DISTINCT           sort.rs       sorts
//! window_stream.rs  the window operator         window.rs     one call over a partition
//! window_frames.rs  peers and frames            window_aggregate.rs  an aggregate over each frame
//! paged_rows.rs a list of rows that can spill   partners.rs   the right side of a lookup join
//! dynamic_append.rs  unions that prune or merge their arms
//! range_frame.rs  the edges of RANGE frames     read_sizes.rs  how many rows to read next
//! read_ahead.rs batched reads for subqueries    sets.rs       INTERSECT, EXCEPT, DISTINCT ON
//! lock.rs       FOR UPDATE                      to_lock.rs    the same for cursors
//! ```
//!
//! A reader says how many rows it wants, so LIMIT and EXISTS stop the work below them. Large sorts and aggregates run on
//! DataFusion (`vectorized`), which spills: either the plan says so, or the operator hands its input over when that turns
//! out larger than estimated. Each executor can read from the other.

mod aggregate;
mod answer;
mod apply;
mod build;
mod dynamic_append;
mod functions;
mod group_state;
mod hand_over;
mod join;
mod keys;
mod lock;
mod lookup;
mod paged_rows;
mod partners;
mod planning;
mod range_frame;
mod read;
mod read_ahead;
mod read_sizes;
mod sets;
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
pub use group_state::{CallShape, GroupState, shape_of};
pub(crate) use keys::compare_keys;
pub use keys::sort_key;
pub(crate) use planning::choose_target;
pub use planning::{plan, planner_options, table_plan};
pub use read::{Reader, Use};
pub use streaming::counts;
pub use to_lock::ToLock;
pub(crate) use with::shared_query;

use crate::distribution;
use crate::execution::{ALL, Demand, ExecContext, Input, QueryContext};
use crate::stream::{RowSource, RowStream};
use crate::suspended::Resumable;
use async_trait::async_trait;
use plan::physical::{Node, Op};
use plan::stack::with_stack;
use plan::{QueryPlan, Rel};
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::SqlResult;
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

/// Runs a cursor's query, which locks no rows, with a plan that gives its first rows early. The caller takes `first_rows` at once.
///
/// # Errors
/// As [`execute`].
pub async fn stream_to_cursor(
    query: &QueryPlan,
    ctx: &Arc<ExecContext>,
    first_rows: usize,
) -> SqlResult<RowStream> {
    let node = planning::plan_for_cursor(&query.rel, &query.plans, ctx)?;
    // A scan uses the column cache only if it is first asked for a whole batch.
    let asks_for_few = first_rows < READY_ROWS_MAX && !scans_whole_table(&node);
    start(&node, ctx, if asks_for_few { first_rows } else { ALL }).await
}

fn scans_whole_table(node: &Node) -> bool {
    matches!(&node.op, Op::Read(read) if read.access.is_whole_table())
        || with_stack(|| node.inputs().into_iter().any(|input| scans_whole_table(input)))
}

/// Runs a plan; beyond the first, rows come as they are asked for.
///
/// # Errors
/// As [`execute`].
pub async fn stream(node: &Arc<Node>, ctx: &Arc<ExecContext>) -> SqlResult<RowStream> {
    start(node, ctx, ALL).await
}

/// Reads the first rows of a plan, in batches of up to `wanted`.
async fn start(node: &Arc<Node>, ctx: &Arc<ExecContext>, wanted: usize) -> SqlResult<RowStream> {
    let context = QueryContext::new(ctx.clone());
    let mut input = match distribution::may_place(node, &context) {
        true => Input::open(&ctx.vectorized().place(node, &context).await, Demand::All),
        false => Input::open(node, Demand::All),
    };
    let (mut first, mut bytes) = (Vec::new(), 0);
    while first.len() < wanted.min(READY_ROWS_MAX) && bytes < READY_BYTES_MAX {
        let Some(mut rows) = input.next(&context, wanted).await? else {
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
    let node = planning::plan_once(rel, &context.exec)?;
    Input::open(&node, Demand::All).collect(context, &Kept::new()).await
}

/// A query whose operators do no more than the rows that are asked for take.
pub struct Stepwise(Input);

impl Stepwise {
    pub fn open(query: &QueryPlan, ctx: &ExecContext) -> SqlResult<Self> {
        let node = planning::plan_for_rows(&query.rel, &query.plans, ctx)?;
        Ok(Self(Input::open(&node, Demand::Part)))
    }
}

#[async_trait]
impl Resumable for Stepwise {
    async fn fetch(
        &mut self,
        ctx: &Arc<ExecContext>,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<Vec<Row>> {
        self.0.first(&QueryContext::new(ctx.clone()), wanted, kept).await
    }

    async fn read_input(&mut self, ctx: &Arc<ExecContext>, kept: &Kept) -> SqlResult<bool> {
        self.0.read_rest(&QueryContext::new(ctx.clone()), ALL, kept).await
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
