//! What `SET a[i] = ...`, `a[i:j]`, `j['k']` and `c.field` compute: the whole value with one part
//! replaced. Only the planner calls these functions.
//! <https://www.postgresql.org/docs/15/arrays.html#ARRAYS-MODIFYING>

use crate::args::{array, boolean, int4};
use crate::operators::{own, path_of};
use datum::blanks::TrimBlanks;
use datum::{ArrayDim, ArrayValue, Datum, Jsonb};
use expr::limits::{DIMENSIONS_MAX, check_bytes, check_items};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Of an array that an assignment extends: what fits into the largest value.
const ITEMS_MAX: usize = expr::limits::VALUE_BYTES_MAX / size_of::<Datum>();

pub(crate) fn register(r: &mut Registry) {
    r.lenient("array_assign_element(anyarray, int4[], anyelement) anyarray", element);
    // The bounds are lower and upper in turn; the flags say which of them were written.
    r.lenient("array_assign_slice(anyarray, int4[], bool[], anyarray) anyarray", slice);
    // The flag says whether NULL counts as an empty array instead of an empty object.
    r.lenient("jsonb_assign(jsonb, text[], bool, jsonb) jsonb", jsonb);
    r.lenient("record_assign_field(anyelement, int4, any) anyelement", field);
}

/// The first and last subscript in one dimension.
type Bounds = RangeInclusive<i64>;

