//! A set of dots, stored as runs of consecutive counters.
//!
//! ```text
//! 3/1/1 3/1/2 3/1/3 3/1/7 4/2/1   ─▶   3/1/1 to 3, 3/1/7 to 7, 4/2/1 to 1
//! ```
//!
//! Hints are written, copied and merged in the order of their counters, so a backlog of millions is a few runs.

use crate::id::NodeId;
use crate::token::Dot;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node and one of its incarnations. Its hints are numbered from 1.
pub type Origin = (NodeId, u64);

impl Dot {
    pub fn new((node, incarnation): Origin, counter: u64) -> Self {
        Self { node, incarnation, counter }
    }

    pub fn origin(self) -> Origin {
        (self.node, self.incarnation)
    }
}

/// The first dot of each run, and its last counter. No two runs touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DotSet(BTreeMap<Dot, u64>);

impl DotSet {
    pub fn insert(&mut self, dot: Dot) {
        self.insert_run(dot, dot.counter);
    }

    /// Adds every dot that `origin` can have.
    pub fn insert_origin(&mut self, origin: Origin) {
        self.insert_run(Dot::new(origin, 1), u64::MAX);
    }

    /// Adds `dot` and the earlier dots of its origin.
    pub fn insert_through(&mut self, dot: Dot) {
        if dot.counter > 0 {
            self.insert_run(Dot { counter: 1, ..dot }, dot.counter);
        }
    }

    pub fn extend_with(&mut self, other: &Self) {
        for (first, last) in &other.0 {
            self.insert_run(*first, *last);
        }
    }

    pub fn remove(&mut self, dot: Dot) {
        self.remove_run(dot, dot.counter);
    }

    /// Removes `dot` and the earlier dots of its origin.
    pub fn remove_through(&mut self, dot: Dot) {
        self.remove_run(Dot { counter: 0, ..dot }, dot.counter);
    }

    pub fn contains(&self, dot: Dot) -> bool {
        self.last_run_until(dot).is_some_and(|(_, last)| dot.counter <= last)
    }

    /// Whether it has `dot` and all earlier dots of its origin.
    pub fn contains_through(&self, dot: Dot) -> bool {
        let run = self.last_run_until(dot);
        dot.counter == 0
            || run.is_some_and(|(first, last)| first.counter <= 1 && dot.counter <= last)
    }

    pub fn run_count(&self) -> usize {
        self.0.len()
    }

    pub fn has_origin(&self, origin: Origin) -> bool {
        self.last_run_until(Dot::new(origin, u64::MAX)).is_some()
    }

    pub fn len(&self) -> u64 {
        let lengths = self.0.iter().map(|(first, last)| (last - first.counter).saturating_add(1));
        lengths.fold(0, u64::saturating_add)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let mut rest = self.clone();
        for (first, last) in &other.0 {
            rest.remove_run(*first, *last);
        }
        rest
    }

    /// The dots that are in both sets.
    #[must_use]
    pub fn within(&self, other: &Self) -> Self {
        self.without(&self.without(other))
    }

    #[must_use]
    pub fn of_origins(mut self, mut is_wanted: impl FnMut(Origin) -> bool) -> Self {
        self.0.retain(|first, _| is_wanted(first.origin()));
        self
    }

    /// The next dot of the same origin.
    pub fn next_after(&self, dot: Dot) -> Option<Dot> {
        let next = Dot { counter: dot.counter.checked_add(1)?, ..dot };
        if self.contains(next) {
            return Some(next);
        }
        self.0.range(next..=Dot { counter: u64::MAX, ..dot }).next().map(|(first, _)| *first)
    }

    /// The first `count` dots of each origin, in ascending order.
    pub fn first_of_each(&self, count: usize) -> Vec<Dot> {
        let mut firsts: Vec<Dot> = self.0.keys().copied().collect();
        firsts.dedup_by_key(|dot| dot.origin());
        let mut dots = Vec::new();
        for first in firsts {
            dots.extend(
                std::iter::successors(Some(first), |dot| self.next_after(*dot)).take(count),
            );
        }
        dots
    }

    /// The last dot of each origin, in ascending order.
    pub fn last_of_each(&self) -> Vec<Dot> {
        let ends = self.0.iter().rev().map(|(first, last)| Dot { counter: *last, ..*first });
        let mut ends: Vec<Dot> = ends.collect();
        ends.dedup_by_key(|dot| dot.origin());
        ends.reverse();
        ends
    }

    fn insert_run(&mut self, mut first: Dot, mut last: u64) {
        while let Some((start, end)) =
            self.last_run_until(Dot { counter: last.saturating_add(1), ..first })
            && end.saturating_add(1) >= first.counter
        {
            self.0.remove(&start);
            (first, last) = (first.min(start), last.max(end));
        }
        self.0.insert(first, last);
    }

    fn remove_run(&mut self, first: Dot, last: u64) {
        while let Some((start, end)) = self.last_run_until(Dot { counter: last, ..first })
            && end >= first.counter
        {
            self.0.remove(&start);
            if end > last {
                self.0.insert(Dot { counter: last + 1, ..first }, end);
            }
            if start < first {
                self.0.insert(start, first.counter - 1);
            }
        }
    }

    /// The last run of the origin of `dot` that begins at or before it.
    fn last_run_until(&self, dot: Dot) -> Option<(Dot, u64)> {
        let mut runs = self.0.range(Dot { counter: 0, ..dot }..=dot);
        runs.next_back().map(|(first, last)| (*first, *last))
    }
}

impl FromIterator<Dot> for DotSet {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut set = Self::default();
        for dot in dots {
            set.insert(dot);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_dot_set_behaves_as_a_set_of_single_dots() {
        let mut state = 1u64;
        let mut random = |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % below
        };
        let (mut set, mut model) = (DotSet::default(), BTreeSet::<Dot>::new());
        for _ in 0..2000 {
            let dot = Dot::new((NodeId(random(2)), random(2)), 1 + random(20));
            match random(20) {
                0 => {
                    set.remove_through(dot);
                    model.retain(|own| own.origin() != dot.origin() || *own > dot);
                }
                1..=5 => {
                    set.remove(dot);
                    model.remove(&dot);
                }
                _ => {
                    set.insert(dot);
                    model.insert(dot);
                }
            }
            let all: Vec<Dot> = model.iter().copied().collect();
            assert_eq!(set.first_of_each(usize::MAX), all);
            assert_eq!(set.len(), all.len() as u64);
            let origins = all.chunk_by(|a, b| a.origin() == b.origin());
            let last: Vec<Dot> = origins.map(|dots| dots[dots.len() - 1]).collect();
            assert_eq!(set.last_of_each(), last);
            let even: DotSet = all.iter().copied().filter(|own| own.counter & 1 == 0).collect();
            let odd: DotSet = all.iter().copied().filter(|own| own.counter & 1 == 1).collect();
            assert_eq!(set.without(&even), odd);
            assert_eq!(set.within(&even), even);
        }
    }

    #[test]
    fn consecutive_dots_take_one_run() {
        let origin = (NodeId(3), 1);
        let set: DotSet = (1..=1000).rev().map(|counter| Dot::new(origin, counter)).collect();
        assert_eq!(set.0.len(), 1);
        let mut whole = DotSet::default();
        whole.insert_origin(origin);
        assert!(set.without(&whole).is_empty());
    }
}
