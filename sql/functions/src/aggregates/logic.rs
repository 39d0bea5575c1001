//! min, max, bool_and, bool_or, bit_and, bit_or, bit_xor and the other aggregates that keep one value.

use super::sum::unordered;
use super::{New, first};
use crate::args::{boolean, mismatch};
use crate::numbers::money;
use crate::strings::bit_strings;
use crate::{multiranges, ranges};
use datum::{Datum, SqlType};
use expr::registry::Registry;
use expr::{Accumulator, EvalContext, EvalResult, Result};
use sql_error::SqlError;

pub(super) fn register(r: &mut Registry) {
    for (signature, new) in EXTREMES {
        unordered(r.aggregate(signature, *new));
    }
    for signature in ["bool_and(bool) bool", "every(bool) bool"] {
        unordered(r.aggregate(signature, |_| fold(|pair| bools(pair, |a, b| a && b))));
    }
    unordered(r.aggregate("bool_or(bool) bool", |_| fold(|pair| bools(pair, |a, b| a || b))));
    for signature in ["bit_and(int2) int2", "bit_and(int4) int4", "bit_and(int8) int8"] {
        unordered(r.aggregate(signature, |_| fold(|pair| bits(pair, |a, b| a & b))));
    }
    for signature in ["bit_or(int2) int2", "bit_or(int4) int4", "bit_or(int8) int8"] {
        unordered(r.aggregate(signature, |_| fold(|pair| bits(pair, |a, b| a | b))));
    }
    for signature in ["bit_xor(int2) int2", "bit_xor(int4) int4", "bit_xor(int8) int8"] {
        unordered(r.aggregate(signature, |_| fold(|pair| bits(pair, |a, b| a ^ b))));
    }
    unordered(r.aggregate("bit_and(bit) bit", |_| fold(bit_strings::and)));
    unordered(r.aggregate("bit_or(bit) bit", |_| fold(bit_strings::or)));
    unordered(r.aggregate("bit_xor(bit) bit", |_| fold(bit_strings::xor)));
    unordered(r.aggregate("sum(money) money", |_| fold(money::add)));
    unordered(
        r.aggregate("range_intersect_agg(anyrange) anyrange", |_| fold(ranges::intersection)),
    );
    r.aggregate("any_value(anyelement) anyelement", |_| fold(|pair| Ok(pair[0].clone())));
}

pub(super) fn register_late(r: &mut Registry) {
    let signature = "range_intersect_agg(anymultirange) anymultirange";
    unordered(r.aggregate(signature, |_| fold(multiranges::intersection)));
    register_extremes(r, "min(tid) tid", "max(tid) tid");
    register_extremes(r, "min(bytea) bytea", "max(bytea) bytea");
    register_extremes(r, "min(record) record", "max(record) record");
}

pub(crate) fn register_extremes(r: &mut Registry, min: &'static str, max: &'static str) {
    unordered(r.aggregate(min, MIN));
    unordered(r.aggregate(max, MAX));
}

const MIN: New = |bound| Box::new(Extreme::new(bound, false));
const MAX: New = |bound| Box::new(Extreme::new(bound, true));

/// As PostgreSQL has them: no bool, uuid or jsonb.
const EXTREMES: &[(&str, New)] = &[
    ("min(int2) int2", MIN),
    ("min(int4) int4", MIN),
    ("min(int8) int8", MIN),
    ("min(float4) float4", MIN),
    ("min(float8) float8", MIN),
    ("min(numeric) numeric", MIN),
    ("min(text) text", MIN),
    ("min(bpchar) bpchar", MIN),
    ("min(date) date", MIN),
    ("min(time) time", MIN),
    ("min(timetz) timetz", MIN),
    ("min(timestamp) timestamp", MIN),
    ("min(timestamptz) timestamptz", MIN),
    ("min(interval) interval", MIN),
    ("min(oid) oid", MIN),
    ("min(inet) inet", MIN),
    ("min(money) money", MIN),
    ("min(citext) citext", MIN),
    ("min(anyarray) anyarray", MIN),
    ("min(anyenum) anyenum", MIN),
    ("max(anyenum) anyenum", MAX),
    ("max(int2) int2", MAX),
    ("max(int4) int4", MAX),
    ("max(int8) int8", MAX),
    ("max(float4) float4", MAX),
    ("max(float8) float8", MAX),
    ("max(numeric) numeric", MAX),
    ("max(text) text", MAX),
    ("max(bpchar) bpchar", MAX),
    ("max(date) date", MAX),
    ("max(time) time", MAX),
    ("max(timetz) timetz", MAX),
    ("max(timestamp) timestamp", MAX),
    ("max(timestamptz) timestamptz", MAX),
    ("max(interval) interval", MAX),
    ("max(oid) oid", MAX),
    ("max(inet) inet", MAX),
    ("max(money) money", MAX),
    ("max(citext) citext", MAX),
    ("max(anyarray) anyarray", MAX),
];

