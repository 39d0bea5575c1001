//! The optimizer's view of a running statement: statistics, parameter values and settings.

use crate::execution::{ExecContext, Shared};
use crate::vector_index;
use catalog::statistics::TableStatistics;
use catalog::{IndexId, Oid, TableDescriptor};
use expr::Expr;
use plan::optimize::{
    Choice, Environment, Executor, Optimizer, Options, Plans, Tables, VectorIndexes,
};
use plan::physical::{Division, Node, Op, Read};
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

fn in_environment<T>(
    ctx: &ExecContext,
    work: impl FnOnce(&dyn Optimizer, Environment<'_>) -> T,
) -> T {
    let _span = telemetry::trace::span("optimize");
    let mut options = planner_options(&ctx.host.effective(), ctx.host.shared());
    if ctx.calls_routines {
        // Routines run one at a time, and no other task may read meanwhile.
        (options.executor, options.parallel_workers) = (Executor::Row, 0);
    }
    if !vector_index::is_searchable(ctx) {
        options.vector_indexes = VectorIndexes::Unusable;
    }
    work(ctx.host.shared().optimizer, Environment { tables: ctx, eval: &ctx.eval(), options })
}

/// The plan of a statement's query for this execution, from `plans` if it has one.
pub fn plan(rel: &Rel, plans: &Plans, ctx: &ExecContext) -> SqlResult<Arc<Node>> {
    in_environment(ctx, |optimizer, env| optimizer.optimize_cached(rel, plans, env))
}

/// The same for a query that is fetched in parts. DataFusion cannot go on reading under a later statement.
pub(super) fn plan_for_rows(rel: &Rel, plans: &Plans, ctx: &ExecContext) -> SqlResult<Arc<Node>> {
    in_environment(ctx, |optimizer, env| {
        let options = Options { executor: Executor::Row, ..env.options };
        optimizer.optimize_cached(rel, plans, Environment { options, ..env })
    })
}

/// The same for a cursor, which may be closed early.
pub(super) fn plan_for_cursor(rel: &Rel, plans: &Plans, ctx: &ExecContext) -> SqlResult<Arc<Node>> {
    in_environment(ctx, |optimizer, env| {
        let fetched_millionths = Some(ctx.host.effective().cursor_millionths);
        let options = Options { fetched_millionths, ..env.options };
        optimizer.optimize_cached(rel, plans, Environment { options, ..env })
    })
}

pub(crate) fn plan_once(rel: &Rel, ctx: &ExecContext) -> SqlResult<Arc<Node>> {
    in_environment(ctx, |optimizer, env| optimizer.optimize(rel, env))
}

/// The cheapest way to the rows for which `condition` holds.
pub(crate) fn choose_access(
    table: &Arc<TableDescriptor>,
    condition: Option<&Expr>,
    ctx: &ExecContext,
) -> Choice {
    in_environment(ctx, |optimizer, env| {
        let conjuncts = condition.map(|own| optimizer.decided(table, own, env)).unwrap_or_default();
        optimizer.choose_access(table, conjuncts, &[], env)
    })
}

/// An access that is already chosen as a node, for EXPLAIN.
pub fn table_plan(
    table: &Arc<TableDescriptor>,
    access: &Access,
    filter: Option<&Expr>,
    ctx: &ExecContext,
) -> Arc<Node> {
    let estimate =
        in_environment(ctx, |optimizer, env| optimizer.estimate_access(table, access, filter, env));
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
