//! The optimizer: from a bound query to the cheapest physical plan.
//!
//! ```text
//! Rel ──import──▶ logical tree ──rewrite──▶ ──prune──▶ normal form ──build──▶ physical::Node
//!                 └───────── once per statement ─────────┘           └ per statistics and parameters ┘
//!
//! logical.rs     the tree; every column has one number in the whole query
//! import.rs      flattens views and subqueries, and defers the select list
//! rewrite.rs     moves conditions down        join_graph.rs  the same through joins
//! conditions.rs  facts about conditions       prune.rs       removes what nothing reads
//! estimate.rs    selectivities                cost.rs        the cost model
//! read.rs        the index for one table      join_search.rs the order and methods of joins
//! join_order.rs  builds those joins           decorrelate.rs subqueries as joins
//! transient_index.rs  hash tables for correlated subqueries
//! build.rs       all other operators          builder.rs     column positions and correlation
//! switches.rs    conditions that parameters turn off
//! barrier.rs     conditions at security barriers
//! guards.rs      conditions behind one with a subquery
//! partitions.rs  partition pruning            inverted.rs    scans of inverted indexes
//! nearest.rs     scans of vector indexes
//! ```
//!
//! Apart from switches, statistics and parameter values steer only the estimates: every plan is right for all of them.
//! [`Plans`] keeps a
//! plan for each order of magnitude of the row counts that a statement's parameters select.

pub(crate) mod barrier;
mod build;
mod builder;
pub(crate) mod conditions;
mod cost;
mod decorrelate;
mod estimate;
mod guards;
mod import;
mod inverted;
mod join_graph;
mod join_order;
mod join_search;
mod logical;
mod nearest;
mod partitions;
mod prune;
mod read;
mod rewrite;
mod switches;
mod system;
mod transient_index;

pub(crate) use switches::has_switch;

use crate::plan::physical::{Estimate, Node};
use crate::plan::{Access, Rel, SortKey};
use crate::{PlanError, Result};
use catalog::statistics::TableStatistics;
use catalog::{IndexId, TableDescriptor};
use cost::Wanted;
use datum::TypeContext;
use estimate::Estimator;
use expr::{EvalContext, Expr, NoSession};
use logical::{Columns, Query, Scan};
use std::sync::{Arc, Mutex, PoisonError};

/// Plans that one statement keeps for different parameter values; the oldest makes room.
const PLANS_MAX: usize = 8;

/// Joins are tried for the first subqueries of a query, up to so many, as long as its plan costs at least so much.
const JOINED_SUBQUERIES_MAX: usize = 12;
const JOINED_COST_MIN: f64 = 2000.0;

/// What the optimizer knows of tables beyond their descriptors.
pub trait Tables {
    fn statistics(&self, table: &TableDescriptor) -> Option<Arc<TableStatistics>>;

    /// Changes whenever `statistics` does.
    fn statistics_version(&self) -> u64;

    /// The predicate of a partial index, over the table's row.
    fn index_predicate(&self, table: &Arc<TableDescriptor>, index: IndexId) -> Option<Expr>;

    /// The same for the expressions among an index's keys.
    fn index_expressions(
        &self,
        _table: &Arc<TableDescriptor>,
        _index: IndexId,
    ) -> Option<Vec<Expr>> {
        None
    }
}

#[derive(Clone, Copy)]
pub struct Environment<'a> {
    pub tables: &'a dyn Tables,
    /// With the statement's parameters. Planning stops when its statement is cancelled.
    pub eval: &'a EvalContext<'a>,
    pub options: Options,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub executor: Executor,
    /// `enable_indexscan = off`: every table is read whole.
    pub avoids_indexes: bool,
    pub vector_indexes: VectorIndexes,
    /// The input of a sort or aggregate runs in parallel from this estimated cost on; `None`: never.
    pub parallel_cost: Option<u64>,
    /// The size of the column cache. Zero if scans do not use it.
    pub column_cache_bytes: usize,
    /// What the transient indexes of one plan may take.
    pub transient_bytes: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VectorIndexes {
    #[default]
    ByCost,
    /// `enable_seqscan = off`: no table is read whole if one serves.
    Preferred,
    /// The transaction cannot search them.
    Unusable,
}

