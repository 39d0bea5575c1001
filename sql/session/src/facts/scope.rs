//! The catalog as one execution sees it, and the look-up of objects in it.

use super::built_ins;
use crate::session_core::identity::Authority;
use catalog::{Catalog, Oid, Privileges, Relation, Securable, deparse};
use datum::TypeContext;
use expr::session_facts::{ObjectKind, ObjectName, ObjectNames};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use system_tables::LANGUAGES;

/// A catalog version, with the database, role and search path under which an execution reads it.
#[derive(Clone)]
pub(crate) struct CatalogScope {
    pub catalog: Arc<Catalog>,
    pub database: u32,
    pub authority: Arc<Authority>,
}

pub(super) const PG_GLOBAL: Oid = 1664;

const TABLESPACES: [(Oid, &str); 2] = [(1663, "pg_default"), (PG_GLOBAL, "pg_global")];

impl CatalogScope {
    fn names(&self, text: &str) -> Option<(Option<String>, String)> {
        let mut parts = settings::identifiers(text, '.');
        let name = parts.pop()?;
        Some((parts.pop(), name))
    }

    /// How this session spells names of relations.
    pub(crate) fn spelling(&self) -> deparse::Names<'_> {
        deparse::Names {
            database: self.database,
            search_path: &self.authority.schemas,
            printer: Some(binder::print_definition),
            types: None,
        }
    }

    /// The same for definitions, whose constants are printed as `types` says.
    pub(crate) fn printing<'a>(&'a self, types: &'a TypeContext) -> deparse::Names<'a> {
        deparse::Names { types: Some(types), ..self.spelling() }
    }

    /// # Errors
    /// 42501 unless the statement's role has at least one of `wanted`.
    pub(crate) fn require(&self, wanted: Privileges, object: Securable) -> SqlResult<()> {
        self.authority.rights.require(wanted, object, &self.catalog)
    }

    /// The oid of an object, or of a column's table; `None` if it was given by an oid that none has.
    ///
    /// # Errors
    /// None has that name.
    pub(crate) fn find(&self, kind: ObjectKind, object: &ObjectName<'_>) -> SqlResult<Option<Oid>> {
        match *object {
            ObjectName::Oid(oid) => Ok(self.has_oid(kind, oid).then_some(oid)),
            ObjectName::Name(name) => self.oid_of(kind, name).map(Some),
            ObjectName::Column { table, table_oid, column, number } => {
                let table = table.map_or(ObjectName::Oid(table_oid), ObjectName::Name);
                let oid = self.find(ObjectKind::Table, &table)?;
                let Some(relation) = oid.and_then(|oid| self.catalog.relation_by_oid(oid)) else {
                    return Ok(None);
                };
                let is_system = match column {
                    Some(name) => catalog::SYSTEM_COLUMNS.contains(&name),
                    None => catalog::ColumnId(number.cast_unsigned()).is_of_system_column(),
                };
                match column {
                    _ if is_system && matches!(relation, catalog::Relation::Table(_)) => Ok(oid),
                    Some(name) if !has_column(&relation, |_, own| own == name) => {
                        let of = relation.name();
                        let message =
                            format!("column \"{name}\" of relation \"{of}\" does not exist");
                        Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message))
                    }
                    Some(_) => Ok(oid),
                    None => {
                        Ok(oid.filter(|_| has_column(&relation, |own, _| own as i16 == number)))
                    }
                }
            }
        }
    }

    fn has_oid(&self, kind: ObjectKind, oid: Oid) -> bool {
        match kind {
            ObjectKind::Schema => self.catalog.schema_name(oid).is_some(),
            ObjectKind::Database => self.catalog.database(oid).is_some(),
            ObjectKind::Function => {
                self.catalog.routine(oid).is_some() || built_ins::has_function(oid)
            }
            ObjectKind::Type => {
                catalog::builtin::types::by_oid(oid).is_some()
                    || self.catalog.column_type(oid).is_some()
            }
            ObjectKind::Language => LANGUAGES.iter().any(|(own, _)| *own == oid),
            ObjectKind::Tablespace => TABLESPACES.iter().any(|(own, _)| *own == oid),
            _ => self.catalog.relation_by_oid(oid).is_some(),
        }
    }

    fn oid_of(&self, kind: ObjectKind, name: &str) -> SqlResult<Oid> {
        let among =
            |all: &[(Oid, &str)]| all.iter().find(|(_, own)| *own == name).map(|(oid, _)| *oid);
        let (found, sqlstate, word) = match kind {
            ObjectKind::Schema => (
                self.catalog.schema_oid(self.database, name),
                sqlstate::INVALID_SCHEMA_NAME,
                "schema",
            ),
            ObjectKind::Database => (
                self.catalog.database_named(name).map(|found| found.oid),
                sqlstate::INVALID_CATALOG_NAME,
                "database",
            ),
            ObjectKind::Type => (self.type_oid(name)?, sqlstate::UNDEFINED_OBJECT, "type"),
            ObjectKind::Language => (among(&LANGUAGES), sqlstate::UNDEFINED_OBJECT, "language"),
            ObjectKind::Tablespace => {
                (among(&TABLESPACES), sqlstate::UNDEFINED_OBJECT, "tablespace")
            }
            _ => {
                self.authorize_lookup(name)?;
                (self.relation_oid(name), sqlstate::UNDEFINED_TABLE, "relation")
            }
        };
        found.ok_or_else(|| missing(sqlstate, word, name))
    }
}

