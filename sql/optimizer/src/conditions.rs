//! Facts about conditions, and conditions made from others.

use datum::{Datum, SqlType, TypeContext, memcmp};
use expr::{
    BoolTest, BoundCast, CoercionContext, Comparison, EvalContext, Expr, NoSession, ParamTypes,
    Position, Resolver,
};
use plan::conditions::{is_null_with, is_scalar, reads};
use plan::keys::{encode_alike, key_column, widened};
use std::ops::Range;
use std::sync::Arc;
use syntax::Result;

/// Of an OR's first branch, so many terms are looked for in the others.
const COMMON_TERMS_MAX: usize = 32;

/// Whether `expr` may be evaluated for rows that the query does not ask for. Arithmetic on numerics would need 131,072 digits to fail.
pub(crate) fn is_total(expr: &Expr) -> bool {
    !expr.is_volatile()
        && !expr.calls_routine()
        && !expr.any(&mut |part| match part {
            Expr::Call { func, args, .. } => match func.def.name {
                _ if !reads(part, |_| true) => false,
                "+" | "-" | "*" => func.ty.ty != SqlType::Numeric,
                "lower" | "upper" | "starts_with" | "->" | "->>" => false,
                "~~" | "!~~" => {
                    !matches!(args[1].as_const(), Some(Datum::Text(own)) if !own.ends_with('\\'))
                }
                _ => {
                    func.def.comparison().is_none()
                        || !args.iter().all(|arg| is_scalar(arg.sql_type()))
                }
            },
            Expr::Cast { cast, .. } => {
                !cast.is_relabel() && key_column(part).is_none() && reads(part, |_| true)
            }
            Expr::AnyAll { op, left, .. } => {
                op.def.comparison().is_none() || !is_scalar(left.sql_type())
            }
            Expr::Array { .. } | Expr::Subscript { .. } | Expr::Row { .. } => reads(part, |_| true),
            _ => false,
        })
}

/// Whether `expr` may be computed after an outer join that fills the columns `filled` with NULLs, and is NULL then.
pub(crate) fn turns_null(expr: &Expr, filled: &Range<usize>) -> bool {
    let computes_from_null = |part: &Expr| match part {
        Expr::Call { func, .. } => !func.def.strict,
        Expr::Cast { cast, .. } => cast.checks_domain(),
        // Arithmetic on the columns of other tables could fail for a row without a partner.
        Expr::Column { index, .. } => !filled.contains(index),
        Expr::Const(..) | Expr::Param { .. } | Expr::Not(_) => false,
        _ => true,
    };
    !expr.any(&mut |part| computes_from_null(part))
        && is_null_with(expr, &|col| filled.contains(&col))
}

/// From `date = timestamp`, which cannot be hashed, follows `date = timestamp::date`, which can.
pub(crate) fn equal_dates(condition: &Expr) -> Option<Expr> {
    let (Comparison::Eq, a, b) = condition.as_comparison()? else { return None };
    let (date, time) = if *a.sql_type() == SqlType::Date { (a, b) } else { (b, a) };
    let is_mixed = *date.sql_type() == SqlType::Date && *time.sql_type() == SqlType::Timestamp;
    if !is_mixed || condition.is_volatile() || !reads(date, |_| true) || !reads(time, |_| true) {
        return None;
    }
    let cast =
        Arc::new(BoundCast::find(time.ty(), &SqlType::Date.into(), CoercionContext::Assignment)?);
    let day = Expr::Cast { cast, arg: Box::new(time.clone()), position: Position::default() };
    comparison(Comparison::Eq, date.clone(), day).ok()
}

/// The `x` of `x = true` or `x IS TRUE`, which holds for the same rows. `None` for `column = true`, which bounds a key as it is.
pub(crate) fn asserted(condition: &Expr) -> Option<&Expr> {
    let is_true = |expr: &Expr| expr.as_const() == Some(&Datum::Bool(true));
    match (condition, condition.as_comparison()) {
        (Expr::IsBool { arg, test: BoolTest::True, negated: false }, _) => Some(arg),
        (_, Some((Comparison::Eq, inner, value) | (Comparison::Eq, value, inner)))
            if is_true(value) && !matches!(inner, Expr::Column { .. }) =>
        {
            Some(inner)
        }
        _ => None,
    }
}

/// `left <op> right`.
pub(crate) fn comparison(op: Comparison, left: Expr, right: Expr) -> Result<Expr> {
    with_resolver(|resolver| resolver.compare(op, left, right, None))
}

