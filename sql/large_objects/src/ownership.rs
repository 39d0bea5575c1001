//! The owners, privileges and comments of large objects. Statements on roles scan all objects, since no index has the owners.

use super::{LargeObjects, Scan};
use catalog::acl::PUBLIC;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::large_objects::{Metadata, Part, Storage, address};
use catalog::{Catalog, Oid};
use core_domain::{LockMode, LockedValue, ReadAt};
use plan::LargeObjectChange;
use schema_changes::grant::grant_on_large_object;
use schema_changes::role::owned::revoke_all_from;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeSet;

/// DROP ROLE names so many objects.
const NAMED_MAX: usize = 100;

impl LargeObjects<'_> {
    /// Returns a warning, if there is one.
    ///
    /// # Errors
    /// 42704, 42501, and those of the store.
    pub async fn change(
        &self,
        oid: Oid,
        change: &LargeObjectChange,
    ) -> SqlResult<Option<SqlError>> {
        let apply = |object: &mut Metadata| match change {
            LargeObjectChange::Owner(owner) => self.give_away(oid, object, *owner).map(|()| None),
            LargeObjectChange::Comment(_) => self.require_owner(oid, object).map(|()| None),
            LargeObjectChange::Grant(grant, wanted) => {
                grant_on_large_object((oid, object), grant, *wanted, self.rights, self.catalog)
            }
        };
        let mut object = self.lock_checked(oid, |own| apply(&mut own.clone()).map(drop)).await?;
        let warning = apply(&mut object)?.map(|own| SqlError::warning(own.sqlstate, own.message));
        self.keep_roles(object.roles()).await?;
        if let LargeObjectChange::Comment(text) = change {
            let key = self.storage().key(Part::Comment, oid);
            match text.clone().filter(|text| !text.is_empty()) {
                Some(text) => self.txn.put(key, text.into())?,
                None => self.txn.delete(key)?,
            }
        }
        self.store(oid, &object).await.map(|()| warning)
    }

    /// Makes DROP ROLE of any of `roles` wait for this transaction. Fails with 42704 if one has been dropped since the statement began.
    pub(super) async fn keep_roles(&self, mut roles: BTreeSet<Oid>) -> SqlResult<()> {
        roles.retain(|role| ![PUBLIC, BOOTSTRAP_ROLE].contains(role));
        if roles.is_empty() {
            return Ok(());
        }
        let began = self.txn.statement().snapshot.unwrap_or_default();
        let keys = Vec::from_iter(roles.iter().map(|role| self.storage().role_key(*role)));
        for (role, locked) in
            roles.iter().zip(self.txn.lock(&keys, LockMode::Share, self.wait).await?)
        {
            if matches!(locked, LockedValue::Locked { committed_at, .. } if committed_at > began) {
                let message = format!("role {role} was concurrently dropped");
                return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
            }
        }
        Ok(())
    }

    fn give_away(&self, oid: Oid, object: &mut Metadata, owner: Oid) -> SqlResult<()> {
        if owner == object.owner {
            return Ok(());
        }
        self.require_owner(oid, object)?;
        if !self.rights.may_become(owner, self.catalog) {
            let message = format!("must be able to SET ROLE \"{}\"", self.catalog.role_name(owner));
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        object.set_owner(owner);
        Ok(())
    }

    /// REASSIGN OWNED.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn reassign(&self, roles: &[Oid], to: Oid) -> SqlResult<()> {
        self.keep_roles([to].into()).await?;
        self.update_all(|object| {
            if roles.contains(&object.owner) {
                object.set_owner(to);
            }
            Ok(true)
        })
        .await
    }

    /// DROP OWNED.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn drop_owned(&self, roles: &[Oid]) -> SqlResult<()> {
        self.update_all(|Metadata { owner, acl, .. }| {
            if let Some(acl) = acl.as_mut().filter(|_| !roles.contains(owner)) {
                for role in roles {
                    revoke_all_from(acl, *owner, *role, self.rights, self.catalog)?;
                }
            }
            Ok(!roles.contains(owner))
        })
        .await
    }

    /// After RESTORE DATABASE: replaces the roles of the backup's catalog by those with their names here. `heir` gets the objects
    /// whose owner does not exist. Returns a warning about those.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn adopt_roles(&self, backup: &Catalog, heir: Oid) -> SqlResult<Option<String>> {
        let here = |old: Oid| match old {
            PUBLIC => Some(PUBLIC),
            _ => Some(self.catalog.role_named(&backup.role(old)?.name)?.oid),
        };
        let mut has_orphans = false;
        self.update_all(|object| {
            let (old, owner) = (object.owner, here(object.owner).unwrap_or(heir));
            has_orphans |= here(old).is_none();
            let translate = |role| if role == old { Some(owner) } else { here(role) };
            object.acl = object.acl.take().map(|acl| acl.with_roles(owner, translate));
            object.owner = owner;
            Ok(true)
        })
        .await?;
        let heir = self.catalog.role_name(heir);
        Ok(has_orphans
            .then(|| format!("\"{heir}\" owns the large objects whose owners do not exist here")))
    }

    /// Locks only the objects that `update` changes, or deletes by returning false.
    async fn update_all(
        &self,
        mut update: impl FnMut(&mut Metadata) -> SqlResult<bool>,
    ) -> SqlResult<()> {
        let mut scan = Scan::new(self.storage().of_all(Part::Metadata), ReadAt::Latest);
        while let Some(page) = scan.next(self.txn).await? {
            for (key, stored) in page {
                let oid = address(&key).0;
                let seen = Metadata::decode(oid, &stored)?;
                let mut changed = seen.clone();
                if update(&mut changed)? && changed == seen {
                    continue;
                }
                let mut object = match self.lock(oid).await {
                    Err(error) if error.sqlstate == sqlstate::UNDEFINED_OBJECT => continue,
                    locked => locked?,
                };
                match update(&mut object)? {
                    true => self.store(oid, &object).await?,
                    false => self.delete(oid, &object).await?,
                }
            }
        }
        Ok(())
    }

    /// DROP ROLE.
    ///
    /// # Errors
    /// 2BP01 if an object of any database names one of `roles`.
    pub async fn refuse_if_used(&self, roles: &[Oid]) -> SqlResult<()> {
        let (mut found, mut lines) = (None, Vec::new());
        for database in self.catalog.databases() {
            let storage = Storage::of(database);
            let keys = Vec::from_iter(roles.iter().map(|role| storage.role_key(*role)));
            self.txn.lock(&keys, LockMode::Exclusive, self.wait).await?;
            keys.into_iter().try_for_each(|key| self.txn.delete(key))?;
            let mut scan = Scan::new(storage.of_all(Part::Metadata), ReadAt::Latest);
            let mut unnamed = 0;
            while let Some(page) = scan.next(self.txn).await? {
                for (key, stored) in page {
                    let (oid, candidates) =
                        (address(&key).0, found.as_ref().map_or(roles, std::slice::from_ref));
                    let Some((role, how)) =
                        user_among(candidates, &Metadata::decode(oid, &stored)?)
                    else {
                        continue;
                    };
                    found = Some(role);
                    match database.oid == self.database.oid && lines.len() < NAMED_MAX {
                        true => lines.push(format!("{how} large object {oid}")),
                        false => unnamed += 1,
                    }
                }
            }
            let objects = if unnamed == 1 { "object" } else { "objects" };
            let name = &database.name;
            lines.extend((unnamed > 0).then(|| format!("{unnamed} {objects} in database {name}")));
        }
        let Some(name) = found.map(|role| self.catalog.role_name(role)) else { return Ok(()) };
        let message =
            format!("role \"{name}\" cannot be dropped because some objects depend on it");
        let error = SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message);
        Err(error.with_detail(lines.join("\n")))
    }
}

/// The first of `roles` that `object` depends on, and how.
fn user_among(roles: &[Oid], object: &Metadata) -> Option<(Oid, &'static str)> {
    roles.iter().find_map(|role| match &object.acl {
        _ if object.owner == *role => Some((*role, "owner of")),
        Some(acl) if acl.mentions(*role) => Some((*role, "privileges for")),
        _ => None,
    })
}
