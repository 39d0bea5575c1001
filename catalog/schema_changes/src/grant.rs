//! GRANT and REVOKE on objects, and ALTER DEFAULT PRIVILEGES.

use super::CatalogChange;
use crate::persistence::ObjectKey;
use crate::privileges::{Acl, AclItem, DefaultAcl, Privileges, Rights, Securable, SecurableKind};
use crate::{CatalogError, Oid, Result};
use datum::PgVersion;
use std::sync::Arc;

/// A GRANT or REVOKE, without its objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub is_revoke: bool,
    /// Zero is PUBLIC.
    pub grantees: Vec<Oid>,
    /// WITH GRANT OPTION, or REVOKE GRANT OPTION FOR.
    pub grant_option: bool,
    pub cascade: bool,
    /// That of the session.
    pub version: PgVersion,
}

impl Grant {
    /// What ALL PRIVILEGES means. A session at version 15 does not grant MAINTAIN unawares, but revokes it.
    pub fn all_on(&self, kind: SecurableKind) -> Privileges {
        if self.is_revoke || self.version == PgVersion::V18 {
            Privileges::grantable_on(kind)
        } else {
            Privileges::all_on(kind)
        }
    }
}

impl CatalogChange {
    /// Grants or revokes as much of `wanted` as `rights` allow, and warns of the rest. `None` is ALL PRIVILEGES.
    ///
    /// # Errors
    /// 42501 for a role without any privilege on the object; those of [`Acl::grant`] and [`Acl::revoke`].
    pub fn grant(
        &mut self,
        grant: &Grant,
        object: Securable,
        wanted: Option<Privileges>,
        rights: &Rights,
    ) -> Result<()> {
        let all = grant.all_on(self.catalog.kind_of(object));
        let asked = wanted.unwrap_or(all);
        let (grantor, possible) = self.best_grantor(object, asked, rights);
        let held =
            rights.privileges(object, &self.catalog) | rights.grantable(object, &self.catalog);
        if possible.is_empty() && !held.intersects(all) {
            return Err(CatalogError::permission_denied(object, &self.catalog));
        }
        if possible.is_empty() || (wanted.is_some() && possible != asked) {
            self.warn_of_shortfall(grant, object, possible.is_empty());
        }
        self.change_acl(grant, object, grantor, possible)?;
        if let (true, Securable::Relation(relation)) = (grant.is_revoke, object) {
            let columns: Vec<_> = self.catalog.column_acls(relation).map(|(id, _)| id).collect();
            for column in columns.into_iter().map(|id| Securable::Column(relation, id)) {
                let (grantor, possible) = self.best_grantor(column, asked, rights);
                self.change_acl(grant, column, grantor, possible)?;
            }
        }
        Ok(())
    }

    /// ALTER DEFAULT PRIVILEGES FOR ROLE `role`, IN SCHEMA `schema` unless that is zero.
    ///
    /// # Errors
    /// Those of [`Acl::grant`].
    pub fn grant_by_default(
        &mut self,
        grant: &Grant,
        (role, schema, kind): (Oid, Oid, SecurableKind),
        privileges: Privileges,
    ) -> Result<()> {
        if schema == crate::temporary::TEMPORARY_SCHEMA {
            return Err(CatalogError::unsupported("default privileges in the temporary schema"));
        }
        let mut default = self.default_acl(role, schema, kind).cloned().unwrap_or_else(|| {
            let (oid, database) = (self.allocate_oid(), self.database);
            DefaultAcl { oid, database, role, schema, kind, acl: built_in_acl(role, schema, kind) }
        });
        self.apply(grant, &mut default.acl, role, role, privileges)?;
        if schema == 0 {
            // The owner's is implied. If it were stored, the entry would never equal the built-in one again.
            let privileges = Privileges::MAINTAIN;
            let implied =
                AclItem { grantee: role, grantor: role, privileges, grantable: privileges };
            default.acl.revoke(implied, true, role, &self.catalog)?;
        }
        self.store_default_acl(default);
        Ok(())
    }

    /// Gives a new object in `schema` what ALTER DEFAULT PRIVILEGES has set for its owner.
    pub(super) fn apply_default_acl(&mut self, object: Securable, schema: Oid) {
        let (owner, kind) = (self.catalog.owner(object), self.catalog.kind_of(object));
        let of_database = self.default_acl(owner, 0, kind);
        let of_schema = self.default_acl(owner, schema, kind);
        if of_database.is_none() && of_schema.is_none() {
            return;
        }
        let mut acl =
            of_database.map_or_else(|| Acl::default_for(kind, owner), |own| own.acl.clone());
        of_schema.iter().for_each(|own| acl.merge(&own.acl));
        acl.sort();
        self.set_acl(object, Some(acl));
    }

    /// Call it before the owner of `object` changes.
    pub(super) fn transfer_acls(&mut self, object: Securable, to: Oid) {
        let from = self.catalog.owner(object);
        for object in self.with_stored_acl(object) {
            let acl = self.catalog.acl(object).with_owner(from, to);
            self.set_acl(object, Some(acl));
        }
    }

    /// Call it when `object` is dropped.
    pub(super) fn drop_acls(&mut self, object: Securable) {
        for object in self.with_stored_acl(object) {
            self.set_acl(object, None);
        }
        match object {
            Securable::Database(oid) => self.drop_default_acls(|own| own.database == oid),
            Securable::Schema(oid) => self.drop_default_acls(|own| own.schema == oid),
            Securable::Relation(_) | Securable::Routine(_) | Securable::Column(..) => {}
        }
    }

