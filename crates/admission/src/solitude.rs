//! Tells whether one session has the node to itself. That session may wait for the disk on its own thread: no other work waits for
//! the thread, and handing the wait to another one would take longer than a quick disk does.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// For so long no other task of SQL must have run.
const ALONE_FOR: Duration = Duration::from_millis(2);

thread_local! {
    static IS_ALONE: Cell<bool> = const { Cell::new(false) };
}

/// Whether the calling task has the node to itself, and another worker can take over its thread's duties.
pub fn is_alone() -> bool {
    IS_ALONE.get()
}

#[derive(Default)]
pub(crate) struct Solitude {
    /// The task that ran last.
    task: AtomicU64,
    /// When it followed another one, in nanoseconds.
    since: AtomicU64,
}

/// Lasts for one poll of a task.
pub struct Presence {
    was_alone: bool,
}

impl Solitude {
    /// Races between threads only make it err for a moment.
    pub fn enter(&self, task: u64, now: u64, has_other_workers: bool) -> Presence {
        if self.task.load(Ordering::Relaxed) != task {
            self.since.store(now, Ordering::Relaxed);
            self.task.store(task, Ordering::Relaxed);
        }
        let alone_for =
            Duration::from_nanos(now.saturating_sub(self.since.load(Ordering::Relaxed)));
        Presence { was_alone: IS_ALONE.replace(has_other_workers && alone_for >= ALONE_FOR) }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        IS_ALONE.set(self.was_alone);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_alone_in_its_polls_once_no_other_has_run_for_a_while() {
        let (solitude, period) = (Solitude::default(), ALONE_FOR.as_nanos() as u64);
        let poll = |task, now, has_other_workers| {
            let _presence = solitude.enter(task, now, has_other_workers);
            is_alone()
        };
        assert!(!poll(1, period, true) && !poll(1, 2 * period - 1, true));
        assert!(poll(1, 2 * period, true) && !is_alone());
        assert!(!poll(1, 2 * period, false));
        assert!(!poll(2, 5 * period, true) && !poll(1, 9 * period, true));
    }
}
