//! Quick tests of whether a plan might run on other nodes. Only a plan that passes goes to the vectorized executor for placement.

use crate::execution::{ExecContext, QueryContext};
use plan::OltpPlan;
use plan::optimize::Executor;
use plan::physical::{Node, Op};
use settings::Distribution;

/// A cheaper plan reads too few rows to gain from other nodes, wherever those rows are.
const COST_MIN: f64 = 4000.0;

/// A quick test. If it fails, [`place`](crate::execution::VectorizedEngine::place) would change nothing.
pub fn may_place(node: &Node, context: &QueryContext) -> bool {
    let exec = &context.exec;
    // A subquery with correlation variables runs many times.
    context.fragment.is_none()
        && context.eval.subqueries.is_empty()
        && !matches!(node.op, Op::Exchange(_))
        && is_allowed(node.estimate.total, exec)
}

/// The quick test for [`place_scan`](crate::execution::VectorizedEngine::place_scan).
pub(crate) fn may_place_scan(plan: &OltpPlan, ctx: &ExecContext) -> bool {
    plan.filter.is_some()
        && plan.access.is_whole_table()
        && !plan.is_ordered
        && (&plan.limit, &plan.offset, plan.lock) == (&None, &None, None)
        && is_allowed(f64::INFINITY, ctx)
}

fn is_allowed(cost: f64, ctx: &ExecContext) -> bool {
    let settings = ctx.host.effective();
    let is_wanted = match settings.distribution {
        Distribution::Auto => cost >= COST_MIN,
        Distribution::On => true,
        Distribution::Off => false,
    };
    is_wanted
        && ctx.planner().executor != Executor::Row
        && !ctx.calls_routines
        && ctx.txn.summary().is_distributed
        && ctx.host.has_feature(core_domain::Feature::DistributedQueries)
}
