//! The rows of jobs. Each value is a [`record`].
//!
//! ```text
//! /system/jobs/next              the next id
//! /system/jobs/active/<id>       a job that has not ended
//! /system/jobs/done/<id>         the last ones that statements have started
//! /system/jobs/scheduled/<id>    the last ones that the schedule has started, which would soon displace the others
//! ```

use super::{Job, Progress, Status, Task};
use crate::server::Server;
use crate::session::now_micros;
use core_domain::{
    Key, KvLocks, KvReads, KvStore, KvTransaction, KvWrites, LockMode, LockedValue, ReadAt,
    ScanOptions, Span, StatementMode, TxnOptions, Value, WaitPolicy, record,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sql_base::{SqlError, SqlResult};
use std::cmp::Reverse;
use std::sync::Arc;

const ACTIVE: &str = "jobs/active/";
const DONE: &str = "jobs/done/";
const SCHEDULED: &str = "jobs/scheduled/";
/// For each kind of job on its own, so that index builds, which any table owner can start, leave room for backups.
const ACTIVE_MAX: usize = 100;
const DONE_MAX: usize = 500;
const SCHEDULED_MAX: usize = 100;

pub(crate) async fn begin(kv: &dyn KvStore) -> SqlResult<Arc<dyn KvTransaction>> {
    let txn = kv.begin(TxnOptions::default()).await?;
    txn.begin_statement(StatementMode::Write).await?;
    Ok(txn)
}

pub(crate) async fn begin_reading(kv: &dyn KvStore) -> SqlResult<Arc<dyn KvTransaction>> {
    let txn = kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    txn.begin_statement(StatementMode::Strong).await?;
    Ok(txn)
}

/// Locks a key, and returns its newest value.
pub(crate) async fn lock_value(txn: &dyn KvLocks, key: &Key) -> SqlResult<Option<Value>> {
    match txn
        .lock(std::slice::from_ref(key), LockMode::Exclusive, WaitPolicy::Wait(None))
        .await?
        .pop()
    {
        Some(LockedValue::Locked { value, .. }) => Ok(value),
        Some(LockedValue::Skipped) | None => {
            Err(SqlError::internal(format!("{key} was not locked")))
        }
    }
}

pub(crate) async fn lock_record<T: DeserializeOwned>(
    txn: &dyn KvTransaction,
    key: &Key,
) -> SqlResult<Option<T>> {
    lock_value(txn, key).await?.map(|value| decode(key, &value)).transpose()
}

pub(crate) async fn read_record<T: DeserializeOwned>(
    txn: &dyn KvReads,
    key: &Key,
) -> SqlResult<Option<T>> {
    txn.get(key, ReadAt::Snapshot).await?.map(|value| decode(key, &value)).transpose()
}

pub(crate) fn put_record(txn: &dyn KvWrites, key: Key, value: &impl Serialize) -> SqlResult<()> {
    Ok(txn.put(key, record::encode(value).into())?)
}

/// `None` deletes the key.
pub(crate) fn write(txn: &dyn KvWrites, writes: Vec<(Key, Option<Value>)>) -> SqlResult<()> {
    for (key, value) in writes {
        match value {
            Some(value) => txn.put(key, value)?,
            None => txn.delete(key)?,
        }
    }
    Ok(())
}

pub(crate) async fn scan(txn: &dyn KvReads, span: Span) -> SqlResult<Vec<(Key, Value)>> {
    let (mut rows, mut rest) = (Vec::new(), Some(span));
    while let Some(span) = rest {
        let page = txn.scan(&span, ScanOptions::default()).await?;
        rows.extend(page.rows);
        rest = page.rest;
    }
    Ok(rows)
}

fn decode<T: DeserializeOwned>(key: &Key, value: &[u8]) -> SqlResult<T> {
    record::decode(format_args!("value of {key}"), value)
        .map_err(|error| SqlError::new("XX001", error.to_string()))
}

fn key(list: &str, id: u64) -> Key {
    Key::system(&format!("{list}{id:020}"))
}

async fn list(txn: &dyn KvTransaction, list: &str) -> SqlResult<Vec<Job>> {
    records(txn, Span::prefix(Key::system(list))).await
}

pub(crate) async fn records<T: DeserializeOwned>(
    txn: &dyn KvReads,
    span: Span,
) -> SqlResult<Vec<T>> {
    scan(txn, span).await?.iter().map(|(key, value)| decode(key, value)).collect()
}

/// Returns its id.
///
/// # Errors
/// 53400 if too many jobs of its kind have not ended.
pub(crate) async fn create(
    txn: &dyn KvTransaction,
    task: Task,
    description: String,
    role: Option<String>,
    server: &Server,
) -> SqlResult<u64> {
    let counter = Key::system("jobs/next");
    let id: u64 = lock_record(txn, &counter).await?.unwrap_or(1);
    let kind = limited_as(&task, role.is_none());
    let is_rival = |job: &&Job| limited_as(&job.task, job.role.is_none()) == kind;
    if active(txn).await?.iter().filter(is_rival).count() >= ACTIVE_MAX {
        return Err(SqlError::new("53400", format!("{ACTIVE_MAX} jobs have not ended yet"))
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
        node: server.config.node,
        recovery: server.config.cluster_view.recovery(),
        claim: 0,
        heartbeats: 0,
        progress: Progress::default(),
        created: now_micros(),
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
        Task::Index(_) => "concurrent index changes",
    }
}

/// `None` if it has ended.
pub(crate) async fn lock(txn: &dyn KvTransaction, id: u64) -> SqlResult<Option<Job>> {
    lock_record(txn, &key(ACTIVE, id)).await
}

pub(crate) fn save(txn: &dyn KvTransaction, job: &Job) -> SqlResult<()> {
    put_record(txn, key(ACTIVE, job.id), job)
}

/// Moves a locked job to the history, and forgets the oldest there.
pub(super) async fn finish(txn: &dyn KvTransaction, mut job: Job, status: Status) -> SqlResult<()> {
    (job.status, job.finished) = (status, Some(now_micros()));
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

pub(crate) async fn find(txn: &dyn KvTransaction, id: u64) -> SqlResult<Option<Job>> {
    for list in [ACTIVE, DONE, SCHEDULED] {
        if let Some(job) = read_record(txn, &key(list, id)).await? {
            return Ok(Some(job));
        }
    }
    Ok(None)
}

/// Oldest first.
pub(crate) async fn active(txn: &dyn KvTransaction) -> SqlResult<Vec<Job>> {
    list(txn, ACTIVE).await
}

/// The ended jobs of the schedule from the id `first` on, oldest first.
pub(crate) async fn scheduled_from(txn: &dyn KvTransaction, first: u64) -> SqlResult<Vec<Job>> {
    records(txn, Span::new(key(SCHEDULED, first), key(SCHEDULED, u64::MAX))).await
}

/// Newest first.
pub(crate) async fn all(txn: &dyn KvTransaction) -> SqlResult<Vec<Job>> {
    let mut jobs =
        [active(txn).await?, list(txn, DONE).await?, list(txn, SCHEDULED).await?].concat();
    jobs.sort_by_key(|job| Reverse(job.id));
    Ok(jobs)
}
