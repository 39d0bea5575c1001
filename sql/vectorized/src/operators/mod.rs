//! Large parts of a plan on DataFusion's operators: sorts and aggregates, which can spill, and hash joins.
//!
//! ```text
//! physical::Node ──lower──▶ DataFusion's physical plan ──run──▶ record batches ──▶ rows
//!                │
//!                └─ any other operator runs on the row executor, and is a stream of batches to the plan above
//! ```
//!
//! ```text
//! lower.rs       the operator for each node         source.rs       tables and the row executor as inputs
//! stage.rs       operators of our own               widths.rs       small batches for wide rows
//! kernel.rs      expressions inside DataFusion      keys.rs         values as keys of sorts and hash tables
//! join.rs        the keys and columns of joins      hash_join.rs    runs them
//! subquery.rs    uncorrelated subqueries            spilled_join.rs those that do not fit in memory
//! partitioner.rs deals rows out by their keys       spool.rs        batches that wait, in memory or in a file
//! distributed/   plans on several nodes             packed_states.rs  the states of aggregates between nodes
//! grouping.rs    GROUP BY and DISTINCT              aggregate.rs    our aggregates as DataFusion's functions
//! counts.rs      count, a column at a time
//! sums.rs        sum and avg, a column at a time    picks.rs        min and max, likewise
//! row_groups.rs  any aggregate, row by row
//! exchange.rs    parallel plans                     top.rs          the threshold of a top-N
//! sorting.rs     sorts of rows of any width         wide_runs.rs    their merge sort
//! ```
//!
//! DataFusion's optimizer and expressions are not used, because their semantics differ from PostgreSQL's. Nothing here writes.

mod aggregate;
mod counts;
pub mod distributed;
mod exchange;
mod grouping;
mod hash_join;
mod join;
mod kernel;
mod keys;
mod lower;
mod packed_states;
mod partitioner;
mod picks;
mod row_groups;
mod sorting;
mod source;
mod spilled_join;
mod spool;
mod stage;
mod subquery;
mod sums;
mod top;
mod wide_runs;
mod widths;

use crate::column_cache::{CachedScan, ColumnCache};
use crate::{arrays, fault};
use async_trait::async_trait;
use datafusion_execution::SendableRecordBatchStream;
use distributed::Runs;
use executor::execution::{
    Batch, ColumnRead, ColumnScan, ExecContext, Input, Operator, QueryContext, Shared,
    VectorizedEngine,
};
use futures::StreamExt;
use futures::future::BoxFuture;
use lower::Lowering;
use parking_lot::Mutex;
use plan::OltpPlan;
use plan::physical::Node;
use plan::stack::Deep;
use std::any::Any;
use std::sync::Arc;

/// A node's vectorized executor.
pub struct Engine {
    pub columns: Arc<ColumnCache>,
    pub runs: Arc<Runs>,
}

impl Engine {
    pub fn new(runs: Runs) -> Self {
        Self { columns: Arc::default(), runs: Arc::new(runs) }
    }

    /// The one that `shared` was made with.
    pub fn of(shared: &Shared) -> &Self {
        let engine: &dyn Any = &*shared.vectorized;
        engine.downcast_ref().expect("no other type implements VectorizedEngine")
    }
}

impl VectorizedEngine for Engine {
    fn operator(&self, node: &Arc<Node>, resumed: Option<Input>) -> Box<dyn Operator> {
        Box::new(Subplan { node: node.clone(), resumed, stream: None })
    }

    fn place<'a>(
        &self,
        node: &'a Arc<Node>,
        context: &'a QueryContext,
    ) -> BoxFuture<'a, Arc<Node>> {
        Box::pin(distributed::place(node, context))
    }

    fn place_scan<'a>(
        &self,
        plan: &'a OltpPlan,
        ctx: &'a Arc<ExecContext>,
    ) -> BoxFuture<'a, Option<Arc<Node>>> {
        Box::pin(distributed::place_scan(plan, ctx))
    }

    fn column_cache_capacity(&self) -> usize {
        self.columns.capacity()
    }

    fn scan_columns(&self, read: ColumnRead<'_>, context: &QueryContext) -> Box<dyn ColumnScan> {
        Box::new(CachedScan::new(self.columns.clone(), read, &[], context))
    }
}

/// A subplan on DataFusion, as an operator of the row executor.
struct Subplan {
    node: Arc<Node>,
    /// The rest of the input of `node`, if that has begun to run.
    resumed: Option<Input>,
    /// The lock only makes it `Sync`.
    stream: Option<Mutex<SendableRecordBatchStream>>,
}

impl Subplan {
    async fn next_batch(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                if self.resumed.is_none()
                    && distributed::may_place_part(&self.node, wanted, context)
                {
                    self.node = distributed::place(&self.node, context).await;
                }
                let lowering = Lowering::new(context.clone(), self.resumed.take());
                self.stream.insert(Mutex::new(lowering.start(&self.node).map_err(fault::into_sql)?))
            }
        };
        let Some(batch) = stream.get_mut().next().await else { return Ok(None) };
        let batch = batch.map_err(fault::into_sql)?;
        arrays::rows(
            batch.columns(),
            batch.num_rows(),
            self.node.fields.iter().map(|own| &own.ty.ty),
        )
        .map(Some)
    }
}

#[async_trait]
impl Operator for Subplan {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        Deep::new(Box::pin(self.next_batch(context, wanted))).await
    }
}
