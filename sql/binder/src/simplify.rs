//! `WHERE EXISTS (...)`, `WHERE x IN (...)` and their negations as joins.
//!
//! A Filter over an Apply whose added column only the filter tests becomes a semi or anti join when
//! the right side reads its outer row in plain WHERE conditions only:
//!
//! ```text
//! Filter #n  (Apply Exists L (Filter outer(0, i) = #j (R)))   ->   Join Semi L R on L.i = R.j
//! Filter not #n (Apply Exists ...)                            ->   Join Anti ...
//! Filter #n  (Apply Any { test } L R)                         ->   Join Semi ... with the test
//! ```
//!
//! NOT IN stays an Apply: a NULL on either side must be seen.
//!
//! This happens before the optimizer sees the query, because READ COMMITTED re-evaluates a join differently from a
//! subquery (`Rel::over_changed_rows`).

use datum::{ColumnType, Datum, SqlType};
use expr::work::STEP;
use expr::{Comparison, EvalContext, Expr};
use plan::conditions::may_fail_for_a_row;
use plan::keys::widened;
use plan::stack::with_stack;
use plan::{ApplyKind, JoinKind, Rel, RelNode};
use syntax::Result;

/// Rewrites the whole tree.
///
/// # Errors
/// 57014 if the statement is cancelled.
pub fn simplify(mut rel: Rel, eval: &EvalContext<'_>) -> Result<Rel> {
    crate::xmin_order::refuse_order_by_xmin(&mut rel)?;
    simplify_node(&mut rel, eval)?;
    Ok(rel)
}

fn simplify_node(rel: &mut Rel, eval: &EvalContext<'_>) -> Result<()> {
    with_stack(|| {
        for (input, _) in rel.inputs_mut() {
            simplify_node(input, eval)?;
        }
        match &rel.node {
            RelNode::Filter { .. } => simplify_filter(rel, eval)?,
            RelNode::Sort { .. } => sort_first(rel),
            RelNode::DistinctOn { .. } => distinct_first(rel),
            _ => {}
        }
        Ok(())
    })
}

fn simplify_filter(rel: &mut Rel, eval: &EvalContext<'_>) -> Result<()> {
    let RelNode::Filter { input, predicate } = &mut rel.node else { return Ok(()) };
    let mut conjuncts = std::mem::replace(predicate, Expr::bool(true)).into_conjuncts();
    eval.charge(STEP * (input.width() + conjuncts.len()))?;
    with_stack(|| answer_topmost_apply(input, &mut conjuncts, eval))?;
    conjuncts = with_stack(|| push_down(input, conjuncts, eval))?;
    if conjuncts.is_empty() {
        *rel = std::mem::replace(&mut **input, plan::one_row());
    } else {
        *predicate = Expr::conjunction(conjuncts);
    }
    Ok(())
}

/// What is volatile is computed in the order of the result, unless that depends on it: `nextval` numbers the rows as they
/// are shown.
fn sort_first(rel: &mut Rel) {
    let RelNode::Sort { input, keys } = &mut rel.node else { return };
    let RelNode::Project { input: below, exprs } = &mut input.node else { return };
    let is_key = |column: usize| keys.iter().any(|key| key.expr.columns().contains(&column));
    let later: Vec<usize> =
        (0..exprs.len()).filter(|at| exprs[*at].is_volatile() && !is_key(*at)).collect();
    if later.is_empty() || exprs.iter().any(|e| e.any(&mut |e| matches!(e, Expr::Subquery { .. })))
    {
        return;
    }
    let mut shown: Vec<Expr> =
        exprs.iter().enumerate().map(|(at, expr)| Expr::column(at, expr.ty().clone())).collect();
    let fields = input.fields.clone();
    for at in later {
        let mut expr = std::mem::replace(&mut exprs[at], Expr::null(shown[at].ty().clone()));
        // What it reads comes along.
        let read = expr.columns();
        let start = exprs.len();
        for column in &read {
            exprs.push(Expr::column(*column, below.fields[*column].ty.clone()));
            input.fields.push(below.fields[*column].clone());
        }
        let place =
            |column| read.iter().position(|read| *read == column).map_or(0, |at| start + at);
        expr.map_columns(&place);
        shown[at] = expr;
    }
    rel.fields.clone_from(&input.fields);
    let sorted = std::mem::replace(rel, plan::one_row());
    *rel = Rel::new(RelNode::Project { input: Box::new(sorted), exprs: shown }, fields);
}

