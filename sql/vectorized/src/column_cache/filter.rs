//! The same tests on a segment of the column cache, a column at a time.

use super::{Accepts, Order, StoredFilter, Test};
use crate::columns::{Column, Integers};
use crate::vector::Exact;
use crate::vector::bits::{is_sparse, narrowed};
use arrow::buffer::BooleanBuffer;
use datum::Numeric;
use datum::codec::{read_int, read_numeric};
use expr::Comparison;
use std::cmp::Ordering;

/// Each item of a list up to this length is found by a pass of its own.
const LIST_PASSES_MAX: usize = 16;

/// Finds a column by its slot.
type Columns<'c> = dyn Fn(usize) -> Option<&'c Column> + 'c;

impl StoredFilter {
    /// Those of `among` that pass. `None` if a value is damaged, or a column's encoding does not allow a test.
    pub fn matching(&self, columns: &Columns<'_>, among: BooleanBuffer) -> Option<BooleanBuffer> {
        all_matching(&self.tests, columns, among)
    }
}

fn all_matching(
    tests: &[Test],
    columns: &Columns<'_>,
    among: BooleanBuffer,
) -> Option<BooleanBuffer> {
    tests.iter().try_fold(among, |among, test| match among.count_set_bits() {
        0 => Some(among),
        _ => test.matching(columns, &among),
    })
}

impl Test {
    fn matching(&self, columns: &Columns<'_>, among: &BooleanBuffer) -> Option<BooleanBuffer> {
        match self {
            Self::All(tests) => all_matching(tests, columns, among.clone()),
            Self::Any(tests) => {
                let none = BooleanBuffer::new_unset(among.len());
                tests.iter().try_fold(none, |found, test| {
                    Some(&found | &test.matching(columns, &(among & &!&found))?)
                })
            }
            Self::Null { slot, negated: true } => Some(among & &columns(*slot)?.present()),
            Self::Null { slot, negated: false } => Some(among & &!&columns(*slot)?.present()),
            Self::Columns { slots: [a, b], order, accepts } => {
                let (a, b) = (columns(*a)?, columns(*b)?);
                let among = &(among & &a.present()) & &b.present();
                match a.integers().zip(b.integers()).filter(|(a, b)| a.scale == b.scale) {
                    Some((a, b)) if is_sparse(&among) => {
                        narrowed(&among, |row| Some(accepts.has(a.get(row).cmp(&b.get(row)))))
                    }
                    Some((a, b)) => {
                        let [a, b] = [a, b].map(|own| own.gather(None, |value| value));
                        Some(&among & &Exact::compare(&a, accepts.comparison()?, &b))
                    }
                    None if *order == Order::Numeric => narrowed(&among, |row| {
                        Some(accepts.has(a.numeric(row)?.cmp(&b.numeric(row)?)))
                    }),
                    None => narrowed(&among, |row| {
                        Some(accepts.has(order.compare(a.payload(row)?, b.payload(row)?)?))
                    }),
                }
            }
            Self::Between { slot, .. }
            | Self::Compare { slot, .. }
            | Self::In { slot, .. }
            | Self::Like { slot, .. } => {
                let column = columns(*slot)?;
                let among = among & &column.present();
                match column.integers() {
                    Some(integers) => Some(&among & &self.matching_integers(integers)?),
                    None => column.matching_payloads(&among, |own| self.holds_for(own)),
                }
            }
        }
    }

    fn matching_integers(&self, integers: &Integers) -> Option<BooleanBuffer> {
        match self {
            Self::Between { low, high, .. } => Some(integers.between(*low, *high)),
            Self::Compare { order, accepts, payload, .. } => {
                let other = order.number(payload)?;
                let ends = [Ordering::Less, Ordering::Equal]
                    .map(|order| first_beyond(integers, &other, order));
                let starts =
                    [i128::from(integers.min), ends[0], ends[1], i128::from(integers.max) + 1];
                let accepted = (0..3).filter(|at| accepts.0[*at] && starts[*at] < starts[at + 1]);
                let ranges = accepted
                    .map(|at| integers.between(starts[at] as i64, (starts[at + 1] - 1) as i64));
                Some(ranges.reduce(|a, b| &a | &b).unwrap_or_else(|| integers.between(1, 0)))
            }
            Self::In { order, payloads, negated, .. } => {
                let mut list = Vec::new();
                for item in payloads {
                    let item = order.number(item)?;
                    let first = first_beyond(integers, &item, Ordering::Less);
                    let is_item = first <= integers.max.into()
                        && Numeric::new(first, integers.scale.into()) == item;
                    list.extend(is_item.then_some(first as i64));
                }
                let found = match list.len() <= LIST_PASSES_MAX {
                    true => list.iter().fold(integers.between(1, 0), |all, own| {
                        &all | &integers.between(*own, *own)
                    }),
                    false => integers.matching(|own| list.binary_search(&own).is_ok()),
                };
                Some(if *negated { !&found } else { found })
            }
            _ => None,
        }
    }
}

/// The least of the column's possible values that compares with `other` as more than `order`. Beyond its maximum if none does.
fn first_beyond(integers: &Integers, other: &Numeric, order: Ordering) -> i128 {
    let (mut low, mut high) = (i128::from(integers.min), i128::from(integers.max) + 1);
    if let Some((mantissa, _)) =
        other.to_i128_parts().filter(|(_, scale)| *scale == u32::from(integers.scale))
    {
        return mantissa.saturating_add((order == Ordering::Equal).into()).clamp(low, high);
    }
    while low < high {
        let middle = (low + high) >> 1;
        match Numeric::new(middle, integers.scale.into()).cmp(other) > order {
            true => high = middle,
            false => low = middle + 1,
        }
    }
    low
}

impl Order {
    fn number(self, payload: &[u8]) -> Option<Numeric> {
        match self {
            Self::Integer => read_int(payload).map(Numeric::from),
            Self::Numeric => read_numeric(payload),
            Self::Bytes | Self::Padded => None,
        }
    }
}

impl Accepts {
    fn comparison(self) -> Option<Comparison> {
        use Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
        [Eq, Ne, Lt, Le, Gt, Ge].into_iter().find(|op| Self::of(*op).0 == self.0)
    }
}
