//! Deletes the rows of a table that have expired.
//!
//! ```text
//! schedule.rs  starts a job for each table, once in `ttl_interval`
//! backlog.rs   reports the tables whose last job has left expired rows
//! sweep.rs     the job's pass over the table, in the order of its primary key
//! ```
//!
//! The job runs plain DELETE statements as the table's owner, so triggers, foreign keys and change feeds see them. It stores no
//! position: a node that takes it over begins at the first row.

mod backlog;
mod schedule;
mod sweep;

use async_trait::async_trait;
use backlog::Backlog;
use core_domain::KvTransaction;
use futures::future::BoxFuture;
use jobs::{ExpiryTask, Job, JobKind, JobSchedule, Run};
use session::Server;
use sql_base::records;
use sql_error::SqlResult;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct ExpiryJob;

#[async_trait]
impl JobKind<Server, ExpiryTask> for ExpiryJob {
    async fn carry_out(&self, task: ExpiryTask, run: &Arc<Run<Server>>) -> SqlResult<()> {
        carry_out(task, run).await
    }
}

fn carry_out(task: ExpiryTask, run: &Run<Server>) -> BoxFuture<'_, SqlResult<()>> {
    Box::pin(async move {
        let warning = sweep::sweep(run, task.table).await?;
        let txn = records::begin(&*run.server.kv).await?;
        let mut job = run.lock(&*txn).await?;
        job.warnings.extend(warning);
        run.succeed(&*txn, job).await?;
        Ok(txn.commit().await.map(drop)?)
    })
}

#[derive(Default)]
pub(crate) struct ExpirySchedule {
    backlog: Backlog,
}

#[async_trait]
impl JobSchedule<Server> for ExpirySchedule {
    async fn follow(
        &mut self,
        server: &Server,
        txn: &dyn KvTransaction,
        active: &[Job],
    ) -> SqlResult<Option<Duration>> {
        // The primary deletes the rows.
        if server.read_only.is_closed() {
            self.backlog = Backlog::default();
            return Ok(None);
        }
        let has_started = schedule::follow(server, txn, active).await?;
        self.backlog.follow(server, txn, active).await?;
        Ok(has_started.then_some(Duration::ZERO))
    }
}
