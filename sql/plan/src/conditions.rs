//! Facts about expressions on which the binder, the optimizer and the executors must agree.

use crate::keys::key_column;
use datum::{ColumnType, Datum, SqlType};
use expr::{BoolTest, EvalContext, Expr, Volatility};
use std::sync::Arc;

/// Whether `expr` reads a column for which `test` holds.
pub fn reads(expr: &Expr, test: impl Fn(usize) -> bool) -> bool {
    expr.any(&mut |part| matches!(part, Expr::Column { index, .. } if test(*index)))
}

/// Whether `expr` is NULL whenever the columns for which `is_null` holds are.
pub fn is_null_with(expr: &Expr, is_null: &dyn Fn(usize) -> bool) -> bool {
    match expr {
        Expr::Column { index, .. } => is_null(*index),
        Expr::Call { func, args, .. } => {
            func.def.strict && args.iter().any(|arg| is_null_with(arg, is_null))
        }
        Expr::Cast { arg, .. } | Expr::Not(arg) => is_null_with(arg, is_null),
        Expr::InList { arg, list, .. } => !list.is_empty() && is_null_with(arg, is_null),
        _ => false,
    }
}

/// Whether `condition` cannot be true when those columns are NULL.
pub fn rejects_nulls(condition: &Expr, is_null: &dyn Fn(usize) -> bool) -> bool {
    match condition {
        Expr::And(all) => all.iter().any(|term| rejects_nulls(term, is_null)),
        Expr::Or(all) => all.iter().all(|term| rejects_nulls(term, is_null)),
        Expr::IsNull { arg, negated: true }
        | Expr::IsBool { arg, test: BoolTest::True | BoolTest::False, negated: false } => {
            is_null_with(arg, is_null)
        }
        Expr::AnyAll { op, left, all: false, .. } => op.def.strict && is_null_with(left, is_null),
        _ => is_null_with(condition, is_null),
    }
}

/// Whether `condition` raises an error for some values of its columns, as a cast from text or a division does.
/// Operators other than arithmetic count as safe, since indexes serve many of them.
pub fn may_fail_for_a_row(condition: &Expr) -> bool {
    condition.any(&mut |part| {
        let may_fail = match part {
            Expr::Cast { cast, .. } => !cast.is_relabel() && key_column(part).is_none(),
            Expr::AnyAll { op, .. } => !op.def.is_operator,
            Expr::Call { func, args, .. } => match func.def.name {
                _ if func.routine.is_some() => true,
                "lower" | "upper" | "starts_with" => false,
                "+" | "-" | "*" | "/" | "%" | "^" => !args[0].sql_type().is_text_like(),
                name => name.starts_with(|first: char| first.is_ascii_alphabetic()),
            },
            _ => false,
        };
        may_fail && reads(part, |_| true)
    })
}

/// Equal but for casts that change only the label: dumps write `lower((email)::text)` for `lower(email)`. `ARRAY['a']` is `'{a}'`.
pub fn is_same(a: &Expr, b: &Expr) -> bool {
    unlabelled(a).sql_type() == unlabelled(b).sql_type()
        && a.columns() == b.columns()
        && plain(a) == plain(b)
}

pub fn unlabelled(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast { cast, arg, .. } if cast.is_relabel() => unlabelled(arg),
        other => other,
    }
}

fn plain(expr: &Expr) -> Expr {
    let mut plain = expr.clone();
    plain.transform(&mut |part| match part {
        Expr::Cast { cast, .. } if cast.is_relabel() => *part = unlabelled(part).clone(),
        Expr::Array { elements, ty } if !elements.iter().any(|own| own.sql_type().is_array()) => {
            let items: Option<Vec<Datum>> =
                elements.iter().map(|own| own.as_const().cloned()).collect();
            if let Some((element, items)) =
                ty.ty.element_type().zip(items.filter(|items| !items.is_empty()))
            {
                *part = Expr::Const(Datum::array(element, items), ty.clone());
            }
        }
        Expr::Call { func, .. } => {
            Arc::make_mut(func)
                .arg_types
                .iter_mut()
                .for_each(|ty| *ty = ColumnType::plain(ty.ty.clone()));
        }
        _ => {}
    });
    plain
}

/// Whether `condition` is the constant false or NULL.
pub fn never_holds(condition: &Expr) -> bool {
    condition.as_const().is_some_and(|value| value.as_bool() != Some(true))
}

/// Whether a term of `filter` that reads no column rejects all rows. No key may be computed then: the term may guard it from an error.
pub fn rejects_all(filter: &Expr, eval: &EvalContext<'_>) -> bool {
    let terms = match filter {
        Expr::And(terms) => terms.as_slice(),
        other => std::slice::from_ref(other),
    };
    terms.iter().any(|term| is_fixed(term) && term.holds(&[], eval).is_ok_and(|holds| !holds))
}

/// Replaces the parts of `condition` that read no column by their values. It must not be volatile, and call no routine. False if a
/// part fails, and stays: its error counts only if a row reaches it.
pub fn fill_in_constants(condition: &mut Expr, eval: &EvalContext<'_>) -> bool {
    let mut is_whole = true;
    let mut fill_in = |part: &mut Expr| match part.eval(&[], eval) {
        Ok(value) => *part = Expr::Const(value, part.ty().clone()),
        Err(_) => is_whole = false,
    };
    if !change_constant_operands(condition, &mut fill_in) {
        fill_in(condition);
    }
    is_whole
}

