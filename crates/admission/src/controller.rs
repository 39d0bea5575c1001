//! Keeps the runtime's run queue short, by moving the waiting work into a queue that has priorities.
//!
//! Tokio runs tasks in order of arrival, so a Raft heartbeat waits behind every runnable session, at each of its several hops. One
//! task, the dispatcher, measures that delay on itself:
//!
//! ```text
//! open     sleep ─▶ pass through the run queue ─▶ sleep ...     work checks the clock against the dispatcher's next pass
//!             │ the dispatcher is late, and work starts to queue                   ▲ no work waits, and the pass was quick
//!             ▼                                                                    │
//! closed   grant a batch of turns ─▶ pass through the run queue, behind that batch ┘
//!                  ▲                          │ quick: a larger batch; slow: half the batch
//!                  └──────────────────────────┘
//! ```
//!
//! A turn is not given back. Work that waits for a lock, a client or a timer leaves the run queue, so the next pass is quicker and more
//! work is admitted.

use crate::compute::ComputeBudget;
use crate::queue::{Priority, Queue, Waiter};
use crate::short_work::ShortWork;
use crate::solitude::{Presence, Solitude};
use crate::stalls::{STALL_MIN, Stalls};
use crate::writes::WriteThrottle;
use parking_lot::Mutex;
use prometheus::{IntGauge, IntGaugeVec, Opts};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use telemetry::metrics::{self, Histogram, HistogramVec, MetricFamily};
use tokio::sync::{Notify, oneshot};

/// How often the dispatcher runs while no work waits.
const IDLE_INTERVAL: Duration = Duration::from_millis(50);
/// The node is overloaded once the dispatcher is this late.
const DELAY_MAX: Duration = Duration::from_millis(20);
/// The length of a pass that batches are sized for. Much less would leave group commit nothing to batch.
const DELAY_TARGET: Duration = Duration::from_millis(10);
/// Bounds the damage when cheap statements are followed by expensive ones.
const BATCH_PER_CORE_MAX: usize = 16;
/// Threads that may compute outside the runtime, for each core. One parallel query stays below it.
const THREADS_PER_CORE_MAX: usize = 2;
/// The most that stalls add to a timeout. A node that keeps stalling must still notice a dead peer or a lost range.
const STALL_DISCOUNT_MAX: Duration = Duration::from_secs(60);
const NOT_RUNNING: u64 = u64::MAX;

pub struct Controller {
    base: Instant,
    cores: usize,
    /// When the dispatcher's next pass would end in an idle runtime, in nanoseconds after `base`.
    expected: AtomicU64,
    /// Set whenever `queue` is not empty. Changed only under its lock.
    is_closed: AtomicBool,
    queue: Mutex<Queue<oneshot::Sender<()>>>,
    closed: Notify,
    stalls: Mutex<Stalls>,
    compute: ComputeBudget,
    short_work: ShortWork,
    solitude: Solitude,
    writes: WriteThrottle,
    wait_seconds: HistogramVec,
    /// Its children, by priority.
    waits: [Histogram; 3],
    delay_seconds: Histogram,
}

/// Ready when it is the turn of the work that waits for it. Dropping it gives the turn up.
pub struct Turn(oneshot::Receiver<()>);

impl Future for Turn {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(context).map(drop)
    }
}

impl Default for Controller {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let wait_seconds = metrics::latency_by(
            "shanghai_admission_wait_duration_seconds",
            "Time that work waited for its turn while the node was overloaded, by priority.",
            &["priority"],
        );
        Self {
            base: Instant::now(),
            cores,
            expected: AtomicU64::new(NOT_RUNNING),
            is_closed: AtomicBool::new(false),
            queue: Mutex::default(),
            closed: Notify::new(),
            stalls: Mutex::default(),
            compute: ComputeBudget::new((THREADS_PER_CORE_MAX * cores) as u32),
            short_work: ShortWork::new(Instant::now()),
            solitude: Solitude::default(),
            writes: WriteThrottle::default(),
            waits: Priority::ALL
                .map(|priority| wait_seconds.with_label_values(&[priority.label()])),
            wait_seconds,
            delay_seconds: metrics::latency(
                "shanghai_scheduling_delay_seconds",
                "Time that a runnable task, such as a Raft heartbeat, waited for a processor.",
            ),
        }
    }
}

