//! What INSERT, UPDATE and DELETE have in common: the target table, assignments, defaults, checks.

mod catalog_update;
mod conflict;
pub(crate) mod indirection;
pub(crate) mod insert;
pub(crate) mod instead;
pub(crate) mod merge;
pub(super) mod returning;
pub(crate) mod updatable;
pub(crate) mod update;

use super::scalar::bind_expr;
use super::scalar::defined_casts::with_assignment_cast;
use super::scalar::domains::{domain_checks, domain_default};
use crate::planned::out_column;
use crate::scope::{Clause, Scope, ScopeColumn, ScopeTable};
use crate::state::Binder;
use catalog::{ColumnDescriptor, Relation, TableDescriptor};
use expr::{CoercionContext, Expr};
use indirection::{Part, assign_part, no_default};
use plan::{Check, OutColumn, Returning};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind, Ident, Indirection, ObjectName, Pos};

/// What is assigned to a column.
pub(crate) enum Given<'s> {
    Written(&'s Ast),
    /// A column of a query.
    Bound(Expr, Pos),
}

impl Given<'_> {
    pub fn is_default(&self) -> bool {
        matches!(self, Given::Written(Ast { kind: ExprKind::Default, .. }))
    }

    pub fn pos(&self) -> Pos {
        match self {
            Given::Written(ast) => ast.pos,
            Given::Bound(_, pos) => *pos,
        }
    }
}

/// The table to change.
///
/// # Errors
/// 42P01; 42809 and 42501 for relations that rows cannot be written to.
pub(crate) fn target_table(
    binder: &mut Binder<'_>,
    name: &ObjectName,
) -> Result<Arc<TableDescriptor>> {
    let pos = name.pos();
    let table = match binder.relation(name)? {
        Relation::Table(view) if view.materialized.is_some() => {
            return Err(binder.error(
                "42809",
                format!("cannot change materialized view \"{}\"", view.name),
                pos,
            ));
        }
        Relation::Table(table) => table.clone(),
        Relation::View(view) => {
            return Err(binder.error("42809", format!("\"{}\" is not a table", view.name), pos));
        }
        Relation::Virtual(table) => {
            let message = format!("permission denied: \"{}\" is a system catalog", table.name);
            return Err(binder.error("42501", message, pos));
        }
        Relation::Sequence(s) => {
            let message = format!("cannot change sequence \"{}\"", s.name);
            return Err(binder.error("42809", message, pos));
        }
        Relation::Index(_, index) => {
            return Err(binder.error("42809", format!("\"{}\" is an index", index.name), pos));
        }
    };
    binder.found.note_use(table.oid, None);
    Ok(table)
}

pub(crate) fn target_column(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    name: &Ident,
) -> Result<usize> {
    match table.column_named(&name.name) {
        Some((ordinal, _)) => {
            binder.found.note_use(table.oid, Some(ordinal));
            Ok(ordinal)
        }
        None => {
            let message =
                format!("column \"{}\" of relation \"{}\" does not exist", name.name, table.name);
            Err(binder.error("42703", message, name.pos))
        }
    }
}

/// A value for a column: converted by assignment, its length checked.
pub(crate) fn assign(
    binder: &Binder<'_>,
    expr: Expr,
    column: &ColumnDescriptor,
    pos: u32,
) -> Result<Expr> {
    let from = expr.sql_type().clone();
    if !binder.resolver.can_coerce(&from, &column.ty.ty, CoercionContext::Assignment) {
        let message = format!(
            "column \"{}\" is of type {} but expression is of type {}",
            column.name,
            if column.ty.domain.is_some() { column.ty.name() } else { column.ty.ty.name() },
            from.name()
        );
        return Err(binder
            .error("42804", message, pos)
            .with_hint("You will need to rewrite or cast the expression."));
    }
    let at = binder.at(pos);
    let expr = binder.resolver.coerce(expr, &column.ty, CoercionContext::Assignment);
    expr.map_err(|e| match e.position {
        Some(_) => e,
        None if binder.at(pos).is_some() => e.at(at),
        None => e,
    })
}

/// A table's row as a scope: its columns start at `start`.
pub(crate) fn row_scope(table: &TableDescriptor, alias: &str, start: usize) -> Scope {
    let columns: Vec<ScopeColumn> = table
        .columns
        .iter()
        .enumerate()
        .map(|(i, c)| ScopeColumn {
            name: c.name.clone(),
            expr: Expr::column(start + i, c.ty.clone()),
            bare: true,
            origin: Some((table.oid, i)),
            collation: plan::Collation::of_column(&c.ty, c.collation),
        })
        .collect();
    let all: Vec<usize> = (0..columns.len()).collect();
    let relation = Some(table.oid);
    let own = ScopeTable { relation, ..ScopeTable::named(alias, all.clone()) };
    Scope { columns, tables: vec![own], star: all, ..Scope::default() }
}

// ---- what the catalog keeps as text ----

