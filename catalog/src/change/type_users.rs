//! What depends on a type or on an extension: columns, other types, and stored SQL text that names it.

use super::dependency::{Edge, Object};
use super::name::mentions;
use crate::definitions::Place;
use crate::extension::Extension;
use crate::{Catalog, Oid};
use datum::ColumnType;

/// `oid` is that of a defined type, or of a relation for its row type.
pub(super) fn type_users(catalog: &Catalog, oid: Oid, add: &mut impl FnMut(Object, Edge)) {
    let Some(place) = catalog.type_place(0, oid) else { return };
    let is_it = |ty: &ColumnType| ty.defined_oid() == Some(oid);
    users(catalog, place.schema, &[place.name], &is_it, add);
}

pub(super) fn extension_users(catalog: &Catalog, oid: Oid, add: &mut impl FnMut(Object, Edge)) {
    let Some(own) = catalog.extension(oid) else { return };
    let names: Vec<&str> =
        Extension::named(&own.name).into_iter().flat_map(Extension::members).collect();
    let is_it = |ty: &ColumnType| ty.defined_oid().is_none() && names.contains(&ty.ty.sql_name());
    users(catalog, own.schema, &names, &is_it, add);
}

fn users(
    catalog: &Catalog,
    schema: Oid,
    names: &[&str],
    is_it: &dyn Fn(&ColumnType) -> bool,
    add: &mut impl FnMut(Object, Edge),
) {
    let Some(schema) = catalog.schema(schema) else { return };
    let mut add = |object| add(object, Edge::Normal);
    for ty in catalog.types_of(schema.database) {
        for (at, _) in ty.parts().enumerate().filter(|(_, part)| is_it(part)) {
            add(if ty.domain().is_some() {
                Object::Type(ty.oid)
            } else {
                Object::Attribute(ty.oid, at)
            });
        }
    }
    for table in catalog.tables_of(schema.database) {
        for column in table.columns.iter().filter(|column| is_it(&column.ty)) {
            add(if table.materialized.is_some() {
                Object::Relation(table.oid)
            } else {
                Object::Column(table.oid, column.id)
            });
        }
        let indexes =
            table.indexes.iter().filter(|index| index.expressions.iter().any(|key| is_it(&key.ty)));
        indexes.for_each(|index| add(Object::Index(index.oid)));
    }
    let views = catalog
        .views_of(schema.database)
        .filter(|view| view.columns.iter().any(|column| is_it(&column.ty)));
    views.for_each(|view| add(Object::Relation(view.oid)));
    for (oid, place, definition) in catalog.definitions_of(schema.database) {
        if !names.iter().any(|name| mentions(definition.sql, &schema.name, name)) {
            continue;
        }
        add(definition_owner(catalog, oid, place));
    }
}

/// What goes with a definition of the table, view or domain `oid`.
pub(super) fn definition_owner(catalog: &Catalog, oid: Oid, place: Place) -> Object {
    match (place, catalog.defined_type(oid)) {
        (Place::Check(check), Some(_)) => Object::DomainCheck(oid, check),
        (_, Some(_)) => Object::Type(oid),
        (Place::Default(column), None) => Object::Default(oid, column),
        (Place::Generated(column), None) => Object::Column(oid, column),
        (Place::Check(check), None) => Object::Constraint(oid, check),
        (Place::Predicate(index) | Place::IndexKey(index, _), None) => Object::Index(index),
        (Place::Query, None) => Object::Relation(oid),
    }
}
