//! A script's waits. Its code runs on a fiber, which is set aside while the world goes on.

use crate::world::sleep_ms;
use std::cell::Cell;
use std::fmt::Display;
use std::pin::pin;
use std::time::{Duration, Instant};
use testkit::session::ANSWER_TIMEOUT;
use tokio::task::JoinHandle;
use virtual_time::fiber::{self, Fiber};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn on_fiber<T>(work: impl FnOnce() -> T) -> T {
    let outcome = Cell::new(None);
    Fiber::new(pin!(async { outcome.set(Some(work())) })).await;
    outcome.take().expect("the fiber has ended")
}

pub(super) fn wait<T>(future: impl Future<Output = T>) -> T {
    let (mut future, mut outcome) = (pin!(future), None);
    fiber::block_on(&mut |context| future.as_mut().poll(context).map(|it| outcome = Some(it)));
    outcome.expect("the future has ended")
}

pub fn sleep(time: Duration) {
    wait(sleep_ms(time.as_millis() as u64));
}

/// Repeats `attempt` until it succeeds.
///
/// # Panics
/// It does not succeed in time. The message is its last error.
#[track_caller]
pub fn until<T, E: Display>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + ANSWER_TIMEOUT;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(amiss) => assert!(Instant::now() < deadline, "after a long wait: {amiss}"),
        }
        sleep(POLL_INTERVAL);
    }
}

/// Returns when `progress` reaches `total`, or has not risen for `timeout`.
pub fn await_progress(total: usize, timeout: Duration, progress: impl Fn() -> usize) {
    let (mut reached, mut since) = (progress(), Instant::now());
    while reached < total && since.elapsed() < timeout {
        sleep(POLL_INTERVAL);
        if progress() > reached {
            (reached, since) = (progress(), Instant::now());
        }
    }
}

/// Work that goes on beside the script.
pub struct Pending<T>(JoinHandle<T>);

impl<T: 'static> Pending<T> {
    /// The work begins when the script next waits.
    pub fn spawn(work: impl FnOnce() -> T + 'static) -> Self {
        Self(tokio::task::spawn_local(on_fiber(work)))
    }

    pub fn has_ended(&self) -> bool {
        self.0.is_finished()
    }

    pub fn join(self) -> T {
        wait(self.0).expect("the work has not panicked")
    }
}