/// What [`sort_first`] has put after the sort of a DISTINCT ON is computed only for the rows that remain.
fn distinct_first(rel: &mut Rel) {
    let RelNode::DistinctOn { input, keys } = &mut rel.node else { return };
    let RelNode::Project { input: sorted, exprs } = &mut input.node else { return };
    let stays = |at: usize| matches!(exprs[at], Expr::Column { index, .. } if index == at);
    if !exprs.iter().any(Expr::is_volatile) || !keys.iter().flat_map(Expr::columns).all(stays) {
        return;
    }
    let (keys, exprs) = (std::mem::take(keys), std::mem::take(exprs));
    let input = Box::new(std::mem::replace(&mut **sorted, plan::one_row()));
    let fields = input.fields.clone();
    let input = Box::new(Rel::new(RelNode::DistinctOn { input, keys }, fields));
    rel.node = RelNode::Project { input, exprs };
}

/// Whether it may be asked elsewhere than where it stands.
fn is_movable(condition: &Expr) -> bool {
    let is_bound = |e: &Expr| matches!(e, Expr::OuterColumn { .. } | Expr::Subquery { .. });
    !condition.is_volatile() && !condition.any(&mut |e| is_bound(e))
}

/// Makes the topmost Apply under a filter a semi-join or an anti-join, if its column has no other
/// use than one condition, which goes. (Applies lie on top of each other.)
fn answer_topmost_apply(
    input: &mut Rel,
    conjuncts: &mut Vec<Expr>,
    eval: &EvalContext<'_>,
) -> Result<()> {
    let RelNode::Apply { kind, left, right, .. } = &mut input.node else { return Ok(()) };
    let column = left.fields.len();
    let mut uses =
        conjuncts.iter().enumerate().filter(|(_, c)| c.columns().contains(&column)).map(|(i, _)| i);
    let (Some(at), None) = (uses.next(), uses.next()) else { return Ok(()) };
    eval.charge(STEP * right.size())?;
    // An uncorrelated EXISTS guards the later conditions, which a join would test first.
    if matches!(kind, ApplyKind::Exists)
        && !right.reads_outer(0)
        && conjuncts[at..].iter().any(may_fail_for_a_row)
    {
        return Ok(());
    }
    let Some(joined) = semi_join(kind, left, right, &conjuncts[at], column) else { return Ok(()) };
    conjuncts.remove(at);
    let fields = joined.fields.clone();
    // Rows keep their width: what lies above counts on the Apply's column, which is the same for
    // every row that passes.
    let passed = !matches!(joined.node, RelNode::Join { kind: JoinKind::Anti, .. });
    let mut exprs: Vec<Expr> =
        fields.iter().enumerate().map(|(i, f)| Expr::column(i, f.ty.clone())).collect();
    exprs.push(Expr::bool(passed));
    let all = input.fields.clone();
    *input = Rel::new(RelNode::Project { input: Box::new(joined), exprs }, all);
    // Further Applies are below the projection now: push the rest of the filter under it.
    let RelNode::Project { input: below, .. } = &mut input.node else { return Ok(()) };
    let RelNode::Join { left: inner, .. } = &mut below.node else { return Ok(()) };
    if conjuncts.is_empty() {
        return Ok(());
    }
    let fields = inner.fields.clone();
    let rest = Expr::conjunction(std::mem::take(conjuncts));
    let old = std::mem::replace(&mut **inner, plan::one_row());
    **inner = Rel::new(RelNode::Filter { input: Box::new(old), predicate: rest }, fields);
    simplify_filter(inner, eval)
}

/// Moves conditions below an Apply that they do not read, where they may meet the Apply that they test. Answers those
/// that stay.
fn push_down(input: &mut Rel, conjuncts: Vec<Expr>, eval: &EvalContext<'_>) -> Result<Vec<Expr>> {
    let RelNode::Apply { left, .. } = &mut input.node else { return Ok(conjuncts) };
    // Where rows may stand in for it, all must be asked above it, too.
    let all = input.source.map(|_| conjuncts.clone());
    let reads_left = |c: &Expr| c.columns().last().is_some_and(|last| *last < left.width());
    // The optimizer decides whether a condition that may fail can pass an earlier one.
    let mut is_behind = false;
    let (moved, kept) = conjuncts.into_iter().partition(|c| {
        let moves = reads_left(c) && is_movable(c) && !(is_behind && may_fail_for_a_row(c));
        is_behind |= !moves;
        moves
    });
    filter_by(left, moved, eval)?;
    Ok(all.unwrap_or(kept))
}

