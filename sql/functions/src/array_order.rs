//! `array_sort` and `array_reverse`, which reorder the first dimension of an array.

use crate::args::array;
use datum::{ArrayValue, Datum};
use expr::registry::Registry;
use expr::{EvalResult, Invocation};
use sql_error::SqlError;
use std::cmp::Ordering;
use std::sync::Arc;

pub(crate) fn register(r: &mut Registry) {
    r.strict("array_reverse(anyarray) anyarray", |args, _| {
        let source = array(args, 0)?;
        let mut parts = slices(source);
        parts.reverse();
        Ok(rearranged(source, &parts))
    });
    for signature in [
        "array_sort(anyarray) anyarray",
        "array_sort(array anyarray, descending bool) anyarray",
        "array_sort(array anyarray, descending bool, nulls_first bool) anyarray",
    ] {
        r.strict(signature, sort);
    }
}

/// The items under each subscript of the first dimension.
pub(crate) fn slices(source: &ArrayValue) -> Vec<&[Datum]> {
    let width: usize = source.dims.iter().skip(1).map(|dim| dim.length as usize).product();
    source.items.chunks(width.max(1)).collect()
}

/// An array of some [`slices`] of `source`, with its lower bounds.
pub(crate) fn rearranged(source: &ArrayValue, parts: &[&[Datum]]) -> Datum {
    let mut dims = if parts.is_empty() { Vec::new() } else { source.dims.clone() };
    if let Some(first) = dims.first_mut() {
        first.length = parts.len() as i32;
    }
    let element = source.element.clone();
    Datum::Array(Arc::new(ArrayValue { element, dims, items: parts.concat() }))
}

fn sort(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let source = array(args, 0)?;
    let is_descending = args.get(1).and_then(Datum::as_bool).unwrap_or(false);
    let nulls_first = args.get(2).and_then(Datum::as_bool).unwrap_or(is_descending);
    let element = call.arg_type(0).element_type().unwrap_or_else(|| source.element.clone());
    let mut parts = slices(source);
    if parts.len() > 1 && !element.has_equality() {
        let message =
            format!("could not identify a comparison function for type {}", element.name());
        return Err(SqlError::unsupported_text(message));
    }
    // NULLs inside a subarray compare as they do in any array: above all values.
    let nulls_are_low = source.dims.len() == 1 && nulls_first != is_descending;
    let items = |(a, b): (&Datum, &Datum)| match (a.is_null(), b.is_null()) {
        (false, false) => datum::compare_in(call.bound.order.as_ref(), &element, a, b),
        (a, b) if nulls_are_low => b.cmp(&a),
        (a, b) => a.cmp(&b),
    };
    call.ctx.sort(&mut parts, |a, b| {
        let difference = a.iter().zip(b.iter()).map(items).find(|order| order.is_ne());
        let order = difference.unwrap_or(Ordering::Equal);
        if is_descending { order.reverse() } else { order }
    })?;
    Ok(rearranged(source, &parts))
}
