//! Watches the data directory's file system, so that the replicas here do not write its last bytes.
//! It also watches for other nodes with full disks.

use query::TxnCoordinator;
use std::sync::Arc;
use std::time::Duration;
use storage::{Claim, Engine};

const INTERVAL: Duration = Duration::from_millis(250);

/// Runs for as long as the node does.
pub async fn watch(coordinator: Arc<TxnCoordinator>, engine: Arc<dyn Engine>) {
    coordinator.placement().purge_logs_for_space();
    let mut was_exhausted = false;
    loop {
        tokio::time::sleep(INTERVAL).await;
        coordinator.placement().watch_full_peers();
        let is_exhausted = !engine.has_room(Claim::Spill, 0);
        if is_exhausted || was_exhausted {
            coordinator.placement().spare_disk(is_exhausted);
        }
        match (was_exhausted, is_exhausted) {
            (false, true) => tracing::warn!(
                "the disk is full: pausing the replicas whose ranges have a majority on other nodes"
            ),
            (true, false) => tracing::info!("the disk has space again: resuming paused replicas"),
            (true, true) | (false, false) => {}
        }
        was_exhausted = is_exhausted;
    }
}
