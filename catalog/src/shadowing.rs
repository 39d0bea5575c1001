//! When a user's object may take the place of a built-in one.
//!
//! Names resolve as in PostgreSQL, where `pg_catalog` comes first. But each release adds built-ins, and a program may already have
//! its own `uuidv7()`, or a table `path`. Such an object *shadows* the built-in: the name has meant the object, and would now mean
//! the built-in. A statement must not change its meaning silently, and must not run the code of a role that merely took a name:
//!
//! | The object's owner | The path lists `pg_catalog` before its schema | The name means |
//! |---|---|---|
//! | The current role, a superuser, or a role with [`TRUSTED_OWNER`] | No | The object |
//! | The same | Yes | Error 42725 |
//! | Any other role | | Error 42725 |
//!
//! The last row also holds for the names of PostgreSQL's built-ins that are absent here. Tools use them without a schema.
//!
//! [`NameScope`] alone decides this. Stored definitions do not ask it, because they name their objects exactly.

use crate::builtin::virtual_tables;
use crate::deparse::{Names, qualified};
use crate::descriptor::database::TRUSTED_OWNER;
use crate::descriptor::routine::RoutineDescriptor;
use crate::descriptor::table_options;
use crate::{Catalog, Oid, Result, Rights, SystemSchema};
use datum::ColumnType;
use datum::keywords::quote_identifier;
use sql_error::absent::{self, Kind};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

/// The role that looks names up, and where.
#[derive(Clone, Copy)]
pub struct NameScope<'a> {
    pub catalog: &'a Catalog,
    pub database: Oid,
    /// Empty for a qualified name.
    pub search_path: &'a [String],
    pub rights: &'a Rights,
}

