//! EXISTS asks only whether its query has a row.
//!
//! As in PostgreSQL, a plain query's select list, DISTINCT, GROUP BY and ORDER BY are not computed, so
//! `EXISTS (SELECT f() FROM t ORDER BY g())` calls neither function. The optimizer drops what has no side effects anyway.

use crate::query::cte::is_volatile;
use crate::query::select::project;
use expr::Expr;
use plan::{Rel, RelNode};
use syntax::ast::{Query, SetExpr};

/// `rel` is bound from `query`. The result has a row if and only if `rel` has.
pub(super) fn for_exists(mut rel: Rel, query: &Query) -> Rel {
    let SetExpr::Select(select) = &query.body else { return rel };
    if select.having.is_some() || !query.locking.is_empty() || !is_volatile(&mut rel) {
        return rel;
    }
    let may_hide_keys = !query.order.is_empty() || select.distinct.is_some();
    without_select_list(&rel, may_hide_keys).unwrap_or(rel)
}

/// With `may_hide_keys`, a projection at the top is the one that removes sort keys.
fn without_select_list(rel: &Rel, may_hide_keys: bool) -> Option<Rel> {
    match &rel.node {
        RelNode::With { ctes, body } => {
            let body = Box::new(without_select_list(body, may_hide_keys)?);
            let fields = body.fields.clone();
            Some(Rel::new(RelNode::With { ctes: ctes.clone(), body }, fields))
        }
        RelNode::Limit { input, limit, offset: None, .. } => {
            let input = Box::new(without_select_list(input, false)?);
            let (fields, limit) = (input.fields.clone(), limit.clone());
            Some(Rel::new(RelNode::Limit { input, limit, offset: None, ties: None }, fields))
        }
        RelNode::Sort { input, .. }
        | RelNode::Distinct { input }
        | RelNode::DistinctOn { input, .. } => without_select_list(input, false),
        RelNode::Project { input, .. } if may_hide_keys => without_select_list(input, false),
        RelNode::Project { input, .. } => {
            Some(project(filtered_rows(input)?.clone(), vec![Expr::bool(true)], &[]))
        }
        _ => None,
    }
}

/// What FROM and WHERE give to a select list. `None` if aggregates, windows or set-returning functions come between.
fn filtered_rows(mut rel: &Rel) -> Option<&Rel> {
    loop {
        rel = match &rel.node {
            RelNode::Apply { kind, left, .. } if !kind.is_lateral() => left,
            RelNode::Aggregate { input, groups, sets: None, calls, .. }
                if calls.is_empty() && !groups.is_empty() =>
            {
                input
            }
            RelNode::Aggregate { .. } | RelNode::Window { .. } | RelNode::ProjectSet { .. } => {
                return None;
            }
            _ => return Some(rel),
        };
    }
}