struct Extreme {
    best: Datum,
    best_bytes: usize,
    ty: SqlType,
    greatest: bool,
    order: Option<datum::TextOrder>,
}

impl Extreme {
    fn new(bound: &expr::BoundFunction, greatest: bool) -> Self {
        let ty = bound.arg_types.first().map_or(SqlType::Text, |ty| ty.ty.clone());
        Self { best: Datum::Null, best_bytes: 0, ty, greatest, order: bound.order.clone() }
    }

    fn add(&mut self, value: &Datum) {
        if value.is_null() {
            return;
        }
        let better = self.best.is_null() || {
            let order = datum::compare_in(self.order.as_ref(), &self.ty, value, &self.best);
            if self.greatest { order.is_gt() } else { order.is_lt() }
        };
        if better {
            self.best = value.clone();
            self.best_bytes = value.size_bytes();
        }
    }
}

impl Accumulator for Extreme {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        if let Datum::Record(record) = first(args)
            && let Some(ty) = record.types.iter().find(|ty| !ty.has_equality())
        {
            let message =
                format!("could not identify a comparison function for type {}", ty.name());
            return Err(SqlError::new("42883", message));
        }
        self.add(first(args));
        Ok(())
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        vec![self.best]
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        self.add(first(&state));
        Ok(())
    }

    fn finish(&self, _: &EvalContext<'_>) -> EvalResult {
        Ok(self.best.clone())
    }

    fn size_bytes(&self) -> usize {
        64 + self.best_bytes
    }
}

/// Combines values two by two, nulls left out.
struct Fold {
    kept: Datum,
    /// Only the first value can be large: `any_value` keeps it.
    first_bytes: usize,
    combine: fn(&[Datum]) -> EvalResult,
}

fn fold(combine: fn(&[Datum]) -> EvalResult) -> Box<dyn Accumulator> {
    Box::new(Fold { kept: Datum::Null, first_bytes: 0, combine })
}

impl Fold {
    fn add(&mut self, value: &Datum) -> Result<()> {
        if value.is_null() {
            return Ok(());
        }
        if self.kept.is_null() {
            (self.kept, self.first_bytes) = (value.clone(), value.size_bytes());
        } else {
            self.kept = (self.combine)(&[self.kept.clone(), value.clone()])?;
        }
        Ok(())
    }
}

impl Accumulator for Fold {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        self.add(first(args))
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        vec![self.kept]
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        self.add(first(&state))
    }

    fn finish(&self, _: &EvalContext<'_>) -> EvalResult {
        Ok(self.kept.clone())
    }

    fn size_bytes(&self) -> usize {
        64 + self.first_bytes
    }
}

fn bools(pair: &[Datum], combine: fn(bool, bool) -> bool) -> EvalResult {
    Ok(combine(boolean(pair, 0)?, boolean(pair, 1)?).into())
}

fn bits(pair: &[Datum], combine: fn(i64, i64) -> i64) -> EvalResult {
    match pair[0].as_i64().zip(pair[1].as_i64()) {
        Some((a, b)) => expr::cast::integer(combine(a, b), &pair[0].natural_type()),
        None => mismatch(pair),
    }
}
