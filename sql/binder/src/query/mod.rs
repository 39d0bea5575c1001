//! Queries, expressions and writes. They are mutually recursive: an expression may hold a subquery, and WITH may hold a write.
//!
//! ```text
//! here         set operations, VALUES, and ORDER BY and LIMIT over them
//! select/      SELECT and GROUP BY
//! from/        FROM and JOIN
//! scalar/      expressions
//! write/       INSERT, UPDATE, DELETE and MERGE
//! cte*.rs      WITH, the order of its items, SEARCH and CYCLE
//! locking.rs   FOR UPDATE
//! policy.rs, condition.rs  the conditions that policies and updatable views add
//! ```
//!
//! While the expressions of a query level are bound, each aggregate, window call, set-returning call or subquery in them is
//! replaced by a [placeholder](crate::scope::Placeholder): an `Expr::Column` with an index beyond every real one. When the
//! level's relational tree is assembled, each placeholder becomes the column where the node below delivers the value.

mod condition;
pub(crate) mod cte;
mod cte_order;
mod cte_traversal;
pub(crate) mod from;
pub(crate) mod locking;
mod policy;
pub(crate) mod scalar;
pub(crate) mod select;
pub(crate) mod write;

use crate::planned::plan_query;
use crate::scope::{Clause, Scope, ScopeColumn};
use crate::state::Binder;
use cte::{close_with, open_with};
use datum::{ColumnType, SqlType};
use expr::Expr;
use from::lateral_apply;
use from::outer_join::picked;
use locking::{not_allowed, words};
use plan::{ApplyKind, Collation, Field, Planned, Rel, RelNode, SortKey, one_row};
use scalar::call::{self, column_name};
use scalar::collation::{collated, refuse_conflict, refuse_mismatch, sorting, text_order};
use scalar::equality::combined_rows;
use scalar::subquery::place_subqueries;
use scalar::{bind_expr, typed_expr};
use select::bind_select;
use sql_error::SqlError;
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind, OrderItem, Query, SelectItem, SetExpr};
use syntax::options::SetOperator;

/// The query of a statement.
pub(crate) fn top_query(binder: &mut Binder<'_>, query: &Query) -> Result<Rel> {
    bind_query(binder, query)
}

/// A query whose literals without a type have become text.
fn bind_query(binder: &mut Binder<'_>, query: &Query) -> Result<Rel> {
    query_keeping(binder, query, false)
}

/// With `keep_unknown`, output literals stay untyped for the caller to settle
/// ([`coerce_outputs`]).
fn query_keeping(binder: &mut Binder<'_>, query: &Query, keep_unknown: bool) -> Result<Rel> {
    let open = query.with.as_ref().map(|with| open_with(binder, with)).transpose()?;
    let rel = query_body(binder, query, keep_unknown)?;
    let mut rel = match open {
        Some(open) => close_with(binder, open, rel)?,
        None => rel,
    };
    syntax::limits::check_plan_depth(rel.depth())?;
    Ok(rel)
}

fn query_body(binder: &mut Binder<'_>, query: &Query, keep_unknown: bool) -> Result<Rel> {
    match &query.body {
        SetExpr::Select(select) => bind_select(binder, select, Some(query), keep_unknown),
        body => {
            if let Some(clause) = query.locking.first() {
                return Err(match body {
                    SetExpr::Values(_) => {
                        let message = format!("{} cannot be applied to VALUES", words(clause));
                        SqlError::new("0A000", message)
                    }
                    SetExpr::Nested(_) => SqlError::unsupported(format!(
                        "{} after the clauses of a query in parentheses",
                        words(clause)
                    )),
                    SetExpr::Select(_) | SetExpr::SetOp { .. } => {
                        not_allowed(clause, "UNION/INTERSECT/EXCEPT")
                    }
                });
            }
            let bare = query.order.is_empty() && query.limit.is_none() && query.offset.is_none();
            let rel = set_operand(binder, body, keep_unknown && bare)?;
            let is_set_op = matches!(body, SetExpr::SetOp { .. });
            let keys = output_order(binder, &rel, &query.order, is_set_op)?;
            let ties = query.with_ties.then(|| keys.clone());
            let rel = if keys.is_empty() { rel } else { sorted(rel, keys) };
            // As after a SELECT, whose level lies between LIMIT and the queries around.
            binder.push_level(Scope::default(), Clause::Limit);
            let limited = limited(binder, rel, query, ties);
            binder.pop_level();
            limited
        }
    }
}

