//! Role statements, and SYSTEM_USER.

use super::Binder;
use super::alter::ddl;
use catalog::Oid;
use catalog::builtin::roles::is_predefined;
use expr::Expr;
use plan::{DdlPlan, Planned};
use syntax::ast::{Pos, RoleSpec, Stmt};
use syntax::{PlanError, Result};

impl Binder<'_> {
    pub(crate) fn role(&self, role: &RoleSpec) -> Result<Oid> {
        let name = match role {
            RoleSpec::Name(name) => name.name.as_str(),
            RoleSpec::CurrentUser => self.context.user,
            RoleSpec::SessionUser => self.context.session_user,
            RoleSpec::Public => {
                return Err(PlanError::new("42704", "role \"public\" does not exist"));
            }
        };
        let found = self.context.catalog.role_named(name);
        found
            .map(|r| r.oid)
            .ok_or_else(|| PlanError::new("42704", format!("role \"{name}\" does not exist")))
    }

    /// SYSTEM_USER, where no column or variable has that name.
    pub(super) fn system_user(&self, pos: Pos) -> Result<Expr> {
        // A column that is added later would take over the name in stored text.
        if self.notes.borrow().is_some() {
            return Err(PlanError::unsupported("SYSTEM_USER in a stored definition")
                .hint("Write pg_catalog.system_user() instead."));
        }
        Ok(self.resolver.resolve_scalar("system_user", Vec::new(), self.at(pos))?)
    }

    /// A role that may be altered.
    fn own_role(&self, role: &RoleSpec) -> Result<Oid> {
        let oid = self.role(role)?;
        if is_predefined(oid) {
            let message =
                format!("role name \"{}\" is reserved", self.context.catalog.role_name(oid));
            return Err(PlanError::new("42939", message).detail("Cannot alter reserved roles."));
        }
        Ok(oid)
    }

    pub(super) fn role_list(&self, roles: &[RoleSpec]) -> Result<Vec<Oid>> {
        roles.iter().map(|role| self.role(role)).collect()
    }

    /// The role of GRANTED BY; `None` if the clause is ignored. A dump's GRANT may name a superuser that only its source has.
    fn membership_grantor(&mut self, grantor: &RoleSpec, is_revoke: bool) -> Result<Option<Oid>> {
        let named = self.role(grantor);
        if self.context.privilege_rules == datum::PgVersion::V18 && (is_revoke || named.is_ok()) {
            return named.map(Some);
        }
        let (rights, catalog) = (self.context.rights, self.context.catalog);
        let recorded =
            named.ok().filter(|oid| rights.inherits(*oid) || rights.may_become(*oid, catalog));
        if recorded.is_none() && !is_revoke {
            self.ignore("GRANTED BY", "the current role cannot act for such a role");
        }
        Ok(recorded)
    }

    pub(crate) fn role_statement(&mut self, stmt: &Stmt) -> Result<Planned> {
        match stmt {
            Stmt::CreateRole { name, options, member_of, members, admins } => {
                let plan = DdlPlan::CreateRole {
                    name: name.name.clone(),
                    options: options.clone(),
                    member_of: self.role_list(member_of)?,
                    members: self.role_list(members)?,
                    admins: self.role_list(admins)?,
                    creator: (self.context.privilege_rules == datum::PgVersion::V18
                        && !self.context.rights.is_unrestricted())
                    .then(|| self.context.rights.role()),
                };
                Ok(ddl(plan, "CREATE ROLE"))
            }
            Stmt::AlterRole { role, options } => {
                let plan =
                    DdlPlan::AlterRole { role: self.own_role(role)?, options: options.clone() };
                Ok(ddl(plan, "ALTER ROLE"))
            }
            Stmt::RenameRole { role, name } => {
                let role = self.own_role(&RoleSpec::Name(role.clone()))?;
                Ok(ddl(DdlPlan::RenameRole { role, name: name.name.clone() }, "ALTER ROLE"))
            }
            Stmt::AlterRoleSetting { role, database, setting, value } => {
                let plan = DdlPlan::AlterSettings {
                    role: role.as_ref().map_or(Ok(0), |r| self.own_role(r))?,
                    database: database.as_ref().map_or(Ok(0), |d| self.database_oid(d))?,
                    setting: setting.clone(),
                    value: value.clone(),
                };
                Ok(ddl(plan, "ALTER ROLE"))
            }
            Stmt::DropRole { names, if_exists } => {
                let mut roles = Vec::new();
                let mut missing = Vec::new();
                for name in names {
                    match (self.role(name), name) {
                        (Ok(oid), _) => roles.push(oid),
                        (Err(_), RoleSpec::Name(name)) if *if_exists => {
                            missing.push(name.name.clone())
                        }
                        (Err(error), _) => return Err(error),
                    }
                }
                Ok(ddl(DdlPlan::DropRoles { roles, missing }, "DROP ROLE"))
            }
            Stmt::GrantRole { roles, to, options, grantor, revoke, cascade } => {
                let grantor = match grantor {
                    Some(grantor) => self.membership_grantor(grantor, *revoke)?,
                    None => None,
                };
                let roles: Result<Vec<Oid>> =
                    roles.iter().map(|r| self.role(&RoleSpec::Name(r.clone()))).collect();
                let plan = DdlPlan::GrantRole {
                    roles: roles?,
                    to: self.role_list(to)?,
                    options: *options,
                    grantor,
                    revoke: *revoke,
                    cascade: *cascade,
                };
                Ok(ddl(plan, if *revoke { "REVOKE ROLE" } else { "GRANT ROLE" }))
            }
            Stmt::Grant(grant) => self.grant(grant),
            Stmt::ReassignOwned { roles, to } => {
                let (roles, to) = (self.role_list(roles)?, self.role(to)?);
                Ok(ddl(DdlPlan::ReassignOwned { roles, to }, "REASSIGN OWNED"))
            }
            Stmt::DropOwned { roles, cascade } => Ok(ddl(
                DdlPlan::DropOwned { roles: self.role_list(roles)?, cascade: *cascade },
                "DROP OWNED",
            )),
            _ => Err(PlanError::unsupported("this statement")),
        }
    }
}
