//! Casts of the extension `vector`.

use super::CoercionContext;
use crate::error::{EvalResult, Result};
use datum::{ArrayValue, Datum, SqlType, Vector, VectorType};
use sql_error::{SqlError, sqlstate};

/// For two different types, of which one is a vector.
pub(super) fn cast_context(from: &SqlType, to: &SqlType) -> Option<CoercionContext> {
    use SqlType::{Array, Float4, Float8, Int4, Numeric};
    use VectorType::{Half, Single, Sparse};
    let is_implicit = match (from, to) {
        (SqlType::Vector(from), SqlType::Vector(to)) => *from == Single || *to == Sparse,
        (SqlType::Vector(from @ (Single | Half)), Array(element)) if **element == Float4 => {
            *from == Single
        }
        (Array(element), _) if matches!(**element, Int4 | Float4 | Float8 | Numeric) => false,
        _ => return None,
    };
    Some(if is_implicit { CoercionContext::Implicit } else { CoercionContext::Assignment })
}

pub(super) fn from_array(array: &ArrayValue, ty: VectorType) -> EvalResult {
    if array.dims.len() > 1 {
        return Err(SqlError::new(sqlstate::DATA_EXCEPTION, "array must be 1-D"));
    }
    let element = |item: &Datum| match item {
        Datum::Int4(number) => Ok(*number as f32),
        Datum::Float4(number) => Ok(*number),
        Datum::Float8(number) => Ok(*number as f32),
        Datum::Numeric(number) => Ok(number.to_f32()?),
        _ => Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls")),
    };
    Ok(Vector::new(ty, array.items.iter().map(element).collect::<Result<_>>()?)?.into())
}

pub(super) fn to_array(vector: &Vector) -> Datum {
    Datum::array(SqlType::Float4, vector.values().iter().copied().map(Datum::Float4).collect())
}
