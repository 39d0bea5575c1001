//! Charges the running task's time to its account, and makes it wait for its turns while any group has a weight.
//!
//! ```text
//! a client's message   the session awaits `turn`         for a new transaction, or if its slice is used up
//! the start of a poll  `Charged` stays pending           unless the poll may pass
//! a checkpoint         the thread sleeps                 after each slice
//! ```
//!
//! A poll passes early in a transaction, so a short one is never held back while it has locks. It also passes while the transaction
//! commits or has a latch, and when it may bring the client's next message. A session whose locks others wait for takes no turns at all. All
//! of these are charged, so the account's other tasks wait for longer.

use super::account::{Account, Consumer};
use super::thread_time;
use super::turns::{Class, Cost, TURN_MAX};
use admission::wait_limit;
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Wake, Waker, ready};
use std::thread::Thread;
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor};

/// The time that a task gets when it reaches the front of its account's queue.
const SLICE: Duration = Duration::from_millis(5);
/// How much processor time a transaction may use on its first turn, over any number of polls.
const SHORT_WORK_MAX: Duration = Duration::from_millis(2);
/// Commits and the network add about half as much again to that, in tasks that belong to no session.
const SHORT_WORK_FACTOR: f64 = 1.5;
/// How often a sleeping thread checks whether its statement has been interrupted.
const INTERRUPT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

thread_local! {
    static CURRENT: Cell<Option<Box<Task>>> = const { Cell::new(None) };
}

/// `None` outside a charged task.
#[inline]
fn with_task<T>(work: impl FnOnce(&mut Task) -> T) -> Option<T> {
    let mut task = CURRENT.take()?;
    let result = work(&mut task);
    CURRENT.set(Some(task));
    Some(result)
}

/// The session that the running task works for.
pub fn current_consumer() -> Option<Arc<Consumer>> {
    with_task(|task| task.consumer.clone())
}

#[inline]
pub(crate) fn with_account<T>(read: impl FnOnce(&Arc<Account>) -> T) -> Option<T> {
    with_task(|task| read(&task.consumer.account))
}

/// Charges `future` to the session of the calling task, wherever it runs. `cpu::supervised` includes this.
pub fn accounted<F: Future>(future: F) -> impl Future<Output = F::Output> {
    charged_to(current_consumer(), future)
}

pub(crate) async fn charged_to<F: Future>(consumer: Option<Arc<Consumer>>, future: F) -> F::Output {
    let (mut charged, mut future) = (Charged::new(consumer), pin!(future));
    poll_fn(|context| {
        let now = Instant::now();
        ready!(charged.poll_ready(now, context));
        charged.run(now, || future.as_mut().poll(context)).0
    })
    .await
}

impl Consumer {
    /// Runs `work`, which takes no turn, on behalf of this session.
    pub fn enter<T>(self: Arc<Self>, work: impl FnOnce() -> T) -> T {
        Charged::new(Some(self)).run(Instant::now(), work).0
    }
}

/// The state of a task between its polls. Within another charged task it does nothing.
pub(crate) struct Charged(Option<Box<Task>>);

impl Charged {
    pub fn new(consumer: Option<Arc<Consumer>>) -> Self {
        let is_timed = Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
        Self(consumer.map(|consumer| Box::new(Task::new(consumer, is_timed))))
    }

    /// As [`await_client`], before the first poll.
    pub fn await_client(&mut self) {
        self.0.iter_mut().for_each(|task| task.may_pass = true);
    }

    /// Ready when the task may be polled.
    #[inline]
    pub fn poll_ready(&mut self, now: Instant, context: &Context<'_>) -> Poll<()> {
        let Some(task) = &mut self.0 else { return Poll::Ready(()) };
        if task.may_pass || !task.lacks_turn() || task.is_passing() || with_task(|_| ()).is_some() {
            return Poll::Ready(());
        }
        // The statement's own timer, or the cancel request, has woken the task.
        if wait_limit::reached(Duration::ZERO).is_some() {
            task.give_up_ticket();
            return Poll::Ready(());
        }
        task.poll_turn(now, context.waker())
    }

    /// Runs one poll, which began at `since`. Also returns when it ended, if the clock was read.
    #[inline]
    pub fn run<T>(&mut self, since: Instant, poll: impl FnOnce() -> T) -> (T, Option<Instant>) {
        /// Takes the task back when the poll returns or unwinds.
        struct Lent<'a>(&'a mut Option<Box<Task>>);

