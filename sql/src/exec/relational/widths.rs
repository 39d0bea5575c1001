//! Keeps DataFusion's batches small when rows are wide.
//!
//! DataFusion limits a batch by its number of rows alone. At 8,192 rows of 100 kB, one batch exceeds the memory budget, and
//! nothing can spill. Sources therefore end their batches by size, and [`bound_batches`] changes the operators that would
//! gather them into larger ones:
//!
//! ```text
//! sort      sorts its wide rows apart from the others, in batches that are limited by size (`sorting.rs`)
//! GROUP BY  measures its first rows, and runs with a batch size that fits them
//! filter    passes on each batch as it comes
//! ```
//!
//! Joins use the batch size of the whole plan, which follows the statistics of its tables.

use super::aggregate::AggregateFunction;
use super::lower::BATCH_ROWS;
use super::{memory, sorting};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::{
    ReplaceChildrenOptions, replace_children_if_necessary,
};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use expr::SessionFacts;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

/// A batch that is spilled takes about this share of the memory budget. A merge holds several batches of each of its runs.
pub(super) const SPILLED_BATCH_SHARE: usize = 256;

/// A GROUP BY measures so many batches of its input, and computes its keys for so many rows of each.
const MEASURED_BATCHES_MAX: usize = 16;
const MEASURED_KEYS_MAX: usize = 8;

pub(super) type Plan = Arc<dyn ExecutionPlan>;
pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The last rewrite of a plan: it hides the inputs of the operators that it replaces.
pub fn bound_batches(plan: Plan, facts: &Arc<dyn SessionFacts>) -> Result<Plan> {
    let bounded = plan.transform_up(|node| {
        let bounded: Plan = if let Some(sort) = node.downcast_ref::<SortExec>()
            && may_be_wide(&sort.input().schema(), sort.expr().iter().map(|key| &key.expr))
            && !sort.input().properties().eq_properties.ordering_satisfy(sort.expr().clone())?
        {
            let (sort, facts) = (sort.clone(), facts.clone());
            replaced(&node, move |input, context| {
                sorting::sorted(sort.clone(), input, context, facts.clone()).boxed()
            })
        } else if let Some(grouping) = node.downcast_ref::<AggregateExec>()
            && !grouping.group_expr().expr().is_empty()
            && may_be_wide(&grouping.input().schema(), group_keys(grouping))
        {
            let grouping = Arc::new(grouping.clone());
            replaced(&node, move |input, context| grouped(grouping.clone(), input, context).boxed())
        } else if let Some(filter) = node.downcast_ref::<FilterExec>()
            && may_be_wide(&filter.schema(), [])
        {
            Arc::new(filter.with_batch_size(1)?)
        } else {
            return Ok(Transformed::no(node));
        };
        Ok(Transformed::yes(bounded))
    });
    Ok(bounded?.data)
}

/// Whether the values of this type may have any size.
pub(super) fn is_unbounded(ty: &DataType) -> bool {
    matches!(ty, DataType::Utf8 | DataType::Binary | DataType::LargeBinary)
}

fn may_be_wide<'e>(
    input: &Schema,
    computed: impl IntoIterator<Item = &'e Arc<dyn PhysicalExpr>>,
) -> bool {
    input.fields().iter().any(|field| is_unbounded(field.data_type()))
        || computed.into_iter().any(|expr| expr.data_type(input).is_ok_and(|ty| is_unbounded(&ty)))
}

/// The bytes of each row, roughly.
pub(super) fn row_widths(batch: &RecordBatch) -> Vec<usize> {
    let mut widths = vec![fixed_bytes(batch); batch.num_rows()];
    for column in batch.columns() {
        let mut add = |lengths: &mut dyn Iterator<Item = usize>| {
            widths.iter_mut().zip(lengths).for_each(|(width, length)| *width += length);
        };
        match column.data_type() {
            DataType::Utf8 => add(&mut column.as_string::<i32>().offsets().lengths()),
            DataType::Binary => add(&mut column.as_binary::<i32>().offsets().lengths()),
            DataType::LargeBinary => add(&mut column.as_binary::<i64>().offsets().lengths()),
            _ => {}
        }
    }
    widths
}

/// The sum of [`row_widths`], without a pass over the rows.
pub(super) fn batch_bytes(batch: &RecordBatch) -> usize {
    let unbounded = batch.columns().iter().map(|column| unbounded_bytes(column));
    fixed_bytes(batch) * batch.num_rows() + unbounded.sum::<usize>()
}

fn fixed_bytes(batch: &RecordBatch) -> usize {
    batch.num_columns() * size_of::<u64>()
}

