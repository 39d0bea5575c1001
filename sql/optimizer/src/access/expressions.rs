//! Indexes on expressions. Where conditions and sort keys contain an indexed expression, it becomes a column of the
//! table as `TableDescriptor::with_keys_of` widens it, and the index is then one like any other.

use expr::Expr;
use plan::conditions::{is_same, unlabelled};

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
        plan::stack::with_stack(|| replace_indexed(child, indexed, first));
    }
}
