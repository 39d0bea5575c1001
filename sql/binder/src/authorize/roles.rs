//! Privilege checks for role commands.
//!
//! Under the rules of PostgreSQL 15, CREATEROLE manages every role that is no superuser. Under those of 18 it manages only the roles
//! that it holds WITH ADMIN OPTION, and passes on only the attributes that it has.

use super::{Authorizer, denied};
use catalog::{Oid, Securable};
use datum::PgVersion;
use syntax::Result;
use syntax::options::RoleOptions;

impl Authorizer<'_> {
    pub(super) fn create_role(&self, options: &RoleOptions, member_of: &[Oid]) -> Result<()> {
        if options.superuser == Some(true) {
            self.rights.require_superuser("create superusers")?;
        }
        if self.rules == PgVersion::V18 {
            self.require_attributes(options, |option| option == Some(true), "create")?;
        } else if options.replication == Some(true) {
            self.rights.require_superuser("create replication users")?;
        } else if options.bypass_rls == Some(true) {
            self.rights.require_superuser("create bypassrls users")?;
        }
        self.require_create_role("create")?;
        member_of.iter().try_for_each(|role| self.grant_role(*role))
    }

    pub(super) fn alter_role(&self, oid: Oid, options: &RoleOptions) -> Result<()> {
        if self.is_superuser(oid) || options.superuser.is_some() {
            self.rights.require_superuser("alter superuser roles or change superuser attribute")?;
        }
        if self.rules == PgVersion::V18 {
            self.require_attributes(options, |option| option.is_some(), "alter")?;
        } else if self.catalog.role(oid).is_some_and(|role| role.replication)
            || options.replication.is_some()
        {
            self.rights
                .require_superuser("alter replication roles or change replication attribute")?;
        } else if options.bypass_rls.is_some() {
            self.rights.require_superuser("change bypassrls attribute")?;
        }
        let is_password_only = *options
            == RoleOptions { password: options.password.clone(), ..RoleOptions::default() };
        match self.manages(oid) || (oid == self.rights.role() && is_password_only) {
            true => Ok(()),
            false => Err(denied("permission denied")),
        }
    }

    /// `action` is a verb, such as "drop".
    pub(super) fn manage_role(&self, role: Oid, action: &str) -> Result<()> {
        if self.is_superuser(role) {
            self.rights.require_superuser(&format!("{action} superusers"))?;
        }
        match self.manages(role) {
            true => Ok(()),
            false => Err(denied(format!("permission denied to {action} role"))),
        }
    }

    pub(super) fn grant_role(&self, role: Oid) -> Result<()> {
        if self.is_superuser(role) {
            self.rights.require_superuser("alter superusers")?;
        }
        match self.manages(role) || self.rights.may_administer(role, self.catalog) {
            true => Ok(()),
            false => Err(denied(format!(
                "must have admin option on role \"{}\"",
                self.catalog.role_name(role)
            ))),
        }
    }

    /// For GRANTED BY and ALTER DEFAULT PRIVILEGES FOR ROLE: it has the privileges of `role`, now or after SET ROLE.
    pub(super) fn require_privileges_of(&self, role: Oid) -> Result<()> {
        if self.rights.inherits(role) { Ok(()) } else { self.require_member(role) }
    }

    /// Zero stands for all roles, or all databases.
    pub(super) fn alter_settings(&self, role: Oid, database: Oid) -> Result<()> {
        match (role, database) {
            (0, 0) => Ok(self.rights.require_superuser("alter settings globally")?),
            (0, _) => self.require_owner(Securable::Database(database)),
            _ if role == self.rights.role() => Ok(()),
            _ => self.manage_role(role, "alter"),
        }
    }

    /// REASSIGN OWNED and DROP OWNED.
    pub(super) fn act_for<'r>(
        &self,
        mut roles: impl Iterator<Item = &'r Oid>,
        action: &str,
    ) -> Result<()> {
        match roles.all(|role| self.rights.inherits(*role)) {
            true => Ok(()),
            false => Err(denied(format!("permission denied to {action} objects"))),
        }
    }

    pub(super) fn require_create_role(&self, action: &str) -> Result<()> {
        match self.has_create_role() {
            true => Ok(()),
            false => Err(denied(format!("permission denied to {action} role"))),
        }
    }

    /// It must have each of CREATEDB, REPLICATION and BYPASSRLS whose option `counts`.
    fn require_attributes(
        &self,
        options: &RoleOptions,
        counts: fn(Option<bool>) -> bool,
        action: &str,
    ) -> Result<()> {
        let (rights, catalog) = (self.rights, self.catalog);
        let attributes = [
            ("CREATEDB", options.create_db, rights.has_attribute(|own| own.create_db, catalog)),
            (
                "REPLICATION",
                options.replication,
                rights.has_attribute(|own| own.replication, catalog),
            ),
            ("BYPASSRLS", options.bypass_rls, rights.has_attribute(|own| own.bypass_rls, catalog)),
        ];
        match attributes.into_iter().find(|(_, option, has)| counts(*option) && !has) {
            Some((name, ..)) => Err(denied(format!("permission denied to {action} role"))
                .with_detail(format!("Only roles with the {name} attribute may set it."))),
            None => Ok(()),
        }
    }

    fn manages(&self, role: Oid) -> bool {
        self.has_create_role()
            && (self.rules == PgVersion::V15 || self.rights.may_administer(role, self.catalog))
    }

    fn has_create_role(&self) -> bool {
        self.rights.has_attribute(|role| role.create_role, self.catalog)
    }

    fn is_superuser(&self, role: Oid) -> bool {
        self.catalog.role(role).is_some_and(|role| role.superuser)
    }
}
