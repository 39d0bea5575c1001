//! The transition, combining and final functions of PostgreSQL's own aggregates, from which CREATE AGGREGATE builds others.
//!
//! The built-in aggregates here do not call them. Their states are those that PostgreSQL's initial conditions spell:
//!
//! ```text
//! of integers     {N, sum}
//! of floats       {N, Sx, Sxx}                    Sxx: the sum of the squared distances from the mean
//! of pairs        {N, Sx, Sxx, Sy, Syy, Sxy}
//! ```

use crate::args::{array, boolean, float8, int4, int8, mismatch, numeric};
use datum::{ArrayValue, Datum, Numeric, SqlType};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

pub(crate) fn register(r: &mut Registry) {
    for signature in ["int8inc(int8) int8", "int8inc_any(int8, any) int8"] {
        r.strict(signature, |args, _| Ok(Datum::Int8(sum(int8(args, 0)?, 1)?)));
    }
    r.strict("int4inc(int4) int4", |args, _| {
        int4(args, 0)?.checked_add(1).map(Datum::Int4).ok_or_else(|| out_of_range("integer"))
    });
    r.strict("numeric_inc(numeric) numeric", |args, _| {
        Ok(Datum::Numeric(numeric(args, 0)?.add(&Numeric::from(1_i64))))
    });
    for signature in ["int2_sum(int8, int2) int8", "int4_sum(int8, int4) int8"] {
        r.lenient(signature, |args, _| match (args[0].as_i64(), args[1].as_i64()) {
            (None, None) => Ok(Datum::Null),
            (a, b) => Ok(Datum::Int8(sum(a.unwrap_or(0), b.unwrap_or(0))?)),
        });
    }
    r.strict("booland_statefunc(bool, bool) bool", |args, _| {
        Ok(Datum::Bool(boolean(args, 0)? && boolean(args, 1)?))
    });
    r.strict("boolor_statefunc(bool, bool) bool", |args, _| {
        Ok(Datum::Bool(boolean(args, 0)? || boolean(args, 1)?))
    });
    r.strict("array_larger(anyarray, anyarray) anyarray", |args, call| {
        Ok(extreme(args, call, true))
    });
    r.strict("array_smaller(anyarray, anyarray) anyarray", |args, call| {
        Ok(extreme(args, call, false))
    });
    for ty in ["int2", "int4", "int8"] {
        for (suffix, symbol) in [("and", "&"), ("or", "|"), ("xor", "#")] {
            r.operator_function(format!("{ty}{suffix}({ty}, {ty}) {ty}").leak(), symbol);
        }
    }
    register_averages(r);
}

