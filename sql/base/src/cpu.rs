//! Keeps long computations from starving the runtime that also serves Raft, the listeners and other sessions.
//!
//! A session's task runs [`supervised`]. When one poll of it has computed for longer than [`SLICE`], the next
//! [`checkpoint`] hands the worker's queue to another thread. The computation goes on where it is, as an ordinary
//! thread that the operating system preempts, until it next awaits.
//!
//! ```text
//! thread 1   worker: ... poll(session) ── checkpoint ──▶ computes on alone ── await ──▶ back to the pool
//! thread 2                                    └──▶ worker: Raft, HTTP, other sessions ...
//! ```
//!
//! While the node is overloaded, a supervised task also takes a turn from [`admission`] for each slice that it uses. Threads that
//! compute on their own sleep at checkpoints if there are too many of them.
//!
//! A supervised task is charged to a session, and obeys the weights of its role and its database (`resources/task.rs`).
//!
//! The start of each transaction counts as short work, to which parallel scans give way.
//!
//! Short statements pay two readings of the clock per poll. Checkpoints come with every check for cancellation (see
//! `expr::work`); code that is about to run long without any calls [`release_worker`] first.

use crate::resources::task::{self, Charged};
use crate::resources::{Consumer, current_consumer};
use admission::Meter;
use core_domain::blocking::{self, suspendable};
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::ready;
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor};

pub use task::{Passing, await_client, needs_turn, turn};

/// How long one poll may keep its worker.
const SLICE: Duration = Duration::from_millis(5);

/// How much of a transaction's processor time counts as short work.
const SHORT_WORK_MAX: Duration = Duration::from_millis(1);

/// Tokio gives the worker back if no thread has taken it in time, and does not tell. So the hand-off is repeated.
const REPEAT_AFTER: Duration = Duration::from_millis(100);

/// Longest wait for the thread that takes over, should the pool be exhausted.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_millis(20);

/// How often a sleeping thread checks whether its statement has been interrupted.
const INTERRUPT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
enum Running {
    Unsupervised,
    OnWorker {
        since: Instant,
    },
    /// `charged`: until when admission control knows of its time.
    Released {
        at: Instant,
        charged: Instant,
    },
}

thread_local! {
    static RUNNING: Cell<Running> = const { Cell::new(Running::Unsupervised) };
    /// How much more of the running task's time counts as short work.
    static SHORT_WORK_LEFT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Restores the thread's state when a poll returns or unwinds.
struct Polling(Running);

impl Drop for Polling {
    fn drop(&mut self) {
        RUNNING.set(self.0);
    }
}

/// Runs a future that executes SQL, so that its long computations leave the runtime's workers to other tasks. It is charged to the
/// session of the calling task, wherever it runs.
pub fn supervised<F: Future>(future: F) -> impl Future<Output = F::Output> {
    supervise(current_consumer(), false, future)
}

/// The same for a statement of the server's own session `consumer`.
pub fn supervised_for<F: Future>(
    consumer: Arc<Consumer>,
    future: F,
) -> impl Future<Output = F::Output> {
    supervise(Some(consumer), false, future)
}

/// The same for a client's connection, which finishes its login without waiting for a turn.
pub fn supervised_connection<F: Future>(
    consumer: Arc<Consumer>,
    future: F,
) -> impl Future<Output = F::Output> {
    supervise(Some(consumer), true, future)
}

async fn supervise<F: Future>(
    consumer: Option<Arc<Consumer>>,
    has_client: bool,
    future: F,
) -> F::Output {
    let mut future = pin!(future);
    if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
        return task::charged_to(consumer, suspendable(future)).await;
    }
    static TASKS: AtomicU64 = AtomicU64::new(1);
    let (controller, task) = (admission::controller(), TASKS.fetch_add(1, Ordering::Relaxed));
    let has_other_workers = Handle::current().metrics().num_workers() > 1;
    let (mut meter, mut short_work_left) = (Meter::new(controller), Duration::ZERO);
    let mut charged = Charged::new(consumer);
    if has_client {
        charged.await_client();
    }
    poll_fn(|context| {
        let since = Instant::now();
        ready!(charged.poll_ready(since, context));
        ready!(meter.poll_ready(since, context));
        let _polling = Polling(RUNNING.replace(Running::OnWorker { since }));
        let _presence = controller.enter(task, since, has_other_workers);
        metering::begin_task();
        SHORT_WORK_LEFT.set(short_work_left);
        let (polled, ended) = charged.run(since, || future.as_mut().poll(context));
        meter.charge(since);
        short_work_left = SHORT_WORK_LEFT.take();
        if !short_work_left.is_zero() {
            let used = (ended.unwrap_or_else(Instant::now) - since).min(short_work_left);
            short_work_left -= used;
            controller.count_short_work(used);
        }
        polled
    })
    .await
}

