//! Expressions over a single row, such as checks and index keys. The row's table need not exist yet.

use super::bind_expr;
use crate::scope::{Clause, Scope, ScopeColumn, ScopeTable};
use crate::state::Binder;
use catalog::{Oid, TableDescriptor};
use datum::{ColumnType, SqlType};
use expr::Expr;
use plan::Collation;
use sql_error::sqlstate;
use syntax::Result;
use syntax::ast::Ident;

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

/// A `name` that no column of the scope has, in an expression that a table stores.
///
/// # Errors
/// What PostgreSQL answers for a column or a system column that this kind of expression must not read.
pub(super) fn name_in_definition(binder: &Binder<'_>, name: &Ident) -> Result<Option<Expr>> {
    let Some(level) = binder.levels.first() else { return Ok(None) };
    let column = name.name.as_str();
    // The check of a domain has a row without a name.
    let has_table = level.scope.tables.iter().any(|own| !own.alias.is_empty());
    let (state, message) = match level.clause {
        Clause::Default => (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "cannot use column reference in DEFAULT expression".to_owned(),
        ),
        Clause::PartitionBound => (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "cannot use column reference in partition bound expression".to_owned(),
        ),
        _ if !has_table || !catalog::SYSTEM_COLUMNS.contains(&column) => return Ok(None),
        // Its value is known once the table exists.
        Clause::Check if column == "tableoid" => return Ok(Some(Expr::null(SqlType::Oid))),
        Clause::Check => (
            sqlstate::INVALID_COLUMN_REFERENCE,
            format!("system column \"{column}\" reference in check constraint is invalid"),
        ),
        Clause::Generated if column == "tableoid" => (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "tableoid in a generation expression is not supported".to_owned(),
        ),
        Clause::Generated => (
            sqlstate::INVALID_COLUMN_REFERENCE,
            format!("cannot use system column \"{column}\" in column generation expression"),
        ),
        Clause::IndexPredicate => (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "index creation on system columns is not supported".to_owned(),
        ),
        _ => return Ok(None),
    };
    Err(binder.error(state, message, name.pos))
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
