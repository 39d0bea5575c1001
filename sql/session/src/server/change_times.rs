//! When each object of the catalog last changed, as far as this node knows.
//!
//! A causal or eventual statement is planned on the newest known catalog, and takes its snapshot from replicas that may be
//! behind. The snapshot must not be older than the last change of any object that the plan depends on:
//!
//! ```text
//! time         100                      200
//! catalog      t holds 100 rows         fill t_new, drop t, rename t_new to t
//! snapshot                 150 ───────▶ 200 for a plan on t; still 150 for a plan on another table
//! ```
//!
//! One time for the whole catalog would be simpler, but any schema change would then stop the reads of a range without a leader.
//! A recorded time may be later than the change, never earlier.

use catalog::{Catalog, ObjectKey, Oid, Securable, TableDescriptor, difference};
use core_domain::Timestamp;
use core_domain::hash::HashMap;

#[derive(Default)]
pub(crate) struct ChangeTimes {
    /// Of the first catalog, for the objects that have not changed since.
    first: Timestamp,
    last: Timestamp,
    objects: HashMap<Oid, Timestamp>,
}

impl ChangeTimes {
    /// The last change of anything.
    pub fn last(&self) -> Timestamp {
        self.last
    }

    /// The last change of any of these objects.
    pub fn last_of(&self, objects: impl Iterator<Item = Oid>) -> Timestamp {
        objects.filter_map(|oid| self.objects.get(&oid).copied()).fold(self.first, Timestamp::max)
    }

    /// `new` has replaced `old` at `at`, or before.
    pub fn record(&mut self, old: Option<&Catalog>, new: &Catalog, at: Timestamp) {
        self.last = self.last.max(at);
        let Some(old) = old else {
            self.first = self.last;
            return;
        };
        let mut dropped = Vec::new();
        for key in difference::changed_objects(old, new) {
            self.objects.extend(affected(key, old, new).into_iter().map(|oid| (oid, self.last)));
            dropped.extend(dropped_object(key, new));
        }
        for oid in dropped {
            self.objects.remove(&oid);
        }
    }
}

/// The objects whose meaning for a statement changes with the object of `key`.
fn affected(key: ObjectKey, old: &Catalog, new: &Catalog) -> Vec<Oid> {
    let mut objects = Vec::new();
    match key {
        ObjectKey::Table(oid) | ObjectKey::View(oid) | ObjectKey::Sequence(oid) => {
            objects.push(oid);
            // A plan on the new catalog does not contain a partition that has left.
            let parent = |catalog: &Catalog| TableDescriptor::parent(catalog.table(oid)?);
            objects.extend(parent(old).filter(|own| parent(new) != Some(*own)));
            objects.extend(uncovered_relations(oid, old, new));
        }
        ObjectKey::Routine(oid) => {
            objects.push(oid);
            // A call may now resolve to another overload.
            if let Some(routine) = old.routine(oid) {
                let schemas = new.schemas_of(routine.database);
                let overloads = schemas.flat_map(|own| new.routines_named(own.oid, &routine.name));
                objects.extend(overloads.map(|own| own.oid));
            }
        }
        ObjectKey::Type(oid) => {
            objects.push(oid);
            if let Some(ty) = old.defined_type(oid) {
                let named =
                    |schema: &str| new.resolve_type(ty.database, &[], Some(schema), &ty.name);
                let namesakes = new.schemas_of(ty.database).filter_map(|own| named(&own.name));
                objects.extend(namesakes.filter_map(|own| own.defined_oid()));
            }
        }
        ObjectKey::Schema(oid) => {
            objects.push(oid);
            // Its objects may have hidden those of other schemas.
            let is_renamed = |name: &str| new.schema(oid).is_some_and(|own| own.name != name);
            objects.extend(
                old.schema(oid).filter(|own| is_renamed(&own.name)).map(|own| own.database),
            );
        }
        // Plans do not list these.
        ObjectKey::Collation(_) | ObjectKey::TextSearch(_) | ObjectKey::Extension(_) => {
            objects.extend(new.databases().map(|own| own.oid));
        }
        ObjectKey::Database(oid)
        | ObjectKey::Role(oid)
        | ObjectKey::Acl(
            Securable::Database(oid)
            | Securable::Schema(oid)
            | Securable::Relation(oid)
            | Securable::Column(oid, _)
            | Securable::Type(oid)
            | Securable::Routine(oid),
        ) => objects.push(oid),
        ObjectKey::Comment(_) | ObjectKey::Setting(_) | ObjectKey::DefaultAcl(_) => {}
    }
    objects
}

/// If the relation has given up its name: the relations of that name in other schemas, which a search path may now find.
fn uncovered_relations(oid: Oid, old: &Catalog, new: &Catalog) -> Vec<Oid> {
    let Some(relation) = old.relation_by_oid(oid) else { return Vec::new() };
    let (schema, name) = (relation.schema(), relation.name());
    let Some(schema) = old.schema(schema).filter(|_| new.relation(schema, name).is_none()) else {
        return Vec::new();
    };
    let namesakes = new.schemas_of(schema.database).filter_map(|own| new.relation(own.oid, name));
    namesakes.map(|own| own.oid()).collect()
}

fn dropped_object(key: ObjectKey, new: &Catalog) -> Option<Oid> {
    match key {
        ObjectKey::Table(oid) | ObjectKey::View(oid) | ObjectKey::Sequence(oid) => {
            new.relation_by_oid(oid).is_none().then_some(oid)
        }
        ObjectKey::Routine(oid) => new.routine(oid).is_none().then_some(oid),
        ObjectKey::Type(oid) => new.defined_type(oid).is_none().then_some(oid),
        ObjectKey::Schema(oid) => new.schema(oid).is_none().then_some(oid),
        ObjectKey::Database(oid) => new.database(oid).is_none().then_some(oid),
        ObjectKey::Role(oid) => new.role(oid).is_none().then_some(oid),
        ObjectKey::Collation(_)
        | ObjectKey::TextSearch(_)
        | ObjectKey::Extension(_)
        | ObjectKey::Acl(_)
        | ObjectKey::Comment(_)
        | ObjectKey::Setting(_)
        | ObjectKey::DefaultAcl(_) => None,
    }
}
