//! `enum_first`, `enum_last` and `enum_range`. They read the argument's type, so NULL is as good as any value.

use datum::Datum;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Volatility};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    r.lenient("enum_first(anyenum) anyenum", |_, call| end(values(call).next(), call));
    r.lenient("enum_last(anyenum) anyenum", |_, call| end(values(call).next_back(), call));
    r.lenient("enum_range(anyenum) anyarray", |_, call| range(&Datum::Null, &Datum::Null, call));
    r.lenient("enum_range(anyenum, anyenum) anyarray", |args, call| {
        range(&args[0], &args[1], call)
    });
    r.volatility(Volatility::Immutable);
}

fn values<'a>(call: &'a Invocation<'_>) -> impl DoubleEndedIterator<Item = Datum> + 'a {
    call.arg_type(0).defined().into_iter().flat_map(|ty| ty.values())
}

fn end(value: Option<Datum>, call: &Invocation<'_>) -> EvalResult {
    let empty = || {
        SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("enum {} contains no values", call.arg_type(0)),
        )
    };
    value.ok_or_else(empty)
}

/// A NULL bound is open.
fn range(lower: &Datum, upper: &Datum, call: &Invocation<'_>) -> EvalResult {
    let within = values(call).filter(|value| (lower.is_null() || lower <= value) && value <= upper);
    Ok(Datum::array(call.arg_type(0).clone(), within.collect()))
}
