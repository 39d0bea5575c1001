//! Indexes on expressions. Where conditions and sort keys contain an indexed expression, it becomes a column of the
//! table as `TableDescriptor::with_keys_of` widens it, and the index is then one like any other.

use datum::ColumnType;
use expr::Expr;
use std::sync::Arc;

/// Replaces each of `indexed` in `expr` by the column `first` plus its position.
pub(super) fn replace_indexed(expr: &mut Expr, indexed: &[Expr], first: usize) {
    let root = |expr: &Expr| std::mem::discriminant(unlabelled(expr));
    let is_it = |own: &Expr| {
        own.sql_type() == expr.sql_type() && root(own) == root(expr) && is_same(own, expr)
    };
    if let Some(at) = indexed.iter().position(is_it) {
        *expr = Expr::column(first + at, indexed[at].ty().clone());
        return;
    }
    for child in expr.children_mut() {
        crate::stack::with_stack(|| replace_indexed(child, indexed, first));
    }
}

/// Equal but for casts that change only the label: dumps write `lower((email)::text)` for `lower(email)`.
pub(crate) fn is_same(a: &Expr, b: &Expr) -> bool {
    unlabelled(a).sql_type() == unlabelled(b).sql_type()
        && a.columns() == b.columns()
        && plain(a) == plain(b)
}

fn unlabelled(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast { cast, arg, .. } if cast.is_relabel() => unlabelled(arg),
        other => other,
    }
}

fn plain(expr: &Expr) -> Expr {
    let mut plain = expr.clone();
    plain.transform(&mut |part| match part {
        Expr::Cast { cast, .. } if cast.is_relabel() => *part = unlabelled(part).clone(),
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