fn element(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    check_place(args, call)?;
    let old = array_or_empty(args, call)?;
    let subscripts = array(args, 1)?.items.iter().map(|at| subscript(at).map(|at| at..=at));
    let part = subscripts.collect::<Result<Vec<_>>>()?;
    if !old.dims.is_empty() && old.dims.len() != part.len() {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    replaced(old, &part, &args[2..], call)
}

fn slice(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    check_place(args, call)?;
    let old = array_or_empty(args, call)?;
    let written = array(args, 1)?.items.iter().zip(&array(args, 2)?.items);
    let written = written.map(|(bound, is_written)| {
        matches!(is_written, Datum::Bool(true)).then(|| subscript(bound)).transpose()
    });
    let written = written.collect::<Result<Vec<Option<i64>>>>()?;
    let Datum::Array(source) = &args[3] else { return Ok(Datum::Array(Arc::new(old))) };
    if !old.dims.is_empty() && old.dims.len() < written.len() / 2 {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    let mut part = Vec::new();
    for dimension in 0..old.dims.len().max(written.len() / 2) {
        let present = old.dims.get(dimension).map(bounds);
        let bound = |at: usize| written.get(at).copied().flatten();
        let first = bound(2 * dimension).or(present.as_ref().map(|all| *all.start()));
        let last = bound(2 * dimension + 1).or(present.as_ref().map(|all| *all.end()));
        let (Some(first), Some(last)) = (first, last) else {
            return Err(subscript_error("array slice subscript must provide both boundaries")
                .with_detail("When assigning to a slice of an empty array value, slice boundaries must be fully specified."));
        };
        if first > last {
            return Err(subscript_error("upper bound cannot be less than lower bound"));
        }
        part.push(first..=last);
    }
    replaced(old, &part, &source.items, call)
}

/// `array` with the items within `part` taken from `source`. An array of one dimension grows as needed.
fn replaced(
    mut array: ArrayValue,
    part: &[Bounds],
    source: &[Datum],
    call: &Invocation<'_>,
) -> EvalResult {
    if part.is_empty() || part.len() > DIMENSIONS_MAX {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    let old: Vec<Bounds> = array.dims.iter().map(bounds).collect();
    let is_within =
        |(part, all): (&Bounds, &Bounds)| all.contains(part.start()) && all.contains(part.end());
    let new = match (&*old, part) {
        ([], _) => part.to_vec(),
        ([old], [part]) => {
            let widened = *old.start().min(part.start())..=*old.end().max(part.end());
            vec![widened]
        }
        _ if part.iter().zip(&old).all(is_within) => old.clone(),
        _ => return Err(subscript_error("array subscript out of range")),
    };
    let size = item_count(&new)?;
    let source = source.get(..item_count(part)?);
    let source = source.ok_or_else(|| subscript_error("source array too small"))?;
    call.ctx.charge(size * size_of::<Datum>())?;
    metering::reserve(2 * size * size_of::<Datum>());
    let before = old.first().map_or(0, |old| length(&(*new[0].start()..=*old.start())) - 1);
    array.items.splice(..0, std::iter::repeat_n(Datum::Null, before));
    array.items.resize(size, Datum::Null);
    for (number, item) in source.iter().enumerate() {
        // From the last dimension, which varies fastest, to the first.
        let (mut rest, mut at, mut stride) = (number, 0, 1);
        for (part, all) in part.iter().zip(&new).rev() {
            at += stride * (length(&(*all.start()..=*part.start())) - 1 + rest % length(part));
            (rest, stride) = (rest / length(part), stride * length(all));
        }
        array.items[at] = item.clone();
    }
    check_items(&array.items)?;
    array.dims = new.iter().map(dimension).collect::<Result<_>>()?;
    Ok(Datum::Array(Arc::new(array)))
}

/// The arguments between the old value and the new part say where that goes. None is NULL.
fn check_place(args: &[Datum], call: &Invocation<'_>) -> Result<()> {
    if args[1..args.len() - 1].iter().any(Datum::is_null) { Err(misused(call)) } else { Ok(()) }
}

/// For arguments that the planner never passes.
fn misused(call: &Invocation<'_>) -> SqlError {
    SqlError::invalid_parameter(format!("invalid arguments to {}", call.bound.def.name))
}

fn array_or_empty(args: &[Datum], call: &Invocation<'_>) -> Result<ArrayValue> {
    match (&args[0], call.result_type().element_type()) {
        (Datum::Array(array), _) => Ok(ArrayValue::clone(array)),
        (Datum::Null, Some(element)) => Ok(ArrayValue::empty(element)),
        _ => Err(misused(call)),
    }
}

fn subscript(value: &Datum) -> Result<i64> {
    let null = || {
        SqlError::new(
            sqlstate::NULL_VALUE_NOT_ALLOWED,
            "array subscript in assignment must not be null",
        )
    };
    value.as_i64().ok_or_else(null)
}

fn bounds(dimension: &ArrayDim) -> Bounds {
    let first = i64::from(dimension.lower);
    first..=first + i64::from(dimension.length) - 1
}

fn dimension(bounds: &Bounds) -> Result<ArrayDim> {
    let ends = (i32::try_from(*bounds.start()), i32::try_from(*bounds.end() + 1));
    match ends {
        (Ok(lower), Ok(after)) => Ok(ArrayDim { length: after - lower, lower }),
        _ => {
            let message = format!("array lower bound is too large: {}", bounds.start());
            Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
        }
    }
}

fn length(bounds: &Bounds) -> usize {
    usize::try_from(bounds.end() - bounds.start() + 1).unwrap_or(0)
}

fn item_count(dimensions: &[Bounds]) -> Result<usize> {
    let count = dimensions.iter().map(length).try_fold(1, usize::checked_mul);
    count.filter(|count| *count <= ITEMS_MAX).ok_or_else(|| {
        SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("array size exceeds the maximum allowed ({ITEMS_MAX})"),
        )
    })
}

fn subscript_error(message: &str) -> SqlError {
    SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message)
}

fn jsonb(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    check_place(args, call)?;
    check_items(args)?;
    let path: Option<Vec<Arc<str>>> = path_of(args, 1)?.into_iter().collect();
    let null = || {
        SqlError::new(
            sqlstate::NULL_VALUE_NOT_ALLOWED,
            "jsonb subscript in assignment must not be null",
        )
    };
    let path = path.ok_or_else(null)?;
    if path.len() > datum::json::DEPTH_MAX as usize {
        return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
    }
    let old = match &args[0] {
        Datum::Jsonb(old) => Jsonb::clone(old),
        _ if boolean(args, 2)? => Jsonb::Array(Vec::new()),
        _ => Jsonb::object(Vec::new()),
    };
    let value = match &args[3] {
        Datum::Jsonb(value) => Jsonb::clone(value),
        _ => Jsonb::Null,
    };
    let new = JsonbPath { path: &path, call, padding: 0 }.set(Some(old), 0, value)?;
    crate::json_build::check_depth(&new)?;
    Ok(own(new))
}

struct JsonbPath<'a> {
    path: &'a [Arc<str>],
    call: &'a Invocation<'a>,
    /// How many nulls have been added before indexes beyond the end of an array.
    padding: usize,
}

