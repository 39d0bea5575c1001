//! pg_extension, and the views and functions pg_available_extensions and pg_available_extension_versions.

use crate::row::{Row, Rows};
use crate::{FunctionInfo, VirtualContext};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::extension::{EXTENSIONS, Extension};
use catalog::{Catalog, Oid, SystemSchema, VirtualTable};
use datum::{Datum, SqlType};

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_extension" => pg_extension,
        "pg_available_extensions" => pg_available_extensions,
        "pg_available_extension_versions" => pg_available_extension_versions,
        _ => return None,
    })
}

/// Its OID, schema and owner in the session's database.
fn installed(
    extension: &Extension,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Option<[Oid; 3]> {
    if let Some(oid) = extension.preinstalled {
        return Some([oid, SystemSchema::PgCatalog.oid(), BOOTSTRAP_ROLE]);
    }
    let own = catalog.extension_named(context.database, extension.name)?;
    Some([own.oid, own.schema, own.owner])
}

/// The built-in functions that the session's database has, each with its schema.
pub(crate) fn listed_functions<'a>(
    catalog: &'a Catalog,
    context: &'a VirtualContext,
) -> impl Iterator<Item = (&'a FunctionInfo, Oid)> {
    context.functions.iter().filter_map(|function| match function.extension {
        None => Some((function, SystemSchema::PgCatalog.oid())),
        Some(name) => {
            let [_, schema, _] = installed(Extension::named(name)?, catalog, context)?;
            Some((function, schema))
        }
    })
}

fn pg_extension(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |extension: &Extension| {
        let [oid, schema, owner] = installed(extension, catalog, context)?;
        let row =
            Row::new(table).put("oid", oid).put("extname", extension.name).put("extowner", owner);
        let row = row.put("extnamespace", schema).put("extrelocatable", false);
        Some(row.put("extversion", extension.version).done())
    };
    EXTENSIONS.iter().filter_map(row).collect()
}

fn pg_available_extensions(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |extension: &Extension| {
        Row::new(table)
            .put("name", extension.name)
            .put("default_version", extension.version)
            .put_if_present(
                "installed_version",
                installed(extension, catalog, context).map(|_| extension.version),
            )
            .put("comment", extension.comment)
            .done()
    };
    EXTENSIONS.iter().map(row).collect()
}

fn pg_available_extension_versions(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |extension: &Extension| {
        Row::new(table)
            .put("name", extension.name)
            .put("version", extension.version)
            .put_if_present("installed", installed(extension, catalog, context).is_some())
            .all(&["superuser", "trusted"], true)
            .put("relocatable", false)
            .put("schema", extension.preinstalled.map(|_| SystemSchema::PgCatalog.name()))
            .put(
                "requires",
                extension.requires.map(|name| Datum::array(SqlType::Name, vec![name.into()])),
            )
            .put("comment", extension.comment)
            .done()
    };
    EXTENSIONS.iter().map(row).collect()
}
