//! Continuous backups, and what is known of the last one. `/system/backups` has a [`State`] as a record.
//!
//! The node that started the last backup starts the next, so that a local folder stays on one machine. Another takes its place
//! when a backup is overdue.

use super::Backups;
use backup::Link;
use core_domain::history::hold_key;
use core_domain::time::cluster_micros;
use core_domain::{Key, KvTransaction, NodeId, Timestamp};
use jobs::{BackupTask, Job, TAKEOVER_TIMEOUT, Task, store};
use serde::{Deserialize, Serialize};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult};
use std::time::Duration;

/// Below cluster version 8, the error of a schedule ends with this and the reason while its chain is broken.
const BROKEN: &str = "the backup chain is broken: ";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct State {
    /// Of the newest backup to any destination.
    last: Option<Timestamp>,
    schedule: Option<Schedule>,
    /// From cluster version 8 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    broken: Option<BrokenChain>,
}

/// The newest chain of a destination does not restore, and no backup has replaced it yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct BrokenChain {
    url: String,
    reason: String,
}

/// Times are microseconds since 1970.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Schedule {
    url: String,
    first_started: i64,
    last_started: i64,
    node: NodeId,
    /// Of the newest backup there.
    end: Option<Timestamp>,
    /// Why the last one has failed.
    error: Option<String>,
}

impl Schedule {
    fn fault(&self) -> Option<&str> {
        Some(self.error.as_ref()?.split_once(BROKEN)?.1)
    }
}

/// For metrics, health and the dashboard. Times are microseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// The moment that the newest backup has saved.
    pub last: Option<i64>,
    /// Of continuous backups: when the next one is overdue.
    pub overdue_at: Option<i64>,
    /// Why the last continuous backup has failed.
    pub error: Option<String>,
    /// The next continuous backup cannot be an increment, so some moments will not be restorable.
    pub has_chain_ended: bool,
    /// The last backup is known not to restore.
    pub is_chain_broken: bool,
}

impl BackupStatus {
    /// Of the newest backup.
    pub fn age(&self) -> Option<Duration> {
        self.last
            .map(|last| Duration::from_micros((cluster_micros() - last).max(0).cast_unsigned()))
    }

    pub fn is_overdue(&self) -> bool {
        self.overdue_at.is_some_and(|at| at < cluster_micros())
    }
}

/// As this node has last read it.
pub fn backup_status(server: &Server) -> BackupStatus {
    Backups::of(server).status.lock().clone()
}

fn key() -> Key {
    Key::system("backups")
}

/// Starts a backup if one is due. Returns the time until the next.
pub(super) async fn follow(
    server: &Server,
    reading: &dyn KvTransaction,
    active: &[Job],
) -> SqlResult<Option<Duration>> {
    let (settings, here) = (server.settings.current(), server.config.node);
    let (url, interval) =
        (settings.text("backup_destination"), settings.duration("backup_interval"));
    let state: State = records::read_record(reading, &key()).await?.unwrap_or_default();
    let schedule = state.schedule.clone().filter(|schedule| schedule.url == url);
    let timeline = server.timeline();
    let micros = |at| timeline.time_of(at);
    let mut status = BackupStatus {
        last: state.last.map(micros),
        is_chain_broken: state.broken.is_some(),
        ..BackupStatus::default()
    };
    if let Some(schedule) = &schedule {
        let allowed = interval + settings.duration("backup_alert_delay");
        status.overdue_at =
            Some(schedule.end.map_or(schedule.first_started, micros) + allowed.as_micros() as i64);
        status.error.clone_from(&schedule.error);
        status.has_chain_ended = schedule.end.is_some()
            && records::read_record(reading, &hold_key(url)).await? != schedule.end;
    }
    *Backups::of(server).status.lock() = status;
    if url.is_empty() || active.iter().any(|job| job.task.queue() == Some(url)) {
        return Ok(None);
    }
    let now = cluster_micros();
    if let Some(schedule) = &schedule {
        let wait = if schedule.node == here { interval } else { interval + TAKEOVER_TIMEOUT };
        // A clock that was ahead must not put the next backup off.
        let elapsed = Duration::from_micros(now.abs_diff(schedule.last_started));
        if elapsed < wait {
            return Ok(Some(wait - elapsed));
        }
    }
    let txn = records::begin(&*server.kv).await?;
    if records::lock_record::<State>(&*txn, &key()).await?.unwrap_or_default() == state {
        let first = Schedule {
            url: url.to_owned(),
            first_started: now,
            last_started: now,
            node: here,
            end: None,
            error: None,
        };
        let schedule = Schedule { last_started: now, node: here, ..schedule.unwrap_or(first) };
        records::put_record(&*txn, key(), &State { schedule: Some(schedule), ..state })?;
        let task = Task::Backup(BackupTask::scheduled(url.to_owned()));
        store::create(&*txn, task, format!("continuous backup into {url}"), None, server).await?;
        txn.commit().await?;
    }
    Ok(Some(Duration::ZERO))
}

