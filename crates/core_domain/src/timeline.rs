//! The timeline: which timestamp the oracle had reached at which cluster time.
//!
//! Normally a timestamp is the cluster time at which it was allocated. But timestamps never fall, so they lead when the clock
//! is set back, or when the oracle has to skip ahead. The oracle then records an [`Anchor`] and runs at half speed until the
//! clock has caught up. It also records one when the clock jumps forward.
//!
//! ```text
//! timestamp │              ╱
//!           │        ___--╱  the lead is used up
//!           │ anchor●    ╱
//!           │       ┊
//!           │      ╱
//!           └──────────────── cluster time
//! ```
//!
//! The anchors divide history into segments. Times are microseconds since 1970, unless a name says otherwise.

use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How far a clock may be off before that is reported, and how exactly a time that a user names is honored.
pub const CLOCK_OFFSET_MAX: Duration = Duration::from_millis(500);
/// Times before a timeline are refused if the timestamps were further off than this when it began.
const INITIAL_ERROR_MAX: Duration = Duration::from_secs(10);
/// The oldest anchors are dropped beyond this number.
const ANCHORS_MAX: usize = 256;

/// The start of a segment. Whole milliseconds keep the times of backups printable without loss. The default never leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anchor {
    time_ms: i64,
    /// The physical part of the timestamps at that time. Never below `time_ms`.
    timestamp_ms: i64,
    /// The time up to which the segment before lasted. It differs from `time_ms` if the clock has jumped.
    previous_until_ms: i64,
}

/// The anchors of a cluster, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// How far the timestamps were from the time when the first anchor was made.
    initial_error_ms: u64,
    anchors: Vec<Anchor>,
}

/// What a time means. Its snapshot has everything that was committed until then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The timeline covers the time.
    Exact(Timestamp),
    /// The time lies before the timeline. This is right if the timestamps followed the clock then.
    Assumed(Timestamp),
    /// The time lies before the timeline, and the timestamps are known not to have followed the clock.
    Unknown { assumed: Timestamp },
    /// The clock was set back, and has shown this time more than once.
    Repeated { first: Timestamp, last: Timestamp },
}

impl Anchor {
    /// A segment that begins at `time` and has no timestamp below `lowest`.
    pub fn new(time: i64, lowest: Timestamp, previous_until: i64) -> Self {
        let time_ms = time / 1000;
        let is_ahead = lowest > Timestamp::from_micros(time);
        let timestamp_ms = if is_ahead { lowest.physical_ms().cast_signed() + 1 } else { time_ms };
        Self { time_ms, timestamp_ms, previous_until_ms: previous_until / 1000 }
    }

    pub fn timestamp_at(self, time: i64) -> Timestamp {
        let slowed = self.timestamp_ms * 1000 + time.saturating_sub(self.start()) / 2;
        Timestamp::from_micros(time.max(slowed))
    }

    pub fn time_of(self, at: Timestamp) -> i64 {
        at.micros().min(self.start() + 2 * (at.micros() - self.timestamp_ms * 1000))
    }

    /// How far the timestamps were ahead of the clock at the start.
    pub fn lead(self) -> Duration {
        Duration::from_millis(self.timestamp_ms.abs_diff(self.time_ms))
    }

    fn start(self) -> i64 {
        self.time_ms * 1000
    }

    fn first_timestamp(self) -> Timestamp {
        Timestamp::from_micros(self.timestamp_ms * 1000)
    }
}

impl Timeline {
    /// Of timestamps that have always followed the clock.
    pub fn in_step() -> Self {
        Self { initial_error_ms: 0, anchors: vec![Anchor::default()] }
    }

    /// All that is known without a recorded timeline: `drawn` was allocated between the times `asked` and `answered`.
    pub fn observed(drawn: Timestamp, asked: i64, answered: i64) -> Self {
        let error = (drawn.micros() - answered).max(asked - drawn.micros()).max(0);
        let anchors = vec![Anchor::new(answered, drawn, answered)];
        Self { initial_error_ms: error.cast_unsigned() / 1000, anchors }
    }

    /// The anchor of the present segment. `None` if nothing is recorded.
    pub fn last(&self) -> Option<Anchor> {
        self.anchors.last().copied()
    }

