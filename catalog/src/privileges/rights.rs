//! What one role may do in one database.

use crate::builtin::roles::{
    DATABASE_OWNER, MAINTAIN, READ_ALL_DATA, READ_ALL_STATS, WRITE_ALL_DATA,
};
use crate::snapshot::role_graph::{self, is_among, may_set_role};
use crate::{
    Catalog, ColumnId, Oid, Privileges, Result, RoleDescriptor, Securable, TableDescriptor, keys,
    temporary,
};
use core_domain::Key;
use sql_error::{SqlError, sqlstate};
use syntax::schema::SecurableKind;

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
        let mut inherited = role_graph::inherited_roles(catalog, role);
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

    pub fn inherited(&self) -> Option<&[Oid]> {
        self.inherited.as_deref()
    }

    /// Whether it has the privileges of `role` without SET ROLE.
    pub fn inherits(&self, role: Oid) -> bool {
        self.inherited().is_none_or(|roles| roles.contains(&role))
    }

    /// Whether a chain of memberships leads to `role`, whatever their options. That alone gives it no rights.
    pub fn is_member(&self, role: Oid, catalog: &Catalog) -> bool {
        self.inherits(role)
            || is_among(role, &role_graph::member_roles(catalog, self.role), self.database_owner)
    }

    /// Whether it may SET ROLE to `role`, or give it an object.
    pub fn may_become(&self, role: Oid, catalog: &Catalog) -> bool {
        self.is_unrestricted() || may_set_role(catalog, self.role, role, self.database_owner)
    }

    /// Whether it may grant `role`: the ADMIN OPTION belongs to a role whose privileges it has, now or after SET ROLE.
    pub fn may_administer(&self, role: Oid, catalog: &Catalog) -> bool {
        self.is_unrestricted() || role_graph::administrator(catalog, self.role, role).is_some()
    }

    /// Whether it, or a role that it is a member of, holds `role` WITH ADMIN OPTION.
    pub fn is_admin(&self, role: Oid, catalog: &Catalog) -> bool {
        let mut grants = role_graph::member_roles(catalog, self.role)
            .into_iter()
            .flat_map(|own| catalog.memberships(own));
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
            Securable::Database(_) | Securable::Routine(_) | Securable::Type(_) => {}
            Securable::Schema(temporary::TEMPORARY_SCHEMA) => held |= Privileges::USAGE,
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
        let acls = catalog.column_acls(relation).filter(|(id, _)| !id.is_of_system_column());
        let columns: Privileges = acls.map(|(_, acl)| acl.privileges_of(roles)).collect();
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
            false => Err(crate::permission_denied(object, catalog)),
        }
    }

    /// # Errors
    /// 42501 unless it has the privileges of the object's owner.
    pub fn require_owner(&self, object: Securable, catalog: &Catalog) -> Result<()> {
        if self.owns(object, catalog) {
            return Ok(());
        }
        let (kind, name) = catalog.describe(object);
        Err(SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            format!("must be owner of {kind} {name}"),
        ))
    }

    /// `action` completes "must be superuser to".
    ///
    /// # Errors
    /// 42501 unless it is unrestricted.
    pub fn require_superuser(&self, action: &str) -> Result<()> {
        match self.is_unrestricted() {
            true => Ok(()),
            false => Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("must be superuser to {action}"),
            )),
        }
    }

    /// Whether it may see the sessions and statements of `role`.
    pub fn sees_activity_of(&self, role: Oid) -> bool {
        self.inherits(READ_ALL_STATS) || (role != 0 && self.inherits(role))
    }

    /// Whether it may read the whole row that is stored under `key`.
    pub fn reads_row(&self, key: &Key, catalog: &Catalog) -> bool {
        let table = key.table().and_then(|id| catalog.table_by_storage(id));
        self.reads_table(table.map(|table| table.oid), catalog)
    }

    /// Whether it may read every row of a table. Only an unrestricted role may, if the table is gone.
    pub fn reads_table(&self, table: Option<Oid>, catalog: &Catalog) -> bool {
        let table = table.and_then(|oid| catalog.table(oid));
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

    /// Whether the table's policies limit the rows that this role reads and writes.
    pub fn is_bound_by_policies(&self, table: &TableDescriptor, catalog: &Catalog) -> bool {
        table.row_security.enabled
            && !self.has_attribute(|role| role.bypass_rls, catalog)
            && (table.row_security.forced || !self.inherits(table.owner))
    }
}

pub fn permission_denied(object: Securable, catalog: &Catalog) -> SqlError {
    let (kind, name) = catalog.describe(object);
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for {kind} {name}"))
}
