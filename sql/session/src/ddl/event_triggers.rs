//! Fires event triggers around a schema change. They run in its transaction, and as its role.

use super::schema_locks::{self, BegunDdl, Source};
use crate::routines;
use crate::session_core::{FiringEvent, SessionCore};
use crate::state::Session;
use catalog::Catalog;
use catalog::event_trigger::DdlEvent;
use ddl::events::{DdlReport, event_tag};
use sql_base::Row;
use sql_error::SqlResult;
use std::sync::Arc;

/// Runs the schema change of a client or a routine. Returns its tag.
pub(crate) async fn run_command(
    session: &mut Session,
    mut begun: BegunDdl,
    source: Source<'_>,
) -> SqlResult<executor::statement::Outcome> {
    let tag = event_tag(begun.statement()?, &begun.plan.planned);
    let Some(tag) = tag.filter(|_| may_fire(session, &begun.ctx.catalog)) else {
        return schema_locks::run_ddl(session, begun, source, None).await;
    };
    if Box::pin(fire(session, DdlEvent::CommandStart, tag, Vec::new())).await? {
        // The triggers may have changed the schema.
        begun = Box::pin(schema_locks::plan_ddl(session, source, &begun.ctx.params)).await?;
    }
    let mut report = DdlReport::default();
    let done = Box::pin(schema_locks::run_ddl(session, begun, source, Some(&mut report))).await?;
    if !report.dropped.is_empty() {
        Box::pin(fire(session, DdlEvent::Drop, tag, report.dropped)).await?;
    }
    Box::pin(fire(session, DdlEvent::CommandEnd, tag, report.commands)).await?;
    Ok(done)
}

fn may_fire(session: &Session, catalog: &Catalog) -> bool {
    !catalog.event_triggers_of(session.database.oid).is_empty()
        && (session.effective.identity.internal.is_none() || session.job.is_some())
        && session.core.settings.lock().show("event_triggers").is_ok_and(|own| own == "on")
}

/// Returns whether a trigger has run.
async fn fire(
    session: &mut Session,
    event: DdlEvent,
    tag: &str,
    rows: Vec<Row>,
) -> SqlResult<bool> {
    let catalog = session.catalog().await?;
    let is_replica = session.effective.is_replica;
    let triggers = catalog.event_triggers_of(session.database.oid).iter().filter(|own| {
        own.event == event
            && own.enabled.fires(is_replica)
            && (own.tags.is_empty() || own.tags.iter().any(|own| own == tag))
    });
    let functions = Vec::from_iter(triggers.map(|own| own.function));
    let outer = session.core.firing_event.lock().replace(FiringEvent { event, rows });
    let _restore = Restore(session.core.clone(), outer);
    for function in &functions {
        routines::fire_event_trigger(session, *function, [event.name(), tag]).await?;
    }
    Ok(!functions.is_empty())
}

/// Gives the session back the event of an outer trigger, also if the statement is cancelled.
struct Restore(Arc<SessionCore>, Option<FiringEvent>);

impl Drop for Restore {
    fn drop(&mut self) {
        *self.0.firing_event.lock() = self.1.take();
    }
}
