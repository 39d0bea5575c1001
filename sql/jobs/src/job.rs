//! The stored row of a job.

use crate::task::Task;
use core_domain::{NodeId, Timeline};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, SqlResult, sqlstate};
use system_tables::JobInfo;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Job {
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

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Status {
    Pending,
    Running,
    Cancelling,
    Succeeded,
    Failed(Failure),
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    pub sqlstate: String,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// From zero to one; an estimate.
    pub fraction: f64,
    /// Written to the destination, or read from it. For an index, those of the rows that are done.
    pub bytes: u64,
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

pub(crate) fn cancelled(job: u64) -> SqlError {
    SqlError::new(sqlstate::QUERY_CANCELED, format!("job {job} was cancelled"))
}
