//! A column of integers, each stored as its distance from the minimum, in the narrowest width that fits.

use crate::kernels::Exact;
use crate::kernels::bits::passing;
use arrow::buffer::BooleanBuffer;

pub struct Integers {
    pub min: i64,
    pub max: i64,
    /// Of numerics, whose mantissas it holds.
    pub scale: u8,
    offsets: Offsets,
}

/// A NULL has the offset zero.
enum Offsets {
    U8(Box<[u8]>),
    U16(Box<[u16]>),
    U32(Box<[u32]>),
    U64(Box<[u64]>),
}

/// Evaluates `$body` with the offsets as a slice of their own width.
macro_rules! in_own_width {
    ($integers:expr, |$offsets:ident| $body:expr) => {
        match &$integers.offsets {
            Offsets::U8($offsets) => $body,
            Offsets::U16($offsets) => $body,
            Offsets::U32($offsets) => $body,
            Offsets::U64($offsets) => $body,
        }
    };
}

impl Integers {
    pub fn new(exact: &Exact) -> Self {
        let is_valid = |row: usize| exact.nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        let values =
            exact.values.iter().enumerate().map(|(row, own)| is_valid(row).then_some(*own));
        let min = values.clone().flatten().min().unwrap_or(0);
        let max = values.clone().flatten().max().unwrap_or(0);
        let wide = values.map(|value| value.map_or(0, |value| value.abs_diff(min)));
        let offsets = match max.abs_diff(min) {
            0..=0xff => Offsets::U8(wide.map(|offset| offset as u8).collect()),
            0x100..=0xffff => Offsets::U16(wide.map(|offset| offset as u16).collect()),
            0x1_0000..=0xffff_ffff => Offsets::U32(wide.map(|offset| offset as u32).collect()),
            _ => Offsets::U64(wide.collect()),
        };
        Self { min, max, scale: exact.scale, offsets }
    }

    #[inline]
    pub fn get(&self, row: usize) -> i64 {
        in_own_width!(self, |offsets| self.value_of(offsets[row]))
    }

    /// The values of `rows`, or of all rows.
    pub fn gather<T>(&self, rows: Option<&[u32]>, convert: impl Fn(i64) -> T) -> Vec<T> {
        in_own_width!(self, |offsets| match rows {
            None => offsets.iter().map(|offset| convert(self.value_of(*offset))).collect(),
            Some(rows) => {
                rows.iter().map(|row| convert(self.value_of(offsets[*row as usize]))).collect()
            }
        })
    }

    /// The rows from `low` to `high`, both included. The minimum and maximum often decide for all of them.
    pub fn between(&self, low: i64, high: i64) -> BooleanBuffer {
        let len = in_own_width!(self, |offsets| offsets.len());
        if low > high || high < self.min || self.max < low {
            BooleanBuffer::new_unset(len)
        } else if low <= self.min && self.max <= high {
            BooleanBuffer::new_set(len)
        } else {
            let [first, last] =
                [low.max(self.min), high.min(self.max)].map(|own| own.abs_diff(self.min));
            in_own_width!(self, |offsets| within(offsets, first, last))
        }
    }

    pub fn matching(&self, test: impl Fn(i64) -> bool) -> BooleanBuffer {
        in_own_width!(self, |offsets| passing(offsets, |offset| test(self.value_of(offset))))
    }

    pub fn bytes(&self) -> usize {
        in_own_width!(self, |offsets| size_of_val(&**offsets))
    }

    #[inline]
    fn value_of(&self, offset: impl Into<u64>) -> i64 {
        self.min.wrapping_add_unsigned(offset.into())
    }
}

/// Compares in the offsets' own width, which `first` and `last` fit.
fn within<T: Copy + Default + Ord + TryFrom<u64>>(
    offsets: &[T],
    first: u64,
    last: u64,
) -> BooleanBuffer {
    let [first, last] = [first, last].map(|own| T::try_from(own).unwrap_or_default());
    passing(offsets, |offset| (first <= offset) & (offset <= last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_ranges_are_right_at_the_edges_of_each_width() {
        let spreads = [0, 0xff, 0x100, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000, u64::MAX];
        for (spread, width) in spreads.into_iter().zip([1, 1, 2, 2, 4, 4, 8, 8]) {
            let at = |offset| i64::MIN.wrapping_add_unsigned(offset);
            let values = [at(spread), at(0), at(spread / 2)];
            let integers =
                Integers::new(&Exact { values: values.to_vec().into(), scale: 0, nulls: None });
            assert_eq!(integers.bytes(), 3 * width);
            assert_eq!(integers.gather(None, |value| value), values);
            assert_eq!(integers.gather(Some(&[2, 0]), |value| value), [values[2], values[0]]);
            let bounds = [&values[..], &[i64::MIN + 1, 0, i64::MAX]].concat();
            for (low, high) in bounds.iter().flat_map(|a| bounds.iter().map(move |b| (*a, *b))) {
                let expected = values.map(|value| low <= value && value <= high);
                assert_eq!(Vec::from_iter(&integers.between(low, high)), expected);
            }
        }
    }
}
