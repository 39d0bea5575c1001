//! Whether a write calls volatile routines. Those may write, and must see the earlier rows of their statement.

use expr::Expr;
use plan::{ConflictAction, InsertSource, MergeAction, Rel, WriteOp, WritePlan};

pub fn may_write(expr: &Expr) -> bool {
    expr.calls_routine() && expr.is_volatile()
}

pub(super) fn is_in_query(rel: &Rel) -> bool {
    let mut found = false;
    rel.clone().walk_exprs_mut(0, &mut |expr, _| found |= may_write(expr));
    found
}

/// Whether one runs after the statement has written a row.
pub(super) fn runs_between_rows(plan: &WritePlan) -> bool {
    let mut exprs: Vec<&Expr> =
        super::assignments(plan).into_iter().map(|(_, value)| value).collect();
    exprs.extend(plan.returning.iter().flat_map(|returning| &returning.exprs));
    let checks = [&plan.view_checks, &plan.policies.insert, &plan.policies.update];
    exprs.extend(checks.into_iter().flatten().map(|check| &check.expr));
    match &plan.op {
        WriteOp::Insert(insert) => {
            match &insert.source {
                InsertSource::Values(rows) => exprs.extend(rows.iter().flatten()),
                InsertSource::Query { rel, .. } if is_in_query(rel) => return true,
                InsertSource::Query { project, .. } => exprs.extend(project),
            }
            if let Some(ConflictAction::Update { filter, subqueries, .. }) =
                insert.on_conflict.as_ref().map(|clause| &clause.action)
            {
                if subqueries.as_ref().is_some_and(|subqueries| is_in_query(&subqueries.rel)) {
                    return true;
                }
                exprs.extend(filter);
            }
        }
        WriteOp::Merge(merge) => {
            for action in &merge.actions {
                if let MergeAction::Insert(row) = action {
                    exprs.extend(row);
                }
            }
        }
        WriteOp::Update(_) | WriteOp::Delete(_) => {}
    }
    exprs.into_iter().any(may_write)
}
