//! Outer joins whose ON has subqueries. Unlike an inner join's, that condition cannot be tested after the join.
//!
//! If each subquery reads only one side and cannot fail, it becomes a column of that side, and the join can still hash. Otherwise the
//! nullable side becomes a LATERAL subquery with the condition as its WHERE. A FULL JOIN has two nullable sides, so it
//! numbers their rows, and finds the pairs of numbers by an inner join:
//!
//! ```text
//! left LEFT JOIN pairs ON left.number = pairs.left FULL JOIN right ON pairs.right = right.number
//! ```

use super::join_clause::plain_join;
use super::{filter, join, lateral_apply};
use crate::query::scalar::subquery::{RIGHT_BASE, place_subqueries};
use crate::scope::{PendingSubquery, Placeholder, placeholders};
use crate::simplify::literal;
use crate::state::Binder;
use datum::SqlType;
use expr::{CallOptions, Expr, ResolvedCall};
use plan::keys::key_column;
use plan::{
    ApplyKind, Cte, Field, Frame, FrameBound, JoinKind, Rel, RelNode, WindowCall, WindowFunction,
    one_row,
};
use std::ops::Range;
use syntax::Result;
use syntax::ast::JoinType;
use syntax::options::{FrameExclude, FrameMode};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Left,
    Right,
}

/// `condition` is over both sides, and its subqueries are pending at the current level.
pub(super) fn outer_join_on(
    binder: &mut Binder<'_>,
    kind: JoinType,
    [left, right]: [Rel; 2],
    lateral: bool,
    condition: Expr,
) -> Result<Rel> {
    let is_full = kind == JoinType::Full;
    let side = |pending: &mut PendingSubquery| {
        side_of(pending, left.width()).filter(|_| is_full || cannot_fail(pending))
    };
    let sides: Option<Vec<Side>> = binder.level().subqueries.iter_mut().map(side).collect();
    match sides.filter(|_| is_full || !lateral) {
        Some(sides) => join_extended_sides(binder, kind, [left, right], &sides, condition),
        None if is_full => join_by_pairs(binder, [left, right], condition),
        None => join_laterally(binder, kind, [left, right], lateral, condition),
    }
}

fn join_extended_sides(
    binder: &mut Binder<'_>,
    kind: JoinType,
    [mut left, mut right]: [Rel; 2],
    sides: &[Side],
    mut condition: Expr,
) -> Result<Rel> {
    let (width, fields) = (left.width(), [&left.fields[..], &right.fields].concat());
    let mut starts = Vec::new();
    for (number, side) in sides.iter().enumerate() {
        let (rel, shift) = if *side == Side::Left { (&mut left, 0) } else { (&mut right, width) };
        starts.push(rel.width());
        let own = |expr: &Expr| {
            let mut own = expr.clone();
            own.map_columns(&|at| if at < RIGHT_BASE { at - shift } else { at });
            Some(own)
        };
        let ty = binder.level().subqueries[number].fields[0].ty.clone();
        let input = std::mem::replace(rel, one_row());
        *rel = place_subqueries(
            binder,
            input,
            &mut [&mut Placeholder::Subquery(number, 0).expr(ty)],
            &own,
        )?;
    }
    let wider = left.width();
    let position = |at: usize| match Placeholder::of(at) {
        Some(Placeholder::Subquery(number, part)) if sides[number] == Side::Left => {
            starts[number] + part
        }
        Some(Placeholder::Subquery(number, part)) => wider + starts[number] + part,
        _ if at < width => at,
        _ => at - width + wider,
    };
    condition.map_columns(&position);
    let joined = plain_join(kind, left, right, condition.into_conjuncts())?;
    let positions: Vec<usize> = (0..fields.len()).map(position).collect();
    Ok(picked(joined, positions))
}

