//! Moves each condition as far down as it keeps its meaning, and subqueries of the select list above joins, sorts and LIMITs.
//!
//! A condition that moves is tested after those that were there before it, so it never sees a row that they remove.
//! Volatile conditions stay where they are.

mod barrier;
pub(crate) mod ctid;
mod guards;
pub(crate) mod join_graph;
mod row_numbers;

use crate::conditions::{count_with_offset, factored};
use crate::logical::{Col, Joins, Logical, Member, Output, Tree, substituted};
use expr::work::STEP;
use expr::{EvalContext, Expr};
use plan::access::nearest::distance_of;
use plan::conditions::{reads, rejects_nulls};
use plan::physical::JoinType;
use plan::stack::with_stack;
use plan::{SortKey, WindowCall};
use syntax::Result;

/// Conditions are not copied into the arms of a union if that makes more nodes than this.
const COPIED_NODES_MAX: usize = 200_000;

const GROWN_NODES_MAX: usize = 1000;

/// Rewrites `tree` so that it gives only the rows for which all `conjuncts` hold.
pub(crate) fn push(tree: &mut Tree, conjuncts: Vec<Expr>, eval: &EvalContext<'_>) -> Result<()> {
    eval.charge(STEP * (1 + conjuncts.len()))?;
    with_stack(|| {
        let mut conjuncts = conjuncts;
        while let Logical::Filter { input, conjuncts: own } = &mut *tree.node {
            let mut all: Vec<Expr> = std::mem::take(own).into_iter().flat_map(factored).collect();
            all.append(&mut conjuncts);
            (*tree, conjuncts) = (input.take(), all);
        }
        if let Logical::Scan(scan) = &mut *tree.node {
            ctid::by_keys(&mut conjuncts)?;
            scan.conjuncts.append(&mut conjuncts);
            return Ok(());
        }
        if let Logical::Barrier { input } = &mut *tree.node {
            *tree = input.take();
            return barrier::push(tree, conjuncts, eval);
        }
        let (volatile, movable): (Vec<Expr>, Vec<Expr>) =
            conjuncts.into_iter().partition(Expr::is_volatile);
        reduce_full_join(&mut tree.node, &movable);
        let mut kept = Vec::new();
        if let Logical::Joins(joins) = &mut *tree.node {
            for mut apply in join_graph::push(joins, movable, eval)?.into_iter().rev() {
                push(&mut apply.right.tree, Vec::new(), eval)?;
                apply.left = tree.take();
                *tree.node = Logical::Apply(apply);
            }
        } else {
            kept = push_into(&mut tree.node, movable, eval)?;
        }
        limit_arms(tree)?;
        lift_subqueries(tree);
        kept.extend(volatile);
        if !kept.is_empty() {
            let input = tree.take();
            *tree.node = Logical::Filter { input, conjuncts: kept };
        }
        Ok(())
    })
}

/// Makes a full join a left join, if a condition removes the rows in which one side is NULL.
fn reduce_full_join(node: &mut Logical, conjuncts: &[Expr]) {
    let Logical::FullJoin { left, right, on } = node else { return };
    let is_required =
        |side: &Tree| conjuncts.iter().any(|c| rejects_nulls(c, &|col| side.own.contains(&col)));
    let (first, second) = match (is_required(left), is_required(right)) {
        (true, _) => (left.take(), right.take()),
        (false, true) => (right.take(), left.take()),
        (false, false) => return,
    };
    let members = vec![
        Member { tree: first, kind: JoinType::Inner, on: Vec::new() },
        Member { tree: second, kind: JoinType::Left, on: std::mem::take(on) },
    ];
    *node = Logical::Joins(Joins { members, conjuncts: Vec::new(), implied: Vec::new() });
}

