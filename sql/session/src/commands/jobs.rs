//! BACKUP, RESTORE, SHOW BACKUPS and CANCEL JOB.

use super::transaction::Block;
use super::{Session, now_micros};
use crate::backups::{BackupTask, RestoreTask, chains};
use crate::jobs::{Job, Task, persistently, store};
use crate::server::Server;
use backup::{BackupError, Chain, Checker, Finding, Unpaced, format_time};
use catalog::builtin::BOOTSTRAP_ROLE;
use core_domain::{AuditKind, Timestamp};
use datum::Datum;
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream};
use plan::{JobPlan, Tag};
use schema_changes::restore::Selection;
use sql_base::{Row, SqlError, SqlResult};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For a job on another node. One that ends here is seen at once.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const NOTICE_INTERVAL: Duration = Duration::from_secs(2);

impl Session {
    pub(super) async fn job_command(
        &mut self,
        plan: &JobPlan,
        tag: Tag,
        columns: Option<&Arc<[ColumnDesc]>>,
    ) -> SqlResult<Outcome> {
        if let JobPlan::Subscription { name, action, options } = plan {
            self.subscription_command(
                name,
                action,
                crate::subscriptions::options::Options(options.clone()),
                tag,
            )
            .await?;
            return Ok(Outcome::Complete { tag: tag.0.to_owned() });
        }
        let is_listing = matches!(plan, JobPlan::ShowBackups { .. });
        let command = if is_listing { "SHOW BACKUPS" } else { tag.0 };
        if !self.effective.identity.actor.is_superuser(&*self.catalog_for_checks().await?) {
            return Err(SqlError::new("42501", format!("must be superuser to execute {command}")));
        }
        if self.txn.block != Block::None && !is_listing {
            return Err(SqlError::new(
                "25001",
                format!("{command} cannot run inside a transaction block"),
            ));
        }
        if matches!(plan, JobPlan::Restore { .. })
            && self.core.settings.lock().show("default_transaction_read_only")? == "on"
        {
            return Err(SqlError::new(
                "25006",
                "cannot execute RESTORE in a read-only transaction",
            ));
        }
        let rows = match plan {
            JobPlan::Subscription { .. } => unreachable!("it has returned above"),
            JobPlan::ShowBackups { url } => {
                self.within_limits(show_backups(&self.server, url)).await?
            }
            JobPlan::Cancel { job } => {
                let id = u64::try_from(*job)
                    .map_err(|_| SqlError::new("42704", format!("job {job} does not exist")))?;
                self.within_limits(self.server.cancel_job(id)).await?;
                self.audit_job(format!("cancelled job {id}"));
                Vec::new()
            }
            JobPlan::Backup { url, is_full, is_detached } => {
                let destination = self.server.open_destination(url)?;
                // A wrong bucket or key fails now. The job would wait minutes for it to become right.
                self.within_limits(async { Ok(Chain::newest(&destination).await?) }).await?;
                let task = Task::Backup(BackupTask::new(destination.url().to_owned(), *is_full));
                vec![
                    self.run_job(task, format!("backup into {}", destination.url()), *is_detached)
                        .await?,
                ]
            }
            JobPlan::Restore { selection, url, as_of, is_detached } => {
                let task =
                    self.within_limits(self.restore_task(selection, url, as_of.as_deref())).await?;
                let description = format!(
                    "restore {} from {} as of {}",
                    describe(selection),
                    task.url,
                    format_time(Timestamp::from_micros(self.server.timeline().time_of(task.at)))
                );
                let row = self.run_job(Task::Restore(task), description, *is_detached).await?;
                // The next statement goes by what was restored. If these fail, the node catches up by itself.
                let _ =
                    futures::join!(self.server.catalog.refresh(), self.server.settings.reload());
                vec![row]
            }
        };
        Ok(match columns {
            Some(columns) => Outcome::Rows {
                columns: columns.clone(),
                rows: RowStream::ready_tagged(rows, tag.0),
            },
            None => Outcome::Complete { tag: tag.0.to_owned() },
        })
    }

    async fn within_limits<T>(&self, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
        tokio::select! {
            biased;
            done = work => done,
            error = self.limits().reached(&self.core) => Err(error),
        }
    }

    fn audit_job(&self, description: String) {
        self.server.audit(AuditKind::Backup, self.core.user.to_string(), description);
    }

    async fn restore_task(
        &self,
        selection: &Selection,
        url: &str,
        as_of: Option<&str>,
    ) -> SqlResult<RestoreTask> {
        let destination = self.server.open_destination(url)?;
        let (chain, at) = match as_of {
            Some(text) => self.chain_at(&destination, text).await?,
            None => {
                let newest = Chain::covering(&destination, None).await.map_err(SqlError::from);
                if let Err(error) = &newest {
                    chains::note_bad_file(&self.server, &destination, None, error).await;
                }
                newest?
            }
        };
        Ok(RestoreTask {
            url: destination.url().to_owned(),
            chain: chain.start,
            at,
            selection: selection.clone(),
            database: self.database.oid,
            // While privileges are open, a session need not have a role of the catalog.
            role: Some(self.effective.identity.actor.role)
                .filter(|role| *role != 0)
                .unwrap_or(BOOTSTRAP_ROLE),
            search_path: self.effective.schemas.to_vec(),
            reservation: None,
            checkpoint: None,
        })
    }

