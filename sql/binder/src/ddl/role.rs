//! Role statements.

use super::database_oid;
use super::grant::bind_grant;
use crate::planned::ddl;
use crate::state::Binder;
use catalog::Oid;
use catalog::builtin::roles::is_predefined;
use plan::{DdlPlan, Planned};
use sql_error::SqlError;
use syntax::Result;
use syntax::ast::{RoleSpec, Stmt};

pub(crate) fn resolve_role(binder: &Binder<'_>, role: &RoleSpec) -> Result<Oid> {
    let name = match role {
        RoleSpec::Name(name) => name.name.as_str(),
        RoleSpec::CurrentUser => binder.context.user,
        RoleSpec::SessionUser => binder.context.session_user,
        RoleSpec::Public => {
            return Err(SqlError::new("42704", "role \"public\" does not exist"));
        }
    };
    let found = binder.context.catalog.role_named(name);
    found
        .map(|r| r.oid)
        .ok_or_else(|| SqlError::new("42704", format!("role \"{name}\" does not exist")))
}

/// A role that may be altered.
fn own_role(binder: &Binder<'_>, role: &RoleSpec) -> Result<Oid> {
    let oid = resolve_role(binder, role)?;
    if is_predefined(oid) {
        let message =
            format!("role name \"{}\" is reserved", binder.context.catalog.role_name(oid));
        return Err(SqlError::new("42939", message).with_detail("Cannot alter reserved roles."));
    }
    Ok(oid)
}

pub(super) fn role_list(binder: &Binder<'_>, roles: &[RoleSpec]) -> Result<Vec<Oid>> {
    roles.iter().map(|role| resolve_role(binder, role)).collect()
}

/// The role of GRANTED BY; `None` if the clause is ignored. A dump's GRANT may name a superuser that only its source has.
fn membership_grantor(
    binder: &mut Binder<'_>,
    grantor: &RoleSpec,
    is_revoke: bool,
) -> Result<Option<Oid>> {
    let named = resolve_role(binder, grantor);
    if binder.context.privilege_rules == datum::PgVersion::V18 && (is_revoke || named.is_ok()) {
        return named.map(Some);
    }
    let (rights, catalog) = (binder.context.rights, binder.context.catalog);
    let recorded =
        named.ok().filter(|oid| rights.inherits(*oid) || rights.may_become(*oid, catalog));
    if recorded.is_none() && !is_revoke {
        binder.found.ignore("GRANTED BY", "the current role cannot act for such a role");
    }
    Ok(recorded)
}

pub(super) fn role_statement(binder: &mut Binder<'_>, stmt: &Stmt) -> Result<Planned> {
    match stmt {
        Stmt::CreateRole { name, options, member_of, members, admins } => {
            let plan = DdlPlan::CreateRole {
                name: name.name.clone(),
                options: options.clone(),
                member_of: role_list(binder, member_of)?,
                members: role_list(binder, members)?,
                admins: role_list(binder, admins)?,
                creator: (binder.context.privilege_rules == datum::PgVersion::V18
                    && !binder.context.rights.is_unrestricted())
                .then(|| binder.context.rights.role()),
            };
            Ok(ddl(plan, "CREATE ROLE"))
        }
        Stmt::AlterRole { role, options } => {
            let plan =
                DdlPlan::AlterRole { role: own_role(binder, role)?, options: options.clone() };
            Ok(ddl(plan, "ALTER ROLE"))
        }
        Stmt::RenameRole { role, name } => {
            let role = own_role(binder, &RoleSpec::Name(role.clone()))?;
            Ok(ddl(DdlPlan::RenameRole { role, name: name.name.clone() }, "ALTER ROLE"))
        }
        Stmt::AlterRoleSetting { role, database, setting, value } => {
            let plan = DdlPlan::AlterSettings {
                role: role.as_ref().map_or(Ok(0), |r| own_role(binder, r))?,
                database: database.as_ref().map_or(Ok(0), |d| database_oid(binder, d))?,
                setting: setting.clone(),
                value: value.clone(),
            };
            Ok(ddl(plan, "ALTER ROLE"))
        }
        Stmt::DropRole { names, if_exists } => {
            let mut roles = Vec::new();
            let mut missing = Vec::new();
            for name in names {
                match (resolve_role(binder, name), name) {
                    (Ok(oid), _) if roles.contains(&oid) => {}
                    (Ok(oid), _) => roles.push(oid),
                    (Err(_), RoleSpec::Name(name)) if *if_exists => missing.push(name.name.clone()),
                    (Err(error), _) => return Err(error),
                }
            }
            Ok(ddl(DdlPlan::DropRoles { roles, missing }, "DROP ROLE"))
        }
        Stmt::GrantRole { roles, to, options, grantor, revoke, cascade, alters_group } => {
            let grantor = match grantor {
                Some(grantor) => membership_grantor(binder, grantor, *revoke)?,
                None => None,
            };
            let roles: Result<Vec<Oid>> =
                roles.iter().map(|r| resolve_role(binder, &RoleSpec::Name(r.clone()))).collect();
            let plan = DdlPlan::GrantRole {
                roles: roles?,
                to: role_list(binder, to)?,
                options: *options,
                grantor,
                revoke: *revoke,
                cascade: *cascade,
            };
            let tag = if *revoke { "REVOKE ROLE" } else { "GRANT ROLE" };
            Ok(ddl(plan, if *alters_group { "ALTER ROLE" } else { tag }))
        }
        Stmt::Grant(grant) => bind_grant(binder, grant),
        Stmt::AlterLargeObject { oid, owner } => {
            let change = plan::LargeObjectChange::Owner(resolve_role(binder, owner)?);
            Ok(ddl(DdlPlan::LargeObjects(vec![*oid], change), "ALTER LARGE OBJECT"))
        }
        Stmt::ReassignOwned { roles, to } => {
            let (roles, to) = (role_list(binder, roles)?, resolve_role(binder, to)?);
            Ok(ddl(DdlPlan::ReassignOwned { roles, to }, "REASSIGN OWNED"))
        }
        Stmt::DropOwned { roles, cascade } => Ok(ddl(
            DdlPlan::DropOwned { roles: role_list(binder, roles)?, cascade: *cascade },
            "DROP OWNED",
        )),
        _ => Err(SqlError::unsupported("this statement")),
    }
}
