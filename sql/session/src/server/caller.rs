//! A session as a service sees it while the service runs one of its statements.

use super::Server;
use crate::session_core::SessionCore;
use catalog::DatabaseDescriptor;
use core_domain::AuditKind;
use jobs::{Job, persistently, store};
use settings::Effective;
use sql_base::limits::Limits;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For a job on another node. One that ends here is seen at once.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const NOTICE_INTERVAL: Duration = Duration::from_secs(2);

pub struct Caller<'a> {
    pub server: &'a Arc<Server>,
    pub core: &'a SessionCore,
    pub effective: &'a Effective,
    pub database: &'a DatabaseDescriptor,
    pub limits: Limits,
    pub in_block: bool,
}

impl Caller<'_> {
    pub async fn within_limits<T>(&self, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
        tokio::select! {
            biased;
            done = work => done,
            error = self.core.limit_reached(self.limits) => Err(error),
        }
    }

    pub fn audit_job(&self, description: String) {
        self.server.audit(AuditKind::Backup, self.core.user.to_string(), description);
    }

    /// With `reports`, the client gets the progress as notices.
    pub async fn await_job(&self, id: u64, reports: bool) -> SqlResult<Job> {
        let mut told = Instant::now();
        loop {
            let ended = self.server.jobs.ended.notified();
            let found = persistently(|| async {
                if let Some(error) = self.server.termination(self.core, self.in_block) {
                    return Err(error.with_detail(goes_on(id)));
                }
                store::find(&*records::begin_reading(&*self.server.kv).await?, id).await
            });
            let job = found.await?.ok_or_else(|| {
                SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("job {id} is no longer known"))
            })?;
            if job.outcome().is_some() {
                return Ok(job);
            }
            if reports && told.elapsed() >= NOTICE_INTERVAL {
                let (info, megabytes) = (
                    job.info(&self.server.timeline()),
                    job.progress.bytes as f64 / f64::from(1 << 20),
                );
                let percent = 100.0 * info.progress;
                self.core.notice_now(SqlError::notice(format!(
                    "job {id} is {} on node {}: {percent:.0}%, {megabytes:.1} MB",
                    info.status, info.node
                )));
                told = Instant::now();
            }
            // Either way it is time to look.
            let _ = tokio::time::timeout(POLL_INTERVAL, ended).await;
        }
    }
}

pub fn goes_on(job: u64) -> String {
    format!("Job {job} goes on: see shanghai.jobs.")
}
