//! Physical operators to DataFusion's logical plan.
//!
//! Every column of a lowered plan has a name of its own (`c17`), so duplicate names in SQL never
//! meet DataFusion's; positions in a node map to these names through [`Lowered::slots`].

use super::batch::arrow_type;
use super::fault::into_sql;
use super::gather::GatherPartitions;
use super::kernel::{self, Slot, column, comparable};
use super::pausing::Pausing;
use super::source::{Feed, Source, shared_scan};
use super::{checkpoint, memory, rules, widths};
use crate::error::SqlResult;
use crate::exec::rows::{Input, QueryContext, SharedScan, counts};
use datafusion::arrow::datatypes::{Field as ArrowField, Schema};
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::JoinType as DfJoinType;
use datafusion::common::tree_node::TreeNode;
use datafusion::datasource::{TableProvider, provider_as_source};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::context::SessionContext;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{
    Expr as DfExpr, LogicalPlan, LogicalPlanBuilder, Projection, Sort as SortPlan,
};
use datafusion::prelude::SessionConfig;
use datum::SqlType;
use expr::Expr;
use planner::physical::{self, Aggregate, Join, JoinMethod, JoinType, Node, Op};
use planner::plan::{Field, SortKey};
use planner::stack::with_stack;
use std::collections::HashSet;
use std::sync::Arc;

/// Rows of one batch, unless they are wide.
pub const BATCH_ROWS: usize = 8192;

/// Planning a query with more columns than this, in all its nodes, takes DataFusion milliseconds in one piece.
const LONG_PLANNING_COLUMNS: usize = 256;

/// A join with more keys runs on the row executor: DataFusion compares each key with each while it plans.
const JOIN_KEYS_MAX: usize = 32;

/// Operators below so many others run on the row executor, which costs nothing to plan.
const DEPTH_MAX: usize = 64;

/// Each partition aggregates its own rows if there are at most so many groups, with at least so many rows each.
const PARTIAL_GROUPS_MAX: f64 = 20_000.0;
const PARTIAL_GROUP_ROWS_MIN: f64 = 16.0;

/// A sort under a LIMIT keeps only the first rows, up to so many.
const TOP_ROWS_MAX: usize = 10_000;

/// A plan, and what its columns are called.
pub struct Lowered {
    pub plan: LogicalPlan,
    pub slots: Vec<Slot>,
}

pub struct Lowering {
    pub context: QueryContext,
    /// The running input of the root, if it has one.
    resumed: Option<Input>,
    depth: usize,
    next_name: usize,
    /// The average bytes of one row of each table that it reads, together.
    row_bytes: usize,
    /// The nearest sort or aggregate above takes its rows from several threads.
    is_parallel: bool,
    /// As in [`GatherPartitions`].
    pub(super) partial_aggregates: HashSet<String>,
}

impl Lowering {
    pub fn new(context: QueryContext, resumed: Option<Input>) -> Self {
        let partial_aggregates = HashSet::new();
        Self {
            context,
            resumed,
            depth: 0,
            next_name: 0,
            row_bytes: 1,
            is_parallel: false,
            partial_aggregates,
        }
    }

    /// Optimises and starts a plan that it has lowered.
    pub async fn run(self, plan: LogicalPlan) -> SqlResult<SendableRecordBatchStream> {
        let facts = &self.context.eval.facts;
        let batch_rows = (memory::batch_bytes_max() / self.row_bytes).clamp(1, BATCH_ROWS);
        let mut config = SessionConfig::new().with_target_partitions(1).with_batch_size(batch_rows);
        config.options_mut().optimizer.enable_dynamic_filter_pushdown = false;
        config.options_mut().optimizer.repartition_joins = false;
        config.options_mut().optimizer.repartition_aggregations = false;
        config.options_mut().execution.skip_partial_aggregation_probe_rows_threshold = usize::MAX;
        let gather = GatherPartitions { partial_aggregates: self.partial_aggregates };
        // Without functions by name, which plans of ours do not look up: to register them takes longer than most queries.
        let state = SessionStateBuilder::new()
            .with_config(config)
            .with_runtime_env(memory::runtime())
            .with_optimizer_rules(checkpoint::rules(rules::logical(), facts))
            .with_physical_optimizer_rules(rules::physical(gather))
            .build();
        let session = SessionContext::new_with_state(state);
        let physical = session.state().create_physical_plan(&plan).await.map_err(into_sql)?;
        let physical = physical.rewrite(&mut Pausing::new(facts.clone())).map_err(into_sql)?.data;
        let physical = checkpoint::plan(physical, facts).map_err(into_sql)?;
        let physical = widths::bound_batches(physical, facts).map_err(into_sql)?;
        datafusion::physical_plan::execute_stream(physical, session.task_ctx()).map_err(into_sql)
    }

