//! What depends on an object by naming it in a constant, such as `'t'::regclass` or `'f(int)'::regprocedure`.
//!
//! Stored text holds the object's name, not its OID, so the text would no longer bind if the object were dropped.

use super::Object;
use super::type_users::definition_owner;
use catalog::builtin::types::by_oid;
use catalog::extension::Extension;
use catalog::snapshot::references;
use catalog::sql_text::has_in_literal;
use catalog::usage::{self, CallFinder};
use catalog::{Catalog, Oid};

/// Searches the definitions of one database.
pub(crate) struct Constants<'a> {
    pub catalog: &'a Catalog,
    pub database: Oid,
    pub finder: Option<CallFinder>,
}

impl Constants<'_> {
    /// The objects with a constant that names `object`, or an index that is a part of it.
    pub fn users_of(&self, object: Object) -> Vec<Object> {
        let catalog = self.catalog;
        let users = match object {
            Object::Schema(oid) => {
                catalog.schema_name(oid).map(|name| self.naming(oid, None, name))
            }
            Object::Type(oid) => {
                catalog.defined_type(oid).map(|own| self.naming(oid, Some(own.schema), &own.name))
            }
            Object::Routine(oid) => {
                catalog.routine(oid).map(|own| self.naming(oid, Some(own.schema), &own.name))
            }
            Object::Relation(oid) | Object::Index(oid) => {
                let indexes = catalog.table(oid).into_iter().flat_map(|table| &table.indexes);
                let all = indexes.map(|index| index.oid).chain([oid]);
                Some(all.filter_map(|oid| self.naming_relation(oid)).flatten().collect())
            }
            Object::Constraint(table, oid) => catalog
                .table(table)
                .and_then(|table| self.naming_relation(table.constraint(oid)?.index()?)),
            Object::TextSearch(oid) => {
                catalog.search_object(oid).map(|own| self.naming(oid, Some(own.schema), &own.name))
            }
            Object::Extension(oid) => self.naming_type_of_extension(oid),
            Object::Column(..)
            | Object::Default(..)
            | Object::Attribute(..)
            | Object::DomainCheck(..)
            | Object::Collation(_)
            | Object::Trigger(..)
            | Object::Statistics(..)
            | Object::Listing(..)
            | Object::Expiration(_)
            | Object::EventTrigger(_)
            | Object::Policy(..) => None,
        };
        users.unwrap_or_default()
    }

    /// The objects with a constant for the object that has this OID and name. A schema or a role has no `schema`.
    pub fn naming(&self, oid: Oid, schema: Option<Oid>, name: &str) -> Vec<Object> {
        self.search(schema, &[name], |used| used == oid)
    }

    fn naming_relation(&self, oid: Oid) -> Option<Vec<Object>> {
        let relation = self.catalog.relation_by_oid(oid)?;
        Some(self.naming(oid, Some(relation.schema()), relation.name()))
    }

    fn naming_type_of_extension(&self, oid: Oid) -> Option<Vec<Object>> {
        let own = self.catalog.extension(oid)?;
        let names: Vec<&str> = Extension::named(&own.name)?.members().collect();
        let is_member = |oid: Oid| by_oid(oid).is_some_and(|ty| names.contains(&ty.name));
        Some(self.search(Some(own.schema), &names, is_member))
    }

    /// Binds only the definitions that have one of `names` in a literal.
    fn search(
        &self,
        schema: Option<Oid>,
        names: &[&str],
        is_it: impl Fn(Oid) -> bool,
    ) -> Vec<Object> {
        let Self { catalog, database, finder } = *self;
        let schema = schema.and_then(|oid| catalog.schema_name(oid));
        let mut found =
            references::mentioning(catalog, database, names.iter().copied()).definitions();
        found.retain(|(.., text)| {
            names.iter().any(|name| has_in_literal(text.sql, schema, name))
                && usage::objects_used(catalog, database, *text, finder).into_iter().any(&is_it)
        });
        found
            .into_iter()
            .map(|(holder, place, _)| definition_owner(catalog, holder, place))
            .collect()
    }
}
