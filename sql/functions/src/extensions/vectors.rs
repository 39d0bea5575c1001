//! Operators and functions of the extension `vector`.

use crate::args::{bits, int4, vector};
use crate::operators::compare;
use datum::{BitString, Datum, Vector};
use expr::registry::Registry;
use expr::{EvalResult, Result};
use sql_error::{SqlError, sqlstate};

/// Signatures are static, so those of each type are put together at compile time.
macro_rules! register_common {
    ($r:ident, $ty:literal) => {
        compare::register_type($r, $ty);
        $r.operator(concat!($ty, " <-> ", $ty, " float8"), |args, _| {
            Ok(measure(args, Vector::squared_l2_distance)?.sqrt().into())
        });
        $r.operator(concat!($ty, " <#> ", $ty, " float8"), |args, _| {
            Ok((-measure(args, Vector::inner_product)?).into())
        });
        $r.operator(concat!($ty, " <=> ", $ty, " float8"), |args, _| {
            Ok(measure(args, Vector::cosine_distance)?.into())
        });
        $r.operator(concat!($ty, " <+> ", $ty, " float8"), |args, _| {
            Ok(measure(args, Vector::l1_distance)?.into())
        });
        $r.operator_function(concat!("l2_distance(", $ty, ", ", $ty, ") float8"), "<->");
        $r.operator_function(concat!("cosine_distance(", $ty, ", ", $ty, ") float8"), "<=>");
        $r.operator_function(concat!("l1_distance(", $ty, ", ", $ty, ") float8"), "<+>");
        $r.strict(concat!("inner_product(", $ty, ", ", $ty, ") float8"), |args, _| {
            Ok(measure(args, Vector::inner_product)?.into())
        });
        $r.strict(concat!("l2_normalize(", $ty, ") ", $ty), |args, _| {
            Ok(vector(args, 0)?.normalized()?.into())
        });
    };
}

macro_rules! register_dense {
    ($r:ident, $ty:literal) => {
        register_common!($r, $ty);
        $r.operator(concat!($ty, " + ", $ty, " ", $ty), |args, _| {
            Ok(combine(vector(args, 0)?, vector(args, 1)?, |a, b| a + b)?.into())
        });
        $r.operator(concat!($ty, " - ", $ty, " ", $ty), |args, _| {
            Ok(combine(vector(args, 0)?, vector(args, 1)?, |a, b| a - b)?.into())
        });
        $r.operator(concat!($ty, " * ", $ty, " ", $ty), |args, _| {
            multiply(vector(args, 0)?, vector(args, 1)?)
        });
        $r.operator(concat!($ty, " || ", $ty, " ", $ty), |args, _| {
            concatenate(vector(args, 0)?, vector(args, 1)?)
        });
        $r.strict(concat!("vector_dims(", $ty, ") int4"), |args, _| {
            Ok(Datum::Int4(vector(args, 0)?.dimensions() as i32))
        });
        $r.strict(concat!("binary_quantize(", $ty, ") bit"), |args, _| {
            Ok(signs(vector(args, 0)?).into())
        });
        $r.strict(concat!("subvector(", $ty, ", int4, int4) ", $ty), |args, _| {
            subvector(vector(args, 0)?, int4(args, 1)?, int4(args, 2)?)
        });
    };
}

pub(crate) fn register(r: &mut Registry) {
    register_dense!(r, "vector");
    register_dense!(r, "halfvec");
    register_common!(r, "sparsevec");
    for signature in
        ["vector_norm(vector) float8", "l2_norm(halfvec) float8", "l2_norm(sparsevec) float8"]
    {
        r.strict(signature, |args, _| Ok(vector(args, 0)?.norm().into()));
    }
    r.operator("bit <~> bit float8", |args, _| Ok(count_bits(args, |a, b| a ^ b)?.into()));
    r.operator("bit <%> bit float8", |args, _| {
        Ok((1.0 - count_bits(args, |a, b| a & b)? / count_bits(args, |a, b| a | b)?.max(1.0))
            .into())
    });
    r.operator_function("hamming_distance(bit, bit) float8", "<~>");
    r.operator_function("jaccard_distance(bit, bit) float8", "<%>");
}

/// Of two dense vectors, element by element.
pub(crate) fn combine(
    a: &Vector,
    b: &Vector,
    operation: impl Fn(f32, f32) -> f32,
) -> Result<Vector> {
    a.check_pair(b)?;
    let values = a.values().iter().zip(b.values()).map(|(a, b)| operation(*a, *b));
    Vector::new(a.ty(), values.collect()).map_err(|_| {
        SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow")
    })
}

fn multiply(a: &Vector, b: &Vector) -> EvalResult {
    let product = combine(a, b, |a, b| a * b)?;
    let mut elements = product.values().iter().zip(a.values().iter().zip(b.values()));
    if elements.any(|(product, (a, b))| *product == 0.0 && *a != 0.0 && *b != 0.0) {
        return Err(SqlError::new(
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
            "value out of range: underflow",
        ));
    }
    Ok(product.into())
}

fn concatenate(a: &Vector, b: &Vector) -> EvalResult {
    Ok(Vector::new(a.ty(), [a.values(), b.values()].concat())?.into())
}

/// `start` counts from one. What lies outside the vector is left out, as with `substring`.
fn subvector(vector: &Vector, start: i32, count: i32) -> EvalResult {
    let offset = |position: i64| (position - 1).clamp(0, vector.dimensions() as i64) as usize;
    let values =
        vector.values().get(offset(start.into())..offset(i64::from(start) + i64::from(count)));
    Ok(Vector::new(vector.ty(), values.unwrap_or_default().to_vec())?.into())
}

fn signs(vector: &Vector) -> BitString {
    vector.values().iter().map(|value| *value > 0.0).collect()
}

fn measure(args: &[Datum], distance: fn(&Vector, &Vector) -> datum::Result<f64>) -> Result<f64> {
    distance(vector(args, 0)?, vector(args, 1)?)
}

fn count_bits(args: &[Datum], operation: impl Fn(u8, u8) -> u8) -> Result<f64> {
    let (a, b) = (bits(args, 0)?, bits(args, 1)?);
    if a.len() != b.len() {
        return Err(SqlError::new(
            sqlstate::DATA_EXCEPTION,
            format!("different bit lengths {} and {}", a.len(), b.len()),
        ));
    }
    Ok(a.bytes()
        .iter()
        .zip(b.bytes())
        .map(|(a, b)| operation(*a, *b).count_ones())
        .sum::<u32>()
        .into())
}
