//! The rows of jobs. Each value is a [`record`](core_domain::record).
//!
//! ```text
//! /system/jobs/next              the next id
//! /system/jobs/active/<id>       a job that has not ended
//! /system/jobs/done/<id>         the last ones that statements have started
//! /system/jobs/scheduled/<id>    the last ones that the schedule has started, which would soon displace the others
//! ```

use crate::host::JobHost;
use crate::job::{Job, Progress, Status};
use crate::task::Task;
use catalog::Rights;
use catalog::builtin::roles::READ_ALL_STATS;
use core_domain::history::job_hold_key;
use core_domain::time::cluster_micros;
use core_domain::{Key, KvTransaction, LockMode, Span, Timeline, Timestamp, WaitPolicy};
use sql_base::records::{claim_record, lock_record, put_record, read_all, read_record, scan};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::cmp::Reverse;
use system_tables::JobInfo;

const ACTIVE: &str = "jobs/active/";
const DONE: &str = "jobs/done/";
const SCHEDULED: &str = "jobs/scheduled/";
/// For each kind of job on its own, so that schema changes, which any table owner can start, leave room for backups.
const ACTIVE_MAX: usize = 100;
const DONE_MAX: usize = 500;
const SCHEDULED_MAX: usize = 100;

fn key(list: &str, id: u64) -> Key {
    Key::system(&format!("{list}{id:020}"))
}

async fn list(txn: &dyn KvTransaction, list: &str) -> SqlResult<Vec<Job>> {
    read_all(txn, Span::prefix(Key::system(list))).await
}

/// Returns its id.
///
/// # Errors
/// 53400 if too many jobs of its kind have not ended.
pub async fn create(
    txn: &dyn KvTransaction,
    task: Task,
    description: String,
    role: Option<String>,
    server: &impl JobHost,
) -> SqlResult<u64> {
    let counter = Key::system("jobs/next");
    let id: u64 = lock_record(txn, &counter).await?.unwrap_or(1);
    let kind = limited_as(&task, role.is_none());
    let is_rival = |job: &&Job| limited_as(&job.task, job.role.is_none()) == kind;
    if active(txn).await?.iter().filter(is_rival).count() >= ACTIVE_MAX {
        return Err(SqlError::new(
            sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
            format!("{ACTIVE_MAX} jobs have not ended yet"),
        )
        .with_detail(format!("That is the limit for {kind}."))
        .with_hint("Wait, or end some with CANCEL JOB."));
    }
    put_record(txn, counter, &(id + 1))?;
    let job = Job {
        id,
        task,
        description,
        role,
        status: Status::Pending,
        node: server.node(),
        recovery: server.recovery(),
        claim: 0,
        heartbeats: 0,
        progress: Progress::default(),
        created: cluster_micros(),
        finished: None,
        warnings: Vec::new(),
    };
    save(txn, &job).map(|()| id)
}

/// The kind of job whose limit applies.
fn limited_as(task: &Task, is_scheduled: bool) -> &'static str {
    match task {
        Task::Backup(_) if is_scheduled => "continuous backups",
        Task::Backup(_) => "backups",
        Task::Restore(_) => "restores",
        Task::Expiry(_) => "deletions of expired rows",
        Task::Subscription(_) => "subscriptions",
        Task::Standby(_) => "standbys",
        Task::Index(_) | Task::Change(_) => "schema changes",
    }
}

/// Returns the newest row, whatever the isolation level of `txn` is. `None` if the job has ended.
pub async fn lock(txn: &dyn KvTransaction, id: u64) -> SqlResult<Option<Job>> {
    claim_record(txn, &key(ACTIVE, id)).await
}

pub fn save(txn: &dyn KvTransaction, job: &Job) -> SqlResult<()> {
    put_record(txn, key(ACTIVE, job.id), job)
}

/// Removes the checkpoint of a locked job, and its hold on garbage collection. The caller saves the job.
pub(crate) async fn remove_checkpoint(txn: &dyn KvTransaction, job: &mut Job) -> SqlResult<()> {
    let hold = job_hold_key(job.id);
    if let Task::Change(change) = &mut job.task
        && change.checkpoint.take().is_some()
        && claim_record::<Timestamp>(txn, &hold).await?.is_some()
    {
        txn.delete(hold)?;
    }
    Ok(())
}

/// The same, and has the staged work erased.
pub(crate) async fn discard_checkpoint(txn: &dyn KvTransaction, job: &mut Job) -> SqlResult<()> {
    job.task.staged_spans().try_for_each(|span| txn.drop_span(span))?;
    remove_checkpoint(txn, job).await
}

/// Moves a locked job to the history, and forgets the oldest there.
pub(crate) async fn finish(txn: &dyn KvTransaction, mut job: Job, status: Status) -> SqlResult<()> {
    discard_checkpoint(txn, &mut job).await?;
    (job.status, job.finished) = (status, Some(cluster_micros()));
    debug_assert!(job.outcome().is_some(), "job {} ends as {:?}", job.id, job.status);
    let (history, kept) =
        if job.role.is_some() { (DONE, DONE_MAX) } else { (SCHEDULED, SCHEDULED_MAX) };
    let mut old: Vec<Key> = scan(txn, Span::prefix(Key::system(history)))
        .await?
        .into_iter()
        .map(|(key, _)| key)
        .collect();
    old.truncate((old.len() + 1).saturating_sub(kept));
    if !old.is_empty() {
        txn.lock(&old, LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
    }
    old.into_iter().chain([key(ACTIVE, job.id)]).try_for_each(|key| txn.delete(key))?;
    put_record(txn, key(history, job.id), &job)
}

pub async fn find(txn: &dyn KvTransaction, id: u64) -> SqlResult<Option<Job>> {
    for list in [ACTIVE, DONE, SCHEDULED] {
        if let Some(job) = read_record(txn, &key(list, id)).await? {
            return Ok(Some(job));
        }
    }
    Ok(None)
}

/// Oldest first.
pub async fn active(txn: &dyn KvTransaction) -> SqlResult<Vec<Job>> {
    list(txn, ACTIVE).await
}

/// The ended jobs of the schedule from the id `first` on, oldest first.
pub async fn scheduled_from(txn: &dyn KvTransaction, first: u64) -> SqlResult<Vec<Job>> {
    read_all(txn, Span::new(key(SCHEDULED, first), key(SCHEDULED, u64::MAX))).await
}

/// Newest first.
async fn all(txn: &dyn KvTransaction) -> SqlResult<Vec<Job>> {
    let mut jobs =
        [active(txn).await?, list(txn, DONE).await?, list(txn, SCHEDULED).await?].concat();
    jobs.sort_by_key(|job| Reverse(job.id));
    Ok(jobs)
}

/// Asks the node that runs the job to stop.
pub async fn cancel(txn: &dyn KvTransaction, id: u64) -> SqlResult<()> {
    let Some(job) = lock(txn, id).await? else {
        return Err(match find(txn, id).await? {
            Some(_) => SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("job {id} has already ended"),
            ),
            None => SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("job {id} does not exist")),
        });
    };
    save(txn, &Job { status: Status::Cancelling, ..job })
}

/// The rows of `shanghai.jobs`. They name the objects of all databases, so only monitoring roles see them.
pub async fn infos(
    txn: &dyn KvTransaction,
    rights: &Rights,
    timeline: &Timeline,
) -> SqlResult<Vec<JobInfo>> {
    let jobs = if rights.inherits(READ_ALL_STATS) { all(txn).await? } else { Vec::new() };
    Ok(jobs.iter().map(|job| job.info(timeline)).collect())
}
