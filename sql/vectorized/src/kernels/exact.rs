//! Kernels for integers, numerics and times, all of which are held as 64-bit integers.

use super::bits::passing_pairs;
use super::value::Truth;
use crate::arrays::decimals;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, PrimitiveArray};
use arrow::buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};
use arrow::datatypes::{ArrowPrimitiveType, DataType, Int16Type, Int32Type, Int64Type};
use datum::{Datum, SqlType};
use expr::Comparison;
use std::sync::Arc;

/// Each number is `value × 10^-scale`. Only numerics have a scale. The values of NULLs mean nothing.
#[derive(Clone)]
pub struct Exact {
    pub values: ScalarBuffer<i64>,
    pub scale: u8,
    pub nulls: Option<NullBuffer>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    /// Of exact numbers, these two are only for integers.
    Divide,
    Remainder,
}

impl Exact {
    /// `None` for other types, and for numerics that are not [uniform](decimals::uniform).
    pub fn of(array: &dyn Array) -> Option<Self> {
        fn widened<T: Copy + Into<i64>>(values: &[T]) -> ScalarBuffer<i64> {
            Vec::from_iter(values.iter().copied().map(T::into)).into()
        }
        let (values, scale) = match array.data_type() {
            DataType::Int16 => (widened(array.as_primitive::<Int16Type>().values()), 0),
            DataType::Int32 => (widened(array.as_primitive::<Int32Type>().values()), 0),
            DataType::Int64 => (array.as_primitive::<Int64Type>().values().clone(), 0),
            DataType::BinaryView => {
                let (mantissas, scale) = decimals::uniform(array.as_binary_view())?;
                (mantissas.into(), scale)
            }
            _ => return None,
        };
        let nulls = array.nulls().filter(|nulls| nulls.null_count() > 0).cloned();
        Some(Self { values, scale, nulls })
    }

    pub(super) fn repeated(value: &Datum, rows: usize) -> Option<Self> {
        let (number, scale) = match value {
            Datum::Null => (0, 0),
            Datum::Int2(number) => (i64::from(*number), 0),
            Datum::Int4(number) | Datum::Date(number) => (i64::from(*number), 0),
            Datum::Int8(number)
            | Datum::Time(number)
            | Datum::Timestamp(number)
            | Datum::Timestamptz(number) => (*number, 0),
            Datum::Numeric(number) => {
                let (mantissa, scale) = number.to_i128_parts()?;
                (mantissa.try_into().ok()?, checked_scale(scale)?)
            }
            _ => return None,
        };
        let nulls = value.is_null().then(|| NullBuffer::new_null(rows));
        Some(Self { values: vec![number; rows].into(), scale, nulls })
    }

    /// The values must be within the range of `ty`.
    pub(super) fn into_array(self, ty: &SqlType) -> Option<ArrayRef> {
        fn narrowed<T: ArrowPrimitiveType>(own: Exact, cut: impl Fn(i64) -> T::Native) -> ArrayRef {
            let values = Vec::from_iter(own.values.iter().copied().map(cut));
            Arc::new(PrimitiveArray::<T>::new(values.into(), own.nulls))
        }
        Some(match ty {
            SqlType::Int2 => narrowed::<Int16Type>(self, |value| value as i16),
            SqlType::Int4 | SqlType::Date => narrowed::<Int32Type>(self, |value| value as i32),
            SqlType::Int8 | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz => {
                Arc::new(Int64Array::new(self.values, self.nulls))
            }
            SqlType::Numeric => {
                decimals::array(self.values.iter().map(|value| (*value, self.scale)), self.nulls)
            }
            _ => return None,
        })
    }

    /// `None` if a value is beyond the range of `ty`.
    pub(super) fn within(self, ty: &SqlType) -> Option<Self> {
        let bits = match ty {
            SqlType::Int2 => i16::BITS,
            SqlType::Int4 => i32::BITS,
            _ => return Some(self),
        };
        let excess = |value: &i64| value.wrapping_add(1 << (bits - 1)) >> bits;
        (self.values.iter().fold(0, |all, value| all | excess(value)) == 0).then_some(self)
    }