impl JsonbPath<'_> {
    /// `old` with `value` at the path from `depth` on. What is missing on the way is created: an
    /// array if an integer follows, else an object.
    fn set(&mut self, old: Option<Jsonb>, depth: usize, value: Jsonb) -> Result<Jsonb> {
        let Some(key) = self.path.get(depth).cloned() else { return Ok(value) };
        let (index, position) = (key.trim_start_blanks().parse::<i32>().ok(), depth + 1);
        let (mut items, index) = match (old, index) {
            (Some(Jsonb::Array(items)), Some(index)) => (items, index),
            (None, Some(index)) => (Vec::new(), index.max(0)),
            (Some(Jsonb::Object(object)), _) => {
                let mut entries = object.into_entries();
                let found = entries.iter().position(|(own, _)| **own == *key);
                let inner = found.map(|at| entries.remove(at).1);
                entries.push((Box::from(&*key), self.set(inner, position, value)?));
                return Ok(Jsonb::object(entries));
            }
            (None, None) => return self.set(Some(Jsonb::object(Vec::new())), depth, value),
            (Some(Jsonb::Array(_)), None) => {
                let message =
                    format!("path element at position {position} is not an integer: \"{key}\"");
                return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message));
            }
            (Some(_), _) => {
                return Err(SqlError::invalid_parameter("cannot replace existing key")
                    .with_detail(
                        "The path assumes key is a composite object, but it is a scalar value.",
                    ));
            }
        };
        let from_end = || items.len().checked_sub(index.unsigned_abs() as usize);
        let at = usize::try_from(index).ok().or_else(from_end).ok_or_else(|| {
            SqlError::invalid_parameter(format!(
                "path element at position {position} is out of range: {index}"
            ))
        })?;
        let inner = items.get_mut(at).map(|item| std::mem::replace(item, Jsonb::Null));
        if inner.is_none() {
            self.padding += at - items.len();
            check_bytes(self.padding * size_of::<Jsonb>())?;
            self.call.ctx.charge(at * size_of::<Jsonb>())?;
            items.resize(at + 1, Jsonb::Null);
        }
        items[at] = self.set(inner, position, value)?;
        Ok(Jsonb::Array(items))
    }
}

fn field(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    check_place(args, call)?;
    let defined = call.result_type().defined();
    let Some((defined, composite)) = defined.and_then(|own| Some((own, own.composite()?))) else {
        return Err(misused(call));
    };
    let is_fitting =
        |at: &usize| composite.fields.get(*at).is_some_and(|own| own.ty == *call.arg_type(2));
    let Some(at) = usize::try_from(int4(args, 1)?).ok().filter(is_fitting) else {
        return Err(misused(call));
    };
    let mut fields = match &args[0] {
        Datum::Record(record) => record.fields.clone(),
        _ => Vec::new(),
    };
    fields.resize(composite.fields.len(), Datum::Null);
    fields[at] = args[2].clone();
    check_items(&fields)?;
    Ok(defined.record(fields))
}

/// `p[0] = x`. A NULL point stays NULL, and a NULL coordinate changes nothing.
pub(crate) fn register_points(r: &mut Registry) {
    r.lenient("point_assign(point, int4, float8) point", |args, _| {
        let at = subscript(&args[1])?;
        let Some(value) = args[2].as_f64().filter(|_| !args[0].is_null()) else {
            return Ok(args[0].clone());
        };
        let mut point = crate::geometry::point(args, 0)?;
        match at {
            0 => point.x = value,
            1 => point.y = value,
            _ => return Err(subscript_error("array subscript out of range")),
        }
        Ok(datum::Figure::Point(point).into())
    });
}