fn register_averages(r: &mut Registry) {
    for signature in ["int2_avg_accum(int8[], int2) int8[]", "int4_avg_accum(int8[], int4) int8[]"]
    {
        r.strict(signature, |args, _| {
            let ([count, total], Some(value)) = (state(args, 0, Datum::as_i64)?, args[1].as_i64())
            else {
                return mismatch(args);
            };
            let items = vec![Datum::Int8(sum(count, 1)?), Datum::Int8(sum(total, value)?)];
            Ok(Datum::Array(Arc::new(ArrayValue::new(SqlType::Int8, items))))
        });
    }
    r.strict("int8_avg(int8[]) numeric", |args, _| match state(args, 0, Datum::as_i64)? {
        [0, _] => Ok(Datum::Null),
        [count, total] => Ok(Datum::Numeric(Numeric::from(total).div(&Numeric::from(count))?)),
    });
    for signature in
        ["float4_accum(float8[], float4) float8[]", "float8_accum(float8[], float8) float8[]"]
    {
        r.strict(signature, |args, _| {
            let Some(x) = args[1].as_f64() else { return mismatch(args) };
            combined(state(args, 0, Datum::as_f64)?, [1.0, x, spread_of_one(x)])
        });
    }
    r.strict("float8_combine(float8[], float8[]) float8[]", |args, _| {
        combined::<3>(state(args, 0, Datum::as_f64)?, state(args, 1, Datum::as_f64)?)
    });
    r.strict("float8_regr_accum(float8[], float8, float8) float8[]", |args, _| {
        let (y, x) = (float8(args, 1)?, float8(args, 2)?);
        let [xx, yy] = [x, y].map(spread_of_one);
        combined(state(args, 0, Datum::as_f64)?, [1.0, x, xx, y, yy, xx + yy])
    });
    r.strict("float8_regr_combine(float8[], float8[]) float8[]", |args, _| {
        combined::<6>(state(args, 0, Datum::as_f64)?, state(args, 1, Datum::as_f64)?)
    });
    r.strict("float8_avg(float8[]) float8", |args, _| {
        let [n, sx, _] = state(args, 0, Datum::as_f64)?;
        Ok(if n == 0.0 { Datum::Null } else { Datum::Float8(sx / n) })
    });
    r.strict("float8_var_pop(float8[]) float8", |args, _| spread(args, 0.0, |own| own));
    r.strict("float8_var_samp(float8[]) float8", |args, _| spread(args, 1.0, |own| own));
    r.strict("float8_stddev_pop(float8[]) float8", |args, _| spread(args, 0.0, f64::sqrt));
    r.strict("float8_stddev_samp(float8[]) float8", |args, _| spread(args, 1.0, f64::sqrt));
}

fn out_of_range(ty: &str) -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("{ty} out of range"))
}

fn sum(a: i64, b: i64) -> Result<i64> {
    a.checked_add(b).ok_or_else(|| out_of_range("bigint"))
}

fn extreme(args: &[Datum], call: &Invocation<'_>, is_larger: bool) -> Datum {
    let order = datum::compare_in(call.bound.order.as_ref(), call.arg_type(0), &args[0], &args[1]);
    args[usize::from(if is_larger { order.is_le() } else { order.is_ge() })].clone()
}

fn state<T, const N: usize>(
    args: &[Datum],
    at: usize,
    read: fn(&Datum) -> Option<T>,
) -> Result<[T; N]> {
    let items: Option<Vec<T>> = array(args, at)?.items.iter().map(read).collect();
    items.and_then(|own| own.try_into().ok()).ok_or_else(|| {
        SqlError::invalid_parameter(format!("expected a transition state of {N} numbers"))
    })
}

fn spread_of_one(value: f64) -> f64 {
    if value.is_finite() { 0.0 } else { f64::NAN }
}

/// The state of the values of two states, by Youngs and Cramer.
fn combined<const N: usize>(a: [f64; N], b: [f64; N]) -> EvalResult {
    let mut all: [f64; N] = std::array::from_fn(|at| a[at] + b[at]);
    if a[0] != 0.0 && b[0] != 0.0 {
        let gap = |at: usize| a[at] / a[0] - b[at] / b[0];
        // Each sum of products, with the positions of the sums of its factors.
        for (at, x, y) in [(2, 1, 1), (4, 3, 3), (5, 1, 3)].into_iter().filter(|own| own.0 < N) {
            all[at] += a[0] * b[0] * gap(x) * gap(y) / all[0];
        }
    }
    if a.iter().chain(&b).all(|own| own.is_finite()) && all.iter().any(|own| own.is_infinite()) {
        return Err(SqlError::new(
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
            "value out of range: overflow",
        ));
    }
    Ok(Datum::Array(Arc::new(ArrayValue::new(SqlType::Float8, all.map(Datum::Float8).to_vec()))))
}

/// `finish` of the variance with `N - lost` degrees of freedom.
fn spread(args: &[Datum], lost: f64, finish: fn(f64) -> f64) -> EvalResult {
    let [n, _, sxx] = state(args, 0, Datum::as_f64)?;
    Ok(if n <= lost { Datum::Null } else { Datum::Float8(finish(sxx / (n - lost))) })
}
