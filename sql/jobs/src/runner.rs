//! Decides which jobs this node runs: its own at once, and another node's when that has been silent for a while.
//!
//! Silence is measured by this node's monotonic clock, so no two clocks are compared.

use super::{Job, Run, Status, Task, store};
use crate::backups::chains::Chains;
use crate::backups::schedule::{self, BackupStatus};
use crate::server::Server;
use crate::server::console::Viewer;
use core_domain::services::{Blocker, Service, Subject, Tracker};
use core_domain::{NodeId, TxnId};
use parking_lot::Mutex;
use sql_base::{SqlError, SqlResult};
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use system_tables::JobInfo;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
pub(crate) const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);

/// What a node knows of jobs.
#[derive(Default)]
pub(crate) struct Jobs {
    is_started: AtomicBool,
    /// Ends the runner's pause.
    wake: Arc<Notify>,
    /// A job on this node has ended.
    pub ended: Notify,
    pub backups: Mutex<BackupStatus>,
    pub chains: Chains,
    /// For deadlock detection, by the index of each job here: the first transaction goes on when the second does.
    pub waits: Mutex<HashMap<catalog::Oid, Vec<(TxnId, TxnId)>>>,
}

#[derive(Default)]
struct Runner {
    tasks: JoinSet<()>,
    running: HashMap<u64, AbortHandle>,
    /// For each job that could run: its claim and heartbeats, and since when they have been the same.
    silences: HashMap<u64, ((u64, u64), Instant)>,
    /// For each job that this node has tried to claim: its count of heartbeats then. A second try before the next one is a failure.
    claims: HashMap<u64, (u64, Tracker)>,
    expiry: crate::expiry::Backlog,
}

impl Server {
    /// From now on this node runs jobs, scheduled backups and the upkeep of slots, until it shuts down.
    pub fn start_jobs(self: &Arc<Self>) {
        if !self.jobs.is_started.swap(true, Ordering::AcqRel) {
            self.background_tasks.lock().spawn(
                Service::Jobs
                    .task(|tracker| follow(Arc::downgrade(self), self.jobs.wake.clone(), tracker)),
            );
            self.background_tasks.lock().spawn(
                Service::Slots
                    .task(|tracker| crate::feeds::upkeep::follow(Arc::downgrade(self), tracker)),
            );
        }
    }

    /// Returns the job's id.
    pub(crate) async fn create_job(
        self: &Arc<Self>,
        task: Task,
        description: String,
        role: String,
    ) -> SqlResult<u64> {
        let txn = store::begin(&*self.kv).await?;
        let id = store::create(&*txn, task, description, Some(role), self).await?;
        txn.commit().await?;
        self.look_for_jobs();
        Ok(id)
    }

    /// Call it after a new job has been committed.
    pub(crate) fn look_for_jobs(self: &Arc<Self>) {
        self.start_jobs();
        self.jobs.wake.notify_one();
    }

    /// Asks the job to stop. It commits nothing more, and its node then cleans up.
    ///
    /// # Errors
    /// 42704 if there is no such job, 55000 if it has ended.
    pub async fn cancel_job(&self, id: u64) -> SqlResult<()> {
        let txn = store::begin(&*self.kv).await?;
        let Some(job) = store::lock(&*txn, id).await? else {
            return Err(match store::find(&*txn, id).await? {
                Some(_) => SqlError::new("55000", format!("job {id} has already ended")),
                None => SqlError::new("42704", format!("job {id} does not exist")),
            });
        };
        store::save(&*txn, &Job { status: Status::Cancelling, ..job })?;
        txn.commit().await?;
        self.jobs.wake.notify_one();
        Ok(())
    }

    /// The rows of `shanghai.jobs` that `viewer` may see.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn console_jobs(&self, viewer: &Viewer) -> SqlResult<Vec<JobInfo>> {
        super::infos(&*store::begin_reading(&*self.kv).await?, &viewer.rights, &self.timeline())
            .await
    }
}

