//! Conditions that stay behind an earlier one with an uncorrelated subquery.
//!
//! ```text
//! WHERE name = (SELECT max(name) FROM numeric_setting) AND value::int > 1
//! ```
//!
//! The first condition is tested above the Apply that computes the subquery. If the second moved into the scan, it would
//! fail for rows that the first rejects. PostgreSQL tests both in the scan, in this order. It tests correlated
//! subqueries last and each table of a join by itself, so no query can rely on an order there.

use crate::logical::{Apply, Col, Logical, Tree};
use expr::Expr;
use plan::conditions::{may_fail_for_a_row, reads};

/// Divides `conjuncts` into those that stay above `apply`, and those that move into its left input.
pub(super) fn split(apply: &mut Apply, conjuncts: Vec<Expr>) -> (Vec<Expr>, Vec<Expr>) {
    let is_guard = |added: &[Col], conjunct: &Expr| reads(conjunct, |col| added.contains(&col));
    let mut later = conjuncts.iter().skip_while(|conjunct| !is_guard(&apply.added, conjunct));
    let may_hold_back =
        !apply.kind.is_lateral() && later.any(may_fail_for_a_row) && !is_correlated(apply);
    let (mut kept, mut moved) = (Vec::new(), Vec::new());
    // The columns of the left input that each guard so far reads.
    let mut guards: Vec<Vec<Col>> = Vec::new();
    for conjunct in conjuncts {
        if is_guard(&apply.added, &conjunct) {
            let mut columns = conjunct.columns();
            columns.extend(apply.kind.test_mut().iter().flat_map(|test| test.columns()));
            columns.retain(|col| apply.left.own.contains(col));
            guards.push(columns);
            kept.push(conjunct);
        } else if may_hold_back && is_guarded(&conjunct, &guards, &apply.left) {
            kept.push(conjunct);
        } else {
            moved.push(conjunct);
        }
    }
    (kept, moved)
}

fn is_guarded(conjunct: &Expr, guards: &[Vec<Col>], input: &Tree) -> bool {
    let mut columns = conjunct.columns();
    columns.retain(|col| input.own.contains(col));
    let Some(first) = columns.first() else { return false };
    let member = member_with(input, *first);
    let is_within = |columns: &Vec<Col>| columns.iter().all(|col| member.own.contains(col));
    // An index on an expression may serve the condition, and has computed it for its rows.
    let is_indexed = matches!(&*member.node, Logical::Scan(scan)
        if columns.iter().all(|col| scan.in_key_expressions.contains(col)));
    is_within(&columns)
        && guards.iter().any(is_within)
        && !is_indexed
        && may_fail_for_a_row(conjunct)
}

/// The item of FROM that defines `col`.
fn member_with(mut tree: &Tree, col: Col) -> &Tree {
    loop {
        let inner = match &*tree.node {
            Logical::Filter { input, .. } | Logical::Barrier { input } => Some(input),
            Logical::Apply(apply) => Some(&apply.left),
            Logical::Joins(joins) => {
                joins.members.iter().map(|member| &member.tree).find(|own| own.own.contains(&col))
            }
            _ => None,
        };
        match inner.filter(|inner| inner.own.contains(&col)) {
            Some(inner) => tree = inner,
            None => return tree,
        }
    }
}

fn is_correlated(apply: &mut Apply) -> bool {
    let left = &apply.left;
    if apply.right.exprs.iter().any(|expr| left.is_read_by(expr)) {
        return true;
    }
    let mut open = vec![&mut apply.right.tree];
    while let Some(tree) = open.pop() {
        if tree.node.exprs_mut().iter().any(|expr| left.is_read_by(expr)) {
            return true;
        }
        open.extend(tree.node.inputs_mut());
    }
    false
}
