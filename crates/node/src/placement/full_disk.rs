//! Watches the data directory's file system, so that the replicas here do not write its last bytes.
//! It also watches for other nodes with full disks.

use crate::config::Host;
use query::TxnCoordinator;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(250);

/// Runs for as long as the node does.
pub async fn watch(coordinator: Arc<TxnCoordinator>, host: Arc<dyn Host>) {
    coordinator.placement().purge_logs_for_space();
    let mut was_exhausted = false;
    loop {
        tokio::time::sleep(INTERVAL).await;
        coordinator.placement().watch_full_peers();
        let is_exhausted = host.disk_space().is_some_and(|space| space.is_exhausted());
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