    async fn run_job(&self, task: Task, description: String, is_detached: bool) -> SqlResult<Row> {
        let limits = self.limits();
        let id = self
            .server
            .create_job(task, description.clone(), self.effective.identity.user.to_string())
            .await?;
        self.audit_job(format!("started job {id}: {description}"));
        let job_id = Datum::Int8(id.cast_signed());
        if is_detached {
            return Ok(vec![job_id]);
        }
        let job = tokio::select! {
            job = self.await_job(id, true) => job?,
            error = limits.reached(&self.core) => return Err(self.give_up_job(id, error).await),
        };
        job.warnings.iter().for_each(|warning| self.core.warn_once(warning));
        job.outcome().transpose()?;
        let as_of = job.info(&self.server.timeline()).as_of.map_or(Datum::Null, Datum::Timestamptz);
        Ok(vec![
            job_id,
            Datum::text(job.task.kind()),
            as_of,
            Datum::Int8(job.progress.bytes.cast_signed()),
        ])
    }

    /// With `reports`, the client gets the progress as notices.
    pub(super) async fn await_job(&self, id: u64, reports: bool) -> SqlResult<Job> {
        let mut told = Instant::now();
        loop {
            let ended = self.server.jobs.ended.notified();
            let found = persistently(|| async {
                self.refuse_if_shut_down().map_err(|error| error.with_detail(goes_on(id)))?;
                store::find(&*store::begin_reading(&*self.server.kv).await?, id).await
            });
            let job = found
                .await?
                .ok_or_else(|| SqlError::new("42704", format!("job {id} is no longer known")))?;
            if job.outcome().is_some() {
                return Ok(job);
            }
            if reports && told.elapsed() >= NOTICE_INTERVAL {
                let (info, megabytes) = (
                    job.info(&self.server.timeline()),
                    job.progress.bytes as f64 / f64::from(1 << 20),
                );
                let percent = 100.0 * info.progress;
                self.core.notice_now(SqlError::notice(format!(
                    "job {id} is {} on node {}: {percent:.0}%, {megabytes:.1} MB",
                    info.status, info.node
                )));
                told = Instant::now();
            }
            // Either way it is time to look.
            let _ = tokio::time::timeout(POLL_INTERVAL, ended).await;
        }
    }

    /// A cancelled statement cancels its job. A session that is ended does not.
    async fn give_up_job(&self, id: u64, error: SqlError) -> SqlError {
        if error.sqlstate != "57014" {
            return error.with_detail(goes_on(id));
        }
        match self.server.cancel_job(id).await {
            Ok(()) => error.with_detail(format!("Job {id} is cancelled.")),
            Err(refusal) => {
                error.with_detail(format!("Job {id} was not cancelled: {}.", refusal.message))
            }
        }
    }
}

pub(super) fn goes_on(job: u64) -> String {
    format!("Job {job} goes on: see shanghai.jobs.")
}

fn describe(selection: &Selection) -> String {
    let (what, new_name) = match selection {
        Selection::Cluster => ("cluster".to_owned(), None),
        Selection::Database { name, new_name } => (format!("database {name}"), new_name.as_ref()),
        Selection::Schema { name, .. } => (format!("schema {name}"), None),
        Selection::Tables { names, new_name, cascade } => {
            let names: Vec<&str> = names.iter().map(|table| table.name.as_str()).collect();
            let with = if *cascade { " with dependents" } else { "" };
            (
                format!("table {}{with}", names.join(", ")),
                new_name.as_ref().map(|table| &table.name),
            )
        }
    };
    new_name.map_or_else(|| what.clone(), |name| format!("{what} as {name}"))
}

async fn show_backups(server: &Server, url: &str) -> SqlResult<Vec<Row>> {
    let (destination, mut rows) = (server.open_destination(url)?, Vec::new());
    for chain in Chain::all(&destination).await? {
        let timeline = chain.timeline(&destination, now_micros()).await?;
        let time =
            |at: Option<_>| at.map_or(Datum::Null, |at| Datum::Timestamptz(timeline.time_of(at)));
        let (end, problem) = match Checker::default().check(&destination, &chain, &Unpaced).await {
            Ok(Finding::Sound { .. }) => (chain.end(), None),
            Ok(Finding::Broken { fault, sound_to }) => (sound_to, Some(fault)),
            Err(fault @ BackupError::Newer(_)) => (None, Some(fault)),
            Err(error) => return Err(error.into()),
        };
        if let Some(problem) = problem.clone() {
            chains::note_bad_file(server, &destination, Some(chain.start), &problem.into()).await;
        }
        rows.push(vec![
            time(end.map(|_| chain.start)),
            time(end),
            Datum::Int8(chain.links.len().saturating_sub(1) as i64),
            Datum::Int8(chain.bytes(&destination).await?.cast_signed()),
            problem.map_or(Datum::Null, |problem| Datum::text(problem.to_string())),
        ]);
    }
    Ok(rows)
}
