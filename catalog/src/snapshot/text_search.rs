//! Look-ups of text search configurations and dictionaries.

use crate::descriptor::text_search::{PREDEFINED, SearchClass, SearchDescriptor, SearchKind};
use crate::{Catalog, Oid, SystemSchema};
use datum::search::{Definition, Dictionary, Mapping, TokenKind};
use std::sync::Arc;

impl Catalog {
    pub fn search_object(&self, oid: Oid) -> Option<&SearchDescriptor> {
        self.search_objects
            .get(&oid)
            .map(Arc::as_ref)
            .or_else(|| PREDEFINED.iter().find(|own| own.oid == oid))
    }

    /// Only the created ones.
    pub fn search_objects_of(&self, database: Oid) -> impl Iterator<Item = &SearchDescriptor> {
        self.search_objects.values().map(Arc::as_ref).filter(move |own| own.database == database)
    }

    pub fn all_search_objects(&self, database: Oid) -> impl Iterator<Item = &SearchDescriptor> {
        PREDEFINED.iter().chain(self.search_objects_of(database))
    }

    pub fn search_object_in(
        &self,
        class: SearchClass,
        schema: Oid,
        name: &str,
    ) -> Option<&SearchDescriptor> {
        let mut all = PREDEFINED.iter().chain(self.search_objects.values().map(Arc::as_ref));
        all.find(|own| own.schema == schema && own.name == name && own.kind.class() == class)
    }

    /// What a name, given by its parts, means in a session. The predefined `unaccent` is found in any schema, since its
    /// extension can be in any.
    pub fn resolve_search_object(
        &self,
        class: SearchClass,
        database: Oid,
        search_path: &[String],
        parts: &[String],
    ) -> Option<&SearchDescriptor> {
        let (schemas, name) = match parts {
            [] => return None,
            [name] => (self.search_schemas(database, search_path), name),
            [.., schema, name] => (Vec::from_iter(self.schema_oid(database, schema)), name),
        };
        let of_extension =
            (*name == Dictionary::Unaccent.name()).then_some(SystemSchema::PgCatalog.oid());
        schemas
            .into_iter()
            .chain(of_extension)
            .find_map(|schema| self.search_object_in(class, schema, name))
    }

    /// Of the created objects of a database: of all, or of only one.
    pub fn search_definitions(&self, database: Oid, only: Option<Oid>) -> Vec<(Oid, Definition)> {
        let wanted =
            self.search_objects_of(database).filter(|own| only.is_none_or(|oid| oid == own.oid));
        wanted.filter_map(|own| Some((own.oid, self.search_definition(own)?))).collect()
    }

    /// Tables hold expressions that were bound with the definitions, so those are bound again.
    pub fn put_search_object(&mut self, object: SearchDescriptor) {
        self.search_objects.insert(object.oid, Arc::new(object));
        self.invalidate_routines();
    }

    pub fn remove_search_object(&mut self, oid: Oid) {
        self.search_objects.remove(&oid);
        self.invalidate_routines();
    }

    fn search_definition(&self, object: &SearchDescriptor) -> Option<Definition> {
        let lexizer = |oid: Oid| match self.search_objects.get(&oid).map(|own| &own.kind) {
            Some(SearchKind::Dictionary { template, options }) => template.lexizer(options).ok(),
            _ => Dictionary::from_oid(oid).ok().map(Dictionary::lexizer),
        };
        let mapping = |&(token, dictionary): &(i32, Oid)| {
            Some(Mapping {
                token: TokenKind::from_id(token)?,
                dictionary,
                lexizer: lexizer(dictionary)?,
            })
        };
        Some(match &object.kind {
            SearchKind::Configuration(all) => {
                Definition::Configuration(all.iter().map(mapping).collect::<Option<_>>()?)
            }
            SearchKind::Dictionary { .. } => Definition::Dictionary(lexizer(object.oid)?),
        })
    }
}