/// The setting `executor`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Executor {
    /// DataFusion for large sorts, aggregates and joins, else the row executor.
    #[default]
    Auto,
    Row,
    /// DataFusion for every operator that it has.
    Vectorized,
}

/// Plans a query once.
///
/// # Errors
/// 57014 if the statement is cancelled; 54001 if the query grows too large.
pub fn optimize(rel: &Rel, env: Environment<'_>) -> Result<Arc<Node>> {
    Ok(cheapest(rel, &as_written(rel, env)?, env)?.node)
}

fn as_written(rel: &Rel, env: Environment<'_>) -> Result<Query> {
    normalize(rel, &[], env)?
        .ok_or_else(|| PlanError::new("XX000", "the planner has lost the query"))
}

/// As `import::import`.
fn normalize(rel: &Rel, joined: &[usize], env: Environment<'_>) -> Result<Option<Query>> {
    let Some(mut query) = import::import(rel, joined, env.eval)? else { return Ok(None) };
    rewrite::rewrite(&mut query, env.eval)?;
    prune::prune(&mut query);
    Ok(Some(query))
}

#[derive(Clone)]
struct Chosen {
    node: Arc<Node>,
    /// The form that it was built from, if that has joins for subqueries. Other partitions may be pruned there.
    form: Option<Arc<Query>>,
}

/// Tries each subquery of `query` as a join, and keeps that if it makes the plan cheaper.
fn cheapest(rel: &Rel, query: &Query, env: Environment<'_>) -> Result<Chosen> {
    let (mut best, mut joined) =
        (Chosen { node: builder::build(query, env)?, form: None }, Vec::new());
    for subquery in 0..query.subqueries.min(JOINED_SUBQUERIES_MAX) {
        if best.node.estimate.total < JOINED_COST_MIN {
            break;
        }
        let tried = [&joined[..], &[subquery]].concat();
        let Some(form) = normalize(rel, &tried, env)? else { continue };
        let node = builder::build(&form, env)?;
        if node.estimate.total < best.node.estimate.total {
            (best, joined) = (Chosen { node, form: Some(Arc::new(form)) }, tried);
        }
    }
    Ok(best)
}

/// The plans that have been made for one query. A copy starts empty.
#[derive(Default)]
pub struct Plans(Mutex<Vec<Arc<Known>>>);

/// The plans for one setting of the query's switches.
struct Known {
    query: Arc<Query>,
    statistics_version: u64,
    options: Options,
    /// By the magnitudes of what depends on parameters.
    plans: Vec<(Vec<u8>, Chosen)>,
}

impl Plans {
    /// The plan of `rel`, which is the same query at every call.
    ///
    /// # Errors
    /// As [`optimize`].
    pub fn get(&self, rel: &Rel, env: Environment<'_>) -> Result<Arc<Node>> {
        let slot = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fits = |known: &Known| known.query.fits(env.eval);
        let known = slot().iter().find(|known| fits(known)).cloned();
        let query = match &known {
            Some(known) => known.query.clone(),
            None => Arc::new(as_written(rel, env)?),
        };
        let (statistics_version, options) = (env.tables.statistics_version(), env.options);
        let current = known.filter(|known| {
            known.statistics_version == statistics_version && known.options == options
        });
        let plans = current.as_ref().map_or(&[][..], |known| &known.plans);
        let magnitudes = estimate::magnitudes(&query, env);
        let serves = |plan: &Chosen| plan.form.as_ref().is_none_or(|form| form.fits(env.eval));
        if let Some((_, plan)) = plans.iter().find(|(own, plan)| *own == magnitudes && serves(plan))
        {
            return Ok(plan.node.clone());
        }
        let plan = cheapest(rel, &query, env)?;
        let mut plans = plans[plans.len().saturating_sub(PLANS_MAX - 1)..].to_vec();
        plans.push((magnitudes, plan.clone()));
        let mut all = slot();
        all.retain(|known| !fits(known));
        if all.len() == PLANS_MAX {
            all.remove(0);
        }
        all.push(Arc::new(Known { query, statistics_version, options, plans }));
        Ok(plan.node)
    }
}

