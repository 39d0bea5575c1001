//! Gives a client's statement its pin, and adds its execution to the history of plans.

use crate::monitor::statements::{Execution, StatementKey};
use crate::state::Session;
use core_domain::time::cluster_micros;
use core_domain::{DomainEvent, Feature};
use plan::hints::PinOutcome;
use plan_history::{Finding, PinUse};
use sql_error::{SqlError, sqlstate};

/// Returns when the pin was made, if the statement has one.
#[inline]
pub(super) fn begin(session: &mut Session, query_id: i64) -> Option<i64> {
    let pin = session.server.settings.rules.pin(session.database.oid, query_id);
    let made_at = pin.as_ref().map(|pin| pin.made_at);
    session.meter.pin = pin.map(|pin| pin.hints);
    made_at
}

#[inline]
pub(super) fn finish(
    session: &mut Session,
    (key, text): (StatementKey, &str),
    pin_made_at: Option<i64>,
    execution: &Execution,
    error: Option<&SqlError>,
) {
    session.meter.pin = None;
    let Some(executed) = session.meter.take_plan() else { return };
    // A slow plan may never get past `statement_timeout`. Other errors say nothing about its speed.
    let is_timed = error.is_none_or(|error| error.sqlstate == sqlstate::QUERY_CANCELED);
    let has_choice = !executed.outline.hints.is_empty() || pin_made_at.is_some();
    if !is_timed || !has_choice || execution.earlier.is_some() {
        return;
    }
    let pin = pin_made_at.and_then(|made_at| match &executed.pin {
        PinOutcome::None => None,
        PinOutcome::Used => Some(PinUse { made_at, problem: None }),
        PinOutcome::Skipped(problem) => Some(PinUse { made_at, problem: Some(problem) }),
    });
    let planned = plan_history::Execution {
        plan: executed.outline.id,
        hints: &executed.outline.hints,
        shape: &executed.outline.shape,
        took: execution.took.saturating_sub(execution.waited),
        rows: error.is_none().then_some(execution.rows),
        pin,
        at: cluster_micros(),
    };
    for finding in session.server.monitor.plans.record(key, text, &planned) {
        announce(session, key.id, &finding);
    }
}

#[cold]
fn announce(session: &Session, id: i64, finding: &Finding) {
    let statement = format!("statement {id} in database \"{}\"", session.database.name);
    let description = match finding {
        Finding::Slower { plan, median_ms, old_plan, old_median_ms } => format!(
            "{statement} takes {median_ms:.1} ms with plan {plan}, and took {old_median_ms:.1} ms with plan {old_plan}"
        ),
        Finding::PinSkipped { problem } => format!("the pin of {statement} is skipped: {problem}"),
    };
    tracing::warn!(target: "sql::session::plans", queryid = id, description, "a plan needs attention");
    let config = &session.server.config;
    if config.cluster_view.cluster_version().allows(Feature::StatementRules) {
        config.events.publish(DomainEvent::Plan { description });
    }
}
