//! The optimizer's view of a running statement: statistics, parameter values, settings and hints.

use crate::execution::{ExecContext, Shared};
use crate::vector_index;
use catalog::statistics::TableStatistics;
use catalog::{IndexId, Oid, TableDescriptor};
use expr::Expr;
use plan::optimize::{
    Choice, Environment, Executor, Optimizer, Options, Plans, Tables, Target, VectorIndexes,
};
use plan::physical::{Division, Node, Op, Read};
use plan::steering::steered;
use plan::{Access, Field, Rel};
use settings::{ColumnCacheMode, Effective};
use sql_base::memory;
use sql_error::SqlResult;
use std::sync::Arc;

/// The transient indexes of a plan may take this share of the memory for queries.
const TRANSIENT_SHARE: usize = 16;

impl Tables for ExecContext {
    fn statistics(&self, table: &TableDescriptor) -> Option<Arc<TableStatistics>> {
        self.host.shared().statistics.of(table)
    }

    fn statistics_version(&self) -> u64 {
        self.host.shared().statistics.version()
    }

    fn index_predicate(&self, table: &Arc<TableDescriptor>, index: IndexId) -> Option<Expr> {
        self.code(table).ok()?.index(index).ok()?.predicate.clone()
    }

    fn index_expressions(&self, table: &Arc<TableDescriptor>, index: IndexId) -> Option<Vec<Expr>> {
        Some(self.code(table).ok()?.index(index).ok()?.expressions.clone())
    }

    fn may_use_partition(&self, table: Oid, partition: Oid) -> bool {
        self.has_chosen(table, partition)
    }
}

impl ExecContext {
    /// The average bytes of some columns of a table together; zero without statistics.
    pub fn average_bytes(
        &self,
        table: &TableDescriptor,
        ordinals: impl Iterator<Item = usize>,
    ) -> usize {
        let Some(statistics) = self.statistics(table) else { return 0 };
        let columns = ordinals.filter_map(|at| statistics.column(table.columns.get(at)?.id));
        columns.map(|column| column.bytes).sum::<f64>() as usize
    }
}

/// The options that follow from a session's settings and from the node's memory.
pub fn planner_options(effective: &Effective, shared: &Shared) -> Options {
    let mut options = effective.planner;
    options.transient_bytes = memory::budget() / TRANSIENT_SHARE;
    if !matches!(effective.column_cache, ColumnCacheMode::Off) {
        options.column_cache_bytes = shared.vectorized.column_cache_capacity();
    }
    options
}

fn session_options(ctx: &ExecContext) -> Options {
    planner_options(&ctx.host.effective(), ctx.host.shared())
}

fn in_environment<T>(
    ctx: &ExecContext,
    mut options: Options,
    work: impl FnOnce(&dyn Optimizer, Environment<'_>) -> T,
) -> T {
    let _span = telemetry::trace::span("optimize");
    if ctx.calls_routines {
        // Routines run one at a time, and no other task may read meanwhile.
        (options.executor, options.parallel_workers) = (Executor::Row, 0);
    }
    if !vector_index::is_searchable(ctx) {
        options.vector_indexes = VectorIndexes::Unusable;
    }
    work(ctx.host.shared().optimizer, Environment { tables: ctx, eval: &ctx.eval(), options })
}

/// Every query that is planned with its statement comes through here, and so meets its hints or its pin. No hint undoes what `adjust`
/// does to the settings.
fn plan_steered(
    rel: &Rel,
    plans: &Plans,
    ctx: &ExecContext,
    adjust: impl Fn(Options) -> Options,
) -> SqlResult<Arc<Node>> {
    steered(ctx.steering.as_deref(), plans, session_options(ctx), |hints, options| {
        in_environment(ctx, adjust(options), |optimizer, env| {
            optimizer.optimize_cached(rel, plans, hints, env)
        })
    })
}

/// The plan of a statement's query for this execution, from `plans` if it has one.
pub fn plan(rel: &Rel, plans: &Plans, ctx: &ExecContext) -> SqlResult<Arc<Node>> {
    plan_steered(rel, plans, ctx, |options| options)
}

/// The same for a query that is fetched in parts. DataFusion cannot go on reading under a later statement.
pub(super) fn plan_for_rows(rel: &Rel, plans: &Plans, ctx: &ExecContext) -> SqlResult<Arc<Node>> {
    plan_steered(rel, plans, ctx, |options| Options { executor: Executor::Row, ..options })
}

/// The same for a cursor, which may be closed early.
pub(super) fn plan_for_cursor(rel: &Rel, plans: &Plans, ctx: &ExecContext) -> SqlResult<Arc<Node>> {
    let fetched_millionths = Some(ctx.host.effective().cursor_millionths);
    plan_steered(rel, plans, ctx, |options| Options { fetched_millionths, ..options })
}

/// For a query that is made while its statement runs, such as the recheck of a changed row.
pub(super) fn plan_once(rel: &Rel, ctx: &ExecContext) -> SqlResult<Arc<Node>> {
    in_environment(ctx, session_options(ctx), |optimizer, env| optimizer.optimize(rel, env))
}

/// The cheapest way to the rows that a statement changes.
pub(crate) fn choose_target(target: Target<'_>, ctx: &ExecContext) -> SqlResult<Choice> {
    steered(ctx.steering.as_deref(), target.plans, session_options(ctx), |hints, options| {
        Ok(in_environment(ctx, options, |optimizer, env| {
            optimizer.choose_target(target, hints, env)
        }))
    })
}

/// An access that is already chosen as a node, for EXPLAIN.
pub fn table_plan(
    table: &Arc<TableDescriptor>,
    access: &Access,
    filter: Option<&Expr>,
    ctx: &ExecContext,
) -> Arc<Node> {
    let estimate = in_environment(ctx, session_options(ctx), |optimizer, env| {
        optimizer.estimate_access(table, access, filter, env)
    });
    let fields =
        table.columns.iter().map(|column| Field::new(&column.name, column.ty.clone())).collect();
    let columns = (0..table.columns.len()).collect();
    let read = Read {
        table: table.clone(),
        alias: None,
        access: access.clone(),
        filter: filter.cloned(),
        columns,
        keeps_order: true,
        division: Division::Whole,
    };
    Arc::new(Node { op: Op::Read(Arc::new(read)), fields, estimate })
}
