//! Holds the tasks of one account to its allowance of cores. It is given the time, and neither sleeps nor wakes anything.
//!
//! A *turn* lets a task run one poll, or one slice of a long poll. Two rules decide when the next one begins:
//!
//! - An allowance of 1.5 cores has two *slots*, and each turn takes one. So the other cores are free at every moment, and not only on
//!   average: a short transaction of another account that wakes from a sync or from the network finds one idle.
//! - A token bucket earns 1.5 seconds a second, and turns are paid from it. No turn begins while it is in debt.
//!
//! A turn ends when its task waits for anything, and gives up its slot after [`TURN_MAX`] anyway. So turns cannot deadlock.

use std::collections::VecDeque;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// A turn that lasts longer may be blocked, and no longer counts.
pub(super) const TURN_MAX: Duration = Duration::from_millis(250);
/// An account that may use the whole node has more slots than cores, since some turns wait for the disk.
const SLOTS_PER_CORE_MAX: f64 = 2.0;
/// So many sessions cannot make the run queue long.
const FEW_SESSIONS: usize = 16;
/// Whatever the weights, an account makes progress.
const CORES_MIN: f64 = 0.02;
/// In seconds of its allowance: what an account can save up, and what it can owe.
const SAVINGS_MAX: f64 = 0.01;
const DEBT_MAX: f64 = 2.0;
/// In seconds: how far new transactions can be ahead of running ones, or behind.
const LEAD_MAX: f64 = 0.01;

/// The cores that an account wants for each one that it has used, so that its use can grow.
const HEADROOM: f64 = 1.25;
/// A short transaction sleeps often, and loses more by waiting for a core than it computes. So its account wants this much idle
/// time, in seconds, for each wake-up, and [`CORES_PER_SLEEPER`] for having any.
const SECONDS_PER_WAKE_UP: f64 = 0.000_25;
const CORES_PER_SLEEPER: f64 = 0.1;
/// What remains of a demand after one period without it.
const DECAY: f64 = 0.7;
const DEMAND_MIN: f64 = 0.001;

/// Those of this node.
pub(super) fn cores() -> f64 {
    static CORES: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *CORES as f64
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    /// It has not used up its last slice, and has waited for something else. It goes first.
    Resumed,
    /// A new transaction. These get half of the time while others wait too.
    New,
    Continued,
}

/// What a task has used.
#[derive(Clone, Copy)]
pub(super) struct Cost {
    /// What it pays.
    pub time: Duration,
    /// How long it has occupied a thread. Its account wants cores for that long.
    pub elapsed: Duration,
    /// It was a poll early in a transaction.
    pub is_short: bool,
}

struct Turn {
    ticket: u64,
    class: Class,
    since: Instant,
}

pub(super) struct Turns<T> {
    node_cores: f64,
    allowed_cores: f64,
    /// In seconds, as of `updated`.
    balance: f64,
    updated: Instant,
    running: Vec<Turn>,
    /// By class.
    waiting: [VecDeque<(u64, T)>; 3],
    /// How many seconds more new transactions have had than continued ones.
    lead_of_new: f64,
    tickets: u64,
    /// When its caller will next call [`grant`](Self::grant).
    alarm: Option<Instant>,
    /// The seconds of processor time that it has wanted in this period.
    wanted: f64,
    has_short_work: bool,
    demand: f64,
}

impl<T> Turns<T> {
    pub fn new(node_cores: f64, now: Instant) -> Self {
        Self {
            node_cores,
            allowed_cores: node_cores,
            balance: 0.0,
            updated: now,
            running: Vec::new(),
            waiting: Default::default(),
            lead_of_new: 0.0,
            tickets: 0,
            alarm: None,
            wanted: 0.0,
            has_short_work: false,
            demand: 0.0,
        }
    }

    /// Begins a turn and returns its ticket, if that takes no waiting.
    ///
    /// The new transactions of a few `sessions` need no slot. Those of many always queue while their account wants more than its
    /// allowance. Each then holds a slot on its way through the runtime's run queue, so that hundreds of short ones cannot fill that.
    pub fn try_begin(&mut self, class: Class, sessions: usize, now: Instant) -> Option<u64> {
        self.advance(now);
        let may_begin = match class {
            Class::New if sessions <= FEW_SESSIONS => !self.is_in_debt(),
            Class::New if self.is_limited() && self.demand > self.allowed_cores => false,
            Class::New | Class::Resumed | Class::Continued => self.has_room(now),
        };
        (may_begin && !self.has_waiters()).then(|| {
            self.tickets += 1;
            self.running.push(Turn { ticket: self.tickets, class, since: now });
            self.tickets
        })
    }

    /// Returns the ticket. [`grant`](Self::grant) returns `waiter` when its turn begins.
    pub fn enqueue(&mut self, class: Class, waiter: T, now: Instant) -> u64 {
        self.advance(now);
        self.tickets += 1;
        self.waiting[class as usize].push_back((self.tickets, waiter));
        self.tickets
    }

