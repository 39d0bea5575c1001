//! Runs of deleted keys that scans leap over.
//!
//! Versions that older readers may still ask for stay, tombstones among them: in a table that is used
//! as a queue, every poll for the first row would step over all that was taken out lately.
//!
//! ```text
//! keys      1∅ 2∅ 3∅ 4∅ 5∅ 6∅ 7  8  9
//! scan at R ────────────────────▶7          tells of the run 1..6, newest tombstone N
//! next scan, R ≥ N   ───────leap▶7
//! a write on 1..6: the run is forgotten
//! ```
//!
//! A scan that stepped over many deleted keys makes the range be watched. From then on the keys of
//! entries are remembered for a while, when they take off and when they land; so a later scan knows
//! that nothing was written to the run between the moment its cursor was pinned and the moment it
//! tells of it.

use core_domain::{Key, PackedWrites, Span, Timestamp};
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use storage::gc::Run;
use storage::keyspace::{decode_key, span_bounds};

/// Fewer deleted keys are stepped over.
pub(crate) const DEAD_KEYS_MIN: u64 = 64;
/// Runs remembered of one range. A table may hold many queues, each with a run of its own.
const RUNS_MAX: usize = 64;
/// Written keys remembered: a scan during which more are written tells nothing.
const WRITTEN_MAX: usize = 512;

#[derive(Default)]
pub(crate) struct DeadRuns {
    watching: bool,
    /// Each with its bounds as user keys, so that no written key has to be encoded.
    runs: VecDeque<(Run, RangeInclusive<Key>)>,
    /// The last keys of those that `count` has counted.
    written: VecDeque<Key>,
    count: u64,
}

impl DeadRuns {
    /// What a reader at `at` may leap over between the ends of `spans`, which ascend or descend.
    pub fn leaps(&self, at: Timestamp, spans: &[Span]) -> Vec<Run> {
        let (false, Some(first), Some(last)) = (self.runs.is_empty(), spans.first(), spans.last())
        else {
            return Vec::new();
        };
        let (low, high) = if first.start <= last.start { (first, last) } else { (last, first) };
        let (lower, upper) = span_bounds(&Span::new(low.start.clone(), high.end.clone()));
        let is_within =
            |run: &&Run| lower <= run.end && upper.as_ref().is_none_or(|upper| run.start < *upper);
        let runs = self.runs.iter().map(|(run, _)| run);
        runs.filter(|run| run.newest <= at).filter(is_within).cloned().collect()
    }

    /// To be asked before the cursor is pinned; `None` while the range is not watched.
    pub fn moment(&self) -> Option<u64> {
        self.watching.then_some(self.count)
    }

    pub fn watch(&mut self) {
        self.watching = true;
    }

    pub fn wrote(&mut self, key: &Key) {
        if !self.watching {
            return;
        }
        if self.written.len() == WRITTEN_MAX {
            self.written.pop_front();
        }
        self.runs.retain(|(_, keys)| !keys.contains(key));
        // A long key may share its allocation with a whole message.
        self.written.push_back(key.as_slice().into());
        self.count += 1;
    }

    /// Of more keys than it remembers, it notes only the bounds.
    pub fn wrote_all(&mut self, writes: &PackedWrites) {
        let Some((first, last)) = writes.bounds().filter(|_| self.watching) else { return };
        if writes.len() <= WRITTEN_MAX {
            return writes.iter().for_each(|write| self.wrote(&write.key.into()));
        }
        let (first, last) = (Key::from(first), Key::from(last));
        self.runs.retain(|(_, keys)| *keys.end() < first || last < *keys.start());
        self.written.clear();
        self.count += 1;
    }

    /// Whether certainly nothing was written to `run` since `moment`. Who leapt asks this after
    /// reading: an intent that was decided in between is now a version that was leapt over.
    pub fn is_untouched(&self, run: &Run, moment: u64) -> bool {
        let since = usize::try_from(self.count - moment).unwrap_or(usize::MAX);
        let is_missed = |keys: RangeInclusive<Key>| {
            !self.written.iter().rev().take(since).any(|key| keys.contains(key))
        };
        since == 0 || (since <= self.written.len() && keys_of(run).is_some_and(is_missed))
    }

