//! Kernels for double precision.

use super::exact::{Arithmetic, Exact};
use super::value::Truth;
use arrow::array::{Array, Float64Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use expr::Comparison;

/// An integer that orders as PostgreSQL orders the number: -0 equals 0, and NaN equals itself and is above all others.
#[inline]
pub fn ordered_bits(value: f64) -> i64 {
    let bits = if value.is_nan() { i64::MAX } else { (value + 0.0).to_bits().cast_signed() };
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

pub(super) fn compared(a: &Float64Array, op: Comparison, b: &Float64Array) -> Truth {
    let keys = |own: &Float64Array| Vec::from_iter(own.values().iter().copied().map(ordered_bits));
    let nulls = NullBuffer::union(a.nulls(), b.nulls());
    Truth::new(&Exact::compare(&keys(a), op, &keys(b)), nulls.as_ref())
}

/// `None` if a row of `active` may have overflowed, underflowed or been divided by zero.
pub(super) fn combined(
    a: &Float64Array,
    op: Arithmetic,
    b: &Float64Array,
    active: &BooleanBuffer,
) -> Option<Float64Array> {
    let (nulls, a, b) = (NullBuffer::union(a.nulls(), b.nulls()), a.values(), b.values());
    let pairs = a.iter().zip(b.iter());
    let values: Vec<f64> = match op {
        Arithmetic::Add => pairs.map(|(a, b)| a + b).collect(),
        Arithmetic::Subtract => pairs.map(|(a, b)| a - b).collect(),
        Arithmetic::Multiply => pairs.map(|(a, b)| a * b).collect(),
        Arithmetic::Divide => pairs.map(|(a, b)| a / b).collect(),
        Arithmetic::Remainder => return None,
    };
    let may_underflow = matches!(op, Arithmetic::Multiply | Arithmetic::Divide);
    let is_doubtful = |row: usize| {
        let is_lost = may_underflow && values[row] == 0.0 && a[row] != 0.0 && b[row] != 0.0;
        (is_lost || !values[row].is_finite())
            && active.value(row)
            && nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row))
    };
    (!(0..values.len()).any(is_doubtful)).then(|| Float64Array::new(values.into(), nulls))
}

/// The nearest floats. For numerics only if one division of exact floats gives them.
pub(super) fn nearest(exact: Exact) -> Option<Float64Array> {
    let is_exact = |value: &i64| value.unsigned_abs() < 1 << f64::MANTISSA_DIGITS;
    let unit = 10i64.checked_pow(exact.scale.into())? as f64;
    (exact.scale == 0 || exact.values.iter().all(is_exact)).then(|| {
        let values = Vec::from_iter(exact.values.iter().map(|value| *value as f64 / unit));
        Float64Array::new(values.into(), exact.nulls)
    })
}
