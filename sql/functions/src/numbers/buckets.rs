//! `width_bucket`.

use crate::args::{array, float8, int4, numeric};
use datum::{Datum, Numeric};
use expr::registry::Registry;
use expr::{EvalResult, Result};
use sql_error::SqlError;

pub(super) fn register(r: &mut Registry) {
    r.strict("width_bucket(float8, float8, float8, int4) int4", |args, call| {
        let values = [float8(args, 0)?, float8(args, 1)?, float8(args, 2)?];
        of_floats(values, int4(args, 3)?, call.bound.gives_released_result)
    });
    r.strict("width_bucket(numeric, numeric, numeric, int4) int4", |args, call| {
        let (values, count) =
            ([numeric(args, 0)?, numeric(args, 1)?, numeric(args, 2)?], int4(args, 3)?);
        match call.bound.gives_released_result {
            true => of_floats(values.map(Numeric::to_f64_lossy), count, true),
            false => of_numerics(values, count),
        }
    });
    r.strict("width_bucket(anycompatible, anycompatiblearray) int4", |args, call| {
        let (order, ty, bounds) = (call.bound.order.as_ref(), call.arg_type(0), array(args, 1)?);
        if bounds.dims.len() > 1 {
            return Err(SqlError::new(
                sql_error::sqlstate::ARRAY_SUBSCRIPT_ERROR,
                "thresholds must be one-dimensional array",
            ));
        }
        if bounds.items.iter().any(Datum::is_null) {
            return Err(SqlError::new(
                sql_error::sqlstate::NULL_VALUE_NOT_ALLOWED,
                "thresholds array must not contain NULLs",
            ));
        }
        let at = bounds
            .items
            .partition_point(|bound| datum::compare_in(order, ty, bound, &args[0]).is_le());
        Ok(Datum::Int4(at as i32))
    });
}

fn of_floats([value, low, high]: [f64; 3], count: i32, is_released: bool) -> EvalResult {
    let has_nan = value.is_nan() || low.is_nan() || high.is_nan();
    check(count, has_nan, low.is_infinite() || high.is_infinite(), low == high)?;
    let [value, low, high] = if low < high { [value, low, high] } else { [-value, -low, -high] };
    // Halves, where the width would overflow.
    let scale = if (high - low).is_infinite() && !is_released { 0.5 } else { 1.0 };
    let share = (value * scale - low * scale) / (high * scale - low * scale);
    let (is_below, is_above) =
        if is_released { (share < 0.0, share >= 1.0) } else { (value < low, value >= high) };
    place(is_below, is_above, count, || Ok(((share * f64::from(count)) as i32).min(count - 1)))
}

fn of_numerics([value, low, high]: [&Numeric; 3], count: i32) -> EvalResult {
    let has_nan = value.is_nan() || low.is_nan() || high.is_nan();
    check(count, has_nan, !low.is_finite() || !high.is_finite(), low == high)?;
    let (is_below, is_above) =
        if low < high { (value < low, value >= high) } else { (value > low, value <= high) };
    place(is_below, is_above, count, || {
        value.sub(low).mul(&i64::from(count).into())?.div_trunc(&high.sub(low))?.to_i32()
    })
}

/// `before` counts the buckets before that of a value between the bounds.
fn place(
    is_below: bool,
    is_above: bool,
    count: i32,
    before: impl FnOnce() -> Result<i32>,
) -> EvalResult {
    Ok(Datum::Int4(match (is_below, is_above) {
        (true, _) => 0,
        (_, true) => count.checked_add(1).ok_or_else(|| SqlError::out_of_range("integer"))?,
        _ => before()? + 1,
    }))
}

fn check(
    count: i32,
    has_nan: bool,
    has_infinite_bound: bool,
    are_bounds_equal: bool,
) -> Result<()> {
    let problem = match () {
        () if count <= 0 => "count must be greater than zero",
        () if has_nan => "operand, lower bound, and upper bound cannot be NaN",
        () if has_infinite_bound => "lower and upper bounds must be finite",
        () if are_bounds_equal => "lower bound cannot equal upper bound",
        () => return Ok(()),
    };
    Err(SqlError::new(sql_error::sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, problem))
}