    /// Remembers `run`, unless something may have been written to it since `moment`.
    pub fn record(&mut self, run: Run, moment: u64) {
        let Some(keys) = keys_of(&run).filter(|_| self.is_untouched(&run, moment)) else { return };
        // What it contains at the same moment or later is of no more use.
        self.runs.retain(|(old, _)| {
            !(run.newest <= old.newest && run.start <= old.start && old.end <= run.end)
        });
        if self.runs.len() == RUNS_MAX {
            self.runs.pop_front();
        }
        self.runs.push_back((run, keys));
    }

    /// Nothing is known any more, also not to those who asked for a moment before.
    pub fn clear(&mut self) {
        *self = Self { count: self.count + 1, ..Self::default() };
    }
}

/// `None` if a bound is malformed.
fn keys_of(run: &Run) -> Option<RangeInclusive<Key>> {
    Some(decode_key(&run.start).ok()?.0..=decode_key(&run.end).ok()?.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::keyspace::encode_key;

    fn key(n: u8) -> Key {
        Key::from(vec![n])
    }

    fn run(from: u8, to: u8, newest: u64) -> Run {
        let mut run = Run::new(encode_key(&[from]), Timestamp(newest));
        run.join(&Run::new(encode_key(&[to]), Timestamp(newest)));
        run
    }

    #[test]
    fn a_long_part_ends_the_runs_between_its_bounds_and_the_scans_under_way() {
        let mut dead = DeadRuns::default();
        dead.watch();
        let moment = dead.moment().unwrap();
        for (from, to) in [(1, 2), (4, 6), (8, 9)] {
            dead.record(run(from, to, 50), moment);
        }
        let rows =
            (0..=WRITTEN_MAX as u16).map(|row| ([&[5][..], &row.to_be_bytes()].concat(), []));
        dead.wrote_all(&rows.collect::<core_domain::PackedRows>().into());
        dead.wrote(&key(20));
        assert_eq!(dead.leaps(Timestamp(50), &[Span::all()]).len(), 2);
        assert!(!dead.is_untouched(&run(4, 6, 50), moment));
    }

    #[test]
    fn a_run_is_leapt_over_until_it_is_written_to() {
        let mut dead = DeadRuns::default();
        assert_eq!(dead.moment(), None);
        dead.watch();
        let moment = dead.moment().unwrap();
        dead.wrote(&key(9));
        dead.record(run(1, 6, 50), moment);
        assert!(
            dead.leaps(Timestamp(49), &[Span::all()]).is_empty(),
            "an older reader sees what was deleted since"
        );
        assert_eq!(dead.leaps(Timestamp(50), &[Span::all()]), [run(1, 6, 50)]);
        dead.wrote(&key(7));
        assert_eq!(dead.leaps(Timestamp(60), &[Span::all()]).len(), 1);
        dead.wrote(&key(3));
        assert!(dead.leaps(Timestamp(60), &[Span::all()]).is_empty());
    }

    #[test]
    fn a_run_that_was_written_to_while_it_was_read_is_not_remembered() {
        let mut dead = DeadRuns::default();
        dead.watch();
        let moment = dead.moment().unwrap();
        dead.wrote(&key(6));
        dead.record(run(1, 6, 50), moment);
        assert!(dead.leaps(Timestamp::MAX, &[Span::all()]).is_empty());
        let moment = dead.moment().unwrap();
        for _ in 0..=WRITTEN_MAX {
            dead.wrote(&key(9));
        }
        dead.record(run(1, 6, 50), moment);
        assert!(
            dead.leaps(Timestamp::MAX, &[Span::all()]).is_empty(),
            "too much was written to know"
        );
    }

    #[test]
    fn who_leaps_learns_of_what_was_written_meanwhile() {
        let mut dead = DeadRuns::default();
        dead.watch();
        let moment = dead.moment().unwrap();
        dead.wrote(&key(9));
        assert!(dead.is_untouched(&run(1, 6, 50), moment));
        dead.wrote(&key(2));
        assert!(!dead.is_untouched(&run(1, 6, 50), moment));
        let moment = dead.moment().unwrap();
        assert!(dead.is_untouched(&run(1, 6, 50), moment));
        // A split forgets everything while scans are under way.
        dead.clear();
        assert!(!dead.is_untouched(&run(1, 6, 50), moment));
        dead.watch();
        dead.record(run(1, 6, 50), moment);
        dead.wrote(&key(9));
        dead.record(run(1, 6, 50), moment);
        assert!(dead.leaps(Timestamp::MAX, &[Span::all()]).is_empty());
    }
}
