//! An online change outside a transaction block is a job. The client's session runs it. If its node is lost, another node runs the
//! statement again from its checkpoint (`sql/src/change_jobs.rs`).

use super::checkpoints;
use super::online::TableLock;
use crate::prepared::{Prepared, VersionedPlan};
use crate::server::caller::goes_on;
use crate::state::Session;
use core_domain::Feature;
use datum::Datum;
use executor::execution::ExecContext;
use executor::statement::Outcome;
use jobs::{Attachment, ChangeStatement, ChangeTask, Task};
use plan::DdlPlan;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;

/// How long a statement waits for its job to record the end.
const END_TIMEOUT: Duration = Duration::from_secs(5);
/// The session of the job has its own values for these.
const UNSAVED_SETTINGS: [&str; 9] = [
    "role",
    "session_authorization",
    "application_name",
    "client_encoding",
    "consistency",
    "default_transaction_isolation",
    "default_transaction_read_only",
    "statement_timeout",
    "transaction_timeout",
];

/// Runs a client's schema change, and ends the job that it may start.
pub(crate) async fn run_change(
    session: &mut Session,
    plan: &Arc<VersionedPlan>,
    prepared: &Arc<Prepared>,
    params: Vec<Datum>,
) -> SqlResult<Outcome> {
    let outcome = session.run(plan, prepared, params).await;
    let Some(attachment) = session.attachment.take() else { return outcome };
    session.job = None;
    let id = attachment.run.id;
    let error = match &outcome {
        Err(error) if session.server.is_shutting_down() => {
            return Err(error.clone().with_detail(goes_on(id)));
        }
        Err(error) => error.clone(),
        // It counts only if a second attempt has found nothing to change.
        Ok(_) => SqlError::new(sqlstate::QUERY_CANCELED, "the statement had nothing to do"),
    };
    // The job's row must not show a row to roles that may not read it.
    let mut recorded = error.clone();
    session.redact(&mut recorded);
    let ending = attachment.end(recorded, error.sqlstate.starts_with("57"));
    match (tokio::time::timeout(END_TIMEOUT, ending).await, outcome) {
        (Err(_), Err(error)) => {
            Err(error.with_hint(format!("Job {id} may not have ended yet: see shanghai.jobs.")))
        }
        (_, outcome) => outcome,
    }
}

/// Creates the job, unless the statement has one or the cluster cannot store it. `named` are the statement's tables.
pub(super) async fn start(
    session: &mut Session,
    (plan, prepared): (&DdlPlan, &Prepared),
    named: &[TableLock],
    ctx: &ExecContext,
) -> SqlResult<()> {
    if session.job.is_some() || !ctx.host.has_feature(Feature::SchemaChangeJobs) {
        return Ok(());
    }
    // Without named tables, another node could not tell whether the client has repeated the statement.
    let can_move = checkpoints::can_move(session, ctx) && !named.is_empty();
    let task = ChangeTask {
        creates_index: matches!(plan, DdlPlan::CreateIndex { .. }),
        statement: can_move.then(|| statement_of(session, prepared, named, ctx)),
        has_committed: false,
        checkpoint: None,
    };
    let text = prepared.parsed.as_ref().map_or("", |parsed| &parsed.fingerprint.text);
    let description = format!("{text} in database {}", session.database.name);
    let (role, core) = (session.effective.identity.user.to_string(), session.core.clone());
    session.server.start_jobs();
    let job = (Task::Change(task), description, role);
    match Attachment::start(&session.server, job, move || core.cancel()).await {
        Ok(attachment) => {
            session.job = Some(attachment.run.clone());
            session.attachment = Some(attachment);
        }
        Err(error) if error.sqlstate == sqlstate::CONFIGURATION_LIMIT_EXCEEDED => {
            let message = format!("the schema change runs without a job: {}", error.message);
            session.core.notice(SqlError::warning(sqlstate::WARNING, message));
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

fn statement_of(
    session: &Session,
    prepared: &Prepared,
    named: &[TableLock],
    ctx: &ExecContext,
) -> ChangeStatement {
    let saved = session.core.settings.lock().saved().into_iter();
    let saved = saved.filter(|(name, ..)| !UNSAVED_SETTINGS.contains(&name.as_str()));
    let tables = named.iter().filter_map(|(oid, _)| ctx.catalog.table(*oid));
    ChangeStatement {
        sql: prepared.text.to_string(),
        role: ctx.role(),
        database: ctx.database,
        settings: saved
            .filter_map(|(name, reset, own)| Some((name, own.or(reset)?.to_string())))
            .collect(),
        tables: tables.map(|table| (table.oid, ddl::digest(table))).collect(),
    }
}
