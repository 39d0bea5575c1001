//! The key locks of a schema change, derived from the records that it changes. No value is ever stored at these keys.
//!
//! | Key under `/system/schema_lock/` | Exclusive                                        | Shared                    |
//! |----------------------------------|--------------------------------------------------|---------------------------|
//! | `acl/<oid>`                      | GRANT, REVOKE; a new owner; DROP                 |                           |
//! | `change/<record>`                | any change of the record                         | a new foreign key to it   |
//! | `name/<kind>/<scope>/<name>`     | an object takes the name                         | a call in stored text     |
//! | `role/<oid>/password`            | a new password                                   |                           |
//! | `role/<oid>/in/<role>`           | this membership changes                          | a grant depends on it     |
//! | `role/<oid>/joins`               | it joins a role                                  | a role joins below it     |
//! | `use/<oid>`                      | DROP, or a change that a reference could notice  | a new reference           |
//! | `use/catalog`                    | RESTORE CLUSTER                                  | a new object              |
//!
//! Only new references are locked. A change finds the committed ones in the catalog, and then fails or changes their records.

use super::attributes;
use super::references::{Reference, new_references};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::extension::Extension;
use catalog::snapshot::role_graph;
use catalog::{Catalog, ObjectKey, Oid, Securable, TableDescriptor, persistence};
use core_domain::{Key, LockMode};
use imbl::OrdMap;
use std::collections::BTreeSet;

/// Keys, each with [`LockMode::Share`] or [`LockMode::Exclusive`].
#[derive(Clone, Debug, Default)]
pub struct SchemaLocks(OrdMap<Key, LockMode>);

/// What a lock is on. The table above has the meanings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    Acl(Oid),
    Change(ObjectKey),
    /// The kind of name, and the schema or database that it is unique in.
    Name(&'static str, Oid, String),
    Password(Oid),
    /// The member and the role.
    Membership(Oid, Oid),
    Joins(Oid),
    Use(Oid),
    Catalog,
}

/// The locks of one change, while they are being derived.
struct Derivation<'a> {
    before: &'a Catalog,
    after: &'a Catalog,
    /// Objects from this OID on are new. No other transaction knows them, and their OIDs may not be final.
    first_new: Oid,
    locks: SchemaLocks,
}

impl SchemaLocks {
    /// What the change from `before` to `after` needs. It has numbered its new objects from `first_new` on. Empty if no
    /// record differs.
    pub fn of_change(before: &Catalog, after: &Catalog, first_new: Oid) -> Self {
        let records = persistence::changed_records(before, after).into_iter();
        Self::of_objects(records.map(|(object, _)| object), before, after, first_new)
    }

    pub(super) fn of_objects(
        objects: impl Iterator<Item = ObjectKey>,
        before: &Catalog,
        after: &Catalog,
        first_new: Oid,
    ) -> Self {
        let mut derivation = Derivation { before, after, first_new, locks: Self::default() };
        for object in objects {
            derivation.add_record(object);
            derivation.add_names(object);
            derivation.add_references(object);
        }
        derivation.locks
    }

    /// For a change of what belongs to an object, such as the value of a sequence.
    pub fn add_change_of(&mut self, object: ObjectKey) {
        self.insert(Resource::Change(object).key(), LockMode::Exclusive);
    }