fn join_by_pairs(binder: &mut Binder<'_>, sides: [Rel; 2], mut condition: Expr) -> Result<Rel> {
    let [left_width, right_width] = sides.each_ref().map(Rel::width);
    let [left, right] = sides;
    let ctes = [numbered(binder, left)?, numbered(binder, right)?];
    let read = |cte: &Cte| {
        Rel::new(RelNode::CteRef { id: cte.id, name: cte.name.clone() }, cte.rel.fields.clone())
    };
    // Each side's number follows its columns; the condition expects the columns of both sides first.
    let columns = |right_start| (0..left_width).chain(right_start..right_start + right_width);
    let width = left_width + right_width;
    let all = join(JoinKind::Inner, read(&ctes[0]), read(&ctes[1]));
    let all = picked(all, columns(left_width + 1).chain([left_width, width + 1]));
    let tested = place_subqueries(binder, all, &mut [&mut condition], &|e| Some(e.clone()))?;
    let pairs = picked(filter(tested, condition), [width, width + 1]);
    let join_on = |kind, left: Rel, right: Rel, [a, b]: [usize; 2]| {
        let mut joined = join(kind, left, right);
        if let RelNode::Join { on, .. } = &mut joined.node {
            on.push((Expr::column(a, SqlType::Int8), Expr::column(b, SqlType::Int8)));
        }
        joined
    };
    let paired = join_on(JoinKind::Left, read(&ctes[0]), pairs, [left_width, 0]);
    let joined = join_on(JoinKind::Full, paired, read(&ctes[1]), [left_width + 2, right_width]);
    let body = Box::new(picked(joined, columns(left_width + 3)));
    let fields = body.fields.clone();
    Ok(Rel::new(RelNode::With { ctes: ctes.into(), body }, fields))
}

/// A WITH query of the rows of `side`, each with its number added.
fn numbered(binder: &mut Binder<'_>, side: Rel) -> Result<Cte> {
    let resolved =
        binder.resolver.resolve_function("row_number", Vec::new(), &CallOptions::default())?;
    let ResolvedCall::Window(call) = resolved else {
        unreachable!("the built-in row_number is a window function")
    };
    let call = WindowCall {
        function: WindowFunction::Window { function: call.bound, args: Vec::new() },
        partition: Vec::new(),
        order: Vec::new(),
        frame: Frame {
            mode: FrameMode::Rows,
            start: FrameBound::UnboundedPreceding,
            end: FrameBound::CurrentRow,
            exclude: FrameExclude::NoOthers,
        },
        ty: SqlType::Int8.into(),
    };
    let fields = [&side.fields[..], &[Field::new("row_number", call.ty.clone())]].concat();
    let rel = Rel::new(RelNode::Window { input: Box::new(side), calls: vec![call] }, fields);
    let (id, name) = (binder.fresh_cte(), "numbered".to_owned());
    Ok(Cte { id, name, rel, materialized: true, is_read_in_part: false })
}

fn join_laterally(
    binder: &mut Binder<'_>,
    kind: JoinType,
    [left, right]: [Rel; 2],
    lateral: bool,
    mut condition: Expr,
) -> Result<Rel> {
    let (width, fields) = (left.width(), [&left.fields[..], &right.fields].concat());
    let (kept, mut nullable, own) = match kind {
        JoinType::Right => (right, left, 0..width),
        _ => (left, right, width..fields.len()),
    };
    // The condition is placed over a stand-in with the columns of both sides.
    let pairs = Rel::new(RelNode::Values { rows: Vec::new() }, fields.clone());
    let tested =
        place_subqueries(binder, pairs, &mut [&mut condition], &|expr| Some(expr.clone()))?;
    let mut partners = filter(tested, condition);
    partners.shift_outer(1);
    nullable.shift_outer(isize::from(!lateral));
    let exprs = pair_exprs(&fields, &own);
    *leftmost(&mut partners) =
        Rel::new(RelNode::Project { input: Box::new(nullable), exprs }, fields);
    let kept_width = kept.width();
    let joined = lateral_apply(ApplyKind::LateralLeft { on: None }, kept, picked(partners, own));
    Ok(match kind {
        JoinType::Right => picked(joined, (kept_width..kept_width + width).chain(0..kept_width)),
        _ => joined,
    })
}

