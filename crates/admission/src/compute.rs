//! Limits how many threads compute outside the runtime at the same time.
//!
//! The operating system shares the processors evenly between threads. Hundreds of long statements, each on a thread of its own,
//! would leave almost nothing to the workers that serve Raft. So these threads pay for their time from a token bucket, and sleep
//! while it is in debt. A thread that blocks holds nothing, as it would with a semaphore.
//!
//! They pay for elapsed time, which includes the wait for a processor. Their processor time could never exceed one second a second
//! for each core, however many of them were runnable.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// The most that one payment counts. For a longer time, the whole process has probably stood still.
const PAYMENT_MAX: Duration = Duration::from_millis(250);
/// A smaller debt is not slept off.
const DEBT_MIN: Duration = Duration::from_millis(20);

pub(crate) struct ComputeBudget {
    threads_max: u32,
    /// When the time that was used so far will have been earned.
    paid_until: Mutex<Instant>,
}

impl ComputeBudget {
    pub fn new(threads_max: u32) -> Self {
        Self { threads_max, paid_until: Mutex::new(Instant::now()) }
    }

    /// Charges `used`, which ended `now`. Returns how long the thread must sleep.
    pub fn pay(&self, used: Duration, now: Instant) -> Duration {
        let (used, mut paid_until) = (used.min(PAYMENT_MAX), self.paid_until.lock());
        *paid_until = (*paid_until).max(now) + used / self.threads_max;
        paid_until.duration_since(now).saturating_sub(used.max(DEBT_MIN))
    }

    /// Takes back the payment of a thread that leaves before its sleep is over. Its debt would pile up for the other threads.
    pub fn refund(&self, used: Duration) {
        let mut paid_until = self.paid_until.lock();
        let paid = used.min(PAYMENT_MAX) / self.threads_max;
        *paid_until = paid_until.checked_sub(paid).unwrap_or(*paid_until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds that `threads` compute in one second, where four may.
    fn computed(threads: usize) -> f64 {
        let (budget, slice) = (ComputeBudget::new(4), Duration::from_millis(10));
        let start = Instant::now();
        let mut ends = vec![start + slice; threads];
        let mut slices = 0;
        while let Some(end) = ends.iter_mut().min().filter(|end| **end <= start + slice * 100) {
            *end += budget.pay(slice, *end) + slice;
            slices += 1;
        }
        f64::from(slices) / 100.0
    }

    #[test]
    fn interrupted_threads_leave_no_debt() {
        let (budget, used) = (ComputeBudget::new(4), Duration::from_millis(100));
        let now = Instant::now();
        for _ in 0..1000 {
            budget.pay(used, now);
            budget.refund(used);
        }
        assert_eq!(budget.pay(used, now), Duration::ZERO);
    }

    #[test]
    fn only_threads_beyond_the_limit_sleep() {
        assert_eq!([computed(1), computed(4)], [1.0, 4.0]);
        assert!((4.0..4.6).contains(&computed(50)), "{}", computed(50));
    }
}
