//! Adds the entries of the rows that existed before every writer maintained the index.
//!
//! Each batch is a small transaction that locks its rows in share mode, and computes the entries from the versions
//! that the locks return. An update or delete of such a row therefore commits wholly before the batch or after it.
//!
//! A batch never waits while it holds a lock, so it causes no deadlock and delays a writer only by its own commit.
//! It skips what others hold, and a later transaction waits for one skipped key at a time.

use super::{Pages, Target, bytes_of, find_target};
use catalog::keys::IndexEntry;
use core_domain::limits::Limit;
use core_domain::{
    Key, KvError, KvTransaction, LockMode, LockedValue, ReadAt, ScanOptions, Span, Value,
    WaitPolicy,
};
use executor::vector_queue::QueueState;
use executor::write::violation;
use jobs::{Checkpoint, IndexTask, Progress, Run, Task, persistently};
use session::Server;
use sql_base::cpu::supervised;
use sql_base::records;
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Batches grow and shrink so that they hold their locks for about this long.
const BATCH_TIME: Duration = Duration::from_millis(80);
/// Below this, round trips make up a batch's time, and fewer rows would not shorten it.
const BATCH_ROWS_MIN: usize = 128;
const BATCH_ROWS_MAX: usize = 4096;
const BATCH_BYTES_MAX: usize = 256 << 10;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
/// Between two looks at whether the index still exists.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The backfill's share of the job's progress. The rest is the validation's.
const SHARE: f64 = 0.95;

/// What a batch has left to do.
#[derive(Default)]
struct Skipped {
    rows: Vec<Key>,
    /// One row or entry that another transaction holds.
    busy: Option<Key>,
}

/// # Errors
/// 23505 for a duplicate, and the errors of the index's expressions.
pub(super) async fn fill(task: &mut IndexTask, run: &Run<Server>) -> SqlResult<()> {
    let mut checkpoint = match task.checkpoint.clone() {
        Some(checkpoint) => checkpoint,
        None => count_rows(task, run).await?,
    };
    let (mut rows_max, mut saved) = (Limit::BackfillRows.of(BATCH_ROWS_MIN), Instant::now());
    while let Some(span) = checkpoint.rest.clone() {
        let began = Instant::now();
        let options =
            ScanOptions { rows_max, bytes_max: BATCH_BYTES_MAX, ..ScanOptions::default() };
        let page = records::begin_reading(&*run.server.kv).await?.scan(&span, options).await?;
        let rows: Vec<Key> = page.rows.iter().map(|(key, _)| key.clone()).collect();
        let mut skipped = persistently(|| write_batch(task, run, &rows, None)).await?;
        rows_max = next_size(rows.len(), began.elapsed());
        while !skipped.rows.is_empty() {
            let Skipped { rows, busy } = skipped;
            skipped = persistently(|| write_batch(task, run, &rows, busy.as_ref())).await?;
            if skipped.rows.len() < rows.len() {
                run.tracker.progress();
            }
        }
        checkpoint.rest = page.rest.filter(|rest| !rest.is_empty());
        checkpoint.rows_done += rows.len() as u64;
        let bytes = bytes_of(&page.rows);
        {
            let mut progress = run.progress.lock();
            let done = (checkpoint.rows_done as f64 / checkpoint.rows as f64).min(1.0);
            *progress = Progress { fraction: SHARE * done, bytes: progress.bytes + bytes as u64 };
        }
        if saved.elapsed() >= CHECKPOINT_INTERVAL {
            task.checkpoint = Some(checkpoint.clone());
            drain_queue(task, run).await?;
            run.update(|job| job.task = Task::Index(task.clone())).await?;
            saved = Instant::now();
        }
        run.pace(began, bytes).await;
    }
    Ok(())
}

/// The backfill of a vector index writes to its queue, as any writer does. Searches would be slow while that is long.
pub(super) async fn drain_queue(task: &IndexTask, run: &Run<Server>) -> SqlResult<()> {
    while find_target(task, &run.server).await?.index()?.vector.is_some() {
        let began = Instant::now();
        match persistently(|| supervised(run.server.drain_vector_queue(task.index))).await? {
            QueueState::Long => run.pace(began, 0).await,
            // The node that drains it reports a stall.
            QueueState::LongAndBusy => {
                run.tracker.begin_step();
                tokio::time::sleep(BATCH_TIME).await;
            }
            QueueState::Empty | QueueState::Short | QueueState::Unknown => break,
        }
    }
    Ok(())
}