impl ObjectNames for CatalogScope {
    fn current_schemas(&self, include_implicit: bool) -> Vec<String> {
        let (catalog, path) = (&self.catalog, &self.authority.schemas);
        let schemas = match include_implicit {
            true => catalog.search_schemas(self.database, path),
            false => {
                path.iter().filter_map(|name| catalog.schema_oid(self.database, name)).collect()
            }
        };
        schemas.into_iter().filter_map(|oid| catalog.schema_name(oid)).map(str::to_owned).collect()
    }

    fn temporary_schema(&self) -> u32 {
        self.catalog.schema(catalog::temporary::TEMPORARY_SCHEMA).map_or(0, |schema| schema.oid)
    }

    fn authorize_lookup(&self, name: &str) -> expr::Result<()> {
        let schema = self.names(name).and_then(|(schema, _)| self.namespace_oid(&schema?));
        let usable = |oid| self.require(Privileges::USAGE, Securable::Schema(oid));
        schema.map_or(Ok(()), usable)
    }

    fn relation_oid(&self, name: &str) -> Option<u32> {
        let (schema, name) = self.names(name)?;
        let found = self.catalog.resolve(
            self.database,
            &self.authority.schemas,
            schema.as_deref(),
            &name,
        )?;
        Some(found.oid())
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        self.spelling().relation(&self.catalog, oid)
    }

    fn namespace_oid(&self, name: &str) -> Option<u32> {
        let (_, name) = self.names(name)?;
        self.catalog.schema_oid(self.database, &name)
    }

    fn namespace_name(&self, oid: u32) -> Option<String> {
        self.catalog.schema_name(oid).map(str::to_owned)
    }

    fn role_oid(&self, name: &str) -> Option<u32> {
        let (_, name) = self.names(name)?;
        self.catalog.role_named(&name).map(|role| role.oid)
    }

    fn role_name(&self, oid: u32) -> Option<String> {
        self.catalog.role(oid).map(|role| role.name.clone())
    }

    fn type_oid(&self, name: &str) -> expr::Result<Option<u32>> {
        binder::type_named(self.authority.name_scope(self.database, &self.catalog), name)
    }

    fn hides_built_in(&self, name: &str, routine: u32, built_in: u32) -> expr::Result<bool> {
        let scope = self.authority.name_scope(self.database, &self.catalog);
        binder::hides_built_in(scope, name, routine, built_in)
    }

    fn type_name(&self, oid: u32) -> Option<String> {
        self.spelling().placed_type(&self.catalog, oid)
    }

    fn routines_named(&self, name: &str) -> Vec<(u32, Vec<u32>)> {
        self.spelling().overloads(&self.catalog, &settings::identifiers(name, '.'))
    }