/// The one side that a subquery reads; the left one if it reads neither.
fn side_of(pending: &mut PendingSubquery, left_width: usize) -> Option<Side> {
    let mut read = Vec::new();
    pending.right.walk_outer_mut(&mut |depth, index| read.extend((*depth == 0).then_some(*index)));
    if let Some(test) = pending.kind.test_mut() {
        if !placeholders(test).is_empty() {
            return None;
        }
        read.extend(test.columns().into_iter().filter(|column| *column < RIGHT_BASE));
    }
    match read.iter().filter(|column| **column < left_width).count() {
        left if left == read.len() => Some(Side::Left),
        0 => Some(Side::Right),
        _ => None,
    }
}

/// Whether it may also run for rows that the rest of the condition excludes.
fn cannot_fail(pending: &mut PendingSubquery) -> bool {
    let may_fail = |expr: &Expr| {
        expr.any(&mut |part| match part {
            Expr::Call { args, .. } => part.as_comparison().is_none() && !args.is_empty(),
            Expr::Cast { arg, .. } => arg.as_const().is_none() && key_column(part).is_none(),
            _ => false,
        })
    };
    let mut is_safe = !pending.kind.test_mut().is_some_and(|test| may_fail(test));
    pending.right.walk_mut(0, &mut |rel, _| {
        is_safe &= !matches!(
            rel.node,
            RelNode::Apply { kind: ApplyKind::Scalar | ApplyKind::ScalarRow, .. }
        ) && !rel.exprs_mut().into_iter().any(|expr| may_fail(expr));
    });
    is_safe && cannot_have_too_many_rows(pending)
}

fn cannot_have_too_many_rows(pending: &PendingSubquery) -> bool {
    let mut rel = &pending.right;
    while let RelNode::Project { input, .. } | RelNode::Filter { input, .. } = &rel.node {
        rel = input;
    }
    let is_one = |limit: &Expr| literal(limit) == Some(1);
    match (&pending.kind, &rel.node) {
        (_, RelNode::Aggregate { groups, sets: None, .. }) if groups.is_empty() => true,
        (_, RelNode::Limit { limit: Some(limit), ties: None, .. }) if is_one(limit) => true,
        (kind, _) => !matches!(kind, ApplyKind::Scalar | ApplyKind::ScalarRow),
    }
}

/// The columns of both sides, where `own` are those of the input and the others those of the outer row.
fn pair_exprs(fields: &[Field], own: &Range<usize>) -> Vec<Expr> {
    let expr = |(at, field): (usize, &Field)| match own.contains(&at) {
        true => Expr::column(at - own.start, field.ty.clone()),
        false => {
            let index = if at < own.start { at } else { at - own.end };
            Expr::OuterColumn { depth: 0, index, ty: field.ty.clone() }
        }
    };
    fields.iter().enumerate().map(expr).collect()
}

fn leftmost(mut rel: &mut Rel) -> &mut Rel {
    while matches!(rel.node, RelNode::Filter { .. } | RelNode::Apply { .. }) {
        rel = match &mut rel.node {
            RelNode::Filter { input, .. } | RelNode::Apply { left: input, .. } => input,
            _ => unreachable!("the loop has just matched it"),
        };
    }
    rel
}

/// Some columns of `rel`.
pub(crate) fn picked(rel: Rel, positions: impl IntoIterator<Item = usize>) -> Rel {
    let column = |at: usize| (Expr::column(at, rel.fields[at].ty.clone()), rel.fields[at].clone());
    let (exprs, fields) = positions.into_iter().map(column).unzip();
    Rel::new(RelNode::Project { input: Box::new(rel), exprs }, fields)
}
