//! One node's attempt at one job.

use crate::host::JobHost;
use crate::job::{Failure, Job, Progress, Status, cancelled};
use crate::pacer::Pacer;
use crate::store;
use crate::task::{
    BackupTask, ChangeTask, ExpiryTask, IndexTask, RestoreTask, StandbyTask, SubscriptionTask, Task,
};
use async_trait::async_trait;
use backup::Pace;
use core_domain::blocking::suspendable;
use core_domain::services::{Subject, Tracker};
use core_domain::{DomainEvent, KvTransaction};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sql_base::records;
use sql_error::{About, SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::{Duration, Instant};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A job fails when its destination or a range has been away for so long.
pub const PATIENCE: Duration = Duration::from_secs(5 * 60);

pub struct Run<H: 'static> {
    pub server: Arc<H>,
    pub id: u64,
    pub recovery: u64,
    /// Its task has room for the checkpoint of a schema change.
    pub takes_checkpoints: bool,
    claim: u64,
    /// The next heartbeat stores it.
    pub progress: Mutex<Progress>,
    /// [`pace`](Self::pace) reports the steps to it.
    pub tracker: Tracker,
    pacer: Pacer,
}

impl<H: JobHost> Run<H> {
    /// For the next claim of `seen`.
    pub(crate) fn new(server: Arc<H>, seen: &Job) -> Self {
        Self {
            recovery: seen.recovery,
            server,
            id: seen.id,
            takes_checkpoints: matches!(seen.task, Task::Change(_)),
            claim: seen.claim + 1,
            progress: Mutex::new(seen.progress),
            tracker: seen.task.service().tracker().about(Subject::Job(seen.id)),
            pacer: Pacer::default(),
        }
    }

    /// Claims the job, unless it has changed since it was `seen`, and runs it to its end.
    pub async fn take(server: Arc<H>, kinds: &'static Kinds<H>, seen: Job) {
        let run = Self::new(server, &seen);
        run.tracker.begin_step();
        if run.claim(&seen).await != Ok(true) {
            return tokio::time::sleep(RETRY_PAUSE).await;
        }
        // Its own task, so that a panic fails the job instead of starting it again.
        let (run, mut working) = (Arc::new(run), tokio::task::JoinSet::new());
        working.spawn(suspendable(run.clone().work(kinds)));
        let outcome = working.join_next().await.and_then(Result::ok);
        match outcome.unwrap_or_else(|| Err(SqlError::internal("the job has crashed"))) {
            Ok(()) => run.tracker.finish(),
            Err(error) => run.end(Some(kinds), &error, false).await,
        }
        run.server.jobs().ended.notify_waiters();
    }

    /// Records that the job has stopped for `error`, unless its work has been committed.
    pub(crate) async fn end(&self, kinds: Option<&Kinds<H>>, error: &SqlError, is_cancelled: bool) {
        self.tracker.begin_step();
        if let Err(error) = persistently(|| self.record_end(kinds, error, is_cancelled)).await {
            tracing::warn!(
                target: "sql::jobs::run",
                job = self.id, %error, "failed to record the end of a job"
            );
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        self.tracker.finish();
    }

    async fn claim(&self, seen: &Job) -> SqlResult<bool> {
        let txn = records::begin(self.server.kv()).await?;
        let Some(mut job) = store::lock(&*txn, self.id).await?.filter(|job| job == seen) else {
            return Ok(false);
        };
        if job.status == Status::Pending {
            job.status = Status::Running;
        }
        store::save(&*txn, &Job { node: self.server.node(), claim: self.claim, ..job })?;
        txn.commit().await?;
        if seen.claim > 0 {
            tracing::info!(
                target: "sql::jobs::run",
                job = self.id, from = %seen.node, "took over a job"
            );
        }
        Ok(true)
    }

    async fn work(self: Arc<Self>, kinds: &'static Kinds<H>) -> SqlResult<()> {
        let attempt = || {
            self.tracker.attempt(Box::pin(async {
                kinds.carry_out(self.update(|_| {}).await?.task, &self).await
            }))
        };
        tokio::select! {
            outcome = persistently(attempt) => outcome,
            error = self.send_heartbeats() => Err(error),
            never = self.pacer.watch_clients(&*self.server) => match never {},
        }
    }

    /// Returns when the job is cancelled or taken over, or the cluster recovered.
    pub(crate) async fn send_heartbeats(&self) -> SqlError {
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            let beat = async {
                let txn = records::begin(self.server.kv()).await?;
                // If it has ended, this node may be the one that has just ended it.
                if let Some(job) = store::lock(&*txn, self.id).await? {
                    self.save(&*txn, self.check(job)?)?;
                    txn.commit().await?;
                }
                Ok::<(), SqlError>(())
            };
            match beat.await {
                Err(error)
                    if [sqlstate::QUERY_CANCELED, sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE]
                        .contains(&error.sqlstate.as_str()) =>
                {
                    return error;
                }
                Err(error) => tracing::debug!(
                    target: "sql::jobs::run",
                    job = self.id, %error, "failed to send a heartbeat"
                ),
                Ok(()) => {}
            }
        }
    }

