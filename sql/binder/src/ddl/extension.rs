//! CREATE, ALTER and DROP EXTENSION.

use crate::planned::{ddl, planned, skip};
use crate::state::Binder;
use catalog::Oid;
use catalog::extension::Extension;
use plan::{DdlPlan, Plan, Planned, Tag, UtilityPlan};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{ExtensionStmt, Ident};

const CREATE: &str = "CREATE EXTENSION";

pub(super) fn extension_statement(
    binder: &mut Binder<'_>,
    stmt: &ExtensionStmt,
) -> Result<Planned> {
    match stmt {
        ExtensionStmt::Create { name, if_not_exists, schema, version, cascade } => {
            create_extension(
                binder,
                &name.name,
                [*if_not_exists, *cascade],
                schema.as_ref(),
                version.as_deref(),
            )
        }
        ExtensionStmt::SetSchema { name, schema } => {
            let (extension, schema) =
                (extension_oid(binder, name)?, binder.schema(&schema.name, schema.pos)?);
            if binder.context.catalog.extension(extension).is_none() {
                return Err(SqlError::unsupported(format!(
                    "moving the built-in extension \"{}\"",
                    name.name
                )));
            }
            Ok(ddl(DdlPlan::MoveExtension { extension, schema }, "ALTER EXTENSION"))
        }
        ExtensionStmt::Update { name, version } => {
            extension_oid(binder, name)?;
            // Each has one version, which comes with the server.
            let (name, own) =
                (&name.name, Extension::named(&name.name).map_or("", |own| own.version));
            if let Some(version) = version.as_ref().filter(|version| *version != own) {
                let message = format!(
                    "extension \"{name}\" has no update path from version \"{own}\" to version \"{version}\""
                );
                return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
            }
            Ok(skip(
                format!("version \"{own}\" of extension \"{name}\" is already installed"),
                "ALTER EXTENSION",
            ))
        }
        ExtensionStmt::Drop { names, if_exists, cascade } => {
            let (mut extensions, mut missing) = (Vec::new(), Vec::new());
            for name in names {
                if Extension::named(&name.name).is_some_and(|own| own.preinstalled.is_some()) {
                    return Err(SqlError::unsupported(format!(
                        "dropping the built-in extension \"{}\"",
                        name.name
                    )));
                }
                match extension_oid(binder, name) {
                    Ok(oid) => extensions.push(oid),
                    Err(error) if *if_exists => missing.push(error.message.clone()),
                    Err(error) => return Err(error),
                }
            }
            Ok(ddl(
                DdlPlan::DropExtensions { extensions, missing, cascade: *cascade },
                "DROP EXTENSION",
            ))
        }
    }
}

fn create_extension(
    binder: &mut Binder<'_>,
    name: &str,
    [if_not_exists, cascade]: [bool; 2],
    schema: Option<&Ident>,
    version: Option<&str>,
) -> Result<Planned> {
    let extension = Extension::named(name).ok_or_else(|| {
        SqlError::unsupported(format!("extension \"{name}\""))
            .with_hint("pg_available_extensions lists those that are built in.")
    })?;
    let (catalog, database) = (binder.context.catalog, binder.context.database);
    if extension.preinstalled.is_some() {
        if schema.is_some_and(|schema| schema.name != "pg_catalog") {
            binder
                .found
                .ignore("SCHEMA", &format!("{name} is in pg_catalog, which every search path has"));
        }
        return Ok(planned(Plan::Utility(UtilityPlan::CreateExtension), Tag(CREATE)));
    }
    if catalog.extension_named(database, name).is_some() {
        let message = format!("extension \"{name}\" already exists");
        return if if_not_exists {
            Ok(skip(format!("{message}, skipping"), CREATE))
        } else {
            Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message))
        };
    }
    if let Some(version) = version.filter(|version| *version != extension.version) {
        let message = format!(
            "extension \"{name}\" has no installation script nor update path for version \"{version}\""
        );
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    let is_missing = |name: &&str| !cascade && catalog.extension_named(database, name).is_none();
    if let Some(required) = extension.requires.filter(is_missing) {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("required extension \"{required}\" is not installed"),
        )
        .with_hint("Use CREATE EXTENSION ... CASCADE to install required extensions too."));
    }
    binder.found.note_since(extension.since);
    let schema = match schema {
        Some(schema) => binder.schema(&schema.name, schema.pos)?,
        None => catalog.creation_schema(database, &binder.search_path)?,
    };
    Ok(ddl(DdlPlan::CreateExtension { extension, schema }, CREATE))
}

/// # Errors
/// 42704 if the database does not have it.
pub(super) fn extension_oid(binder: &Binder<'_>, name: &Ident) -> Result<Oid> {
    let created = binder.context.catalog.extension_named(binder.context.database, &name.name);
    let oid = created.map(|own| own.oid).or_else(|| Extension::named(&name.name)?.preinstalled);
    oid.ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("extension \"{}\" does not exist", name.name),
        )
    })
}
