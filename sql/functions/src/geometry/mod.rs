//! Operators and functions of the geometric types. <https://www.postgresql.org/docs/18/functions-geometry.html>
//!
//! ```text
//! conversions.rs   constructors                     transforms.rs  moving, scaling and rotating
//! measures.rs      sizes, parts and comparisons     distances.rs   distances, nearest points and crossings
//! relations.rs     positions and containment        outlines.rs    the edges of paths and polygons
//! ```

mod conversions;
mod distances;
mod measures;
mod outlines;
mod relations;
mod transforms;

use crate::args::{figure, mismatch};
use datum::figure::{Point, is_at_most};
use datum::{Datum, Figure};
use expr::registry::Registry;
use expr::{EvalResult, Kernel, Result};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    conversions::register(r);
    transforms::register(r);
    measures::register(r);
    distances::register(r);
    relations::register(r);
}

/// Defines `symbol` for each of `pairs`, such as `"box:point box:box"`. A single type stands for a pair of it. A `result` of `left` is
/// the left operand's type.
fn operators(r: &mut Registry, symbol: &str, pairs: &str, result: &str, kernel: Kernel) {
    for pair in pairs.split(' ') {
        let (left, right) = pair.split_once(':').unwrap_or((pair, pair));
        let result = if result == "left" { left } else { result };
        r.operator(format!("{left} {symbol} {right} {result}").leak(), kernel);
    }
}

/// Defines `name` for one argument of each of `types`. It is a prefix operator unless it is a word.
fn unary(r: &mut Registry, name: &str, types: &str, result: &str, kernel: Kernel) {
    for ty in types.split(' ') {
        match name.starts_with(char::is_alphabetic) {
            true => r.strict(format!("{name}({ty}) {result}").leak(), kernel),
            false => r.operator(format!("{name} {ty} {result}").leak(), kernel),
        };
    }
}

fn pair(args: &[Datum]) -> Result<(&Figure, &Figure)> {
    Ok((figure(args, 0)?, figure(args, 1)?))
}

pub(crate) fn point(args: &[Datum], index: usize) -> Result<Point> {
    match figure(args, index)? {
        Figure::Point(point) => Ok(*point),
        _ => mismatch(args),
    }
}

/// # Errors
/// 22003 if `result` has a number that is not finite, although `args` have none.
fn checked(result: impl Into<Datum>, args: &[Datum]) -> EvalResult {
    let is_finite = |value: &Datum| match value {
        Datum::Figure(figure) => match figure.vertices() {
            [] => figure.numbers().iter().all(|own| own.is_finite()),
            points => points.iter().all(|own| own.x.is_finite() && own.y.is_finite()),
        },
        other => other.as_f64().is_none_or(f64::is_finite),
    };
    let result = result.into();
    match is_finite(&result) || !args.iter().all(is_finite) {
        true => Ok(result),
        false => {
            Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"))
        }
    }
}

/// Below `b` by more than the tolerance.
fn is_below(a: f64, b: f64) -> bool {
    a < b && !datum::figure::is_close(a, b)
}
