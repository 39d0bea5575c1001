//! Functions that yield rows: generate_series, generate_subscripts, unnest, string_to_table.

use crate::args::{array, int4, interval, numeric, text, timestamp, timestamptz};
use crate::arrays::string_parts;
use crate::rows::{ROWS_MAX, Rows, check_rows, one_column, too_many};
use datum::{Datum, Interval, Numeric, TimeZone, datetime, keywords};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::series::zero_step;
use expr::work::STEP;
use expr::{Integers, Invocation, Result, Volatility};
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    for signature in [
        "generate_series(int4, int4) int4",
        "generate_series(int4, int4, int4) int4",
        "generate_series(int8, int8) int8",
        "generate_series(int8, int8, int8) int8",
    ] {
        r.set(signature, integers);
    }
    for signature in [
        "generate_series(numeric, numeric) numeric",
        "generate_series(numeric, numeric, numeric) numeric",
    ] {
        r.set(signature, numerics);
    }
    r.set("generate_series(timestamp, timestamp, interval) timestamp", |args, call| {
        let step = interval(args, 2)?;
        series(timestamp(args, 0)?, timestamp(args, 1)?, step, Datum::Timestamp, |t| {
            call.ctx.charge(STEP)?;
            datetime::timestamp_add(t, step)
        })
    });
    r.volatility(Volatility::Stable);
    r.set("generate_series(timestamptz, timestamptz, interval) timestamptz", |args, call| {
        let (step, zone) = (interval(args, 2)?, &call.ctx.types.timezone);
        series(timestamptz(args, 0)?, timestamptz(args, 1)?, step, Datum::Timestamptz, |t| {
            call.ctx.charge(STEP)?;
            datetime::timestamptz_add(t, step, zone)
        })
    });
    r.volatility(Volatility::Immutable);
    for signature in [
        "generate_subscripts(anyarray, int4) int4",
        "generate_subscripts(anyarray, int4, bool) int4",
    ] {
        r.set(signature, |args, _| {
            let value = array(args, 0)?;
            let at = usize::try_from(i64::from(int4(args, 1)?) - 1).ok();
            let Some(dim) = at.and_then(|at| value.dims.get(at)) else { return Ok(Vec::new()) };
            check_rows(dim.length as usize)?;
            let mut subscripts: Vec<i32> = (dim.lower..dim.lower + dim.length).collect();
            if args.get(2) == Some(&Datum::Bool(true)) {
                subscripts.reverse();
            }
            Ok(subscripts.into_iter().map(|at| vec![Datum::Int4(at)]).collect())
        });
    }
    r.set("unnest(anyarray) anyelement", |args, _| {
        one_column(array(args, 0)?.items.iter().cloned())
    });
    for signature in ["string_to_table(text, text) text", "string_to_table(text, text, text) text"]
    {
        r.set(signature, |args, _| {
            one_column(string_parts(args)?.unwrap_or_default().into_iter())
        })
        .strict = false;
    }
    r.set_of("_pg_expandarray(anyarray) record", "x anyelement, n int4", |args, _| {
        let value = array(args, 0)?;
        check_rows(value.len())?;
        // `n` counts from 1 whatever the lower bound is. One subscript of a matrix yields NULL.
        let length = value.dims.first().map_or(0, |dim| dim.length);
        let element = |item: &Datum| if value.dims.len() == 1 { item.clone() } else { Datum::Null };
        let numbered = value.items.iter().zip(1..=length);
        Ok(numbered.map(|(item, n)| vec![element(item), Datum::Int4(n)]).collect())
    });
    // See `Resolver::with_shape`.
    r.strict("record_fields(anyelement) anyelement", |args, _| Ok(args[0].clone()));
    r.set_of(
        "pg_get_keywords() record",
        "word text, catcode char, barelabel bool, catdesc text, baredesc text",
        |_, _| Ok(keywords::all().into_iter().map(keyword_row).collect()),
    );
}

pub(crate) fn register_late(r: &mut Registry) {
    r.set("generate_series(timestamptz, timestamptz, interval, text) timestamptz", |args, call| {
        let (step, zone) =
            (interval(args, 2)?, TimeZone::parse_abbreviation_first(text(args, 3)?)?);
        series(timestamptz(args, 0)?, timestamptz(args, 1)?, step, Datum::Timestamptz, |t| {
            call.ctx.charge(STEP)?;
            datetime::timestamptz_add(t, step, &zone)
        })
    });
}

fn keyword_row(word: &str) -> Vec<Datum> {
    let (code, category) = match (keywords::may_be_name(word), keywords::may_be_function(word)) {
        (true, true) => (b'U', "unreserved"),
        (true, false) => (b'C', "unreserved (cannot be function or type name)"),
        (false, true) => (b'T', "reserved (can be function or type name)"),
        (false, false) => (b'R', "reserved"),
    };
    let is_bare_label = keywords::may_be_bare_label(word);
    vec![
        Datum::text(word),
        Datum::Char(code),
        Datum::Bool(is_bare_label),
        Datum::text(category),
        Datum::text(if is_bare_label { "can be bare label" } else { "requires AS" }),
    ]
}

fn integers(args: &[Datum], call: &Invocation<'_>) -> Rows {
    let mut rows = Vec::new();
    for value in Integers::new(args, call.result_type())? {
        call.ctx.charge(STEP)?;
        rows.push(vec![value?]);
        if rows.len() > ROWS_MAX {
            return Err(too_many());
        }
    }
    Ok(rows)
}

fn numerics(args: &[Datum], call: &Invocation<'_>) -> Rows {
    let one = Numeric::ONE;
    let (start, stop) = (numeric(args, 0)?, numeric(args, 1)?);
    let step = if args.len() > 2 { numeric(args, 2)? } else { &one };
    for (value, what) in [(start, "start"), (stop, "stop"), (step, "step")] {
        if !value.is_finite() {
            let noun = if what == "step" { "step size" } else { what };
            let which = if value.is_nan() { "NaN" } else { "infinity" };
            let value = if what == "step" { noun.to_owned() } else { format!("{noun} value") };
            return Err(SqlError::invalid_parameter(format!("{value} cannot be {which}")));
        }
    }
    if step.is_zero() {
        return Err(zero_step());
    }
    let mut rows = Vec::new();
    let (mut at, mut bytes) = (start.clone(), 0);
    while if step.is_negative() { at >= *stop } else { at <= *stop } {
        let row = vec![Datum::Numeric(at.clone())];
        call.ctx.charge_for(&row)?;
        bytes += row[0].size_bytes();
        check_bytes(bytes)?;
        rows.push(row);
        if rows.len() > ROWS_MAX {
            return Err(too_many());
        }
        at = at.add(step);
    }
    Ok(rows)
}

fn series(
    start: i64,
    stop: i64,
    step: Interval,
    wrap: fn(i64) -> Datum,
    next: impl Fn(i64) -> Result<i64>,
) -> Rows {
    let direction = step.span_micros().signum();
    if direction == 0 {
        return Err(zero_step());
    }
    if step.is_infinite() {
        return Err(SqlError::invalid_parameter("step size cannot be infinite"));
    }
    let mut rows = Vec::new();
    let mut at = start;
    while if direction > 0 { at <= stop } else { at >= stop } {
        rows.push(vec![wrap(at)]);
        if rows.len() > ROWS_MAX {
            return Err(too_many());
        }
        if datetime::is_timestamp_infinite(at) {
            break;
        }
        at = next(at)?;
    }
    Ok(rows)
}
