//! Expressions over a single row, such as checks and index keys. The row's table need not exist yet.

use super::bind_expr;
use crate::scope::{Clause, Scope, ScopeColumn, ScopeTable};
use crate::state::Binder;
use catalog::{Oid, TableDescriptor};
use datum::ColumnType;
use expr::Expr;
use plan::Collation;
use sql_error::sqlstate;
use syntax::Result;

/// A column of a table that is being made, as its expressions see it.
#[derive(Clone, Debug)]
pub(crate) struct NamedType {
    pub name: String,
    pub ty: ColumnType,
    pub collation: Collation,
}

impl NamedType {
    pub(crate) fn new(name: &str, ty: &ColumnType, declared: Option<Oid>) -> Self {
        Self {
            name: name.to_owned(),
            ty: ty.clone(),
            collation: Collation::of_column(ty, declared),
        }
    }

    /// What the check of a domain sees. As in PostgreSQL, it has the collation of the base type, not of the domain.
    pub(crate) fn value(ty: &ColumnType) -> Self {
        Self::new("value", ty, None)
    }
}

pub(crate) fn row_expr(
    binder: &mut Binder<'_>,
    ast: &syntax::ast::Expr,
    table: &str,
    row: &[NamedType],
    clause: Clause,
) -> Result<Expr> {
    expr_without_subquery(binder, ast, named_scope(table, row), clause)
}

pub(crate) fn expr_without_subquery(
    binder: &mut Binder<'_>,
    ast: &syntax::ast::Expr,
    scope: Scope,
    clause: Clause,
) -> Result<Expr> {
    binder.push_level(scope, clause);
    let bound = bind_expr(binder, ast);
    let level = binder.pop_level();
    let bound = bound?;
    if !level.subqueries.is_empty() {
        let message = format!("cannot use subquery in {}", clause.name().trim_end_matches('s'));
        return Err(binder.error(sqlstate::FEATURE_NOT_SUPPORTED, message, ast.pos));
    }
    Ok(bound)
}

/// The row of a stored table, for what ALTER TABLE adds.
pub(crate) fn row_of(table: &TableDescriptor) -> Vec<NamedType> {
    table.columns.iter().map(|c| NamedType::new(&c.name, &c.ty, c.collation)).collect()
}

pub(crate) fn named_scope(table: &str, row: &[NamedType]) -> Scope {
    let columns: Vec<ScopeColumn> = row
        .iter()
        .enumerate()
        .map(|(i, c)| ScopeColumn {
            name: c.name.clone(),
            expr: Expr::column(i, c.ty.clone()),
            bare: true,
            origin: None,
            collation: c.collation.clone(),
        })
        .collect();
    let all: Vec<usize> = (0..columns.len()).collect();
    let own = ScopeTable::named(table, all.clone());
    Scope { columns, tables: vec![own], star: all, ..Scope::default() }
}
