//! Whether the disk and the replicas of this node keep up: two [`Probe`]s of its health.

use crate::raft::log::writer::Request;
use crate::range::store::Store;
use cluster::Probe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// A write of the log, its sync included, should take less.
const LOG_DELAY_MAX: Duration = Duration::from_millis(500);
/// More committed entries should not wait to be applied, all ranges together.
const APPLY_BACKLOG_MAX: u64 = 20_000;

/// How long the log's writes take, those of every range.
pub struct LogDelay(pub Arc<Store>);

impl Probe for LogDelay {
    fn name(&self) -> &'static str {
        "log delay"
    }

    fn strain(&self) -> f64 {
        let writer = self.0.writer();
        let strain = writer.take_delay().as_secs_f64() / LOG_DELAY_MAX.as_secs_f64();
        if strain > 1.0 {
            // Perhaps nobody writes here any more: only the disk itself can tell that it is well again.
            let (done, _) = oneshot::channel();
            writer.submit_if_idle(Request::Barrier { done });
        }
        strain
    }
}

/// How far the replicas here are behind what is committed.
pub struct ApplyBacklog(pub Arc<Store>);

impl Probe for ApplyBacklog {
    fn name(&self) -> &'static str {
        "apply backlog"
    }

    fn strain(&self) -> f64 {
        let backlog: u64 = self.0.groups().iter().map(|replica| replica.apply_backlog()).sum();
        backlog as f64 / APPLY_BACKLOG_MAX as f64
    }
}
