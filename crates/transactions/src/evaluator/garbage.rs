//! Garbage collection in this node's engine (rule 16).

use super::Evaluator;
use core_domain::blocking::spawn_blocking;
use core_domain::services::{Blocker, Tracker};
use core_domain::{KvError, KvResult, Timestamp};
use std::sync::Weak;
use std::time::Duration;
use storage::{Marks, gc};

/// How often the engine looks for tombstones that it can remove.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(1);

impl Evaluator {
    /// The thresholds below which this node's engine drops data and refuses reads.
    pub fn marks(&self) -> Marks {
        self.node.engine.garbage().marks()
    }

    /// A key without any version may have been deleted as late as this.
    pub fn tombstones_removed_until(&self) -> Timestamp {
        self.node.engine.garbage().threshold()
    }

    /// Lets this node's engine drop what lies below `marks`, and refuse to read there.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn raise_marks(&self, marks: Marks) -> KvResult<()> {
        let engine = self.node.engine.clone();
        let raised = spawn_blocking(move || gc::raise(&*engine, marks)).await;
        raised.map_err(|error| KvError::Internal(error.to_string()))?.map_err(KvError::from)
    }

    /// Drops the tombstones that may go by now; how many versions went.
    ///
    /// # Errors
    /// Of the disk, or what is damaged on it.
    pub async fn collect_garbage(&self) -> KvResult<u64> {
        let engine = self.node.engine.clone();
        let collected = spawn_blocking(move || gc::collect(&*engine)).await;
        collected.map_err(|error| KvError::Internal(error.to_string()))?.map_err(KvError::from)
    }
}

/// Removes tombstones until `evaluator` is dropped.
pub(super) async fn collect_periodically(evaluator: Weak<Evaluator>, tracker: Tracker) {
    loop {
        tokio::time::sleep(COLLECTION_INTERVAL).await;
        admission::controller().admit(admission::Priority::Job).await;
        let Some(evaluator) = evaluator.upgrade() else { return };
        tracker.begin_long_step();
        let collected = evaluator.collect_garbage().await;
        tracker.end_attempt(collected.is_err().then_some(Blocker::Error(None)));
        match collected {
            Ok(0) => {}
            Ok(dropped) => tracing::debug!(dropped, "deleted rows are gone"),
            Err(error) => tracing::error!(%error, "garbage collection failed"),
        }
    }
}
