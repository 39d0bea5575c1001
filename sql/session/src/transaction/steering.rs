//! Gives an execution its pin, and the meter its plans.

use crate::state::Session;
use plan::steering::Steering;
use plan::{DdlPlan, ExplainOptions, Plan, Planned};
use sql_error::SqlError;
use std::sync::Arc;

/// `None` for a statement that has no hints, and does not ask the optimizer.
pub(super) fn begin(session: &mut Session, planned: &Planned) -> Option<Arc<Steering>> {
    let statement = planned.steerable.clone()?;
    let settings = &session.effective;
    if let (Some(hints), Some(severity)) = (&statement.hints, settings.hint_messages)
        && !settings.planner.ignores_hints
        && let Some(error) = hints.errors().into_iter().next()
    {
        let mut notice = SqlError::notice(format!("pg_hint_plan: {error}"));
        notice.severity = severity;
        session.core.notice(notice);
    }
    if let Some(explain) = explain_options(&planned.plan) {
        let pin = session.server.settings.rules.pin(session.database.oid, explain.query_id);
        let pin = pin.map(|pin| pin.hints);
        return Some(Arc::new(Steering::new(statement, pin)));
    }
    if session.routines.is_nested() {
        return Some(Arc::new(Steering::new(statement, None)));
    }
    let steering = Arc::new(Steering::new(statement, session.meter.pin.clone()));
    session.meter.planned = Some(steering.clone());
    Some(steering)
}

/// `None` unless the statement is an EXPLAIN.
pub(crate) fn explain_options(plan: &Plan) -> Option<ExplainOptions> {
    match plan {
        Plan::Explain(explain) => Some(explain.options),
        Plan::Ddl(ddl) if let DdlPlan::CreateTableAs { explain, .. } = &**ddl => *explain,
        _ => None,
    }
}
