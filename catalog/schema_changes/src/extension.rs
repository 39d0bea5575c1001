//! CREATE and ALTER EXTENSION.

use crate::{CatalogChange, NewType, NewTypeKind, TypeChange, types};
use catalog::builtin::{BOOTSTRAP_ROLE, class};
use catalog::extension::{Extension, ExtensionDescriptor};
use catalog::{CommentKey, ObjectKey, Oid, Result};
use sql_error::{SqlError, sqlstate};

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
    extension.oid_domain.map_or(Ok(()), |name| create_domain(change, schema, name))
}

fn create_domain(change: &mut CatalogChange, schema: Oid, name: &str) -> Result<()> {
    let kind = NewTypeKind::Domain {
        base: datum::SqlType::Oid.into(),
        not_null: false,
        not_null_name: None,
        default: None,
        checks: Vec::new(),
        collation: None,
    };
    let oid = types::create_type(change, NewType { schema, name: name.to_owned(), kind })?;
    types::alter_type(change, oid, &TypeChange::Owner(BOOTSTRAP_ROLE))
}

/// An extension finds its domain by schema and name, so only the extension may `verb` it.
///
/// # Errors
/// 2BP01.
pub fn refuse_member(change: &CatalogChange, ty: Oid, verb: &str) -> Result<()> {
    let catalog = &change.catalog;
    let mut all = catalog.extensions_of(change.database);
    let extension = all.find(|own| catalog.extension_domain(own) == Some(ty));
    let Some((extension, ty)) = extension.zip(catalog.defined_type(ty)) else { return Ok(()) };
    let message =
        format!("cannot {verb} type {} because extension {} requires it", ty.name, extension.name);
    Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message))
}

/// SET SCHEMA.
///
/// # Errors
/// As [`create_extension`].
pub fn move_extension(change: &mut CatalogChange, oid: Oid, schema: Oid) -> Result<()> {
    let Some(own) = change.catalog.extension(oid).filter(|own| own.schema != schema) else {
        return Ok(());
    };
    let domain = change.catalog.extension_domain(own);
    let moved = ExtensionDescriptor { schema, ..ExtensionDescriptor::clone(own) };
    change.expect_permanent_schema(schema, &moved.name)?;
    Extension::named(&moved.name).map_or(Ok(()), |own| expect_free_names(change, own, schema))?;
    change.put_extension(moved);
    domain.map_or(Ok(()), |oid| types::alter_type(change, oid, &TypeChange::SetSchema(schema)))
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
