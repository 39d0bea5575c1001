//! Random numbers in a range or from the normal distribution, and random samples of arrays.
//!
//! After `setseed` they repeat, but not with the values that PostgreSQL gives.

use crate::args::{array, float8, int4, mismatch, numeric};
use crate::array_order::{rearranged, slices};
use crate::rows::check_rows;
use datum::{ArrayValue, Datum, Numeric};
use expr::cast::integer;
use expr::registry::Registry;
use expr::work::STEP;
use expr::{EvalContext, EvalResult, Invocation, Result, Volatility};
use num_bigint::{BigInt, Sign};
use sql_error::SqlError;
use std::f64::consts::TAU;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Volatile);
    r.strict("random(min int4, max int4) int4", integer_between);
    r.strict("random(min int8, max int8) int8", integer_between);
    r.strict("random(min numeric, max numeric) numeric", numeric_between);
    r.strict("random_normal(mean float8=0, stddev float8=1) float8", |args, call| {
        Ok(normal(float8(args, 0)?, float8(args, 1)?, call.ctx))
    });
    r.set("normal_rand(int4, float8, float8) float8", |args, call| {
        let count = usize::try_from(int4(args, 0)?)
            .map_err(|_| SqlError::invalid_parameter("number of rows cannot be negative"))?;
        check_rows(count)?;
        let (mean, deviation) = (float8(args, 1)?, float8(args, 2)?);
        let row = |_| call.ctx.charge(STEP).map(|()| vec![normal(mean, deviation, call.ctx)]);
        (0..count).map(row).collect()
    });

    r.strict("array_sample(anyarray, int4) anyarray", |args, call| {
        let source = array(args, 0)?;
        let length = slices(source).len();
        match usize::try_from(int4(args, 1)?) {
            Ok(count) if count <= length => {
                let mut sampled = ArrayValue::clone(source);
                sampled.dims.iter_mut().take(1).for_each(|first| first.lower = 1);
                sample(&sampled, count, call.ctx)
            }
            _ => Err(SqlError::invalid_parameter(format!(
                "sample size must be between 0 and {length}"
            ))),
        }
    });
    r.volatility(Volatility::Immutable);
}

/// Apart from the others, because it is older and must keep its OID.
pub(crate) fn register_shuffle(r: &mut Registry) {
    r.volatility(Volatility::Volatile);
    r.strict("array_shuffle(anyarray) anyarray", |args, call| {
        let source = array(args, 0)?;
        sample(source, slices(source).len(), call.ctx)
    });
    r.volatility(Volatility::Immutable);
}

/// In [0, 1).
pub(crate) fn fraction(ctx: &EvalContext<'_>) -> f64 {
    (bits(ctx) >> 11) as f64 / (1u64 << 53) as f64
}

/// From splitmix64 if the session has a seed.
fn bits(ctx: &EvalContext<'_>) -> u64 {
    let Some(mut z) = ctx.facts.advance_random_state(0x9e37_79b9_7f4a_7c15) else {
        return rand::random();
    };
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// From zero to `most` inclusive, by rejection sampling.
fn up_to(most: u64, ctx: &EvalContext<'_>) -> u64 {
    loop {
        let drawn = bits(ctx).checked_shr(most.leading_zeros()).unwrap_or(0);
        if drawn <= most {
            return drawn;
        }
    }
}

/// The Box-Muller transform.
fn normal(mean: f64, deviation: f64, ctx: &EvalContext<'_>) -> Datum {
    let radius = (-2.0 * (1.0 - fraction(ctx)).ln()).sqrt();
    Datum::Float8(mean + deviation * radius * (TAU * fraction(ctx)).sin())
}

fn integer_between(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let Some((low, high)) = args[0].as_i64().zip(args[1].as_i64()) else { return mismatch(args) };
    if low > high {
        return Err(reversed_bounds());
    }
    integer(low.wrapping_add_unsigned(up_to(high.abs_diff(low), call.ctx)), call.result_type())
}

/// The result has as many fractional digits as the bound that has more.
fn numeric_between(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (low, high) = (finite(args, 0, "lower")?, finite(args, 1, "upper")?);
    let span = high.sub(low).to_parts().filter(|(span, _)| span.sign() != Sign::Minus);
    let (span, scale) = span.ok_or_else(reversed_bounds)?;
    let words = span.bits().div_ceil(64);
    loop {
        let bytes: Vec<u8> = (0..words).flat_map(|_| bits(call.ctx).to_le_bytes()).collect();
        let drawn = BigInt::from_bytes_le(Sign::Plus, &bytes) >> (words * 64 - span.bits());
        if drawn <= span {
            return Ok(low.add(&Numeric::from_bigint(drawn, scale)).into());
        }
    }
}

fn finite<'a>(args: &'a [Datum], index: usize, side: &str) -> Result<&'a Numeric> {
    let bound = numeric(args, index)?;
    if bound.is_finite() {
        return Ok(bound);
    }
    let what = if bound.is_nan() { "NaN" } else { "infinity" };
    Err(SqlError::invalid_parameter(format!("{side} bound cannot be {what}")))
}

fn reversed_bounds() -> SqlError {
    SqlError::invalid_parameter("lower bound must be less than or equal to upper bound")
}

/// The first `count` steps of the Fisher-Yates shuffle.
fn sample(source: &ArrayValue, count: usize, ctx: &EvalContext<'_>) -> EvalResult {
    let mut parts = slices(source);
    for at in 0..count {
        ctx.charge(STEP)?;
        let other = at + up_to((parts.len() - 1 - at) as u64, ctx) as usize;
        parts.swap(at, other);
    }
    Ok(rearranged(source, &parts[..count]))
}
