//! Constructors, operators and functions of the range types.

use crate::args::{mismatch, range};
use crate::error::{EvalResult, ExprError};
use crate::registry::{Invocation, Registry};
use datum::{Cut, Datum, Range, SqlType};

/// The lower and the upper bound of a range that is not empty.
type Cuts<'a> = (&'a Cut, &'a Cut);

pub(super) fn register(r: &mut Registry) {
    for ty in SqlType::SCALARS {
        let SqlType::Range(range) = ty else { continue };
        let (name, bound) = (ty.catalog_name(), range.element().catalog_name());
        r.lenient(format!("{name}({bound}, {bound}) {name}").leak(), construct);
        r.lenient(format!("{name}({bound}, {bound}, text) {name}").leak(), construct);
    }
    register_bounds(r);
    register_tests(r);
    r.operator("anyrange * anyrange anyrange", |args, _| intersection(args));
    r.operator("anyrange + anyrange anyrange", union);
    r.operator("anyrange - anyrange anyrange", difference);
    r.strict("range_merge(anyrange, anyrange) anyrange", |args, _| merge(args));
}

fn construct(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let SqlType::Range(ty) = call.result_type() else { return mismatch(args) };
    let flags = args.get(2).map_or(Some("[)"), Datum::as_str).ok_or_else(|| {
        ExprError::new("22000", "range constructor flags argument must not be null")
    })?;
    let [open @ (b'[' | b'('), close @ (b']' | b')')] = flags.as_bytes() else {
        return Err(ExprError::new("42601", "invalid range bound flags")
            .with_hint("Valid values are \"[]\", \"[)\", \"(]\", and \"()\"."));
    };
    let lower = Cut::lower(args[0].clone(), *open == b'[');
    Ok(Range::new(*ty, lower, Cut::upper(args[1].clone(), *close == b']'))?.into())
}

fn register_bounds(r: &mut Registry) {
    fn test(args: &[Datum], holds: fn(Cuts<'_>) -> bool) -> EvalResult {
        Ok(range(args, 0)?.cuts().is_some_and(holds).into())
    }
    r.strict("lower(anyrange) anyelement", |args, _| {
        Ok(range(args, 0)?.cuts().and_then(|cuts| cuts.0.value()).cloned().into())
    });
    r.strict("upper(anyrange) anyelement", |args, _| {
        Ok(range(args, 0)?.cuts().and_then(|cuts| cuts.1.value()).cloned().into())
    });
    r.strict("isempty(anyrange) bool", |args, _| Ok(range(args, 0)?.cuts().is_none().into()));
    r.strict("lower_inc(anyrange) bool", |args, _| test(args, |a| matches!(a.0, Cut::Before(_))));
    r.strict("upper_inc(anyrange) bool", |args, _| test(args, |a| matches!(a.1, Cut::After(_))));
    r.strict("lower_inf(anyrange) bool", |args, _| test(args, |a| *a.0 == Cut::Start));
    r.strict("upper_inf(anyrange) bool", |args, _| test(args, |a| *a.1 == Cut::End));
}

fn register_tests(r: &mut Registry) {
    /// False if either range is empty.
    fn test(args: &[Datum], holds: fn(Cuts<'_>, Cuts<'_>) -> bool) -> EvalResult {
        let both = range(args, 0)?.cuts().zip(range(args, 1)?.cuts());
        Ok(both.is_some_and(|(a, b)| holds(a, b)).into())
    }
    r.operator("anyrange && anyrange bool", |args, _| test(args, |a, b| a.0 < b.1 && b.0 < a.1));
    r.operator("anyrange << anyrange bool", |args, _| test(args, |a, b| a.1 <= b.0));
    r.operator("anyrange >> anyrange bool", |args, _| test(args, |a, b| a.0 >= b.1));
    r.operator("anyrange &< anyrange bool", |args, _| test(args, |a, b| a.1 <= b.1));
    r.operator("anyrange &> anyrange bool", |args, _| test(args, |a, b| a.0 >= b.0));
    r.operator("anyrange -|- anyrange bool", |args, _| test(args, |a, b| a.1 == b.0 || b.1 == a.0));
    for signature in ["anyrange @> anyrange bool", "anyrange @> anyelement bool"] {
        r.operator(signature, |args, _| Ok(contains(range(args, 0)?, &args[1]).into()));
    }
    for signature in ["anyrange <@ anyrange bool", "anyelement <@ anyrange bool"] {
        r.operator(signature, |args, _| Ok(contains(range(args, 1)?, &args[0]).into()));
    }
}

/// `part` is a range or an element.
fn contains(whole: &Range, part: &Datum) -> bool {
    let covers =
        |part: Cuts<'_>| whole.cuts().is_some_and(|own| own.0 <= part.0 && part.1 <= own.1);
    match part {
        Datum::Range(part) => part.cuts().is_none_or(covers),
        element => covers((&Cut::Before(element.clone()), &Cut::After(element.clone()))),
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
            Range::between(first.ty(), b.0.min(a.0).clone(), a.1.max(b.1).clone()).into()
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
    Ok(Range::between(first.ty(), lower.clone(), upper.clone()).into())
}

fn not_contiguous(operation: &str) -> ExprError {
    ExprError::new("22000", format!("result of range {operation} would not be contiguous"))
}
