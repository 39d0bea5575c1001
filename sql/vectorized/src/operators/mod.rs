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
//! stage.rs       operators of our own               batch.rs        datums in Arrow arrays
//! kernel.rs      expressions inside DataFusion      keys.rs         values as keys of sorts and hash tables
//! join.rs        the keys and columns of joins      hash_join.rs    runs them
//! subquery.rs    uncorrelated subqueries            spilled_join.rs those that do not fit in memory
//! partitioner.rs deals rows out by their keys       spool.rs        batches that wait, in memory or in a file
//! distributed/   plans on several nodes             packed_states.rs  the states of aggregates between nodes
//! grouping.rs    GROUP BY and DISTINCT              aggregate.rs    our aggregates as DataFusion's functions
//! sums.rs        sum and avg, a column at a time    picks.rs        min and max, likewise
//! row_groups.rs  any aggregate, row by row          group_state.rs  one aggregate over one group
//! exchange.rs    parallel plans                     top.rs          the threshold of a top-N
//! sorting.rs     sorts of rows of any width         wide_runs.rs    their merge sort
//! widths.rs      small batches for wide rows        memory.rs       how much queries may keep
//! sharing.rs     which holder counts a value        fault.rs        errors across the border
//! ```
//!
//! DataFusion's optimizer and expressions are not used, because their semantics differ from PostgreSQL's. Nothing here writes.

mod aggregate;
mod batch;
pub mod distributed;
mod exchange;
mod fault;
mod group_state;
mod grouping;
mod hash_join;
mod join;
mod kernel;
mod keys;
mod lower;
pub mod memory;
mod packed_states;
mod partitioner;
mod picks;
mod row_groups;
pub mod sharing;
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

pub use batch::{ColumnBuilder, arrow_type, read as read_value, rows as read_rows, sort_key};
pub use fault::spill_failed;
pub use group_state::{CallShape, GroupState};
pub use grouping::shape_of;
pub use memory::QUERY_BYTES_DEFAULT;
pub use memory::{Computed, Kept, batch_bytes_max, row_bytes};

use crate::rows::{Batch, Input, Operator, QueryContext};
use async_trait::async_trait;
use datafusion_execution::SendableRecordBatchStream;
use futures::StreamExt;
use lower::Lowering;
use parking_lot::Mutex;
use plan::physical::Node;
use plan::stack::Deep;
use std::sync::Arc;

/// A subplan on DataFusion, as an operator of the row executor.
pub struct Vectorized {
    node: Arc<Node>,
    /// The rest of the input of `node`, if that has begun to run.
    resumed: Option<Input>,
    /// The lock only makes it `Sync`.
    stream: Option<Mutex<SendableRecordBatchStream>>,
}

impl Vectorized {
    pub fn new(node: &Arc<Node>) -> Self {
        Self { node: node.clone(), resumed: None, stream: None }
    }

    /// The sort or aggregate `node` over the rows that `input` has left.
    pub fn resuming(node: &Arc<Node>, input: Input) -> Self {
        Self { resumed: Some(input), ..Self::new(node) }
    }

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
        batch::rows(
            batch.columns(),
            batch.num_rows(),
            self.node.fields.iter().map(|own| &own.ty.ty),
        )
        .map(Some)
    }
}

#[async_trait]
impl Operator for Vectorized {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        Deep::new(Box::pin(self.next_batch(context, wanted))).await
    }
}