        impl Drop for Lent<'_> {
            fn drop(&mut self) {
                *self.0 = CURRENT.take();
            }
        }

        if self.0.is_none() || with_task(|_| ()).is_some() {
            return (poll(), None);
        }
        CURRENT.set(self.0.take());
        let _lent = Lent(&mut self.0);
        with_task(|task| task.resume(since));
        (poll(), with_task(Task::pause).flatten())
    }
}

/// The session waits for its client. The poll that brings the next message takes no turn: its statement does, under its own limits.
#[inline]
pub fn await_client() {
    with_task(|task| task.may_pass = true);
}

/// The session has a message. Returns whether it must await [`turn`] first.
#[inline]
pub fn needs_turn(begins_transaction: bool) -> bool {
    with_task(|task| {
        task.may_pass = false;
        if !task.is_weighted() {
            return false;
        }
        let now = Instant::now();
        if begins_transaction || task.has_used_slice(now) {
            task.charge(now);
        }
        if begins_transaction {
            (task.credit, task.short_work_left) = (Duration::ZERO, Duration::ZERO);
        }
        task.is_new = begins_transaction;
        task.lacks_turn() && !task.try_turn(now)
    })
    .unwrap_or(false)
}

/// Waits for the running task's turn. Dropping it gives up the place in the queue.
pub async fn turn() {
    struct Waiting;

    impl Drop for Waiting {
        fn drop(&mut self) {
            with_task(|task| {
                task.may_pass = false;
                task.give_up_ticket();
            });
        }
    }

    with_task(|task| task.may_pass = true);
    let _waiting = Waiting;
    poll_fn(|context| {
        let polled = with_task(|task| match task.lacks_turn() {
            true => task.poll_turn(Instant::now(), context.waker()),
            false => Poll::Ready(()),
        });
        polled.unwrap_or(Poll::Ready(()))
    })
    .await;
}

/// While it lives, the task that has begun it waits for no turn. It is for work that others wait for in ways that the lock tables do not
/// trace to the session: a commit, a [`Latch`](crate::latch::Latch), a side transaction on a key of the whole cluster.
#[must_use]
pub struct Passing {
    _pass: Option<Arc<()>>,
}

impl Passing {
    #[inline]
    pub fn begin() -> Self {
        Self { _pass: with_task(|task| task.passes.clone()) }
    }
}

/// Ends the turn of a task that has computed for a slice, and sleeps until its next one or until it `is_interrupted`. Returns whether
/// it has a turn.
pub(crate) fn checkpoint(now: Instant, is_interrupted: impl Fn() -> bool) -> bool {
    let must_wait = with_task(|task| {
        if task.has_used_slice(now) {
            task.charge(now);
        }
        // Credit lets a task go on that has waited in the middle of its poll.
        task.credit.is_zero() && task.lacks_turn() && !task.is_passing() && !task.try_turn(now)
    });
    if must_wait == Some(true) {
        pause();
        tokio::task::block_in_place(|| sleep_until_turn(is_interrupted));
        resume();
    }
    with_task(|task| matches!(task.ticket, Ticket::Running(_))).unwrap_or(false)
}

fn sleep_until_turn(is_interrupted: impl Fn() -> bool) {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    while with_task(|task| task.poll_turn(Instant::now(), &waker)) == Some(Poll::Pending) {
        if is_interrupted() {
            with_task(Task::give_up_ticket);
            return;
        }
        std::thread::park_timeout(INTERRUPT_CHECK_INTERVAL);
    }
}

/// The thread is about to wait in the middle of a poll. That ends its turn, and is not charged.
pub(crate) fn pause() {
    with_task(Task::pause);
}

pub(crate) fn resume() {
    with_task(|task| {
        if task.is_timed && task.uncharged_since.is_none() {
            task.resume(Instant::now());
        }
    });
}

#[derive(Clone, Copy)]
enum Ticket {
    None,
    Waiting(u64),
    Running(u64),
}

