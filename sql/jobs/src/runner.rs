//! Decides which jobs this node runs: its own at once, and another node's when that has been silent for a while.
//!
//! Silence is measured by this node's monotonic clock, so no two clocks are compared.

use crate::host::JobHost;
use crate::job::{Job, Status};
use crate::run::{Kinds, Run};
use crate::store;
use crate::task::Task;
use async_trait::async_trait;
use core_domain::services::{Blocker, Service, Subject, Tracker};
use core_domain::{KvTransaction, NodeId};
use sql_base::records;
use sql_error::SqlResult;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::task::{AbortHandle, JoinSet};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
pub const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// For a job that [is urgent](is_urgent). The timeout applies only while the job's node answers no heartbeat of this one, so a
/// node that is merely busy keeps its job.
const URGENT_POLL_INTERVAL: Duration = Duration::from_millis(500);
const URGENT_TAKEOVER_TIMEOUT: Duration = Duration::from_millis(1400);

#[derive(Default)]
struct Runner {
    tasks: JoinSet<()>,
    running: HashMap<u64, AbortHandle>,
    /// For each job that could run: its claim and heartbeats, and since when they have been the same.
    silences: HashMap<u64, ((u64, u64), Instant)>,
    /// For each job that this node has tried to claim: its count of heartbeats then. A second try before the next one is a failure.
    claims: HashMap<u64, (u64, Tracker)>,
    /// As of the last round that has read the jobs.
    has_urgent_job: bool,
}

/// Creates jobs when they are due. The runner calls it once in each round.
#[async_trait]
pub trait JobSchedule<H>: Send {
    /// `txn` has read `active`. Returns the longest pause before the next round.
    async fn follow(
        &mut self,
        server: &H,
        txn: &dyn KvTransaction,
        active: &[Job],
    ) -> SqlResult<Option<Duration>>;
}

/// Runs this node's jobs until `server` is dropped.
pub async fn run_jobs<H: JobHost>(
    server: Weak<H>,
    kinds: &'static Kinds<H>,
    mut schedules: Vec<Box<dyn JobSchedule<H>>>,
    tracker: Tracker,
) {
    let mut runner = Runner::default();
    while let Some(server) = server.upgrade() {
        let round = runner.round(&server, kinds, &mut schedules);
        let pause = tracker.attempt(round).await.unwrap_or_else(|error| {
            tracing::debug!(target: "sql::jobs::runner", %error, "failed to look for jobs");
            None
        });
        let wake = server.jobs().wake.clone();
        drop(server);
        let pause_max = if runner.has_urgent_job { URGENT_POLL_INTERVAL } else { POLL_INTERVAL };
        tokio::select! {
            () = tokio::time::sleep(pause.unwrap_or(pause_max).min(pause_max)) => {}
            () = wake.notified() => {}
            Some(_) = runner.tasks.join_next() => {}
        }
    }
}

impl Runner {
    /// Returns the time until the next scheduled job.
    async fn round<H: JobHost>(
        &mut self,
        server: &Arc<H>,
        kinds: &'static Kinds<H>,
        schedules: &mut [Box<dyn JobSchedule<H>>],
    ) -> SqlResult<Option<Duration>> {
        // Before the read, so that a job which has just ended is not started again.
        self.running.retain(|_, task| !task.is_finished());
        let txn = records::begin_reading(server.kv()).await?;
        let active = store::active(&*txn).await?;
        self.claims.retain(|id, (heartbeats, _)| {
            active.iter().any(|job| job.id == *id && job.heartbeats == *heartbeats)
        });
        self.has_urgent_job = active.iter().any(is_urgent);
        let is_heard = |node: NodeId| server.kv().hears(node);
        for job in self.claimable(&active, server.node(), Instant::now(), is_heard) {
            if server.jobs().attached.lock().contains(&job.id) {
                continue;
            }
            if let Some((_, tracker)) = self.claims.get(&job.id) {
                tracker.end_attempt(Some(Blocker::Error(None)));
            } else {
                let tracker = Service::Jobs.tracker().about(Subject::Job(job.id));
                self.claims.insert(job.id, (job.heartbeats, tracker));
            }
            self.running
                .insert(job.id, self.tasks.spawn(Run::take(server.clone(), kinds, job.clone())));
        }
        let mut pause = None;
        for schedule in schedules {
            let next = schedule.follow(server, &*txn, &active).await?;
            pause = next.into_iter().chain(pause).min();
        }
        Ok(pause)
    }

    fn claimable<'a>(
        &mut self,
        active: &'a [Job],
        here: NodeId,
        now: Instant,
        is_heard: impl Fn(NodeId) -> bool,
    ) -> Vec<&'a Job> {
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
            let is_orphaned = is_urgent(job) && !is_heard(job.node);
            let timeout = if is_orphaned { URGENT_TAKEOVER_TIMEOUT } else { TAKEOVER_TIMEOUT };
            if job.node == here || now - since >= timeout {
                claimable.push(job);
            }
        }
        claimable
    }
}

/// A standby's lag grows while its job has no node.
fn is_urgent(job: &Job) -> bool {
    matches!(job.task, Task::Standby(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::Progress;
    use crate::task::{BackupTask, StandbyTask};

    fn job(id: u64, task: Task) -> Job {
        Job {
            id,
            task,
            description: String::new(),
            role: None,
            status: Status::Pending,
            node: NodeId(1),
            recovery: 0,
            claim: 0,
            heartbeats: 0,
            progress: Progress::default(),
            created: 0,
            finished: None,
            warnings: Vec::new(),
        }
    }

    fn backup(id: u64, url: &str) -> Job {
        job(id, Task::Backup(BackupTask::new(url.into(), false)))
    }

    fn ids(jobs: Vec<&Job>) -> Vec<u64> {
        jobs.into_iter().map(|job| job.id).collect()
    }

    #[test]
    fn only_the_first_job_of_a_queue_is_taken_over_and_only_after_silence() {
        let (mut jobs, began) = ([backup(1, "a"), backup(2, "a"), backup(3, "b")], Instant::now());
        assert_eq!(ids(Runner::default().claimable(&jobs, NodeId(1), began, |_| true)), [1, 3]);
        let mut other = Runner::default();
        assert_eq!(ids(other.claimable(&jobs, NodeId(2), began, |_| true)), [0; 0]);
        jobs[2].heartbeats += 1;
        assert_eq!(ids(other.claimable(&jobs, NodeId(2), began + TAKEOVER_TIMEOUT, |_| true)), [1]);
    }

    #[test]
    fn a_standby_job_is_taken_over_early_only_from_a_silent_node() {
        let jobs = [backup(1, "a"), job(2, Task::Standby(StandbyTask {}))];
        let (mut other, began) = (Runner::default(), Instant::now());
        let soon = began + URGENT_TAKEOVER_TIMEOUT;
        assert_eq!(ids(other.claimable(&jobs, NodeId(2), began, |_| false)), [0; 0]);
        assert_eq!(ids(other.claimable(&jobs, NodeId(2), soon, |_| true)), [0; 0]);
        assert_eq!(ids(other.claimable(&jobs, NodeId(2), soon, |_| false)), [2]);
    }
}
