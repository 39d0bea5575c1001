//! Limits the rate at which a node sends snapshots, all of them together.

use core_domain::Live;
use std::time::Duration;
use tokio::sync::Mutex;

pub struct SnapshotPacer {
    /// Zero is no limit.
    bytes_per_second: Live<u64>,
    /// Fair, so snapshots take turns chunk by chunk.
    turn: Mutex<()>,
}

impl SnapshotPacer {
    pub fn new(bytes_per_second: Live<u64>) -> Self {
        Self { bytes_per_second, turn: Mutex::new(()) }
    }

    /// Waits until a chunk of `bytes` may be sent.
    pub async fn admit(&self, bytes: usize) {
        let _turn = self.turn.lock().await;
        let rate = self.bytes_per_second.get();
        if rate > 0 {
            tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / rate as f64)).await;
        }
    }
}
