//! Where DataFusion's rows come from: a table, decoded into Arrow without a row in between, or an operator of the row
//! executor.

use super::Engine;
use super::lower::{BATCH_ROWS, Lowered, Slot};
use super::stage::{Plan, batch_of, checked, filtered, from_states, partitions, schema_of, stage};
use crate::arrays::{ColumnBuilder, arrow_type};
use crate::column_cache::{CachedScan, Columns};
use crate::fault::from_sql;
use crate::kernels::bits;
use crate::runtime_filter::{RuntimeFilter, RuntimeFilters};
use arrow::array::BooleanArray;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion_common::Result;
use datafusion_physical_plan::coop::CooperativeExec;
use datum::{Datum, SqlType};
use executor::execution::{Demand, Input, QueryContext, readers_max};
use executor::hits::Hit;
use executor::rows::{Reader, Use};
use futures::{StreamExt, stream};
use sql_base::Row;
use sql_base::memory::{batch_bytes_max, row_bytes};
use sql_error::SqlResult;

use plan::Field;
use plan::physical::{JoinMethod, JoinType, Node, Op, Read};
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
    let cost_min = context.exec.planner().parallel_cost()? as f64;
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
        if matches!(node.op, Op::WithRef { .. } | Op::Lock(_) | Op::Exchange(_)) {
            return true;
        }
        open.extend(node.inputs());
    }
    false
}

/// Each feed is one partition.
pub(super) fn lowered(feeds: Vec<Feed>, context: &QueryContext, fields: &[Field]) -> Lowered {
    let types: Arc<[SqlType]> = fields.iter().map(|field| field.ty.ty.clone()).collect();
    let (schema, filters) =
        (schema_of(types.iter().map(arrow_type)), Arc::new(RuntimeFilters::default()));
    let read = if let Some(Feed::Table(_, read)) = feeds.first() { Some(read) } else { None };
    let takes_filters = read.is_some_and(|read| !read.filter.iter().any(expr::Expr::is_volatile));
    let slot = |at| {
        let targets = Vec::from_iter(takes_filters.then(|| (filters.clone(), at)));
        Some(Slot { at, is_stored: read.is_some(), targets })
    };
    let slots = (0..fields.len()).map(slot).collect();
    let source = |feed| {
        if let Feed::Table(reader, _) = &feed {
            reader.count(context, 1, 0);
        }
        let (types, schema, context) = (types.clone(), schema.clone(), context.clone());
        Source { feed, types, schema, context, filters: Vec::new(), scan: None }
    };
    let sources = Vec::from_iter(feeds.into_iter().map(source));
    let plan = from_states(schema, sources, move |mut source, _| {
        source.filters = filters.all();
        let batches = stream::try_unfold(source, |mut source| async move {
            Ok(source.next().await?.map(|batch| (batch, source)))
        });
        batches.boxed()
    });
    Lowered { plan: checked(Arc::new(CooperativeExec::new(plan)), &context.eval.facts), slots }
}

/// The rows of `input` that pass all its runtime filters.
pub(super) fn screened(input: Plan, filters: Arc<RuntimeFilters>) -> Plan {
    stage(input.schema(), partitions(&input), move |partition, context| {
        let filters = filters.all();
        Ok(input.execute(partition, context)?.map(move |batch| passing(batch?, &filters)).boxed())
    })
}

fn passing(batch: RecordBatch, filters: &[(usize, Arc<RuntimeFilter>)]) -> Result<RecordBatch> {
    if filters.is_empty() {
        return Ok(batch);
    }
    let all = bits::filled(batch.num_rows(), true);
    let passes = filters
        .iter()
        .fold(all, |among, (at, filter)| filter.passing_in(&among, batch.column(*at)));
    filtered(batch, &BooleanArray::new(passes, None))
}

struct Source {
    feed: Feed,
    types: Arc<[SqlType]>,
    schema: SchemaRef,
    context: QueryContext,
    filters: Vec<(usize, Arc<RuntimeFilter>)>,
    /// If the feed is a table that is read through the column cache.
    scan: Option<Box<CachedScan>>,
}

impl Source {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(Columns { arrays, rows }) = from_sql(self.cached().await)? {
            return batch_of(&self.schema, arrays, rows).map(Some);
        }
        let Some(Columns { arrays, rows }) = from_sql(self.decoded().await)? else {
            return Ok(None);
        };
        passing(batch_of(&self.schema, arrays, rows)?, &self.filters).map(Some)
    }

    async fn cached(&mut self) -> SqlResult<Option<Columns>> {
        let Self { feed: Feed::Table(reader, _), context, filters, scan, .. } = self else {
            return Ok(None);
        };
        if let Some(read) = reader.begin_cached(context, Use::Arrays).await? {
            let cache = Engine::of(context.exec.host.shared()).columns.clone();
            *scan = Some(Box::new(CachedScan::new(cache, read, filters, context)));
        }
        let Some(scan) = scan else { return Ok(None) };
        reader.advance_cached(scan.as_mut(), context).await?;
        Ok(scan.take_columns().inspect(|columns| reader.count(context, 0, columns.rows)))
    }

    async fn decoded(&mut self) -> SqlResult<Option<Columns>> {
        let mut builders: Vec<ColumnBuilder> =
            self.types.iter().map(|ty| ColumnBuilder::new(ty, 1024)).collect();
        let count;
        match &mut self.feed {
            Feed::Table(reader, plan) => {
                let code = self.context.exec.code(&plan.table)?;
                let has_row_id = plan.columns.last() == Some(&code.width());
                let sink = |hit: &Hit<'_>, row: &mut [Datum]| {
                    let mut columns = builders.iter_mut().zip(&plan.columns);
                    let Some(stored) = hit.row().filter(|row| !has_row_id && !row.has_externals())
                    else {
                        hit.decode(&plan.columns, row)?;
                        return columns.try_for_each(|(builder, at)| builder.append(&row[*at]));
                    };
                    columns.try_for_each(|(builder, at)| builder.append_column(&code, stored, *at))
                };
                let given = match plan.columns.is_empty() {
                    true => reader.skip(&self.context, BATCH_ROWS).await?,
                    false => reader.fill(&self.context, BATCH_ROWS, Use::Arrays, sink).await?,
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
        Ok(Some(Columns {
            arrays: builders.into_iter().map(ColumnBuilder::finish).collect(),
            rows: count,
        }))
    }
}
