//! CREATE and ALTER EXTENSION.

use crate::{CatalogChange, types};
use catalog::builtin::class;
use catalog::extension::{Extension, ExtensionDescriptor};
use catalog::{CommentKey, ObjectKey, Oid, Result};

/// The caller has checked that the database does not have it. The extension that it requires is created too, if that is missing.
///
/// # Errors
/// 42710 if the schema has a type with the name of one of the extension's.
pub fn create_extension(
    change: &mut CatalogChange,
    extension: &Extension,
    schema: Oid,
) -> Result<()> {
    change.expect_permanent_schema(schema, extension.name)?;
    let missing = extension
        .requires
        .filter(|name| change.catalog.extension_named(change.database, name).is_none());
    if let Some(required) = missing.and_then(Extension::named) {
        change.notice(format!("installing required extension \"{}\"", required.name));
        create_extension(change, required, schema)?;
    }
    expect_free_names(change, extension, schema)?;
    let (oid, database, owner) = (change.allocate_oid(), change.database, change.role);
    let name = extension.name.to_owned();
    change.put_extension(ExtensionDescriptor { oid, database, schema, name, owner });
    let key = CommentKey { class: class::EXTENSION, object: oid, sub: 0 };
    change.set_comment(key, Some(extension.comment.to_owned()));
    Ok(())
}

/// SET SCHEMA.
///
/// # Errors
/// As [`create_extension`].
pub fn move_extension(change: &mut CatalogChange, oid: Oid, schema: Oid) -> Result<()> {
    let Some(own) = change.catalog.extension(oid).filter(|own| own.schema != schema) else {
        return Ok(());
    };
    let moved = ExtensionDescriptor { schema, ..ExtensionDescriptor::clone(own) };
    change.expect_permanent_schema(schema, &moved.name)?;
    Extension::named(&moved.name).map_or(Ok(()), |own| expect_free_names(change, own, schema))?;
    change.put_extension(moved);
    Ok(())
}

fn expect_free_names(change: &CatalogChange, extension: &Extension, schema: Oid) -> Result<()> {
    let mut names = extension.members().filter(|name| Extension::with_type(name).is_some());
    names.try_for_each(|name| types::expect_free_type_name(change, schema, name))
}

pub(crate) fn remove_extension(change: &mut CatalogChange, oid: Oid) {
    change.catalog.extensions.remove(&oid);
    change.touched.insert(ObjectKey::Extension(oid));
    change.drop_comments(class::EXTENSION, oid, None);
}
