//! How messages name objects.

use crate::dependency::Object;
use crate::{CatalogChange, publication};
use catalog::deparse::{Names, qualified};
use catalog::{ColumnId, Oid, Securable, expiry, statistics};
use datum::keywords::quote_identifier;
use sql_error::{SqlError, sqlstate};

/// An object as messages name it: `constraint c on table t`.
pub(crate) fn describe(change: &CatalogChange, object: Object) -> String {
    let table = |oid: Oid| {
        let table = change.catalog.table(oid);
        table.map_or(String::new(), |t| shown(change, t.schema, &t.name))
    };
    let column = |oid: Oid, id: ColumnId| {
        let column = change.catalog.table(oid).and_then(|t| t.column(id));
        column.map_or(String::new(), |c| quote_identifier(&c.name).into_owned())
    };
    match object {
        Object::Schema(oid) => {
            format!("schema {}", change.catalog.schema_name(oid).unwrap_or_default())
        }
        Object::Relation(oid) | Object::Index(oid) => match change.catalog.relation_by_oid(oid) {
            Some(r) => format!("{} {}", r.kind(), shown(change, r.schema(), r.name())),
            None => format!("relation {oid}"),
        },
        Object::Collation(oid) => shown_collation(change, oid),
        Object::TextSearch(oid) => shown_search_object(change, oid),
        Object::Routine(oid) => shown_routine(change, oid),
        Object::Trigger(relation, oid) => {
            let name = change.catalog.trigger(oid).map_or("", |(_, own)| &own.name);
            format!("trigger {name} on {}", describe(change, Object::Relation(relation)))
        }
        Object::Policy(relation, oid) => {
            let found = change.catalog.policies().find(|(_, own)| own.oid == oid);
            format!(
                "policy {} on table {}",
                found.map_or("", |(_, own)| &own.name),
                table(relation)
            )
        }
        Object::EventTrigger(oid) => {
            let mut all = change.catalog.event_triggers_of(change.database).iter();
            format!("event trigger {}", all.find(|own| own.oid == oid).map_or("", |own| &own.name))
        }
        Object::Expiration(oid) => {
            format!("{} of table {}", expiry::EXPRESSION, table(oid))
        }
        Object::Listing(relation, publication) => {
            let name = publication::publication(change, publication)
                .map(|own| own.name)
                .unwrap_or_default();
            format!("publication of table {} in publication {name}", table(relation))
        }
        Object::Statistics(_, oid) => {
            format!("statistics object {}", shown_statistics(change, oid).unwrap_or_default())
        }
        Object::Type(oid) => format!("type {}", shown_type(change, oid)),
        Object::Attribute(oid, at) => {
            let name = change.catalog.defined_type(oid).map_or("", |ty| &ty.attributes()[at].name);
            format!(
                "column {} of composite type {}",
                quote_identifier(name),
                shown_type(change, oid)
            )
        }
        Object::DomainCheck(_, check) => {
            format!(
                "constraint {}",
                change.catalog.domain_check(check).map_or("", |(_, own)| &own.name)
            )
        }
        Object::Extension(oid) => {
            format!("extension {}", change.catalog.extension(oid).map_or("", |own| &own.name))
        }
        Object::Column(oid, id) => {
            format!("column {} of table {}", column(oid, id), table(oid))
        }
        Object::Default(oid, id) if let Some(view) = change.catalog.view(oid) => {
            let name = view.columns.get(usize::from(id.0) - 1).map_or("", |own| &own.name);
            format!(
                "default value for column {} of {}",
                quote_identifier(name),
                describe(change, Object::Relation(oid))
            )
        }
        Object::Default(oid, id) => {
            format!("default value for column {} of table {}", column(oid, id), table(oid))
        }
        Object::Constraint(oid, constraint) => {
            let found = change.catalog.table(oid).and_then(|t| t.constraint(constraint));
            let name = found.map_or("", |c| c.name.as_str());
            format!("constraint {} on table {}", quote_identifier(name), table(oid))
        }
    }
}

/// The error for dropping an object that is a part of `whole`.
pub(crate) fn required_by(change: &CatalogChange, part: Object, whole: Object) -> SqlError {
    let (part, whole) = (describe(change, part), describe(change, whole));
    SqlError::new(
        sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
        format!("cannot drop {part} because {whole} requires it"),
    )
    .with_hint(format!("You can drop {whole} instead."))
}

/// A relation's name, qualified if the search path does not find it.
pub(crate) fn shown(change: &CatalogChange, schema: Oid, name: &str) -> String {
    let found = change.catalog.resolve(change.database, &change.search_path, None, name);
    let quoted = quote_identifier(name);
    if found.is_some_and(|r| r.schema() == schema) {
        return quoted.into_owned();
    }
    let schema = change.catalog.schema_name(schema).unwrap_or_default();
    format!("{}.{quoted}", quote_identifier(schema))
}

pub(crate) fn shown_type(change: &CatalogChange, oid: Oid) -> String {
    Names::new(change.database, &change.search_path).format_type(&change.catalog, oid, None)
}

pub(crate) fn shown_search_object(change: &CatalogChange, oid: Oid) -> String {
    let word = change.catalog.search_object(oid).map_or("", |own| own.kind.class().word());
    let name = Names::new(change.database, &change.search_path).search_object(&change.catalog, oid);
    format!("{word} {}", name.unwrap_or_default())
}

pub(crate) fn shown_collation(change: &CatalogChange, oid: Oid) -> String {
    let names = Names::new(change.database, &change.search_path);
    format!("collation {}", names.collation(&change.catalog, oid).unwrap_or_default())
}

pub(crate) fn shown_routine(change: &CatalogChange, oid: Oid) -> String {
    let routine = change.catalog.routine(oid);
    routine.map(|own| own.description(&change.catalog, names(change))).unwrap_or_default()
}

pub(crate) fn relation_name(change: &CatalogChange, oid: Oid) -> String {
    change.catalog.describe(Securable::Relation(oid)).1
}

pub(crate) fn names(change: &CatalogChange) -> Names<'_> {
    Names::new(change.database, &change.search_path)
}

/// Its name, qualified if the search path does not find it.
fn shown_statistics(change: &CatalogChange, oid: Oid) -> Option<String> {
    let (_, object) = statistics::statistics_object(&change.catalog, oid)?;
    let found = statistics::resolve_statistics(
        &change.catalog,
        change.database,
        &change.search_path,
        &object.name,
    );
    Some(match found {
        Some((_, own)) if own.oid == oid => quote_identifier(&object.name).into_owned(),
        _ => qualified(&change.catalog, object.schema, &object.name),
    })
}