struct Task {
    consumer: Arc<Consumer>,
    /// False on a simulated node.
    is_timed: bool,
    /// `None` while it does not run.
    uncharged_since: Option<Instant>,
    /// The thread's clock at that time, if it is weighted. An estimate would make it pay for being preempted.
    thread_clock: Option<Duration>,
    ticket: Ticket,
    /// What is left of its slice.
    credit: Duration,
    short_work_left: Duration,
    /// Its next turn begins a transaction.
    is_new: bool,
    /// Its next poll may bring a message, or asks for its turn by itself.
    may_pass: bool,
    /// Each [`Passing`] has a reference.
    passes: Arc<()>,
}

impl Task {
    fn new(consumer: Arc<Consumer>, is_timed: bool) -> Self {
        Self {
            consumer,
            is_timed,
            uncharged_since: None,
            thread_clock: None,
            ticket: Ticket::None,
            credit: Duration::ZERO,
            short_work_left: Duration::ZERO,
            is_new: false,
            may_pass: false,
            passes: Arc::default(),
        }
    }

    #[inline]
    fn is_weighted(&self) -> bool {
        self.is_timed && self.consumer.account.is_weighted()
    }

    #[inline]
    fn lacks_turn(&self) -> bool {
        match self.ticket {
            Ticket::None => self.is_weighted() && self.short_work_left.is_zero(),
            Ticket::Waiting(_) => true,
            Ticket::Running(_) => false,
        }
    }

    fn is_passing(&self) -> bool {
        Arc::strong_count(&self.passes) > 1
    }

    fn has_used_slice(&self, now: Instant) -> bool {
        self.uncharged_since.is_some_and(|since| now >= since + SLICE)
    }

    fn class(&self) -> Class {
        match self.credit.is_zero() {
            true if self.is_new => Class::New,
            true => Class::Continued,
            false => Class::Resumed,
        }
    }

    /// Whether it may run without waiting.
    fn try_turn(&mut self, now: Instant) -> bool {
        if self.consumer.is_awaited() {
            self.begin_turn(Ticket::None);
            return true;
        }
        let (class, account) = (self.class(), &self.consumer.account);
        let sessions = account.sessions.load(Ordering::Relaxed);
        let ticket = account.with_turns(now, |turns| turns.try_begin(class, sessions, now));
        ticket.inspect(|ticket| self.begin_turn(Ticket::Running(*ticket))).is_some()
    }

