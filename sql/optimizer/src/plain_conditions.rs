//! Turns conditions into the plain comparisons that indexes, partitions and estimates understand.
//!
//! ```text
//! NOT (a < 1 OR b IS NULL)    a >= 1 AND b IS NOT NULL
//! created <@ $1               created >= lower($1) AND created <= upper($1) AND created <@ $1
//! ```

use crate::conditions::{comparison, with_resolver};
use datum::datetime::{
    DATE_INFINITY, DATE_NEG_INFINITY, TIMESTAMP_INFINITY, TIMESTAMP_NEG_INFINITY,
};
use datum::{Datum, Numeric, RangeType, SqlType, memcmp};
use expr::{CallOptions, Comparison, Expr, ResolvedCall};
use plan::conditions::{is_scalar, reads};
use plan::keys::key_column;
use plan::stack::with_stack;

/// A condition that is true for the same rows. It may be false where `condition` is NULL.
pub(crate) fn plain(condition: Expr) -> Expr {
    match condition {
        Expr::And(terms) => {
            let mut all: Vec<Expr> = Vec::with_capacity(terms.len());
            for term in terms {
                match range_bounds(&term) {
                    // It has been made plain before.
                    Some(bounds) if all.ends_with(&bounds) => all.push(term),
                    _ => all.extend(with_stack(|| plain(term)).into_conjuncts()),
                }
            }
            Expr::And(all)
        }
        Expr::Or(branches) => {
            Expr::Or(branches.into_iter().map(|branch| with_stack(|| plain(branch))).collect())
        }
        Expr::Not(arg) => match *arg {
            Expr::Not(inner) => with_stack(|| plain(*inner)),
            Expr::And(terms) => plain(Expr::Or(terms.into_iter().map(not).collect())),
            Expr::Or(branches) => plain(Expr::And(branches.into_iter().map(not).collect())),
            other => opposite(other),
        },
        other => match range_bounds(&other) {
            Some([lower, upper]) => Expr::And(vec![lower, upper, other]),
            None => other,
        },
    }
}

fn not(condition: Expr) -> Expr {
    Expr::Not(Box::new(condition))
}

/// `NOT condition`, if possible without the NOT.
fn opposite(condition: Expr) -> Expr {
    match condition {
        // A record with some NULL fields is neither NULL nor NOT NULL.
        Expr::IsNull { arg, negated } if !arg.sql_type().is_record() => {
            Expr::IsNull { arg, negated: !negated }
        }
        Expr::InList { equal, arg, list, set, negated } => {
            Expr::InList { equal, arg, list, set, negated: !negated }
        }
        other => opposite_comparison(&other).unwrap_or_else(|| not(other)),
    }
}

/// Only for types with a total order, in which no two values are incomparable.
fn opposite_comparison(condition: &Expr) -> Option<Expr> {
    let (op, left, right) = condition.as_comparison()?;
    let is_ordered =
        |side: &Expr| memcmp::is_indexable(side.sql_type()) && is_scalar(side.sql_type());
    if !is_ordered(left) || !is_ordered(right) || condition.calls_routine() {
        return None;
    }
    comparison(op.negated(), left.clone(), right.clone()).ok()
}

/// The column and the range of `column <@ range` or `range @> column`, if [`plain`] gives it bounds.
pub(crate) fn as_range_test(condition: &Expr) -> Option<(&Expr, &Expr, [Datum; 2])> {
    let Expr::Call { func, args, .. } = condition else { return None };
    let (column, range) = match (func.def.name, args.as_slice()) {
        ("<@", [column, range]) | ("@>", [range, column]) => (column, range),
        _ => return None,
    };
    let (SqlType::Range(ty) | SqlType::Multirange(ty)) = range.sql_type() else { return None };
    let is_fixed = !reads(range, |_| true) && !range.is_volatile() && !condition.calls_routine();
    let fits = is_fixed && key_column(column).is_some() && *column.sql_type() == ty.element();
    Some((column, range, extremes(ty).filter(|_| fits)?))
}

/// A bound is NULL if the range is NULL or empty, so no row is within it.
fn range_bounds(condition: &Expr) -> Option<[Expr; 2]> {
    let (column, range, [least, greatest]) = as_range_test(condition)?;
    let bound = |op, value, is_absent, extreme| {
        let (value, ty) = (call(value, vec![range.clone()])?, column.sql_type());
        let branches =
            vec![(call(is_absent, vec![range.clone()])?, Expr::constant(extreme, ty.clone()))];
        let value =
            Expr::Case { branches, otherwise: Some(Box::new(value)), ty: ty.clone().into() };
        comparison(op, column.clone(), value).ok()
    };
    Some([
        bound(Comparison::Ge, "lower", "lower_inf", least)?,
        bound(Comparison::Le, "upper", "upper_inf", greatest)?,
    ])
}

/// The least and the greatest value of a range's elements.
fn extremes(ty: &RangeType) -> Option<[Datum; 2]> {
    let instants = [TIMESTAMP_NEG_INFINITY, TIMESTAMP_INFINITY];
    Some(match ty {
        RangeType::Int4 => [i32::MIN, i32::MAX].map(Datum::Int4),
        RangeType::Int8 => [i64::MIN, i64::MAX].map(Datum::Int8),
        RangeType::Numeric => [Numeric::NEG_INFINITY, Numeric::NAN].map(Datum::Numeric),
        RangeType::Timestamp => instants.map(Datum::Timestamp),
        RangeType::Timestamptz => instants.map(Datum::Timestamptz),
        RangeType::Date => [DATE_NEG_INFINITY, DATE_INFINITY].map(Datum::Date),
        RangeType::Defined(_) => return None,
    })
}

/// A call of a built-in scalar function.
pub(crate) fn call(function: &str, args: Vec<Expr>) -> Option<Expr> {
    let options = CallOptions::default();
    match with_resolver(|resolver| resolver.resolve_function(function, args, &options)) {
        Ok(ResolvedCall::Scalar(call)) => Some(call),
        _ => None,
    }
}
