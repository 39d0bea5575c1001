//! CREATE and DROP INDEX CONCURRENTLY: the statement commits the first step together with a job, and waits for that.

use crate::prepared::{Prepared, VersionedPlan};
use crate::server::caller::goes_on;
use crate::session_core::SessionCore;
use crate::state::Session;
use catalog::Catalog;
use datum::Datum;
use executor::ddl::{self, SchemaChange};
use executor::execution::ExecContext;
use executor::statement::Outcome;
use executor::table_code::TableCode;
use jobs::{Goal, IndexTask, Task, store};
use plan::DdlPlan;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;

/// How long a cancelled statement waits for its job to clean up, so that the client can repeat it at once.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn change_index_online(
    session: &mut Session,
    plan: &Arc<VersionedPlan>,
    prepared: &Arc<Prepared>,
    params: Vec<Datum>,
) -> SqlResult<Outcome> {
    let limits = session.limits();
    let outcome = session.run(plan, prepared, params).await?;
    let Some(id) = session.index_job.take() else { return Ok(outcome) };
    session.server.look_for_jobs();
    let caller = session.caller();
    let ended = tokio::select! {
        // A terminated session also ends the wait, which would leave the job running.
        biased;
        error = session.core.limit_reached(limits) => cancel_index_job(session, id, error).await,
        job = caller.await_job(id, false) => job.and_then(|job| job.outcome().transpose().map(drop)),
    };
    // The next statement is planned on the job's result. If this fails, the node catches up by itself.
    let _ = tokio::time::timeout(CLEAN_UP_TIMEOUT, session.server.catalog.refresh()).await;
    ended.map(|()| outcome)
}

/// The table of a statement that takes only a first step. `None`: it runs in one step, as without CONCURRENTLY.
pub(super) fn online_table(
    core: &SessionCore,
    plan: &DdlPlan,
    ctx: &ExecContext,
) -> SqlResult<Option<u32>> {
    if !plan.is_concurrent() {
        return Ok(None);
    }
    let tables = ddl::tables_of(plan, &ctx.catalog);
    let table = tables.first().and_then(|(table, _)| ctx.catalog.table(*table));
    // Temporary tables and materialized views have no writers to block.
    let Some(table) = table.filter(|table| !plan.is_local() && table.materialized.is_none()) else {
        return Ok(None);
    };
    // Its errors count only once the table is locked.
    if let Ok(change) = SchemaChange::first_step(plan, ctx.catalog.next_oid(), ctx)
        && let Some((table, index)) = change.job_index().and_then(|it| change.catalog().index(it))
        && !matches!(plan, DdlPlan::Drop { .. })
        && TableCode::new(table, change.catalog())?.index(index.id)?.calls_routine()
    {
        // A job has no session to run the function in.
        let why = "the statement blocks writers, because the index calls a user-defined function";
        core.warn_once(&syntax::ignored_text("CONCURRENTLY", why));
        return Ok(None);
    }
    Ok(Some(table.oid))
}

/// Writes the job that follows a first step, in the statement's transaction.
pub(super) async fn start_index_job(
    session: &mut Session,
    plan: &DdlPlan,
    index: u32,
    changed: &Catalog,
    ctx: &ExecContext,
) -> SqlResult<()> {
    if let Some((table, index)) = changed.index(index) {
        let goal = if matches!(plan, DdlPlan::Drop { .. }) { Goal::Drop } else { Goal::Create };
        let task = IndexTask::new(
            goal,
            index,
            session.effective.lock_timeout,
            session.core.advisory.holder(),
        );
        let name = catalog::deparse::qualified(changed, table.schema, &table.name);
        let description = format!(
            "{} {} on {name} in database {}",
            task.kind(),
            index.name,
            session.database.name
        );
        let role = Some(session.effective.identity.user.to_string());
        session.index_job = Some(
            store::create(&*ctx.txn, Task::Index(task), description, role, &*session.server)
                .await?,
        );
    }
    Ok(())
}

/// The statement was interrupted by `error`. It succeeds all the same if the job was faster.
async fn cancel_index_job(session: &Session, id: u64, error: SqlError) -> SqlResult<()> {
    if session.server.is_shutting_down() {
        return Err(error.with_detail(goes_on(id)));
    }
    // Its own task, which the timeout does not end.
    let server = session.server.clone();
    let cancelling = tokio::spawn(async move { server.cancel_job(id).await });
    let ended = tokio::time::timeout(CLEAN_UP_TIMEOUT, async {
        // The job's row tells whether that has worked.
        let _ = cancelling.await;
        session.caller().await_job(id, false).await
    });
    match ended.await {
        Ok(Ok(job)) => job.outcome().transpose().map(drop).map_err(|_| error),
        Ok(Err(_)) | Err(_) => {
            Err(error.with_detail(format!("Job {id} may not have ended yet: see shanghai.jobs.")))
        }
    }
}
