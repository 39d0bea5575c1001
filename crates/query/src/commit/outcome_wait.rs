//! How long a commit repeats a request whose outcome is unknown.
//!
//! The time that the commit took before that request does not count. Nor does the wait for a slow leader, if a majority of the range
//! is alive and so can be expected to answer.

use crate::routing::sender::RangeSender;
use admission::wait_limit;
use replication::RangeDescriptor;
use std::time::{Duration, Instant};

/// Begin a new one whenever a leader has answered.
pub(super) struct OutcomeWait {
    asked: Instant,
    first_failed: Option<Instant>,
}

impl OutcomeWait {
    pub fn begin() -> Self {
        Self { asked: Instant::now(), first_failed: None }
    }

    /// Whether to give up, now that an attempt at `descriptor`'s range has failed.
    pub fn is_over(&mut self, sender: &RangeSender, descriptor: &RangeDescriptor) -> bool {
        let is_patient = sender.hears_majority(descriptor)
            && wait_limit::reached(self.asked.elapsed()).is_none();
        self.waited(Instant::now(), is_patient) >= sender.tuning.outcome_timeout
    }

    fn waited(&mut self, now: Instant, is_patient: bool) -> Duration {
        let first_failed = *self.first_failed.get_or_insert(now);
        now.duration_since(if is_patient { first_failed } else { self.asked })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_first_attempt_counts_only_without_a_majority_or_after_an_interrupt() {
        let mut wait = OutcomeWait::begin();
        let asked = wait.asked;
        let mut waited = |seconds, is_patient| {
            wait.waited(asked + Duration::from_secs(seconds), is_patient).as_secs()
        };
        assert_eq!([waited(15, true), waited(18, true), waited(19, false)], [0, 3, 19]);
    }
}