async fn follow(server: Weak<Server>, wake: Arc<Notify>, tracker: Tracker) {
    let mut runner = Runner::default();
    while let Some(server) = server.upgrade() {
        let pause = tracker.attempt(runner.round(&server)).await.unwrap_or_else(|error| {
            tracing::debug!(target: "sql::jobs::runner", %error, "failed to look for jobs");
            None
        });
        drop(server);
        tokio::select! {
            () = tokio::time::sleep(pause.unwrap_or(POLL_INTERVAL).min(POLL_INTERVAL)) => {}
            () = wake.notified() => {}
            Some(_) = runner.tasks.join_next() => {}
        }
    }
}

impl Runner {
    /// Returns the time until the next scheduled job.
    async fn round(&mut self, server: &Arc<Server>) -> SqlResult<Option<Duration>> {
        // Before the read, so that a job which has just ended is not started again.
        self.running.retain(|_, task| !task.is_finished());
        let txn = store::begin_reading(&*server.kv).await?;
        let active = store::active(&*txn).await?;
        self.claims.retain(|id, (heartbeats, _)| {
            active.iter().any(|job| job.id == *id && job.heartbeats == *heartbeats)
        });
        for job in self.claimable(&active, server.config.node, Instant::now()) {
            if let Some((_, tracker)) = self.claims.get(&job.id) {
                tracker.end_attempt(Some(Blocker::Error(None)));
            } else {
                let tracker = Service::Jobs.tracker().about(Subject::Job(job.id));
                self.claims.insert(job.id, (job.heartbeats, tracker));
            }
            self.running.insert(job.id, self.tasks.spawn(Run::take(server.clone(), job.clone())));
        }
        let next_backup = schedule::follow(server, &*txn, &active).await?;
        let has_started = crate::expiry::schedule::follow(server, &*txn, &active).await?;
        self.expiry.follow(server, &*txn, &active).await?;
        Ok(if has_started { Some(Duration::ZERO) } else { next_backup })
    }

    fn claimable<'a>(&mut self, active: &'a [Job], here: NodeId, now: Instant) -> Vec<&'a Job> {
        let (mut queues, mut claimable) = (HashSet::new(), Vec::new());
        let before = std::mem::take(&mut self.silences);
        for job in active {
            let is_first = job.task.queue().is_none_or(|queue| queues.insert(queue));
            if self.running.contains_key(&job.id) || !(is_first || job.status == Status::Cancelling)
            {
                continue;
            }
            let signs = (job.claim, job.heartbeats);
            let since = before
                .get(&job.id)
                .filter(|(last, _)| *last == signs)
                .map_or(now, |(_, since)| *since);
            self.silences.insert(job.id, (signs, since));
            if job.node == here || now - since >= TAKEOVER_TIMEOUT {
                claimable.push(job);
            }
        }
        claimable
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::BackupTask;
    use crate::in_process_cluster::Cluster;

    #[tokio::test]
    async fn only_the_first_job_of_a_queue_is_taken_over_and_only_after_silence() {
        let server = Server::new(
            Cluster::start(&[1]).await.kv(1),
            crate::ServerConfig::single(core_domain::ClusterId(1), Default::default()),
        );
        let txn = store::begin(&*server.kv).await.unwrap();
        for url in ["a", "a", "b"] {
            store::create(
                &*txn,
                Task::Backup(BackupTask::new(url.into(), false)),
                String::new(),
                None,
                &server,
            )
            .await
            .unwrap();
        }
        let (mut jobs, began) = (store::active(&*txn).await.unwrap(), Instant::now());
        let ids = |jobs: Vec<&Job>| jobs.iter().map(|job| job.id).collect::<Vec<_>>();
        assert_eq!(ids(Runner::default().claimable(&jobs, NodeId(1), began)), [1, 3]);
        let mut other = Runner::default();
        assert_eq!(ids(other.claimable(&jobs, NodeId(2), began)), [0; 0]);
        jobs[2].heartbeats += 1;
        assert_eq!(ids(other.claimable(&jobs, NodeId(2), began + TAKEOVER_TIMEOUT)), [1]);
    }
}
