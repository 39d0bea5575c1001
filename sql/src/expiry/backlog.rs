//! Reports the tables whose last job has left expired rows. Each job may run on another node, so every node follows their history.

use super::schedule;
use catalog::Oid;
use core_domain::KvTransaction;
use core_domain::services::{Blocker, Service, Subject, ToBlocker, Tracker, Waiting};
use core_domain::time::cluster_micros;
use jobs::{Job, Status, Task, store};
use session::Server;
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Backlog {
    /// The jobs with lower ids have ended, and have been read.
    unread: u64,
    tables: BTreeMap<Oid, Series>,
}

/// Consecutive jobs that have left rows.
struct Series {
    /// When the first and the last of them ended, in microseconds since 1970.
    first: i64,
    last: i64,
    blocker: Blocker,
    tracker: Tracker,
}

impl Backlog {
    /// `active` has the jobs that had not ended at the snapshot of `txn`.
    pub async fn follow(
        &mut self,
        server: &Server,
        txn: &dyn KvTransaction,
        active: &[Job],
    ) -> SqlResult<()> {
        let Some(catalog) = server.catalog.known() else { return Ok(()) };
        let is_on = !server.settings.current().duration("ttl_interval").is_zero();
        if !is_on || !catalog.tables().any(|table| table.expires_rows()) {
            *self = Self::default();
            return Ok(());
        }
        let ended = store::scheduled_from(txn, self.unread).await?;
        for job in &ended {
            self.note(job);
        }
        let running = active.iter().filter(|job| matches!(job.task, Task::Expiry(_)));
        let next = ended.last().map_or(self.unread, |job| job.id + 1);
        self.unread = running.map(|job| job.id).fold(next, u64::min);
        self.tables.retain(|oid, _| {
            catalog.table(*oid).is_some_and(|table| schedule::has_jobs(table, &catalog))
        });
        for (table, series) in &self.tables {
            series.report(*table, cluster_micros());
        }
        Ok(())
    }

    fn note(&mut self, job: &Job) {
        let (Task::Expiry(task), Some(ended)) = (&job.task, job.finished) else { return };
        let blocker = match job.outcome() {
            _ if job.status == Status::Cancelled => return,
            Some(Err(error)) => error.to_blocker(),
            // Its only warning is about locked rows.
            _ if !job.warnings.is_empty() => Blocker::Lock,
            _ => return drop(self.tables.remove(&task.table)),
        };
        let (first, tracker) = match self.tables.remove(&task.table) {
            Some(series) => (series.first, series.tracker),
            None => (ended, Service::Expiry.tracker()),
        };
        self.tables.insert(task.table, Series { first, last: ended, blocker, tracker });
    }
}

impl Series {
    fn report(&self, table: Oid, now: i64) {
        let until = |end: i64| Duration::from_micros((end - self.first).try_into().unwrap_or(0));
        self.tracker.observe(Some(Waiting {
            age: until(now),
            // A job gives way to clients, so a lock counts only for as long as it was seen.
            stalled: until(if self.blocker == Blocker::Lock { self.last } else { now }),
            subject: Some(Subject::Relation(table)),
            blocker: Some(self.blocker.clone()),
        }));
    }
}