impl Controller {
    /// Whether work must wait for a turn. Costs two atomic loads.
    pub fn is_overloaded(&self, now: Instant) -> bool {
        self.is_closed.load(Ordering::Relaxed) || self.lateness(now) > DELAY_MAX
    }

    /// Waits for a turn if the node is overloaded.
    pub async fn admit(&self, priority: Priority) {
        if self.is_overloaded(Instant::now()) {
            self.enqueue(priority).await;
        }
    }

    /// Joins the queue. Call it only after [`is_overloaded`](Self::is_overloaded).
    pub fn enqueue(&self, priority: Priority) -> Turn {
        let (item, turn) = oneshot::channel();
        let mut queue = self.queue.lock();
        queue.push(Waiter { priority, since: Instant::now(), item });
        let was_closed = self.is_closed.swap(true, Ordering::Relaxed);
        drop(queue);
        if !was_closed {
            self.closed.notify_one();
        }
        Turn(turn)
    }

    /// To be called when a worker runs out of tasks. No work then waits while a worker is idle, even if the dispatcher is stuck
    /// behind a long poll on another one.
    pub fn worker_is_idle(&self) {
        if self.is_closed.load(Ordering::Relaxed) {
            self.grant(1);
        }
    }

    /// Charges a thread outside the runtime for the time that it has `used` until `now`. Returns how long it must sleep.
    pub fn charge_thread(&self, used: Duration, now: Instant) -> Duration {
        match self.expected.load(Ordering::Relaxed) {
            NOT_RUNNING => Duration::ZERO,
            _ => self.compute.pay(used, now),
        }
    }

    /// The thread that was charged for `used` has not slept, because its statement was interrupted.
    pub fn refund_thread(&self, used: Duration) {
        self.compute.refund(used);
    }

    /// Counts processor time that a session has `used` early in a transaction.
    pub fn count_short_work(&self, used: Duration) {
        self.short_work.count(used);
    }

    /// A task of SQL is polled `now`. While the result lives, [`is_alone`](crate::is_alone) answers for that task.
    pub fn enter(&self, task: u64, now: Instant, has_other_workers: bool) -> Presence {
        let now = now.saturating_duration_since(self.base).as_nanos() as u64;
        self.solitude.enter(task, now, has_other_workers)
    }

    /// How many readers of one scan may run now, if short transactions need some of the cores. At least one.
    pub fn spare_cores(&self) -> Option<usize> {
        self.short_work.spare(self.cores)
    }

    pub fn writes(&self) -> &WriteThrottle {
        &self.writes
    }

    /// For how long the runtime has stood still after `since`.
    pub fn stalled_since(&self, since: Instant) -> Duration {
        let now = Instant::now();
        let late = self.lateness(now);
        self.stalls.lock().total_since(since, (late >= STALL_MIN).then(|| now - late..now))
    }

    /// The time after `since` in which the runtime was running, plus any stalls beyond a minute.
    pub fn running_time_since(&self, since: Instant) -> Duration {
        match since.elapsed() {
            elapsed if elapsed < STALL_MIN => elapsed,
            elapsed => without_stalls(elapsed, self.stalled_since(since)),
        }
    }

    /// The dispatcher. Spawn it once, on the runtime that is to be protected, and let it run for as long as that does.
    pub async fn run(&self) {
        loop {
            let due = self.expect_pass(IDLE_INTERVAL);
            let _ = tokio::time::timeout_at(due.into(), self.closed.notified()).await;
            self.pass(due).await;
            if self.is_closed.load(Ordering::Relaxed) {
                self.dispatch().await;
            }
        }
    }

    /// Hands out turns until the overload is over.
    async fn dispatch(&self) {
        let mut batch = self.cores;
        loop {
            let due = self.expect_pass(Duration::ZERO);
            let granted = self.grant(batch);
            // Lets the worker poll its sockets and timers.
            tokio::task::yield_now().await;
            if self.pass(due).await > DELAY_TARGET {
                batch = (batch / 2).max(1);
            } else if granted == batch {
                batch = (batch + 1 + batch / 8).min(BATCH_PER_CORE_MAX * self.cores);
            } else if self.open_if_empty() {
                return;
            }
        }
    }