    /// For a change that brings its own OIDs, which open transactions may have given to new objects.
    pub fn add_whole_catalog(&mut self) {
        self.insert(Resource::Catalog.key(), LockMode::Exclusive);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn extend(&mut self, other: &Self) {
        other.0.iter().for_each(|(key, mode)| self.insert(key.clone(), *mode));
    }

    /// Those that `held` does not cover.
    #[must_use]
    pub fn without(&self, held: &Self) -> Self {
        let is_missing = |(key, mode): &(&Key, &LockMode)| {
            !held.0.get(*key).is_some_and(|held| held.covers(**mode))
        };
        Self(self.0.iter().filter(is_missing).map(|(key, mode)| (key.clone(), *mode)).collect())
    }

    /// The requests that take the locks in the order of their keys, so that two single statements do not deadlock.
    pub fn requests(&self) -> Vec<(LockMode, Vec<Key>)> {
        let mut requests: Vec<(LockMode, Vec<Key>)> = Vec::new();
        for (key, mode) in &self.0 {
            match requests.last_mut() {
                Some((last, keys)) if last == mode => keys.push(key.clone()),
                _ => requests.push((*mode, vec![key.clone()])),
            }
        }
        requests
    }

    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        self.0.iter().any(|(key, mode)| other.0.get(key).is_some_and(|it| it.conflicts_with(*mode)))
    }

    fn insert(&mut self, key: Key, mode: LockMode) {
        let mode = self.0.get(&key).map_or(mode, |held| held.and(mode));
        self.0.insert(key, mode);
    }
}

impl Resource {
    fn key(&self) -> Key {
        let path = match self {
            Self::Acl(oid) => format!("acl/{oid}"),
            Self::Change(object) => format!("change/{}", object.path()),
            Self::Name(kind, scope, name) => format!("name/{kind}/{scope}/{name}"),
            Self::Password(role) => format!("role/{role}/password"),
            Self::Membership(member, role) => format!("role/{member}/in/{role}"),
            Self::Joins(role) => format!("role/{role}/joins"),
            Self::Use(oid) => format!("use/{oid}"),
            Self::Catalog => "use/catalog".to_owned(),
        };
        Key::system(&format!("schema_lock/{path}"))
    }

    /// The highest OID in its key that can be of a new object.
    fn newest_oid(&self) -> Oid {
        match *self {
            Self::Acl(oid)
            | Self::Change(ObjectKey::Table(oid))
            | Self::Name(_, oid, _)
            | Self::Password(oid)
            | Self::Joins(oid)
            | Self::Use(oid) => oid,
            Self::Change(ObjectKey::Comment(key)) => key.object,
            Self::Change(ObjectKey::Setting((one, other))) | Self::Membership(one, other) => {
                one.max(other)
            }
            Self::Change(_) | Self::Catalog => 0,
        }
    }
}

