//! What depends on a type or on an extension: columns, other types, and stored SQL text that names it.

use super::{Edge, Object};
use catalog::definitions::{BUILT_IN_MARK, Place};
use catalog::extension::Extension;
use catalog::snapshot::references::{self, Holders, Reference};
use catalog::sql_text::mentions;
use catalog::{Catalog, Oid, index_method};
use datum::ColumnType;

/// `oid` is that of a defined type, or of a relation for its row type.
pub(super) fn type_users(catalog: &Catalog, oid: Oid, add: &mut impl FnMut(Object, Edge)) {
    let Some(place) = catalog.type_place(0, oid) else { return };
    if let Some(other) = catalog.defined_type(oid).and_then(|ty| ty.counterpart()) {
        add(Object::Type(other), Edge::Auto);
    }
    let is_it = |ty: &ColumnType| ty.defined_oid() == Some(oid);
    let holders = references::holders_of(catalog, Reference::Type(oid));
    users(catalog, place.schema, &[place.name], &holders, &is_it, &|_, _| true, add);
}

pub(super) fn extension_users(catalog: &Catalog, oid: Oid, add: &mut impl FnMut(Object, Edge)) {
    let Some(own) = catalog.extension(oid) else { return };
    let names: Vec<&str> =
        Extension::named(&own.name).into_iter().flat_map(Extension::members).collect();
    let is_it = |ty: &ColumnType| ty.defined_oid().is_none() && names.contains(&ty.ty.sql_name());
    if let Some(domain) = catalog.extension_domain(own) {
        add(Object::Type(domain), Edge::Auto);
    }
    let views = own.views(catalog);
    for view in &views {
        add(Object::Relation(*view), Edge::Auto);
    }
    // Its own views call its functions.
    let add = &mut |object, edge| match object {
        Object::Relation(oid) if views.contains(&oid) => {}
        _ => add(object, edge),
    };
    for other in catalog.extensions_of(own.database) {
        if Extension::named(&other.name).is_some_and(|other| other.requires == Some(&own.name)) {
            add(Object::Extension(other.oid), Edge::Normal);
        }
    }
    let holders = references::all_holders(catalog, own.database);
    // Where a user's routine has the same name, each stored call of the extension's function has a mark.
    let is_meant = |name: &str, sql: &str| {
        let overloads =
            catalog.resolve_routines(own.database, &[], catalog.schema_name(own.schema), name);
        let may_lack_mark = Extension::named(&own.name).is_none_or(|own| !own.since.is_late());
        overloads.is_empty()
            || may_lack_mark
            || Extension::with_type(name).is_some()
            || sql.contains(&format!("/*{BUILT_IN_MARK:020}*/"))
    };
    users(catalog, own.schema, &names, &holders, &is_it, &is_meant, add);
    for (relation, trigger) in holders.triggers() {
        if matches!(&trigger.function, catalog::routine::FunctionRef::BuiltIn(name) if names.contains(&name.as_str()))
        {
            add(Object::Trigger(relation, trigger.oid), Edge::Normal);
        }
    }
    for table in holders.tables() {
        for index in &table.indexes {
            if index_method::extensions_of_index(table, index).contains(&own.name.as_str()) {
                add(index_owner(catalog, index.oid), Edge::Normal);
            }
        }
    }
}

/// `holders` has all that may have a type for which `is_it` holds. `is_meant`: whether a name in a text may stand for the object.
fn users(
    catalog: &Catalog,
    schema: Oid,
    names: &[&str],
    holders: &Holders<'_>,
    is_it: &dyn Fn(&ColumnType) -> bool,
    is_meant: &dyn Fn(&str, &str) -> bool,
    add: &mut impl FnMut(Object, Edge),
) {
    let Some(schema) = catalog.schema(schema) else { return };
    let mut add = |object| add(object, Edge::Normal);
    for ty in holders.types() {
        for (at, _) in ty.parts().enumerate().filter(|(_, part)| is_it(part)) {
            add(if ty.attributes().is_empty() {
                Object::Type(ty.oid)
            } else {
                Object::Attribute(ty.oid, at)
            });
        }
    }
    for table in holders.tables() {
        for column in table.columns.iter().filter(|column| is_it(&column.ty)) {
            add(if table.materialized.is_some() {
                Object::Relation(table.oid)
            } else {
                Object::Column(table.oid, column.id)
            });
        }
        let indexes =
            table.indexes.iter().filter(|index| index.expressions.iter().any(|key| is_it(&key.ty)));
        indexes.for_each(|index| add(index_owner(catalog, index.oid)));
        if table.partition_key_parts().iter().any(|part| is_it(part.ty(table)))
            || table.of_type.as_ref().is_some_and(|own| is_it(&own.0))
        {
            add(Object::Relation(table.oid));
        }
    }
    let views = holders.views().filter(|view| view.columns.iter().any(|column| is_it(&column.ty)));
    views.for_each(|view| add(Object::Relation(view.oid)));
    let routines = holders.routines().filter(|own| own.types().any(is_it));
    routines.for_each(|routine| add(Object::Routine(routine.oid)));
    let mentioning = references::mentioning(catalog, schema.database, names.iter().copied());
    for (oid, place, definition) in mentioning.definitions() {
        if !names.iter().any(|name| {
            mentions(definition.sql, &schema.name, name) && is_meant(name, definition.sql)
        }) {
            continue;
        }
        add(definition_owner(catalog, oid, place));
    }
}

/// What goes with a definition of the table, view, domain or routine `oid`.
pub(super) fn definition_owner(catalog: &Catalog, oid: Oid, place: Place) -> Object {
    match (place, catalog.defined_type(oid)) {
        (Place::Check(check), Some(_)) => Object::DomainCheck(oid, check),
        (_, Some(_)) => Object::Type(oid),
        (Place::Default(column), None) => Object::Default(oid, column),
        (Place::Generated(column), None) => Object::Column(oid, column),
        (Place::Check(check), None) => Object::Constraint(oid, check),
        (Place::Predicate(index) | Place::IndexKey(index, _), None) => index_owner(catalog, index),
        (Place::RowFilter(publication), None) => Object::Listing(oid, publication),
        (Place::Expiration, None) => Object::Expiration(oid),
        (Place::When(trigger), None) => Object::Trigger(oid, trigger),
        (Place::Using(policy) | Place::WithCheck(policy), None) => Object::Policy(oid, policy),
        (Place::Parameter(_) | Place::Body, None) => Object::Routine(oid),
        (Place::Query | Place::PartitionKey(_), None) => Object::Relation(oid),
    }
}

/// What is dropped to drop an index: its constraint, if it has one.
pub(super) fn index_owner(catalog: &Catalog, index: Oid) -> Object {
    let constraint = catalog.index(index).and_then(|(table, _)| {
        Some(Object::Constraint(table.oid, table.constraint_of_index(index)?.oid))
    });
    constraint.unwrap_or(Object::Index(index))
}