    pub fn lower(&mut self, node: &Arc<Node>) -> SqlResult<Lowered> {
        self.context.exec.check_cancel()?;
        if let Some(input) = self.resumed.take_if(|input| Arc::ptr_eq(&input.node, node)) {
            return self.source(vec![Feed::Rows(input)], self.context.clone(), &node.fields);
        }
        self.depth += 1;
        let lowered = with_stack(|| self.operator(node));
        self.depth -= 1;
        lowered
    }

    fn operator(&mut self, node: &Arc<Node>) -> SqlResult<Lowered> {
        match &node.op {
            Op::Vectorized(input) => self.lower(input),
            _ if self.depth > DEPTH_MAX => self.rows_of(node),
            Op::Filter { input, predicate } => {
                let input = self.lower(input)?;
                let predicate = kernel::lower(predicate, &input.slots, &self.context.eval);
                let plan = build(LogicalPlanBuilder::from(input.plan).filter(predicate))?;
                Ok(Lowered { plan, slots: input.slots })
            }
            // DataFusion would leave out a volatile column that nothing reads.
            Op::Project { input, exprs }
                if !exprs.is_empty() && !exprs.iter().any(|e| e.is_volatile() || may_widen(e)) =>
            {
                let input = self.lower(input)?;
                self.project(input, exprs, &node.fields)
            }
            Op::Join(join) if is_hash_join(join) => self.join(join),
            Op::Aggregate(aggregate) if is_plain(aggregate) => {
                let input = self.lower_input(&aggregate.input, aggregate.is_parallel)?;
                let groups_max =
                    PARTIAL_GROUPS_MAX.min(aggregate.input.estimate.rows / PARTIAL_GROUP_ROWS_MIN);
                let keeps_rows =
                    aggregate.calls.iter().any(|call| call.distinct || !call.order.is_empty());
                let is_partial =
                    node.estimate.rows <= groups_max.max(PARTIAL_GROUP_ROWS_MIN) && !keeps_rows;
                self.group(input, &aggregate.groups, &aggregate.calls, is_partial)
            }
            Op::Sort(sort) if self.resumed.is_some() || is_whole_sort(sort) => {
                let input = self.lower_input(&sort.input, sort.is_parallel)?;
                let keys = self.sort_keys(&sort.keys, &input.slots);
                let bound = sort
                    .bound
                    .as_ref()
                    .map(|(limit, offset)| counts(Some(limit), offset.as_ref(), &self.context));
                let kept =
                    bound.transpose()?.map(|(skip, count)| skip.saturating_add(count).max(1));
                // DataFusion's heap for the first rows cannot spill.
                let kept = kept.filter(|kept| {
                    *kept <= TOP_ROWS_MAX && self.resumed.is_none() && sort.is_parallel
                });
                // The builder would take a key that the input also computes for one of its columns.
                let sort = SortPlan { expr: keys, input: Arc::new(input.plan), fetch: kept };
                Ok(Lowered { plan: LogicalPlan::Sort(sort), slots: input.slots })
            }
            _ => self.rows_of(node),
        }
    }

    /// The input of a sort or aggregate.
    fn lower_input(&mut self, input: &Arc<Node>, is_parallel: bool) -> SqlResult<Lowered> {
        let outer = std::mem::replace(&mut self.is_parallel, is_parallel);
        let lowered = self.lower(input);
        self.is_parallel = outer;
        lowered
    }

