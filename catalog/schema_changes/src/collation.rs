//! CREATE, ALTER and DROP COLLATION, and the collations of columns and index keys.

use crate::dependency::Object;
use crate::{CatalogChange, DropBehavior, removal};
use catalog::collation::{CollationDescriptor, Locale};
use catalog::{Oid, Result};
use sql_error::{SqlError, sqlstate};

/// A statement about collations.
#[derive(Clone, Debug)]
pub enum CollationChange {
    Create {
        schema: Oid,
        name: String,
        locale: Locale,
        if_not_exists: bool,
    },
    Rename(Oid, String),
    SetSchema(Oid, Oid),
    Owner(Oid, Oid),
    RefreshVersion(Oid),
    /// `missing` has a message for each that IF EXISTS did not find.
    Drop {
        collations: Vec<Oid>,
        missing: Vec<String>,
        behavior: DropBehavior,
    },
}

/// # Errors
/// 42710 for a name that is taken, 2BP01 if other objects depend on what is dropped, 0A000 for a predefined one.
pub fn change_collation(change: &mut CatalogChange, action: &CollationChange) -> Result<()> {
    let edited = match action {
        CollationChange::Create { schema, name, locale, if_not_exists } => {
            if change.catalog.collation_in(*schema, name).is_some() {
                let message = format!("collation \"{name}\" already exists");
                if !if_not_exists {
                    return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
                }
                change.notices_push(
                    sqlstate::DUPLICATE_OBJECT,
                    format!("{message}, skipping"),
                    None,
                );
                return Ok(());
            }
            let (oid, database, owner) = (change.allocate_oid(), change.database, change.role);
            let (schema, name, locale) = (*schema, name.clone(), locale.clone());
            CollationDescriptor { oid, database, schema, name, owner, locale }
        }
        CollationChange::Rename(oid, name) => {
            let old = change.edit_collation(*oid)?;
            expect_free_collation(change, old.schema, name)?;
            CollationDescriptor { name: name.clone(), ..old }
        }
        CollationChange::SetSchema(oid, schema) => {
            let old = change.edit_collation(*oid)?;
            if old.schema != *schema {
                expect_free_collation(change, *schema, &old.name)?;
            }
            CollationDescriptor { schema: *schema, ..old }
        }
        CollationChange::Owner(oid, owner) => {
            CollationDescriptor { owner: *owner, ..change.edit_collation(*oid)? }
        }
        // A catalog with another version does not load.
        CollationChange::RefreshVersion(_) => {
            change.notice("version has not changed");
            return Ok(());
        }
        CollationChange::Drop { collations, missing, behavior } => {
            missing.iter().for_each(|message| change.notice(format!("{message}, skipping")));
            collations.iter().try_for_each(|oid| change.edit_collation(*oid).map(drop))?;
            let targets: Vec<_> = collations.iter().copied().map(Object::Collation).collect();
            return removal::drop_objects(change, &targets, *behavior);
        }
    };
    change.expect_permanent_schema(edited.schema, &edited.name)?;
    change.put_collation(edited);
    Ok(())
}

fn expect_free_collation(change: &CatalogChange, schema: Oid, name: &str) -> Result<()> {
    if change.catalog.collation_in(schema, name).is_none() {
        return Ok(());
    }
    let schema = change.catalog.schema_name(schema).unwrap_or_default();
    Err(SqlError::new(
        sqlstate::DUPLICATE_OBJECT,
        format!("collation \"{name}\" already exists in schema \"{schema}\""),
    ))
}
