//! What depends on an object by naming it in a constant, such as `'t'::regclass` or `'f(int)'::regprocedure`.
//!
//! Stored text holds the object's name, not its OID, so the text would no longer bind if the object were dropped.

use super::dependency::Object;
use super::type_users::definition_owner;
use crate::definitions::CallFinder;
use crate::extension::Extension;
use crate::virtual_tables::types::by_oid;
use crate::{Catalog, Oid};

/// The objects of `database` with a constant that names `object`, or an index that is a part of it.
pub(super) fn constant_users(
    catalog: &Catalog,
    database: Oid,
    object: Object,
    finder: Option<CallFinder>,
) -> Vec<Object> {
    let index = |oid: Oid| catalog.index(oid).map(|(_, index)| (oid, &*index.name));
    let named = match object {
        Object::Schema(oid) => catalog.schema_name(oid).map(|name| (oid, name)),
        Object::Type(oid) => catalog.defined_type(oid).map(|own| (oid, &*own.name)),
        Object::Routine(oid) => catalog.routine(oid).map(|own| (oid, &*own.name)),
        Object::Index(oid) => index(oid),
        Object::Constraint(table, oid) => {
            catalog.table(table).and_then(|table| index(table.constraint(oid)?.index()?))
        }
        Object::Relation(oid) => {
            let Some(relation) = catalog.relation_by_oid(oid) else { return Vec::new() };
            let indexes = catalog.table(oid).into_iter().flat_map(|table| &table.indexes);
            let all = indexes.map(|own| (own.oid, &*own.name)).chain([(oid, relation.name())]);
            return all
                .flat_map(|(oid, name)| naming(catalog, database, oid, name, finder))
                .collect();
        }
        Object::Extension(oid) => {
            let extension = catalog.extension(oid).and_then(|own| Extension::named(&own.name));
            let names: Vec<&str> = extension.into_iter().flat_map(Extension::members).collect();
            let is_member = |oid: Oid| by_oid(oid).is_some_and(|ty| names.contains(&ty.name));
            return users(catalog, database, &names, is_member, finder);
        }
        Object::Column(..)
        | Object::Default(..)
        | Object::Attribute(..)
        | Object::DomainCheck(..)
        | Object::Collation(_)
        | Object::Trigger(..)
        | Object::Policy(..) => None,
    };
    named.map_or_else(Vec::new, |(oid, name)| naming(catalog, database, oid, name, finder))
}

/// The objects of `database` with a constant for the object that has this OID and name.
pub(super) fn naming(
    catalog: &Catalog,
    database: Oid,
    oid: Oid,
    name: &str,
    finder: Option<CallFinder>,
) -> Vec<Object> {
    users(catalog, database, &[name], |used| used == oid, finder)
}

fn users(
    catalog: &Catalog,
    database: Oid,
    names: &[&str],
    is_it: impl Fn(Oid) -> bool,
    finder: Option<CallFinder>,
) -> Vec<Object> {
    let candidates = catalog.mentioning(database, names.iter().copied()).definitions().into_iter();
    candidates
        .filter(|(.., text)| catalog.objects_used(database, *text, finder).into_iter().any(&is_it))
        .map(|(holder, place, _)| definition_owner(catalog, holder, place))
        .collect()
}
