//! The expression by which a table's rows expire. A statement gives it as a string, among the table's options.

use super::{stored_text, with_binder_of, with_context};
use crate::context::BindContext;
use crate::deparse::Tree;
use crate::notes::Notes;
use crate::query::scalar::row_expr::{NamedType, row_expr, row_of};
use crate::scope::Clause;
use crate::state::Binder;
use catalog::expiry::EXPRESSION;
use catalog::{BoundSql, Catalog, ColumnId, Rights, TableDescriptor};
use datum::{SqlType, TypeContext};
use schema_changes::NewTable;
use sql_error::{SqlError, sqlstate};
use std::sync::atomic::Ordering;
use syntax::ast::StoredText;
use syntax::{Result, Tok, parse_expr, tokenize};

/// Binds the stored expression of `table`, if it has one, and returns the columns that it reads.
///
/// # Errors
/// Those of binding it; 42804 unless it is a `timestamptz`; 0A000 if it depends on more than the row.
pub fn check_expiration(catalog: &Catalog, table: &TableDescriptor) -> Result<Vec<ColumnId>> {
    let Some(sql) = table.expiration() else { return Ok(Vec::new()) };
    let types = TypeContext::default();
    with_binder_of(table.owner, catalog, table.database, None, sql, &types, |binder| {
        bind(binder.context, sql, &table.name, &row_of(table), |_, bound| {
            Ok(bound.expr.columns().into_iter().map(|at| table.columns[at].id).collect())
        })
    })
}

/// Reads the literals of `typed` under the session's settings, but in the job's time zone.
///
/// # Errors
/// As [`check_expiration`].
pub(crate) fn bind_expiration(
    binder: &Binder<'_>,
    typed: &str,
    table: &str,
    row: &[NamedType],
) -> Result<BoundSql> {
    let types =
        &TypeContext { timezone: TypeContext::default().timezone, ..binder.context.types.clone() };
    bind(
        &BindContext { types, ..*binder.context },
        typed,
        table,
        row,
        |binder, Bound { text, notes, .. }| {
            stored_text(binder, Tree::Expr(&text.expr, None), &notes, text)
        },
    )
}

/// Takes the expression out of the options of a new table, and binds it.
pub(crate) fn bind_new_expiration(
    binder: &Binder<'_>,
    table: &mut NewTable,
    row: &[NamedType],
) -> Result<()> {
    if let Some((_, typed)) = table.options.iter().find(|(name, _)| name == EXPRESSION) {
        table.expiration = Some(bind_expiration(binder, typed, &table.name, row)?);
        table.options.retain(|(name, _)| name != EXPRESSION);
    }
    Ok(())
}

struct Bound<'t> {
    text: &'t StoredText,
    expr: ::expr::Expr,
    notes: Notes,
}

/// Resolves names as the job's statements do, which have an empty search path.
fn bind<T>(
    context: &BindContext<'_>,
    sql: &str,
    table: &str,
    row: &[NamedType],
    finish: impl FnOnce(&Binder<'_>, Bound<'_>) -> Result<T>,
) -> Result<T> {
    let in_option = |error: SqlError| {
        let message = format!("{EXPRESSION} of table \"{table}\": {}", error.message);
        SqlError::new(&error.sqlstate, message)
    };
    if tokenize(sql).map_err(in_option)?.iter().any(|token| matches!(token.tok, Tok::Param(_))) {
        return Err(in_option(SqlError::new(
            sqlstate::UNDEFINED_PARAMETER,
            "it cannot have a parameter",
        )));
    }
    let text =
        StoredText { expr: parse_expr(sql).map_err(in_option)?, sql: sql.to_owned(), pos: 0 };
    let rights = &Rights::unrestricted(context.rights.role());
    with_context(&BindContext { search_path: &[], rights, ..*context }, sql, |binder| {
        binder.facts.is_stored_text.store(false, Ordering::Relaxed);
        let bound = binder.noting(|own| row_expr(own, &text.expr, table, row, Clause::Expiration));
        let (expr, notes) = bound.map_err(in_option)?;
        if expr.calls_routine() || expr.is_volatile() {
            let what = format!("a volatile or user-defined function in {EXPRESSION}");
            return Err(SqlError::unsupported(what));
        }
        if *expr.sql_type() != SqlType::Timestamptz {
            let message = format!("{EXPRESSION} must be of type timestamp with time zone");
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        finish(binder, Bound { text: &text, expr, notes })
    })
}