    /// Locks the job's row for a transaction that commits some of its work. Call it last, because heartbeats wait for it.
    ///
    /// # Errors
    /// 57014 if the job is cancelled or no longer this node's, 55000 after a recovery.
    pub async fn lock(&self, txn: &dyn KvTransaction) -> SqlResult<Job> {
        self.check(store::lock(txn, self.id).await?.ok_or_else(|| cancelled(self.id))?)
    }

    fn check(&self, job: Job) -> SqlResult<Job> {
        if job.recovery != self.server.recovery() {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "the cluster was recovered from a lost majority while the job ran",
            ));
        }
        if job.claim == self.claim && job.status == Status::Running {
            Ok(job)
        } else {
            Err(cancelled(self.id))
        }
    }

    pub fn save(&self, txn: &dyn KvTransaction, job: Job) -> SqlResult<()> {
        store::save(
            txn,
            &Job { heartbeats: job.heartbeats + 1, progress: *self.progress.lock(), ..job },
        )
    }

    /// Changes the job's row in a transaction of its own.
    pub async fn update(&self, edit: impl FnOnce(&mut Job)) -> SqlResult<Job> {
        let txn = records::begin(self.server.kv()).await?;
        let mut job = self.lock(&*txn).await?;
        edit(&mut job);
        self.save(&*txn, job.clone())?;
        txn.commit().await?;
        Ok(job)
    }

    /// The job has succeeded once `txn` commits.
    pub async fn succeed(&self, txn: &dyn KvTransaction, job: Job) -> SqlResult<()> {
        let progress = Progress { fraction: 1.0, ..*self.progress.lock() };
        store::finish(txn, Job { progress, ..job }, Status::Succeeded).await
    }

    /// Call it after each piece of work, which began at `began`.
    pub async fn pace(&self, began: Instant, bytes: usize) {
        if bytes > 0 {
            self.tracker.progress();
        }
        self.tracker.pause();
        self.pacer.pause(&self.server.settings(), 1.0, began.elapsed(), bytes).await;
        self.tracker.begin_step();
        admission::controller().admit(admission::Priority::Job).await;
    }

    async fn record_end(
        &self,
        kinds: Option<&Kinds<H>>,
        error: &SqlError,
        is_cancelled: bool,
    ) -> SqlResult<()> {
        let txn = records::begin(self.server.kv()).await?;
        let Some(job) = store::lock(&*txn, self.id).await?.filter(|job| job.claim == self.claim)
        else {
            return Ok(());
        };
        if matches!(&job.task, Task::Change(change) if change.has_committed) {
            self.succeed(&*txn, job).await?;
            return Ok(txn.commit().await.map(drop)?);
        }
        let failure = Failure {
            sqlstate: error.sqlstate.clone(),
            message: error.message.clone(),
            detail: error.detail.clone(),
            hint: error.hint.clone(),
        };
        let is_cancelled = is_cancelled || job.status == Status::Cancelling;
        let description =
            format!("job {} ({}) has failed: {}", job.id, job.description, error.message);
        if let Some(kinds) = kinds {
            kinds.clean_up(&job.task, self, &*txn, error).await?;
        }
        store::finish(
            &*txn,
            job,
            if is_cancelled { Status::Cancelled } else { Status::Failed(failure) },
        )
        .await?;
        txn.commit().await?;
        if !is_cancelled {
            tracing::warn!(target: "sql::jobs::run", "{description}");
            self.server.publish(DomainEvent::Job { description });
        }
        Ok(())
    }
}

