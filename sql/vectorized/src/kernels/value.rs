//! The values of an expression for the rows of a batch, in the form that its kernel has made.

use super::bits::filled;
use super::exact::Exact;
use super::payloads::Payloads;
use crate::arrays::{ColumnBuilder, arrow_type};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, UInt32Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::take;
use datum::{Datum, SqlType};
use std::sync::Arc;

/// A larger constant is not copied to every row: that would take memory that nothing counts.
pub(super) const COPIED_BYTES_MAX: usize = 256;

#[derive(Clone)]
pub(super) enum Value {
    Constant(Datum),
    Array(ArrayRef),
    Exact(Exact),
    Truth(Truth),
}

/// Booleans. A row that is in neither mask is NULL.
#[derive(Clone)]
pub(super) struct Truth {
    pub is_true: BooleanBuffer,
    pub is_false: BooleanBuffer,
}

impl Truth {
    pub fn new(values: &BooleanBuffer, nulls: Option<&NullBuffer>) -> Self {
        match nulls {
            None => Self { is_true: values.clone(), is_false: !values },
            Some(nulls) => {
                Self { is_true: values & nulls.inner(), is_false: &!values & nulls.inner() }
            }
        }
    }

    pub fn constant(value: Option<bool>, rows: usize) -> Self {
        let [is_true, is_false] = [true, false].map(|own| filled(rows, value == Some(own)));
        Self { is_true, is_false }
    }

    pub fn negated_if(self, is_negated: bool) -> Self {
        if is_negated { Self { is_true: self.is_false, is_false: self.is_true } } else { self }
    }

    pub fn or(&self, other: &Self) -> Self {
        Self { is_true: &self.is_true | &other.is_true, is_false: &self.is_false & &other.is_false }
    }
}

impl Value {
    pub fn nulls(&self, rows: usize) -> Option<NullBuffer> {
        let nulls = match self {
            Self::Constant(value) => value.is_null().then(|| NullBuffer::new_null(rows)),
            Self::Array(array) => array.nulls().cloned(),
            Self::Exact(exact) => exact.nulls.clone(),
            Self::Truth(truth) => Some(NullBuffer::new(&truth.is_true | &truth.is_false)),
        };
        nulls.filter(|nulls| nulls.null_count() > 0)
    }

    /// The rows that are not NULL.
    pub fn present(&self, rows: usize) -> BooleanBuffer {
        self.nulls(rows).map_or_else(|| filled(rows, true), NullBuffer::into_inner)
    }

    pub fn truth(self, rows: usize) -> Option<Truth> {
        match self {
            Self::Constant(value) => Some(Truth::constant(value.as_bool(), rows)),
            Self::Array(array) => Some(Truth::new(array.as_boolean_opt()?.values(), array.nulls())),
            Self::Exact(_) => None,
            Self::Truth(truth) => Some(truth),
        }
    }

    pub fn exact(&self, rows: usize) -> Option<Exact> {
        match self {
            Self::Constant(value) => Exact::repeated(value, rows),
            Self::Array(array) => Exact::of(array),
            Self::Exact(exact) => Some(exact.clone()),
            Self::Truth(_) => None,
        }
    }

    pub fn floats(&self, rows: usize) -> Option<Float64Array> {
        match self {
            Self::Constant(Datum::Null) => Some(Float64Array::new_null(rows)),
            Self::Constant(Datum::Float8(value)) => Some(Float64Array::from_value(*value, rows)),
            Self::Array(array) => array.as_primitive_opt().cloned(),
            _ => None,
        }
    }

    pub fn payloads(&self) -> Option<Payloads<'_>> {
        Some(Payloads::Constant(match self {
            Self::Constant(Datum::Null) => &[],
            Self::Constant(Datum::Text(text)) => text.as_bytes(),
            Self::Constant(Datum::Bytea(bytes)) => bytes,
            Self::Constant(Datum::Uuid(bytes)) => bytes,
            Self::Array(array) => return Payloads::of(array),
            _ => return None,
        }))
    }

    pub fn into_array(self, ty: &SqlType, rows: usize) -> Option<ArrayRef> {
        let nulls = matches!(self, Self::Truth(_)).then(|| self.nulls(rows)).flatten();
        let array = match self {
            Self::Constant(value)
                if let Some(exact) = Exact::repeated(&value, rows)
                    && !value.is_null() =>
            {
                exact.into_array(ty)?
            }
            Self::Constant(value) => {
                take(&single(&value, ty)?, &UInt32Array::from_value(0, rows), None).ok()?
            }
            Self::Array(array) => array,
            Self::Exact(exact) => exact.into_array(ty)?,
            Self::Truth(truth) => Arc::new(BooleanArray::new(truth.is_true, nulls)),
        };
        (*array.data_type() == arrow_type(ty)).then_some(array)
    }
}

/// An array of one small value.
pub(super) fn single(value: &Datum, ty: &SqlType) -> Option<ArrayRef> {
    let mut builder = ColumnBuilder::new(ty, 1);
    (value.size_bytes() <= COPIED_BYTES_MAX && builder.append(value).is_ok())
        .then(|| builder.finish())
}