    pub fn has_begun(&self, ticket: u64) -> bool {
        self.running.iter().any(|turn| turn.ticket == ticket)
    }

    /// Gives up a place in the queue, or a turn that was not used.
    pub fn cancel(&mut self, ticket: u64) {
        self.running.retain(|turn| turn.ticket != ticket);
        self.waiting.iter_mut().for_each(|queue| queue.retain(|(own, _)| *own != ticket));
    }

    /// Pays for work, and ends its turn if it had one.
    pub fn finish(&mut self, ticket: Option<u64>, cost: Cost, now: Instant) {
        self.advance(now);
        let seconds = cost.time.as_secs_f64();
        if let Some(at) = self.running.iter().position(|turn| Some(turn.ticket) == ticket) {
            let lead = match self.running.swap_remove(at).class {
                Class::Resumed => 0.0,
                Class::New => seconds,
                Class::Continued => -seconds,
            };
            self.lead_of_new = (self.lead_of_new + lead).clamp(-LEAD_MAX, LEAD_MAX);
        }
        self.balance = (self.balance - seconds).max(-DEBT_MAX * self.allowed_cores);
        let wanted = cost.time.max(cost.elapsed).as_secs_f64() * HEADROOM;
        self.wanted += wanted + if cost.is_short { SECONDS_PER_WAKE_UP } else { 0.0 };
        self.has_short_work |= cost.is_short;
    }

    /// Begins the next turn, if one may.
    pub fn grant(&mut self, now: Instant) -> Option<T> {
        self.advance(now);
        if !self.has_waiters() || !self.has_room(now) {
            return None;
        }
        let order = match self.lead_of_new <= 0.0 {
            true => [Class::Resumed, Class::New, Class::Continued],
            false => [Class::Resumed, Class::Continued, Class::New],
        };
        let (class, (ticket, waiter)) = order
            .into_iter()
            .find_map(|class| Some((class, self.waiting[class as usize].pop_front()?)))?;
        self.running.push(Turn { ticket, class, since: now });
        Some(waiter)
    }

    /// When to call [`grant`](Self::grant) again, if waiters wait for a debt to be paid and no earlier answer covers that.
    pub fn new_alarm(&mut self, now: Instant) -> Option<Instant> {
        self.alarm.take_if(|due| *due <= now);
        if !self.has_waiters() || !self.is_in_debt() || self.alarm.is_some() {
            return None;
        }
        let wait = Duration::from_secs_f64(-self.balance / self.allowed_cores);
        self.alarm = Some(now + wait.clamp(Duration::from_micros(200), TURN_MAX));
        self.alarm
    }

    /// Ends a `period`, and returns the cores that the account wants in the next one.
    pub fn demand(&mut self, period: Duration, now: Instant) -> f64 {
        self.advance(now);
        let mut cores = std::mem::take(&mut self.wanted) / period.as_secs_f64();
        if std::mem::take(&mut self.has_short_work) {
            cores += CORES_PER_SLEEPER;
        }
        // Turns that are under way have not paid yet.
        let under_way = self.running.iter().filter(|turn| turn.since + period <= now).count();
        self.demand = (cores + under_way as f64).max(self.demand * DECAY).min(self.node_cores);
        if self.demand < DEMAND_MIN {
            self.demand = 0.0;
        }
        self.demand
    }

    pub fn allow(&mut self, cores: f64, now: Instant) {
        self.advance(now);
        self.allowed_cores = cores.max(CORES_MIN);
    }

    /// Begins the turns of all waiters.
    pub fn release_all(&mut self, now: Instant) -> Vec<T> {
        let waiters = self.waiting.iter_mut().flat_map(std::mem::take);
        let begin = |(ticket, waiter)| {
            self.running.push(Turn { ticket, class: Class::Resumed, since: now });
            waiter
        };
        waiters.map(begin).collect()
    }

    fn has_waiters(&self) -> bool {
        self.waiting.iter().any(|queue| !queue.is_empty())
    }

    fn is_limited(&self) -> bool {
        self.allowed_cores < self.node_cores - DEMAND_MIN / 2.0
    }

    fn is_in_debt(&self) -> bool {
        self.is_limited() && self.balance < 0.0
    }

    fn has_room(&self, now: Instant) -> bool {
        let slots = match self.is_limited() {
            // A sliver above a whole number is not worth another core's idleness.
            true => (self.allowed_cores - CORES_MIN).ceil().max(1.0),
            false => SLOTS_PER_CORE_MAX * self.node_cores,
        };
        let taken = self.running.iter().filter(|turn| now < turn.since + TURN_MAX).count();
        !self.is_in_debt() && (taken as f64) < slots
    }