    fn routine_name(&self, oid: u32, with_arguments: bool) -> Option<String> {
        self.spelling().regproc(&self.catalog, oid, with_arguments)
    }

    fn operator_name(&self, ty: &datum::SqlType, oid: u32) -> Option<String> {
        self.spelling().regoper(&self.catalog, ty, oid, expr::regoper::is_built_in)
    }

    fn search_object_oid(&self, ty: &datum::SqlType, name: &str) -> Option<u32> {
        let (class, parts) = (catalog::text_search::class_named_by(ty), syntax::identifiers(name)?);
        Some(
            self.catalog
                .resolve_search_object(class, self.database, &self.authority.schemas, &parts)?
                .oid,
        )
    }

    fn search_object_name(&self, ty: &datum::SqlType, oid: u32) -> Option<String> {
        self.spelling().regsearch(&self.catalog, ty, oid)
    }

    fn search_definitions(&self, only: Option<u32>) -> Vec<(u32, datum::search::Definition)> {
        self.catalog.search_definitions(self.database, only)
    }

    fn is_visible(&self, kind: ObjectKind, oid: u32) -> Option<bool> {
        match kind {
            ObjectKind::Table | ObjectKind::Sequence => {
                if self.catalog.defined_type(oid).is_some() {
                    return self.spelling().finds_type(&self.catalog, oid);
                }
                self.catalog.relation_by_oid(oid)?;
                Some(self.catalog.is_visible(self.database, &self.authority.schemas, oid))
            }
            ObjectKind::Type => self.spelling().finds_type(&self.catalog, oid),
            ObjectKind::Function | ObjectKind::Operator
                if let Some(routine) = self.catalog.routine(oid) =>
            {
                Some(self.catalog.is_routine_visible(&self.authority.schemas, routine))
            }
            // What is built in lies in pg_catalog, which is always searched.
            ObjectKind::Function => self.has_oid(kind, oid).then_some(true),
            ObjectKind::Collation => self.spelling().finds_collation(&self.catalog, oid),
            ObjectKind::TextSearch
                if let Some(is) = self.spelling().finds_search_object(&self.catalog, oid) =>
            {
                Some(is)
            }
            ObjectKind::Statistics => {
                let (_, object) = catalog::statistics::statistics_object(&self.catalog, oid)?;
                let path = &self.authority.schemas;
                let found = catalog::statistics::resolve_statistics(
                    &self.catalog,
                    self.database,
                    path,
                    &object.name,
                );
                Some(found.is_some_and(|(_, own)| own.oid == oid))
            }
            ObjectKind::Operator | ObjectKind::OperatorClass | ObjectKind::TextSearch => {
                (1..catalog::FIRST_NORMAL_OID).contains(&oid).then_some(true)
            }
            ObjectKind::Column
            | ObjectKind::AnyColumn
            | ObjectKind::Schema
            | ObjectKind::Database
            | ObjectKind::Language
            | ObjectKind::Tablespace
            | ObjectKind::Parameter
            | ObjectKind::Conversion => None,
        }
    }
}

/// Whether `is_it` holds for the number and name of a column.
fn has_column(relation: &Relation<'_>, is_it: impl Fn(usize, &str) -> bool) -> bool {
    match relation {
        Relation::Table(table) => table.columns.iter().any(|c| is_it(c.id.0.into(), &c.name)),
        Relation::View(view) => (1..).zip(&view.columns).any(|(n, c)| is_it(n, &c.name)),
        Relation::Virtual(table) => (1..).zip(&table.columns).any(|(n, c)| is_it(n, c.name)),
        Relation::Index(_, index) => (1..=index.columns.len()).any(|n| is_it(n, "")),
        Relation::Sequence(_) => {
            (1..).zip(["last_value", "log_cnt", "is_called"]).any(|(n, name)| is_it(n, name))
        }
    }
}

pub(super) fn missing(sqlstate: &str, word: &str, name: &str) -> SqlError {
    SqlError::new(sqlstate, format!("{word} \"{name}\" does not exist"))
}