impl NameScope<'_> {
    /// The scope of a name that is qualified by `schema`, if there is one.
    #[must_use]
    pub fn within(self, schema: Option<&str>) -> Self {
        if schema.is_some() { Self { search_path: &[], ..self } } else { self }
    }

    /// [`Catalog::resolve_type`], unless a user's type shadows the built-in one.
    ///
    /// # Errors
    /// 42725 if one does and may not.
    pub fn resolve_type(self, schema: Option<&str>, name: &str) -> Result<Option<ColumnType>> {
        let Self { catalog, database, search_path, .. } = self;
        if schema.is_none()
            && let Some(own) = catalog.shadowing_type(database, search_path, name)
            && let Some(place) = own.defined_oid().and_then(|oid| catalog.type_place(database, oid))
        {
            let object = format!("type {}", qualified(catalog, place.schema, place.name));
            self.admit(&object, place.schema, place.owner, &format!("pg_catalog.{name}"))?;
            return Ok(Some(own));
        }
        let found = catalog.resolve_type(database, search_path, schema, name);
        if schema.is_none()
            && let Some(oid) = found.as_ref().and_then(ColumnType::defined_oid)
            && is_absent_type(name)
            && let Some(place) = catalog.type_place(database, oid)
            && self.precedes(SystemSchema::PgCatalog.oid(), place.schema)
            && !self.trusts(place.owner)
        {
            let object = format!("type {}", qualified(catalog, place.schema, place.name));
            self.admit(&object, place.schema, place.owner, &format!("pg_catalog.{name}"))?;
        }
        Ok(found)
    }

    /// Checks a routine that a name has found where PostgreSQL may have found one of its own.
    ///
    /// # Errors
    /// 42725.
    pub fn admit_stand_in(self, routine: &RoutineDescriptor, arguments: usize) -> Result<()> {
        if absent::contains(Kind::Function, &format!("{}/{arguments}", routine.name))
            && self.precedes(SystemSchema::PgCatalog.oid(), routine.schema)
            && !self.trusts(routine.owner)
        {
            self.admit_routine(routine, &format!("{}(...) of PostgreSQL", routine.name))?;
        }
        Ok(())
    }

    /// The same for a table or a view.
    ///
    /// # Errors
    /// 42725.
    pub fn admit_relation(self, oid: Oid, name: &str) -> Result<()> {
        if is_absent_relation(name)
            && let Some(place) = self.catalog.type_place(self.database, oid)
            && self.precedes(SystemSchema::PgCatalog.oid(), place.schema)
            && !self.trusts(place.owner)
        {
            let object = format!("relation {}", qualified(self.catalog, place.schema, name));
            self.admit(&object, place.schema, place.owner, &format!("{name} of PostgreSQL"))?;
        }
        Ok(())
    }

    /// Lets a function or an operator shadow the built-in one with the signature `built_in`.
    ///
    /// # Errors
    /// 42725.
    pub fn admit_routine(self, routine: &RoutineDescriptor, built_in: &str) -> Result<()> {
        let object = routine.description(self.catalog, Names::qualifying(self.database));
        self.admit(&object, routine.schema, routine.owner, built_in)
    }

    /// How many of `routines`, which are in the order of the search path, come before `schema`.
    pub fn count_before(self, routines: &[&Arc<RoutineDescriptor>], schema: Oid) -> usize {
        routines.iter().take_while(|own| self.precedes(own.schema, schema)).count()
    }

    /// Whether the search path has both schemas, in this order.
    pub fn precedes(self, first: Oid, second: Oid) -> bool {
        let schemas = self.catalog.search_schemas(self.database, self.search_path);
        let position = |schema: Oid| schemas.iter().position(|own| *own == schema);
        position(first).zip(position(second)).is_some_and(|(first, second)| first < second)
    }

    fn admit(self, object: &str, schema: Oid, owner: Oid, built_in: &str) -> Result<()> {
        let ambiguous = |detail: &str, remedy: &str| {
            let message = format!("the name may mean {object} or the built-in {built_in}");
            let hint = format!(
                "Write the schema before the name if the two have different schemas, rename {object}, or {remedy}."
            );
            Err(SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, message)
                .with_detail(detail)
                .with_hint(hint))
        };
        let pg_catalog = SystemSchema::PgCatalog;
        if self.search_path.iter().any(|name| name == pg_catalog.name())
            && self.precedes(pg_catalog.oid(), schema)
        {
            return ambiguous("The search path lists pg_catalog first.", "change the search path");
        }
        if self.trusts(owner) {
            return Ok(());
        }
        let owner = self.catalog.role_name(owner);
        let owner = quote_identifier(&owner);
        ambiguous(
            &format!(
                "The first belongs to role {owner}, whose code would run with your privileges."
            ),
            &format!("have a superuser run ALTER ROLE {owner} SET {TRUSTED_OWNER} = on"),
        )
    }

    /// Whether `owner` is the current role, a superuser, or marked with [`TRUSTED_OWNER`].
    pub fn trusts(self, owner: Oid) -> bool {
        let Self { catalog, database, rights, .. } = self;
        // While privileges are open, each role can do what any other can.
        let is_open = !rights.is_enforced() && !rights.is_for_stored_text();
        let mark = |database: Oid| {
            let settings = catalog.settings.get(&(database, owner))?;
            settings.iter().find(|(name, _)| name == TRUSTED_OWNER).map(|(_, value)| value == "on")
        };
        is_open
            || owner == rights.role()
            || catalog.role(owner).is_some_and(|role| role.superuser)
            || mark(database).or_else(|| mark(0)) == Some(true)
    }
}

fn is_absent_relation(name: &str) -> bool {
    name.starts_with("pg_") && absent::contains(Kind::Relation, &format!("pg_catalog.{name}"))
}

/// The row types of system tables are absent too.
fn is_absent_type(name: &str) -> bool {
    let element = name.strip_prefix('_').unwrap_or(name);
    element != "xid8" && absent::contains(Kind::Type, element)
        || is_absent_relation(element)
        || virtual_tables::lookup("pg_catalog", element).is_some()
}

/// The stored form of a value for [`TRUSTED_OWNER`].
///
/// # Errors
/// 22023.
pub fn trust_mark(value: &str) -> Result<String> {
    let message = format!("parameter \"{TRUSTED_OWNER}\" requires a Boolean value");
    let is_on = table_options::boolean(value)
        .ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message))?;
    Ok(if is_on { "on" } else { "off" }.to_owned())
}
