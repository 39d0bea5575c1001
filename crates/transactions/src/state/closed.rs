//! A replica's closed timestamp, and the updates that wait for their log entries (rule 18). `read/closed.rs` describes the
//! protocol.

use core_domain::{Generation, LogSequenceNumber, RangeId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// What a leader says: with entry `index` applied, a replica has every commit at or below `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closing {
    pub range: RangeId,
    pub generation: Generation,
    pub index: LogSequenceNumber,
    pub at: Timestamp,
}

/// Closings that wait for their entries at once: a replica that lags more learns later ones instead.
const PENDING_MAX: usize = 64;
/// A replica that keeps up lacks no more entries than this, and waits for those of no more closings.
const ENTRIES_IN_FLIGHT: u64 = 64;
const CLOSINGS_IN_FLIGHT: usize = 4;

/// What this replica serves, and will when it has applied more.
#[derive(Clone, Debug, Default)]
pub(crate) struct Closed {
    upto: Timestamp,
    /// Ascending.
    pending: VecDeque<Closing>,
    /// What was closed before this entry may be about fewer keys than the range has now.
    since: LogSequenceNumber,
}

impl Closed {
    /// With what was closed in this node's last life.
    pub fn new(recalled: Option<Closing>) -> Self {
        Self { upto: Timestamp::ZERO, pending: recalled.into_iter().collect(), ..Self::default() }
    }

    pub fn note(&mut self, closing: Closing) {
        if closing.at <= self.promised() || closing.index < self.since {
            return;
        }
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_back();
        }
        self.pending.push_back(closing);
    }

    /// What will be served without another word of the leader.
    pub fn promised(&self) -> Timestamp {
        self.pending.back().map_or(self.upto, |last| last.at.max(self.upto))
    }

    /// Whether a replica at `applied` lacks only the entries that are normally on their way to it.
    pub fn keeps_up(&self, applied: LogSequenceNumber) -> bool {
        let lacking = self.pending.back().map_or(0, |last| last.index.0.saturating_sub(applied.0));
        lacking <= ENTRIES_IN_FLIGHT && self.pending.len() <= CLOSINGS_IN_FLIGHT
    }

    /// It was closed at rest.
    pub fn raise(&mut self, upto: Timestamp) {
        self.upto = self.upto.max(upto);
    }

    /// The same, of the keys that the range had at entry `index`.
    pub fn raise_as_of(&mut self, index: LogSequenceNumber, upto: Timestamp) {
        if index >= self.since {
            self.raise(upto);
        }
    }

    /// Forgets the closings from before entry `index`, with which the range may gain keys. `upto` replaces what is served.
    pub fn reset(&mut self, index: LogSequenceNumber, upto: Option<Timestamp>) {
        self.pending.retain(|closing| closing.index >= index);
        (self.since, self.upto) = (index, upto.unwrap_or(self.upto));
    }

    /// What is served once every entry before `generation` is applied.
    pub fn upto_generation(&self, generation: Generation) -> Timestamp {
        self.before(generation).upto
    }

    pub fn upto(&mut self, applied: LogSequenceNumber) -> Timestamp {
        while let Some(next) = self.pending.pop_front_if(|next| next.index <= applied) {
            self.raise(next.at);
        }
        self.upto
    }

    /// What holds for the whole span that the range had until `generation` began. To be asked while the
    /// split is being applied: everything before it is.
    pub fn before(&self, generation: Generation) -> Self {
        let older = self.pending.iter().filter(|closing| closing.generation < generation);
        let upto = older.map(|closing| closing.at).fold(self.upto, Timestamp::max);
        Self { upto, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn closing(generation: u64, index: u64, at: u64) -> Closing {
        let (range, generation) = (RangeId(7), Generation(generation));
        Closing { range, generation, index: LogSequenceNumber(index), at: Timestamp(at) }
    }

    #[test]
    fn a_closing_counts_once_its_entry_is_applied() {
        let mut closed = Closed::default();
        for (index, at) in [(5, 100), (5, 90), (9, 200), (12, 300)] {
            closed.note(closing(1, index, at));
        }
        assert_eq!(closed.promised(), Timestamp(300));
        assert_eq!(closed.upto(LogSequenceNumber(4)), Timestamp(0));
        assert_eq!(closed.upto(LogSequenceNumber(11)), Timestamp(200));
        assert_eq!(closed.upto(LogSequenceNumber(11)), Timestamp(200));
        assert_eq!(closed.upto(LogSequenceNumber(12)), Timestamp(300));
    }

    #[test]
    fn a_replica_that_lacks_one_entry_for_long_does_not_keep_up() {
        let mut closed = Closed::default();
        for at in 1..=CLOSINGS_IN_FLIGHT as u64 + 1 {
            assert!(closed.keeps_up(LogSequenceNumber(4)));
            closed.note(closing(1, 5, at));
        }
        assert!(!closed.keeps_up(LogSequenceNumber(4)));
    }

    #[test]
    fn what_was_closed_at_rest_stays_closed() {
        let mut closed = Closed::default();
        closed.note(closing(1, 5, 100));
        closed.raise(Timestamp(500));
        assert_eq!(
            (closed.promised(), closed.upto(LogSequenceNumber(5))),
            (Timestamp(500), Timestamp(500))
        );
        closed.note(closing(1, 6, 400));
        closed.note(closing(1, 6, 600));
        assert_eq!(
            (closed.upto(LogSequenceNumber(5)), closed.upto(LogSequenceNumber(6))),
            (Timestamp(500), Timestamp(600))
        );
    }

    #[test]
    fn closings_from_before_a_merge_do_not_count_after_it() {
        let mut closed = Closed::default();
        closed.note(closing(1, 5, 300));
        closed.reset(LogSequenceNumber(6), Some(Timestamp(100)));
        closed.note(closing(1, 5, 400));
        closed.raise_as_of(LogSequenceNumber(5), Timestamp(500));
        assert_eq!(closed.upto(LogSequenceNumber(6)), Timestamp(100));
        closed.note(closing(3, 6, 200));
        assert_eq!(closed.upto(LogSequenceNumber(6)), Timestamp(200));
    }

    /// Of the left half's closings, those from before the split hold on the right, too.
    #[test]
    fn a_right_half_inherits_what_was_closed_before_the_split() {
        let mut closed = Closed::default();
        for (generation, index, at) in [(1, 5, 100), (1, 9, 200), (2, 11, 300)] {
            closed.note(closing(generation, index, at));
        }
        assert_eq!(closed.upto(LogSequenceNumber(6)), Timestamp(100));
        assert_eq!(closed.before(Generation(2)).upto(LogSequenceNumber(0)), Timestamp(200));
    }
}
