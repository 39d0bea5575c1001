//! Subqueries in expressions: bound now, placed as Applies when their level's tree is assembled.

use super::collation::{apply_collation, collated, field_collation};
use super::defined_operators::{refuse_defined_operator, refuse_implied_operators};
use super::exists::for_exists;
use super::key_subqueries::key_subqueries;
use super::{bind_expr, row_fields};
use crate::planned::query_plan;
use crate::query::bind_query;
use crate::scope::{PendingSubquery, Placeholder, placeholders};
use crate::state::Binder;
use datum::{ColumnType, SqlType};
use expr::{BoolTest, Comparison, Expr, Position, Resolver};
use plan::{ApplyKind, Collation, Field, Rel, RelNode};
use sql_error::SqlError;
use std::collections::HashMap;
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind, Pos, Query};

/// `ApplyKind::Any`'s test reads the right side's columns from here on, until the width of the left
/// input is known.
pub(crate) const RIGHT_BASE: usize = 1 << 30;

/// `(SELECT ...)` as a value.
pub(super) fn scalar_query(binder: &mut Binder<'_>, query: &Query, pos: Pos) -> Result<Expr> {
    let right = bind_subquery(binder, query)?;
    if right.width() != 1 {
        return Err(binder.error("42601", "subquery must return only one column", pos));
    }
    let field = right.fields[0].clone();
    binder.add_collation(field.collation.implicit());
    Ok(pend(binder, ApplyKind::Scalar, right, vec![Field::new(field.name, field.ty)], pos))
}

pub(super) fn exists_query(binder: &mut Binder<'_>, query: &Query, pos: Pos) -> Result<Expr> {
    let right = for_exists(bind_subquery(binder, query)?, query);
    let field = Field::new("exists", ColumnType::plain(SqlType::Bool));
    Ok(pend(binder, ApplyKind::Exists, right, vec![field], pos))
}

pub(super) fn array_query(binder: &mut Binder<'_>, query: &Query, pos: Pos) -> Result<Expr> {
    let right = bind_subquery(binder, query)?;
    if right.width() != 1 {
        return Err(binder.error("42601", "subquery must return only one column", pos));
    }
    let element = right.fields[0].ty.clone();
    binder.add_collation(right.fields[0].collation.implicit());
    let ty = ColumnType::new(SqlType::array_of(element.ty), element.typmod);
    Ok(pend(binder, ApplyKind::Array, right, vec![Field::new("array", ty)], pos))
}

/// The columns of a one-row subquery, for row comparisons and multiple assignment.
pub(crate) fn row_query(
    binder: &mut Binder<'_>,
    query: &Query,
    width: usize,
    pos: Pos,
) -> Result<Vec<Expr>> {
    let right = bind_subquery(binder, query)?;
    if right.width() != width {
        let message = if right.width() < width {
            "subquery has too few columns"
        } else {
            "subquery has too many columns"
        };
        return Err(binder.error("42601", message, pos));
    }
    binder.add_collation(of_row(&right));
    let fields: Vec<Field> =
        right.fields.iter().map(|f| Field::new(f.name.clone(), f.ty.clone())).collect();
    let types: Vec<ColumnType> = fields.iter().map(|f| f.ty.clone()).collect();
    let number = pend_number(binder, ApplyKind::ScalarRow, right, fields, pos);
    let part = |(i, ty)| Placeholder::Subquery(number, i).expr(ty);
    Ok(types.into_iter().enumerate().map(part).collect())
}

