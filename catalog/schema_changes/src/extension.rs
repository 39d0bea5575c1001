//! CREATE EXTENSION.

use super::CatalogChange;
use crate::extension::{Extension, ExtensionDescriptor};
use crate::persistence::ObjectKey;
use crate::virtual_tables::class;
use crate::{CommentKey, Oid, Result};
use std::sync::Arc;

impl CatalogChange {
    /// The caller has checked that the database does not have it. The extension that it requires is created too, if that is missing.
    ///
    /// # Errors
    /// 42710 if the schema has a type with the name of one of the extension's.
    pub fn create_extension(&mut self, extension: &Extension, schema: Oid) -> Result<()> {
        self.expect_permanent_schema(schema, extension.name)?;
        let missing = extension
            .requires
            .filter(|name| self.catalog.extension_named(self.database, name).is_none());
        if let Some(required) = missing.and_then(Extension::named) {
            self.notice(format!("installing required extension \"{}\"", required.name));
            self.create_extension(required, schema)?;
        }
        for name in extension.members().filter(|name| Extension::with_type(name).is_some()) {
            self.expect_free_type_name(schema, name)?;
        }
        let (oid, database, owner) = (self.allocate_oid(), self.database, self.role);
        let name = extension.name.to_owned();
        self.put_extension(ExtensionDescriptor { oid, database, schema, name, owner });
        let key = CommentKey { class: class::EXTENSION, object: oid, sub: 0 };
        self.set_comment(key, Some(extension.comment.to_owned()));
        Ok(())
    }

    pub(super) fn put_extension(&mut self, extension: ExtensionDescriptor) {
        self.touched.insert(ObjectKey::Extension(extension.oid));
        self.catalog.extensions.insert(extension.oid, Arc::new(extension));
    }

    pub(super) fn remove_extension(&mut self, oid: Oid) {
        self.catalog.extensions.remove(&oid);
        self.touched.insert(ObjectKey::Extension(oid));
        self.drop_comments(class::EXTENSION, oid, None);
    }
}
