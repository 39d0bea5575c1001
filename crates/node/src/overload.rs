//! Starts admission control, and tells it how far compactions are behind. The same loop has the engine guard its disk's reserve.

use core_domain::Live;
use core_domain::blocking::spawn_blocking;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::Engine;

const BACKLOG_INTERVAL: Duration = Duration::from_millis(250);

/// `threshold` is the setting `write_throttle_threshold`.
pub fn start(engine: &Arc<dyn Engine>, threshold: Live<f64>) {
    tokio::spawn(admission::controller().run());
    tokio::spawn(watch_compactions(Arc::downgrade(engine), threshold));
}

async fn watch_compactions(engine: Weak<dyn Engine>, threshold: Live<f64>) {
    let writes = admission::controller().writes();
    loop {
        tokio::time::sleep(BACKLOG_INTERVAL).await;
        let Some(engine) = engine.upgrade() else { return };
        // RocksDB takes a lock that a flush may hold.
        let read = spawn_blocking(move || {
            engine.guard_reserve();
            engine.compaction_backlog()
        });
        let Ok(backlog) = read.await else { return };
        let was_slowed = writes.bytes_per_second().is_some();
        writes.set_backlog(backlog / threshold.get());
        match (was_slowed, writes.bytes_per_second().is_some()) {
            (false, true) => tracing::info!(backlog, "compactions are behind: slowing writes"),
            (true, false) => tracing::info!("compactions have caught up: writes are not slowed"),
            (true, true) | (false, false) => {}
        }
    }
}