/// `left op ANY|ALL (SELECT ...)`; IN is `= ANY`, NOT IN is `<> ALL`.
pub(super) fn quantified_query(
    binder: &mut Binder<'_>,
    op: &str,
    left: &Ast,
    query: &Query,
    all: bool,
    pos: Pos,
) -> Result<Expr> {
    let at = binder.at(pos);
    let left = match &left.kind {
        ExprKind::Row(fields) => row_fields(binder, fields)?,
        _ => vec![bind_expr(binder, left)?],
    };
    let right = bind_subquery(binder, query)?;
    // A whole row is compared with one record, or else field by field.
    let is_record = matches!(&*right.fields, [field] if field.ty.ty.is_record());
    let left = match &*left {
        [Expr::Row { fields, .. }] if !is_record => fields.clone(),
        [row @ Expr::Case { otherwise: Some(inner), .. }]
            if !is_record && row.shape().is_some() =>
        {
            inner.children().into_iter().cloned().collect()
        }
        _ => left,
    };
    if right.width() != left.len() {
        let message = if right.width() < left.len() {
            "subquery has too few columns"
        } else {
            "subquery has too many columns"
        };
        return Err(binder.error("42601", message, pos));
    }
    let columns: Vec<Expr> = right
        .fields
        .iter()
        .enumerate()
        .map(|(i, f)| Expr::column(RIGHT_BASE + i, f.ty.clone()))
        .collect();
    let test = if let ([left], [column]) = (left.as_slice(), columns.as_slice()) {
        refuse_defined_operator(binder, op, &[left.sql_type().clone(), column.sql_type().clone()])?;
        let column = match all && op == "<>" {
            true => {
                crate::query::from::system_columns::comparable_with(binder, left, column.clone())?
            }
            false => column.clone(),
        };
        let left = Some(left.clone());
        let mut test = binder.resolver.resolve_operator(op, left, column, Position(at))?;
        if let Expr::Call { func, .. } = &test {
            binder.found.note_since(func.def.since);
        }
        let of_left = match &binder.collation {
            row @ Collation::Record(_) if !is_record => field_collation(binder, row, 0),
            other => other.clone(),
        };
        apply_collation(binder, &mut test, &of_left.merge(right.fields[0].collation.implicit()))?;
        test
    } else {
        let Some(comparison) = Comparison::from_symbol(op) else {
            return Err(binder.error(
                "42883",
                format!("operator does not exist: record {op} record"),
                pos,
            ));
        };
        let (left, columns) =
            (binder.resolver.untyped_row(left), binder.resolver.untyped_row(columns));
        let mut test = binder.resolver.compare(comparison, left, columns, at)?;
        refuse_implied_operators(binder, &test)?;
        apply_collation(binder, &mut test, &binder.collation.clone().merge(of_row(&right)))?;
        test
    };
    if *test.sql_type() != SqlType::Bool {
        let message = "op ANY/ALL (array) requires operator to yield boolean";
        return Err(binder.error("42809", message, pos));
    }
    let kind = if all { ApplyKind::All { test } } else { ApplyKind::Any { test } };
    let field = Field::new("?column?", ColumnType::plain(SqlType::Bool));
    Ok(pend(binder, kind, right, vec![field], pos))
}

fn bind_subquery(binder: &mut Binder<'_>, query: &Query) -> Result<Rel> {
    if binder.levels.is_empty() {
        return Err(SqlError::unsupported("a subquery here"));
    }
    Ok(collated(binder, |b| b.deeper(|b| bind_query(b, query)))?.0)
}

/// What `predicate`, a WHERE clause, compares keys with: subqueries in it that depend on no row run first, and are parameters
/// from now on.
pub(crate) fn compute_first(binder: &mut Binder<'_>, predicate: &mut Expr) {
    let is_outermost = binder.levels.len() == 1 && binder.view_depth == 0;
    if !is_outermost || binder.level().subqueries.is_empty() {
        return;
    }
    let all = placeholders(predicate);
    let mut params = HashMap::new();
    for number in key_subqueries(binder, predicate) {
        let is_it = |found: &&Placeholder| **found == Placeholder::Subquery(number, 0);
        if all.iter().filter(is_it).count() == 1 {
            params.extend(run_first(binder, number).map(|param| (number, param)));
        }
    }
    predicate.transform(&mut |part| {
        if let Expr::Column { index, .. } = part
            && let Some(Placeholder::Subquery(number, 0)) = Placeholder::of(*index)
            && let Some(param) = params.get(&number)
        {
            *part = param.clone();
        }
    });
    *predicate = Expr::conjunction(std::mem::replace(predicate, Expr::bool(true)).into_conjuncts());
}

/// The same for a policy or a sort key, and any column: `owner = (SELECT ...)` becomes a condition that a scan can test.
pub(crate) fn compute_operands_first(binder: &mut Binder<'_>, policy: &mut Expr) {
    let mut params = HashMap::new();
    let mut open = vec![&*policy];
    while let Some(term) = open.pop() {
        match term {
            Expr::And(terms) | Expr::Or(terms) => open.extend(terms),
            Expr::Call { .. } | Expr::Cast { .. } | Expr::AnyAll { .. } => {
                open.extend(term.children())
            }
            Expr::Column { index, .. } => {
                if let Some(Placeholder::Subquery(number, 0)) = Placeholder::of(*index) {
                    params.extend(run_first(binder, number).map(|param| (*index, param)));
                }
            }
            _ => {}
        }
    }
    policy.transform(&mut |part| {
        if let Expr::Column { index, .. } = part
            && let Some(param) = params.get(index)
        {
            *part = param.clone();
        }
    });
}