/// A branch of a set operation, or a whole body.
fn set_operand(binder: &mut Binder<'_>, body: &SetExpr, keep_unknown: bool) -> Result<Rel> {
    binder.deeper(|b| match body {
        SetExpr::Select(select) => bind_select(b, select, None, keep_unknown),
        SetExpr::Values(rows) => bind_values(b, rows, keep_unknown),
        SetExpr::Nested(query) => query_keeping(b, query, keep_unknown),
        SetExpr::SetOp { op, all, left, right, pos } => {
            set_operation(b, *op, *all, left, right, *pos)
        }
    })
}

fn set_operation(
    binder: &mut Binder<'_>,
    op: SetOperator,
    all: bool,
    left: &SetExpr,
    right: &SetExpr,
    pos: u32,
) -> Result<Rel> {
    let word = match op {
        SetOperator::Union => "UNION",
        SetOperator::Intersect => "INTERSECT",
        SetOperator::Except => "EXCEPT",
    };
    let mut left = set_operand(binder, left, true)?;
    let mut right = set_operand(binder, right, true)?;
    if left.width() != right.width() {
        let message = format!("each {word} query must have the same number of columns");
        return Err(binder.error("42601", message, pos));
    }
    let mut types = Vec::with_capacity(left.width());
    for (l, r) in left.fields.iter().zip(&right.fields) {
        types.push(binder.resolver.common_type_of(word, &[l.ty.clone(), r.ty.clone()])?);
    }
    coerce_outputs(binder, &mut left, &types, word)?;
    coerce_outputs(binder, &mut right, &types, word)?;
    let field = |(l, r): (&Field, &Field)| {
        let collation = l.collation.clone().merge(r.collation.clone());
        match (op, all) {
            (SetOperator::Union, true) => refuse_mismatch(binder, &collation, pos)?,
            _ => refuse_conflict(binder, &collation, pos)?,
        }
        Ok(Field {
            collation: collation.of_result(&l.ty).implicit(),
            ..Field::new(l.name.clone(), l.ty.clone())
        })
    };
    let fields = left.fields.iter().zip(&right.fields).map(field).collect::<Result<_>>()?;
    combined_rows(binder, (op, all), [left, right], fields)
}

/// Brings a query's columns to these types, literals without a type included.
fn coerce_outputs(
    binder: &mut Binder<'_>,
    rel: &mut Rel,
    types: &[ColumnType],
    construct: &str,
) -> Result<()> {
    // What is unknown on both sides of a set operation is text.
    let types: Vec<ColumnType> = types
        .iter()
        .map(|ty| match ty.ty {
            SqlType::Unknown => ColumnType::plain(SqlType::Text),
            _ => ty.clone(),
        })
        .collect();
    if rel.fields.iter().zip(&types).all(|(f, ty)| f.ty == *ty) {
        return Ok(());
    }
    let resolver = &binder.resolver;
    let coerce = |expr: &mut Expr, ty: &ColumnType| -> Result<()> {
        let old = std::mem::replace(expr, Expr::bool(false));
        *expr = match old.ty() == ty {
            true => old,
            false => resolver.coerce_to_common(construct, old, ty)?,
        };
        Ok(())
    };
    match &mut rel.node {
        RelNode::Project { exprs, .. } => {
            for (expr, ty) in exprs.iter_mut().zip(&types) {
                coerce(expr, ty)?;
            }
        }
        RelNode::Values { rows } => {
            for row in rows {
                for (expr, ty) in row.iter_mut().zip(&types) {
                    coerce(expr, ty)?;
                }
            }
        }
        _ => {
            let old = std::mem::replace(rel, one_row());
            let mut exprs: Vec<Expr> = Vec::with_capacity(types.len());
            for (i, (field, ty)) in old.fields.iter().zip(&types).enumerate() {
                let mut expr = Expr::column(i, field.ty.clone());
                coerce(&mut expr, ty)?;
                exprs.push(expr);
            }
            let fields = old.fields.clone();
            *rel = Rel::new(RelNode::Project { input: Box::new(old), exprs }, fields);
        }
    }
    for (field, ty) in rel.fields.iter_mut().zip(types) {
        if field.ty != ty {
            field.ty = ty;
            field.origin = None;
        }
    }
    Ok(())
}

