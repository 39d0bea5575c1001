//! Reports what keeps the threshold of garbage collection from moving.

use core_domain::Timestamp;
use core_domain::services::{Blocker, Service, Tracker, Waiting};
use std::time::{Duration, Instant};

/// A long query or dump is no fault. Its snapshot counts as a stall after so many further retention periods.
const RETENTIONS_TOLERATED: u32 = 5;

/// The outcome of one attempt to move the threshold.
#[derive(Clone, Copy)]
pub(crate) struct Thresholds {
    /// What the retention allows.
    pub due: Timestamp,
    /// What backups and slots allow of that.
    pub unheld: Timestamp,
    pub reached: Timestamp,
}

pub(crate) struct Backlog {
    tracker: Tracker,
    /// A threshold below the one that was due, and when it was first seen.
    stuck: Option<(Timestamp, Instant)>,
}

impl Backlog {
    pub fn new() -> Self {
        Self { tracker: Service::GarbageCollection.tracker(), stuck: None }
    }

    pub fn note(&mut self, thresholds: Thresholds, retention: Duration) {
        let waiting = self.waiting(thresholds, retention, Instant::now());
        self.tracker.observe(waiting);
    }

    fn waiting(
        &mut self,
        thresholds: Thresholds,
        retention: Duration,
        now: Instant,
    ) -> Option<Waiting> {
        let Thresholds { due, unheld, reached } = thresholds;
        let Some((_, since)) = self.stuck.filter(|(at, _)| *at == reached && reached < due) else {
            self.stuck = (reached < due).then_some((reached, now));
            return None;
        };
        let age = now - since;
        // Health has causes for late backups and lagging slots, with limits of their own.
        let (blocker, stalled) = if reached < unheld {
            (Blocker::Snapshot, age.saturating_sub(retention.saturating_mul(RETENTIONS_TOLERATED)))
        } else {
            (Blocker::Hold, Duration::ZERO)
        };
        Some(Waiting { age, stalled, subject: None, blocker: Some(blocker) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_snapshot_that_stays_for_many_retentions_is_a_stall() {
        let (mut backlog, start) = (Backlog::new(), Instant::now());
        let mut at = |seconds, unheld, reached| {
            let [due, unheld, reached] = [100, unheld, reached].map(Timestamp);
            let (retention, now) = (Duration::from_secs(10), start + Duration::from_secs(seconds));
            let waiting = backlog.waiting(Thresholds { due, unheld, reached }, retention, now)?;
            Some((waiting.age.as_secs(), waiting.stalled.as_secs(), waiting.blocker?))
        };
        assert_eq!(at(0, 100, 5), None);
        assert_eq!(at(40, 100, 5), Some((40, 0, Blocker::Snapshot)));
        assert_eq!(at(60, 100, 5), Some((60, 10, Blocker::Snapshot)));
        assert_eq!(at(70, 100, 6), None);
        assert_eq!(at(170, 6, 6), Some((100, 0, Blocker::Hold)));
    }
}
