//! `range_agg`: the union of ranges or multiranges.

use super::first;
use super::sum::unordered;
use datum::{Datum, Multirange, Range, RangeType};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{Accumulator, EvalContext, EvalResult, Result};

/// So many ranges are collected before they are first merged. From then on they are merged whenever they have doubled.
const UNMERGED_MIN: usize = 64;

pub(super) fn register(r: &mut Registry) {
    for signature in ["range_agg(anyrange) anymultirange", "range_agg(anymultirange) anymultirange"]
    {
        unordered(r.aggregate(signature, |_| Box::new(Union::default())));
    }
}

#[derive(Default)]
struct Union {
    /// `None` before the first value.
    ty: Option<RangeType>,
    ranges: Vec<Range>,
    /// How many ranges were left by the last merge.
    merged: usize,
    /// At least what `ranges` take.
    bytes: usize,
}

impl Union {
    fn add(&mut self, value: &Datum) -> Result<()> {
        let (ty, ranges) = match value {
            Datum::Range(range) => (range.ty(), std::slice::from_ref(&**range)),
            Datum::Multirange(set) => (set.ty(), set.ranges()),
            _ => return Ok(()),
        };
        self.ty.get_or_insert_with(|| ty.clone());
        self.ranges.extend_from_slice(ranges);
        self.bytes += value.size_bytes();
        if self.ranges.len() >= UNMERGED_MIN.max(2 * self.merged) {
            let all = Multirange::new(ty.clone(), std::mem::take(&mut self.ranges));
            (self.ranges, self.merged) = (all.ranges().to_vec(), all.ranges().len());
            self.bytes = Datum::from(all).size_bytes();
        }
        check_bytes(self.bytes)
    }

    fn result(&self) -> Datum {
        self.ty.clone().map(|ty| Multirange::new(ty, self.ranges.clone())).into()
    }
}

impl Accumulator for Union {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        self.add(first(args))
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        vec![self.result()]
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        self.add(first(&state))
    }

    fn finish(&self, _: &EvalContext<'_>) -> EvalResult {
        Ok(self.result())
    }

    fn size_bytes(&self) -> usize {
        64 + self.bytes
    }
}
