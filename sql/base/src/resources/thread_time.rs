//! Tells how much of a stretch of elapsed time the calling thread has spent on a processor.
//!
//! The thread's own clock costs a system call, so it is read only every [`WINDOW`], and after a stretch of [`LONG`] or more. Shorter
//! stretches count at the ratio that the last window has shown. So waits for the disk or for a processor are left out on average.

use std::cell::Cell;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_millis(10);
const LONG: Duration = Duration::from_millis(2);

#[derive(Clone, Copy)]
struct Window {
    end: Instant,
    /// The thread's clock at its start.
    clock: Duration,
    /// Of its stretches so far.
    elapsed: Duration,
    /// Of 1,024.
    ratio: u32,
}

thread_local! {
    static CURRENT: Cell<Option<Window>> = const { Cell::new(None) };
}

/// A stretch begins `now`.
#[inline]
pub(super) fn begin(now: Instant) {
    let last = CURRENT.get();
    if last.is_some_and(|window| now < window.end) {
        return;
    }
    let clock = thread_clock();
    let measured = last.filter(|window| !window.elapsed.is_zero());
    let ratio = measured.map_or(1.0, |window| {
        clock.saturating_sub(window.clock).div_duration_f64(window.elapsed).min(1.0)
    });
    open(now, clock, (ratio * 1024.0) as u32);
}

/// The processor time in a stretch that has ended `now`.
#[inline]
pub(super) fn end(elapsed: Duration, now: Instant) -> Duration {
    let Some(window) = CURRENT.get() else { return elapsed };
    let scaled = |time: Duration| {
        Duration::from_nanos((time.as_nanos() as u64 * u64::from(window.ratio)) >> 10)
    };
    if elapsed < LONG {
        CURRENT.set(Some(Window { elapsed: window.elapsed + elapsed, ..window }));
        return scaled(elapsed);
    }
    let clock = thread_clock();
    open(now, clock, 1024);
    clock.saturating_sub(window.clock + scaled(window.elapsed)).min(elapsed)
}

fn open(now: Instant, clock: Duration, ratio: u32) {
    CURRENT.set(Some(Window { end: now + WINDOW, clock, elapsed: Duration::ZERO, ratio }));
}

#[allow(unsafe_code)]
pub(super) fn thread_clock() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for the call, which writes nothing else.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sleep_is_no_processor_time() {
        let began = Instant::now();
        begin(began);
        std::thread::sleep(10 * WINDOW);
        assert!(end(began.elapsed(), Instant::now()) < 5 * WINDOW);
    }
}
