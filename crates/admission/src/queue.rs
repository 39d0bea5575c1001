//! The order in which waiting work gets its turns.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Of this many turns, one goes to a new transaction even if running ones wait.
const NEW_EVERY: u32 = 4;
/// Of this many turns, one may go to a job that has waited for [`JOB_WAIT_MAX`].
const JOB_EVERY: u32 = 16;
const JOB_WAIT_MAX: Duration = Duration::from_millis(500);

/// Highest first. Raft, liveness and short requests from other nodes never wait, and so come before all of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// A transaction that is under way, and may hold locks.
    Running,
    /// The first statement of a transaction.
    New,
    /// A piece of a backup, a restore, an index build or garbage collection.
    Job,
}

impl Priority {
    pub(crate) const ALL: [Self; 3] = [Self::Running, Self::New, Self::Job];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::New => "new",
            Self::Job => "job",
        }
    }
}

pub(crate) struct Waiter<T> {
    pub priority: Priority,
    pub since: Instant,
    pub item: T,
}

/// First in, first out within a priority. No priority starves.
pub(crate) struct Queue<T> {
    by_priority: [VecDeque<Waiter<T>>; 3],
    turns: u32,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { by_priority: Default::default(), turns: 0 }
    }
}

impl<T> Queue<T> {
    pub fn push(&mut self, waiter: Waiter<T>) {
        self.by_priority[waiter.priority as usize].push_back(waiter);
    }

    /// Removes the waiters at the front of each priority that have given up. They must not use up its turns.
    pub fn skip(&mut self, has_given_up: impl Fn(&T) -> bool) {
        for waiters in &mut self.by_priority {
            while waiters.front().is_some_and(|waiter| has_given_up(&waiter.item)) {
                waiters.pop_front();
            }
        }
    }

    pub fn pop(&mut self, now: Instant) -> Option<Waiter<T>> {
        let [running, new, jobs] = &mut self.by_priority;
        let turn = self.turns.wrapping_add(1);
        let is_job_due = jobs.front().is_some_and(|job| now >= job.since + JOB_WAIT_MAX);
        let order = if is_job_due && turn % JOB_EVERY == 1 {
            [jobs, running, new]
        } else if turn.is_multiple_of(NEW_EVERY) {
            [new, running, jobs]
        } else {
            [running, new, jobs]
        };
        let waiter = order.into_iter().find_map(VecDeque::pop_front)?;
        self.turns = turn;
        Some(waiter)
    }

    pub fn waiting(&self, priority: Priority) -> usize {
        self.by_priority[priority as usize].len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first `turns` turns after `waited`, when 100 waiters of each priority came in the worst order.
    fn turns(waited: Duration, turns: usize) -> String {
        let (mut queue, since) = (Queue::default(), Instant::now());
        for (priority, item) in
            [(Priority::Job, 'j'), (Priority::New, 'n'), (Priority::Running, 'r')]
        {
            (0..100).for_each(|_| queue.push(Waiter { priority, since, item }));
        }
        std::iter::from_fn(|| queue.pop(since + waited)).take(turns).map(|one| one.item).collect()
    }

    #[test]
    fn running_transactions_go_first_then_new_ones_then_jobs() {
        let order = turns(Duration::ZERO, 400);
        assert!(order.starts_with("rrrnrrrnrrrn"), "{order}");
        assert_eq!((order.find('j'), order.len()), (Some(200), 300));
    }

    #[test]
    fn waiters_that_have_given_up_use_no_turns() {
        let (mut queue, since) = (Queue::default(), Instant::now());
        for (priority, item) in
            [(Priority::Running, 'r'), (Priority::New, '-'), (Priority::New, 'n')]
        {
            (0..100).for_each(|_| queue.push(Waiter { priority, since, item }));
        }
        let next = || {
            queue.skip(|item| *item == '-');
            queue.pop(since).map(|one| one.item)
        };
        assert_eq!(std::iter::from_fn(next).take(8).collect::<String>(), "rrrnrrrn");
    }

    #[test]
    fn a_job_that_has_waited_long_gets_a_turn() {
        assert_eq!(turns(JOB_WAIT_MAX, 20), "jrrnrrrnrrrnrrrnjrrn");
    }
}
