//! CREATE EXTENSION and DROP EXTENSION, and which functions extensions make visible.

use super::alter::{ddl, skip};
use super::{Binder, planned};
use catalog::Oid;
use catalog::extension::Extension;
use plan::{DdlPlan, Plan, Planned, Tag, UtilityPlan};
use syntax::ast::{ExtensionStmt, Ident, ObjectName};
use syntax::{PlanError, Result};

const CREATE: &str = "CREATE EXTENSION";

impl Binder<'_> {
    pub(super) fn extension_statement(&mut self, stmt: &ExtensionStmt) -> Result<Planned> {
        match stmt {
            ExtensionStmt::Create { name, if_not_exists, schema, version, cascade } => self
                .create_extension(
                    &name.name,
                    [*if_not_exists, *cascade],
                    schema.as_ref(),
                    version.as_deref(),
                ),
            ExtensionStmt::Drop { names, if_exists, cascade } => {
                let (mut extensions, mut missing) = (Vec::new(), Vec::new());
                for name in names {
                    if Extension::named(&name.name).is_some_and(|own| own.preinstalled.is_some()) {
                        return Err(PlanError::unsupported(format!(
                            "dropping the built-in extension \"{}\"",
                            name.name
                        )));
                    }
                    match self.extension(name) {
                        Ok(oid) => extensions.push(oid),
                        Err(error) if *if_exists => missing.push(error.message),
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
        &mut self,
        name: &str,
        [if_not_exists, cascade]: [bool; 2],
        schema: Option<&Ident>,
        version: Option<&str>,
    ) -> Result<Planned> {
        let extension = Extension::named(name).ok_or_else(|| {
            PlanError::unsupported(format!("extension \"{name}\""))
                .hint("pg_available_extensions lists those that are built in.")
        })?;
        let (catalog, database) = (self.context.catalog, self.context.database);
        if extension.preinstalled.is_some() {
            if schema.is_some_and(|schema| schema.name != "pg_catalog") {
                self.ignore(
                    "SCHEMA",
                    &format!("{name} is in pg_catalog, which every search path has"),
                );
            }
            return Ok(planned(Plan::Utility(UtilityPlan::CreateExtension), Tag(CREATE)));
        }
        if catalog.extension_named(database, name).is_some() {
            let message = format!("extension \"{name}\" already exists");
            return if if_not_exists {
                Ok(skip(format!("{message}, skipping"), CREATE))
            } else {
                Err(PlanError::new("42710", message))
            };
        }
        if let Some(version) = version.filter(|version| *version != extension.version) {
            let message = format!(
                "extension \"{name}\" has no installation script nor update path for version \"{version}\""
            );
            return Err(PlanError::new("22023", message));
        }
        let is_missing =
            |name: &&str| !cascade && catalog.extension_named(database, name).is_none();
        if let Some(required) = extension.requires.filter(is_missing) {
            return Err(PlanError::new(
                "42704",
                format!("required extension \"{required}\" is not installed"),
            )
            .hint("Use CREATE EXTENSION ... CASCADE to install required extensions too."));
        }
        self.note_since(extension.since);
        let schema = match schema {
            Some(schema) => self.schema(&schema.name, schema.pos)?,
            None => catalog.creation_schema(database, &self.search_path)?,
        };
        Ok(ddl(DdlPlan::CreateExtension { extension, schema }, CREATE))
    }

    /// # Errors
    /// 42704 if the database does not have it.
    pub(super) fn extension(&self, name: &Ident) -> Result<Oid> {
        let created = self.context.catalog.extension_named(self.context.database, &name.name);
        let oid = created.map(|own| own.oid).or_else(|| Extension::named(&name.name)?.preinstalled);
        oid.ok_or_else(|| {
            PlanError::new("42704", format!("extension \"{}\" does not exist", name.name))
        })
    }

    /// Whether the name finds a function of an extension; `None` if `pg_catalog` is the place to look.
    pub(super) fn finds_extension_function(&self, name: &ObjectName) -> Option<bool> {
        Extension::with_function(name.name())?;
        let (catalog, database) = (self.context.catalog, self.context.database);
        let schema = catalog.extension_schema_of(database, name.name());
        match name.schema() {
            None | Some("pg_catalog") if Extension::is_also_built_in(name.name()) => None,
            None => Some(schema.is_some_and(|own| {
                catalog.search_schemas(database, &self.search_path).contains(&own)
            })),
            Some(given) => Some(schema.is_some() && schema == catalog.schema_oid(database, given)),
        }
    }
}
