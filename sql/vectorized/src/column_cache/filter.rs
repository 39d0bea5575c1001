//! The tests of a stored filter on a segment, a column at a time.

use super::column::Column;
use super::integers::Integers;
use crate::kernels::Exact;
use crate::kernels::bits::{is_sparse, narrowed};
use arrow::buffer::BooleanBuffer;
use datum::Numeric;
use datum::codec::{read_int, read_numeric};
use executor::stored_filter::{Order, Test};
use std::cmp::Ordering;

/// Each item of a list up to this length is found by a pass of its own.
const LIST_PASSES_MAX: usize = 16;

/// Finds a column by its slot.
type Columns<'c> = dyn Fn(usize) -> Option<&'c Column> + 'c;

/// Those of `among` that pass. `None` if a value is damaged, or a column's encoding does not allow a test.
pub(super) fn all_matching(
    tests: &[Test],
    columns: &Columns<'_>,
    among: BooleanBuffer,
) -> Option<BooleanBuffer> {
    tests.iter().try_fold(among, |among, test| match among.count_set_bits() {
        0 => Some(among),
        _ => matching(test, columns, &among),
    })
}

fn matching(test: &Test, columns: &Columns<'_>, among: &BooleanBuffer) -> Option<BooleanBuffer> {
    match test {
        Test::All(tests) => all_matching(tests, columns, among.clone()),
        Test::Any(tests) => {
            let none = BooleanBuffer::new_unset(among.len());
            tests.iter().try_fold(none, |found, test| {
                Some(&found | &matching(test, columns, &(among & &!&found))?)
            })
        }
        Test::Null { slot, negated: true } => Some(among & &columns(*slot)?.present()),
        Test::Null { slot, negated: false } => Some(among & &!&columns(*slot)?.present()),
        Test::Columns { slots: [a, b], order, accepts } => {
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
                None if *order == Order::Numeric => {
                    narrowed(&among, |row| Some(accepts.has(a.numeric(row)?.cmp(&b.numeric(row)?))))
                }
                None => narrowed(&among, |row| {
                    Some(accepts.has(order.compare(a.payload(row)?, b.payload(row)?)?))
                }),
            }
        }
        Test::Between { slot, .. }
        | Test::Compare { slot, .. }
        | Test::In { slot, .. }
        | Test::Like { slot, .. }
        | Test::JsonField { slot, .. } => {
            let column = columns(*slot)?;
            let among = among & &column.present();
            match column.integers() {
                Some(integers) => Some(&among & &matching_integers(test, integers)?),
                None => column.matching_payloads(&among, |own| test.holds_for(own)),
            }
        }
    }
}

fn matching_integers(test: &Test, integers: &Integers) -> Option<BooleanBuffer> {
    match test {
        Test::Between { low, high, .. } => Some(integers.between(*low, *high)),
        Test::Compare { order, accepts, payload, .. } => {
            let other = number(*order, payload)?;
            let ends = [Ordering::Less, Ordering::Equal]
                .map(|order| first_beyond(integers, &other, order));
            let starts = [i128::from(integers.min), ends[0], ends[1], i128::from(integers.max) + 1];
            let accepted = (0..3).filter(|at| accepts.0[*at] && starts[*at] < starts[at + 1]);
            let ranges =
                accepted.map(|at| integers.between(starts[at] as i64, (starts[at + 1] - 1) as i64));
            Some(ranges.reduce(|a, b| &a | &b).unwrap_or_else(|| integers.between(1, 0)))
        }
        Test::In { order, payloads, negated, .. } => {
            let mut list = Vec::new();
            for item in payloads {
                let item = number(*order, item)?;
                let first = first_beyond(integers, &item, Ordering::Less);
                let is_item = first <= integers.max.into()
                    && Numeric::new(first, integers.scale.into()) == item;
                list.extend(is_item.then_some(first as i64));
            }
            let found = match list.len() <= LIST_PASSES_MAX {
                true => list
                    .iter()
                    .fold(integers.between(1, 0), |all, own| &all | &integers.between(*own, *own)),
                false => integers.matching(|own| list.binary_search(&own).is_ok()),
            };
            Some(if *negated { !&found } else { found })
        }
        _ => None,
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

fn number(order: Order, payload: &[u8]) -> Option<Numeric> {
    match order {
        Order::Integer => read_int(payload).map(Numeric::from),
        Order::Numeric => read_numeric(payload),
        Order::Bytes | Order::Padded => None,
    }
}
