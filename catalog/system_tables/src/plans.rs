//! `shanghai.plans` and `shanghai.statement_rules`.

use crate::row::{Row, time};
use crate::{PlanInfo, RuleAction, StatementPlans, VirtualContext};
use catalog::builtin::roles::READ_ALL_STATS;
use catalog::{Catalog, VirtualTable};
use datum::Datum;

pub(crate) fn plans(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |statement: &StatementPlans, plan: &PlanInfo| {
        let is_regression = statement.regression().is_some_and(|(new, _)| new.id == plan.id);
        Row::new(table)
            .put("database_name", catalog.database(statement.database).map(|own| &own.name))
            .put("role_name", catalog.role(statement.role).map(|own| &own.name))
            .put("queryid", statement.id)
            .put("query", &statement.text)
            .put("plan_id", plan.id)
            .put("calls", plan.calls)
            .put("interrupted", plan.interrupted)
            .put("rows", plan.rows)
            .put("mean_ms", plan.total_ms / plan.calls.max(1) as f64)
            .put("recent_ms", plan.recent_ms)
            .put("first_used_at", time(Some(plan.first_used)))
            .put("last_used_at", time(Some(plan.last_used)))
            .put("slower_than", plan.slower_than)
            .put("is_regression", is_regression)
            .put("is_pinned", context.statement_rules.iter().any(|rule| rule.pins(statement, plan)))
            .put("plan", &plan.shape)
            .put("hints", plan.hints.as_deref())
            .done()
    };
    let shown = context.plans.iter().filter(|own| {
        context.rights.sees_activity_of(own.role) && catalog.database(own.database).is_some()
    });
    shown.flat_map(|own| own.plans.iter().map(|plan| row(own, plan))).collect()
}

/// A rule has the text of any role's statement, so only monitoring roles see it.
pub(crate) fn statement_rules(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let shown = context.statement_rules.iter().filter(|_| context.rights.inherits(READ_ALL_STATS));
    let rows = shown.filter_map(|rule| {
        let attempt = rule.last_attempt(&context.plans);
        let row = Row::new(table)
            .put("database_name", &catalog.database(rule.database)?.name)
            .put("queryid", rule.id)
            .put("query", rule.text.as_deref())
            .put("kind", rule.kind())
            .put("last_tried_at", time(attempt.map(|own| own.at)))
            .put("problem", attempt.and_then(|own| own.problem.as_deref()))
            .put("created_by", &rule.made_by)
            .put("created_at", time(Some(rule.made_at)));
        let row = match &rule.action {
            RuleAction::Pin { plan, hints } => row.put("plan_id", *plan).put("hints", hints),
            RuleAction::Block { reason } => row.put("reason", reason),
        };
        Some(row.done())
    });
    rows.collect()
}
