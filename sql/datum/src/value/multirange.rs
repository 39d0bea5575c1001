//! Multiranges: sets of values, as ranges that ascend and neither overlap nor touch.
//!
//! <https://www.postgresql.org/docs/18/rangetypes.html>

use crate::{Cut, Range, RangeType};

/// The derived order is PostgreSQL's: range by range.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Multirange {
    ty: RangeType,
    /// None is empty.
    ranges: Vec<Range>,
}

impl Multirange {
    /// The union of `ranges`.
    pub fn new(ty: RangeType, mut ranges: Vec<Range>) -> Self {
        ranges.retain(|range| range.cuts.is_some());
        metering::reserve(size_of_val(ranges.as_slice()));
        ranges.sort_by(|a, b| {
            metering::step();
            a.cmp(b)
        });
        ranges.dedup_by(|next, last| match (&mut next.cuts, &mut last.cuts) {
            (Some(next), Some(last)) if next.0 <= last.1 => {
                if last.1 < next.1 {
                    std::mem::swap(&mut last.1, &mut next.1);
                }
                true
            }
            _ => false,
        });
        Self { ty, ranges }
    }

    pub fn ty(&self) -> &RangeType {
        &self.ty
    }

    pub fn ranges(&self) -> &[Range] {
        &self.ranges
    }
}

/// A range or a multirange, for the operators that take either.
#[derive(Clone, Copy)]
pub struct RangeSet<'a>(&'a [Range]);

impl<'a> RangeSet<'a> {
    /// `None` for any other value.
    pub fn of(value: &'a crate::Datum) -> Option<Self> {
        match value {
            crate::Datum::Range(range) if range.cuts.is_none() => Some(Self(&[])),
            crate::Datum::Range(range) => Some(Self(std::slice::from_ref(range))),
            crate::Datum::Multirange(set) => Some(Self(&set.ranges)),
            _ => None,
        }
    }

    /// The lowest and the highest bound. `None` if it is empty.
    pub fn hull(self) -> Option<(&'a Cut, &'a Cut)> {
        Some((self.0.first()?.cuts()?.0, self.0.last()?.cuts()?.1))
    }

    pub fn parts(self) -> impl Iterator<Item = (&'a Cut, &'a Cut)> {
        self.0.iter().filter_map(Range::cuts)
    }

    /// The parts that end above `cut`.
    pub fn above(self, cut: &Cut) -> Self {
        let first = self.0.partition_point(|own| own.cuts().is_some_and(|own| own.1 <= cut));
        Self(&self.0[first..])
    }

    pub fn covers(self, (lower, upper): (&Cut, &Cut)) -> bool {
        self.above(lower).parts().next().is_some_and(|own| own.0 <= lower && upper <= own.1)
    }

    /// Whether it is not empty, and within the union of `others`.
    pub fn is_covered_by<'o>(self, others: impl Iterator<Item = RangeSet<'o>>) -> bool {
        let Some(first) = self.0.first() else { return false };
        let union =
            Multirange::new(first.ty().clone(), others.flat_map(|own| own.0).cloned().collect());
        self.parts().all(|part| RangeSet(&union.ranges).covers(part))
    }

    pub fn overlaps(self, other: Self) -> bool {
        let meets = |(lower, upper): (&Cut, &Cut)| {
            self.above(lower).parts().next().is_some_and(|own| own.0 < upper)
        };
        other.parts().any(meets)
    }

    pub fn is_adjacent_to(self, other: Self) -> bool {
        self.hull().zip(other.hull()).is_some_and(|(a, b)| a.1 == b.0 || b.1 == a.0)
    }
}