/// Rewrites the node's inputs, and answers the conjuncts that must be tested above it.
fn push_into(
    node: &mut Logical,
    conjuncts: Vec<Expr>,
    eval: &EvalContext<'_>,
) -> Result<Vec<Expr>> {
    // The conjuncts that read only what `input` gives go there.
    let through = |input: &mut Tree, conjuncts: Vec<Expr>, added: &dyn Fn(Col) -> bool| {
        let (kept, moved) = conjuncts.into_iter().partition(|conjunct| reads(conjunct, added));
        push(input, moved, eval).map(|()| kept)
    };
    match node {
        Logical::Sort { input, .. } => through(input, conjuncts, &|_| false),
        Logical::Map { input, computed } => {
            through(input, conjuncts, &|col| computed.iter().any(|(own, _)| *own == col))
        }
        Logical::Sets { input, calls } => {
            through(input, conjuncts, &|col| calls.iter().any(|(own, _)| *own == col))
        }
        Logical::Apply(apply) => {
            push(&mut apply.right.tree, Vec::new(), eval)?;
            let (kept, moved) = guards::split(apply, conjuncts);
            push(&mut apply.left, moved, eval).map(|()| kept)
        }
        Logical::With { queries, body } => {
            queries
                .iter_mut()
                .try_for_each(|query| push(&mut query.output.tree, Vec::new(), eval))?;
            through(body, conjuncts, &|_| false)
        }
        Logical::Window { input, calls } => {
            let start = input.own.start;
            let partitions =
                |call: &WindowCall, col: Col| call.partition.iter().any(|e| is_column(e, col));
            let splits =
                |col: Col| col >= start && !calls.iter().all(|(_, call)| partitions(call, col));
            let kept = through(input, conjuncts, &splits)?;
            row_numbers::limit_input(input, calls, &kept);
            Ok(kept)
        }
        Logical::DistinctOn { input, keys } => {
            let start = input.own.start;
            through(input, conjuncts, &|col| {
                col >= start && !keys.iter().any(|e| is_column(e, col))
            })
        }
        Logical::Aggregate { input, groups, calls } if !groups.is_empty() => {
            let is_call = |col: Col| calls.iter().any(|(own, _)| *own == col);
            let (cols, exprs): (Vec<Col>, Vec<Expr>) = match conjuncts.is_empty() {
                true => Default::default(),
                false => groups.iter().cloned().unzip(),
            };
            let stays = |c: &Expr| {
                reads(c, is_call) || compares_images(c) || !stays_small(c, &cols, &exprs)
            };
            let (kept, moved): (Vec<Expr>, _) = conjuncts.into_iter().partition(stays);
            push(input, moved.iter().map(|c| substituted(c, &cols, &exprs)).collect(), eval)?;
            Ok(kept)
        }
        Logical::Append { arms, cols, .. } if size(&conjuncts) * arms.len() <= COPIED_NODES_MAX => {
            let moves = |c: &Expr| arms.iter().all(|arm| stays_small(c, cols, &arm.exprs));
            let (moved, kept): (Vec<Expr>, _) = conjuncts.into_iter().partition(moves);
            arms.iter_mut().try_for_each(|arm| push_copies(arm, cols, &moved, eval))?;
            Ok(kept)
        }
        // Rows that the query around does not want are not locked. A row that has changed is tested again above.
        Logical::Lock(lock) => {
            let moves = |c: &&Expr| stays_small(c, &lock.cols, &lock.input.exprs);
            let copied: Vec<Expr> = conjuncts.iter().filter(moves).cloned().collect();
            push_copies(&mut lock.input, &lock.cols, &copied, eval).map(|()| conjuncts)
        }
        other => {
            other.inputs_mut().into_iter().try_for_each(|input| push(input, Vec::new(), eval))?;
            Ok(conjuncts)
        }
    }
}

fn push_copies(
    output: &mut Output,
    cols: &[Col],
    conjuncts: &[Expr],
    eval: &EvalContext<'_>,
) -> Result<()> {
    let copies = conjuncts.iter().map(|conjunct| substituted(conjunct, cols, &output.exprs));
    push(&mut output.tree, copies.collect(), eval)
}

