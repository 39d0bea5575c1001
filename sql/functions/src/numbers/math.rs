//! Mathematical functions.

use super::degrees;
use crate::args::{float8, int4, int8, mismatch, numeric};
use crate::operators::{overflow, power, square_root, underflow};
use datum::{Datum, Numeric};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result, Volatility};
use num_traits::ToPrimitive;
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    register_rounding(r);
    register_powers(r);
    register_integers(r);
    register_trigonometry(r);
    register_random(r);
}

macro_rules! on_float {
    ($r:ident, $($signature:literal => $f:expr),* $(,)?) => {
        $($r.strict($signature, |args, _| {
            let f: fn(f64) -> f64 = $f;
            Ok(Datum::Float8(f(float8(args, 0)?)))
        });)*
    };
}

macro_rules! on_numeric {
    ($r:ident, $($signature:literal => $f:expr),* $(,)?) => {
        $($r.strict($signature, |args, _| {
            let f: fn(&Numeric) -> Numeric = $f;
            Ok(Datum::Numeric(f(numeric(args, 0)?)))
        });)*
    };
}

fn register_rounding(r: &mut Registry) {
    on_float! { r,
        "round(float8) float8" => f64::round_ties_even,
        "ceil(float8) float8" => f64::ceil,
        "ceiling(float8) float8" => f64::ceil,
        "floor(float8) float8" => f64::floor,
        "trunc(float8) float8" => f64::trunc,
        "sign(float8) float8" => |v| if v > 0.0 { 1.0 } else if v < 0.0 { -1.0 } else { 0.0 },
    }
    on_numeric! { r,
        "round(numeric) numeric" => |v| v.round(0),
        "ceil(numeric) numeric" => Numeric::ceil,
        "ceiling(numeric) numeric" => Numeric::ceil,
        "floor(numeric) numeric" => Numeric::floor,
        "trunc(numeric) numeric" => |v| v.trunc(0),
        "sign(numeric) numeric" => Numeric::sign,
        "trim_scale(numeric) numeric" => Numeric::trim_scale,
    }
    r.strict("round(numeric, int4) numeric", |args, _| {
        Ok(Datum::Numeric(numeric(args, 0)?.round(int4(args, 1)?)))
    });
    r.strict("trunc(numeric, int4) numeric", |args, _| {
        Ok(Datum::Numeric(numeric(args, 0)?.trunc(int4(args, 1)?)))
    });
    r.strict("scale(numeric) int4", |args, _| {
        Ok(numeric(args, 0)?.scale().map(|scale| scale as i32).into())
    });
    r.strict("min_scale(numeric) int4", |args, _| {
        Ok(numeric(args, 0)?.trim_scale().scale().map(|scale| scale as i32).into())
    });
}

fn register_powers(r: &mut Registry) {
    for signature in ["power(float8, float8) float8", "pow(float8, float8) float8"] {
        r.strict(signature, |args, _| power(float8(args, 0)?, float8(args, 1)?).map(Datum::Float8));
    }
    for signature in ["power(numeric, numeric) numeric", "pow(numeric, numeric) numeric"] {
        r.strict(signature, crate::operators::numeric_power);
    }
    r.strict("sqrt(float8) float8", |args, _| square_root(float8(args, 0)?));
    r.strict("sqrt(numeric) numeric", |args, _| Ok(Datum::Numeric(numeric(args, 0)?.sqrt()?)));
    on_float! { r,
        "cbrt(float8) float8" => f64::cbrt,
        "degrees(float8) float8" => f64::to_degrees,
        "radians(float8) float8" => f64::to_radians,
    }
    r.strict("exp(float8) float8", |args, _| {
        let v = float8(args, 0)?;
        let result = v.exp();
        if result.is_infinite() && v.is_finite() {
            return Err(overflow());
        }
        if result == 0.0 && v.is_finite() {
            return Err(underflow());
        }
        Ok(Datum::Float8(result))
    });
    r.strict("exp(numeric) numeric", |args, _| Ok(Datum::Numeric(numeric(args, 0)?.exp()?)));
    r.strict("ln(float8) float8", |args, _| Ok(Datum::Float8(positive(float8(args, 0)?)?.ln())));
    r.strict("ln(numeric) numeric", |args, _| Ok(Datum::Numeric(numeric(args, 0)?.ln()?)));
    for signature in ["log(float8) float8", "log10(float8) float8"] {
        r.strict(signature, |args, _| Ok(Datum::Float8(positive(float8(args, 0)?)?.log10())));
    }
    for signature in ["log(numeric) numeric", "log10(numeric) numeric"] {
        r.strict(signature, |args, _| Ok(Datum::Numeric(numeric(args, 0)?.log10()?)));
    }
    r.strict("log(numeric, numeric) numeric", |args, _| {
        Ok(Datum::Numeric(numeric(args, 0)?.log(numeric(args, 1)?)?))
    });
}

