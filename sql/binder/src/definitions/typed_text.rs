//! Definitions whose printed form would be nested too deeply to be read back. They are stored as typed, with a few additions.

use crate::notes::Notes;
use crate::query::scalar::defined_operators::expect_plain_syntax;
use crate::state::Binder;
use catalog::BoundSql;
use datum::ColumnType;
use datum::keywords::quote_identifier;
use syntax::ast::Pos;
use syntax::{Result, Tok, tokenize};

/// `typed`, which begins at `pos` and was bound, with the schemas of its names, and with dates and times that all sessions read alike.
pub(crate) fn qualified_text(
    binder: &Binder<'_>,
    typed: &str,
    pos: Pos,
    notes: &Notes,
) -> Result<BoundSql> {
    expect_plain_syntax(binder, notes)?;
    let catalog = binder.context.catalog;
    let element_oid = |ty: &ColumnType| {
        ty.defined_oid().unwrap_or_else(|| ty.element().as_ref().unwrap_or(ty).oid())
    };
    let schema_at = |pos: Pos| {
        let relation = || Some(catalog.relation_by_oid(*notes.relations.get(&pos)?)?.schema());
        let routine = || Some(catalog.routine(notes.routines.get(&pos)?.0)?.schema);
        let ty = || {
            Some(
                catalog
                    .type_place(binder.context.database, element_oid(notes.types.get(&pos)?))?
                    .schema,
            )
        };
        catalog.schema_name(relation().or_else(routine).or_else(ty)?)
    };
    let literals = binder.resolver.settled_literals();
    let (mut sql, mut copied) = (String::new(), 0);
    for pair in tokenize(typed)?.windows(2).filter(|pair| pair[1].tok != Tok::Dot) {
        let start = pair[0].start;
        if let Some(schema) = schema_at(pos + start as Pos) {
            sql.extend([&typed[copied..start], &*quote_identifier(schema), "."]);
            copied = start;
        } else if let Tok::Str(_) = pair[0].tok
            && let Some(text) = binder.at(pos + start as Pos).and_then(|at| literals.get(&at))
        {
            sql.extend([&typed[copied..start], text]);
            copied = pair[0].end;
        }
    }
    Ok(BoundSql::from_binder(sql + &typed[copied..]))
}