// ---- VALUES ----

fn bind_values(binder: &mut Binder<'_>, rows: &[Vec<Ast>], keep_unknown: bool) -> Result<Rel> {
    binder.push_level(Scope::default(), Clause::Values);
    let result = values_rows(binder, rows, keep_unknown);
    binder.pop_level();
    result
}

fn values_rows(binder: &mut Binder<'_>, rows: &[Vec<Ast>], keep_unknown: bool) -> Result<Rel> {
    let width = rows.first().map_or(0, Vec::len);
    let mut bound = Vec::with_capacity(rows.len());
    let mut collations = vec![Collation::Default; width];
    for row in rows {
        if row.len() != width {
            let pos = row.first().map_or(0, |e| e.pos);
            return Err(binder.error("42601", "VALUES lists must all be the same length", pos));
        }
        let mut exprs = Vec::with_capacity(width);
        for (ast, so_far) in row.iter().zip(&mut collations) {
            let (expr, collation) = collated(binder, |b| bind_expr(b, ast))?;
            *so_far = std::mem::take(so_far).merge(collation);
            refuse_mismatch(binder, so_far, ast.pos)?;
            exprs.push(expr);
        }
        bound.push(exprs);
    }
    let mut fields = Vec::with_capacity(width);
    for (column, collation) in collations.into_iter().enumerate() {
        let all: Vec<&Expr> = bound.iter().map(|row| &row[column]).collect();
        let unknown = all.iter().all(|e| e.is_unknown());
        let ty = match (unknown, keep_unknown) {
            (true, true) => ColumnType::plain(SqlType::Unknown),
            (true, false) => ColumnType::plain(SqlType::Text),
            _ => binder.resolver.common_type("VALUES", &all)?,
        };
        for row in &mut bound {
            let expr = std::mem::replace(&mut row[column], Expr::bool(false));
            row[column] = match unknown && keep_unknown {
                true => expr,
                false => binder.resolver.coerce_to_common("VALUES", expr, &ty)?,
            };
        }
        let collation = collation.of_result(&ty);
        fields.push(Field { collation, ..Field::new(format!("column{}", column + 1), ty) });
    }
    if binder.level().subqueries.is_empty() {
        return Ok(Rel::new(RelNode::Values { rows: bound }, fields));
    }
    values_with_subqueries(binder, bound, &fields)
}

/// Each row becomes a projection of its own over its subqueries.
fn values_with_subqueries(
    binder: &mut Binder<'_>,
    rows: Vec<Vec<Expr>>,
    fields: &[Field],
) -> Result<Rel> {
    let mut arms = Vec::with_capacity(rows.len());
    for mut exprs in rows {
        let mut parts: Vec<&mut Expr> = exprs.iter_mut().collect();
        let input = place_subqueries(binder, one_row(), &mut parts, &|e| Some(e.clone()))?;
        let node = RelNode::Project { input: Box::new(input), exprs };
        arms.push(Rel::new(node, fields.to_vec()));
    }
    Rel::union_all(arms).ok_or_else(|| SqlError::syntax("VALUES without rows"))
}

// ---- ORDER BY and LIMIT of whole results ----