    fn advance(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.updated).as_secs_f64();
        if elapsed == 0.0 {
            return;
        }
        self.updated = now;
        if self.has_waiters() {
            self.wanted += elapsed * self.node_cores;
        }
        // What the running turns will pay must stay in the bucket.
        let unpaid = self.running.iter().map(|turn| (now - turn.since).min(TURN_MAX).as_secs_f64());
        let savings_max = SAVINGS_MAX * self.allowed_cores + unpaid.sum::<f64>();
        self.balance = match self.is_limited() {
            true => (self.balance + elapsed * self.allowed_cores).min(savings_max),
            false => savings_max,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Runs 200 tasks that always want another turn of `slice` for ten seconds, on four cores. Returns the cores that they have used,
    /// and the most that ran at once.
    fn flood(allowed_cores: f64, slice: Duration) -> (f64, usize) {
        let mut now = Instant::now();
        let (mut turns, end) = (Turns::new(4.0, now), now + 10_000 * MS);
        turns.allow(allowed_cores, now);
        let mut tickets =
            Vec::from_iter((0..200).map(|task| turns.enqueue(Class::Continued, task, now)));
        let (mut running, mut used, mut most) = (VecDeque::new(), Duration::ZERO, 0);
        let mut alarm = None;
        while now < end {
            running.extend(std::iter::from_fn(|| turns.grant(now)).map(|task| (now + slice, task)));
            most = most.max(running.len());
            alarm = turns.new_alarm(now).or(alarm.filter(|due| *due > now));
            now = running.front().map(|(end, _)| *end).into_iter().chain(alarm).min().unwrap();
            if let Some((_, task)) = running.pop_front_if(|(end, _)| *end <= now) {
                turns.finish(
                    Some(tickets[task]),
                    Cost { time: slice, elapsed: slice, is_short: false },
                    now,
                );
                tickets[task] = turns.enqueue(Class::Continued, task, now);
                used += slice;
            }
        }
        (used.as_secs_f64() / 10.0, most)
    }

    #[test]
    fn a_flood_gets_its_allowance_and_leaves_the_other_cores_free() {
        for slice in [MS / 2, 5 * MS, 100 * MS] {
            for (allowed, slots) in [(0.25, 1), (1.0, 1), (1.5, 2), (3.0, 3)] {
                let (used, most) = flood(allowed, slice);
                assert!((used / allowed - 1.0).abs() < 0.06, "{used} of {allowed}, {slice:?}");
                assert_eq!(most, slots, "{allowed}, {slice:?}");
            }
        }
        assert_eq!(flood(4.0, 5 * MS).1, 8);
    }

    #[test]
    fn a_blocked_turn_gives_up_its_slot() {
        let now = Instant::now();
        let mut turns = Turns::new(4.0, now);
        turns.allow(1.0, now);
        assert!(turns.try_begin(Class::New, 1, now).is_some());
        turns.enqueue(Class::New, 'n', now);
        assert_eq!(
            [turns.grant(now + TURN_MAX / 2), turns.grant(now + TURN_MAX)],
            [None, Some('n')]
        );
    }

    #[test]
    fn resumed_tasks_go_first_and_new_transactions_get_half_of_the_time() {
        let mut now = Instant::now();
        let mut turns = Turns::new(4.0, now);
        turns.allow(1.0, now);
        for (class, name, count) in
            [(Class::Continued, 'c', 9), (Class::New, 'n', 9), (Class::Resumed, 'r', 1)]
        {
            (0..count).for_each(|_| _ = turns.enqueue(class, name, now));
        }
        let mut order = String::new();
        for _ in 0..10 {
            let name = turns.grant(now).unwrap();
            let time = if name == 'c' { 5 * MS } else { 2 * MS };
            now += 2 * time;
            turns.finish(
                Some(turns.running[0].ticket),
                Cost { time, elapsed: time, is_short: false },
                now,
            );
            order.push(name);
        }
        assert_eq!(order, "rncnncnnnc");
    }

    #[test]
    fn new_transactions_of_many_sessions_queue_while_their_account_wants_more_than_it_gets() {
        let (start, period) = (Instant::now(), 50 * MS);
        for (used, sessions, is_queued) in
            [(period / 10, 200, false), (period, 200, true), (period, 4, false)]
        {
            let mut turns = Turns::<()>::new(4.0, start);
            turns.finish(None, Cost { time: used, elapsed: used, is_short: true }, start);
            turns.demand(period, start + period);
            turns.allow(1.0, start + period);
            assert_eq!(turns.try_begin(Class::New, sessions, start + period).is_none(), is_queued);
        }
    }

    #[test]
    fn demand_counts_waiting_and_wake_ups_and_fades() {
        let (start, period) = (Instant::now(), 50 * MS);
        let mut turns = Turns::new(4.0, start);
        for _ in 0..200 {
            turns.finish(None, Cost { time: MS / 100, elapsed: MS / 100, is_short: true }, start);
        }
        assert!((1.1..1.2).contains(&turns.demand(period, start + period)));
        let ticket = turns.enqueue(Class::New, (), start + period);
        assert!(turns.demand(period, start + 2 * period) > 3.99);
        turns.cancel(ticket);
        assert_eq!((3..40).map(|at| turns.demand(period, start + at * period)).last(), Some(0.0));
    }
}