    /// Each value times `factor`, at the same scale.
    pub(super) fn times(&self, factor: i64) -> Option<Self> {
        let values = checked(self.values.iter().map(|value| value.overflowing_mul(factor)))?;
        Some(Self { values, scale: self.scale, nulls: self.nulls.clone() })
    }

    /// The same numbers at a scale that is not smaller.
    fn at_scale(self, scale: u8) -> Option<Self> {
        match scale - self.scale {
            0 => Some(self),
            digits => Some(Self { scale, ..self.times(10i64.checked_pow(digits.into())?)? }),
        }
    }

    fn aligned(self, other: Self) -> Option<(Self, Self)> {
        let scale = self.scale.max(other.scale);
        self.at_scale(scale).zip(other.at_scale(scale))
    }

    /// Only the rows of `active` count when it looks for a division by zero.
    pub(super) fn combined(
        self,
        op: Arithmetic,
        other: Self,
        active: &BooleanBuffer,
    ) -> Option<Self> {
        let nulls = NullBuffer::union(self.nulls.as_ref(), other.nulls.as_ref());
        let (a, b) = if op == Arithmetic::Multiply { (self, other) } else { self.aligned(other)? };
        let pairs = a.values.iter().copied().zip(b.values.iter().copied());
        let mut scale = a.scale;
        if matches!(op, Arithmetic::Divide | Arithmetic::Remainder) && b.values.contains(&0) {
            let counts = |row: &usize| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row));
            if active.set_indices().filter(counts).any(|row| b.values[row] == 0) {
                return None;
            }
        }
        let divisor = |value: i64| if value == 0 { 1 } else { value };
        let values = match op {
            Arithmetic::Add => checked(pairs.map(|(a, b)| a.overflowing_add(b))),
            Arithmetic::Subtract => checked(pairs.map(|(a, b)| a.overflowing_sub(b))),
            Arithmetic::Multiply => {
                scale = checked_scale(u32::from(a.scale) + u32::from(b.scale))?;
                checked(pairs.map(|(a, b)| a.overflowing_mul(b)))
            }
            Arithmetic::Divide => checked(pairs.map(|(a, b)| a.overflowing_div(divisor(b)))),
            Arithmetic::Remainder => checked(pairs.map(|(a, b)| a.overflowing_rem(divisor(b)))),
        };
        Some(Self { values: values?, scale, nulls })
    }

    pub(super) fn compared(self, op: Comparison, other: Self) -> Option<Truth> {
        let (a, b) = self.aligned(other)?;
        let nulls = NullBuffer::union(a.nulls.as_ref(), b.nulls.as_ref());
        Some(Truth::new(&Self::compare(&a.values, op, &b.values), nulls.as_ref()))
    }

    /// The rows where `a <op> b`.
    pub fn compare(a: &[i64], op: Comparison, b: &[i64]) -> BooleanBuffer {
        match op {
            Comparison::Eq => passing_pairs(a, b, |a, b| a == b),
            Comparison::Lt => passing_pairs(a, b, |a, b| a < b),
            Comparison::Gt => Self::compare(b, Comparison::Lt, a),
            Comparison::Ne => !&Self::compare(a, Comparison::Eq, b),
            Comparison::Ge => !&Self::compare(a, Comparison::Lt, b),
            Comparison::Le => !&Self::compare(b, Comparison::Lt, a),
        }
    }
}

fn checked_scale(scale: u32) -> Option<u8> {
    u8::try_from(scale).ok().filter(|scale| *scale <= decimals::SCALE_MAX)
}

/// The results, unless one has overflowed.
#[inline]
fn checked(results: impl ExactSizeIterator<Item = (i64, bool)>) -> Option<ScalarBuffer<i64>> {
    let (mut values, mut has_overflowed) = (vec![0; results.len()], false);
    for (value, (result, overflows)) in values.iter_mut().zip(results) {
        *value = result;
        has_overflowed |= overflows;
    }
    (!has_overflowed).then(|| values.into())
}
