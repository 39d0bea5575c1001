//! CREATE and DROP INDEX CONCURRENTLY: the statement commits the first step together with a job, and waits for that.

use super::Session;
use super::jobs::goes_on;
use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::ddl::{self, SchemaChange};
use crate::exec::outcome::Outcome;
use crate::exec::table_code::TableCode;
use crate::jobs::{Task, store};
use crate::online_index::{Goal, IndexTask};
use crate::session::prepared::{Prepared, VersionedPlan};
use core_domain::Feature;
use datum::Datum;
use planner::{DdlPlan, Planned, TableLockMode};
use std::sync::Arc;
use std::time::Duration;

/// How long a cancelled statement waits for its job to clean up, so that the client can repeat it at once.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(5);

impl Session {
    pub(super) async fn change_index_online(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        let limits = self.limits();
        let outcome = self.run(plan, prepared, params).await?;
        let Some(id) = self.index_job.take() else { return Ok(outcome) };
        self.server.look_for_jobs();
        let ended = tokio::select! {
            // A terminated session also ends the wait, which would leave the job running.
            biased;
            error = limits.reached(&self.core) => self.cancel_index_job(id, error).await,
            job = self.await_job(id, false) => job.and_then(|job| job.outcome().transpose().map(drop)),
        };
        // The next statement is planned on the job's result. If this fails, the node catches up by itself.
        let _ = tokio::time::timeout(CLEAN_UP_TIMEOUT, self.server.catalog.refresh()).await;
        ended.map(|()| outcome)
    }

    /// Writes the first step and the job in the statement's transaction. False: the statement runs in one step, as
    /// without CONCURRENTLY.
    pub(super) async fn start_index_job(
        &mut self,
        plan: &DdlPlan,
        planned: &Planned,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<bool> {
        self.index_job = None;
        let tables = ddl::tables_of(plan, &ctx.catalog);
        let table = tables.first().and_then(|(table, _)| ctx.catalog.table(*table));
        // Temporary tables and materialized views have no writers to block.
        let Some(table) = table.filter(|table| !plan.is_local() && table.materialized.is_none())
        else {
            return Ok(false);
        };
        if let Err(not_yet) =
            self.server.config.cluster_view.cluster_version().require(Feature::OnlineIndexes)
        {
            let why = format!("the statement blocks writers, because {not_yet}");
            self.core.warn_once(&planner::ignored_text("CONCURRENTLY", &why));
            return Ok(false);
        }
        self.hold_strongly(&[(table.oid, TableLockMode::ShareUpdateExclusive)], ctx).await?;
        let (change, index) = SchemaChange::first_step(plan, ctx)?;
        if change.needs_format_7() {
            self.server.require_feature(Feature::Applications)?;
        }
        let changed = change.catalog().clone();
        if let Some((table, index)) = index.and_then(|index| changed.index(index))
            && !matches!(plan, DdlPlan::Drop { .. })
            && TableCode::new(table, &changed)?.index(index.id)?.calls_routine()
        {
            // A job has no session to run the function in.
            let why =
                "the statement blocks writers, because the index calls a user-defined function";
            self.core.warn_once(&planner::ignored_text("CONCURRENTLY", why));
            return Ok(false);
        }
        let work = change.carry_out(ctx).await?;
        ctx.warn_of_ignored(planned);
        self.txn.at_commit.append(work);
        self.note_change(&ctx.catalog, &changed, false);
        if let Some((_, index)) = index.and_then(|index| changed.index(index)) {
            let goal = if matches!(plan, DdlPlan::Drop { .. }) { Goal::Drop } else { Goal::Create };
            let task = IndexTask::new(
                goal,
                index,
                self.effective.lock_timeout,
                self.core.advisory.holder(),
            );
            let name = catalog::deparse::qualified(&changed, table.schema, &table.name);
            let description = format!(
                "{} {} on {name} in database {}",
                task.kind(),
                index.name,
                self.database.name
            );
            let role = Some(self.effective.identity.user.to_string());
            self.index_job = Some(
                store::create(&*ctx.txn, Task::Index(task), description, role, &self.server)
                    .await?,
            );
        }
        Ok(true)
    }

    /// The statement was interrupted by `error`. It succeeds all the same if the job was faster.
    async fn cancel_index_job(&self, id: u64, error: SqlError) -> SqlResult<()> {
        if self.server.is_shutting_down() {
            return Err(error.with_detail(goes_on(id)));
        }
        // Its own task, which the timeout does not end.
        let server = self.server.clone();
        let cancelling = tokio::spawn(async move { server.cancel_job(id).await });
        let ended = tokio::time::timeout(CLEAN_UP_TIMEOUT, async {
            // The job's row tells whether that has worked.
            let _ = cancelling.await;
            self.await_job(id, false).await
        });
        match ended.await {
            Ok(Ok(job)) => job.outcome().transpose().map(drop).map_err(|_| error),
            Ok(Err(_)) | Err(_) => {
                Err(error
                    .with_detail(format!("Job {id} may not have ended yet: see shanghai.jobs.")))
            }
        }
    }
}
