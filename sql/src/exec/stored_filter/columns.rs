//! The same tests on a segment of the column cache, a column at a time.

use super::{Order, StoredFilter, Test};
use crate::exec::columns::{Column, narrowed};
use datafusion::arrow::buffer::BooleanBuffer;
use datum::codec::read_int;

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
                match a.integers().zip(b.integers()) {
                    Some((a, b)) => {
                        narrowed(&among, |row| Some(accepts.has(a.get(row).cmp(&b.get(row)))))
                    }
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
                    Some(_) => Some(&among & &self.matching_integers(column)?),
                    None => column.matching_payloads(&among, |own| self.holds_for(own)),
                }
            }
        }
    }

    fn matching_integers(&self, column: &Column) -> Option<BooleanBuffer> {
        let integers = column.integers()?;
        match self {
            Self::Between { low, high, .. } => Some(integers.between(*low, *high)),
            Self::Compare { order: Order::Integer, accepts, payload, .. } => {
                let other = read_int(payload)?;
                Some(integers.matching(|own| accepts.has(own.cmp(&other))))
            }
            Self::In { order: Order::Integer, payloads, negated, .. } => {
                let list: Vec<i64> =
                    payloads.iter().map(|own| read_int(own)).collect::<Option<_>>()?;
                Some(integers.matching(|own| list.binary_search(&own).is_ok() != *negated))
            }
            _ => None,
        }
    }
}
