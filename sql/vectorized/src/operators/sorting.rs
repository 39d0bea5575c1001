//! A sort whose rows may have any width.
//!
//! DataFusion's sort spills and merges batches of a fixed number of rows, so it gets only the rows of which that many fit.
//!
//! ```text
//!                         ┌─ narrow rows ─▶ DataFusion's sort ─┐
//! input ─▶ computed keys ─┤                                    ├─▶ merge
//!                         └─ wide rows ───▶ `wide_runs.rs` ────┘
//! ```
//!
//! Most sorts have no wide row, and skip the merge. DataFusion's sort also needs memory of a fixed size to spill at all, so a sort
//! that begins while the budget is short treats all its rows as wide.

use super::lower::{BATCH_ROWS, SORT_RESERVE_BYTES};
use super::stage::{Batches, Plan, consuming, replayed};
use super::wide_runs::WideRuns;
use super::widths::{batch_bytes, may_be_wide, row_widths};
use arrow::array::BooleanArray;
use arrow::compute::{SortOptions, filter_record_batch, not};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion_common::{Result, internal_datafusion_err};
use datafusion_execution::TaskContext;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::sorts::sort::SortExec;
use expr::SessionFacts;
use futures::{StreamExt, TryStreamExt, stream};
use sql_base::memory;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A full batch of narrow rows takes at most this share of the memory budget.
const NARROW_BATCH_SHARE: usize = 16;

/// DataFusion's sort is used if so much of the budget is free.
const FREE_BYTES_MIN: usize = 3 * SORT_RESERVE_BYTES;

/// Keys are first computed for so many rows. Each further slice may have this many times more.
const FIRST_SLICE_ROWS: usize = 8;
const SLICE_GROWTH: usize = 8;

/// The same sort, in batches that fit its rows.
pub(super) fn of_any_width(sort: SortExec, facts: &Arc<dyn SessionFacts>) -> Plan {
    let (input, facts) = (sort.input().clone(), facts.clone());
    // The other sorts of the plan have reserved nothing yet.
    if free_bytes() >= 8 * FREE_BYTES_MIN
        && !may_be_wide(&input.schema(), sort.expr().iter().map(|key| &key.expr))
    {
        return Arc::new(sort);
    }
    consuming(input, sort.schema(), move |input, context| {
        sorted(sort.clone(), input, context, facts.clone())
    })
}

/// The rows of `input`, in the order that `sort` gives. Returns when the input has ended.
async fn sorted(
    sort: SortExec,
    input: Batches,
    context: Arc<TaskContext>,
    facts: Arc<dyn SessionFacts>,
) -> Result<Batches> {
    let keyed = Keyed::new(&sort, input)?;
    let (schema, keys) = (keyed.schema.clone(), keyed.keys.clone());
    let wide = WideRuns::new(&schema, &keys, sort.fetch(), facts)?;
    let (sender, wide_at_end) = oneshot::channel();
    let narrow = stream::try_unfold((keyed, wide, sender), |(mut keyed, mut wide, sender)| async {
        let Some(batch) = keyed.next().await? else {
            drop(sender.send(wide));
            return Ok(None);
        };
        let width_max = *keyed.narrow_width_max.get_or_insert_with(narrow_width_max);
        let narrow = divert_wide_rows(batch, width_max, &mut wide).await?;
        Ok(Some((narrow, (keyed, wide, sender))))
    });
    let narrow = narrow_sort(&schema, &keys, narrow.boxed())?.with_fetch(sort.fetch());
    let mut narrow = narrow.execute(0, context)?.fuse();
    let first = narrow.try_next().await?;
    let narrow = stream::iter(first.map(Ok)).chain(narrow).boxed();
    let wide = wide_at_end.await.map_err(|_| internal_datafusion_err!("a sort has ended early"))?;
    let columns: Vec<usize> = (0..sort.schema().fields().len()).collect();
    Ok(wide.merge_with(narrow).await?.map(move |batch| Ok(batch?.project(&columns)?)).boxed())
}