/// Repeats `attempt` while it loses races or a range has no leader, until [`PATIENCE`] after the first of a series of failures.
pub async fn persistently<T, F>(attempt: impl Fn() -> F) -> SqlResult<T>
where
    F: Future<Output = SqlResult<T>>,
{
    let mut failing_since = None;
    loop {
        let began = Instant::now();
        let mut error = match attempt().await {
            Err(error)
                if error.sqlstate.starts_with("40")
                    || matches!(error.about, Some(About::Range(_))) =>
            {
                error
            }
            outcome => return outcome,
        };
        // An attempt that ran for so long was making progress.
        failing_since.take_if(|_| began.elapsed() > PATIENCE);
        if failing_since.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
            // A caller that is itself repeated must not wait all over again.
            (error.sqlstate, error.about) = (sqlstate::IO_ERROR.to_owned(), None);
            return Err(error);
        }
        tracing::debug!(target: "sql::jobs::run", %error, "repeating a step of a job");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Carries out the jobs whose task is a `T`.
#[async_trait]
pub trait JobKind<H: JobHost, T: Sync>: Sync {
    /// Goes on from the stored `task`, and ends with [`Run::succeed`]. It is called again after a transient error.
    async fn carry_out(&self, task: T, run: &Arc<Run<H>>) -> SqlResult<()>;

    /// Undoes a failed or cancelled job in the transaction that records its end.
    async fn clean_up(
        &self,
        _task: &T,
        _run: &Run<H>,
        _txn: &dyn KvTransaction,
        _error: &SqlError,
    ) -> SqlResult<()> {
        Ok(())
    }
}

/// The code for each variant of [`Task`].
pub struct Kinds<H: 'static> {
    pub backup: &'static dyn JobKind<H, BackupTask>,
    pub restore: &'static dyn JobKind<H, RestoreTask>,
    pub index: &'static dyn JobKind<H, IndexTask>,
    pub change: &'static dyn JobKind<H, ChangeTask>,
    pub expiry: &'static dyn JobKind<H, ExpiryTask>,
    pub subscription: &'static dyn JobKind<H, SubscriptionTask>,
    pub standby: &'static dyn JobKind<H, StandbyTask>,
}

impl<H: JobHost> Kinds<H> {
    async fn carry_out(&self, task: Task, run: &Arc<Run<H>>) -> SqlResult<()> {
        match task {
            Task::Backup(task) => self.backup.carry_out(task, run).await,
            Task::Restore(task) => self.restore.carry_out(task, run).await,
            Task::Index(task) => self.index.carry_out(task, run).await,
            Task::Change(task) => self.change.carry_out(task, run).await,
            Task::Expiry(task) => self.expiry.carry_out(task, run).await,
            Task::Subscription(task) => self.subscription.carry_out(task, run).await,
            Task::Standby(task) => self.standby.carry_out(task, run).await,
        }
    }

    async fn clean_up(
        &self,
        task: &Task,
        run: &Run<H>,
        txn: &dyn KvTransaction,
        error: &SqlError,
    ) -> SqlResult<()> {
        match task {
            Task::Backup(task) => self.backup.clean_up(task, run, txn, error).await,
            Task::Restore(task) => self.restore.clean_up(task, run, txn, error).await,
            Task::Index(task) => self.index.clean_up(task, run, txn, error).await,
            Task::Change(task) => self.change.clean_up(task, run, txn, error).await,
            Task::Expiry(task) => self.expiry.clean_up(task, run, txn, error).await,
            Task::Subscription(task) => self.subscription.clean_up(task, run, txn, error).await,
            Task::Standby(task) => self.standby.clean_up(task, run, txn, error).await,
        }
    }
}

impl<H: JobHost> Pace for Run<H> {
    fn pause(&self, began: Instant, bytes: usize) -> BoxFuture<'_, ()> {
        Box::pin(self.pace(began, bytes))
    }
}