    /// Of two copies of a cluster's timeline, the newer has the greater version.
    pub fn version(&self) -> (i64, usize) {
        (self.last().map_or(0, |last| last.timestamp_ms), self.anchors.len())
    }

    pub fn initial_error(&self) -> Duration {
        Duration::from_millis(self.initial_error_ms)
    }

    pub fn push(&mut self, anchor: Anchor) {
        let lost = match self.anchors.len() {
            0 => anchor,
            ANCHORS_MAX.. => self.anchors.remove(0),
            _ => Anchor::default(),
        };
        let lead_ms = lost.timestamp_ms.abs_diff(lost.time_ms);
        self.initial_error_ms = self.initial_error_ms.max(lead_ms);
        self.anchors.push(anchor);
    }

    /// The time at which the oracle reached `at`.
    pub fn time_of(&self, at: Timestamp) -> i64 {
        self.segment_of(at).map_or_else(|| at.micros(), |index| self.anchors[index].time_of(at))
    }

    /// What `time` means, while the clock shows `present`. A time in the future gives a timestamp in the future.
    pub fn moment(&self, time: i64, present: i64) -> Moment {
        let next = |index: usize| self.anchors.get(index + 1);
        let until = |index| next(index).map_or(present, |next| next.previous_until_ms * 1000);
        let timestamp = |index| self.timestamp_in(index, time);
        let begun = (0..self.anchors.len()).filter(|index| self.anchors[*index].start() <= time);
        let mut covering = begun.clone().filter(|index| time < until(*index));
        match (covering.next(), covering.next_back()) {
            (Some(first), Some(last)) => {
                Moment::Repeated { first: timestamp(first), last: timestamp(last) }
            }
            // Without a covering segment, the clock has skipped the time or not reached it yet.
            (only, _) => match only.or_else(|| begun.max()) {
                Some(index) => Moment::Exact(timestamp(index)),
                None => self.before_start(time),
            },
        }
    }

    /// The moment `micros` before `present`. It is counted across a clock that was set back, and so is never repeated.
    pub fn moment_ago(&self, micros: i64, present: i64) -> Moment {
        let mut time = present.saturating_sub(micros);
        for (index, anchor) in self.anchors.iter().enumerate().rev() {
            if anchor.start() <= time {
                return Moment::Exact(self.timestamp_in(index, time));
            }
            if index > 0 {
                time += (anchor.previous_until_ms - anchor.time_ms).max(0) * 1000;
            }
        }
        self.before_start(time)
    }

    /// A timestamp that is at least `age` older than `now`. Time that the clock has skipped does not count, so that no wrong
    /// clock cuts a retention short. Neither does time in which the oracle was down: the two cannot be told apart.
    pub fn rewind(&self, now: Timestamp, age: Duration) -> Timestamp {
        if age.is_zero() {
            return now;
        }
        let mut left = i64::try_from(age.as_micros()).unwrap_or(i64::MAX);
        let (mut end, mut newest) = (self.time_of(now), now);
        let passed = self.segment_of(now).map_or(0, |index| index + 1);
        for anchor in self.anchors[..passed].iter().rev() {
            let length = (end - anchor.start()).max(0);
            if left <= length {
                return anchor.timestamp_at(end - left).min(newest);
            }
            left -= length;
            (end, newest) = (anchor.previous_until_ms * 1000, anchor.first_timestamp());
        }
        let end = self.anchors.first().map_or(end, |first| end.min(first.start()));
        Timestamp::from_micros(end.saturating_sub(left)).min(newest)
    }

    fn timestamp_in(&self, segment: usize, time: i64) -> Timestamp {
        let end =
            self.anchors.get(segment + 1).map_or(Timestamp::MAX, |next| next.first_timestamp());
        self.anchors[segment].timestamp_at(time).min(end)
    }

    fn before_start(&self, time: i64) -> Moment {
        let assumed = Timestamp::from_micros(time);
        match self.initial_error() > INITIAL_ERROR_MAX {
            true => Moment::Unknown { assumed },
            false => Moment::Assumed(assumed),
        }
    }

    fn segment_of(&self, at: Timestamp) -> Option<usize> {
        self.anchors.iter().rposition(|anchor| anchor.first_timestamp() <= at)
    }
}
