//! Where DataFusion's rows come from: a table, decoded into Arrow without a row in between, or an operator of the row
//! executor.

use super::batch::ColumnBuilder;
use super::fault::into_datafusion;
use super::lower::BATCH_ROWS;
use crate::error::{SqlError, SqlResult};
use crate::exec::rows::{Input, QueryContext, Reader};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use datum::{Datum, SqlType};
use parking_lot::Mutex;
use planner::physical::Read;
use std::fmt;
use std::sync::Arc;

pub enum Feed {
    Table(Box<Reader>, Arc<Read>),
    Rows(Input),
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
        let mut builders: Vec<ColumnBuilder> =
            self.types.iter().map(|ty| ColumnBuilder::new(ty, 1024)).collect();
        let mut count = 0;
        match &mut self.feed {
            Feed::Table(reader, plan) => {
                let sink = |row: &mut [Datum]| {
                    count += 1;
                    builders
                        .iter_mut()
                        .zip(&plan.columns)
                        .try_for_each(|(builder, at)| builder.append(&row[*at]))
                };
                if !reader.fill(&self.context, BATCH_ROWS, sink).await? {
                    return Ok(None);
                }
                reader.count(&self.context, 0, count);
            }
            Feed::Rows(input) => {
                let Some(rows) = input.next(&self.context, BATCH_ROWS).await? else {
                    return Ok(None);
                };
                count = rows.len();
                for row in rows {
                    builders
                        .iter_mut()
                        .zip(&row)
                        .try_for_each(|(builder, value)| builder.append(value))?;
                }
            }
        }
        let columns = builders.into_iter().map(ColumnBuilder::finish).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(count));
        let batch = RecordBatch::try_new_with_options(self.schema.clone(), columns, &options);
        batch.map(Some).map_err(|error| SqlError::internal(error.to_string()))
    }
}
