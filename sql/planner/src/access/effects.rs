//! What has effects is computed though nobody looks at it, as PostgreSQL does.
//!
//! ```text
//! SELECT count(*) FROM (SELECT pg_advisory_xact_lock(id) FROM t) x      the engine would compute no column of x
//! ```
//!
//! Such a part of a query runs once, before the rest, as if it stood in WITH.

use crate::plan::{Cte, CteId, JoinKind, Rel, RelNode};
use expr::{Expr, Volatility};
use std::collections::BTreeSet;

/// Volatile, but nobody can tell whether they were called.
const WITHOUT_EFFECT: [&str; 6] = [
    "random",
    "gen_random_uuid",
    "uuid_generate_v4",
    "array_shuffle",
    "clock_timestamp",
    "timeofday",
];

/// Rewrites the whole tree.
pub(super) fn keep(rel: &mut Rel) {
    // Those of the binder count from below.
    let mut next = u32::MAX;
    keep_within(rel, None, &mut next);
}

fn has_effect(expr: &Expr) -> bool {
    expr.any(&mut |part| match part {
        Expr::Call { func, .. } => {
            func.def.volatility == Volatility::Volatile
                && !WITHOUT_EFFECT.contains(&func.def.0.name)
        }
        _ => false,
    })
}

/// `used`: the columns that are looked at; `None`: all.
fn keep_within(rel: &mut Rel, used: Option<&BTreeSet<usize>>, next: &mut u32) {
    stacker::maybe_grow(128 << 10, 2 << 20, || {
        if let (RelNode::Project { exprs, .. }, Some(used)) = (&rel.node, used)
            && exprs.iter().enumerate().any(|(at, expr)| !used.contains(&at) && has_effect(expr))
        {
            let (id, name) = (CteId(*next), "effects".to_owned());
            *next -= 1;
            let (fields, source) = (rel.fields.clone(), rel.source);
            let mut computed = std::mem::replace(rel, crate::bind::one_row());
            keep_within(&mut computed, None, next);
            let body =
                Box::new(Rel::new(RelNode::CteRef { id, name: name.clone() }, fields.clone()));
            let ctes =
                vec![Cte { id, name, rel: computed, materialized: true, is_read_in_part: false }];
            *rel = Rel { node: RelNode::With { ctes, body }, fields, source };
            return;
        }
        let read: BTreeSet<usize> = match &rel.node {
            RelNode::Project { exprs, .. } => {
                let is_used = |at: &usize| used.is_none_or(|used| used.contains(at));
                let exprs = exprs.iter().enumerate().filter(|(at, _)| is_used(at));
                exprs.flat_map(|(_, expr)| expr.columns()).collect()
            }
            _ => rel.exprs_mut().into_iter().flat_map(|expr| expr.columns()).collect(),
        };
        let with_used = used.map(|used| used | &read);
        match &mut rel.node {
            RelNode::Project { input, .. } | RelNode::Aggregate { input, .. } => {
                keep_within(input, Some(&read), next);
            }
            RelNode::Filter { input, .. } | RelNode::Sort { input, .. } => {
                keep_within(input, with_used.as_ref(), next);
            }
            RelNode::Limit { input, .. } => keep_below_limit(input, next),
            RelNode::Join { kind, left, right, on, filter } => {
                let width = left.width();
                let mut of_left = with_used.clone();
                let mut of_right = None;
                if let Some(used) = used {
                    let filtered = filter.iter().flat_map(Expr::columns);
                    let used: BTreeSet<usize> = used.iter().copied().chain(filtered).collect();
                    let (lefts, rights) = (on.iter().map(|(l, _)| l), on.iter().map(|(_, r)| r));
                    let own = used.iter().copied().filter(|at| *at < width);
                    of_left = Some(own.chain(lefts.flat_map(Expr::columns)).collect());
                    let own = used.iter().filter(|at| **at >= width).map(|at| at - width);
                    of_right = Some(own.chain(rights.flat_map(Expr::columns)).collect());
                }
                // Of EXISTS, nobody wants the outputs.
                if matches!(kind, JoinKind::Semi { .. } | JoinKind::Anti) {
                    of_right = None;
                }
                keep_within(left, of_left.as_ref(), next);
                keep_within(right, of_right.as_ref(), next);
            }
            _ => {
                for (input, _) in rel.inputs_mut() {
                    keep_within(input, None, next);
                }
            }
        }
    });
}

/// For how many rows PostgreSQL would call them is not known, unless it reads all of them before.
fn keep_below_limit(rel: &mut Rel, next: &mut u32) {
    match &mut rel.node {
        RelNode::Project { input, .. }
        | RelNode::Filter { input, .. }
        | RelNode::Limit { input, .. }
        | RelNode::LockRows { input, .. } => keep_below_limit(input, next),
        RelNode::Aggregate { .. } | RelNode::Sort { .. } | RelNode::Distinct { .. } => {
            keep_within(rel, None, next);
        }
        _ => {}
    }
}