fn output_order(
    binder: &mut Binder<'_>,
    rel: &Rel,
    order: &[OrderItem],
    is_set_op: bool,
) -> Result<Vec<SortKey>> {
    let mut keys = Vec::with_capacity(order.len());
    for item in order {
        let (expr, collation) = match output_column(binder, rel, &item.expr, "ORDER BY")? {
            Some(at) => {
                (Expr::column(at, rel.fields[at].ty.clone()), rel.fields[at].collation.clone())
            }
            None if is_set_op => {
                let message = "invalid UNION/INTERSECT/EXCEPT ORDER BY clause";
                return Err(binder
                    .error("0A000", message, item.expr.pos)
                    .with_detail("Only result column names can be used, not expressions or functions.")
                    .with_hint("Add the expression/function to every SELECT, or move the UNION into a FROM clause."));
            }
            None => {
                binder.push_level(output_scope(rel), Clause::Limit);
                let bound = collated(binder, |b| typed_expr(b, &item.expr));
                let level = binder.pop_level();
                if !level.subqueries.is_empty() {
                    return Err(SqlError::unsupported("a subquery in this ORDER BY"));
                }
                bound?
            }
        };
        call::check_sortable(binder, &expr, item.expr.pos)?;
        if is_set_op {
            // PostgreSQL finds the conflict of a UNION ALL only when it compares: 42P22.
            text_order(binder, &collation, expr.sql_type())?;
        }
        keys.push(sorting(binder, Some(item), expr.sql_type(), &collation)?.key(expr));
    }
    Ok(keys)
}

/// An ordinal or the name of an output column.
fn output_column(binder: &Binder<'_>, rel: &Rel, ast: &Ast, clause: &str) -> Result<Option<usize>> {
    if let Some(ordinal) = output_ordinal(binder, ast, rel.width(), clause)? {
        return Ok(Some(ordinal));
    }
    let ExprKind::Column(parts) = &ast.kind else { return Ok(None) };
    let [name] = parts.as_slice() else { return Ok(None) };
    let mut hits = rel.fields.iter().enumerate().filter(|(_, f)| f.name == name.name);
    let Some((at, _)) = hits.next() else {
        let message = format!("column \"{}\" does not exist", name.name);
        return Err(binder.error("42703", message, name.pos));
    };
    if hits.next().is_some() {
        let message = format!("{clause} \"{}\" is ambiguous", name.name);
        return Err(binder.error("42702", message, name.pos));
    }
    Ok(Some(at))
}

/// # Errors
/// 42P10 `ORDER BY position 5 is not in select list`, 42601 for other constants.
fn output_ordinal(
    binder: &Binder<'_>,
    ast: &Ast,
    width: usize,
    clause: &str,
) -> Result<Option<usize>> {
    match &ast.kind {
        ExprKind::Int(digits) => match digits.parse::<usize>() {
            Ok(n) if (1..=width).contains(&n) => Ok(Some(n - 1)),
            _ => {
                let message = format!("{clause} position {digits} is not in select list");
                Err(binder.error("42P10", message, ast.pos))
            }
        },
        ExprKind::Decimal(_) | ExprKind::Str(_) | ExprKind::Null | ExprKind::Bool(_)
            if !matches!(ast.kind, ExprKind::Null | ExprKind::Bool(_)) || clause == "GROUP BY" =>
        {
            let message = format!("non-integer constant in {clause}");
            Err(binder.error("42601", message, ast.pos))
        }
        _ => Ok(None),
    }
}

