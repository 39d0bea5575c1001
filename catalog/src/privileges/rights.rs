//! What one role may do in one database.

use super::predefined::{DATABASE_OWNER, MAINTAIN, READ_ALL_DATA, READ_ALL_STATS, WRITE_ALL_DATA};
use super::{Privileges, Securable, SecurableKind};
use crate::{Catalog, CatalogError, ColumnId, Oid, Result, RoleDescriptor, RoleMembership, keys};
use core_domain::Key;
use std::collections::{BTreeSet, HashSet, VecDeque};

/// A role with its memberships worked out. It is valid for the catalog that it was made from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rights {
    role: Oid,
    /// The roles whose privileges it has, itself first. `None`: it may do everything.
    inherited: Option<Vec<Oid>>,
    /// The implicit member of `pg_database_owner`. `None` if that does not matter.
    database_owner: Option<Oid>,
    checks: Checks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Checks {
    Enforced,
    Off,
    /// See [`Rights::for_stored_text`].
    WhenCalled,
}

/// A role of which nothing is known has no privileges of its own.
impl Default for Rights {
    fn default() -> Self {
        Self {
            role: 0,
            inherited: Some(Vec::new()),
            database_owner: None,
            checks: Checks::Enforced,
        }
    }
}

impl Rights {
    /// Those of every role while privileges are not enforced.
    pub const fn unrestricted(role: Oid) -> Self {
        Self { role, inherited: None, database_owner: None, checks: Checks::Off }
    }

    /// For binding the expressions of an object of `owner` once for all roles. Nothing is refused, but a call that
    /// some role may not make stays a call, and is checked when it runs.
    pub const fn for_stored_text(owner: Oid) -> Self {
        Self { role: owner, inherited: None, database_owner: None, checks: Checks::WhenCalled }
    }

    pub fn is_for_stored_text(&self) -> bool {
        self.checks == Checks::WhenCalled
    }

    /// A role that does not exist has what PUBLIC has.
    pub fn of(role: Oid, database: Oid, catalog: &Catalog) -> Self {
        if catalog.role(role).is_some_and(|role| role.superuser) {
            return Self { role, inherited: None, database_owner: None, checks: Checks::Enforced };
        }
        let mut inherited = catalog.inherited_roles(role);
        let database_owner = catalog.database(database).map(|database| database.owner);
        if database_owner.is_some_and(|owner| inherited.contains(&owner)) {
            inherited.push(DATABASE_OWNER);
        }
        Self { role, inherited: Some(inherited), database_owner, checks: Checks::Enforced }
    }

    pub fn role(&self) -> Oid {
        self.role
    }

    /// If so, even a superuser reads a view only as far as its owner may.
    pub fn is_enforced(&self) -> bool {
        self.checks == Checks::Enforced
    }

    pub fn is_unrestricted(&self) -> bool {
        self.inherited.is_none()
    }

    pub(crate) fn inherited(&self) -> Option<&[Oid]> {
        self.inherited.as_deref()
    }

    /// Whether it has the privileges of `role` without SET ROLE.
    pub fn inherits(&self, role: Oid) -> bool {
        self.inherited().is_none_or(|roles| roles.contains(&role))
    }

    /// Whether a chain of memberships leads to `role`, whatever their options. That alone gives it no rights.
    pub fn is_member(&self, role: Oid, catalog: &Catalog) -> bool {
        self.inherits(role) || self.is_among(role, &catalog.member_roles(self.role))
    }

    /// Whether it may SET ROLE to `role`, or give it an object.
    pub fn may_become(&self, role: Oid, catalog: &Catalog) -> bool {
        self.is_unrestricted()
            || role == self.role
            || self.is_among(role, &catalog.settable_roles(self.role))
    }

    fn is_among(&self, role: Oid, roles: &[Oid]) -> bool {
        roles.contains(&role)
            || role == DATABASE_OWNER && self.database_owner.is_some_and(|own| roles.contains(&own))
    }

    /// Whether it may grant `role`: the ADMIN OPTION belongs to a role whose privileges it has, now or after SET ROLE.
    pub fn may_administer(&self, role: Oid, catalog: &Catalog) -> bool {
        self.is_unrestricted() || catalog.administrator(self.role, role).is_some()
    }

