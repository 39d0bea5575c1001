//! What the row executor asks of the vectorized one. Each call covers a batch of rows or more, and passes no Arrow array.

use super::{Batch, ExecContext, Input, Operator, QueryContext};
use crate::profile::ReadCounts;
use crate::stored_filter::StoredFilter;
use crate::table_code::TableCode;
use async_trait::async_trait;
use core_domain::Span;
use expr::Expr;
use futures::future::BoxFuture;
use plan::OltpPlan;
use plan::physical::Node;
use sql_error::SqlResult;
use std::any::Any;
use std::sync::Arc;

/// A node's vectorized executor, with its column cache and its part in distributed queries.
pub trait VectorizedEngine: Any + Send + Sync {
    /// The operator for a subplan. `resumed` is the rest of the input of `node`, if that has begun to run.
    fn operator(&self, node: &Arc<Node>, resumed: Option<Input>) -> Box<dyn Operator>;

    /// The plan with exchanges, where those pay. It is right only for the running statement.
    fn place<'a>(&self, node: &'a Arc<Node>, context: &'a QueryContext)
    -> BoxFuture<'a, Arc<Node>>;

    /// A plan with exchanges for a scan that needs no optimizer, if that pays.
    fn place_scan<'a>(
        &self,
        plan: &'a OltpPlan,
        ctx: &'a Arc<ExecContext>,
    ) -> BoxFuture<'a, Option<Arc<Node>>>;

    /// In bytes; zero if the cache is off.
    fn column_cache_capacity(&self) -> usize;

    fn scan_columns(&self, read: ColumnRead<'_>, context: &QueryContext) -> Box<dyn ColumnScan>;
}

/// What a scan of a table asks of the column cache.
pub struct ColumnRead<'a> {
    pub code: Arc<TableCode>,
    /// Ascending spans of the table's rows.
    pub spans: Vec<Span>,
    /// The ordinals of the result's columns.
    pub output: Vec<usize>,
    /// The ordinals of the result and of the whole filter.
    pub needed: Vec<usize>,
    pub stored: Arc<StoredFilter>,
    /// The rest of the filter, over the table's row. It calls no routine and no volatile function.
    pub rest: Option<&'a Expr>,
}

/// A scan through the column cache. It hands back the spans that the cache cannot serve.
#[async_trait]
pub trait ColumnScan: Send + Sync {
    /// Adds ascending spans of the table's rows.
    fn add(&mut self, spans: Vec<Span>);

    /// Goes on in key order. The rows of the step before must have been taken.
    ///
    /// # Errors
    /// Those of a scan of rows.
    async fn next(&mut self, context: &QueryContext) -> SqlResult<ScanStep>;

    /// Decodes some of the rows that the last step has selected. `None` if all have been taken.
    fn take_rows(&mut self, rows_max: usize) -> Batch;

    /// What it has done since the last call.
    fn take_counts(&mut self) -> ReadCounts;
}

pub enum ScanStep {
    /// The scan holds so many rows that have passed the filter.
    Selected(usize),
    /// The caller must read this span as rows.
    Rows(Span),
    End,
}

/// One node's part of a distributed plan.
pub trait Fragment: Any + Send + Sync {
    /// The spans of a divided read that this node scans.
    fn share(&self, read: &Arc<Node>) -> Vec<Span>;
}