/// Also finds the last row, so that the backfill does not chase rows that are being appended.
async fn count_rows(task: &IndexTask, run: &Run<Server>) -> SqlResult<Checkpoint> {
    let txn = records::begin_reading(&*run.server.kv).await?;
    let span = find_target(task, &run.server).await?.code.row_keys.span();
    let (mut rows, mut last) = (0, None);
    let mut pages = Pages::new(run, &*txn, span.clone());
    while let Some(mut page) = pages.next().await? {
        rows += page.len() as u64;
        last = page.pop().map(|(key, _)| key).or(last);
    }
    Ok(Checkpoint { rest: last.map(|last| Span::new(span.start, last.next())), rows, rows_done: 0 })
}

fn next_size(rows: usize, took: Duration) -> usize {
    let factor = (BATCH_TIME.as_secs_f64() / took.as_secs_f64()).min(1.5);
    ((rows as f64 * factor) as usize)
        .clamp(Limit::BackfillRows.of(BATCH_ROWS_MIN), Limit::BackfillRows.of(BATCH_ROWS_MAX))
}

/// Writes the entries of those `rows` that are free, after waiting for `busy`.
async fn write_batch(
    task: &IndexTask,
    run: &Run<Server>,
    rows: &[Key],
    busy: Option<&Key>,
) -> SqlResult<Skipped> {
    let txn = records::begin(&*run.server.kv).await?;
    let mut target = find_target(task, &run.server).await?;
    if let Some(key) = busy {
        run.server.background_waiters.add_transaction(&txn, &run.tracker);
        let is_row = target.code.row_keys.span().contains(key);
        let mode = if is_row { LockMode::Share } else { LockMode::Exclusive };
        match txn.claim(std::slice::from_ref(key), mode, WaitPolicy::Wait(Some(WAIT_MAX))).await {
            Ok(_) | Err(KvError::LockTimeout { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let locked = txn.claim(rows, LockMode::Share, WaitPolicy::SkipLocked).await?;
    // These versions may be newer than the snapshot, and have an enum label that was added since.
    if run.server.catalog.refresh().await?.version() != target.catalog.version() {
        target = find_target(task, &run.server).await?;
    }
    let (mut skipped, mut unique) = (Skipped::default(), BTreeMap::new());
    for (row, locked) in rows.iter().zip(locked) {
        let LockedValue::Locked { value: stored, .. } = locked else {
            skipped.add(row, row);
            continue;
        };
        let Some(stored) = stored else { continue };
        for IndexEntry { key, value, exclusive } in
            target.entries((row, &stored), &*txn, ReadAt::Latest).await?
        {
            if !exclusive {
                // Only a writer of the row writes this key.
                txn.put(key, value)?;
            } else if unique.insert(key.clone(), (row, value)).is_some() {
                return Err(violation::duplicate_in_new(&target.code, &key, &target.types)?);
            }
        }
    }
    write_unique(&*txn, &target, unique, &mut skipped).await?;
    txn.commit().await?;
    Ok(skipped)
}

/// `entries` has the row and the value of each entry's key.
async fn write_unique(
    txn: &dyn KvTransaction,
    target: &Target,
    entries: BTreeMap<Key, (&Key, Value)>,
    skipped: &mut Skipped,
) -> SqlResult<()> {
    if entries.is_empty() {
        return Ok(());
    }
    let keys: Vec<Key> = entries.keys().cloned().collect();
    let claimed = txn.claim(&keys, LockMode::Exclusive, WaitPolicy::SkipLocked).await?;
    for ((key, (row, value)), claimed) in entries.into_iter().zip(claimed) {
        match claimed {
            LockedValue::Locked { value: None, .. } => txn.put(key, value)?,
            LockedValue::Locked { value: Some(stored), .. } if stored == value => {}
            LockedValue::Locked { .. } => {
                return Err(violation::duplicate_in_new(&target.code, &key, &target.types)?);
            }
            LockedValue::Skipped => skipped.add(row, &key),
        }
    }
    Ok(())
}

impl Skipped {
    fn add(&mut self, row: &Key, busy: &Key) {
        self.rows.insert(self.rows.partition_point(|other| other < row), row.clone());
        self.busy.get_or_insert_with(|| busy.clone());
    }
}