/// The value of a scalar or ARRAY subquery as a parameter; `None` if it depends on the row or on a CTE.
fn run_first(binder: &mut Binder<'_>, number: usize) -> Option<Expr> {
    let free = binder.free_param?;
    let pending = &mut binder.level().subqueries[number];
    let mut depends =
        !matches!(pending.kind, ApplyKind::Scalar | ApplyKind::Array) || pending.placed;
    pending.right.walk_outer_mut(&mut |_, _| depends = true);
    pending.right.walk_mut(0, &mut |node, _| {
        depends |= matches!(node.node, RelNode::CteRef { .. });
    });
    if depends {
        return None;
    }
    let (mut right, ty) = (pending.right.clone(), pending.fields[0].ty.clone());
    if matches!(pending.kind, ApplyKind::Array) {
        let (left, fields) = (Box::new(plan::one_row()), pending.fields.clone());
        let array =
            RelNode::Apply { kind: ApplyKind::Array, left, right: Box::new(right), guard: None };
        right = Rel::new(array, fields);
    }
    // Only a cancellation fails here, and the statement meets that again.
    let plan = query_plan(right, binder).ok()?;
    binder.values.push(plan);
    binder.level().subqueries[number].placed = true;
    binder.free_param = Some(free + 1);
    Some(Expr::Param { index: free, ty, position: Position(None) })
}

fn pend(
    binder: &mut Binder<'_>,
    kind: ApplyKind,
    right: Rel,
    fields: Vec<Field>,
    pos: Pos,
) -> Expr {
    let ty = fields[0].ty.clone();
    let number = pend_number(binder, kind, right, fields, pos);
    Placeholder::Subquery(number, 0).expr(ty)
}

fn pend_number(
    binder: &mut Binder<'_>,
    kind: ApplyKind,
    right: Rel,
    fields: Vec<Field>,
    pos: Pos,
) -> usize {
    let level = binder.level();
    level.subqueries.push(PendingSubquery { kind, right, fields, pos, placed: false });
    level.subqueries.len() - 1
}

/// Places the Applies of the subqueries that `exprs` use (and that are not placed yet) on top of
/// `rel`, and puts their columns into `exprs`. `map` translates expressions over the level's own
/// columns into `rel`'s; it answers `None` if one is gone (ungrouped), and leaves the right side's
/// columns (from [`RIGHT_BASE`]) and subquery placeholders as they are.
pub(crate) fn place_subqueries(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    exprs: &mut [&mut Expr],
    map: &dyn Fn(&Expr) -> Option<Expr>,
) -> Result<Rel> {
    let mut wanted: Vec<usize> = Vec::new();
    for expr in exprs.iter() {
        for placeholder in placeholders(expr) {
            if let Placeholder::Subquery(number, _) = placeholder
                && !wanted.contains(&number)
            {
                wanted.push(number);
                syntax::limits::check_subqueries(wanted.len())?;
            }
        }
    }
    // A test may itself hold subqueries, which come first in number.
    wanted.sort_unstable();
    let mut guards = HashMap::new();
    if !wanted.is_empty() {
        for expr in exprs.iter() {
            find_guards(expr, &mut Vec::new(), &mut guards, &binder.resolver)?;
        }
    }
    let mut starts: Vec<(usize, usize)> = Vec::new();
    for number in wanted {
        let guard = guards.remove(&number).unwrap_or_default();
        rel = place_subquery(binder, rel, number, &guard, &mut starts, map)?;
    }
    for expr in exprs.iter_mut() {
        replace_subqueries(expr, &starts);
    }
    Ok(rel)
}