/// A column's value where none is given.
pub(crate) fn default_expr(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    ordinal: usize,
) -> Result<Expr> {
    let key = (table.oid, ordinal);
    if let Some(known) = binder.defaults.get(&key) {
        return Ok(known.clone());
    }
    let expr = bind_default(binder, table, ordinal)?;
    binder.defaults.insert(key, expr.clone());
    Ok(expr)
}

pub(crate) fn identity_of(
    binder: &Binder<'_>,
    table: &TableDescriptor,
    column: &catalog::ColumnDescriptor,
) -> Option<catalog::Identity> {
    binder.context.catalog.identity_of(table, column, binder.context.types.version)
}

fn bind_default(binder: &mut Binder<'_>, table: &TableDescriptor, ordinal: usize) -> Result<Expr> {
    let column = &table.columns[ordinal];
    if let Some(identity) = identity_of(binder, table, column) {
        let sequence = Expr::Const(
            datum::Datum::Oid(identity.sequence),
            datum::ColumnType::plain(datum::SqlType::Regclass),
        );
        let next = binder.resolver.resolve_scalar("nextval", vec![sequence], None)?;
        return assign(binder, next, column, 0);
    }
    let default = column.default.as_ref().or_else(|| domain_default(binder, &column.ty));
    let Some(sql) = default else { return Ok(Expr::null(column.ty.clone())) };
    default_from(binder, sql, column)
}

fn default_from(
    binder: &mut Binder<'_>,
    sql: &catalog::BoundSql,
    column: &catalog::ColumnDescriptor,
) -> Result<Expr> {
    let expr = stored_expr(binder, sql, Scope::default(), Clause::Default)?;
    binder.apart(None, |b| assign(b, expr, column, 0))
}

/// An expression kept as text, over a row.
pub(crate) fn stored_expr(
    binder: &mut Binder<'_>,
    sql: &str,
    scope: Scope,
    clause: Clause,
) -> Result<Expr> {
    let ast = syntax::parse_expr(sql)?;
    binder.apart(None, |b| {
        b.push_level(scope, clause);
        let around = std::mem::replace(&mut b.in_stored_expr, true);
        let bound = bind_expr(b, &ast);
        b.in_stored_expr = around;
        b.pop_level();
        bound
    })
}

/// CHECKs to test: all, or those that may not hold after the assignment.
pub(crate) fn bind_checks(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    assigned: Option<&[usize]>,
) -> Result<Vec<Check>> {
    let mut checks = domain_checks(binder, table, assigned)?;
    for (constraint, check) in table.checks().filter(|(_, check)| !check.not_enforced) {
        let reads = table.ordinals(check.columns.iter().copied());
        let touched = match assigned {
            None => true,
            Some(assigned) => {
                let reads_assigned = reads.iter().any(|o| assigned.contains(o));
                reads.is_empty() || reads_assigned || !constraint.validated
            }
        };
        if !touched {
            continue;
        }
        let scope = row_scope(table, &table.name, 0);
        let expr = stored_expr(binder, &check.sql, scope, Clause::Check)?;
        let expr = binder.resolver.coerce_to_boolean(expr, "argument of CHECK")?;
        checks.push(Check { name: constraint.name.clone(), expr });
    }
    Ok(checks)
}

/// Generated columns, over the new row.
pub(crate) fn bind_generated(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    assigned: Option<&[usize]>,
) -> Result<Vec<(usize, Expr)>> {
    let mut all = Vec::new();
    for (ordinal, column) in table.columns.iter().enumerate() {
        let Some(generated) = &column.generated else { continue };
        let reads = table.ordinals(generated.uses.iter().copied());
        let is_touched = |assigned: &[usize]| {
            assigned.contains(&ordinal)
                || reads.is_empty()
                || reads.iter().any(|o| assigned.contains(o))
        };
        if !assigned.is_none_or(is_touched) {
            continue;
        }
        let scope = row_scope(table, &table.name, 0);
        let expr = stored_expr(binder, &generated.sql, scope, Clause::Generated)?;
        let expr = binder.apart(None, |b| assign(b, expr, column, 0))?;
        all.push((ordinal, expr));
    }
    Ok(all)
}

/// The new value of a column, when `given` is assigned to it or to the part of it at `path`.
/// `old`: what it holds before.
fn assigned_value(
    binder: &mut Binder<'_>,
    column: &ColumnDescriptor,
    path: &[Indirection],
    old: impl FnOnce() -> Expr,
    given: Given<'_>,
) -> Result<Expr> {
    let part = Part { name: &column.name, path, pos: given.pos() };
    let text = if let Given::Written(ast) = &given { Some(*ast) } else { None };
    let value = match given {
        Given::Written(_) if given.is_default() && !path.is_empty() => {
            return Err(no_default(binder, part));
        }
        Given::Written(ast) => bind_expr(binder, ast)?,
        Given::Bound(value, _) => value,
    };
    match path {
        [] => {
            let value = with_assignment_cast(binder, value, &column.ty, text)?;
            assign(binder, value, column, part.pos)
        }
        _ => assign_part(binder, old(), part, value),
    }
}

// ---- RETURNING ----

fn returning_columns(returning: Option<&Returning>) -> Option<Vec<OutColumn>> {
    returning.map(|r| r.fields.iter().map(out_column).collect())
}
