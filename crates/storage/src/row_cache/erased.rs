//! The ranges of versions that were deleted since a shard of the row cache was last swept.

use bytes::Bytes;
use std::ops::Range;

/// Ascending, and none overlaps another.
#[derive(Default)]
pub(super) struct ErasedRanges(Vec<Range<Bytes>>);

impl ErasedRanges {
    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn add(&mut self, new: &Range<Bytes>) {
        if new.is_empty() {
            return;
        }
        let first = self.0.partition_point(|range| range.end < new.start);
        let after = self.0.partition_point(|range| range.start <= new.end);
        let joined = self
            .0
            .drain(first..after)
            .fold(new.clone(), |all, range| all.start.min(range.start)..all.end.max(range.end));
        self.0.insert(first, joined);
    }

    /// Whether a version of that row may have been deleted. The keys of its versions begin with `row`.
    pub fn cover(&self, row: &[u8]) -> bool {
        let next = self.0.get(self.0.partition_point(|range| &range.end[..] <= row));
        next.is_some_and(|range| &range.start[..] <= row || range.start.starts_with(row))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_the_same_rows_in_any_order_and_overlap() {
        let bounds = ["a", "b", "b1", "c", "d", "e"];
        let range = |n: usize| Bytes::from(bounds[n / 6 % 6])..Bytes::from(bounds[n % 6]);
        for n in 0..36 * 36 * 36 {
            let added = [range(n), range(n / 36), range(n / 36 / 36)];
            let mut erased = ErasedRanges::default();
            added.iter().for_each(|range| erased.add(range));
            for row in ["a", "b", "c", "d", "e"] {
                let version = Bytes::from(format!("{row}5"));
                let first = Bytes::from(format!("{row}0"));
                let is_hit = added.iter().any(|it| it.contains(&version) || it.contains(&first));
                assert_eq!(erased.cover(row.as_bytes()), is_hit, "{row} in {added:?}");
            }
        }
    }
}
