//! The spans that the replicas on one node hold, by range and in the order of their keys.

use core_domain::{Key, RangeId, Span};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

/// A search by key takes logarithmic time, because every request makes one.
#[derive(Default)]
pub struct SpanMap {
    by_range: BTreeMap<RangeId, Span>,
    /// Spans that are not empty and do not overlap each other.
    by_start: BTreeMap<Key, RangeId>,
    /// Those that overlapped one of them when they were inserted, as that of a damaged replica may.
    overlapping: BTreeSet<RangeId>,
}

impl SpanMap {
    pub fn get(&self, range: RangeId) -> Option<&Span> {
        self.by_range.get(&range)
    }

    /// In the order of their ranges.
    pub fn iter(&self) -> impl Iterator<Item = (&RangeId, &Span)> {
        self.by_range.iter()
    }

    pub fn insert(&mut self, range: RangeId, span: Span) {
        self.remove(range);
        if !span.is_empty() {
            if self.ordered_over(&span).next().is_none() {
                self.by_start.insert(span.start.clone(), range);
            } else {
                self.overlapping.insert(range);
            }
        }
        self.by_range.insert(range, span);
    }

    pub fn remove(&mut self, range: RangeId) {
        let Some(span) = self.by_range.remove(&range) else { return };
        if !self.overlapping.remove(&range) && !span.is_empty() {
            self.by_start.remove(&span.start);
        }
    }

    /// The range that has `key`; of several, the oldest.
    pub fn at(&self, key: &Key) -> Option<RangeId> {
        let nearest = self.by_start.range::<Key, _>(..=key).next_back();
        self.oldest(nearest.map(|(_, range)| range), |span| span.contains(key))
    }

    /// The same for the keys just below `end`.
    pub fn before(&self, end: &Key) -> Option<RangeId> {
        let nearest = match end.is_empty() {
            true => self.by_start.last_key_value(),
            false => self.by_start.range::<Key, _>(..end).next_back(),
        };
        self.oldest(nearest.map(|(_, range)| range), |span| span.contains_before(end))
    }

    /// The spans that have keys in common with `span`.
    pub fn over<'m>(&'m self, span: &'m Span) -> impl Iterator<Item = (RangeId, &'m Span)> {
        let others = self.overlapping.iter().map(|range| (*range, &self.by_range[range]));
        self.ordered_over(span).chain(others.filter(|(_, held)| held.overlaps(span)))
    }

    fn ordered_over<'m>(&'m self, span: &'m Span) -> impl Iterator<Item = (RangeId, &'m Span)> {
        let first = self.by_start.range::<Key, _>((Unbounded, Included(&span.start))).next_back();
        let later = self.by_start.range::<Key, _>((Excluded(&span.start), Unbounded));
        let later = later.take_while(|(start, _)| span.end.is_empty() || **start < span.end);
        let near = first.into_iter().chain(later).map(|(_, range)| (*range, &self.by_range[range]));
        near.filter(|(_, held)| held.overlaps(span))
    }

    fn oldest(&self, nearest: Option<&RangeId>, test: impl Fn(&Span) -> bool) -> Option<RangeId> {
        let candidates = nearest.into_iter().chain(&self.overlapping);
        candidates.filter(|range| test(&self.by_range[range])).min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u8) -> Key {
        if number == 0 { Key::MIN } else { Key::from(vec![number]) }
    }

    #[test]
    fn searches_agree_with_a_scan_of_all_spans() {
        let mut map = SpanMap::default();
        for step in 0..5000_u64 {
            let [.., range, start, length, kind] =
                step.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
            let (range, start) = (RangeId((range % 8).into()), start % 20);
            let span = Span::new(key(start), key((start + length % 4) % 20));
            if kind % 3 == 0 {
                map.remove(range);
            } else {
                map.insert(range, span);
            }
            let all = |test: &dyn Fn(&Span) -> bool| {
                let found = map.iter().filter(|(_, span)| !span.is_empty() && test(span));
                Vec::from_iter(found.map(|(range, _)| *range))
            };
            for sought in (0..21).map(key) {
                assert_eq!(map.at(&sought), all(&|span| span.contains(&sought)).first().copied());
                let before = all(&|span| span.contains_before(&sought));
                assert_eq!(map.before(&sought), before.first().copied());
            }
            let sought = Span::new(key(start / 2), key(if start % 5 == 0 { 0 } else { start }));
            let mut over = Vec::from_iter(map.over(&sought).map(|(range, _)| range));
            over.sort_unstable();
            assert_eq!(over, all(&|span| span.overlaps(&sought)));
        }
    }
}
