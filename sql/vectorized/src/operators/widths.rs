//! Keeps DataFusion's batches small when rows are wide.
//!
//! DataFusion limits a batch by its number of rows alone. At 8,192 rows of 100 kB, one batch exceeds the memory budget, and
//! nothing can spill. Sources therefore end their batches by size, and so do the operators that would
//! gather them into larger ones:
//!
//! ```text
//! sort      sorts its wide rows apart from the others, in batches that are limited by size (`sorting.rs`)
//! GROUP BY  measures its first rows, and runs with a batch size that fits them
//! ```
//!
//! Joins use the batch size of the whole plan, which follows the statistics of its tables.

use super::aggregate::AggregateFunction;
use super::lower::BATCH_ROWS;
use super::stage::{Batches, Plan, consuming, replayed};
use crate::runtime;
use arrow::array::{Array, AsArray};
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::RecordBatch;
use datafusion_common::Result;
use datafusion_execution::TaskContext;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::aggregates::AggregateExec;
use datafusion_physical_plan::execution_plan::replace_children_if_necessary;
use futures::{StreamExt, TryStreamExt, stream};
use sql_base::memory;
use std::sync::Arc;

/// A batch that is spilled takes about this share of the memory budget. A merge holds several batches of each of its runs.
pub(super) const SPILLED_BATCH_SHARE: usize = 256;

/// What the state of a simple aggregate takes, roughly.
const STATE_BYTES: usize = 48;

/// A GROUP BY measures so many batches of its input, and computes its keys for so many rows of each.
const MEASURED_BATCHES_MAX: usize = 16;
const MEASURED_KEYS_MAX: usize = 8;

/// The same GROUP BY, with a batch size that fits its rows.
pub(super) fn of_any_width(grouping: AggregateExec) -> Plan {
    let (input, grouping) = (grouping.input().clone(), Arc::new(grouping));
    let is_wide = may_be_wide(&input.schema(), group_keys(&grouping))
        || state_bytes(&grouping) * BATCH_ROWS > memory::budget() / SPILLED_BATCH_SHARE;
    if grouping.group_expr().expr().is_empty() || !is_wide {
        return grouping;
    }
    consuming(input, grouping.schema(), move |input, context| {
        grouped(grouping.clone(), input, context)
    })
}

/// Whether the values of this type may have any size.
pub(super) fn is_unbounded(ty: &DataType) -> bool {
    matches!(ty, DataType::Utf8 | DataType::Binary | DataType::LargeBinary | DataType::BinaryView)
}

pub(super) fn may_be_wide<'e>(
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
            DataType::BinaryView => {
                add(&mut column.as_binary_view().lengths().map(|own| own as usize))
            }
            _ => {}
        }
    }
    widths
}

/// About the sum of [`row_widths`], mostly without a pass over the rows.
pub(super) fn batch_bytes(batch: &RecordBatch) -> usize {
    let unbounded = batch.columns().iter().map(|column| unbounded_bytes(column));
    fixed_bytes(batch) * batch.num_rows() + unbounded.sum::<usize>()
}

fn fixed_bytes(batch: &RecordBatch) -> usize {
    batch.num_columns() * size_of::<u64>()
}

pub(super) fn unbounded_bytes(column: &dyn Array) -> usize {
    fn span<O: Copy + Into<i64>>(offsets: &[O]) -> usize {
        (offsets[offsets.len() - 1].into() - offsets[0].into()) as usize
    }
    match column.data_type() {
        DataType::Utf8 => span(column.as_string::<i32>().value_offsets()),
        DataType::Binary => span(column.as_binary::<i32>().value_offsets()),
        DataType::LargeBinary => span(column.as_binary::<i64>().value_offsets()),
        DataType::BinaryView => {
            let numbers = column.as_binary_view();
            let long = if numbers.data_buffers().is_empty() {
                0
            } else {
                numbers.total_buffer_bytes_used()
            };
            numbers.len() * size_of::<u64>() + long
        }
        _ => 0,
    }
}

fn group_keys(grouping: &AggregateExec) -> impl Iterator<Item = &Arc<dyn PhysicalExpr>> {
    grouping.group_expr().expr().iter().map(|(key, _)| key)
}

/// Of one group, at least. A merge of spilled runs takes all memory that it can get, and must leave room for one batch of groups.
fn state_bytes(grouping: &AggregateExec) -> usize {
    grouping.aggr_expr().len() * STATE_BYTES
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
    let rows = (memory::budget() / SPILLED_BATCH_SHARE / width.max(state_bytes(&grouping)))
        .clamp(1, config.batch_size());
    config = config.with_batch_size(rows);
    for call in grouping.aggr_expr() {
        if let Some(function) = call.fun().inner().downcast_ref::<AggregateFunction>() {
            function.set_batch_rows(rows);
        }
    }
    let input = stream::iter(first).chain(input).boxed();
    let input = if rows == BATCH_ROWS { input } else { in_batches(input, rows) };
    let input = replayed(grouping.input().schema(), input);
    let grouping = replace_children_if_necessary(grouping, vec![input])?;
    Ok(grouping.execute(0, runtime::task_context(config))?.boxed())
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

/// The same rows, at most so many at once.
pub(super) fn in_batches(input: Batches, rows: usize) -> Batches {
    let sliced = move |batch: RecordBatch| {
        let starts = (0..batch.num_rows()).step_by(rows);
        stream::iter(starts.map(move |at| Ok(batch.slice(at, rows.min(batch.num_rows() - at)))))
    };
    input.map_ok(sliced).try_flatten().boxed()
}
