//! Measures how many cores short transactions keep busy, so that parallel scans can leave those to them.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The least time that one measurement covers.
const PERIOD: Duration = Duration::from_millis(100);
/// Only the sessions' own time is counted. Their commits add about half as much in Raft and in the log.
const CORES_PER_COUNTED: f64 = 1.5;

pub(crate) struct ShortWork {
    period_start: Mutex<Instant>,
    used_nanos: AtomicU64,
    /// In the last full period.
    cores: AtomicUsize,
}

impl ShortWork {
    pub fn new(now: Instant) -> Self {
        Self {
            period_start: Mutex::new(now),
            used_nanos: AtomicU64::new(0),
            cores: AtomicUsize::new(0),
        }
    }

    pub fn count(&self, used: Duration) {
        self.used_nanos.fetch_add(used.as_nanos() as u64, Ordering::Relaxed);
    }

    /// Ends the period, if it is long enough.
    pub fn measure(&self, now: Instant) {
        let mut start = self.period_start.lock();
        let elapsed = now.duration_since(*start);
        if elapsed >= PERIOD {
            let used = Duration::from_nanos(self.used_nanos.swap(0, Ordering::Relaxed));
            let cores = used.div_duration_f64(elapsed) * CORES_PER_COUNTED;
            self.cores.store(cores.round() as usize, Ordering::Relaxed);
            *start = now;
        }
    }

    /// How many of all `cores` a scan may use, which is at least a quarter. `None` if short transactions need no core of their own.
    pub fn spare(&self, cores: usize) -> Option<usize> {
        let busy = self.cores.load(Ordering::Relaxed);
        (busy > 0).then(|| cores.saturating_sub(busy).max(cores.div_ceil(4)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_get_the_cores_that_short_work_has_left_in_the_last_period() {
        let mut now = Instant::now();
        let work = ShortWork::new(now);
        for (used, spare) in [
            (PERIOD / 10, None),
            (PERIOD / 2, Some(7)),
            (PERIOD * 2, Some(5)),
            (PERIOD * 8, Some(2)),
            (Duration::ZERO, None),
        ] {
            work.count(used);
            work.measure(now + PERIOD / 2);
            now += PERIOD;
            work.measure(now);
            assert_eq!(work.spare(8), spare, "{used:?}");
        }
    }
}
