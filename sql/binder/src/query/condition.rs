//! Conditions that policies and updatable views put on a table's rows. Each is bound once, and then becomes a filter
//! on the rows that are read or a check on those that are written.

use super::from::{filter, table_fields};
use super::scalar::subquery::place_subqueries;
use super::select::strip;
use crate::scope::{Clause, Level, PendingSubquery, Scope};
use crate::simplify::simplify;
use crate::state::Binder;
use catalog::TableDescriptor;
use expr::Expr;
use plan::conditions::{is_leakproof, only_if};
use plan::optimize::Plans;
use plan::{Field, Rel, RelNode, RowCheck, Subqueries};
use std::sync::Arc;
use syntax::Result;

#[derive(Clone)]
pub(crate) struct Condition {
    /// Over the table's row, with placeholders for `subqueries`.
    pub expr: Expr,
    pub subqueries: Vec<PendingSubquery>,
    /// The rows that it rejects are secret: only leakproof conditions may see them.
    pub is_barrier: bool,
}

impl Condition {
    /// Whether [`all_of`] can take it: it needs no subquery, and may be evaluated twice if it is a barrier.
    pub fn is_plain(&self) -> bool {
        self.subqueries.iter().all(|query| query.placed)
            && !(self.is_barrier && self.expr.is_volatile())
    }
}

/// One predicate for plain `conditions`, the innermost first, and the statement's `own`.
pub(super) fn all_of(conditions: &[Condition], own: Option<Expr>) -> Option<Expr> {
    conditions.iter().rev().fold(own, |above, condition| {
        let above = above.map(Expr::into_conjuncts).unwrap_or_default();
        let (free, guarded): (Vec<Expr>, _) = above
            .into_iter()
            .partition(|term| !condition.is_barrier || is_leakproof(term, &|_| true));
        let mut terms = [condition.expr.clone().into_conjuncts(), free].concat();
        if !guarded.is_empty() {
            terms.push(only_if(&condition.expr, &Expr::conjunction(guarded)));
        }
        Some(Expr::conjunction(terms))
    })
}

pub(super) fn barrier(input: Rel) -> Rel {
    let fields = input.fields.clone();
    Rel::new(RelNode::Barrier { input: Box::new(input) }, fields)
}

/// The rows of `rel` that meet all `conditions`. They begin with the table's columns.
pub(super) fn restricted(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    conditions: impl IntoIterator<Item = Condition>,
) -> Result<Rel> {
    for Condition { mut expr, subqueries, is_barrier } in conditions {
        let width = rel.width();
        rel = with_subqueries(binder, rel, subqueries, &mut [&mut expr])?;
        let added = width..rel.width();
        rel = strip(filter(rel, expr), added);
        if is_barrier {
            rel = barrier(rel);
        }
    }
    Ok(rel)
}

pub(super) fn row_check(
    binder: &mut Binder<'_>,
    name: &str,
    condition: Condition,
    table: &TableDescriptor,
) -> Result<RowCheck> {
    let Condition { mut expr, subqueries, .. } = condition;
    let subqueries = row_subqueries(binder, table_fields(table), subqueries, &mut [&mut expr])?;
    Ok(RowCheck { name: name.to_owned(), expr, subqueries })
}

/// Plans the subqueries of `exprs`, which the writer evaluates on a row with these `fields`.
pub(super) fn row_subqueries(
    binder: &mut Binder<'_>,
    fields: Vec<Field>,
    pending: Vec<PendingSubquery>,
    exprs: &mut [&mut Expr],
) -> Result<Option<Arc<Subqueries>>> {
    if pending.is_empty() {
        return Ok(None);
    }
    let start = fields.len();
    let input = Rel::new(RelNode::CteRef { id: Subqueries::INPUT, name: "row".to_owned() }, fields);
    let rel = with_subqueries(binder, input, pending, exprs)?;
    Ok(Some(Arc::new(Subqueries {
        start,
        rel: simplify(rel, binder.resolver.ctx)?,
        plans: Plans::default(),
    })))
}

pub(super) fn with_subqueries(
    binder: &mut Binder<'_>,
    rel: Rel,
    subqueries: Vec<PendingSubquery>,
    exprs: &mut [&mut Expr],
) -> Result<Rel> {
    binder.levels.push(Level { subqueries, ..Level::new(Scope::default(), Clause::Where) });
    let placed = place_subqueries(binder, rel, exprs, &|expr| Some(expr.clone()));
    binder.pop_level();
    placed
}
