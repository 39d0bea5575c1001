//! Slows a leader's writes while compactions are behind, before RocksDB does.
//!
//! RocksDB stalls every write alike, those of the Raft log included, and the node then loses its leaderships. This throttle delays
//! only requests that carry rows, before they are evaluated. Its rate falls steeply as the backlog grows, and so settles at what
//! compactions can absorb without an estimate of that.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use telemetry::metrics::{self, Histogram};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// The rate at the threshold.
const BYTES_PER_SECOND_MAX: f64 = 64.0 * 1024.0 * 1024.0;
/// Deletes must get through even if compactions have stopped.
const BYTES_PER_SECOND_MIN: f64 = 256.0 * 1024.0;
/// The rate falls with this power of the backlog.
const STEEPNESS: i32 = 8;
/// A smaller debt is not slept off: timers are too coarse for it.
const DEBT_MIN: Duration = Duration::from_millis(5);
/// A waiting write notices a new rate this soon.
const SLEEP_MAX: Duration = Duration::from_millis(100);

pub struct WriteThrottle {
    /// Zero while there is no limit.
    bytes_per_second: AtomicU64,
    /// Writers queue on this lock in order of arrival.
    debt: Mutex<Debt>,
    pub(crate) wait_seconds: Histogram,
}

/// The bytes that were admitted ahead of the rate, as of `at`.
struct Debt {
    bytes: f64,
    at: Instant,
}

impl Default for WriteThrottle {
    fn default() -> Self {
        Self {
            bytes_per_second: AtomicU64::new(0),
            debt: Mutex::new(Debt { bytes: 0.0, at: Instant::now() }),
            wait_seconds: metrics::latency(
                "shanghai_write_throttle_wait_duration_seconds",
                "Time that writes waited at a leader on this node while compactions were behind.",
            ),
        }
    }
}

impl WriteThrottle {
    /// Sets the rate. `backlog` is the compaction backlog as a multiple of the threshold.
    pub fn set_backlog(&self, backlog: f64) {
        self.bytes_per_second.store(rate_at(backlog), Ordering::Relaxed);
    }

    /// `None` while writes are not slowed.
    pub fn bytes_per_second(&self) -> Option<u64> {
        Some(self.bytes_per_second.load(Ordering::Relaxed)).filter(|rate| *rate > 0)
    }

    /// Waits until `bytes` may be written. A caller that gives up is not charged.
    pub async fn admit(&self, bytes: usize) {
        let _waiting = self.wait_seconds.start_timer();
        let mut debt = self.debt.lock().await;
        while let Some(rate) = self.bytes_per_second() {
            let (rate, now) = (rate as f64, Instant::now());
            let left = (debt.bytes - rate * (now - debt.at).as_secs_f64()).max(0.0);
            *debt = Debt { bytes: left, at: now };
            let wait = Duration::from_secs_f64(left / rate);
            if wait <= DEBT_MIN {
                debt.bytes += bytes as f64;
                return;
            }
            sleep(wait.min(SLEEP_MAX)).await;
        }
    }
}

fn rate_at(backlog: f64) -> u64 {
    match backlog > 1.0 {
        true => (BYTES_PER_SECOND_MAX / backlog.powi(STEEPNESS)).max(BYTES_PER_SECOND_MIN) as u64,
        false => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_falls_from_the_threshold_on_and_never_reaches_zero() {
        let kilobytes = [0.0, 1.0, 1.01, 1.5, 2.0, 100.0].map(|backlog| rate_at(backlog) >> 10);
        assert_eq!(kilobytes, [0, 0, 60_521, 2557, 256, 256]);
    }

    #[tokio::test]
    async fn a_write_waits_for_earlier_bytes_until_the_backlog_is_gone() {
        let throttle = WriteThrottle::default();
        throttle.set_backlog(2.0);
        throttle.admit(1 << 30).await;
        let mut next = std::pin::pin!(throttle.admit(1));
        assert!(tokio::time::timeout(2 * SLEEP_MAX, &mut next).await.is_err());
        throttle.set_backlog(0.5);
        tokio::time::timeout(Duration::from_secs(60), next).await.expect("it is admitted");
    }
}