fn limited(
    binder: &mut Binder<'_>,
    rel: Rel,
    query: &Query,
    ties: Option<Vec<SortKey>>,
) -> Result<Rel> {
    if query.limit.is_none() && query.offset.is_none() {
        return Ok(rel);
    }
    if query.with_ties && ties.as_ref().is_none_or(Vec::is_empty) {
        let message = "WITH TIES cannot be specified without ORDER BY clause";
        return Err(SqlError::new("42601", message));
    }
    binder.push_level(Scope::default(), Clause::Limit);
    let counts = row_counts(binder, query);
    binder.pop_level();
    let (mut subqueries, [limit, offset]) = counts?;
    let fields = rel.fields.clone();
    let mut limited =
        Rel::new(RelNode::Limit { input: Box::new(rel), limit, offset, ties }, fields);
    if subqueries.width() == 0 {
        return Ok(limited);
    }
    // The subqueries run first, as the one outer row of the LIMIT.
    limited.shift_outer(1);
    if let RelNode::Limit { limit, offset, .. } = &mut limited.node {
        for count in limit.iter_mut().chain(offset) {
            count.transform(&mut |part| {
                if let Expr::Column { index, ty } = part {
                    *part = Expr::OuterColumn { depth: 0, index: *index, ty: ty.clone() };
                }
            });
        }
    }
    subqueries.shift_outer(-1);
    let shown = subqueries.width()..subqueries.width() + limited.width();
    Ok(picked(lateral_apply(ApplyKind::Lateral, subqueries, limited), shown))
}

/// A row with the values of the subqueries in LIMIT and OFFSET, and these two over that row.
fn row_counts(binder: &mut Binder<'_>, query: &Query) -> Result<(Rel, [Option<Expr>; 2])> {
    let (mut subqueries, mut counts) = (one_row(), [None, None]);
    let clauses = [(&query.limit, "LIMIT"), (&query.offset, "OFFSET")];
    for ((ast, clause), count) in clauses.into_iter().zip(&mut counts) {
        let Some(ast) = ast else { continue };
        let mut bound = bind_expr(binder, ast)?;
        subqueries = place_subqueries(binder, subqueries, &mut [&mut bound], &|e| Some(e.clone()))?;
        if subqueries.reads_outer(0)
            || bound.any(&mut |part| matches!(part, Expr::OuterColumn { depth: 0, .. }))
        {
            let message = format!("argument of {clause} must not contain variables");
            return Err(binder.error("42P10", message, ast.pos));
        }
        // The query's own level has no row here.
        bound.transform(&mut |part| {
            if let Expr::OuterColumn { depth, .. } = part {
                *depth -= 1;
            }
        });
        let at = binder.at(ast.pos);
        let coerced = binder.resolver.coerce_to_bigint(bound, &format!("argument of {clause}"));
        *count = Some(coerced.map_err(|e| e.at(at))?);
    }
    Ok((subqueries, counts))
}

fn sorted(input: Rel, keys: Vec<SortKey>) -> Rel {
    let fields = input.fields.clone();
    Rel::new(RelNode::Sort { input: Box::new(input), keys }, fields)
}

/// The output columns of a query as names.
fn output_scope(rel: &Rel) -> Scope {
    let columns = rel.fields.iter().enumerate().map(|(i, f)| ScopeColumn {
        name: f.name.clone(),
        expr: Expr::column(i, f.ty.clone()),
        bare: true,
        origin: None,
        collation: f.collation.clone(),
    });
    Scope { columns: columns.collect(), ..Scope::default() }
}

/// What a scalar subquery's column is called.
fn first_column_name(query: &Query) -> Option<String> {
    let mut body = &query.body;
    loop {
        match body {
            SetExpr::Select(select) => {
                return match select.items.first()? {
                    SelectItem::Expr { alias: Some(alias), .. } => Some(alias.name.clone()),
                    SelectItem::Expr { expr, alias: None } => Some(column_name(expr)),
                    SelectItem::Star { .. } => None,
                };
            }
            SetExpr::Values(_) => return Some("column1".to_string()),
            SetExpr::SetOp { left, .. } => body = left,
            SetExpr::Nested(inner) => body = &inner.body,
        }
    }
}

pub(crate) fn query_statement(binder: &mut Binder<'_>, query: &Query) -> Result<Planned> {
    let rel = top_query(binder, query)?;
    plan_query(binder, rel)
}