    fn poll_turn(&mut self, now: Instant, waker: &Waker) -> Poll<()> {
        let ticket = match self.ticket {
            Ticket::Running(_) => return Poll::Ready(()),
            Ticket::Waiting(ticket) => ticket,
            Ticket::None => {
                if self.try_turn(now) {
                    return Poll::Ready(());
                }
                let (class, account) = (self.class(), &self.consumer.account);
                let ticket = account.with_turns(now, |own| own.enqueue(class, waker.clone(), now));
                self.consumer.begin_wait(ticket, waker);
                self.ticket = Ticket::Waiting(ticket);
                // If its turn has begun already, it has been woken, and goes to the back of the run queue.
                if !self.consumer.is_awaited() {
                    return Poll::Pending;
                }
                ticket
            }
        };
        if self.consumer.account.with_turns(now, |turns| turns.has_begun(ticket)) {
            self.consumer.end_wait(ticket);
            self.begin_turn(Ticket::Running(ticket));
        } else if self.consumer.is_awaited() {
            self.give_up_ticket();
            self.begin_turn(Ticket::None);
        } else {
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    fn begin_turn(&mut self, ticket: Ticket) {
        self.ticket = ticket;
        if self.credit.is_zero() {
            self.credit = SLICE;
        }
        if std::mem::take(&mut self.is_new) {
            self.short_work_left = SHORT_WORK_MAX;
        }
    }

    /// Leaves the queue, if it waits there.
    #[inline]
    fn give_up_ticket(&mut self) {
        if let Ticket::Waiting(ticket) = self.ticket {
            self.consumer.end_wait(ticket);
            self.consumer.account.with_turns(Instant::now(), |turns| turns.cancel(ticket));
            (self.ticket, self.is_new) = (Ticket::None, false);
        }
    }

    #[inline]
    fn resume(&mut self, now: Instant) {
        if self.is_timed {
            self.thread_clock = self.is_weighted().then(thread_time::thread_clock);
            if self.thread_clock.is_none() {
                thread_time::begin(now);
            }
            self.uncharged_since = Some(now);
        }
    }

    /// Returns the time, if it has run until now.
    #[inline]
    fn pause(&mut self) -> Option<Instant> {
        let now = self.uncharged_since.map(|_| Instant::now())?;
        self.charge(now);
        self.uncharged_since = None;
        Some(now)
    }

    /// Pays for its time until `now`, and ends its turn.
    #[inline]
    fn charge(&mut self, now: Instant) {
        let Some(since) = self.uncharged_since else { return };
        self.uncharged_since = Some(now);
        let elapsed = now.saturating_duration_since(since);
        let used = match &mut self.thread_clock {
            Some(last) => {
                let clock = thread_time::thread_clock();
                clock.saturating_sub(std::mem::replace(last, clock))
            }
            None => thread_time::end(elapsed, now),
        };
        self.consumer.account.count_cpu(used);
        if self.is_weighted() || matches!(self.ticket, Ticket::Running(_)) {
            self.pay(elapsed, used, now);
        }
    }

    fn pay(&mut self, elapsed: Duration, used: Duration, now: Instant) {
        let is_short = used < self.short_work_left;
        // Long work pays for the time in which it has occupied a thread, so shares hold even if other processes take some cores. Short
        // work is preempted by the threads that it wakes and by its neighbours. That has slowed it already.
        let elapsed = elapsed.min(TURN_MAX);
        let time = if is_short { used.mul_f64(SHORT_WORK_FACTOR) } else { elapsed.max(used) };
        self.short_work_left = self.short_work_left.saturating_sub(used);
        self.credit = self.credit.saturating_sub(time);
        let ticket = match self.ticket {
            Ticket::Running(ticket) => Some(ticket),
            Ticket::None | Ticket::Waiting(_) => None,
        };
        if ticket.is_some() {
            self.ticket = Ticket::None;
        }
        let cost = Cost { time, elapsed, is_short };
        self.consumer.account.with_turns(now, |turns| turns.finish(ticket, cost, now));
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.give_up_ticket();
        if let Ticket::Running(ticket) = self.ticket {
            self.consumer.account.with_turns(Instant::now(), |turns| turns.cancel(ticket));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latch::Latch;
    use crate::resources::Resources;

    /// A task whose account stays in debt, and a time at which it is.
    fn in_debt() -> (Charged, Instant) {
        let resources = Resources::default();
        resources.node.is_weighted.store(true, Ordering::Relaxed);
        let (consumer, hour) = (resources.consumer(1, 1), Duration::from_secs(3600));
        let now = Instant::now() + hour;
        consumer.account.with_turns(now, |turns| {
            turns.allow(0.0, now);
            turns.finish(None, Cost { time: hour, elapsed: hour, is_short: false }, now);
        });
        (Charged::new(Some(consumer)), now)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_task_takes_no_turn_while_it_waits_for_a_latch_or_has_one() {
        let ((mut task, now), latch) = (in_debt(), Latch::<()>::default());
        let mut context = Context::from_waker(Waker::noop());
        let (other, mut locking) = (latch.try_lock(), pin!(latch.lock()));
        assert!(task.run(Instant::now(), || locking.as_mut().poll(&mut context)).0.is_pending());
        drop(other);
        assert!(task.poll_ready(now, &context).is_ready());
        let guard = task.run(Instant::now(), || locking.as_mut().poll(&mut context)).0;
        task.run(Instant::now(), || {
            drop(Passing::begin());
            checkpoint(now, || panic!("it sleeps with the latch"));
        });
        assert!(guard.is_ready() && task.poll_ready(now, &context).is_ready());
        drop(guard);
        assert!(task.poll_ready(now, &context).is_pending());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn time_off_the_processor_does_not_end_short_work() {
        let (mut task, _) = in_debt();
        task.run(Instant::now(), || {
            with_task(|task| task.short_work_left = SHORT_WORK_MAX);
        });
        // Other work of the thread, which an estimate by its clock would take for the task's.
        let began = thread_time::thread_clock();
        while thread_time::thread_clock() < began + 2 * SHORT_WORK_MAX {}
        task.run(Instant::now(), || std::thread::sleep(2 * SHORT_WORK_MAX));
        assert!(!task.0.unwrap().lacks_turn());
    }
}