/// Whether `expr` reads a column. If so, `change` has seen each of its largest parts that read none.
fn change_constant_operands(expr: &mut Expr, change: &mut dyn FnMut(&mut Expr)) -> bool {
    let mut reads_column = matches!(expr, Expr::Column { .. });
    let mut constants = expr.children_mut();
    constants.retain_mut(|operand| {
        let is_variable = change_constant_operands(operand, change);
        reads_column |= is_variable;
        !is_variable && operand.as_const().is_none()
    });
    if reads_column {
        constants.into_iter().for_each(change);
    }
    reads_column
}

/// Whether `expr` has one value for all rows.
fn is_fixed(expr: &Expr) -> bool {
    !reads(expr, |_| true) && !expr.is_volatile() && !expr.calls_routine()
}

/// Whether `condition` has an OR, a CASE, a COALESCE or an IS NOT DISTINCT FROM that parameters can decide.
pub fn has_switch(condition: &Expr) -> bool {
    let decides = |branch: &Expr| match branch {
        Expr::And(terms) => terms.iter().any(is_switch),
        other => is_switch(other),
    };
    condition.any(&mut |part| match part {
        Expr::Or(branches) => branches.iter().any(decides),
        Expr::Case { branches, .. } => branches.iter().any(|(when, _)| is_switch(when)),
        Expr::Coalesce { args, .. } => args.first().is_some_and(is_switch) && reads(part, |_| true),
        other => as_null_safe_equality(other).is_some(),
    })
}

/// The column and the value of `column IS NOT DISTINCT FROM value`, in either order, if the value [is a switch](is_switch).
pub fn as_null_safe_equality(condition: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::IsDistinct { equal, left, right, negated: true } = condition else { return None };
    let fits = |column: &Expr, value: &Expr| {
        key_column(column).is_some() && is_scalar(column.sql_type()) && is_switch(value)
    };
    let orders = [(&**left, &**right), (&**right, &**left)];
    orders.into_iter().find(|(column, value)| equal.routine.is_none() && fits(column, value))
}

/// Null tests, comparisons and lengths of parameters and constants: cheap enough for every execution.
pub fn is_switch(expr: &Expr) -> bool {
    let is_other = |part: &Expr| match part {
        Expr::Param { .. }
        | Expr::Const(..)
        | Expr::Cast { .. }
        | Expr::IsNull { .. }
        | Expr::IsBool { .. }
        | Expr::Coalesce { .. }
        | Expr::NullIf { .. }
        | Expr::Not(_) => false,
        Expr::Call { func, .. } if func.routine.is_none() => {
            let is_length = matches!(func.def.name, "cardinality" | "array_length" | "length");
            !is_length && part.as_comparison().is_none()
        }
        _ => true,
    };
    !expr.any(&mut |part| is_other(part))
        && expr.volatility() != Volatility::Volatile
        && !expr.calls_routine()
}

/// Whether `condition` reveals nothing of the columns for which `is_secret` holds, except through its result.
pub fn is_leakproof(condition: &Expr, is_secret: &dyn Fn(usize) -> bool) -> bool {
    !condition.is_volatile() && keeps_secrets(condition, is_secret)
}

fn keeps_secrets(expr: &Expr, is_secret: &dyn Fn(usize) -> bool) -> bool {
    if !reads(expr, is_secret) || key_column(expr).is_some() {
        return true;
    }
    let cannot_fail = match expr {
        // A branch that runs only for some values would show them, even if it reads no column.
        Expr::And(terms) | Expr::Or(terms) => {
            !terms.iter().any(|term| term.calls_routine() && !reads(term, is_secret))
        }
        Expr::Not(_) | Expr::IsNull { .. } | Expr::IsBool { .. } => true,
        Expr::InList { arg: left, .. } | Expr::IsDistinct { left, .. } => {
            is_scalar(left.sql_type())
        }
        Expr::AnyAll { op, left, .. } => {
            op.def.comparison().is_some() && is_scalar(left.sql_type())
        }
        Expr::RowCompare { pairs, .. } => pairs.iter().all(|pair| is_scalar(pair.left.sql_type())),
        Expr::Call { func, args, .. } => {
            func.routine.is_none()
                && func.def.comparison().is_some()
                && args.iter().all(|arg| is_scalar(arg.sql_type()))
        }
        _ => false,
    };
    cannot_fail && expr.children().into_iter().all(|child| keeps_secrets(child, is_secret))
}

/// Comparing arrays or records can fail on their elements.
pub fn is_scalar(ty: &SqlType) -> bool {
    !ty.is_array() && !ty.is_record()
}

/// `CASE WHEN condition THEN value END`
pub fn only_if(condition: &Expr, value: &Expr) -> Expr {
    let branches = vec![(condition.clone(), value.clone())];
    Expr::Case { branches, otherwise: None, ty: value.ty().clone() }
}
