//! Constructors, operators and functions of the multirange types. Those that ranges have too are in `ranges.rs`.

use crate::args::{mismatch, multirange, range_set};
use crate::ranges;
use datum::{Cut, Datum, Multirange, Range, RangeSet, SqlType};
use expr::registry::Registry;
use expr::{EvalResult, Invocation};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    for ty in SqlType::SCALARS {
        let SqlType::Multirange(range) = &ty else { continue };
        let (name, part) = (ty.catalog_name(), SqlType::Range(range.clone()).catalog_name());
        r.strict(format!("{name}({part}) {name}").leak(), construct);
        r.lenient(format!("{name}({part}...) {name}").leak(), construct);
    }
    r.strict("multirange(anyrange) anymultirange", construct);
    ranges::register_bounds(r, "anymultirange");
    ranges::register_tests(r, "anymultirange", "anymultirange");
    ranges::register_tests(r, "anymultirange", "anyrange");
    ranges::register_tests(r, "anyrange", "anymultirange");
    r.operator("anymultirange + anymultirange anymultirange", |args, _| {
        let (a, b) = (multirange(args, 0)?, multirange(args, 1)?);
        Ok(Multirange::new(a.ty().clone(), [a.ranges(), b.ranges()].concat()).into())
    });
    r.operator("anymultirange * anymultirange anymultirange", |args, _| intersection(args));
    r.operator("anymultirange - anymultirange anymultirange", |args, _| difference(args));
    r.strict("range_merge(anymultirange) anyrange", |args, _| {
        let ty = multirange(args, 0)?.ty().clone();
        Ok(match range_set(args, 0)?.hull() {
            Some((lower, upper)) => Range::between(ty, lower.clone(), upper.clone()).into(),
            None => Range::empty(ty).into(),
        })
    });
    r.set("unnest(anymultirange) anyrange", |args, _| {
        Ok(multirange(args, 0)?.ranges().iter().map(|own| vec![own.clone().into()]).collect())
    });
}

pub(crate) fn construct(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let SqlType::Multirange(ty) = call.result_type() else { return mismatch(args) };
    let part = |arg: &Datum| match arg {
        Datum::Range(range) => Ok(Range::clone(range)),
        _ => Err(SqlError::new(
            sqlstate::NULL_VALUE_NOT_ALLOWED,
            "multirange values cannot contain null members",
        )),
    };
    Ok(Multirange::new(ty.clone(), args.iter().map(part).collect::<Result<_, _>>()?).into())
}

pub(crate) fn intersection(args: &[Datum]) -> EvalResult {
    let other = range_set(args, 1)?;
    for_each_part(args, |own, keep| {
        overlapping(other, own).for_each(|part| keep(own.0.max(part.0), own.1.min(part.1)));
    })
}

fn difference(args: &[Datum]) -> EvalResult {
    let other = range_set(args, 1)?;
    for_each_part(args, |own, keep| {
        let mut lower = own.0;
        for hole in overlapping(other, own) {
            keep(lower, hole.0);
            lower = hole.1;
        }
        keep(lower, own.1);
    })
}

fn overlapping<'a>(
    set: RangeSet<'a>,
    own: ranges::Cuts<'a>,
) -> impl Iterator<Item = ranges::Cuts<'a>> {
    set.above(own.0).parts().take_while(move |part| part.0 < own.1)
}

/// The multirange of what `cut` keeps of each range of the first argument.
fn for_each_part<'a>(
    args: &'a [Datum],
    cut: impl Fn(ranges::Cuts<'a>, &mut dyn FnMut(&Cut, &Cut)),
) -> EvalResult {
    let (ty, mut kept) = (multirange(args, 0)?.ty(), Vec::new());
    for own in range_set(args, 0)?.parts() {
        cut(own, &mut |lower, upper| {
            kept.push(Range::between(ty.clone(), lower.clone(), upper.clone()))
        });
    }
    Ok(Multirange::new(ty.clone(), kept).into())
}