fn positive(v: f64) -> Result<f64> {
    if v == 0.0 {
        Err(SqlError::new("2201E", "cannot take logarithm of zero"))
    } else if v < 0.0 {
        Err(SqlError::new("2201E", "cannot take logarithm of a negative number"))
    } else {
        Ok(v)
    }
}

fn register_integers(r: &mut Registry) {
    r.strict("div(numeric, numeric) numeric", |args, _| {
        Ok(Datum::Numeric(numeric(args, 0)?.div_trunc(numeric(args, 1)?)?))
    });
    r.strict("factorial(int8) numeric", |args, _| {
        Ok(Datum::Numeric(Numeric::factorial(int8(args, 0)?)?))
    });
    for signature in ["gcd(int4, int4) int4", "gcd(int8, int8) int8"] {
        r.strict(signature, |args, call| {
            let (Some(a), Some(b)) = (args[0].as_i64(), args[1].as_i64()) else {
                return mismatch(args);
            };
            integer(call, u128::from(gcd(a.unsigned_abs(), b.unsigned_abs())))
        });
    }
    for signature in ["lcm(int4, int4) int4", "lcm(int8, int8) int8"] {
        r.strict(signature, |args, call| {
            let (Some(a), Some(b)) = (args[0].as_i64(), args[1].as_i64()) else {
                return mismatch(args);
            };
            let (a, b) = (a.unsigned_abs(), b.unsigned_abs());
            let divisor = gcd(a, b);
            let multiple = a.checked_div(divisor).map_or(0, |a| u128::from(a) * u128::from(b));
            integer(call, multiple)
        });
    }
    r.strict("gcd(numeric, numeric) numeric", |args, _| {
        Ok(Datum::Numeric(numeric(args, 0)?.gcd(numeric(args, 1)?)))
    });
    r.strict("lcm(numeric, numeric) numeric", |args, _| {
        Ok(Datum::Numeric(numeric(args, 0)?.lcm(numeric(args, 1)?)?))
    });
    super::buckets::register(r);
}

fn integer(call: &Invocation<'_>, value: u128) -> EvalResult {
    let name = call.result_type().name();
    let wide = value.to_i64().ok_or_else(|| SqlError::out_of_range(&name))?;
    expr::cast::integer(wide, call.result_type())
}

fn gcd(mut a: u64, mut b: u64) -> u64 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}

