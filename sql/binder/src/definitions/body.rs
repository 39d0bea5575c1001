//! Routine bodies in the SQL standard's form. They are stored like any other definition, with parameters as `$1`, `$2`.
//!
//! Format 7 may also have a body as it was typed, with schemas added. It is printed anew before the first schema change
//! that would give it another meaning.

use super::notes::Notes;
use super::{Style, Tree, with_binder};
use crate::bind::Binder;
use catalog::deparse::Names;
use catalog::routine::RoutineDescriptor;
use catalog::{BoundSql, Catalog};
use datum::TypeContext;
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
            let (_, notes) =
                binder.with_parameters(routine, |b| b.noting(|b| b.statement(&statement.ast)))?;
            visit(binder, tree_of(&statement.ast, &statement.text, routine), &notes)
        })
    };
    parse_standard_body(&routine.body, catalog::TABLE_OPTIONS)?.iter().map(bind).collect()
}

impl Binder<'_> {
    /// The stored form of a body that was bound under [`noting`](Self::noting).
    pub(in crate::bind) fn stored_body(
        &self,
        body: &BodyClause,
        routine: &RoutineDescriptor,
        notes: &Notes,
    ) -> Result<BoundSql> {
        let (catalog, names) = (self.context.catalog, Names::qualifying(self.context.database));
        let statements =
            body.statements.iter().zip(parse_standard_body(&body.sql, catalog::TABLE_OPTIONS)?);
        let texts = statements.map(|(ast, typed)| {
            self.print(tree_of(ast, &typed.text, routine), notes, catalog, names, Style::Stored)
        });
        Ok(BoundSql::from_binder(assemble(&body.sql, &texts.collect::<Result<Vec<_>>>()?)))
    }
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