impl Derivation<'_> {
    fn add(&mut self, resource: Resource, mode: LockMode) {
        if resource.newest_oid() < self.first_new {
            self.locks.insert(resource.key(), mode);
        }
    }

    fn exclusive(&mut self, resource: Resource) {
        self.add(resource, LockMode::Exclusive);
    }

    fn add_record(&mut self, object: ObjectKey) {
        let (before, after) = (self.before, self.after);
        let oid = match object {
            ObjectKey::Acl(securable) => {
                return self.exclusive(Resource::Acl(securable.address().1));
            }
            ObjectKey::Comment(_) | ObjectKey::Setting(_) => {
                return self.exclusive(Resource::Change(object));
            }
            ObjectKey::DefaultAcl(oid) => {
                for own in [before, after].into_iter().filter_map(|it| it.default_acls.get(&oid)) {
                    let name = format!("{}/{}/{}", own.role, own.schema, own.kind.word());
                    self.exclusive(Resource::Name("default_acl", own.database, name));
                }
                return self.add(Resource::Catalog, LockMode::Share);
            }
            ObjectKey::Database(oid)
            | ObjectKey::Schema(oid)
            | ObjectKey::Role(oid)
            | ObjectKey::Table(oid)
            | ObjectKey::View(oid)
            | ObjectKey::Sequence(oid)
            | ObjectKey::Type(oid)
            | ObjectKey::Extension(oid)
            | ObjectKey::Collation(oid)
            | ObjectKey::TextSearch(oid)
            | ObjectKey::Routine(oid) => oid,
        };
        let (existed, exists) = (has(before, object), has(after, object));
        if !existed {
            self.add(Resource::Catalog, LockMode::Share);
        } else if !exists || is_noticeable(object, before, after) {
            self.exclusive(Resource::Use(oid));
        }
        let kept = parts(after, oid);
        parts(before, oid).difference(&kept).for_each(|part| self.exclusive(Resource::Use(*part)));
        if existed && voids_acl(object, before, after) {
            self.exclusive(Resource::Acl(oid));
        }
        match object {
            ObjectKey::Role(_) => self.add_role(oid),
            _ if existed => self.exclusive(Resource::Change(object)),
            _ => {}
        }
        // The bounds of siblings must not overlap, and a partition must have what its parent has.
        let [old, new] = [before, after].map(|it| it.table(oid)?.partition_of.as_ref());
        for link in old.iter().chain(&new).filter(|_| old != new) {
            self.exclusive(Resource::Change(ObjectKey::Table(link.parent)));
        }
    }

    fn add_role(&mut self, oid: Oid) {
        if let Some((old, new)) = self.before.role(oid).zip(self.after.role(oid)) {
            self.add(Resource::Use(oid), LockMode::Share);
            if attributes(old) != attributes(new) {
                self.exclusive(Resource::Change(ObjectKey::Role(oid)));
            }
            if old.password != new.password {
                self.exclusive(Resource::Password(oid));
            }
        }
        let (old, new) = (self.before.memberships(oid), self.after.memberships(oid));
        for changed in old.iter().chain(new).filter(|it| old.contains(it) != new.contains(it)) {
            self.exclusive(Resource::Membership(oid, changed.role));
            self.add_grantors(oid, changed.role);
        }
        // Two new memberships can close a cycle only if the member of one is above the other.
        for joined in new.iter().filter(|it| old.iter().all(|was| was.role != it.role)) {
            self.exclusive(Resource::Joins(oid));
            for above in role_graph::member_roles(self.after, joined.role) {
                self.add(Resource::Joins(above), LockMode::Share);
            }
        }
    }

    /// The memberships that `member` keeps in `role` last only as long as those of their grantors, and of theirs in turn.
    fn add_grantors(&mut self, member: Oid, role: Oid) {
        let (after, mut open) = (self.after, vec![member]);
        let mut seen = BTreeSet::from([member, BOOTSTRAP_ROLE]);
        while let Some(next) = open.pop() {
            for grant in after.memberships(next).iter().filter(|grant| grant.role == role) {
                if seen.insert(grant.grantor) {
                    self.add(Resource::Membership(grant.grantor, role), LockMode::Share);
                    open.push(grant.grantor);
                }
            }
        }
    }

    fn add_names(&mut self, object: ObjectKey) {
        let (had, has) = (names(object, self.before), names(object, self.after));
        has.difference(&had).for_each(|name| self.exclusive(name.clone()));
        // A new default can make the calls of another overload ambiguous.
        if let ObjectKey::Routine(oid) = object
            && let Some((old, new)) = self.before.routine(oid).zip(self.after.routine(oid))
            && old.parameters != new.parameters
        {
            self.exclusive(Resource::Name("routine", new.schema, new.name.clone()));
        }
    }

    fn add_references(&mut self, object: ObjectKey) {
        for reference in new_references(object, self.before, self.after) {
            let resource = match reference {
                Reference::Object(oid) => Resource::Use(oid),
                Reference::WholeTable(oid) => Resource::Change(ObjectKey::Table(oid)),
                Reference::Overloads(schema, name) => Resource::Name("routine", schema, name),
            };
            self.add(resource, LockMode::Share);
        }
    }
}

