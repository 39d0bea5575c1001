//! The result of CASE and COALESCE, from those of their branches.

use super::exact::Exact;
use super::value::{Value, single};
use crate::arrays::decimals;
use arrow::array::Array;
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::interleave;
use datum::{Datum, SqlType};

/// Each value for the rows of its mask. The masks are disjoint, and other rows are NULL.
pub(super) fn chosen(
    parts: Vec<(BooleanBuffer, Value)>,
    ty: &SqlType,
    rows: usize,
) -> Option<Value> {
    let numbers: Option<Vec<_>> =
        parts.iter().map(|(mask, value)| Some((mask, value.exact(rows)?))).collect();
    if let Some(numbers) = numbers.filter(|_| ty.is_integer() || *ty == SqlType::Numeric) {
        return Some(chosen_numbers(&numbers, rows));
    }
    let (mut arrays, mut sources) = (vec![single(&Datum::Null, ty)?], vec![(0, 0); rows]);
    for (mask, value) in parts {
        let (array, step) = match value {
            Value::Constant(value) => (single(&value, ty)?, 0),
            other => (other.into_array(ty, rows)?, 1),
        };
        mask.set_indices().for_each(|row| sources[row] = (arrays.len(), row * step));
        arrays.push(array);
    }
    let arrays = Vec::from_iter(arrays.iter().map(|array| &**array as &dyn Array));
    interleave(&arrays, &sources).ok().map(Value::Array)
}

/// Each number keeps the scale of its branch, which shows when it is printed.
fn chosen_numbers(parts: &[(&BooleanBuffer, Exact)], rows: usize) -> Value {
    let (mut values, mut scales) = (vec![0; rows], vec![0; rows]);
    let (mut present, mut used_scales) = (BooleanBuffer::new_unset(rows), Vec::new());
    for (mask, own) in parts {
        let mask =
            own.nulls.as_ref().map_or_else(|| (*mask).clone(), |nulls| *mask & nulls.inner());
        for row in mask.set_indices() {
            (values[row], scales[row]) = (own.values[row], own.scale);
        }
        used_scales.extend((mask.count_set_bits() > 0).then_some(own.scale));
        present = &present | &mask;
    }
    used_scales.dedup();
    let nulls = Some(NullBuffer::new(present)).filter(|nulls| nulls.null_count() > 0);
    match used_scales[..] {
        [] => Value::Constant(Datum::Null),
        [scale] => Value::Exact(Exact { values: values.into(), scale, nulls }),
        _ => Value::Array(decimals::array(values.into_iter().zip(scales), nulls)),
    }
}