    /// Goes to the back of the run queue. Returns how long after `due` the dispatcher ran again.
    async fn pass(&self, due: Instant) -> Duration {
        // Unlike `yield_now`, a task that wakes itself never jumps the queue.
        let mut has_yielded = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        let now = Instant::now();
        let delay = now.duration_since(due);
        self.delay_seconds.observe(delay.as_secs_f64());
        self.short_work.measure(now);
        if delay >= STALL_MIN {
            self.stalls.lock().record(due..now);
        }
        delay
    }

    fn expect_pass(&self, after: Duration) -> Instant {
        let due = Instant::now() + after;
        self.expected.store((due - self.base).as_nanos() as u64, Ordering::Relaxed);
        due
    }

    fn lateness(&self, now: Instant) -> Duration {
        let expected = Duration::from_nanos(self.expected.load(Ordering::Relaxed));
        now.duration_since(self.base).saturating_sub(expected)
    }

    /// Returns how many turns were taken.
    fn grant(&self, turns_max: usize) -> usize {
        let (now, mut granted) = (Instant::now(), 0);
        while granted < turns_max {
            let mut queue = self.queue.lock();
            queue.skip(oneshot::Sender::is_closed);
            let Some(waiter) = queue.pop(now) else { break };
            drop(queue);
            let waited = now.duration_since(waiter.since);
            self.waits[waiter.priority as usize].observe(waited.as_secs_f64());
            granted += usize::from(waiter.item.send(()).is_ok());
        }
        granted
    }

    fn open_if_empty(&self) -> bool {
        let queue = self.queue.lock();
        let is_empty = Priority::ALL.into_iter().all(|priority| queue.waiting(priority) == 0);
        self.is_closed.store(!is_empty, Ordering::Relaxed);
        is_empty
    }

    pub fn metrics(&self) -> Vec<MetricFamily> {
        const VALID: &str = "the metric's name and labels are valid";
        let help = "Work that waits for its turn, by priority.";
        let waiting =
            IntGaugeVec::new(Opts::new("shanghai_admission_waiting", help), &["priority"]);
        let waiting = waiting.expect(VALID);
        for priority in Priority::ALL {
            let count = self.queue.lock().waiting(priority);
            waiting.with_label_values(&[priority.label()]).set(count as i64);
        }
        let help = "The rate to which writes are slowed while compactions are behind, or zero.";
        let rate = IntGauge::new("shanghai_write_throttle_bytes_per_second", help).expect(VALID);
        rate.set(self.writes.bytes_per_second().unwrap_or(0) as i64);
        let writes = &self.writes.wait_seconds;
        metrics::collect(&[&self.wait_seconds, &self.delay_seconds, &waiting, &rate, writes])
    }
}

fn without_stalls(elapsed: Duration, stalled: Duration) -> Duration {
    elapsed.saturating_sub(stalled.min(STALL_DISCOUNT_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn a_controller_that_does_not_run_admits_everything() {
        let (controller, later) =
            (Controller::default(), Instant::now() + Duration::from_secs(3600));
        assert!(!controller.is_overloaded(later));
        assert!((0..1000).all(|_| controller.charge_thread(DELAY_MAX, later).is_zero()));
    }

    #[test]
    fn stalls_put_a_timeout_off_by_a_minute_at_most() {
        let seconds = Duration::from_secs;
        assert_eq!(without_stalls(seconds(5), seconds(4)), seconds(1));
        assert_eq!(without_stalls(seconds(70), seconds(70)), seconds(10));
    }

    #[tokio::test]
    async fn work_queues_behind_a_stall_and_admitted_work_that_waits_keeps_nothing_out() {
        let controller = Arc::new(Controller::default());
        let dispatcher = controller.clone();
        tokio::spawn(async move { dispatcher.run().await });
        tokio::task::yield_now().await;
        let before = Instant::now();
        std::thread::sleep(IDLE_INTERVAL + 2 * STALL_MIN);
        assert!(controller.is_overloaded(Instant::now()));
        // None ends before all are admitted.
        let all_admitted = Arc::new(tokio::sync::Barrier::new(501));
        for priority in Priority::ALL.into_iter().cycle().take(500) {
            let (turn, all_admitted) = (controller.enqueue(priority), all_admitted.clone());
            tokio::spawn(async move {
                turn.await;
                all_admitted.wait().await;
            });
        }
        let opens = async {
            all_admitted.wait().await;
            while controller.is_overloaded(Instant::now()) {
                tokio::time::sleep(IDLE_INTERVAL).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), opens).await.expect("the overload ends");
        assert!(controller.stalled_since(before) >= STALL_MIN);
    }
}