/// Whether `catalog` has an object that has an OID of its own.
fn has(catalog: &Catalog, object: ObjectKey) -> bool {
    match object {
        ObjectKey::Database(oid) => catalog.database(oid).is_some(),
        ObjectKey::Schema(oid) => catalog.schema(oid).is_some(),
        ObjectKey::Role(oid) => catalog.role(oid).is_some(),
        ObjectKey::Table(oid) => catalog.table(oid).is_some(),
        ObjectKey::View(oid) => catalog.view(oid).is_some(),
        ObjectKey::Sequence(oid) => catalog.sequence(oid).is_some(),
        ObjectKey::Type(oid) => catalog.defined_type(oid).is_some(),
        ObjectKey::Extension(oid) => catalog.extension(oid).is_some(),
        ObjectKey::Collation(oid) => catalog.collations.contains_key(&oid),
        ObjectKey::TextSearch(oid) => catalog.search_object(oid).is_some(),
        ObjectKey::Routine(oid) => catalog.routine(oid).is_some(),
        ObjectKey::Comment(_)
        | ObjectKey::Setting(_)
        | ObjectKey::Acl(_)
        | ObjectKey::DefaultAcl(_) => false,
    }
}

/// The names that an object occupies. Relations and types share theirs.
fn names(object: ObjectKey, catalog: &Catalog) -> BTreeSet<Resource> {
    let name_in = |kind, scope, name: &str| Resource::Name(kind, scope, name.to_owned());
    let of = || {
        let relation = |schema, name: &str| name_in("relation", schema, name);
        Some(match object {
            ObjectKey::Database(oid) => {
                vec![name_in("database", 0, &catalog.database(oid)?.name)]
            }
            ObjectKey::Role(oid) => vec![name_in("role", 0, &catalog.role(oid)?.name)],
            ObjectKey::Schema(oid) => {
                let own = catalog.schema(oid)?;
                vec![name_in("schema", own.database, &own.name)]
            }
            ObjectKey::Table(oid) => {
                let own = catalog.table(oid)?;
                let all = own.indexes.iter().map(|index| &index.name).chain([&own.name]);
                let objects = own.statistics.iter();
                let objects = objects.map(|it| name_in("statistics", it.schema, &it.name));
                all.map(|name| relation(own.schema, name)).chain(objects).collect()
            }
            ObjectKey::View(oid) | ObjectKey::Sequence(oid) => {
                let own = catalog.relation_by_oid(oid)?;
                vec![relation(own.schema(), own.name())]
            }
            ObjectKey::Type(oid) => {
                let own = catalog.defined_type(oid)?;
                vec![relation(own.schema, &own.name)]
            }
            ObjectKey::Collation(oid) => {
                let own = catalog.collations.get(&oid)?;
                vec![name_in("collation", own.schema, &own.name)]
            }
            ObjectKey::TextSearch(oid) => {
                let own = catalog.search_object(oid)?;
                vec![name_in(own.kind.class().word(), own.schema, &own.name)]
            }
            ObjectKey::Routine(oid) => {
                let own = catalog.routine(oid)?;
                vec![name_in("routine", own.schema, &own.name)]
            }
            ObjectKey::Extension(oid) => {
                let own = catalog.extension(oid)?;
                let members = Extension::named(&own.name).into_iter().flat_map(Extension::members);
                let members = members.map(|name| match Extension::with_type(name) {
                    Some(_) => relation(own.schema, name),
                    None => name_in("routine", own.schema, name),
                });
                members.chain([name_in("extension", own.database, &own.name)]).collect()
            }
            ObjectKey::Comment(_)
            | ObjectKey::Setting(_)
            | ObjectKey::Acl(_)
            | ObjectKey::DefaultAcl(_) => return None,
        })
    };
    of().into_iter().flatten().collect()
}

/// The indexes, constraints, triggers, policies and publications in a record. Comments refer to them.
fn parts(catalog: &Catalog, oid: Oid) -> BTreeSet<Oid> {
    let mut parts: BTreeSet<Oid> = catalog.publications_of(oid).iter().map(|own| own.oid).collect();
    parts.extend(catalog.event_triggers_of(oid).iter().map(|own| own.oid));
    for trigger in catalog.triggers_on(oid) {
        parts.extend(trigger.constraint.map(|own| own.oid).into_iter().chain([trigger.oid]));
    }
    if let Some(table) = catalog.table(oid) {
        parts.extend(table.indexes.iter().map(|own| own.oid));
        parts.extend(table.constraints.iter().map(|own| own.oid));
        parts.extend(table.row_security.policies.iter().map(|own| own.oid));
    }
    let domain = catalog.defined_type(oid).and_then(|ty| ty.domain());
    parts.extend(domain.iter().flat_map(|domain| &domain.checks).map(|own| own.oid));
    parts
}

