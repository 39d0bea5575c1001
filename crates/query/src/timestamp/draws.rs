//! How old a snapshot is, told without a clock that others would have to agree with.
//!
//! ```text
//! this node's clock   ──┬── asked at a ──────────┬── asked at b ───────────┬─ now
//! the oracle            └▶ 100                   └▶ 200                    │
//! a snapshot at 150 has all that was acknowledged before a ◀── staleness ──┘
//! ```

use core_domain::Timestamp;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// At five a second, some minutes.
const SAMPLES_MAX: usize = 2048;

#[derive(Default)]
pub(crate) struct Draws {
    /// When this node asked the oracle, and what it was answered; ascending.
    known: VecDeque<(Instant, Timestamp)>,
    /// Somebody has waited for a first answer.
    is_sought: bool,
}

impl Draws {
    pub fn note(&mut self, asked: Instant, drawn: Timestamp) {
        if self.known.back().is_some_and(|(last, at)| *last >= asked || *at >= drawn) {
            return;
        }
        if self.known.len() == SAMPLES_MAX {
            self.known.pop_front();
        }
        self.known.push_back((asked, drawn));
    }

    /// Whether to wait for a first answer: once, since there may be no oracle for a long time.
    pub fn seek(&mut self) -> bool {
        self.known.is_empty() && !std::mem::replace(&mut self.is_sought, true)
    }

    /// One that was drawn a little while ago: what leaders closed then has gone round.
    pub fn settled(&self) -> Option<Timestamp> {
        self.known.iter().rev().take(3).next_back().map(|(_, drawn)| *drawn)
    }

    /// The last answer, and how long ago it was asked for.
    pub fn last(&self, now: Instant) -> Option<(Timestamp, Duration)> {
        let (asked, drawn) = self.known.back()?;
        Some((*drawn, now.saturating_duration_since(*asked)))
    }

    /// How long ago, at most, something was acknowledged that a snapshot at `at` lacks. Beyond what is
    /// remembered, `time_of` tells in microseconds when the oracle was there. `None`: nothing was ever drawn.
    pub fn staleness(
        &self,
        at: Timestamp,
        now: Instant,
        time_of: impl Fn(Timestamp) -> i64,
    ) -> Option<Duration> {
        let below = self.known.partition_point(|(_, drawn)| *drawn <= at);
        if let Some((asked, _)) = below.checked_sub(1).and_then(|last| self.known.get(last)) {
            return Some(now.saturating_duration_since(*asked));
        }
        let (asked, drawn) = self.known.front()?;
        // Timestamps that lead advance more slowly than the time, and a clock may have been set back.
        let before = (time_of(*drawn) - time_of(at)).max(drawn.micros() - at.micros()).max(0);
        Some(now.saturating_duration_since(*asked) + Duration::from_micros(before.cast_unsigned()))
    }

    /// A timestamp whose snapshot has everything that was acknowledged longer than `staleness` ago; `None`:
    /// the oracle must be asked.
    pub fn within(&self, staleness: Duration, now: Instant) -> Option<Timestamp> {
        let young = |asked: &Instant| now.saturating_duration_since(*asked) <= staleness;
        let first = self.known.partition_point(|(asked, _)| !young(asked));
        self.known.get(first).map(|(_, drawn)| *drawn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_as_old_as_the_last_draw_below_it() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let ms = Duration::from_millis;
        let mut draws = Draws::default();
        assert_eq!(draws.within(ms(1000), start), None);
        assert_eq!(
            draws.staleness(Timestamp(150), start, Timestamp::micros),
            None,
            "after a restart"
        );
        assert!(draws.seek() && !draws.seek());
        draws.note(at(0), Timestamp(100));
        draws.note(at(200), Timestamp(200));
        draws.note(at(100), Timestamp(300)); // An answer that was overtaken.
        assert_eq!(draws.staleness(Timestamp(150), at(500), Timestamp::micros), Some(ms(500)));
        assert_eq!(draws.staleness(Timestamp(200), at(500), Timestamp::micros), Some(ms(300)));
        assert_eq!(draws.staleness(Timestamp(999), at(500), Timestamp::micros), Some(ms(300)));
        assert_eq!(draws.within(ms(300), at(500)), Some(Timestamp(200)));
        assert_eq!(draws.within(ms(301), at(500)), Some(Timestamp(200)));
        assert_eq!(draws.within(ms(500), at(500)), Some(Timestamp(100)));
        assert_eq!(draws.within(ms(299), at(500)), None);
        // Older than all that is remembered: the oracle's clock tells the rest.
        let old = Timestamp::new(1_000, 0);
        let mut draws = Draws::default();
        draws.note(at(0), Timestamp::new(1_700, 0));
        assert_eq!(draws.staleness(old, at(10), Timestamp::micros), Some(ms(710)));
        assert_eq!(draws.staleness(old, at(10), |at| 2 * at.micros()), Some(ms(1410)));
    }
}
