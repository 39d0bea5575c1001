//! Values as keys of DataFusion's sorts and hash tables, which know only Arrow's order and equality.

use crate::arrays::{ColumnBuilder, compares_natively, read};
use crate::kernels::{Exact, Payloads, ordered_bits};
use arrow::array::{Array, ArrayRef, AsArray, BinaryBuilder, Int64Array};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int64Type};
use datum::{ColumnType, Datum, SqlType};
use executor::rows::sort_key;
use executor::stored_filter::unpadded;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// Numerics with more digits may not fit 64 bits.
const MANTISSA_DIGITS_MAX: i32 = 18;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyForm {
    Itself,
    /// Of numerics that have this scale. NaN is above all.
    Mantissa(u8),
    /// Numerics without trailing zeros, which keeps only their equality.
    Trimmed,
    FloatBits,
    Unpadded,
    /// As [`sort_key`].
    Encoded,
}

impl KeyForm {
    /// A form that keeps the order. `is_stored`: the values are those of a table's column, so they obey the type's modifier.
    pub fn ordering(ty: &ColumnType, is_stored: bool) -> Self {
        match (&ty.ty, ty.numeric_precision_scale()) {
            (other, _) if compares_natively(other) => Self::Itself,
            (SqlType::Numeric, Some((..=MANTISSA_DIGITS_MAX, scale @ 0..=MANTISSA_DIGITS_MAX)))
                if is_stored =>
            {
                Self::Mantissa(scale as u8)
            }
            (SqlType::Float4 | SqlType::Float8, _) => Self::FloatBits,
            (SqlType::Bpchar, _) => Self::Unpadded,
            _ => Self::Encoded,
        }
    }

    /// A form that keeps equality. With a modifier, equal numerics have the same scale, and equal strings the same padding.
    pub fn equality(ty: &ColumnType, is_stored: bool) -> Self {
        match ty.ty {
            SqlType::Numeric | SqlType::Bpchar if is_stored && datum::memcmp::is_lossless(ty) => {
                Self::Itself
            }
            SqlType::Numeric => Self::Trimmed,
            _ => Self::ordering(ty, false),
        }
    }

    /// `None` if it is that of the values.
    pub fn arrow_type(self) -> Option<DataType> {
        match self {
            Self::Itself | Self::Trimmed => None,
            Self::Mantissa(_) | Self::FloatBits => Some(DataType::Int64),
            Self::Unpadded | Self::Encoded => Some(DataType::Binary),
        }
    }

    /// # Errors
    /// 42883: the type has no order.
    pub fn keys(self, values: ArrayRef, ty: &SqlType) -> SqlResult<ArrayRef> {
        Ok(match (self, Payloads::of(&values)) {
            (Self::Itself, _) => return Ok(values),
            (Self::Mantissa(scale), _) => Arc::new(mantissas(&values, scale)?),
            (Self::Trimmed, _) => trimmed(values)?,
            (Self::FloatBits, _) => Arc::new(match values.as_primitive_opt::<Float32Type>() {
                Some(singles) => singles.unary::<_, Int64Type>(|own| ordered_bits(own.into())),
                None => values.as_primitive::<Float64Type>().unary(ordered_bits),
            }),
            (Self::Unpadded, Some(texts)) => byte_keys(&values, |row, key| {
                key.extend_from_slice(unpadded(texts.get(row)));
                Ok(())
            })?,
            _ => byte_keys(&values, |row, key| sort_key(&read(&values, row, ty)?, ty, key))?,
        })
    }
}

fn mantissas(values: &ArrayRef, scale: u8) -> SqlResult<Int64Array> {
    if let Some(exact) = Exact::of(values).filter(|exact| exact.scale == scale) {
        return Ok(Int64Array::new(exact.values, exact.nulls));
    }
    let mantissa = |row| match read(values, row, &SqlType::Numeric)? {
        Datum::Numeric(number) if number.is_nan() => Ok(Some(i64::MAX)),
        Datum::Numeric(number) => {
            let mantissa =
                number.to_i128_at_scale(scale.into()).and_then(|own| own.try_into().ok());
            mantissa
                .map(Some)
                .ok_or_else(|| SqlError::internal("a numeric exceeds its column's type"))
        }
        _ => Ok(None),
    };
    (0..values.len()).map(mantissa).collect()
}

fn trimmed(values: ArrayRef) -> SqlResult<ArrayRef> {
    if Exact::of(&values).is_some_and(|exact| exact.scale == 0) {
        return Ok(values);
    }
    let mut keys = ColumnBuilder::new(&SqlType::Numeric, values.len());
    for row in 0..values.len() {
        keys.append(&match read(&values, row, &SqlType::Numeric)? {
            Datum::Numeric(number) => Datum::Numeric(number.trim_scale()),
            other => other,
        })?;
    }
    Ok(keys.finish())
}

fn byte_keys(
    values: &ArrayRef,
    write: impl Fn(usize, &mut Vec<u8>) -> SqlResult<()>,
) -> SqlResult<ArrayRef> {
    let (mut keys, mut key) =
        (BinaryBuilder::with_capacity(values.len(), values.len() * 16), Vec::new());
    for row in 0..values.len() {
        if values.is_null(row) {
            keys.append_null();
            continue;
        }
        key.clear();
        write(row, &mut key)?;
        keys.append_value(&key);
    }
    Ok(Arc::new(keys.finish()))
}