impl Clone for Plans {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl std::fmt::Debug for Plans {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Plans")
    }
}

/// How the whole rows of one table are found.
pub struct Choice {
    pub access: Access,
    /// What the access does not guarantee.
    pub filter: Option<Expr>,
    pub estimate: Estimate,
    /// So many of the wanted sort keys are in order.
    pub sorted: usize,
    /// No two rows agree in those keys, unless the transaction has reused a unique value.
    pub is_total_order: bool,
    /// Other statistics might lead to another access.
    pub is_contested: bool,
}

/// The cheapest access for `conjuncts`, which are over the table's row, as `order` is.
pub fn choose_access(
    table: &Arc<TableDescriptor>,
    conjuncts: Vec<Expr>,
    order: &[SortKey],
    env: Environment<'_>,
) -> Choice {
    let mut columns = Columns::default();
    let scan = Scan { conjuncts, ..columns.add_table(table, &[]) };
    let estimator = Estimator::new(&columns, env);
    // Without a row count, an order that saves the sort is taken to be wanted for its first rows.
    let wanted = Wanted::new(order, (!order.is_empty()).then_some(1.0));
    let request = read::Request { needs_rows: true, ..read::Request::new(&scan, wanted) };
    let best = read::best(&estimator, &request);
    let may_be_partial = table.secondary_indexes().any(|index| index.predicate.is_some());
    let may_be_computed = table.secondary_indexes().any(|index| !index.expressions.is_empty());
    let has_rivals = best.rivals > 0
        || ((may_be_partial || may_be_computed) && !scan.conjuncts.is_empty())
        || (may_be_computed && !order.is_empty());
    Choice {
        filter: best.filter(&scan),
        estimate: best.estimate,
        sorted: best.path.sorted,
        is_total_order: best.path.is_total_order,
        is_contested: has_rivals && !best.path.access.is_point(),
        access: best.path.access,
    }
}

/// The estimate of an access that is already chosen, and of its filter.
pub fn estimate_access(
    table: &Arc<TableDescriptor>,
    access: &Access,
    filter: Option<&Expr>,
    env: Environment<'_>,
) -> Estimate {
    let mut columns = Columns::default();
    let scan = columns.add_table(table, &[]);
    let estimator = Estimator::new(&columns, env);
    let read = read::estimate_access(&estimator, &scan, access);
    read.streamed(read.rows * estimator.of_scan(&scan, filter), 0.0)
}

/// [`choose_access`] while a statement is bound.
pub(crate) fn access_without_statistics(
    table: &Arc<TableDescriptor>,
    conjuncts: Vec<Expr>,
    order: &[SortKey],
) -> Choice {
    let types = TypeContext::default();
    let eval = EvalContext::new(&types, &NoSession);
    let env = Environment { tables: &Unknown, eval: &eval, options: Options::default() };
    choose_access(table, conjuncts, order, env)
}

/// Tables of which only the descriptors are known.
pub struct Unknown;

impl Tables for Unknown {
    fn statistics(&self, _: &TableDescriptor) -> Option<Arc<TableStatistics>> {
        None
    }

    fn statistics_version(&self) -> u64 {
        0
    }

    fn index_predicate(&self, _: &Arc<TableDescriptor>, _: IndexId) -> Option<Expr> {
        None
    }
}

/// Runs a step of a recursion over a plan, which may be thousands of levels deep.
fn deeper<T>(step: impl FnOnce() -> T) -> T {
    crate::stack::with_stack(step)
}