fn place_subquery(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    number: usize,
    guard: &[Expr],
    starts: &mut Vec<(usize, usize)>,
    map: &dyn Fn(&Expr) -> Option<Expr>,
) -> Result<Rel> {
    if starts.iter().any(|(n, _)| *n == number) {
        return Ok(rel);
    }
    let PendingSubquery { mut kind, mut right, fields, pos, placed } =
        binder.level().subqueries[number].clone();
    if placed {
        return Err(SqlError::unsupported("a subquery used in two places").at(binder.at(pos)));
    }
    binder.level().subqueries[number].placed = true;
    if let ApplyKind::Any { test } | ApplyKind::All { test } = &mut kind {
        let mut guards = HashMap::new();
        find_guards(test, &mut Vec::new(), &mut guards, &binder.resolver)?;
        for inner in placeholders(test) {
            match inner {
                Placeholder::Subquery(inner, _) => {
                    let own = guards.get(&inner).into_iter().flatten();
                    let own = own.filter_map(|condition| map(condition));
                    let guard: Vec<Expr> = guard.iter().cloned().chain(own).collect();
                    rel = place_subquery(binder, rel, inner, &guard, starts, map)?;
                }
                Placeholder::Window(_) | Placeholder::Set(_) => {
                    let error = SqlError::unsupported(
                        "IN (SELECT ...) over a window or set-returning function",
                    );
                    return Err(error.at(binder.at(pos)));
                }
                Placeholder::Aggregate(_) | Placeholder::Grouping(_) => {}
            }
        }
        let Some(mapped) = map(test) else { return Err(ungrouped(binder, pos)) };
        *test = mapped;
        replace_subqueries(test, starts);
        let width = rel.width();
        test.map_columns(&|i| {
            if (RIGHT_BASE..1 << 40).contains(&i) { width + (i - RIGHT_BASE) } else { i }
        });
    }
    let mut missing = false;
    right.walk_exprs_mut(0, &mut |expr, inside| {
        expr.transform(&mut |part| {
            let Expr::OuterColumn { depth, index, ty } = part else { return };
            if *depth != inside {
                return;
            }
            match map(&Expr::Column { index: *index, ty: ty.clone() }) {
                // An aggregate of this level cannot be had below its Aggregate.
                Some(Expr::Column { index: to, .. }) if Placeholder::of(to).is_none() => {
                    *index = to
                }
                _ => missing = true,
            }
        });
    });
    if missing {
        return Err(ungrouped(binder, pos));
    }
    let size: usize = guard.iter().map(Expr::size).sum();
    // As far as it can be asked here, and twice.
    let conditions = guard.iter().cloned().map(|mut condition| {
        replace_subqueries(&mut condition, starts);
        condition
    });
    let guard: Vec<Expr> =
        conditions.filter(|c| !c.is_volatile() && placeholders(c).is_empty()).collect();
    let guard = (!guard.is_empty()).then(|| Expr::conjunction(guard));
    starts.push((number, rel.width()));
    binder.resolver.ctx.charge(expr::work::STEP * (rel.width() + size))?;
    let mut all = rel.fields.clone();
    all.extend(fields);
    let node = RelNode::Apply { kind, left: Box::new(rel), right: Box::new(right), guard };
    Ok(Rel::new(node, all))
}

fn of_row(rel: &Rel) -> Collation {
    Collation::record(rel.fields.iter().map(|field| field.collation.implicit()).collect())
}

fn ungrouped(binder: &Binder<'_>, pos: Pos) -> SqlError {
    binder.error("42803", "subquery uses ungrouped column from outer query", pos)
}

/// Under which conditions `expr` needs each subquery: if it is needed in several places, those that all of them have.
/// `path` has those of `expr` itself.
fn find_guards(
    expr: &Expr,
    path: &mut Vec<Expr>,
    found: &mut HashMap<usize, Vec<Expr>>,
    resolver: &Resolver<'_>,
) -> Result<()> {
    let is = |value, arg: &Expr| {
        let test = if value { BoolTest::True } else { BoolTest::False };
        Expr::IsBool { arg: Box::new(arg.clone()), test, negated: false }
    };
    let is_not = |value, arg: &Expr| Expr::Not(Box::new(is(value, arg)));
    let outside = path.len();
    match expr {
        Expr::Column { index, .. } => {
            if let Some(Placeholder::Subquery(number, _)) = Placeholder::of(*index) {
                match found.get_mut(&number) {
                    Some(known) => {
                        resolver.ctx.charge(known.len() * path.len())?;
                        known.retain(|condition| path.contains(condition));
                    }
                    None => {
                        resolver.grow(path.iter().map(Expr::size).sum())?;
                        found.insert(number, path.clone());
                    }
                }
            }
        }
        Expr::Case { branches, otherwise, .. } => {
            for (when, then) in branches {
                find_guards(when, path, found, resolver)?;
                path.push(is(true, when));
                find_guards(then, path, found, resolver)?;
                path.pop();
                path.push(is_not(true, when));
            }
            otherwise.iter().try_for_each(|last| find_guards(last, path, found, resolver))?;
        }
        Expr::Coalesce { args, .. } => {
            for arg in args {
                find_guards(arg, path, found, resolver)?;
                path.push(resolver.is_null_value(arg.clone(), false)?);
            }
        }
        Expr::And(terms) | Expr::Or(terms) => {
            let decides = matches!(expr, Expr::Or(_));
            for term in terms {
                find_guards(term, path, found, resolver)?;
                path.push(is_not(decides, term));
            }
        }
        _ => {
            for child in expr.children() {
                find_guards(child, path, found, resolver)?;
            }
        }
    }
    path.truncate(outside);
    Ok(())
}

fn replace_subqueries(expr: &mut Expr, starts: &[(usize, usize)]) {
    expr.transform(&mut |part| {
        if let Expr::Column { index, .. } = part
            && let Some(Placeholder::Subquery(number, column)) = Placeholder::of(*index)
            && let Some((_, start)) = starts.iter().find(|(n, _)| *n == number)
        {
            *index = start + column;
        }
    });
}
