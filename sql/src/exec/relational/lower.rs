//! [`Rel`] to DataFusion's logical plan.
//!
//! Every column of a lowered plan has a name of its own (`c17`), so duplicate names in SQL never
//! meet DataFusion's; positions in a `Rel` map to these names through [`Lowered::slots`].

use super::QueryContext;
use super::append::Append;
use super::batch::{ColumnBuilder, arrow_type};
use super::by_key::{LOOKED_UP_ROWS_MAX, equals, looked_up, short};
use super::checkpoint;
use super::fault::into_sql;
use super::kernel::{self, Slot, column, comparable};
use super::memory::{self, Kept};
use super::operators::{self, OnDemand, Unlocked};
use super::pausing::Pausing;
use super::rules;
use super::scan::TableScan;
use super::series::Series;
use crate::error::{SqlError, SqlResult};
use crate::exec::outcome::Row;
use datafusion::arrow::datatypes::{Field as ArrowField, Schema};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::JoinType;
use datafusion::common::tree_node::TreeNode;
use datafusion::datasource::{MemTable, TableProvider, provider_as_source};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::context::SessionContext;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, LogicalPlanBuilder, Projection, lit};
use datafusion::physical_plan::streaming::PartitionStream;
use datafusion::prelude::SessionConfig;
use datum::{Datum, SqlType};
use expr::{Expr, Integers, SessionFacts};
use futures::future::BoxFuture;
use planner::plan::{
    Cte, CteId, Field, JoinKind, Rel, RelNode, SetOperator, SortKey, TableFunctionCall,
    TableFunctionSource,
};
use std::collections::HashMap;
use std::sync::Arc;

/// Rows of one batch made from materialised rows.
pub const BATCH_ROWS: usize = 8192;

/// Planning a query with more columns than this, in all its nodes, takes DataFusion milliseconds in one piece.
const LONG_PLANNING_COLUMNS: usize = 256;

/// Further keys of a join are tested as its filter: DataFusion compares each key with each while it plans.
const JOIN_KEYS_MAX: usize = 32;

/// Stack that one level of lowering starts with: it may plan and run a whole subtree.
const STACK_BYTES_MIN: usize = 1 << 20;

/// A plan, and what its columns are called.
pub struct Lowered {
    pub plan: LogicalPlan,
    pub slots: Vec<Slot>,
}

/// Where the rows of a CTE come from.
#[derive(Clone)]
pub enum CteRows {
    /// Lowered again at each reference.
    Inline(Arc<Rel>),
    Rows(Arc<Vec<Row>>),
}

pub struct Lowering {
    pub context: QueryContext,
    pub ctes: HashMap<CteId, CteRows>,
    /// Those that lock rows as they are read, which are not among `ctes`.
    pub on_demand: HashMap<CteId, OnDemand>,
    /// The rows that are in memory for this query.
    pub kept: Kept,
    next_name: usize,
}

/// Optimises and starts a plan; it stops when `facts` say that the statement must.
pub async fn run(
    plan: LogicalPlan,
    facts: &Arc<dyn SessionFacts>,
) -> SqlResult<SendableRecordBatchStream> {
    let mut config = SessionConfig::new().with_target_partitions(1).with_batch_size(BATCH_ROWS);
    config.options_mut().optimizer.enable_dynamic_filter_pushdown = false;
    config.options_mut().optimizer.repartition_joins = false;
    config.options_mut().optimizer.repartition_aggregations = false;
    // Without functions by name, which plans of ours do not look up: to register them takes longer than most queries.
    let state = SessionStateBuilder::new()
        .with_config(config)
        .with_runtime_env(memory::runtime())
        .with_optimizer_rules(checkpoint::rules(rules::logical(), facts))
        .with_physical_optimizer_rules(rules::physical())
        .build();
    let session = SessionContext::new_with_state(state);
    let physical = session.state().create_physical_plan(&plan).await.map_err(into_sql)?;
    let physical = physical.rewrite(&mut Pausing::new(facts.clone())).map_err(into_sql)?.data;
    let physical = checkpoint::plan(physical, facts).map_err(into_sql)?;
    datafusion::physical_plan::execute_stream(physical, session.task_ctx()).map_err(into_sql)
}

