//! Where DataFusion's rows come from: a table, decoded into Arrow without a row in between, or an operator of the row
//! executor.

use super::batch::ColumnBuilder;
use super::fault::into_datafusion;
use super::lower::BATCH_ROWS;
use super::memory::{batch_bytes_max, row_bytes};
use crate::error::{SqlError, SqlResult};
use crate::exec::columns::Columns;
use crate::exec::hits::Hit;
use crate::exec::outcome::Row;
use crate::exec::rows::{Demand, Input, QueryContext, Reader, Use, readers_max};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use datum::{Datum, SqlType};
use parking_lot::Mutex;
use planner::physical::{JoinMethod, JoinType, Node, Op, Read};
use std::fmt;
use std::sync::Arc;

/// A hash table that is cheaper than this may always be built by each copy of a subplan.
const COPIED_COST_MIN: f64 = 1000.0;

pub enum Feed {
    Table(Box<Reader>, Arc<Read>),
    Rows(Input),
}

impl Feed {
    pub fn open(node: &Arc<Node>) -> Self {
        match &node.op {
            Op::Read(read) => Self::Table(Box::new(Reader::new(node, read)), read.clone()),
            _ => Self::Rows(Input::open(node, Demand::All)),
        }
    }
}

/// The read that several copies of `node` can share, so that together they give its rows, and how many copies to run.
pub fn shared_scan<'n>(
    node: &'n Arc<Node>,
    context: &QueryContext,
) -> Option<(&'n Arc<Node>, usize)> {
    let settings = context.exec.host.effective();
    let cost_min = settings.planner.parallel_cost? as f64;
    // Every copy should have work for half of what makes a plan parallel.
    let worthwhile =
        if cost_min > 0.0 { (2.0 * node.estimate.total / cost_min) as usize } else { usize::MAX };
    let copies = readers_max(&context.exec).min(worthwhile);
    // Reads in a statement with writing WITH queries change the transaction's buffer.
    if copies < 2 || context.exec.unseen.is_some() || has_shared_state(node) {
        return None;
    }
    let mut driver = node;
    loop {
        driver = match &driver.op {
            Op::Read(read) => return (!read.keeps_order).then_some((driver, copies)),
            Op::Filter { input, .. } | Op::Gate { input, .. } | Op::Project { input, .. } => input,
            Op::ProjectSet { input, .. } => input,
            Op::Apply(apply) if !apply.bindings.is_empty() => &apply.left,
            Op::Join(join) if join.method == JoinMethod::Lookup => &join.left,
            // Each copy builds its own hash table.
            Op::Join(join)
                if join.method == JoinMethod::HashRight && join.kind != JoinType::Full =>
            {
                (join.right.estimate.total < cost_min.max(COPIED_COST_MIN)).then_some(&join.left)?
            }
            _ => return None,
        };
    }
}

fn has_shared_state(node: &Arc<Node>) -> bool {
    let mut open = vec![node];
    while let Some(node) = open.pop() {
        if matches!(node.op, Op::WithRef { .. } | Op::Lock(_)) {
            return true;
        }
        open.extend(node.inputs());
    }
    false
}

/// Read once.
pub struct Source {
    schema: SchemaRef,
    batches: Mutex<Option<Batches>>,
}

struct Batches {
    feed: Feed,
    types: Vec<SqlType>,
    schema: SchemaRef,
    context: QueryContext,
}

impl Source {
    pub fn new(feed: Feed, types: Vec<SqlType>, schema: SchemaRef, context: QueryContext) -> Self {
        if let Feed::Table(reader, _) = &feed {
            reader.count(&context, 1, 0);
        }
        let batches = Batches { feed, types, schema: schema.clone(), context };
        Self { schema, batches: Mutex::new(Some(batches)) }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Source")
    }
}

impl PartitionStream for Source {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let stream =
            futures::stream::try_unfold(self.batches.lock().take(), |batches| async move {
                let twice = || into_datafusion(SqlError::internal("a source is read twice"));
                let mut batches = batches.ok_or_else(twice)?;
                let batch = batches.next().await.map_err(into_datafusion)?;
                Ok(batch.map(|batch| (batch, Some(batches))))
            });
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), stream))
    }
}

impl Batches {
    async fn next(&mut self) -> SqlResult<Option<RecordBatch>> {
        if let Feed::Table(reader, _) = &mut self.feed
            && let Some(Columns { arrays, rows }) =
                reader.cached(&self.context, Use::Arrays).await?
        {
            reader.count(&self.context, 0, rows);
            return self.batch(arrays, rows).map(Some);
        }
        let mut builders: Vec<ColumnBuilder> =
            self.types.iter().map(|ty| ColumnBuilder::new(ty, 1024)).collect();
        let count;
        match &mut self.feed {
            Feed::Table(reader, plan) => {
                let code = self.context.exec.code(&plan.table)?;
                let has_row_id = plan.columns.last() == Some(&code.width());
                let sink = |hit: &Hit<'_>, row: &mut [Datum]| {
                    let mut columns = builders.iter_mut().zip(&plan.columns);
                    let Some(stored) = hit.row().filter(|_| !has_row_id) else {
                        hit.decode(&plan.columns, row)?;
                        return columns.try_for_each(|(builder, at)| builder.append(&row[*at]));
                    };
                    columns.try_for_each(|(builder, at)| builder.append_column(&code, stored, *at))
                };
                let given = match plan.columns.is_empty() {
                    true => reader.skip(&self.context, BATCH_ROWS).await?,
                    false => reader.fill(&self.context, BATCH_ROWS, sink).await?,
                };
                let Some(given) = given else { return Ok(None) };
                count = given;
                reader.count(&self.context, 0, count);
            }
            Feed::Rows(input) => {
                let Some(mut rows) = input.next(&self.context, BATCH_ROWS).await? else {
                    return Ok(None);
                };
                let (mut bytes, bytes_max) = (0, batch_bytes_max());
                let fills_batch = |row: &Row| {
                    bytes += row_bytes(row);
                    bytes >= bytes_max
                };
                if let Some(last) = rows.iter().position(fills_batch) {
                    input.unread(&self.context, rows.split_off(last + 1));
                }
                count = rows.len();
                for row in rows {
                    builders
                        .iter_mut()
                        .zip(&row)
                        .try_for_each(|(builder, value)| builder.append(value))?;
                }
            }
        }
        self.batch(builders.into_iter().map(ColumnBuilder::finish).collect(), count).map(Some)
    }

    fn batch(&self, columns: Vec<ArrayRef>, rows: usize) -> SqlResult<RecordBatch> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(self.schema.clone(), columns, &options);
        batch.map_err(|error| SqlError::internal(error.to_string()))
    }
}
