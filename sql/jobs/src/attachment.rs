//! A job that a client's own session runs, so that the client gets its notices and errors. If the session's node is lost, another node
//! takes it over like any job.

use crate::host::JobHost;
use crate::job::{Job, Status};
use crate::run::Run;
use crate::store;
use crate::task::Task;
use sql_base::records;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use tokio::task::{JoinHandle, JoinSet};

/// Once it is dropped without [`end`](Self::end), a runner takes the job.
pub struct Attachment<H: JobHost> {
    pub run: Arc<Run<H>>,
    heartbeats: JoinSet<()>,
}

impl<H: JobHost> Attachment<H> {
    /// Creates the job. `stop` is called if it is cancelled or taken over.
    ///
    /// # Errors
    /// As [`store::create`].
    pub async fn start(
        server: &Arc<H>,
        (task, description, role): (Task, String, String),
        stop: impl FnOnce() + Send + 'static,
    ) -> SqlResult<Self> {
        let txn = records::begin(server.kv()).await?;
        let id = store::create(&*txn, task, description, Some(role), &**server).await?;
        let job = store::lock(&*txn, id).await?;
        let job = job.ok_or_else(|| SqlError::internal("a new job is gone"))?;
        let run = Arc::new(Run::new(server.clone(), &job));
        store::save(&*txn, &Job { status: Status::Running, claim: job.claim + 1, ..job })?;
        server.jobs().attached.lock().insert(id);
        let mut attachment = Self { run: run.clone(), heartbeats: JoinSet::new() };
        txn.commit().await?;
        run.tracker.begin_step();
        attachment.heartbeats.spawn(async move {
            run.send_heartbeats().await;
            stop();
        });
        Ok(attachment)
    }

    /// Records the statement's end in a task of its own. The job has succeeded if its transaction has committed, and otherwise
    /// stops for `error`.
    pub fn end(mut self, error: SqlError, is_cancelled: bool) -> JoinHandle<()> {
        self.heartbeats.abort_all();
        tokio::spawn(async move {
            self.run.end(None, &error, is_cancelled).await;
            drop(self);
        })
    }
}

impl<H: JobHost> Drop for Attachment<H> {
    fn drop(&mut self) {
        let jobs = self.run.server.jobs();
        jobs.attached.lock().remove(&self.run.id);
        jobs.ended.notify_waiters();
    }
}
