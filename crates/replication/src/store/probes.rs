//! Whether the disk and the replicas of this node keep up: two [`Probe`]s of its health.

use crate::log::writer::Request;
use crate::store::Store;
use cluster::Probe;
use core_domain::Live;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long the log's writes take, those of every range.
pub struct LogDelay {
    pub store: Arc<Store>,
    /// A write of the log, its sync included, should take less.
    pub delay_max: Live<Duration>,
}

impl Probe for LogDelay {
    fn name(&self) -> &'static str {
        "log delay"
    }

    fn strain(&self) -> f64 {
        let writer = self.store.writer();
        let strain = writer.take_delay().as_secs_f64() / self.delay_max.get().as_secs_f64();
        if strain > 1.0 {
            // Perhaps nobody writes here any more: only the disk itself can tell that it is well again.
            let (done, _) = oneshot::channel();
            writer.submit_if_idle(Request::Barrier { done });
        }
        strain
    }
}

impl Store {
    /// For how long the log write that is under way has taken.
    pub fn present_log_delay(&self) -> Duration {
        self.writer().present_delay()
    }
}

/// How far the replicas here are behind what is committed.
pub struct ApplyBacklog {
    pub store: Arc<Store>,
    /// No more committed entries should wait to be applied, in all ranges together.
    pub entries_max: Live<u64>,
}

impl Probe for ApplyBacklog {
    fn name(&self) -> &'static str {
        "apply backlog"
    }

    fn strain(&self) -> f64 {
        let backlog: u64 = self.store.groups().iter().map(|replica| replica.apply_backlog()).sum();
        backlog as f64 / self.entries_max.get() as f64
    }
}
