//! One node's attempt at one job.

use super::pacer::Pacer;
use super::{Failure, Job, Progress, Status, cancelled, store};
use crate::server::Server;
use core_domain::blocking::suspendable;
use core_domain::services::{Subject, Tracker};
use core_domain::{DomainEvent, KvTransaction};
use parking_lot::Mutex;
use sql_base::{About, SqlError, SqlResult};
use std::sync::Arc;
use std::time::{Duration, Instant};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Run {
    pub server: Arc<Server>,
    pub id: u64,
    pub recovery: u64,
    claim: u64,
    /// The next heartbeat stores it.
    pub progress: Mutex<Progress>,
    /// [`pace`](Self::pace) reports the steps to it.
    pub tracker: Tracker,
    pacer: Pacer,
}

impl Run {
    /// A job fails when its destination or a range has been away for so long.
    pub const PATIENCE: Duration = Duration::from_secs(5 * 60);

    /// Claims the job, unless it has changed since it was `seen`, and runs it to its end.
    pub(super) async fn take(server: Arc<Server>, seen: Job) {
        let (id, claim) = (seen.id, seen.claim + 1);
        let run = Self {
            recovery: seen.recovery,
            server,
            id,
            claim,
            progress: Mutex::new(seen.progress),
            tracker: seen.task.service().tracker().about(Subject::Job(id)),
            pacer: Pacer::default(),
        };
        run.tracker.begin_step();
        if run.claim(&seen).await != Ok(true) {
            return tokio::time::sleep(RETRY_PAUSE).await;
        }
        // Its own task, so that a panic fails the job instead of starting it again.
        let (run, mut working) = (Arc::new(run), tokio::task::JoinSet::new());
        working.spawn(suspendable(run.clone().work()));
        let outcome = working.join_next().await.and_then(Result::ok);
        run.tracker.begin_step();
        if let Err(error) =
            outcome.unwrap_or_else(|| Err(SqlError::internal("the job has crashed")))
            && let Err(error) = persistently(|| run.fail(&error)).await
        {
            tracing::warn!(
                target: "sql::jobs::run",
                job = id, %error, "failed to record the end of a job"
            );
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        run.tracker.finish();
        run.server.jobs.ended.notify_waiters();
    }

    async fn claim(&self, seen: &Job) -> SqlResult<bool> {
        let txn = store::begin(&*self.server.kv).await?;
        let Some(mut job) = store::lock(&*txn, self.id).await?.filter(|job| job == seen) else {
            return Ok(false);
        };
        if job.status == Status::Pending {
            job.status = Status::Running;
        }
        store::save(&*txn, &Job { node: self.server.config.node, claim: self.claim, ..job })?;
        txn.commit().await?;
        if seen.claim > 0 {
            tracing::info!(
                target: "sql::jobs::run",
                job = self.id, from = %seen.node, "took over a job"
            );
        }
        Ok(true)
    }

    async fn work(self: Arc<Self>) -> SqlResult<()> {
        let attempt = || {
            self.tracker
                .attempt(Box::pin(async { self.update(|_| {}).await?.task.carry_out(&self).await }))
        };
        tokio::select! {
            outcome = persistently(attempt) => outcome,
            error = self.send_heartbeats() => Err(error),
            never = self.pacer.watch_clients(&self.server) => match never {},
        }
    }

    /// Returns when the job is cancelled or taken over, or the cluster recovered.
    async fn send_heartbeats(&self) -> SqlError {
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            let beat = async {
                let txn = store::begin(&*self.server.kv).await?;
                // If it has ended, this node may be the one that has just ended it.
                if let Some(job) = store::lock(&*txn, self.id).await? {
                    self.save(&*txn, self.check(job)?)?;
                    txn.commit().await?;
                }
                Ok::<(), SqlError>(())
            };
            match beat.await {
                Err(error) if ["57014", "55000"].contains(&error.sqlstate.as_str()) => {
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
        if job.recovery != self.server.config.cluster_view.recovery() {
            return Err(SqlError::new(
                "55000",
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
        let txn = store::begin(&*self.server.kv).await?;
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
        self.pacer.pause(&self.server.settings.current(), began.elapsed(), bytes).await;
        self.tracker.begin_step();
        admission::controller().admit(admission::Priority::Job).await;
    }

    async fn fail(&self, error: &SqlError) -> SqlResult<()> {
        let txn = store::begin(&*self.server.kv).await?;
        let Some(job) = store::lock(&*txn, self.id).await?.filter(|job| job.claim == self.claim)
        else {
            return Ok(());
        };
        let failure = Failure {
            sqlstate: error.sqlstate.clone(),
            message: error.message.clone(),
            detail: error.detail.clone(),
            hint: error.hint.clone(),
        };
        let is_cancelled = job.status == Status::Cancelling;
        let description =
            format!("job {} ({}) has failed: {}", job.id, job.description, error.message);
        job.task.clean_up(self.id, &self.server, &*txn, error).await?;
        store::finish(
            &*txn,
            job,
            if is_cancelled { Status::Cancelled } else { Status::Failed(failure) },
        )
        .await?;
        txn.commit().await?;
        if !is_cancelled {
            tracing::warn!(target: "sql::jobs::run", "{description}");
            self.server.config.events.publish(DomainEvent::Job { description });
        }
        Ok(())
    }
}

/// Repeats `attempt` while it loses races or a range has no leader, until [`Run::PATIENCE`] after the first of a series of failures.
pub(crate) async fn persistently<T, F>(attempt: impl Fn() -> F) -> SqlResult<T>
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
        failing_since.take_if(|_| began.elapsed() > Run::PATIENCE);
        if failing_since.get_or_insert_with(Instant::now).elapsed() > Run::PATIENCE {
            // A caller that is itself repeated must not wait all over again.
            (error.sqlstate, error.about) = ("58030".to_owned(), None);
            return Err(error);
        }
        tracing::debug!(target: "sql::jobs::run", %error, "repeating a step of a job");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