fn free_bytes() -> usize {
    memory::budget().saturating_sub(memory::kept_bytes())
}

fn narrow_width_max() -> usize {
    if free_bytes() < FREE_BYTES_MIN {
        0
    } else {
        memory::budget() / NARROW_BATCH_SHARE / BATCH_ROWS
    }
}

/// Returns the narrow rows.
async fn divert_wide_rows(
    batch: RecordBatch,
    width_max: usize,
    wide: &mut WideRuns,
) -> Result<RecordBatch> {
    let widths = row_widths(&batch);
    if widths.iter().all(|width| *width <= width_max) {
        return Ok(batch);
    }
    let is_wide: BooleanArray = widths.iter().map(|width| Some(*width > width_max)).collect();
    wide.add(filter_record_batch(&batch, &is_wide)?).await?;
    Ok(filter_record_batch(&batch, &not(&is_wide)?)?)
}

fn narrow_sort(
    schema: &SchemaRef,
    keys: &[(usize, SortOptions)],
    input: Batches,
) -> Result<SortExec> {
    let key = |(at, options): &(usize, SortOptions)| {
        PhysicalSortExpr::new(Arc::new(Column::new(schema.field(*at).name(), *at)), *options)
    };
    let order = LexOrdering::new(keys.iter().map(key))
        .ok_or_else(|| internal_datafusion_err!("a sort has no key"))?;
    Ok(SortExec::new(order, replayed(schema.clone(), input)))
}

/// The input of a sort, with its computed keys as further columns. A key may be much wider than the row that it comes from.
struct Keyed {
    input: Batches,
    schema: SchemaRef,
    /// By column.
    keys: Vec<(usize, SortOptions)>,
    computed: Vec<Arc<dyn PhysicalExpr>>,
    /// What is left of the input's last batch.
    rest: Option<RecordBatch>,
    slice_rows: usize,
    /// Chosen when the first rows arrive.
    narrow_width_max: Option<usize>,
}

impl Keyed {
    fn new(sort: &SortExec, input: Batches) -> Result<Self> {
        let own = sort.schema();
        let (mut fields, mut keys, mut computed) = (own.fields().to_vec(), Vec::new(), Vec::new());
        for key in sort.expr().iter() {
            if let Some(column) = key.expr.downcast_ref::<Column>() {
                keys.push((column.index(), key.options));
                continue;
            }
            let name = format!("key{}", keys.len());
            keys.push((fields.len(), key.options));
            fields.push(Arc::new(Field::new(name, key.expr.data_type(&own)?, true)));
            computed.push(key.expr.clone());
        }
        let schema = Arc::new(Schema::new(fields));
        Ok(Self {
            input,
            schema,
            keys,
            computed,
            rest: None,
            slice_rows: FIRST_SLICE_ROWS,
            narrow_width_max: None,
        })
    }

    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if self.rest.is_none() {
            self.rest = self.input.try_next().await?;
        }
        let Some(batch) = self.rest.take() else { return Ok(None) };
        if self.computed.is_empty() {
            return Ok(Some(batch));
        }
        let rows = batch.num_rows().min(self.slice_rows);
        self.rest = (rows < batch.num_rows()).then(|| batch.slice(rows, batch.num_rows() - rows));
        let slice = batch.slice(0, rows);
        let mut columns = slice.columns().to_vec();
        for key in &self.computed {
            columns.push(key.evaluate(&slice)?.into_array(rows)?);
        }
        let keyed = RecordBatch::try_new(self.schema.clone(), columns)?;
        if let Some(key_bytes) = (batch_bytes(&keyed) - batch_bytes(&slice)).checked_div(rows) {
            let fitting = (memory::batch_bytes_max() / key_bytes).clamp(1, BATCH_ROWS);
            self.slice_rows = fitting.min(SLICE_GROWTH * self.slice_rows);
        }
        Ok(Some(keyed))
    }
}
