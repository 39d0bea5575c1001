//! Turns a correlated subquery into a join.
//!
//! ```text
//! (SELECT sum(x) FROM o WHERE o.c = c.id)       c LEFT JOIN (SELECT o.c, sum(x) FROM o GROUP BY o.c) ON o.c = c.id
//! EXISTS (SELECT FROM o WHERE o.c = c.id)       c LEFT JOIN (SELECT DISTINCT o.c FROM o) ON o.c = c.id, and o.c IS NOT NULL
//! LATERAL (SELECT x FROM o WHERE o.c < c.id)    c JOIN o ON o.c < c.id
//! LEFT JOIN LATERAL (SELECT c.id + x FROM o) s  c LEFT JOIN o, with the select list in the place of the columns of s
//! ```
//!
//! The join also computes the subquery for values that no outer row has. So nothing in it may fail or have an effect, except in its
//! select list, which is computed afterwards.

use crate::conditions::{conjuncts_of, equality, is_total, split_sides, turns_null};
use crate::logical::{Col, Columns, Joins, Logical, Member, Output, Tree, substituted};
use datum::{Datum, SqlType};
use expr::{Comparison, Expr};
use plan::conditions::reads;
use plan::physical::JoinType;
use plan::{AggregateCall, ApplyKind};
use std::ops::Range;

/// The join, with the expressions for the columns that `kind` adds. `None` if the subquery has another shape. The condition of
/// `kind` is over the columns of `left` and `right`.
pub(crate) fn joined(
    kind: &ApplyKind,
    is_guarded: bool,
    mut left: Tree,
    right: Output,
    columns: &mut Columns,
) -> Option<Output> {
    let (Output { mut tree, exprs }, outer) = (right, left.own.clone());
    if is_ordered(&mut left) || !left.is_pure() {
        return None;
    }
    let (input, calls) = match &mut *tree.node {
        Logical::Aggregate { input, groups, calls } if groups.is_empty() => {
            (input.take(), Some(std::mem::take(calls)))
        }
        _ => (tree, None),
    };
    let is_safe = |expr: &Expr| is_total(expr) && !(is_guarded && has_failing_constant(expr));
    let (input, conditions) = without_correlation(input, &outer, &is_safe)?;
    let keeps_all =
        |on: &Option<Expr>| on.as_ref().is_none_or(|on| on.as_const() == Some(&Datum::Bool(true)));
    let mut calls = match (kind, calls) {
        (ApplyKind::Lateral, None) => {
            let joins = join(left, Member { tree: input, kind: JoinType::Inner, on: Vec::new() });
            let own = joins.own.clone();
            return Some(Output {
                tree: Tree::new(Logical::Filter { input: joins, conjuncts: conditions }, own),
                exprs,
            });
        }
        (ApplyKind::LateralLeft { on }, None) if on.iter().all(is_safe) => {
            let on = conditions.into_iter().chain(on.iter().cloned().flat_map(conjuncts_of));
            return Some(left_joined(left, Output { tree: input, exprs }, on.collect(), columns));
        }
        _ if conditions.is_empty() => return None,
        (ApplyKind::Exists, None) => Vec::new(),
        (ApplyKind::Scalar | ApplyKind::ScalarRow | ApplyKind::Lateral, Some(calls)) => calls,
        (ApplyKind::LateralLeft { on }, Some(calls)) if keeps_all(on) => calls,
        _ => return None,
    };
    if !calls.iter_mut().all(|(_, call)| is_plain(call, &outer, &is_safe)) {
        return None;
    }
    let (mut groups, mut on) = (Vec::new(), Vec::new());
    for condition in &conditions {
        let is_outer = |col: Col| outer.contains(&col);
        let (value, key) =
            split_sides(condition, Comparison::Eq, is_outer, |col| input.own.contains(&col))?;
        let col = columns.add_for(key);
        on.push(equality(value.clone(), columns.expr(col)).ok()?);
        groups.push((col, key.clone()));
    }
    let results = match kind {
        ApplyKind::Exists => {
            vec![Expr::IsNull { arg: Box::new(columns.expr(groups[0].0)), negated: true }]
        }
        _ => calls.iter().map(|(col, call)| or_empty(call, columns.expr(*col))).collect(),
    };
    let (cols, own) =
        (Vec::from_iter(calls.iter().map(|(col, _)| *col)), input.own.start..columns.len());
    let tree = Tree::new(Logical::Aggregate { input, groups, calls }, own);
    let input = join(left, Member { tree, kind: JoinType::Left, on });
    // Conditions on these columns stay above the join, so they never see a group without an outer row.
    let computed =
        Vec::from_iter(results.into_iter().map(|result| (columns.add_for(&result), result)));
    let results = Vec::from_iter(computed.iter().map(|(col, _)| columns.expr(*col)));
    let exprs = match kind {
        ApplyKind::Exists => results,
        _ => exprs.iter().map(|expr| substituted(expr, &cols, &results)).collect(),
    };
    Some(Output {
        tree: Tree::new(Logical::Map { input, computed }, outer.start..columns.len()),
        exprs,
    })
}

