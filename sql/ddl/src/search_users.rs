//! The indexes that a changed or dropped text search object makes stale.
//!
//! A writer finds the index entries of a row by computing them again, so they must follow the present definitions. The session
//! rebuilds such indexes after the change. The search in routines goes by text, and errs on the side of rebuilding.

use catalog::definitions::Place;
use catalog::routine::RoutineDescriptor;
use catalog::sql_text::{has_in_literal, mentions_column, qualified_calls};
use catalog::text_search::SearchDescriptor;
use catalog::{Catalog, Oid, TableDescriptor};
use executor::execution::ExecContext;
use expr::Expr;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The indexes of `after` that may use a text search object whose definition differs from that in the catalog of `ctx`.
///
/// # Errors
/// 0A000 if a partition key may use one; 55006 if such an index is being built or dropped.
pub fn stale_indexes(after: &Catalog, ctx: &ExecContext) -> SqlResult<BTreeSet<Oid>> {
    let mut stale = BTreeSet::new();
    let Some(users) = Users::of_changed(&ctx.catalog, after, ctx.database) else {
        return Ok(stale);
    };
    for table in ctx.catalog.tables_of(ctx.database).filter(|own| after.table(own.oid).is_some()) {
        for (place, definition) in table.definitions() {
            match place {
                Place::IndexKey(index, _) | Place::Predicate(index)
                    if !table.is_partitioned()
                        && (users.is_in_text(table, definition.sql)
                            || users.is_bound_to(table, index, ctx)?) =>
                {
                    stale.insert(index);
                }
                Place::PartitionKey(_) if users.is_in_text(table, definition.sql) => {
                    return Err(SqlError::unsupported(format!(
                        "changing a text search object that the partition key of \"{}\" uses",
                        table.name
                    )));
                }
                _ => {}
            }
        }
    }
    stale.retain(|oid| after.index(*oid).is_some());
    match stale.iter().filter_map(|oid| after.index(*oid)).find(|(_, own)| !own.is_valid()) {
        Some((_, index)) => Err(SqlError::new(
            sqlstate::OBJECT_IN_USE,
            format!(
                "index \"{}\" is being built or dropped, and may use the text search object",
                index.name
            ),
        )),
        None => Ok(stale),
    }
}

/// The names through which an expression can reach the changed objects.
struct Users<'a> {
    catalog: &'a Catalog,
    /// The changed objects, and the configurations that map to them.
    objects: Vec<&'a SearchDescriptor>,
    routines: BTreeSet<&'a str>,
}

impl<'a> Users<'a> {
    /// `None` if no object has changed.
    fn of_changed(catalog: &'a Catalog, after: &Catalog, database: Oid) -> Option<Self> {
        let is_changed = |oid: Oid| {
            let kind = |of: &Catalog| of.search_object(oid).map(|own| own.kind.clone());
            kind(catalog) != kind(after)
        };
        let uses =
            |own: &&SearchDescriptor| is_changed(own.oid) || own.dictionaries().any(is_changed);
        let objects = Vec::from_iter(catalog.search_objects_of(database).filter(uses));
        if objects.is_empty() {
            return None;
        }
        let texts = Vec::from_iter(catalog.routines_of(database).map(|own| (&**own, text_of(own))));
        let choosers = texts.iter().filter(|(own, text)| {
            own.types().any(|ty| ty.ty.names_search_object()) || computes_name(text)
        });
        let mut routines = BTreeSet::from_iter(choosers.map(|(own, _)| own.name.as_str()));
        let names = objects.iter().map(|own| own.name.as_str()).chain(routines.iter().copied());
        let mut names = Vec::from_iter(names.map(str::to_lowercase));
        while let Some(name) = names.pop() {
            let callers = texts
                .iter()
                .filter(|(own, text)| has_word(text, &name) && routines.insert(&own.name));
            names.extend(callers.map(|(own, _)| own.name.to_lowercase()));
        }
        Some(Self { catalog, objects, routines })
    }

    fn is_in_text(&self, table: &TableDescriptor, sql: &str) -> bool {
        let mut columns = table.columns.iter().filter(|own| own.ty.ty.names_search_object());
        self.objects
            .iter()
            .any(|own| has_in_literal(sql, self.catalog.schema_name(own.schema), &own.name))
            || columns.any(|own| mentions_column(sql, &table.name, &own.name))
            || computes_name(sql)
            || qualified_calls(sql).iter().any(|(_, name)| self.routines.contains(name.as_str()))
    }

    /// Finds what stored text does not show, such as the implicit cast of an `oid`.
    fn is_bound_to(
        &self,
        table: &Arc<TableDescriptor>,
        index: Oid,
        ctx: &ExecContext,
    ) -> SqlResult<bool> {
        let is_changed = |oid: Oid| self.objects.iter().any(|own| own.oid == oid);
        let mut carries = |expr: &Expr| matches!(expr, Expr::Call { func, .. } if func.search_definitions.iter().any(|(oid, _)| is_changed(*oid)));
        let code = ctx.code(table)?;
        let own = code.indexes.iter().chain(&code.inverted).filter(|own| own.index.oid == index);
        let mut expressions = own.flat_map(|own| own.expressions.iter().chain(&own.predicate));
        Ok(expressions.any(|expr| expr.any(&mut carries)))
    }
}

/// The body and the defaults of the parameters, in lower case.
fn text_of(routine: &RoutineDescriptor) -> String {
    let defaults = routine.parameters.iter().filter_map(|own| own.default.as_deref());
    defaults.fold(routine.body.to_lowercase(), |text, own| text + " " + &own.to_lowercase())
}

/// Whether it makes a `regconfig` or a `regdictionary` of anything but a literal.
fn computes_name(sql: &str) -> bool {
    let mut types = ["regconfig", "regdictionary"].into_iter().flat_map(|ty| sql.match_indices(ty));
    types.any(|(at, _)| !sql[..at].ends_with("'::"))
}

fn has_word(text: &str, word: &str) -> bool {
    let continues = |own: char| own.is_alphanumeric() || own == '_';
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(continues) && !text[at + word.len()..].starts_with(continues)
    })
}
