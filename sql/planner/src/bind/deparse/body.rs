//! Routine bodies in the SQL standard's form. They are stored as they were typed, with schemas added.
//!
//! Queries are shown in PostgreSQL's layout, and other statements as they are stored. A rename replaces names in the text.

use super::notes::{ColumnSource, Qualifier};
use super::{Notes, Style, Tree, with_binder};
use crate::Statement;
use crate::ast::{Pos, SelectItem, SetExpr, Stmt};
use crate::bind::Binder;
use crate::error::Result;
use crate::parse::lexer::{Tok, tokenize};
use crate::parse::parse_standard_body;
use catalog::Catalog;
use catalog::deparse::{Names, qualified};
use catalog::routine::RoutineDescriptor;
use datum::keywords::quote_identifier;

/// Binds each statement of the body and passes it to `visit`.
pub(super) fn with_statements<T>(
    catalog: &Catalog,
    routine: &RoutineDescriptor,
    visit: impl Fn(&Binder<'_>, &Statement, &Notes) -> Result<T>,
) -> Result<Vec<T>> {
    let bind = |statement: &Statement| {
        with_binder(catalog, routine.database, None, &statement.text, |binder| {
            if let Some(body) = &routine.standard_body {
                binder.search_path.clone_from(&body.search_path);
            }
            let (_, notes) =
                binder.with_parameters(routine, |b| b.noting(|b| b.statement(&statement.ast)))?;
            visit(binder, statement, &notes)
        })
    };
    parse_standard_body(&routine.body)?.iter().map(bind).collect()
}

pub(super) fn print(
    catalog: &Catalog,
    names: Names<'_>,
    routine: &RoutineDescriptor,
) -> Result<String> {
    let texts = with_statements(catalog, routine, |binder, statement, notes| {
        let Stmt::Query(query) = &*statement.ast else { return Ok(statement.text.to_string()) };
        let print = |tree| binder.print(tree, notes, catalog, names, Style::Shown);
        if let SetExpr::Select(select) = &query.body
            && let [SelectItem::Expr { expr, .. }] = &select.items[..]
            && is_return(&statement.text)
        {
            return Ok(format!("RETURN {}", print(Tree::Returned(expr))?));
        }
        print(Tree::Statement(query))
    })?;
    Ok(assemble(routine, &texts))
}

/// The body with the names of `after`; `None` if they are those of `before`.
pub(super) fn respell(
    before: &Catalog,
    after: &Catalog,
    routine: &RoutineDescriptor,
) -> Option<String> {
    let texts = with_statements(before, routine, |_, statement, notes| {
        let (old, tokens) = (&*statement.text, tokenize(&statement.text)?);
        let (mut new, mut copied) = (String::new(), 0);
        for name in tokens.chunk_by(|a, b| a.tok == Tok::Dot || b.tok == Tok::Dot) {
            let start = name[0].start;
            let [was, is] = [before, after].map(|own| name_at(start as Pos, notes, before, own));
            if let Some(is) = is.filter(|is| was.as_ref() != Some(is)) {
                new.extend([&old[copied..start], &is]);
                copied = name[name.len() - 1].end;
            }
        }
        Ok((new + &old[copied..], copied > 0))
    });
    let (texts, changes): (Vec<String>, Vec<bool>) = texts.ok()?.into_iter().unzip();
    changes.contains(&true).then(|| assemble(routine, &texts))
}

/// How `catalog` names the object that the text names at `pos`.
fn name_at(pos: Pos, notes: &Notes, bound_in: &Catalog, catalog: &Catalog) -> Option<String> {
    if let Some(oid) = notes.relations.get(&pos) {
        return catalog
            .relation_by_oid(*oid)
            .map(|own| qualified(catalog, own.schema(), own.name()));
    }
    if let Some((oid, _)) = notes.routines.get(&pos) {
        return catalog.routine(*oid).map(|own| qualified(catalog, own.schema, &own.name));
    }
    if let Some(ty) = notes.types.get(&pos) {
        return catalog
            .defined_type(ty.defined_oid()?)
            .map(|own| qualified(catalog, own.schema, &own.name));
    }
    let ColumnSource { qualifier, name, origin } = notes.column_at(pos)?;
    let origin = origin.filter(|(of, at)| bound_in.column_name(*of, *at) == Some(name));
    let name =
        quote_identifier(origin.and_then(|(of, at)| catalog.column_name(of, at)).unwrap_or(name));
    Some(match qualifier {
        None => name.into_owned(),
        Some(Qualifier::Alias(alias)) => format!("{}.{name}", quote_identifier(alias)),
        Some(Qualifier::Relation(oid)) => {
            format!("{}.{name}", quote_identifier(catalog.relation_by_oid(*oid)?.name()))
        }
    })
}

fn assemble(routine: &RoutineDescriptor, statements: &[String]) -> String {
    if is_return(&routine.body) {
        return statements.concat();
    }
    let lines: Vec<String> =
        statements.iter().map(|sql| format!(" {};\n", sql.trim_start())).collect();
    format!("BEGIN ATOMIC\n{}END", lines.concat())
}

fn is_return(sql: &str) -> bool {
    sql.get(.."return".len()).is_some_and(|word| word.eq_ignore_ascii_case("return"))
}