    /// Whether it, or a role that it is a member of, holds `role` WITH ADMIN OPTION.
    pub fn is_admin(&self, role: Oid, catalog: &Catalog) -> bool {
        let mut grants =
            catalog.member_roles(self.role).into_iter().flat_map(|own| catalog.memberships(own));
        self.is_unrestricted() || grants.any(|grant| grant.role == role && grant.admin_option)
    }

    /// Attributes such as CREATEDB are not inherited.
    pub fn has_attribute(&self, attribute: fn(&RoleDescriptor) -> bool, catalog: &Catalog) -> bool {
        self.is_unrestricted() || catalog.role(self.role).is_some_and(|role| attribute(role))
    }

    pub fn owns(&self, object: Securable, catalog: &Catalog) -> bool {
        self.is_unrestricted() || self.inherits(catalog.owner(object))
    }

    /// On a column, those on its relation count too.
    pub fn privileges(&self, object: Securable, catalog: &Catalog) -> Privileges {
        let Some(roles) = self.inherited() else { return Privileges::all() };
        let (reads, writes) = (roles.contains(&READ_ALL_DATA), roles.contains(&WRITE_ALL_DATA));
        let mut held = catalog.acl(object).privileges_of(roles);
        match object {
            Securable::Database(_) | Securable::Routine(_) => {}
            Securable::Schema(crate::temporary::TEMPORARY_SCHEMA) => held |= Privileges::USAGE,
            Securable::Schema(_) if reads || writes => held |= Privileges::USAGE,
            Securable::Schema(_) => {}
            Securable::Relation(_) => {
                if reads {
                    held |= Privileges::SELECT;
                }
                if roles.contains(&MAINTAIN) || roles.contains(&catalog.owner(object)) {
                    held |= Privileges::MAINTAIN;
                }
                if writes {
                    held |= Privileges::INSERT | Privileges::UPDATE | Privileges::DELETE;
                }
            }
            Securable::Column(relation, _) => {
                held |= self.privileges(Securable::Relation(relation), catalog);
            }
        }
        held
    }

    /// Those that it may grant to others.
    pub fn grantable(&self, object: Securable, catalog: &Catalog) -> Privileges {
        let Some(roles) = self.inherited() else { return Privileges::all() };
        let own = catalog.acl(object).grantable_by(roles, catalog.owner(object));
        match object {
            Securable::Column(relation, _) => {
                own | self.grantable(Securable::Relation(relation), catalog)
            }
            _ => own,
        }
    }

    /// Those on the relation or on at least one of its columns.
    pub fn privileges_on_any_column(&self, relation: Oid, catalog: &Catalog) -> Privileges {
        let roles = self.inherited().unwrap_or_default();
        let columns: Privileges =
            catalog.column_acls(relation).map(|(_, acl)| acl.privileges_of(roles)).collect();
        columns | self.privileges(Securable::Relation(relation), catalog)
    }

    /// Whether it has at least one of `wanted`.
    pub fn has(&self, wanted: Privileges, object: Securable, catalog: &Catalog) -> bool {
        self.privileges(object, catalog).intersects(wanted)
    }

    /// Whether it has `wanted` on each of `columns`, or on some column if none is named.
    pub fn has_on_columns(
        &self,
        wanted: Privileges,
        relation: Oid,
        columns: &[ColumnId],
        catalog: &Catalog,
    ) -> bool {
        if self.has(wanted, Securable::Relation(relation), catalog) {
            return true;
        }
        match columns {
            _ if !Privileges::all_on(SecurableKind::Column).contains(wanted) => false,
            [] => self.privileges_on_any_column(relation, catalog).contains(wanted),
            _ => {
                columns.iter().all(|id| self.has(wanted, Securable::Column(relation, *id), catalog))
            }
        }
    }

    /// # Errors
    /// 42501 unless it has at least one of `wanted`.
    pub fn require(&self, wanted: Privileges, object: Securable, catalog: &Catalog) -> Result<()> {
        match self.has(wanted, object, catalog) {
            true => Ok(()),
            false => Err(CatalogError::permission_denied(object, catalog)),
        }
    }

    /// # Errors
    /// 42501 unless it has the privileges of the object's owner.
    pub fn require_owner(&self, object: Securable, catalog: &Catalog) -> Result<()> {
        if self.owns(object, catalog) {
            return Ok(());
        }
        let (kind, name) = catalog.describe(object);
        Err(CatalogError::new("42501", format!("must be owner of {kind} {name}")))
    }