/// Whether the change of an object that stays could make a new reference to it wrong.
fn is_noticeable(object: ObjectKey, before: &Catalog, after: &Catalog) -> bool {
    let differs = || {
        Some(match object {
            ObjectKey::Schema(oid) => before.schema(oid)?.name != after.schema(oid)?.name,
            ObjectKey::Table(oid) => !has_same_shape(before.table(oid)?, after.table(oid)?),
            ObjectKey::View(oid) => {
                let (old, new) = (before.view(oid)?, after.view(oid)?);
                (old.schema, &old.name, &old.columns, &old.definition)
                    != (new.schema, &new.name, &new.columns, &new.definition)
            }
            ObjectKey::Sequence(oid) => {
                let (old, new) = (before.sequence(oid)?, after.sequence(oid)?);
                (old.schema, &old.name) != (new.schema, &new.name)
            }
            ObjectKey::Routine(oid) => {
                let (old, new) = (before.routine(oid)?, after.routine(oid)?);
                (old.schema, &old.name, &old.parameters, &old.kind)
                    != (new.schema, &new.name, &new.parameters, &new.kind)
                    || (old.volatility, old.strict) != (new.volatility, new.strict)
            }
            ObjectKey::Type(_)
            | ObjectKey::Collation(_)
            | ObjectKey::TextSearch(_)
            | ObjectKey::Extension(_) => true,
            ObjectKey::Database(_)
            | ObjectKey::Role(_)
            | ObjectKey::Comment(_)
            | ObjectKey::Setting(_)
            | ObjectKey::Acl(_)
            | ObjectKey::DefaultAcl(_) => false,
        })
    };
    differs().unwrap_or(true)
}

/// Stored text can name columns, constraints and indexes, or rely on a key. An owned sequence follows the owner.
fn has_same_shape(old: &TableDescriptor, new: &TableDescriptor) -> bool {
    let columns = old.columns.iter().zip(&new.columns);
    (old.schema, &old.name, old.owner) == (new.schema, &new.name, new.owner)
        && old.columns.len() == new.columns.len()
        && columns.into_iter().all(|(old, new)| {
            (old.id, &old.name, &old.ty, old.collation)
                == (new.id, &new.name, &new.ty, new.collation)
        })
        && old
            .constraints
            .iter()
            .all(|was| new.constraint(was.oid).is_some_and(|it| it.name == was.name))
        && old.indexes.iter().all(|was| new.index(was.oid).is_some_and(|it| it.name == was.name))
}

/// Whether a concurrent GRANT would name an object, a column or an owner that is gone.
fn voids_acl(object: ObjectKey, before: &Catalog, after: &Catalog) -> bool {
    let securable = match object {
        ObjectKey::Database(oid) => Securable::Database(oid),
        ObjectKey::Schema(oid) => Securable::Schema(oid),
        ObjectKey::Routine(oid) => Securable::Routine(oid),
        ObjectKey::Type(oid) => Securable::Type(oid),
        ObjectKey::Table(oid) | ObjectKey::View(oid) | ObjectKey::Sequence(oid) => {
            Securable::Relation(oid)
        }
        _ => return false,
    };
    let oid = securable.address().1;
    let loses_column = before
        .table(oid)
        .zip(after.table(oid))
        .is_some_and(|(old, new)| old.columns.iter().any(|column| new.column(column.id).is_none()));
    !has(after, object) || before.owner(securable) != after.owner(securable) || loses_column
}
