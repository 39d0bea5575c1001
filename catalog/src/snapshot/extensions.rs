//! The extensions that a database has installed.

use crate::descriptor::extension::{Extension, ExtensionDescriptor};
use crate::descriptor::index_method::OperatorClass;
use crate::{Catalog, Oid, SystemSchema};
use std::sync::Arc;

impl Catalog {
    pub fn extension(&self, oid: Oid) -> Option<&Arc<ExtensionDescriptor>> {
        self.extensions.get(&oid)
    }

    pub fn extensions_of(&self, database: Oid) -> impl Iterator<Item = &Arc<ExtensionDescriptor>> {
        self.extensions.values().filter(move |extension| extension.database == database)
    }

    pub fn extension_named(&self, database: Oid, name: &str) -> Option<&Arc<ExtensionDescriptor>> {
        self.extensions_of(database).find(|extension| extension.name == name)
    }

    /// The OID of its [`Extension::oid_domain`].
    pub fn extension_domain(&self, extension: &ExtensionDescriptor) -> Option<Oid> {
        self.type_in(extension.schema, Extension::named(&extension.name)?.oid_domain?)
    }

    /// The schema in which an extension of this database provides the function.
    pub fn extension_schema_of(&self, database: Oid, function: &str) -> Option<Oid> {
        Some(self.extension_named(database, Extension::with_function(function)?.name)?.schema)
    }
}

impl ExtensionDescriptor {
    /// The OIDs of its [`Extension::views`].
    pub fn views(&self, catalog: &Catalog) -> Vec<Oid> {
        let views = Extension::named(&self.name).map_or(&[][..], |own| own.views).iter();
        views.filter_map(|(name, _)| Some(catalog.relation(self.schema, name)?.oid())).collect()
    }
}

/// `None` if the class belongs to an extension that the database lacks.
pub fn class_schema(class: &OperatorClass, catalog: &Catalog, database: Oid) -> Option<Oid> {
    match class.extension {
        Some(name) => Some(catalog.extension_named(database, name)?.schema),
        None => Some(SystemSchema::PgCatalog.oid()),
    }
}
