//! Security barriers, which stand above row-level policies and `security_barrier` views.
//!
//! A condition may see the rows that a barrier hides only if it is *leakproof*: it passes their values to nothing that
//! can fail or have an effect. Such conditions move through, so keys and indexes still serve them. Conditions move in a
//! single pass, so the barrier is gone afterwards.

use super::logical::{Logical, Tree, reads};
use super::rewrite;
use crate::Result;
use crate::access::key_column;
use datum::SqlType;
use expr::{EvalContext, Expr};

/// A scan's conditions are not repeated as a guard if they have more nodes than this.
const GUARD_NODES_MAX: usize = 200;

/// Rewrites the `input` of a barrier so that it gives only the rows for which all `conjuncts` hold.
pub(super) fn push(input: &mut Tree, conjuncts: Vec<Expr>, eval: &EvalContext<'_>) -> Result<()> {
    let (moved, kept): (Vec<Expr>, _) =
        conjuncts.into_iter().partition(|own| is_leakproof(own, &|col| input.own.contains(&col)));
    rewrite::push(input, moved, eval)?;
    if kept.is_empty() {
        return Ok(());
    }
    // Only a bare scan can be the inner side of a lookup join. AND would not do as a guard: it goes on after a NULL.
    if let Logical::Scan(scan) = &mut *input.node {
        let guard = Expr::conjunction(scan.conjuncts.clone());
        if !guard.is_volatile() && guard.size() <= GUARD_NODES_MAX {
            scan.conjuncts.push(only_if(&guard, &Expr::conjunction(kept)));
            return Ok(());
        }
    }
    *input.node = Logical::Filter { input: input.take(), conjuncts: kept };
    Ok(())
}

/// Whether `condition` reveals nothing of the columns for which `is_secret` holds, except through its result.
pub(crate) fn is_leakproof(condition: &Expr, is_secret: &dyn Fn(usize) -> bool) -> bool {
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
pub(super) fn is_scalar(ty: &SqlType) -> bool {
    !ty.is_array() && !ty.is_record()
}

/// `CASE WHEN condition THEN value END`
pub(crate) fn only_if(condition: &Expr, value: &Expr) -> Expr {
    let branches = vec![(condition.clone(), value.clone())];
    Expr::Case { branches, otherwise: None, ty: value.ty().clone() }
}
