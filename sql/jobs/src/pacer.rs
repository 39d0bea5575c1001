//! Slows a job down: to `job_time_share` while clients are busy on any node, and always to `job_bytes_per_second`.

use crate::host::JobHost;
use settings::system::SystemSettings;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Fewer statements in the whole cluster are taken for monitoring.
const BUSY_STATEMENTS_PER_SECOND: f64 = 20.0;
/// Work that took longer has mostly waited, for a leader or for the destination.
const WORK_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Pacer {
    are_clients_busy: AtomicBool,
}

impl Pacer {
    pub async fn watch_clients(&self, server: &impl JobHost) -> Infallible {
        let mut last = None;
        loop {
            let count = server.statements_in_cluster().await;
            if let Some((before, then)) = last.replace((count, Instant::now())) {
                let rate = count.saturating_sub(before) as f64 / then.elapsed().as_secs_f64();
                self.are_clients_busy.store(rate >= BUSY_STATEMENTS_PER_SECOND, Ordering::Relaxed);
            }
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    /// The work gets so many `shares` of `job_time_share`.
    pub async fn pause(
        &self,
        settings: &SystemSettings,
        shares: f64,
        worked: Duration,
        bytes: usize,
    ) {
        let share = if self.are_clients_busy.load(Ordering::Relaxed) {
            (shares * settings.number::<f64>("job_time_share")).min(1.0)
        } else {
            1.0
        };
        match pause(worked, bytes, share, settings.number("job_bytes_per_second")) {
            Duration::ZERO => tokio::task::yield_now().await,
            pause => tokio::time::sleep(pause).await,
        }
    }
}

/// A `bytes_per_second` of zero is no limit.
fn pause(worked: Duration, bytes: usize, share: f64, bytes_per_second: u64) -> Duration {
    let for_share = worked.min(WORK_MAX).mul_f64(1.0 / share - 1.0);
    let seconds = if bytes_per_second == 0 { 0.0 } else { bytes as f64 / bytes_per_second as f64 };
    for_share.max(Duration::from_secs_f64(seconds).saturating_sub(worked))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stricter_of_share_and_rate_decides() {
        let millis = |share, rate| pause(Duration::from_millis(125), 1000, share, rate).as_millis();
        assert_eq!(
            [millis(1.0, 0), millis(0.25, 0), millis(0.25, 1000), millis(0.25, 4000)],
            [0, 375, 875, 375]
        );
    }
}