/// The running task begins a transaction.
#[inline]
pub fn begin_short_work() {
    SHORT_WORK_LEFT.set(SHORT_WORK_MAX);
}

/// The running task's transaction is a report. Otherwise quick reports in a loop would give way to themselves.
#[inline]
pub fn end_short_work() {
    SHORT_WORK_LEFT.set(Duration::ZERO);
}

/// When the running poll began on its worker, which saves reading the clock. Otherwise the present time.
#[inline]
pub fn poll_began() -> Instant {
    match RUNNING.get() {
        Running::OnWorker { since } => since,
        Running::Unsupervised | Running::Released { .. } => Instant::now(),
    }
}

/// Releases the worker if the running poll has used up its slice by `now`. A thread that must sleep wakes once it `is_interrupted`.
pub fn checkpoint(now: Instant, is_interrupted: impl Fn() -> bool) {
    let has_turn = task::checkpoint(now, &is_interrupted);
    match RUNNING.get() {
        Running::OnWorker { since } if now >= since + SLICE => hand_off(),
        // Turns already limit how many threads compute.
        Running::Released { at, .. } if has_turn => {
            RUNNING.set(Running::Released { at, charged: now });
            if now >= at + REPEAT_AFTER {
                hand_off();
            }
        }
        Running::Released { at, charged } if now >= charged + SLICE => {
            let (controller, used) = (admission::controller(), now - charged);
            let pause = controller.charge_thread(used, now);
            // This thread may have got its worker back.
            if !pause.is_zero()
                && !tokio::task::block_in_place(|| sleep_until(now + pause, is_interrupted))
            {
                controller.refund_thread(used);
                end_wait();
                return;
            }
            RUNNING.set(Running::Released { at, charged: now + pause });
            if now >= at + REPEAT_AFTER {
                hand_off();
            }
        }
        Running::Unsupervised | Running::OnWorker { .. } | Running::Released { .. } => {}
    }
}

/// False if the sleep was interrupted.
fn sleep_until(end: Instant, is_interrupted: impl Fn() -> bool) -> bool {
    while !is_interrupted() {
        let left = end.saturating_duration_since(Instant::now());
        std::thread::sleep(left.min(INTERRUPT_CHECK_INTERVAL));
        if left <= INTERRUPT_CHECK_INTERVAL {
            return true;
        }
    }
    false
}

/// Runs a future to its end on this thread, for code that cannot await. Its waits, as in `pg_sleep`, are not charged.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let output = blocking::block_on(poll_fn(|context| {
        task::resume();
        let polled = future.as_mut().poll(context);
        if polled.is_pending() {
            task::pause();
        }
        polled
    }));
    end_wait();
    output
}

/// This thread has waited until now. That time was no computation.
fn end_wait() {
    if let Running::Released { at, .. } = RUNNING.get() {
        RUNNING.set(Running::Released { at, charged: Instant::now() });
    }
}

/// Releases the worker now, if the running poll still has it.
#[inline]
pub fn release_worker() {
    if matches!(RUNNING.get(), Running::OnWorker { .. }) {
        hand_off();
    }
}

fn hand_off() {
    // `block_in_place` queues the worker for a thread of the blocking pool. That queue is first in, first out: once a
    // later task has run, the worker has been picked up, and this thread leaves the closure without it.
    tokio::task::block_in_place(|| {
        let (started, wait) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || started.send(()));
        // On a time-out this thread keeps the worker, and a later checkpoint tries again.
        let _ = wait.recv_timeout(TAKE_OVER_TIMEOUT);
    });
    let now = Instant::now();
    RUNNING.set(Running::Released { at: now, charged: now });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sleep_lasts_until_its_end_or_an_interrupt() {
        let end = Instant::now() + INTERRUPT_CHECK_INTERVAL * 3 / 2;
        assert!(sleep_until(end, || false) && Instant::now() >= end);
        let has_checked = Cell::new(false);
        assert!(!sleep_until(end + Duration::from_secs(3600), || has_checked.replace(true)));
    }
}