fn unbounded_bytes(column: &dyn Array) -> usize {
    fn span<O: Copy + Into<i64>>(offsets: &[O]) -> usize {
        (offsets[offsets.len() - 1].into() - offsets[0].into()) as usize
    }
    match column.data_type() {
        DataType::Utf8 => span(column.as_string::<i32>().value_offsets()),
        DataType::Binary => span(column.as_binary::<i32>().value_offsets()),
        DataType::LargeBinary => span(column.as_binary::<i64>().value_offsets()),
        _ => 0,
    }
}

fn group_keys(grouping: &AggregateExec) -> impl Iterator<Item = &Arc<dyn PhysicalExpr>> {
    grouping.group_expr().expr().iter().map(|(key, _)| key)
}

/// Runs a GROUP BY with a batch size that fits the first rows of its input.
async fn grouped(
    grouping: Arc<AggregateExec>,
    mut input: Batches,
    context: Arc<TaskContext>,
) -> Result<Batches> {
    let (mut first, mut first_bytes, mut width) = (Vec::new(), 0, 1);
    while first.len() < MEASURED_BATCHES_MAX
        && first_bytes < memory::batch_bytes_max()
        && let Some(batch) = input.try_next().await?
    {
        first_bytes += batch_bytes(&batch);
        width = width.max(grouped_width(&grouping, &batch)?);
        first.push(Ok(batch));
    }
    let mut config = context.session_config().clone();
    let rows = (memory::budget() / SPILLED_BATCH_SHARE / width).clamp(1, config.batch_size());
    config = config.with_batch_size(rows);
    for call in grouping.aggr_expr() {
        if let Some(function) = call.fun().inner().downcast_ref::<AggregateFunction>() {
            function.set_batch_rows(rows);
        }
    }
    let input = stream::iter(first).chain(input).map_ok(move |batch| sliced(batch, rows));
    let input = replayed(grouping.input().properties().clone(), input.try_flatten().boxed());
    let context = TaskContext::new(
        None,
        context.session_id(),
        config,
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        context.runtime_env(),
    );
    let grouping = replace_children_if_necessary(grouping, vec![input])?;
    Ok(grouping.execute(0, Arc::new(context))?.boxed())
}

/// The average bytes of a row and its keys. No key is volatile, so they may be computed twice.
fn grouped_width(grouping: &AggregateExec, batch: &RecordBatch) -> Result<usize> {
    if batch.num_rows() == 0 {
        return Ok(0);
    }
    let sample = batch.slice(0, batch.num_rows().min(MEASURED_KEYS_MAX));
    let mut key_bytes = 0;
    for key in group_keys(grouping) {
        key_bytes += unbounded_bytes(&key.evaluate(&sample)?.into_array(sample.num_rows())?);
    }
    Ok((batch_bytes(batch) / batch.num_rows()).max(key_bytes / sample.num_rows()))
}

fn sliced(batch: RecordBatch, rows: usize) -> Batches {
    if rows == BATCH_ROWS {
        return stream::iter([Ok(batch)]).boxed();
    }
    let starts = (0..batch.num_rows()).step_by(rows);
    stream::iter(starts.map(move |at| Ok(batch.slice(at, rows.min(batch.num_rows() - at))))).boxed()
}

/// An operator with the properties and the one input of `node`. At its first poll, `run` gets the batches of that input.
fn replaced<F>(
    node: &Plan,
    run: impl Fn(Batches, Arc<TaskContext>) -> F + Send + Sync + 'static,
) -> Plan
where
    F: Future<Output = Result<Batches>> + Send + 'static,
{
    let input = node.children()[0].clone();
    let start = move |partition, context: Arc<TaskContext>| {
        let input = input.execute(partition, context.clone())?.fuse().boxed();
        Ok(stream::once(run(input, context)).try_flatten().boxed())
    };
    Arc::new(Opaque { properties: node.properties().clone(), start: Box::new(start) })
}

/// An operator that gives `batches` to its first reader, as whichever partition.
pub(super) fn replayed(properties: Arc<PlanProperties>, batches: Batches) -> Plan {
    let batches = Mutex::new(Some(batches));
    let start = move |_, _| {
        batches.lock().take().ok_or_else(|| internal_datafusion_err!("an input is read twice"))
    };
    Arc::new(Opaque { properties, start: Box::new(start) })
}

/// An operator of which DataFusion sees only the properties.
struct Opaque {
    properties: Arc<PlanProperties>,
    /// Starts a partition.
    start: Box<dyn Fn(usize, Arc<TaskContext>) -> Result<Batches> + Send + Sync>,
}

impl fmt::Debug for Opaque {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for Opaque {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Opaque {
    fn name(&self) -> &'static str {
        "Opaque"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(self: Arc<Self>, _: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(self)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let batches = (self.start)(partition, context)?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
