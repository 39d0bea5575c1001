//! Databases and schemas.

use crate::{CatalogChange, grant, sequence};
use catalog::builtin::roles::DATABASE_OWNER;
use catalog::{
    DatabaseDescriptor, ObjectKey, Oid, Result, SchemaDescriptor, Securable, SystemSchema, sql_text,
};
use sql_error::SqlError;

/// CREATE DATABASE: empty but for schema `public`, whatever the template was called.
pub fn create_database(change: &mut CatalogChange, name: &str, owner: Oid) -> Result<Oid> {
    expect_free_database(change, name)?;
    let oid = change.allocate_oid();
    let schema = change.allocate_oid();
    change.put_database(DatabaseDescriptor {
        oid,
        name: name.to_owned(),
        owner,
        group: oid,
        is_template: false,
        allow_connections: true,
        connection_limit: -1,
        locale: None,
        publications: Vec::new(),
        event_triggers: Vec::new(),
        change_log: None,
        large_objects: catalog::database::LargeObjects::default(),
        results: match change.has_older_nodes {
            true => catalog::FunctionResults::Released,
            false => catalog::FunctionResults::Corrected,
        },
    });
    change.put_schema(SchemaDescriptor {
        oid: schema,
        database: oid,
        name: "public".to_owned(),
        owner: DATABASE_OWNER,
    });
    change.update.new_groups.push(oid);
    Ok(oid)
}

pub fn rename_database(change: &mut CatalogChange, oid: Oid, to: &str) -> Result<()> {
    expect_free_database(change, to)?;
    if oid == change.database {
        return Err(SqlError::new("0A000", "current database cannot be renamed"));
    }
    alter_database(change, oid, |database| database.name = to.to_owned())
}

pub fn set_database_owner(change: &mut CatalogChange, oid: Oid, owner: Oid) -> Result<()> {
    grant::transfer_acls(change, Securable::Database(oid), owner);
    alter_database(change, oid, |database| database.owner = owner)
}

/// Any other change of a database's own properties.
pub fn alter_database(
    change: &mut CatalogChange,
    oid: Oid,
    alter: impl FnOnce(&mut DatabaseDescriptor),
) -> Result<()> {
    let database = change.catalog.database(oid);
    let database = database.ok_or_else(|| SqlError::no_database(&oid.to_string()))?;
    let mut database = DatabaseDescriptor::clone(database);
    alter(&mut database);
    change.put_database(database);
    Ok(())
}

/// CREATE SCHEMA in the session's database.
pub fn create_schema(change: &mut CatalogChange, name: &str, owner: Oid) -> Result<Oid> {
    expect_free_schema(change, name)?;
    let oid = change.allocate_oid();
    let (database, name) = (change.database, name.to_owned());
    change.put_schema(SchemaDescriptor { oid, database, name, owner });
    grant::apply_default_acl(change, Securable::Schema(oid), 0);
    Ok(oid)
}

pub fn rename_schema(change: &mut CatalogChange, oid: Oid, to: &str) -> Result<()> {
    let schema = change.catalog.schema(oid);
    let schema = schema.ok_or_else(|| SqlError::no_schema(&oid.to_string()))?;
    let mut schema = SchemaDescriptor::clone(schema);
    expect_free_schema(change, to)?;
    let sequences = change.catalog.sequences().filter(|s| s.schema == oid);
    let sequences: Vec<Oid> = sequences.map(|s| s.oid).collect();
    let old: Vec<String> =
        sequences.iter().map(|s| sql_text::quoted_qualified(&change.catalog, *s)).collect();
    schema.name = to.to_owned();
    change.put_schema(schema);
    for (sequence, old) in sequences.into_iter().zip(old) {
        sequence::respell_sequence(change, sequence, &old);
    }
    Ok(())
}

pub fn set_schema_owner(change: &mut CatalogChange, oid: Oid, owner: Oid) -> Result<()> {
    let schema = change.catalog.schema(oid);
    let schema = schema.ok_or_else(|| SqlError::no_schema(&oid.to_string()))?;
    let mut schema = SchemaDescriptor::clone(schema);
    grant::transfer_acls(change, Securable::Schema(oid), owner);
    schema.owner = owner;
    change.put_schema(schema);
    Ok(())
}

/// Call it before an option or a setting of this name is stored for a table or a database.
///
/// # Errors
/// 55000 if it is a part of placement rules that older nodes would ignore.
pub fn check_rule_version(change: &CatalogChange, name: &str) -> Result<()> {
    match name == catalog::placement::NONVOTER_LOCALITIES {
        true => change.require_upgraded("replicas that do not vote"),
        false => Ok(()),
    }
}

/// ALTER DATABASE/ROLE ... SET name = value; `None` resets. Zero stands for "any".
pub fn set_setting(
    change: &mut CatalogChange,
    database: Oid,
    role: Oid,
    name: &str,
    value: Option<String>,
) {
    let scope = (database, role);
    let settings = &mut change.catalog.settings;
    let list = settings.entry(scope).or_default();
    list.retain(|(existing, _)| existing != name);
    list.extend(value.map(|value| (name.to_owned(), value)));
    if list.is_empty() {
        settings.remove(&scope);
    }
    change.touched.insert(ObjectKey::Setting(scope));
}

/// ALTER DATABASE/ROLE ... RESET ALL.
pub fn reset_settings(change: &mut CatalogChange, database: Oid, role: Oid) {
    change.catalog.settings.remove(&(database, role));
    change.touched.insert(ObjectKey::Setting((database, role)));
}

pub(crate) fn expect_free_database(change: &CatalogChange, name: &str) -> Result<()> {
    match change.catalog.database_named(name) {
        Some(_) => {
            let what = format!("database \"{name}\" already exists");
            Err(SqlError::new("42P04", what))
        }
        None => Ok(()),
    }
}

fn expect_free_schema(change: &CatalogChange, name: &str) -> Result<()> {
    if change.catalog.schema_oid(change.database, name).is_some() {
        let what = format!("schema \"{name}\" already exists");
        return Err(SqlError::new("42P06", what));
    }
    if name.starts_with("pg_") && SystemSchema::named(name).is_none() {
        let what = format!("unacceptable schema name \"{name}\"");
        let detail = "The prefix \"pg_\" is reserved for system schemas.";
        return Err(SqlError::new("42939", what).with_detail(detail));
    }
    Ok(())
}
