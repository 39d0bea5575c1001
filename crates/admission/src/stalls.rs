//! The recent periods in which the runtime stood still. The node could hear nothing then, so they do not count as the silence of
//! other nodes.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

/// A shorter delay is no stall.
pub(crate) const STALL_MIN: Duration = Duration::from_millis(100);
const KEPT_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct Stalls(VecDeque<Range<Instant>>);

impl Stalls {
    pub fn record(&mut self, stall: Range<Instant>) {
        if self.0.len() == KEPT_MAX {
            self.0.pop_front();
        }
        self.0.push_back(stall);
    }

    /// Their total length after `since`. `ongoing` is a stall that may not be recorded yet.
    pub fn total_since(&self, since: Instant, ongoing: Option<Range<Instant>>) -> Duration {
        let ongoing = ongoing.filter(|new| self.0.back().is_none_or(|last| last.end <= new.start));
        let recent = self.0.iter().rev().take_while(|stall| stall.end > since);
        let length = |stall: &Range<Instant>| stall.end.duration_since(stall.start.max(since));
        recent.chain(&ongoing).map(length).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stall_counts_once_and_only_after_the_given_time() {
        let zero = Instant::now();
        let at = |seconds| zero + Duration::from_secs(seconds);
        let mut stalls = Stalls::default();
        stalls.record(at(1)..at(3));
        stalls.record(at(5)..at(6));
        let total = |since, ongoing| stalls.total_since(at(since), ongoing).as_secs();
        assert_eq!([total(0, None), total(2, None), total(6, None)], [3, 2, 0]);
        assert_eq!([total(4, Some(at(7)..at(9))), total(4, Some(at(5)..at(6)))], [3, 1]);
    }
}