/// What a chain of unions joins together, in order: one node, however long the chain. Under UNION,
/// an inner UNION ALL may as well keep its duplicates.
fn union_arms(rel: &Rel, all: bool) -> Vec<&Rel> {
    let mut arms = Vec::new();
    let mut open = vec![rel];
    while let Some(rel) = open.pop() {
        match &rel.node {
            RelNode::SetOp { op: SetOperator::Union, all: inner, left, right }
                if *inner || !all =>
            {
                open.push(right);
                open.push(left);
            }
            _ => arms.push(rel),
        }
    }
    arms
}

/// Lowering recurses as deep as the plan is.
fn on_sufficient_stack<'a, T>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    let mut future = Box::pin(future);
    Box::pin(std::future::poll_fn(move |context| {
        stacker::maybe_grow(STACK_BYTES_MIN, 4 * STACK_BYTES_MIN, || future.as_mut().poll(context))
    }))
}

impl Lowering {
    pub fn new(context: QueryContext) -> Self {
        let ctes = context
            .exec
            .cte_rows
            .iter()
            .map(|(id, rows)| (*id, CteRows::Rows(rows.clone())))
            .collect();
        Self { context, ctes, on_demand: HashMap::new(), kept: Kept::new(), next_name: 0 }
    }

    /// The rows of a node, all of them.
    pub fn rows<'a>(&'a mut self, rel: &'a Rel) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
        on_sufficient_stack(async move {
            use futures::StreamExt;
            if let Some(rows) =
                looked_up(rel, usize::MAX, self.context.exec.clone(), Some(&self.kept)).await?
            {
                return Ok(rows);
            }
            if self.is_few(rel)
                && let Some(rows) = short(rel, &self.context.exec).await?
            {
                return Ok(rows);
            }
            let types: Vec<SqlType> = types_of(&rel.fields);
            let lowered = self.lower(rel).await?;
            let mut stream = run(lowered.plan, &self.context.eval.facts).await?;
            let mut rows = Vec::new();
            while let Some(batch) = stream.next().await {
                let more = super::batch::rows(&batch.map_err(into_sql)?, &types)?;
                self.kept.rows(&more)?;
                rows.extend(more);
            }
            Ok(rows)
        })
    }

    pub fn lower<'a>(&'a mut self, rel: &'a Rel) -> BoxFuture<'a, SqlResult<Lowered>> {
        on_sufficient_stack(async move {
            self.context.exec.check_cancel()?;
            match &rel.node {
                RelNode::Scan { table, columns, row_id, sample } => {
                    if sample.is_some() {
                        let rows = operators::sample(self, rel).await?;
                        return self.table(&rel.fields, &rows);
                    }
                    let names = self.names(&rel.fields);
                    let provider = TableScan::new(
                        self.context.exec.clone(),
                        table.clone(),
                        columns.clone(),
                        *row_id,
                        &names,
                    )?;
                    self.leaf(Arc::new(provider), names)
                }
                RelNode::VirtualScan { table, columns } => {
                    let exec = &self.context.exec;
                    let context = exec.host.virtual_context(exec, table.0).await?;
                    let rows = table.0.rows(&exec.catalog, &context);
                    let rows: Vec<Row> = rows
                        .into_iter()
                        .map(|row| columns.iter().map(|&index| row[index].clone()).collect())
                        .collect();
                    self.table(&rel.fields, &rows)
                }
                RelNode::Values { rows } => {
                    let eval = self.context.eval.borrow();
                    let mut values = Vec::with_capacity(rows.len());
                    for row in rows {
                        let row: Row =
                            row.iter().map(|e| e.eval(&[], &eval)).collect::<Result<_, _>>()?;
                        self.kept.rows(std::slice::from_ref(&row))?;
                        values.push(row);
                    }
                    self.table(&rel.fields, &values)
                }
                RelNode::Filter { input, predicate } => {
                    if matches!(input.node, RelNode::Scan { .. })
                        && let Some(rows) =
                            looked_up(rel, LOOKED_UP_ROWS_MAX, self.context.exec.clone(), None)
                                .await?
                    {
                        return self.table(&rel.fields, &rows);
                    }
                    let input = self.lower(input).await?;
                    let predicate = kernel::lower(predicate, &input.slots, &self.context.eval);
                    let plan = build(LogicalPlanBuilder::from(input.plan).filter(predicate))?;
                    Ok(Lowered { plan, slots: input.slots })
                }
                RelNode::Project { input, exprs } => {
                    let input = self.lower(input).await?;
                    self.project(input, exprs, &rel.fields)
                }
                RelNode::Join { kind, left, right, on, filter } => {
                    self.join(*kind, left, right, on, filter.as_ref()).await
                }
                RelNode::Aggregate { input, groups, sets, calls, groupings } => {
                    let sets = match sets {
                        None => vec![(0..groups.len()).collect()],
                        Some(sets) => sets.clone(),
                    };
                    self.aggregate(rel, input, groups, &sets, calls, groupings).await
                }
                RelNode::Sort { input, keys } => {
                    let input = self.lower(input).await?;
                    let keys = self.sort_keys(keys, &input.slots);
                    let plan = build(LogicalPlanBuilder::from(input.plan).sort(keys))?;
                    Ok(Lowered { plan, slots: input.slots })
                }
                RelNode::Limit { input, limit, offset, ties: None } => {
                    let skip = self.count(offset.as_ref(), "OFFSET")?.unwrap_or(0);
                    let fetch = self.count(limit.as_ref(), "LIMIT")?;
                    let locked = match fetch {
                        Some(fetch) => self.lock_first(input, skip.saturating_add(fetch)).await?,
                        None => None,
                    };
                    let input = match locked {
                        Some(rows) => self.table(&input.fields, &rows)?,
                        None => self.lower(input).await?,
                    };
                    let plan = build(LogicalPlanBuilder::from(input.plan).limit(skip, fetch))?;
                    Ok(Lowered { plan, slots: input.slots })
                }
                RelNode::Limit { input, limit, offset, ties: Some(keys) } => {
                    let skip = self.count(offset.as_ref(), "OFFSET")?.unwrap_or(0);
                    let fetch = self.count(limit.as_ref(), "LIMIT")?;
                    let rows = self.rows(input).await?;
                    let rows = operators::limit_with_ties(rows, skip, fetch, keys, &self.context)?;
                    self.table(&rel.fields, &rows)
                }
                RelNode::Distinct { input } => {
                    let input = self.lower(input).await?;
                    self.distinct(input)
                }
                RelNode::SetOp { op: SetOperator::Union, all, .. } => {
                    let mut inputs = Vec::new();
                    for arm in union_arms(rel, *all) {
                        let arm = self.lower(arm).await?;
                        inputs.push(self.anonymous(arm)?);
                    }
                    let union = self.append(inputs, &rel.fields).await?;
                    if *all { Ok(union) } else { self.distinct(union) }
                }
                RelNode::SetOp { op, all, left, right } => {
                    let left = self.rows(left).await?;
                    let right = self.rows(right).await?;
                    let types = types_of(&rel.fields);
                    let keep_common = *op == SetOperator::Intersect;
                    let rows = operators::intersect_or_except(
                        left,
                        right,
                        &types,
                        keep_common,
                        *all,
                        &self.context,
                    )?;
                    self.table(&rel.fields, &rows)
                }
                RelNode::With { ctes, body } => {
                    for cte in ctes {
                        self.define(cte).await?;
                    }
                    self.lower(body).await
                }
                RelNode::CteRef { id, .. } => match self.ctes.get(id).cloned() {
                    Some(CteRows::Inline(rel)) => self.lower(&rel).await,
                    Some(CteRows::Rows(rows)) => self.table(&rel.fields, &rows),
                    None => {
                        let rows = OnDemand::read(self, *id, 0, usize::MAX).await?;
                        self.table(&rel.fields, &rows)
                    }
                },
                RelNode::ProjectSet { input, items } => {
                    let rows = self.rows(input).await?;
                    let rows = operators::project_set(rows, items, &self.context, &self.kept)?;
                    self.table(&rel.fields, &rows)
                }
                RelNode::TableFunction { functions, ordinality } => {
                    if let Some(lowered) = self.series(rel, functions, *ordinality)? {
                        return Ok(lowered);
                    }
                    let rows = operators::table_function(functions, *ordinality, &self.context)?;
                    self.kept.rows(&rows)?;
                    self.table(&rel.fields, &rows)
                }
                RelNode::Window { input, calls } => {
                    let rows = self.rows(input).await?;
                    let rows = operators::window(rows, calls, &self.context, &self.kept)?;
                    self.table(&rel.fields, &rows)
                }
                RelNode::DistinctOn { input, keys } => {
                    let rows = self.rows(input).await?;
                    let rows = operators::distinct_on(rows, keys, &self.context)?;
                    self.table(&rel.fields, &rows)
                }
                RelNode::RecursiveUnion { id, all, base, step, .. } => {
                    let types = types_of(&rel.fields);
                    let rows = operators::recurse(self, *id, *all, base, step, &types).await?;
                    self.table(&rel.fields, &rows)
                }
                RelNode::Apply { kind, left, right, guard } => {
                    let rows = operators::apply(self, kind, left, right, guard.as_ref()).await?;
                    self.table(&rel.fields, &rows)
                }
                RelNode::LockRows { input, sources } => {
                    let rows = Unlocked::new(input, sources).next(self, usize::MAX).await?;
                    self.table(&rel.fields, &rows)
                }
            }
        })
    }

    /// The first `wanted` rows of `rel`, with no others locked. `None`: it locks none, or needs all.
    async fn lock_first(&mut self, rel: &Rel, wanted: usize) -> SqlResult<Option<Vec<Row>>> {
        if let Some(mut unlocked) = Unlocked::of(rel, self)? {
            return unlocked.next(self, wanted).await.map(Some);
        }
        let RelNode::SetOp { op: SetOperator::Union, all: true, .. } = rel.node else {
            return Ok(None);
        };
        if !rel.locks_rows() && self.on_demand.is_empty() {
            return Ok(None);
        }
        let mut rows = Vec::new();
        for arm in union_arms(rel, true) {
            let left = i64::try_from(wanted - rows.len()).unwrap_or(i64::MAX);
            if left == 0 {
                break;
            }
            let limit = Some(Expr::Const(Datum::Int8(left), SqlType::Int8.into()));
            let input = Box::new(arm.clone());
            let first = RelNode::Limit { input, limit, offset: None, ties: None };
            rows.extend(self.rows(&Rel::new(first, arm.fields.clone())).await?);
        }
        Ok(Some(rows))
    }

    /// A lone integer `generate_series`, which need not be in memory.
    fn series(
        &mut self,
        rel: &Rel,
        functions: &[TableFunctionCall],
        ordinality: bool,
    ) -> SqlResult<Option<Lowered>> {
        let [TableFunctionCall { source: TableFunctionSource::Set(call), .. }] = functions else {
            return Ok(None);
        };
        let integers = matches!(call.ty.ty, SqlType::Int4 | SqlType::Int8);
        if ordinality || !integers || call.function.def.name != "generate_series" {
            return Ok(None);
        }
        let args = operators::values(&call.args, &[], &self.context)?;
        if args.iter().any(Datum::is_null) {
            return Ok(None);
        }
        let numbers = Integers::new(&args, &call.ty.ty).map_err(SqlError::from)?;
        let slots = self.names(&rel.fields);
        let stream = Arc::new(Series::new(numbers, &slots[0]));
        let table =
            StreamingTable::try_new(stream.schema().clone(), vec![stream]).map_err(into_sql)?;
        self.leaf(Arc::new(table), slots).map(Some)
    }

    pub async fn define(&mut self, cte: &Cte) -> SqlResult<()> {
        if OnDemand::define(self, cte)? {
            return Ok(());
        }
        let rows = if cte.materialized {
            CteRows::Rows(Arc::new(self.rows(&cte.rel).await?))
        } else {
            CteRows::Inline(Arc::new(cte.rel.clone()))
        };
        self.ctes.insert(cte.id, rows);
        Ok(())
    }

    pub(super) fn fresh(&mut self) -> String {
        self.next_name += 1;
        if self.next_name > LONG_PLANNING_COLUMNS {
            crate::cpu::release_worker();
        }
        format!("c{}", self.next_name)
    }

    fn names(&mut self, fields: &[Field]) -> Vec<Slot> {
        fields.iter().map(|field| (self.fresh(), field.ty.ty.clone())).collect()
    }

    /// Rows in memory as a plan.
    pub fn table(&mut self, fields: &[Field], rows: &[Row]) -> SqlResult<Lowered> {
        let slots = self.names(fields);
        let schema = Arc::new(schema_of(&slots));
        let mut batches = Vec::new();
        for chunk in rows.chunks(BATCH_ROWS) {
            self.context.exec.check_cancel()?;
            let mut builders: Vec<ColumnBuilder> =
                slots.iter().map(|(_, ty)| ColumnBuilder::new(ty, chunk.len())).collect();
            for row in chunk {
                for (builder, value) in builders.iter_mut().zip(row) {
                    builder.append(value)?;
                }
            }
            let columns = builders.into_iter().map(ColumnBuilder::finish).collect();
            let options = RecordBatchOptions::new().with_row_count(Some(chunk.len()));
            let batch = RecordBatch::try_new_with_options(schema.clone(), columns, &options)
                .map_err(|error| SqlError::internal(error.to_string()))?;
            batches.push(batch);
        }
        let table = MemTable::try_new(schema, vec![batches]).map_err(into_sql)?;
        self.leaf(Arc::new(table), slots)
    }

    fn leaf(&mut self, provider: Arc<dyn TableProvider>, slots: Vec<Slot>) -> SqlResult<Lowered> {
        let name = format!("t{}", self.next_name);
        let scan = LogicalPlanBuilder::scan(name.as_str(), provider_as_source(provider), None);
        // The projection takes the table's qualifier off.
        let columns = slots.iter().map(|(slot, _)| {
            DfExpr::Column(datafusion::common::Column::new(Some(name.as_str()), slot)).alias(slot)
        });
        let plan = build(scan)?;
        let plan = if slots.is_empty() { plan } else { project(plan, columns.collect())? };
        Ok(Lowered { plan, slots })
    }

    pub(super) fn project(
        &mut self,
        input: Lowered,
        exprs: &[Expr],
        fields: &[Field],
    ) -> SqlResult<Lowered> {
        let slots = self.names(fields);
        let lowered: Vec<DfExpr> = exprs
            .iter()
            .zip(&slots)
            .map(|(e, (name, _))| kernel::lower(e, &input.slots, &self.context.eval).alias(name))
            .collect();
        let plan = project(input.plan, lowered)?;
        Ok(Lowered { plan, slots })
    }

    /// The plan with columns named by position only, for UNION.
    pub(super) fn anonymous(&mut self, lowered: Lowered) -> SqlResult<LogicalPlan> {
        let columns = lowered
            .slots
            .iter()
            .enumerate()
            .map(|(index, (name, _))| column(name).alias(format!("u{index}")));
        project(lowered.plan, columns.collect())
    }

    /// The rows of plans of columns `u0`, `u1`, ..., one plan after the other, under fresh names.
    pub(super) async fn append(
        &mut self,
        inputs: Vec<LogicalPlan>,
        fields: &[Field],
    ) -> SqlResult<Lowered> {
        let slots = self.names(fields);
        let schema = Arc::new(schema_of(&slots));
        let mut streams = Vec::with_capacity(inputs.len());
        for input in inputs {
            streams.push(run(input, &self.context.eval.facts).await?);
        }
        let stream = Arc::new(Append::new(schema.clone(), streams));
        let table = StreamingTable::try_new(schema, vec![stream]).map_err(into_sql)?;
        self.leaf(Arc::new(table), slots)
    }

    async fn join(
        &mut self,
        kind: JoinKind,
        left: &Rel,
        right: &Rel,
        on: &[(Expr, Expr)],
        filter: Option<&Expr>,
    ) -> SqlResult<Lowered> {
        let (left, right) = match self.sides_by_key(kind, left, right, on).await? {
            Some(sides) => sides,
            None => (self.lower(left).await?, self.lower(right).await?),
        };
        let eval = self.context.eval.clone();
        let both: Vec<Slot> = left.slots.iter().chain(&right.slots).cloned().collect();
        let slots = match kind {
            JoinKind::Semi { .. } | JoinKind::Anti => left.slots.clone(),
            JoinKind::Inner | JoinKind::Left | JoinKind::Right | JoinKind::Full => both.clone(),
        };
        let kind = match kind {
            JoinKind::Inner => JoinType::Inner,
            JoinKind::Left => JoinType::Left,
            JoinKind::Right => JoinType::Right,
            JoinKind::Full => JoinType::Full,
            JoinKind::Semi { .. } => JoinType::LeftSemi,
            JoinKind::Anti => JoinType::LeftAnti,
        };
        let (on, further) = on.split_at(on.len().min(JOIN_KEYS_MAX));
        let mut conditions = Vec::new();
        for (l, r) in further {
            let mut r = r.clone();
            r.map_columns(&|index| index + left.slots.len());
            let condition = equals(l.clone(), r);
            conditions.push(condition.ok_or_else(|| SqlError::internal("a join key without ="))?);
        }
        conditions.extend(filter.cloned());
        let filter = (!conditions.is_empty())
            .then(|| kernel::lower(&Expr::conjunction(conditions), &both, &eval));
        let builder = LogicalPlanBuilder::from(left.plan);
        let joined = if on.is_empty() && filter.is_none() && kind == JoinType::Inner {
            builder.cross_join(right.plan)
        } else if on.is_empty() {
            builder.join_on(right.plan, kind, Some(filter.unwrap_or_else(|| lit(true))))
        } else {
            let keys = on
                .iter()
                .map(|(l, r)| {
                    (comparable(l, &left.slots, &eval), comparable(r, &right.slots, &eval))
                })
                .unzip();
            builder.join_with_expr_keys(right.plan, kind, keys, filter)
        };
        // Keys that are expressions may have added columns: keep ours.
        let plan = project(build(joined)?, slots.iter().map(|(name, _)| column(name)).collect())?;
        Ok(Lowered { plan, slots })
    }

    fn sort_keys(&self, keys: &[SortKey], slots: &[Slot]) -> Vec<Sort> {
        keys.iter()
            .map(|key| {
                let expr = comparable(&key.expr, slots, &self.context.eval);
                Sort::new(expr, !key.descending, key.nulls_first)
            })
            .collect()
    }

    pub fn count(&self, expr: Option<&Expr>, clause: &str) -> SqlResult<Option<usize>> {
        let Some(expr) = expr else { return Ok(None) };
        let value = expr.eval(&[], &self.context.eval.borrow())?;
        match value.as_i64() {
            None => Ok(None),
            Some(count) => usize::try_from(count).map(Some).map_err(|_| {
                let sqlstate = if clause == "LIMIT" { "2201W" } else { "2201X" };
                SqlError::new(sqlstate, format!("{clause} must not be negative"))
            }),
        }
    }
}

pub fn types_of(fields: &[Field]) -> Vec<SqlType> {
    fields.iter().map(|field| field.ty.ty.clone()).collect()
}

/// The Arrow schema of named columns; everything may be NULL.
pub fn schema_of(slots: &[Slot]) -> Schema {
    Schema::new(
        slots
            .iter()
            .map(|(name, ty)| ArrowField::new(name, arrow_type(ty), true))
            .collect::<Vec<_>>(),
    )
}

/// Columns of `plan`, which have names of their own. The builder's `project` would look through the
/// whole tree below for each of them.
pub fn project(plan: LogicalPlan, columns: Vec<DfExpr>) -> SqlResult<LogicalPlan> {
    let projection = Projection::try_new(columns, Arc::new(plan)).map_err(into_sql)?;
    Ok(LogicalPlan::Projection(projection))
}

pub fn build(builder: datafusion::common::Result<LogicalPlanBuilder>) -> SqlResult<LogicalPlan> {
    builder.and_then(LogicalPlanBuilder::build).map_err(into_sql)
}
