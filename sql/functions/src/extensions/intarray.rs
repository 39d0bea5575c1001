//! Operators and functions of the extension `intarray`, for integer arrays without NULLs.
//!
//! `&&`, `@>` and `<@` are those of all arrays. <https://www.postgresql.org/docs/18/intarray.html>

use crate::args::{array, int4, int4_or, mismatch, text, text_or};
use datum::boolean_query::BooleanQuery;
use datum::{Datum, SqlType};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;

pub(crate) fn register(r: &mut Registry) {
    r.operator("# _int4 int4", |args, _| Ok((array(args, 0)?.len() as i32).into()));
    r.operator("_int4 # int4 int4", |args, _| {
        let wanted = int4(args, 1)?;
        Ok(integers(args, 0)?
            .iter()
            .position(|own| *own == wanted)
            .map_or(0, |at| at as i32 + 1)
            .into())
    });
    r.operator_function("icount(_int4) int4", "#");
    r.operator_function("idx(_int4, int4) int4", "#");
    r.strict("intset(int4) _int4", |args, _| of(integers(args, 0)?));
    r.strict("sort(_int4) _int4", |args, _| sorted(args, "asc"));
    r.strict("sort(_int4, text) _int4", |args, _| sorted(args, text_or(args, 1, "asc")?));
    r.strict("sort_asc(_int4) _int4", |args, _| sorted(args, "asc"));
    r.strict("sort_desc(_int4) _int4", |args, _| sorted(args, "desc"));
    r.strict("uniq(_int4) _int4", |args, _| {
        let mut all = integers(args, 0)?;
        all.dedup();
        of(all)
    });
    r.strict("subarray(_int4, int4) _int4", subarray);
    r.strict("subarray(_int4, int4, int4) _int4", subarray);
    for signature in ["_int4 + int4 _int4", "_int4 + _int4 _int4"] {
        r.operator(signature, |args, _| {
            check_bytes(args.iter().map(Datum::size_bytes).sum())?;
            of([integers(args, 0)?, integers(args, 1)?].concat())
        });
    }
    r.operator("_int4 - int4 _int4", |args, _| {
        let unwanted = int4(args, 1)?;
        of(integers(args, 0)?.into_iter().filter(|own| *own != unwanted))
    });
    r.operator("_int4 - _int4 _int4", |args, _| of(&set(args, 0)? - &set(args, 1)?));
    for signature in ["_int4 | int4 _int4", "_int4 | _int4 _int4"] {
        r.operator(signature, |args, _| of(&set(args, 0)? | &set(args, 1)?));
    }
    r.operator("_int4 & _int4 _int4", |args, _| of(&set(args, 0)? & &set(args, 1)?));
    r.operator("_int4 @@ query_int bool", |args, _| satisfies(&set(args, 0)?, text(args, 1)?));
    r.operator("query_int ~~ _int4 bool", |args, _| satisfies(&set(args, 1)?, text(args, 0)?));
}

/// The elements of an array, or a single integer.
fn integers(args: &[Datum], index: usize) -> Result<Vec<i32>> {
    let items = args[index].as_array().map_or(&args[index..=index], |array| &array.items);
    let integer = |item: &Datum| match item {
        Datum::Int4(value) => Ok(*value),
        Datum::Null => {
            Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"))
        }
        _ => mismatch(args),
    };
    items.iter().map(integer).collect()
}

fn set(args: &[Datum], index: usize) -> Result<BTreeSet<i32>> {
    integers(args, index).map(BTreeSet::from_iter)
}

fn of(integers: impl IntoIterator<Item = i32>) -> EvalResult {
    Ok(Datum::array(SqlType::Int4, integers.into_iter().map(Datum::Int4).collect()))
}

/// It keeps the array's dimensions.
fn sorted(args: &[Datum], direction: &str) -> EvalResult {
    let mut all = integers(args, 0)?;
    match direction.to_ascii_lowercase().as_str() {
        _ if all.len() < 2 => {}
        "asc" => all.sort_unstable(),
        "desc" => all.sort_unstable_by(|a, b| b.cmp(a)),
        _ => {
            return Err(SqlError::invalid_parameter(
                "second parameter must be \"ASC\" or \"DESC\"",
            ));
        }
    }
    let (element, dims) = (SqlType::Int4, array(args, 0)?.dims.clone());
    Ok(Datum::Array(
        datum::ArrayValue { element, dims, items: all.into_iter().map(Datum::Int4).collect() }
            .into(),
    ))
}

/// A negative start counts from the end. A negative length leaves so many elements out there, and zero leaves none out.
fn subarray(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let all = integers(args, 0)?;
    let (count, length) = (all.len() as i64, i64::from(int4_or(args, 2, 0)?));
    let start = match i64::from(int4(args, 1)?) {
        start @ ..0 => count + start,
        start => (start - 1).max(0),
    };
    let end = if length > 0 { start + length } else { count + length };
    of((0..).zip(all).filter(|(at, _)| (start..end).contains(at)).map(|(_, own)| own))
}

fn satisfies(set: &BTreeSet<i32>, query: &str) -> EvalResult {
    Ok(BooleanQuery::of_integers(query)?.holds(|own| set.contains(own)).into())
}
