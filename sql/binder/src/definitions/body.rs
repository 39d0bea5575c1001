//! Routine bodies in the SQL standard's form. They are stored like any other definition, with parameters as `$1`, `$2`.
//!
//! Format 7 may also have a body as it was typed, with schemas added. It is printed anew before the first schema change
//! that would give it another meaning.

use super::with_binder;
use crate::deparse::{Style, Tree, print_tree};
use crate::notes::Notes;
use crate::query::query_statement;
use crate::query::scalar::variables::with_parameters;
use crate::query::write::insert::insert_statement;
use crate::query::write::merge::merge_statement;
use crate::query::write::update::{delete_statement, update_statement};
use crate::state::Binder;
use catalog::deparse::Names;
use catalog::routine::RoutineDescriptor;
use catalog::{BoundSql, Catalog};
use datum::TypeContext;
use plan::Planned;
use sql_error::SqlError;
use syntax::ast::{BodyClause, SelectItem, SetExpr, Stmt};
use syntax::{Result, parse_standard_body};

/// Binds each statement of the body and passes it to `visit`.
pub(super) fn with_statements<T>(
    catalog: &Catalog,
    routine: &RoutineDescriptor,
    types: &TypeContext,
    visit: impl Fn(&Binder<'_>, Tree<'_>, &Notes) -> Result<T>,
) -> Result<Vec<T>> {
    let bind = |statement: &syntax::Statement| {
        with_binder(catalog, routine.database, None, &statement.text, types, |binder| {
            if let Some(body) = &routine.standard_body {
                binder.search_path.clone_from(&body.search_path);
            }
            let (_, notes) = with_parameters(binder, routine, |b| {
                b.noting(|b| body_statement(b, &statement.ast))
            })?;
            visit(binder, tree_of(&statement.ast, &statement.text, routine), &notes)
        })
    };
    parse_standard_body(&routine.body, catalog::TABLE_OPTIONS)?.iter().map(bind).collect()
}

pub(crate) fn body_statement(binder: &mut Binder<'_>, stmt: &Stmt) -> Result<Planned> {
    match stmt {
        Stmt::Query(query) => query_statement(binder, query),
        Stmt::Insert(insert) => insert_statement(binder, insert),
        Stmt::Update(update) => update_statement(binder, update),
        Stmt::Delete(delete) => delete_statement(binder, delete),
        Stmt::Merge(merge) => merge_statement(binder, merge),
        _ => Err(SqlError::unsupported("a utility statement in an unquoted SQL function body")),
    }
}

/// The stored form of a body that was bound under [`Binder::noting`].
pub(crate) fn stored_body(
    binder: &Binder<'_>,
    body: &BodyClause,
    routine: &RoutineDescriptor,
    notes: &Notes,
) -> Result<BoundSql> {
    let (catalog, names) = (binder.context.catalog, Names::qualifying(binder.context.database));
    let statements =
        body.statements.iter().zip(parse_standard_body(&body.sql, catalog::TABLE_OPTIONS)?);
    let texts = statements.map(|(ast, typed)| {
        print_tree(binder, tree_of(ast, &typed.text, routine), notes, catalog, names, Style::Stored)
    });
    Ok(BoundSql::from_binder(assemble(&body.sql, &texts.collect::<Result<Vec<_>>>()?)))
}

fn tree_of<'t>(statement: &'t Stmt, text: &str, routine: &'t RoutineDescriptor) -> Tree<'t> {
    if let Stmt::Query(query) = statement
        && let SetExpr::Select(select) = &query.body
        && let [SelectItem::Expr { expr, .. }] = &select.items[..]
        && is_return(text)
    {
        return Tree::Returned(expr, routine);
    }
    Tree::Statement(statement, routine)
}

/// A body of the same form as `model`.
pub(super) fn assemble(model: &str, statements: &[String]) -> String {
    if is_return(model) {
        return statements.concat();
    }
    let lines: Vec<String> =
        statements.iter().map(|sql| format!(" {};\n", sql.trim_start())).collect();
    format!("BEGIN ATOMIC\n{}END", lines.concat())
}

fn is_return(sql: &str) -> bool {
    sql.get(.."return".len()).is_some_and(|word| word.eq_ignore_ascii_case("return"))
}
