//! CREATE, ALTER and DROP EXTENSION.

use super::view::new_view;
use crate::context::BindContext;
use crate::facts::BindFacts;
use crate::planned::{ddl, planned, skip};
use crate::state::Binder;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::extension::{Extension, ExtensionDescriptor};
use catalog::temporary::is_temporary;
use catalog::{Oid, Rights};
use datum::keywords::quote_identifier;
use expr::{EvalContext, ParamTypes, Resolver};
use plan::{DdlPlan, Plan, Planned, Tag, UtilityPlan};
use schema_changes::NewView;
use sql_error::{SqlError, sqlstate};
use std::sync::atomic::AtomicBool;
use syntax::Result;
use syntax::ast::{ExtensionStmt, Ident, Stmt};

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
    let views = member_views(binder, extension, schema)?;
    Ok(ddl(DdlPlan::CreateExtension { extension, schema, views }, CREATE))
}

/// Binds the views of `extension` as if it were installed in `schema`, with only `pg_catalog` in the search path.
fn member_views(binder: &Binder<'_>, extension: &Extension, schema: Oid) -> Result<Vec<NewView>> {
    // CREATE EXTENSION refuses the system's schemas and the temporary one.
    let stored = binder.context.catalog.schema(schema).filter(|_| !is_temporary(schema));
    let Some(stored) = stored.filter(|_| !extension.views.is_empty()) else {
        return Ok(Vec::new());
    };
    let (mut catalog, database) = (binder.context.catalog.clone(), binder.context.database);
    let (oid, name) = (catalog.next_oid(), extension.name.to_owned());
    let installed = ExtensionDescriptor { oid, database, schema, name, owner: BOOTSTRAP_ROLE };
    catalog.extensions.insert(oid, installed.into());
    let (rights, path) =
        (Rights::unrestricted(BOOTSTRAP_ROLE), ["pg_catalog", "pg_temp"].map(String::from));
    let context = BindContext {
        catalog: &catalog,
        search_path: &path,
        param_types: &[],
        rights: &rights,
        ..*binder.context
    };
    let schema = quote_identifier(&stored.name);
    // The views would call a user's function in place of the extension's.
    for function in extension.members() {
        if !catalog.resolve_routines(database, &[], Some(&stored.name), function).is_empty() {
            let message = format!("function {schema}.{function} already exists");
            return Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, message));
        }
    }
    let bind_view = |(name, query): &(&str, &str)| {
        let sql = format!("CREATE VIEW {schema}.{name} AS {}", query.replace("@schema@", &schema));
        let statement = syntax::parse_one(&sql, catalog::TABLE_OPTIONS)?;
        let Stmt::CreateView { name, columns, query, definition, .. } = &*statement.ast else {
            return Err(SqlError::internal("an extension's view is no CREATE VIEW"));
        };
        let params = ParamTypes::new(Vec::new());
        let facts = BindFacts { context: &context, is_stored_text: AtomicBool::default() };
        let eval = EvalContext::new(context.types, &facts);
        let binder = &mut Binder::new(&facts, &statement.text, Resolver::new(&eval, &params));
        new_view(binder, name, columns, query, definition)
    };
    extension.views.iter().map(bind_view).collect()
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
