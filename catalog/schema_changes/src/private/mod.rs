//! The catalog of a transaction that changes the schema while other transactions do, too.
//!
//! ```text
//! committed   v7 ───────────── v8 ─────────────── v9 ──────────▶ v10
//!              │ CREATE a       │ rebase           │ rebase       ▲ commit
//! private     v7 + a ───────▶ v8 + a ─ ALTER b ─▶ v9 + a + b ────┘
//!
//! locks.rs       the locks that a change needs
//! references.rs  the objects that a record refers to
//! ```
//!
//! The locks make a related change wait. Safety does not rest on them: a rebase derives the locks of what others have
//! committed, and fails if one of those conflicts with a lock that this transaction should have held.

mod locks;
mod references;

pub use locks::SchemaLocks;

use crate::CatalogUpdate;
use catalog::{Catalog, ObjectKey, Oid, Result, RoleDescriptor, persistence};
use core_domain::{Key, Value, record};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

/// A committed catalog with one transaction's changes. Temporary objects are no part of it.
#[derive(Clone, Debug)]
pub struct PrivateCatalog {
    committed: Arc<Catalog>,
    /// It has the version of `committed`.
    own: Arc<Catalog>,
    /// Those of the changes. Each was held before the catalog that its change was made on ceased to be the newest.
    locks: SchemaLocks,
}

/// What commits a [`PrivateCatalog`].
pub struct CatalogCommit {
    /// `None` deletes the key. The version is among them.
    pub writes: Vec<(Key, Option<Value>)>,
    /// What a node loads after the writes.
    pub catalog: Arc<Catalog>,
}

impl PrivateCatalog {
    /// Without any change yet.
    pub fn new(committed: Arc<Catalog>) -> Self {
        Self { own: committed.clone(), committed, locks: SchemaLocks::default() }
    }

    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.own
    }

    pub fn committed(&self) -> &Arc<Catalog> {
        &self.committed
    }

    pub fn locks(&self) -> &SchemaLocks {
        &self.locks
    }

    /// After a statement that holds `locks` has turned [`catalog`](Self::catalog) into `changed`.
    #[must_use]
    pub fn with_change(&self, changed: Arc<Catalog>, locks: &SchemaLocks) -> Self {
        let mut all = self.locks.clone();
        all.extend(locks);
        Self { committed: self.committed.clone(), own: changed, locks: all }
    }

    /// The same changes on a later committed catalog.
    ///
    /// # Errors
    /// 40001 if another transaction has changed something that these changes rely on.
    pub fn rebased(&self, newer: &Arc<Catalog>) -> Result<Self> {
        let records = persistence::changed_records(&self.committed, newer);
        let objects = records.iter().map(|(object, _)| *object);
        if SchemaLocks::of_objects(objects, &self.committed, newer, Oid::MAX)
            .conflicts_with(&self.locks)
        {
            return Err(concurrent_change());
        }
        // A new index would hold the results of functions from before the switch.
        if has_switched_results(&self.committed, newer) {
            return Err(concurrent_change());
        }
        let mut merged = Vec::with_capacity(records.len());
        for (object, value) in records {
            let is_own = object.value(&self.committed) != object.value(&self.own);
            let value = match object {
                _ if !is_own => value,
                ObjectKey::Role(oid) => Some(self.merged_role(oid, newer)?),
                _ => return Err(concurrent_change()),
            };
            merged.push((object.key(), value));
        }
        let mut own =
            persistence::with_records(&self.own, merged).map_err(|_| concurrent_change())?;
        (own.version, own.next_oid) = (newer.version, own.next_oid.max(newer.next_oid));
        Ok(Self { committed: newer.clone(), own: Arc::new(own), locks: self.locks.clone() })
    }

    /// The next version of [`committed`](Self::committed), which must be the newest catalog and locked.
    ///
    /// # Errors
    /// XX001 if the result would not load.
    pub fn commit(&self) -> Result<CatalogCommit> {
        let next_oid = self.own.next_oid.max(self.committed.next_oid);
        let counters = persistence::counters(&Catalog::empty(self.committed.version + 1, next_oid));
        let records = persistence::changed_records(&self.committed, &self.own).into_iter();
        let writes: Vec<_> = (counters.into_iter().map(|(key, value)| (key, Some(value))))
            .chain(records.map(|(object, value)| (object.key(), value)))
            .collect();
        let catalog = Arc::new(persistence::with_records(&self.committed, writes.iter().cloned())?);
        Ok(CatalogCommit { writes, catalog })
    }

    /// A role's password, its other attributes and each of its memberships have separate locks, so two transactions
    /// can change one role's record.
    fn merged_role(&self, oid: Oid, newer: &Catalog) -> Result<Value> {
        let (Some(base), Some(own), Some(theirs)) =
            (self.committed.role(oid), self.own.role(oid), newer.role(oid))
        else {
            return Err(concurrent_change());
        };
        let mut role = attributes(if attributes(own) == attributes(base) { theirs } else { own });
        let with_password = if own.password == base.password { theirs } else { own };
        role.password.clone_from(&with_password.password);
        let kept = theirs.member_of.iter().filter(|membership| {
            own.member_of.contains(membership) || !base.member_of.contains(membership)
        });
        let added = own.member_of.iter().filter(|membership| !base.member_of.contains(membership));
        role.member_of = kept.chain(added).cloned().collect();
        Ok(record::encode(&role).into())
    }
}

impl CatalogUpdate {
    /// For a [`PrivateCatalog`]: the catalog keeps the version of `before`, and nothing is to be written yet.
    #[must_use]
    pub fn uncommitted(mut self, before: &Catalog) -> Self {
        Arc::make_mut(&mut self.catalog).version = before.version;
        self.writes.clear();
        self
    }
}

/// The role without its password and memberships.
fn attributes(role: &RoleDescriptor) -> RoleDescriptor {
    RoleDescriptor { password: None, member_of: Vec::new(), ..role.clone() }
}

/// Whether a database has switched to other [results](crate::function_results) of built-in functions.
pub(crate) fn has_switched_results(older: &Catalog, newer: &Catalog) -> bool {
    older.databases().any(|own| newer.database(own.oid).is_some_and(|it| it.results != own.results))
}

fn concurrent_change() -> SqlError {
    SqlError::new(
        sqlstate::SERIALIZATION_FAILURE,
        "could not serialize access due to a concurrent schema change",
    )
    .with_detail("Another transaction has changed an object that this one changes or refers to.")
}
