//! Constructors, operators and functions of the range types.

use crate::args::{mismatch, range, range_set};
use datum::{Cut, Datum, Range, RangeSet, SqlType};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Kernel};
use sql_error::{SqlError, sqlstate};

/// The lower and the upper bound of a range that is not empty.
pub(crate) type Cuts<'a> = (&'a Cut, &'a Cut);

pub(crate) fn register(r: &mut Registry) {
    for ty in SqlType::SCALARS {
        let SqlType::Range(range) = &ty else { continue };
        let (name, bound) = (ty.catalog_name(), range.element().catalog_name());
        r.lenient(format!("{name}({bound}, {bound}) {name}").leak(), construct);
        r.lenient(format!("{name}({bound}, {bound}, text) {name}").leak(), construct);
    }
    register_bounds(r, "anyrange");
    register_tests(r, "anyrange", "anyrange");
    r.operator("anyrange * anyrange anyrange", |args, _| intersection(args));
    r.operator("anyrange + anyrange anyrange", union);
    r.operator("anyrange - anyrange anyrange", difference);
    r.strict("range_merge(anyrange, anyrange) anyrange", |args, _| merge(args));
}

fn construct(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let SqlType::Range(ty) = call.result_type() else { return mismatch(args) };
    let flags = args.get(2).map_or(Some("[)"), Datum::as_str).ok_or_else(|| {
        SqlError::new(sqlstate::DATA_EXCEPTION, "range constructor flags argument must not be null")
    })?;
    let [open @ (b'[' | b'('), close @ (b']' | b')')] = flags.as_bytes() else {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid range bound flags")
            .with_hint("Valid values are \"[]\", \"[)\", \"(]\", and \"()\"."));
    };
    let lower = Cut::lower(args[0].clone(), *open == b'[');
    Ok(Range::new(ty.clone(), lower, Cut::upper(args[1].clone(), *close == b']'))?.into())
}

/// `ty` is `anyrange` or `anymultirange`.
pub(crate) fn register_bounds(r: &mut Registry, ty: &str) {
    fn test(args: &[Datum], holds: fn(Cuts<'_>) -> bool) -> EvalResult {
        Ok(range_set(args, 0)?.hull().is_some_and(holds).into())
    }
    let functions: [(&str, &str, Kernel); 7] = [
        ("lower", "anyelement", |args, _| {
            Ok(range_set(args, 0)?.hull().and_then(|cuts| cuts.0.value()).cloned().into())
        }),
        ("upper", "anyelement", |args, _| {
            Ok(range_set(args, 0)?.hull().and_then(|cuts| cuts.1.value()).cloned().into())
        }),
        ("isempty", "bool", |args, _| Ok(range_set(args, 0)?.hull().is_none().into())),
        ("lower_inc", "bool", |args, _| test(args, |a| matches!(a.0, Cut::Before(_)))),
        ("upper_inc", "bool", |args, _| test(args, |a| matches!(a.1, Cut::After(_)))),
        ("lower_inf", "bool", |args, _| test(args, |a| *a.0 == Cut::Start)),
        ("upper_inf", "bool", |args, _| test(args, |a| *a.1 == Cut::End)),
    ];
    for (name, result, kernel) in functions {
        r.strict(format!("{name}({ty}) {result}").leak(), kernel);
    }
}

/// `left` and `right` are `anyrange` or `anymultirange`.
pub(crate) fn register_tests(r: &mut Registry, left: &str, right: &str) {
    /// False if either is empty.
    fn test(args: &[Datum], holds: fn(Cuts<'_>, Cuts<'_>) -> bool) -> EvalResult {
        let both = range_set(args, 0)?.hull().zip(range_set(args, 1)?.hull());
        Ok(both.is_some_and(|(a, b)| holds(a, b)).into())
    }
    let mut define = |left: &str, symbol: &str, right: &str, kernel: Kernel| {
        r.operator(format!("{left} {symbol} {right} bool").leak(), kernel);
    };
    define(left, "&&", right, |args, _| {
        Ok(range_set(args, 0)?.overlaps(range_set(args, 1)?).into())
    });
    define(left, "<<", right, |args, _| test(args, |a, b| a.1 <= b.0));
    define(left, ">>", right, |args, _| test(args, |a, b| a.0 >= b.1));
    define(left, "&<", right, |args, _| test(args, |a, b| a.1 <= b.1));
    define(left, "&>", right, |args, _| test(args, |a, b| a.0 >= b.0));
    define(left, "-|-", right, |args, _| {
        Ok(range_set(args, 0)?.is_adjacent_to(range_set(args, 1)?).into())
    });
    let element = (left == right).then_some("anyelement");
    for part in [right].into_iter().chain(element) {
        define(left, "@>", part, |args, _| Ok(contains(range_set(args, 0)?, &args[1]).into()));
    }
    for part in [left].into_iter().chain(element) {
        define(part, "<@", right, |args, _| Ok(contains(range_set(args, 1)?, &args[0]).into()));
    }
}

/// `part` is a range, a multirange or an element.
fn contains(whole: RangeSet<'_>, part: &Datum) -> bool {
    match RangeSet::of(part) {
        Some(set) => set.parts().all(|own| whole.covers(own)),
        None => whole.covers((&Cut::Before(part.clone()), &Cut::After(part.clone()))),
    }
}

pub(crate) fn intersection(args: &[Datum]) -> EvalResult {
    Ok(range(args, 0)?.intersection(range(args, 1)?).into())
}

/// The smallest range that contains both.
fn merge(args: &[Datum]) -> EvalResult {
    let first = range(args, 0)?;
    Ok(match (first.cuts(), range(args, 1)?.cuts()) {
        (None, _) => args[1].clone(),
        (_, None) => args[0].clone(),
        (Some(a), Some(b)) => {
            Range::between(first.ty().clone(), b.0.min(a.0).clone(), a.1.max(b.1).clone()).into()
        }
    })
}

fn union(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    match range(args, 0)?.cuts().zip(range(args, 1)?.cuts()) {
        Some((a, b)) if a.1 < b.0 || b.1 < a.0 => Err(not_contiguous("union")),
        _ => merge(args),
    }
}

fn difference(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let first = range(args, 0)?;
    let Some((a, b)) = first.cuts().zip(range(args, 1)?.cuts()) else { return Ok(args[0].clone()) };
    let (lower, upper) = match (a.0 < b.0, b.1 < a.1) {
        (true, true) => return Err(not_contiguous("difference")),
        (true, false) => (a.0, a.1.min(b.0)),
        (false, _) => (a.0.max(b.1), a.1),
    };
    Ok(Range::between(first.ty().clone(), lower.clone(), upper.clone()).into())
}

fn not_contiguous(operation: &str) -> SqlError {
    SqlError::new(
        sqlstate::DATA_EXCEPTION,
        format!("result of range {operation} would not be contiguous"),
    )
}
