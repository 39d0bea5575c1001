//! Where the row executor hands a subplan over to the vectorized one: because the plan says so, or because the input of a sort or
//! aggregate has turned out large.

use crate::execution::{Batch, Input, Operator, QueryContext};
use async_trait::async_trait;
use plan::optimize::Executor;
use plan::physical::{Node, Op, Routing, Step};
use sql_base::Row;
use sql_base::memory::{self, Kept, row_bytes};
use sql_error::SqlResult;
use std::sync::Arc;

/// A sort or aggregate hands an input beyond this size over to DataFusion.
const IN_MEMORY_ROWS_MAX: usize = 100_000;

const IN_MEMORY_BYTES_MAX: usize = 32 << 20;

/// Or beyond this share of the node's memory for queries.
const IN_MEMORY_SHARE: usize = 16;

/// A subplan that the vectorized executor starts when its first rows are asked for.
pub(super) struct Vectorized {
    node: Arc<Node>,
    /// The rest of the input of `node`, if that has begun to run.
    resumed: Option<Input>,
    running: Option<Box<dyn Operator>>,
}

impl Vectorized {
    pub fn new(node: &Arc<Node>) -> Self {
        Self { node: node.clone(), resumed: None, running: None }
    }

    /// The sort or aggregate `node` over the rows that `input` has left.
    pub fn resuming(node: &Arc<Node>, input: Input) -> Self {
        debug_assert!(matches!(node.op, Op::Sort(_) | Op::Aggregate(_)));
        Self { resumed: Some(input), ..Self::new(node) }
    }
}

#[async_trait]
impl Operator for Vectorized {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let start = || context.exec.vectorized().operator(&self.node, self.resumed.take());
        self.running.get_or_insert_with(start).next(context, wanted).await
    }
}

/// Whether it is a form of aggregate or join that the row executor lacks.
pub(super) fn needs_vectorized(node: &Node) -> bool {
    match &node.op {
        Op::Aggregate(aggregate) => aggregate.step != Step::Whole,
        Op::Join(join) => matches!(join.hashed_routing(), Some(Routing::BroadcastAndKeep(_))),
        _ => false,
    }
}

/// The rows that a sort or aggregate holds before it knows whether they are few.
#[derive(Default)]
pub(crate) struct Held {
    pub rows: Vec<Row>,
    bytes: usize,
    /// So many of those have been counted in `kept`.
    counted: usize,
    kept: Kept,
}

impl Held {
    pub fn push(&mut self, row: Row) {
        self.bytes += row_bytes(&row);
        self.rows.push(row);
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// After rows have been removed.
    pub fn recount(&mut self) {
        self.kept.give_back();
        self.counted = 0;
        self.bytes = self.rows.iter().map(|row| row_bytes(row)).sum();
    }

    /// Counts the rows against the budget. True if DataFusion should take them over.
    ///
    /// # Errors
    /// 53200 if they do not fit, and the session allows only the row executor.
    pub fn is_too_large(&mut self, context: &QueryContext) -> SqlResult<bool> {
        let counted =
            self.kept.bytes(self.bytes - std::mem::replace(&mut self.counted, self.bytes));
        let bytes_max = IN_MEMORY_BYTES_MAX.min(memory::budget() / IN_MEMORY_SHARE);
        let is_large = self.rows.len() > IN_MEMORY_ROWS_MAX || self.bytes > bytes_max;
        if (is_large || counted.is_err()) && context.exec.planner().executor != Executor::Row {
            return Ok(true);
        }
        counted.map(|()| false)
    }
}
