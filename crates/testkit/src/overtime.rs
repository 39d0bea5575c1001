//! Lets a load run on until it has done enough, because a busy machine does less in the planned time.
//!
//! These functions return when the limit is reached, too: the test's own assertion then says what is missing.

use std::time::{Duration, Instant};

/// How long a load may run beyond its planned duration.
pub const LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(300);

/// Waits until `is_enough` holds, at most for [`LIMIT`].
pub async fn until(mut is_enough: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_enough() && started.elapsed() < LIMIT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// [`until`] for tests without a runtime.
pub fn blocking_until(mut is_enough: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_enough() && started.elapsed() < LIMIT {
        pause(started);
    }
}

/// Sleeps between two polls of a wait that began at `started`. The pauses grow with the wait, because a poll that
/// starts psql takes processor time from the nodes that it waits for.
pub fn pause(started: Instant) {
    std::thread::sleep((started.elapsed() / 5).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX));
}