    /// A subplan that the row executor runs, in several copies if it is worth it.
    fn rows_of(&mut self, node: &Arc<Node>) -> SqlResult<Lowered> {
        if let Op::Read(read) = &node.op {
            self.row_bytes +=
                self.context.exec.average_bytes(&read.table, read.columns.iter().copied());
        }
        let shared = self.is_parallel.then(|| shared_scan(node, &self.context)).flatten();
        let (copies, context) = match shared {
            Some((scan, copies)) => {
                (copies, self.context.sharing(Arc::new(SharedScan::new(scan, copies))))
            }
            None => (1, self.context.clone()),
        };
        self.source((0..copies).map(|_| Feed::open(node)).collect(), context, &node.fields)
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

    /// Each feed is one partition.
    fn source(
        &mut self,
        feeds: Vec<Feed>,
        context: QueryContext,
        fields: &[Field],
    ) -> SqlResult<Lowered> {
        let slots = self.names(fields);
        let schema = Arc::new(schema_of(&slots));
        let partition = |feed| {
            Arc::new(Source::new(feed, types_of(fields), schema.clone(), context.clone())) as _
        };
        let table =
            StreamingTable::try_new(schema.clone(), feeds.into_iter().map(partition).collect());
        let table = table.map_err(into_sql)?;
        self.leaf(Arc::new(table), slots)
    }

    fn leaf(&mut self, provider: Arc<dyn TableProvider>, slots: Vec<Slot>) -> SqlResult<Lowered> {
        let name = format!("t{}", self.fresh());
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

    /// DataFusion hashes its left side.
    fn join(&mut self, join: &Join) -> SqlResult<Lowered> {
        let (left, right) = (self.lower(&join.left)?, self.lower(&join.right)?);
        let eval = &self.context.eval;
        let both: Vec<Slot> = left.slots.iter().chain(&right.slots).cloned().collect();
        let filter = join.filter.as_ref().map(|filter| kernel::lower(filter, &both, eval));
        let key = |(a, b): &(Expr, Expr)| {
            (comparable(a, &left.slots, eval), comparable(b, &right.slots, eval))
        };
        let (left_keys, right_keys): (Vec<DfExpr>, Vec<DfExpr>) = join.on.iter().map(key).unzip();
        let (kind, slots) = match join.kind {
            JoinType::Inner => (DfJoinType::Inner, both),
            JoinType::Left => (DfJoinType::Left, both),
            JoinType::Full => (DfJoinType::Full, both),
            JoinType::Semi => (DfJoinType::LeftSemi, left.slots),
            JoinType::Anti => (DfJoinType::LeftAnti, left.slots),
        };
        let joined = match join.method {
            JoinMethod::HashLeft => LogicalPlanBuilder::from(left.plan).join_with_expr_keys(
                right.plan,
                kind,
                (left_keys, right_keys),
                filter,
            ),
            JoinMethod::HashRight | JoinMethod::Lookup => LogicalPlanBuilder::from(right.plan)
                .join_with_expr_keys(left.plan, kind.swap(), (right_keys, left_keys), filter),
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
}

/// Whether it computes values of any size. Only the row executor ends a batch when those have filled it.
fn may_widen(expr: &Expr) -> bool {
    !matches!(expr, Expr::Column { .. })
        && *expr.sql_type() != SqlType::Numeric
        && widths::is_unbounded(&arrow_type(expr.sql_type()))
}

/// Each key must read its side, or DataFusion cannot tell whose it is.
fn is_hash_join(join: &Join) -> bool {
    let reads_sides = |(a, b): &(Expr, Expr)| !a.columns().is_empty() && !b.columns().is_empty();
    join.method != JoinMethod::Lookup
        && !join.keeps_order
        && (1..=JOIN_KEYS_MAX).contains(&join.on.len())
        && join.on.iter().all(reads_sides)
}

/// DataFusion cannot sort rows of which it has dropped every column.
fn is_whole_sort(sort: &physical::Sort) -> bool {
    sort.presorted == 0
        && (sort.bound.is_none() || sort.is_parallel)
        && sort.keys.iter().any(|key| !key.expr.columns().is_empty())
}

fn is_plain(aggregate: &Aggregate) -> bool {
    aggregate.presorted.is_empty() && !(aggregate.groups.is_empty() && aggregate.calls.is_empty())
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
