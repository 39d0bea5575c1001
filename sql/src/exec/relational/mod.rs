//! Large parts of a plan on DataFusion: sorts and aggregates, which can spill, with the filters and hash joins below them.
//!
//! ```text
//! physical::Node ──lower──▶ DataFusion's logical plan ──optimise, run──▶ record batches ──▶ rows
//!                │
//!                └─ any other operator runs on the row executor, and is a stream of batches to the plan above
//! ```
//!
//! ```text
//! lower.rs       operators to the logical plan      source.rs       tables and the row executor as inputs
//! batch.rs       datums in Arrow arrays             kernel.rs       expressions as functions
//! grouping.rs    GROUP BY and DISTINCT              aggregate.rs    accumulators as functions
//! group_state.rs one aggregate over one group       memory.rs       how much queries may keep
//! rules.rs       DataFusion's rules that run        fault.rs        errors across the border
//! checkpoint.rs  checks for cancellation            pausing.rs      joins that hear time-outs
//! gather.rs      parallel plans                     widths.rs       small batches for wide rows
//! sorting.rs     sorts of rows of any width         wide_runs.rs    their merge sort
//! sharing.rs     which holder counts a value
//! ```
//!
//! Invariants, as absences: no semantics of DataFusion's that differ from PostgreSQL's is reachable;
//! nothing here writes; nothing here knows how a key is made.

mod aggregate;
mod batch;
mod checkpoint;
mod fault;
mod gather;
mod group_state;
mod grouping;
mod kernel;
mod lower;
pub(crate) mod memory;
mod pausing;
mod rules;
pub(crate) mod sharing;
mod sorting;
mod source;
mod wide_runs;
mod widths;

pub(crate) use batch::{
    ColumnBuilder, arrow_type, read as read_value, rows as read_rows, sort_key,
};
pub(crate) use group_state::{CallShape, GroupState};
pub(crate) use grouping::shape_of;
pub(crate) use memory::{Computed, Kept, batch_bytes_max, row_bytes};
pub use memory::{QUERY_BYTES_DEFAULT, SpillSpace};

use crate::exec::rows::{Batch, Input, Operator, QueryContext};
use async_trait::async_trait;
use datafusion::execution::SendableRecordBatchStream;
use futures::StreamExt;
use lower::Lowering;
use parking_lot::Mutex;
use planner::physical::Node;
use planner::stack::Deep;
use std::sync::Arc;

/// A subplan on DataFusion, as an operator of the row executor.
pub(crate) struct Vectorized {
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

    async fn next_batch(&mut self, context: &QueryContext) -> Batch {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let mut lowering = Lowering::new(context.clone(), self.resumed.take());
                let plan = lowering.lower(&self.node)?.plan;
                self.stream.insert(Mutex::new(lowering.run(plan).await?))
            }
        };
        let Some(batch) = stream.get_mut().next().await else { return Ok(None) };
        let batch = batch.map_err(fault::into_sql)?;
        batch::rows(batch.columns(), batch.num_rows(), &lower::types_of(&self.node.fields))
            .map(Some)
    }
}

#[async_trait]
impl Operator for Vectorized {
    async fn next(&mut self, context: &QueryContext, _: usize) -> Batch {
        Deep::new(Box::pin(self.next_batch(context))).await
    }
}