    /// `action` completes "must be superuser to".
    ///
    /// # Errors
    /// 42501 unless it is unrestricted.
    pub fn require_superuser(&self, action: &str) -> Result<()> {
        match self.is_unrestricted() {
            true => Ok(()),
            false => Err(CatalogError::new("42501", format!("must be superuser to {action}"))),
        }
    }

    /// Whether it may see the sessions and statements of `role`.
    pub fn sees_activity_of(&self, role: Oid) -> bool {
        self.inherits(READ_ALL_STATS) || (role != 0 && self.inherits(role))
    }

    /// Whether it may read the whole row that is stored under `key`.
    pub fn reads_row(&self, key: &Key, catalog: &Catalog) -> bool {
        let table = key.table().and_then(|id| catalog.table_by_storage(id));
        self.is_unrestricted()
            || table.is_some_and(|table| {
                self.has(Privileges::CONNECT, Securable::Database(table.database), catalog)
                    && self.has(Privileges::USAGE, Securable::Schema(table.schema), catalog)
                    && self.has(Privileges::SELECT, Securable::Relation(table.oid), catalog)
                    && !self.is_bound_by_policies(table, catalog)
            })
    }

    /// As [`keys::readable`], without the values of rows that it may not read.
    pub fn readable_key(&self, key: &Key, catalog: &Catalog) -> String {
        match key.table().zip(key.index()).map(|(table, index)| Key::index_prefix(table, index)) {
            Some(index) if index != *key && !self.reads_row(key, catalog) => {
                format!("{}/…", keys::readable(&index, catalog))
            }
            _ => keys::readable(key, catalog),
        }
    }
}

impl Catalog {
    /// Whether PUBLIC has EXECUTE on the routine.
    pub fn is_public_routine(&self, routine: Oid) -> bool {
        let stored = self.acls.get(&Securable::Routine(routine));
        stored.is_none_or(|acl| acl.privileges_of(&[]).contains(Privileges::EXECUTE))
    }

    /// `role` and the roles whose privileges it has. A membership that is not inherited ends a chain.
    pub fn inherited_roles(&self, role: Oid) -> Vec<Oid> {
        self.reachable_roles(role, is_inherited)
    }

    /// Whether `member` itself has been granted `role` WITH ADMIN OPTION.
    pub(crate) fn holds_admin_option(&self, member: Oid, role: Oid) -> bool {
        self.memberships(member).iter().any(|grant| grant.role == role && grant.admin_option)
    }

    /// The nearest holder of the ADMIN OPTION on `role` whose privileges `actor` has, now or after SET ROLE. Among the roles
    /// of one member the lowest OID wins, as in PostgreSQL.
    pub(crate) fn administrator(&self, actor: Oid, role: Oid) -> Option<Oid> {
        let mut seen = HashSet::new();
        for start in self.settable_roles(actor) {
            let mut open = VecDeque::from([start]);
            while let Some(next) = open.pop_front() {
                let Some(member) = self.role(next).filter(|_| seen.insert(next)) else { continue };
                if self.holds_admin_option(next, role) {
                    return Some(next);
                }
                let inherited = member.member_of.iter().filter(|grant| is_inherited(member, grant));
                open.extend(inherited.map(|grant| grant.role).collect::<BTreeSet<Oid>>());
            }
        }
        None
    }

    /// `role` and the roles that it may SET ROLE to. SET FALSE ends a chain.
    fn settable_roles(&self, role: Oid) -> Vec<Oid> {
        self.reachable_roles(role, |_, grant| !grant.forbids_set)
    }

    /// `role` and the roles that it is a member of, directly or through others.
    pub fn member_roles(&self, role: Oid) -> Vec<Oid> {
        self.reachable_roles(role, |_, _| true)
    }

    fn reachable_roles(
        &self,
        role: Oid,
        passes: fn(&RoleDescriptor, &RoleMembership) -> bool,
    ) -> Vec<Oid> {
        let (mut roles, mut seen, mut next) = (vec![role], HashSet::from([role]), 0);
        while let Some(member) = roles.get(next) {
            if let Some(member) = self.role(*member) {
                let grants = member.member_of.iter().filter(|grant| passes(member, grant));
                roles.extend(grants.map(|grant| grant.role).filter(|role| seen.insert(*role)));
            }
            next += 1;
        }
        roles
    }
}

fn is_inherited(member: &RoleDescriptor, grant: &RoleMembership) -> bool {
    grant.inherit_option.unwrap_or(member.inherit)
}