/// For expressions that depend on no setting.
pub(crate) fn with_resolver<T>(resolve: impl FnOnce(&Resolver<'_>) -> T) -> T {
    let (types, params) = (TypeContext::default(), ParamTypes::default());
    let eval = EvalContext::new(&types, &NoSession);
    resolve(&Resolver::new(&eval, &params))
}

/// LIMIT plus OFFSET, without overflow. A NULL makes it larger than any table.
pub(crate) fn count_with_offset(limit: &Expr, offset: Option<&Expr>) -> Result<Expr> {
    let Some(offset) = offset else { return Ok(limit.clone()) };
    let capped = |count: &Expr| {
        let cap = Expr::constant(Datum::Int8(i64::MAX / 2), SqlType::Int8);
        Expr::Extreme {
            greatest: false,
            order: None,
            args: vec![count.clone(), cap],
            ty: SqlType::Int8.into(),
        }
    };
    let (types, params) = (TypeContext::default(), ParamTypes::default());
    let eval = EvalContext::new(&types, &NoSession);
    let resolver = Resolver::new(&eval, &params);
    resolver.resolve_operator("+", Some(capped(limit)), capped(offset), Position::default())
}

/// `left = right`, without the casts that only made two integers equally wide.
pub(crate) fn equality(left: Expr, right: Expr) -> Result<Expr> {
    let narrow = |expr: Expr| match expr {
        Expr::Cast { cast, arg, .. }
            if cast.to.ty == SqlType::Int8 && arg.sql_type().is_integer() =>
        {
            *arg
        }
        other => other,
    };
    comparison(Comparison::Eq, narrow(left), narrow(right))
}

/// Whether two values are equal exactly if their keys in a hash table are.
pub(crate) fn is_hashable(a: &Expr, b: &Expr) -> bool {
    let ty = a.sql_type();
    encode_alike(ty, b.sql_type())
        && memcmp::is_indexable(ty)
        && !a.is_volatile()
        && !b.is_volatile()
}

/// The sides of `a <op> b`, hashable, if one reads only left columns and the other only right ones. Both may read
/// columns that are neither.
pub(crate) fn split_sides(
    condition: &Expr,
    op: Comparison,
    is_left: impl Fn(usize) -> bool,
    is_right: impl Fn(usize) -> bool,
) -> Option<(&Expr, &Expr)> {
    let (_, a, b) = condition.as_comparison().filter(|(own, ..)| *own == op)?;
    split_pair(a, b, is_left, is_right)
}

/// The same for a comparison of values or of rows: the pairs of their fields. All columns that are not right ones are left ones.
pub(crate) fn split_fields(
    condition: &Expr,
    op: Comparison,
    is_right: impl Fn(usize) -> bool,
) -> Option<Vec<(&Expr, &Expr)>> {
    let is_left = |col| !is_right(col);
    match condition {
        Expr::RowCompare { op: own, pairs } if *own == op => pairs
            .iter()
            .map(|pair| {
                split_pair(&pair.left, &pair.right, is_left, &is_right)
                    .filter(|_| pair.equal.order.is_none())
            })
            .collect(),
        _ => split_sides(condition, op, is_left, &is_right).map(|pair| vec![pair]),
    }
}

fn split_pair<'e>(
    a: &'e Expr,
    b: &'e Expr,
    is_left: impl Fn(usize) -> bool,
    is_right: impl Fn(usize) -> bool,
) -> Option<(&'e Expr, &'e Expr)> {
    let fits = |left: &Expr, right: &Expr| {
        reads(right, &is_right) && !reads(right, &is_left) && !reads(left, &is_right)
    };
    if !is_hashable(a, b) {
        return None;
    }
    [(a, b), (b, a)].into_iter().find(|(left, right)| fits(left, right))
}

/// Copies of two hashable expressions that hash alike.
pub(crate) fn hash_keys(a: &Expr, b: &Expr) -> (Expr, Expr) {
    let is_mixed = a.sql_type().is_integer() && a.sql_type() != b.sql_type();
    let key = |expr: &Expr| match is_mixed {
        true => widened(expr.clone()).unwrap_or_else(|| expr.clone()),
        false => expr.clone(),
    };
    (key(a), key(b))
}

/// The conjuncts of `condition`. An equality of rows gives one for each field, which joins can hash and indexes can answer.
pub(crate) fn conjuncts_of(condition: Expr) -> Vec<Expr> {
    let mut conjuncts = Vec::new();
    for conjunct in condition.into_conjuncts() {
        match conjunct {
            Expr::RowCompare { op: Comparison::Eq, pairs } => {
                conjuncts.extend(pairs.into_iter().map(|pair| Expr::Call {
                    func: pair.equal,
                    args: vec![pair.left, pair.right],
                    position: Position::default(),
                }));
            }
            other => conjuncts.push(other),
        }
    }
    conjuncts
}

/// The conjuncts of `condition`, with the terms that all branches of an OR have taken out of it.
pub(crate) fn factored(condition: Expr) -> Vec<Expr> {
    let mut conjuncts = Vec::new();
    for conjunct in condition.into_conjuncts() {
        match conjunct {
            Expr::Const(Datum::Bool(true), _) => {}
            Expr::Or(branches) => factor_or(branches, &mut conjuncts),
            other => conjuncts.push(other),
        }
    }
    conjuncts
}

fn factor_or(branches: Vec<Expr>, out: &mut Vec<Expr>) {
    let is_common = |term: &&Expr| {
        !term.is_volatile() && branches.iter().all(|branch| terms_of(branch).contains(term))
    };
    let first = branches.first().map_or(&[][..], terms_of);
    let common: Vec<Expr> =
        first.iter().take(COMMON_TERMS_MAX).filter(is_common).cloned().collect();
    if common.is_empty() {
        return out.push(Expr::Or(branches));
    }
    let rest = |branch: &Expr| {
        let own = terms_of(branch).iter().filter(|term| !common.contains(term));
        let own: Vec<Expr> = own.cloned().collect();
        (!own.is_empty()).then(|| Expr::conjunction(own))
    };
    // A branch that has only common terms makes the others needless.
    let rest: Option<Vec<Expr>> = branches.iter().map(rest).collect();
    out.extend(common);
    out.extend(rest.map(Expr::Or));
}

pub(crate) fn terms_of(branch: &Expr) -> &[Expr] {
    match branch {
        Expr::And(terms) => terms,
        other => std::slice::from_ref(other),
    }
}