fn filter_by(rel: &mut Rel, conjuncts: Vec<Expr>, eval: &EvalContext<'_>) -> Result<()> {
    if conjuncts.is_empty() {
        return Ok(());
    }
    if let RelNode::Filter { predicate, .. } = &mut rel.node {
        let mut all = std::mem::replace(predicate, Expr::bool(true)).into_conjuncts();
        all.extend(conjuncts);
        *predicate = Expr::conjunction(all);
    } else {
        let fields = rel.fields.clone();
        let input = Box::new(std::mem::replace(rel, plan::one_row()));
        let predicate = Expr::conjunction(conjuncts);
        *rel = Rel::new(RelNode::Filter { input, predicate }, fields);
    }
    simplify_filter(rel, eval)
}

/// Takes `left` if it returns a join.
fn semi_join(
    kind: &ApplyKind,
    left: &mut Rel,
    right: &mut Rel,
    use_: &Expr,
    column: usize,
) -> Option<Rel> {
    let is_value = |e: &Expr| matches!(e, Expr::Column { index, .. } if *index == column);
    let negated = match use_ {
        e if is_value(e) => false,
        Expr::Not(inner) if is_value(inner) => true,
        _ => return None,
    };
    // PostgreSQL 15 makes no join of IN with a subquery that depends on the row.
    let keeps_partner = matches!(kind, ApplyKind::Exists) || !right.reads_outer(0);
    let join_kind = if negated { JoinKind::Anti } else { JoinKind::Semi { keeps_partner } };
    let width = left.fields.len();
    let (mut source, mut conditions) = match kind {
        ApplyKind::Exists => decorrelate(right.clone(), false)?,
        // Only rows for which IN is true matter here; its NULLs count as false.
        ApplyKind::Any { test } if !negated => {
            let (source, mut conditions) = decorrelate(right.clone(), true)?;
            let mut test = test.clone();
            // Its outer rows are those of the Apply, not of what is below.
            test.transform(&mut |part| {
                if let Expr::OuterColumn { depth, .. } = part {
                    *depth += 1;
                }
            });
            conditions.push(test);
            (source, conditions)
        }
        ApplyKind::Any { .. }
        | ApplyKind::All { .. }
        | ApplyKind::Scalar
        | ApplyKind::ScalarRow
        | ApplyKind::Array
        | ApplyKind::Lateral
        | ApplyKind::LateralLeft { .. } => return None,
    };
    // Outer rows of the nearest Apply become the join's left side; farther ones come nearer.
    if source.reads_outer(0) {
        return None;
    }
    source.shift_outer(-1);
    for condition in &mut conditions {
        to_join_row(condition, width);
    }
    let mut on = Vec::new();
    let mut rest = Vec::new();
    for condition in conditions {
        match equal_pair(&condition, width) {
            Some(pair) => on.push(pair),
            None => rest.push(condition),
        }
    }
    if rest.iter().chain(on.iter().flat_map(|(l, r)| [l, r])).any(|e| e.is_volatile()) {
        return None;
    }
    let filter = (!rest.is_empty()).then(|| Expr::conjunction(rest));
    let fields = left.fields.clone();
    let (left, right) = (Box::new(std::mem::replace(left, plan::one_row())), Box::new(source));
    Some(Rel::new(RelNode::Join { kind: join_kind, left, right, on, filter }, fields))
}

/// Takes correlated conditions out of the right side: they come back as expressions in which the
/// outer row is `OuterColumn { depth: 0 }` and the right row starts at [`RIGHT`]. What cannot be taken out stays.
fn decorrelate(mut right: Rel, keep_outputs: bool) -> Option<(Rel, Vec<Expr>)> {
    if !keep_outputs {
        while let Some(input) = same_existence(&mut right) {
            right = input;
        }
    }
    if !right.reads_outer(0) {
        let right = if keep_outputs { right } else { first_row(right) };
        return Some((right, Vec::new()));
    }
    let (outputs, mut below) = match right.node {
        RelNode::Project { exprs, input } => (Some((exprs, right.fields)), *input),
        node => (None, Rel::new(node, right.fields)),
    };
    let mut conditions = Vec::new();
    take_correlated(&mut below, &mut conditions);
    let rel = match outputs {
        Some((mut exprs, mut fields)) => {
            if exprs.iter().any(|e| e.any(&mut |e| matches!(e, Expr::OuterColumn { depth: 0, .. })))
            {
                return None;
            }
            // The outputs first, then everything the conditions read.
            let shift = exprs.len();
            for (i, field) in below.fields.iter().enumerate() {
                exprs.push(Expr::column(i, field.ty.clone()));
                fields.push(field.clone());
            }
            for condition in &mut conditions {
                condition.map_columns(&|i| i + shift);
            }
            Rel::new(RelNode::Project { input: Box::new(below), exprs }, fields)
        }
        None => below,
    };
    for condition in &mut conditions {
        condition.map_columns(&|i| i + RIGHT);
    }
    Some((rel, conditions))
}