fn register_trigonometry(r: &mut Registry) {
    r.strict("pi() float8", |_, _| Ok(Datum::Float8(std::f64::consts::PI)));
    on_float! { r,
        "atan(float8) float8" => f64::atan,
        "sinh(float8) float8" => f64::sinh,
        "cosh(float8) float8" => f64::cosh,
        "tanh(float8) float8" => f64::tanh,
        "asinh(float8) float8" => f64::asinh,
        "atand(float8) float8" => |v| degrees::from_radians(v.atan()),
    }
    r.strict("sin(float8) float8", |args, _| periodic(float8(args, 0)?, f64::sin));
    r.strict("cos(float8) float8", |args, _| periodic(float8(args, 0)?, f64::cos));
    r.strict("tan(float8) float8", |args, _| periodic(float8(args, 0)?, f64::tan));
    r.strict("cot(float8) float8", |args, _| periodic(float8(args, 0)?, |v| 1.0 / v.tan()));
    r.strict("sind(float8) float8", |args, _| periodic(float8(args, 0)?, degrees::sin));
    r.strict("cosd(float8) float8", |args, _| periodic(float8(args, 0)?, degrees::cos));
    r.strict("tand(float8) float8", |args, _| periodic(float8(args, 0)?, degrees::tan));
    r.strict("cotd(float8) float8", |args, _| periodic(float8(args, 0)?, degrees::cot));
    r.strict("atan2d(float8, float8) float8", |args, _| {
        Ok(Datum::Float8(degrees::from_radians(float8(args, 0)?.atan2(float8(args, 1)?))))
    });
    r.strict("asin(float8) float8", |args, _| bounded(float8(args, 0)?, f64::asin));
    r.strict("acos(float8) float8", |args, _| bounded(float8(args, 0)?, f64::acos));
    r.strict("asind(float8) float8", |args, _| bounded(float8(args, 0)?, degrees::asin));
    r.strict("acosd(float8) float8", |args, _| bounded(float8(args, 0)?, degrees::acos));
    r.strict("atan2(float8, float8) float8", |args, _| {
        Ok(Datum::Float8(float8(args, 0)?.atan2(float8(args, 1)?)))
    });
    r.strict("acosh(float8) float8", |args, _| {
        let v = float8(args, 0)?;
        if v < 1.0 { Err(input_out_of_range()) } else { Ok(Datum::Float8(v.acosh())) }
    });
    r.strict("atanh(float8) float8", |args, _| {
        let v = float8(args, 0)?;
        if v.abs() > 1.0 { Err(input_out_of_range()) } else { Ok(Datum::Float8(v.atanh())) }
    });
}

fn input_out_of_range() -> SqlError {
    SqlError::new("22003", "input is out of range")
}

fn bounded(v: f64, f: fn(f64) -> f64) -> EvalResult {
    if v.is_nan() || (-1.0..=1.0).contains(&v) {
        Ok(Datum::Float8(f(v)))
    } else {
        Err(input_out_of_range())
    }
}

/// For the functions that have no limit at infinity.
fn periodic(v: f64, f: fn(f64) -> f64) -> EvalResult {
    if v.is_infinite() { Err(input_out_of_range()) } else { Ok(Datum::Float8(f(v))) }
}

fn register_random(r: &mut Registry) {
    r.volatility(Volatility::Volatile);
    r.strict("random() float8", |_, call| Ok(crate::random::fraction(call.ctx).into()));
    r.strict("setseed(float8) void", |args, call| {
        let seed = float8(args, 0)?;
        if !(-1.0..=1.0).contains(&seed) {
            return Err(SqlError::invalid_parameter(format!(
                "setseed parameter {seed} is out of allowed range [-1,1]"
            )));
        }
        call.ctx.facts.set_random_state(seed.to_bits())?;
        Ok(Datum::void())
    });
    r.volatility(Volatility::Immutable);
}

pub(crate) fn register_late(r: &mut Registry) {
    r.strict("erf(float8) float8", |args, _| Ok(libm::erf(float8(args, 0)?).into()));
    r.strict("erfc(float8) float8", |args, _| Ok(libm::erfc(float8(args, 0)?).into()));
    r.strict("gamma(float8) float8", |args, _| {
        let x = float8(args, 0)?;
        match libm::tgamma(x) {
            _ if x.is_nan() || x == f64::INFINITY => Ok(x.into()),
            y if !y.is_finite() => Err(overflow()),
            0.0 => Err(underflow()),
            y => Ok(y.into()),
        }
    });
    r.strict("lgamma(float8) float8", |args, _| {
        let x = float8(args, 0)?;
        let y = libm::lgamma(x);
        if y.is_infinite() && x.is_finite() { Err(overflow()) } else { Ok(y.into()) }
    });
    r.strict("to_bin(int4) text", |args, _| Ok(format!("{:b}", int4(args, 0)?).into()));
    r.strict("to_bin(int8) text", |args, _| Ok(format!("{:b}", int8(args, 0)?).into()));
    r.strict("to_oct(int4) text", |args, _| Ok(format!("{:o}", int4(args, 0)?).into()));
    r.strict("to_oct(int8) text", |args, _| Ok(format!("{:o}", int8(args, 0)?).into()));
}
