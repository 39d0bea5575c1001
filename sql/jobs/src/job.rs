//! Jobs: long work that outlives its statement and its node.
//!
//! ```text
//! created ─▶ pending ─▶ a node claims it ─▶ running ─▶ succeeded, failed or cancelled
//!                              ▲               │ no heartbeat for ten seconds
//!                              └───────────────┘
//!
//! store.rs   the rows of jobs in the system range
//! runner.rs  decides which jobs this node runs
//! run.rs     one node's attempt at one job: claim, heartbeats, retries, the end
//! pacer.rs   leaves room for clients
//! ```
//!
//! A job commits its work in transactions that also lock its row ([`Run::lock`]). A node that has lost its claim therefore
//! commits nothing more. A new kind of job is a variant of [`Task`].
//!
//! May import `server`, `backups`, `online_index`, `expiry` and `subscriptions`.

mod pacer;
mod run;
mod runner;
pub(crate) mod store;

pub(crate) use run::{Run, persistently};
pub(crate) use runner::{Jobs, TAKEOVER_TIMEOUT};

use crate::backups::{BackupTask, RestoreTask};
use crate::online_index::IndexTask;
use crate::server::Server;
use catalog::Rights;
use catalog::builtin::roles::READ_ALL_STATS;
use core_domain::services::Service;
use core_domain::{KvTransaction, NodeId, Timeline, Timestamp};
use serde::{Deserialize, Serialize};
use sql_base::{SqlError, SqlResult};
use system_tables::JobInfo;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Job {
    pub id: u64,
    pub task: Task,
    pub description: String,
    /// `None`: the schedule has started it.
    pub role: Option<String>,
    pub status: Status,
    /// Where it runs, or should run.
    pub node: NodeId,
    /// The cluster's recovery number when it was created. A recovery may lose what it has read or written.
    pub recovery: u64,
    /// Rises whenever a node claims it.
    pub claim: u64,
    pub heartbeats: u64,
    pub progress: Progress,
    /// Microseconds since 1970.
    pub created: i64,
    pub finished: Option<i64>,
    /// For the client that waits, and for `shanghai.jobs`.
    pub warnings: Vec<String>,
}

/// What a job does, and how far it has durably got.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Task {
    Backup(BackupTask),
    Restore(RestoreTask),
    Index(IndexTask),
    Expiry(crate::expiry::ExpiryTask),
    Subscription(crate::subscriptions::SubscriptionTask),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Status {
    Pending,
    Running,
    Cancelling,
    Succeeded,
    Failed(Failure),
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Failure {
    sqlstate: String,
    message: String,
    detail: Option<String>,
    hint: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// From zero to one; an estimate.
    pub fraction: f64,
    /// Written to the destination, or read from it. For an index, those of the rows that are done.
    pub bytes: u64,
}

impl Task {
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Backup(backup) => backup.kind(),
            Self::Restore(_) => "restore",
            Self::Expiry(_) => "expiry",
            Self::Index(index) => index.kind(),
            Self::Subscription(_) => "subscription",
        }
    }

    fn service(&self) -> Service {
        match self {
            Self::Backup(_) => Service::Backups,
            Self::Restore(_) => Service::Restores,
            Self::Expiry(_) => Service::Expiry,
            Self::Index(_) => Service::IndexBuilds,
            Self::Subscription(_) => Service::Subscriptions,
        }
    }

    /// The moment that it saves or restores, once that is known.
    pub fn as_of(&self) -> Option<Timestamp> {
        match self {
            Self::Backup(backup) => backup.finished.map(|link| link.end),
            Self::Restore(restore) => Some(restore.at),
            Self::Index(_) | Self::Subscription(_) | Self::Expiry(_) => None,
        }
    }

    /// Jobs with the same queue run one after the other.
    pub fn queue(&self) -> Option<&str> {
        match self {
            Self::Backup(backup) => Some(&backup.url),
            Self::Restore(_) | Self::Index(_) | Self::Subscription(_) | Self::Expiry(_) => None,
        }
    }

    /// Goes on from where the task has got. On success it has called [`Run::succeed`].
    async fn carry_out(self, run: &std::sync::Arc<Run>) -> SqlResult<()> {
        match self {
            Self::Backup(backup) => backup.carry_out(run).await,
            Self::Restore(restore) => restore.carry_out(run).await,
            Self::Index(index) => index.carry_out(run).await,
            Self::Expiry(expiry) => expiry.carry_out(run).await,
            Self::Subscription(subscription) => subscription.carry_out(run).await,
        }
    }

    /// Runs in the transaction that marks the job as failed or cancelled.
    async fn clean_up(
        &self,
        job: u64,
        server: &Server,
        txn: &dyn KvTransaction,
        error: &SqlError,
    ) -> SqlResult<()> {
        match self {
            Self::Backup(backup) => backup.clean_up(server, txn, error).await,
            Self::Restore(restore) => restore.clean_up(txn),
            Self::Expiry(_) => Ok(()),
            Self::Index(index) => index.clean_up(server, txn).await,
            Self::Subscription(subscription) => subscription.clean_up(job, txn, error).await,
        }
    }
}

impl Job {
    /// `None` while it has not ended.
    pub fn outcome(&self) -> Option<SqlResult<()>> {
        match &self.status {
            Status::Pending | Status::Running | Status::Cancelling => None,
            Status::Succeeded => Some(Ok(())),
            Status::Cancelled => Some(Err(cancelled(self.id))),
            Status::Failed(failure) => {
                let mut error = SqlError::new(&failure.sqlstate, &failure.message);
                (error.detail, error.hint) = (failure.detail.clone(), failure.hint.clone());
                Some(Err(error))
            }
        }
    }

    pub fn info(&self, timeline: &Timeline) -> JobInfo {
        let (status, error) = match &self.status {
            Status::Pending => ("pending", None),
            Status::Running => ("running", None),
            Status::Cancelling => ("cancelling", None),
            Status::Succeeded => ("succeeded", None),
            Status::Cancelled => ("cancelled", None),
            Status::Failed(failure) => ("failed", Some(failure.message.clone())),
        };
        JobInfo {
            id: self.id,
            kind: self.task.kind(),
            status,
            description: self.description.clone(),
            role: self.role.clone(),
            node: self.node.0,
            progress: self.progress.fraction,
            bytes: self.progress.bytes,
            created: self.created,
            finished: self.finished,
            as_of: self.task.as_of().map(|at| timeline.time_of(at)),
            error,
            warning: Some(self.warnings.join("\n")).filter(|text| !text.is_empty()),
        }
    }
}

/// The rows of `shanghai.jobs`. They name the objects of all databases, so only monitoring roles see them.
pub(crate) async fn infos(
    txn: &dyn KvTransaction,
    rights: &Rights,
    timeline: &Timeline,
) -> SqlResult<Vec<JobInfo>> {
    let jobs = if rights.inherits(READ_ALL_STATS) { store::all(txn).await? } else { Vec::new() };
    Ok(jobs.iter().map(|job| job.info(timeline)).collect())
}

fn cancelled(job: u64) -> SqlError {
    SqlError::new("57014", format!("job {job} was cancelled"))
}
