//! Look-ups of routines and casts.

use super::search_guard::SearchGuard;
use crate::descriptor::operator::ALL_CASTS;
use crate::descriptor::routine::RoutineDescriptor;
use crate::temporary::TEMPORARY_SCHEMA;
use crate::{Catalog, Oid};
use std::sync::Arc;

pub type Routines = imbl::OrdMap<Oid, Arc<RoutineDescriptor>>;

impl Catalog {
    pub fn routine(&self, oid: Oid) -> Option<&Arc<RoutineDescriptor>> {
        self.routines.get(&oid)
    }

    /// It is the same `Arc` for as long as no routine changes.
    pub fn all_routines(&self) -> &Arc<Routines> {
        &self.routines
    }

    /// Gives [`Self::all_routines`] a new identity, so that stored text which inlines a routine is bound again.
    pub fn invalidate_routines(&mut self) {
        self.routines = Arc::new((*self.routines).clone());
    }

    pub fn routines_of(&self, database: Oid) -> impl Iterator<Item = &Arc<RoutineDescriptor>> {
        self.routines.values().filter(move |routine| routine.database == database)
    }

    /// The overloads of a name in one schema.
    pub fn routines_named<'a>(
        &'a self,
        schema: Oid,
        name: &str,
    ) -> impl Iterator<Item = &'a Arc<RoutineDescriptor>> + use<'a> {
        let all = self.routine_names.get(name).into_iter().flatten();
        all.filter_map(|oid| self.routine(*oid)).filter(move |routine| routine.schema == schema)
    }

    /// The routines that `name` or `schema.name` may mean, in the order of the search path. A routine hides later ones
    /// with the same input types. Only a qualified name finds temporary routines.
    pub fn resolve_routines(
        &self,
        database: Oid,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Vec<&Arc<RoutineDescriptor>> {
        let mut found: Vec<&Arc<RoutineDescriptor>> = Vec::new();
        if !self.routine_names.contains_key(name) {
            return found;
        }
        let mut schemas = match schema {
            Some(schema) => self.schema_oid(database, schema).into_iter().collect(),
            None => self.search_schemas(database, search_path),
        };
        schemas.retain(|oid| schema.is_some() || *oid != TEMPORARY_SCHEMA);
        let guard = SearchGuard::in_path(search_path, database, self);
        let guard = guard.filter(|_| schema.is_none());
        let named = schemas.into_iter().flat_map(|schema| self.routines_named(schema, name));
        // The casts of all databases are in pg_catalog.
        let named = named.filter(|own| own.cast().is_none() || own.database == database);
        for routine in named.filter(|routine| guard.is_none_or(|own| own.admits_routine(routine))) {
            let inputs = routine.input_oids();
            if !found.iter().any(|earlier| earlier.input_oids() == inputs) {
                found.push(routine);
            }
        }
        found
    }

    /// pg_function_is_visible.
    pub fn is_routine_visible(&self, search_path: &[String], routine: &RoutineDescriptor) -> bool {
        let found = self.resolve_routines(routine.database, search_path, None, &routine.name);
        found.iter().any(|own| own.oid == routine.oid)
    }

    pub fn put_routine(&mut self, routine: impl Into<Arc<RoutineDescriptor>>) {
        let routine = routine.into();
        self.remove_routine(routine.oid);
        self.routine_names.entry(routine.name.clone()).or_default().insert(routine.oid);
        if routine.cast().is_some() {
            self.routine_names.entry(ALL_CASTS.to_owned()).or_default().insert(routine.oid);
        }
        self.references.update(routine.oid, None, Some(&*routine));
        Arc::make_mut(&mut self.routines).insert(routine.oid, routine);
    }

    pub fn remove_routine(&mut self, oid: Oid) {
        let Some(routine) = Arc::make_mut(&mut self.routines).remove(&oid) else { return };
        self.references.update(oid, Some(&*routine), None);
        let names = &mut self.routine_names;
        for name in std::iter::once(routine.name.as_str()).chain(routine.cast().map(|_| ALL_CASTS))
        {
            if names.get_mut(name).is_some_and(|oids| oids.remove(&oid) && oids.is_empty()) {
                names.remove(name);
            }
        }
    }

    pub fn casts_of(&self, database: Oid) -> impl Iterator<Item = &Arc<RoutineDescriptor>> {
        let all = self.routine_names.get(ALL_CASTS).into_iter().flatten();
        all.filter_map(|oid| self.routine(*oid)).filter(move |own| own.database == database)
    }

    /// The cast that a user has defined between two types.
    pub fn cast_between(
        &self,
        database: Oid,
        source: Oid,
        target: Oid,
    ) -> Option<&Arc<RoutineDescriptor>> {
        self.casts_of(database).find(|own| {
            own.returns.oid() == target && own.inputs().all(|from| from.ty.oid() == source)
        })
    }
}