/// Whether `conjunct` grows little when `exprs` take the place of `cols`. Nested queries could double it at each level.
fn stays_small(conjunct: &Expr, cols: &[Col], exprs: &[Expr]) -> bool {
    let (mut own, mut added) = (0, 0);
    !conjunct.any(&mut |part| {
        own += 1;
        if let Expr::Column { index, .. } = part
            && let Ok(at) = cols.binary_search(index)
        {
            added += exprs[at].size() - 1;
        }
        added > 0 && own + added > GROWN_NODES_MAX
    })
}

/// Whether it has `*=` or the like, which tells apart the equal values of one group.
fn compares_images(conjunct: &Expr) -> bool {
    conjunct.any(&mut |part| match part {
        Expr::Call { func, .. } | Expr::AnyAll { op: func, .. } => {
            matches!(func.def.name, "*=" | "*<>" | "*<" | "*<=" | "*>" | "*>=")
        }
        _ => false,
    })
}

fn size(conjuncts: &[Expr]) -> usize {
    conjuncts.iter().map(Expr::size).sum()
}

/// Only for types whose equal values cannot be told apart: a condition on `1.0` and `1.00` may split their group.
fn is_column(expr: &Expr, col: Col) -> bool {
    matches!(expr, Expr::Column { index, ty } if *index == col && datum::memcmp::is_lossless(ty))
}

/// The first rows of a sorted union are among the first rows of its arms, which their indexes may give at once.
pub(crate) fn limit_arms(tree: &mut Tree) -> Result<()> {
    let Logical::Limit { input, limit: Some(limit), offset, ties: None } = &mut *tree.node else {
        return Ok(());
    };
    let Logical::Sort { input, keys } = &mut *input.node else { return Ok(()) };
    let Logical::Append { arms, cols, .. } = &mut *input.node else { return Ok(()) };
    let count = count_with_offset(limit, offset.as_ref())?;
    if count.is_volatile()
        || !keys
            .iter()
            .all(|key| matches!(key.expr, Expr::Column { .. }) || distance_of(key).is_some())
    {
        return Ok(());
    }
    for arm in arms {
        if matches!(*arm.tree.node, Logical::Values { .. }) || !arm.tree.is_pure() {
            continue;
        }
        let own =
            |key: &SortKey| SortKey { expr: substituted(&key.expr, cols, &arm.exprs), ..*key };
        let keys: Vec<SortKey> =
            keys.iter().map(own).filter(|key| arm.tree.is_read_by(&key.expr)).collect();
        if !keys.is_empty() {
            *arm.tree.node = Logical::Sort { input: arm.tree.take(), keys };
            lift_subqueries(&mut arm.tree);
        }
        *arm.tree.node = Logical::Limit {
            input: arm.tree.take(),
            limit: Some(count.clone()),
            offset: None,
            ties: None,
        };
        lift_subqueries(&mut arm.tree);
    }
    Ok(())
}

/// Turns a sort or LIMIT of an Apply into an Apply of it, so that the subquery runs only for the rows that are left.
fn lift_subqueries(mut tree: &mut Tree) {
    loop {
        let (input, keys) = match &mut *tree.node {
            Logical::Sort { input, keys } => (input, &keys[..]),
            Logical::Limit { input, ties, .. } => (input, ties.as_deref().unwrap_or_default()),
            _ => return,
        };
        let Logical::Apply(apply) = &mut *input.node else { return };
        let is_key = keys.iter().any(|key| reads(&key.expr, |col| apply.added.contains(&col)));
        if is_key || apply.kind.is_lateral() || !apply.is_pure() {
            return;
        }
        let left = apply.left.take();
        let own = left.own.clone();
        let lifted = std::mem::replace(input, left);
        let lowered = Tree { own, ..std::mem::replace(tree, lifted) };
        let Logical::Apply(apply) = &mut *tree.node else { return };
        apply.left = lowered;
        tree = &mut apply.left;
    }
}
