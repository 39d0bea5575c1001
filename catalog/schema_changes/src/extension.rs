//! CREATE and ALTER EXTENSION.

use crate::{CatalogChange, NewType, NewTypeKind, NewView, TypeChange, grant, types, view};
use catalog::acl::{Acl, PUBLIC};
use catalog::builtin::{BOOTSTRAP_ROLE, class};
use catalog::extension::{Extension, ExtensionDescriptor};
use catalog::{CommentKey, ObjectKey, Oid, Privileges, Result, Securable, ViewDescriptor};
use sql_error::{SqlError, sqlstate};
use syntax::schema::SecurableKind;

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

/// One of [`Extension::views`]. Like a system view, it belongs to the bootstrap role, and every role may read it.
///
/// # Errors
/// 42P07 if the schema has a relation of its name.
pub fn create_member_view(change: &mut CatalogChange, new: NewView) -> Result<()> {
    let oid = view::create_view(change, new)?;
    change.put_view(ViewDescriptor { owner: BOOTSTRAP_ROLE, ..change.edit_view(oid)? });
    let mut acl = Acl::default_for(SecurableKind::Table, BOOTSTRAP_ROLE);
    acl.merge(&Acl::granted_by(BOOTSTRAP_ROLE, &[(PUBLIC, Privileges::SELECT)]));
    grant::set_acl(change, Securable::Relation(oid), Some(acl));
    Ok(())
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

/// An extension finds its domain and its views by schema and name, so only the extension may `verb` them.
///
/// # Errors
/// 2BP01.
pub fn refuse_member(change: &CatalogChange, object: Oid, verb: &str) -> Result<()> {
    let catalog = &change.catalog;
    let has_it = |own: &ExtensionDescriptor| {
        catalog.extension_domain(own) == Some(object) || own.views(catalog).contains(&object)
    };
    let Some(extension) = catalog.extensions_of(change.database).find(|own| has_it(own)) else {
        return Ok(());
    };
    let member = match (catalog.view(object), catalog.defined_type(object)) {
        (Some(view), _) => format!("view {}", view.name),
        (None, Some(ty)) => format!("type {}", ty.name),
        (None, None) => return Ok(()),
    };
    let message =
        format!("cannot {verb} {member} because extension {} requires it", extension.name);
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
    let (domain, views) = (change.catalog.extension_domain(own), own.views(&change.catalog));
    let moved = ExtensionDescriptor { schema, ..ExtensionDescriptor::clone(own) };
    change.expect_permanent_schema(schema, &moved.name)?;
    Extension::named(&moved.name).map_or(Ok(()), |own| expect_free_names(change, own, schema))?;
    change.put_extension(moved);
    for oid in views {
        let view = ViewDescriptor { schema, ..change.edit_view(oid)? };
        change.expect_free_name(schema, &view.name)?;
        types::expect_free_type_name(change, schema, &view.name)?;
        change.put_view(view);
    }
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
