//! Look-ups of collations and their collators.

use crate::descriptor::collation::{
    CollationDescriptor, DEFAULT_COLLATION, Locale, column_collation, predefined,
};
use crate::{Catalog, ColumnDescriptor, Oid, SystemSchema};
use datum::Collator;
use std::sync::Arc;

impl Catalog {
    pub fn collation(&self, oid: Oid) -> Option<&CollationDescriptor> {
        self.collations.get(&oid).map(Arc::as_ref).or_else(|| predefined::by_oid(oid))
    }

    /// Those of CREATE COLLATION.
    pub fn collations_of(&self, database: Oid) -> impl Iterator<Item = &CollationDescriptor> {
        self.collations.values().map(Arc::as_ref).filter(move |own| own.database == database)
    }

    /// The predefined ones too.
    pub fn all_collations(&self, database: Oid) -> impl Iterator<Item = &CollationDescriptor> {
        predefined::all().iter().chain(self.collations_of(database))
    }

    pub fn collation_in(&self, schema: Oid, name: &str) -> Option<&CollationDescriptor> {
        if schema == SystemSchema::PgCatalog.oid() {
            return predefined::by_name(name);
        }
        self.collations
            .values()
            .map(Arc::as_ref)
            .find(|own| own.schema == schema && own.name == name)
    }

    /// What a name without a schema means in a session.
    pub fn resolve_collation(
        &self,
        database: Oid,
        search_path: &[String],
        name: &str,
    ) -> Option<&CollationDescriptor> {
        let mut schemas = self.search_schemas(database, search_path).into_iter();
        schemas.find_map(|schema| self.collation_in(schema, name))
    }

    /// `None` for the default collation of a database that was created without a locale.
    pub fn locale(&self, database: Oid, collation: Oid) -> Option<&Locale> {
        match collation {
            DEFAULT_COLLATION => self.database(database)?.locale.as_ref(),
            other => Some(&self.collation(other)?.locale),
        }
    }

    /// `None` if the collation orders by bytes.
    pub fn collator(&self, database: Oid, collation: Oid) -> Option<&Collator> {
        self.locale(database, collation)?.collator.as_ref()
    }

    /// `None` if only equal bytes are equal in the collation. No database has another one as its default.
    pub fn nondeterministic_collator(&self, collation: Oid) -> Option<&Collator> {
        let collator = self.collations.get(&collation)?.locale.collator.as_ref();
        collator.filter(|own| !own.is_deterministic())
    }

    /// The same for the collation of a column.
    pub fn column_equality(&self, column: &ColumnDescriptor) -> Option<&Collator> {
        self.nondeterministic_collator(column_collation(&column.ty, column.collation)?)
    }

    /// In any database.
    pub fn has_nondeterministic_collation(&self) -> bool {
        self.collations.values().any(|own| !own.locale.is_deterministic())
    }

    /// What a field of a composite type or of a row type has declared.
    pub fn field_collation(&self, ty: Oid, at: usize) -> Option<Oid> {
        if let Some(table) = self.table(ty) {
            return table.columns.get(at)?.collation;
        }
        let of_view = self.view(ty).map(|view| view.columns.as_slice());
        of_view.or_else(|| Some(self.defined_type(ty)?.attributes()))?.get(at)?.collation
    }
}