/// The select list of `right` is computed after the join, since it may read the columns of `left`.
fn left_joined(left: Tree, right: Output, on: Vec<Expr>, columns: &mut Columns) -> Output {
    let Output { mut tree, mut exprs } = right;
    let own = tree.own.clone();
    if !exprs.iter().all(|expr| turns_null(expr, &own)) {
        let has_row = columns.add_for(&Expr::bool(true));
        for expr in exprs.iter_mut().filter(|expr| !turns_null(expr, &own)) {
            let (branches, ty) = (vec![(columns.expr(has_row), expr.clone())], expr.ty().clone());
            *expr = Expr::Case { branches, otherwise: None, ty };
        }
        let marked = Logical::Map { input: tree, computed: vec![(has_row, Expr::bool(true))] };
        tree = Tree::new(marked, own.start..columns.len());
    }
    Output { tree: join(left, Member { tree, kind: JoinType::Left, on }), exprs }
}

fn join(left: Tree, second: Member) -> Tree {
    let own = left.own.start..second.tree.own.end;
    let members = vec![Member { tree: left, kind: JoinType::Inner, on: Vec::new() }, second];
    Tree::new(Logical::Joins(Joins { members, conjuncts: Vec::new(), implied: Vec::new() }), own)
}

/// Whether users may rely on the order of its rows. A subquery keeps the order of its outer rows, and a join does not.
fn is_ordered(mut tree: &mut Tree) -> bool {
    loop {
        match &*tree.node {
            Logical::Sort { .. }
            | Logical::Window { .. }
            | Logical::WithRef { .. }
            | Logical::Values { .. }
            | Logical::Functions { .. }
            | Logical::Append { .. } => return true,
            Logical::Joins(_) | Logical::FullJoin { .. } | Logical::Aggregate { .. } => {
                return false;
            }
            _ => {}
        }
        match tree.node.inputs_mut().pop() {
            Some(input) => tree = input,
            None => return false,
        }
    }
}

/// Takes the conditions that read `outer` columns out of `tree`. `None` if it reads them elsewhere, or may fail.
fn without_correlation(
    mut tree: Tree,
    outer: &Range<Col>,
    is_safe: &dyn Fn(&Expr) -> bool,
) -> Option<(Tree, Vec<Expr>)> {
    let is_correlated = |expr: &Expr| reads(expr, |col| outer.contains(&col));
    let mut conditions = Vec::new();
    // Each with whether a condition there could as well be tested on the result.
    let mut open = vec![(&mut tree, true)];
    while let Some((tree, is_top)) = open.pop() {
        if let (Logical::Filter { conjuncts, .. }, true) = (&mut *tree.node, is_top) {
            conditions.extend(conjuncts.extract_if(.., |conjunct| is_correlated(conjunct)));
        }
        if tree.node.exprs_mut().iter().any(|expr| is_correlated(expr) || !is_safe(expr)) {
            return None;
        }
        match &mut *tree.node {
            Logical::Scan(_) => {}
            Logical::Filter { input, .. } => open.push((input, is_top)),
            Logical::Barrier { input } => open.push((input, false)),
            Logical::Joins(joins) => open.extend(joins.members.iter_mut().map(|member| {
                let is_top = is_top && member.kind == JoinType::Inner;
                (&mut member.tree, is_top)
            })),
            _ => return None,
        }
    }
    conditions.iter().all(is_safe).then_some((tree, conditions))
}

/// Whether a part that reads no column may fail, as `$1::int` does. A CASE around the subquery may be there to prevent that.
fn has_failing_constant(expr: &Expr) -> bool {
    expr.any(&mut |part| {
        let may_fail = match part {
            Expr::Cast { cast, arg, .. } => {
                !(cast.is_relabel()
                    || (arg.sql_type().is_integer()
                        && matches!(cast.to.ty, SqlType::Int8 | SqlType::Numeric)
                        && cast.to.typmod < 0))
            }
            Expr::Call { func, args, .. } => {
                !args.is_empty() && !matches!(func.def.name, "+" | "-")
            }
            _ => false,
        };
        may_fail && !reads(part, |_| true)
    })
}

/// Whether the call has a small state that cannot overflow, and is NULL or zero without rows.
fn is_plain(call: &mut AggregateCall, outer: &Range<Col>, is_safe: &dyn Fn(&Expr) -> bool) -> bool {
    let is_known = match call.function.def.name {
        "count" | "min" | "max" | "bool_and" | "bool_or" | "every" => true,
        "sum" | "avg" => matches!(call.ty.ty, SqlType::Int8 | SqlType::Numeric | SqlType::Float8),
        _ => false,
    };
    let is_own = |expr: &&mut Expr| is_safe(expr) && !reads(expr, |col| outer.contains(&col));
    is_known && call.function.routine.is_none() && call.exprs_mut().iter().all(is_own)
}

/// The result of a call, also for an outer row without a group.
fn or_empty(call: &AggregateCall, result: Expr) -> Expr {
    match call.function.def.name {
        "count" => Expr::Coalesce {
            args: vec![result, Expr::constant(Datum::Int8(0), SqlType::Int8)],
            ty: call.ty.clone(),
        },
        _ => result,
    }
}