/// Only a full backup replaces a broken chain. An increment may have passed its check before the fault was found.
pub(super) async fn note_backup(
    server: &Server,
    txn: &dyn KvTransaction,
    url: &str,
    link: Link,
) -> SqlResult<()> {
    let mut state: State = records::lock_record(txn, &key()).await?.unwrap_or_default();
    state.last = state.last.max(Some(link.end));
    // A backup to another place does not make up for the chain of continuous backups.
    let scheduled = server.settings.current();
    state.broken.take_if(|broken| match broken.url == url {
        true => link.is_full(),
        false => broken.url != scheduled.text("backup_destination"),
    });
    if let Some(schedule) = state.schedule.as_mut().filter(|schedule| schedule.url == url) {
        let fault = schedule.fault().filter(|_| !link.is_full());
        let error = fault.map(|reason| format!("{BROKEN}{reason}"));
        (schedule.end, schedule.error) = (Some(link.end), error);
    }
    records::put_record(txn, key(), &state)
}

/// Why the newest chain in `url` is known not to restore.
pub(super) async fn known_fault(server: &Server, url: &str) -> SqlResult<Option<String>> {
    let reading = records::begin_reading(&*server.kv).await?;
    let state: State = records::read_record(&*reading, &key()).await?.unwrap_or_default();
    let recorded = state.broken.filter(|broken| broken.url == url).map(|broken| broken.reason);
    let schedule = state.schedule.filter(|schedule| schedule.url == url);
    Ok(recorded.or_else(|| schedule?.fault().map(str::to_owned)))
}

/// The cluster is degraded from now until a full backup has succeeded.
pub(super) async fn note_broken(server: &Server, url: &str, reason: &str) -> SqlResult<()> {
    let txn = records::begin(&*server.kv).await?;
    let mut state: State = records::lock_record(&*txn, &key()).await?.unwrap_or_default();
    let settings = server.settings.current();
    let scheduled = settings.text("backup_destination");
    state.broken.take_if(|broken| broken.url != scheduled);
    let (url, reason) = (url.to_owned(), reason.to_owned());
    state.broken.get_or_insert(BrokenChain { url, reason });
    records::put_record(&*txn, key(), &state)?;
    txn.commit().await?;
    Backups::of(server).status.lock().is_chain_broken = true;
    Ok(())
}

pub(super) async fn note_failure(
    txn: &dyn KvTransaction,
    url: &str,
    error: &SqlError,
) -> SqlResult<()> {
    let mut state: State = records::lock_record(txn, &key()).await?.unwrap_or_default();
    if let Some(schedule) = state.schedule.as_mut().filter(|schedule| schedule.url == url) {
        let fault = schedule.fault().map(|reason| format!("; {BROKEN}{reason}"));
        schedule.error = Some(error.message.clone() + &fault.unwrap_or_default());
    }
    records::put_record(txn, key(), &state)
}
