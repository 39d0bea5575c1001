//! Name resolution for code that runs as a role other than its caller's.
//!
//! The caller chooses the search path, and may create objects in some of its schemas. A guard keeps such objects from taking
//! over the unqualified names in the code. It is the last entry of the search path, so plans are cached apart for it.

use super::role_graph;
use crate::descriptor::routine::RoutineDescriptor;
use crate::temporary::is_temporary;
use crate::{Catalog, Oid};

/// Followed by the OID of a role. No schema can have such a name.
const ENTRY_PREFIX: &str = "pg_guard_";

#[derive(Clone, Copy)]
pub struct SearchGuard<'c> {
    catalog: &'c Catalog,
    database: Oid,
    role: Oid,
}

impl<'c> SearchGuard<'c> {
    pub fn new(role: Oid, database: Oid, catalog: &'c Catalog) -> Self {
        Self { catalog, database, role }
    }

    pub fn in_path(search_path: &[String], database: Oid, catalog: &'c Catalog) -> Option<Self> {
        let role = search_path.last()?.strip_prefix(ENTRY_PREFIX)?.parse().ok()?;
        Some(Self::new(role, database, catalog))
    }

    pub fn path_entry(self) -> String {
        format!("{ENTRY_PREFIX}{}", self.role)
    }

    /// Whether `other` has the privileges of the guarded role anyway.
    pub fn trusts(self, other: Oid) -> bool {
        let database_owner = || self.catalog.database(self.database).map(|own| own.owner);
        self.role == 0
            || other == self.role
            || self.catalog.role(other).is_some_and(|own| own.superuser)
            || role_graph::may_set_role(self.catalog, other, self.role, database_owner())
    }

    pub(crate) fn admits_relation(self, schema: Oid, name: &str) -> bool {
        self.admits_by_schema(schema, |schema| {
            self.catalog.relation(schema, name).map(|own| (own.oid(), own.owner()))
        })
    }

    /// `name` may also be that of an array of the type.
    pub(crate) fn admits_type(self, schema: Oid, name: &str) -> bool {
        let catalog = self.catalog;
        self.admits_by_schema(schema, |schema| {
            let element = || catalog.type_in(schema, name.strip_prefix('_')?);
            let oid = catalog.type_in(schema, name).or_else(element)?;
            let owner = catalog.defined_type(oid).map(|own| own.owner);
            Some((oid, owner.or_else(|| catalog.relation_by_oid(oid).map(|own| own.owner()))?))
        })
    }

    pub fn admits_routine(self, routine: &RoutineDescriptor) -> bool {
        let named = self.catalog.routine_names.get(&routine.name).into_iter().flatten();
        let named = named.filter_map(|oid| self.catalog.routine(*oid));
        let rivals = named.filter(|own| own.database == self.database);
        self.admits((routine.oid, routine.owner), rivals.map(|own| (own.oid, own.owner)))
    }

    /// `find` gives the OID and the owner of the object with the name in a schema.
    fn admits_by_schema(self, schema: Oid, find: impl Fn(Oid) -> Option<(Oid, Oid)>) -> bool {
        let rivals = self.catalog.schemas_of(self.database).filter_map(|own| find(own.oid));
        find(schema).is_none_or(|found| self.admits(found, rivals))
    }

    /// An object of a role that is not trusted counts only if it is permanent, and no other role has an object of that name
    /// in the database. Age cannot decide between the two, because an old object can be renamed.
    fn admits(
        self,
        (oid, owner): (Oid, Oid),
        mut rivals: impl Iterator<Item = (Oid, Oid)>,
    ) -> bool {
        self.trusts(owner)
            || !is_temporary(oid)
                && rivals.all(|(rival, other)| other == owner || is_temporary(rival))
    }
}