/// EXISTS reads, and locks, no more of what is the same for all outer rows.
fn first_row(rel: Rel) -> Rel {
    let fields = rel.fields.clone();
    let one = Expr::Const(Datum::Int8(1), ColumnType::plain(SqlType::Int8));
    let input = Box::new(rel);
    Rel::new(RelNode::Limit { input, limit: Some(one), offset: None, ties: None }, fields)
}

/// What has rows if and only if `rel` has: EXISTS looks at nothing else.
fn same_existence(rel: &mut Rel) -> Option<Rel> {
    let input = match &mut rel.node {
        RelNode::Project { input, .. }
        | RelNode::Sort { input, .. }
        | RelNode::Distinct { input } => input,
        RelNode::Limit { input, limit: Some(limit), offset: None, .. }
            if literal(limit).is_some_and(|limit| limit > 0) =>
        {
            input
        }
        _ => return None,
    };
    Some(std::mem::replace(&mut **input, plan::one_row()))
}

/// An integer as it was written.
pub(crate) fn literal(expr: &Expr) -> Option<i64> {
    match expr {
        Expr::Const(value, _) => value.as_i64(),
        Expr::Cast { arg, .. } => literal(arg),
        _ => None,
    }
}

/// Moves the conditions on the nearest outer row that can as well be asked of `rel`'s own rows to `conditions`.
fn take_correlated(rel: &mut Rel, conditions: &mut Vec<Expr>) {
    match &mut rel.node {
        RelNode::Filter { input, predicate } => {
            let all = std::mem::replace(predicate, Expr::bool(true)).into_conjuncts();
            let is_correlated =
                |c: &Expr| c.any(&mut |e| matches!(e, Expr::OuterColumn { depth: 0, .. }));
            let (correlated, own): (Vec<Expr>, Vec<Expr>) =
                all.into_iter().partition(is_correlated);
            conditions.extend(correlated);
            take_correlated(input, conditions);
            match own.is_empty() {
                true => *rel = std::mem::replace(&mut **input, plan::one_row()),
                false => *predicate = Expr::conjunction(own),
            }
        }
        RelNode::Join { kind, left, .. } if !matches!(kind, JoinKind::Right | JoinKind::Full) => {
            take_correlated(left, conditions);
        }
        // Of a semi-join, which has added a column behind the others.
        RelNode::Project { input, exprs } => {
            let mut columns = exprs.iter().take(input.width()).enumerate();
            let is_same = |(at, expr): (usize, &Expr)| matches!(expr, Expr::Column { index, .. } if *index == at);
            if exprs.len() >= input.width() && columns.all(is_same) {
                take_correlated(input, conditions);
            }
        }
        _ => {}
    }
}

/// Marks columns of the right side while both sides are in one expression.
const RIGHT: usize = 1 << 31;

/// Columns of the Apply's test are [left][right] already; marked ones move behind the left width, and
/// the nearest outer row is the left side.
fn to_join_row(condition: &mut Expr, width: usize) {
    condition.transform(&mut |part| match part {
        Expr::Column { index, .. } if *index >= RIGHT => *index = *index - RIGHT + width,
        Expr::OuterColumn { depth: 0, index, ty } => {
            *part = Expr::Column { index: *index, ty: ty.clone() };
        }
        Expr::OuterColumn { depth, .. } => *depth -= 1,
        _ => {}
    });
}

/// `left = right`, each over one side only and of the same type: a hash join's key. Columns of the
/// right side start at `width`.
pub(crate) fn equal_pair(term: &Expr, width: usize) -> Option<(Expr, Expr)> {
    let (Comparison::Eq, a, b) = term.as_comparison()? else { return None };
    if term.is_volatile() || term.any(&mut |e| matches!(e, Expr::OuterColumn { .. })) {
        return None;
    }
    let side = |e: &Expr| {
        let columns = e.columns();
        let (first, last) = (columns.first()?, columns.last()?);
        if *last < width {
            Some(true)
        } else if *first >= width {
            Some(false)
        } else {
            None
        }
    };
    let (left, right) = match (side(a)?, side(b)?) {
        (true, false) => (a, b),
        (false, true) => (b, a),
        _ => return None,
    };
    let (mut left, mut right) = (left.clone(), right.clone());
    if left.sql_type() != right.sql_type() {
        if !(left.sql_type().is_integer() && right.sql_type().is_integer()) {
            return None;
        }
        (left, right) = (widened(left)?, widened(right)?);
    }
    if left.sql_type().is_record() {
        return None;
    }
    right.map_columns(&|i| i - width);
    Some((left, right))
}