    pub(super) fn set_acl(&mut self, object: Securable, acl: Option<Acl>) {
        if let Securable::Routine(_) = object {
            // Stored text inlines only the routines that PUBLIC may call, so it must be bound again.
            self.catalog.routines = Arc::new((*self.catalog.routines).clone());
        }
        let acls = &mut self.catalog.acls;
        let is_column = matches!(object, Securable::Column(..));
        match acl.filter(|acl| !is_column || !acl.items().is_empty()) {
            Some(acl) => acls.insert(object, acl),
            None => acls.remove(&object),
        };
        self.touched.insert(ObjectKey::Acl(object));
    }

    /// An entry that changes nothing is removed.
    pub(super) fn store_default_acl(&mut self, mut default: DefaultAcl) {
        default.acl.sort();
        self.touched.insert(ObjectKey::DefaultAcl(default.oid));
        let stored = &mut self.catalog.default_acls;
        match default.acl == built_in_acl(default.role, default.schema, default.kind) {
            true => stored.remove(&default.oid),
            false => stored.insert(default.oid, default),
        };
    }

    pub(super) fn drop_default_acls(&mut self, is_meant: impl Fn(&DefaultAcl) -> bool) {
        let meant = self.catalog.default_acls().filter(|own| is_meant(own));
        for oid in meant.map(|own| own.oid).collect::<Vec<_>>() {
            self.touched.insert(ObjectKey::DefaultAcl(oid));
            self.catalog.default_acls.remove(&oid);
        }
    }

    fn default_acl(&self, role: Oid, schema: Oid, kind: SecurableKind) -> Option<&DefaultAcl> {
        let wanted = (self.database, role, schema, kind);
        self.catalog
            .default_acls()
            .find(|own| (own.database, own.role, own.schema, own.kind) == wanted)
    }

    /// The object and its columns, as far as they have stored ACLs.
    fn with_stored_acl(&self, object: Securable) -> Vec<Securable> {
        let mut found = Vec::from_iter(self.catalog.acls.contains_key(&object).then_some(object));
        if let Securable::Relation(oid) = object {
            found.extend(self.catalog.column_acls(oid).map(|(id, _)| Securable::Column(oid, id)));
        }
        found
    }

    /// A grant is recorded in the name of one role: the one among those of `rights` that can grant most of `wanted`.
    fn best_grantor(
        &self,
        object: Securable,
        wanted: Privileges,
        rights: &Rights,
    ) -> (Oid, Privileges) {
        let owner = self.catalog.owner(object);
        let Some(roles) = rights.inherited() else { return (owner, wanted) };
        let mut acl = self.catalog.acl(object).into_owned();
        if let Securable::Column(relation, _) = object {
            acl.merge(&self.catalog.acl(Securable::Relation(relation)));
        }
        let candidates =
            roles.iter().map(|role| (*role, acl.grantable_by(&[*role], owner) & wanted));
        let best = candidates.min_by_key(|(_, possible)| (wanted - *possible).bits().count_ones());
        best.unwrap_or((rights.role(), Privileges::empty()))
    }

    fn change_acl(
        &mut self,
        grant: &Grant,
        object: Securable,
        grantor: Oid,
        privileges: Privileges,
    ) -> Result<()> {
        let mut acl = self.catalog.acl(object).into_owned();
        self.apply(grant, &mut acl, grantor, self.catalog.owner(object), privileges)?;
        // A role that can grant nothing must not store the default list: that would lock it.
        if !privileges.is_empty() {
            self.set_acl(object, Some(acl));
        }
        Ok(())
    }

    fn apply(
        &self,
        grant: &Grant,
        acl: &mut Acl,
        grantor: Oid,
        owner: Oid,
        changed: Privileges,
    ) -> Result<()> {
        let none = Privileges::empty();
        let (privileges, grantable) = match (grant.is_revoke, grant.grant_option) {
            (false, false) => (changed, none),
            (true, true) => (none, changed),
            (false, true) | (true, false) => (changed, changed),
        };
        for &grantee in &grant.grantees {
            let item = AclItem { grantee, grantor, privileges, grantable };
            match grant.is_revoke {
                true => acl.revoke(item, grant.cascade, owner, &self.catalog)?,
                false => acl.grant(item, owner, &self.catalog)?,
            }
        }
        Ok(())
    }

    fn warn_of_shortfall(&mut self, grant: &Grant, object: Securable, is_total: bool) {
        let amount = if is_total { "no" } else { "not all" };
        let (sqlstate, done) = match grant.is_revoke {
            true => ("01006", "could be revoked"),
            false => ("01007", "were granted"),
        };
        let mut name = format!("\"{}\"", self.catalog.describe(object).1);
        if let Securable::Column(oid, id) = object
            && let Some(relation) = self.catalog.relation_by_oid(oid)
            && let Some((_, column)) = relation.columns().into_iter().find(|(own, _)| *own == id)
        {
            name = format!("column \"{column}\" of relation {name}");
        }
        self.notices_push(sqlstate, format!("{amount} privileges {done} for {name}"), None);
    }
}

/// What a [`DefaultAcl`] begins with.
fn built_in_acl(role: Oid, schema: Oid, kind: SecurableKind) -> Acl {
    if schema == 0 { Acl::default_for(kind, role) } else { Acl::default() }
}
