//! CREATE, ALTER and DROP ROLE.

pub mod membership;
pub mod owned;

use crate::{CatalogChange, MembershipRules, namespace};
use catalog::builtin::{BOOTSTRAP_ROLE, class, roles};
use catalog::{ObjectKey, Oid, Result, RoleDescriptor};
use sql_error::SqlError;

/// CREATE ROLE; `role.oid` is ignored.
pub fn create_role(change: &mut CatalogChange, mut role: RoleDescriptor) -> Result<Oid> {
    expect_free_role(change, &role.name)?;
    role.oid = change.allocate_oid();
    let oid = role.oid;
    change.put_role(role);
    Ok(oid)
}

pub fn alter_role(
    change: &mut CatalogChange,
    oid: Oid,
    alter: impl FnOnce(&mut RoleDescriptor),
) -> Result<()> {
    let role = change.catalog.role(oid);
    let role = role.ok_or_else(|| SqlError::no_role(&oid.to_string()))?;
    let mut role = RoleDescriptor::clone(role);
    alter(&mut role);
    change.put_role(role);
    Ok(())
}

pub fn rename_role(change: &mut CatalogChange, oid: Oid, to: &str) -> Result<()> {
    expect_free_role(change, to)?;
    alter_role(change, oid, |role| role.name = to.to_owned())
}

/// DROP ROLE.
///
/// # Errors
/// 2BP01 if one owns something, has privileges or has granted a membership; 55006 if one is the session's own.
pub fn drop_roles(change: &mut CatalogChange, roles: &[Oid], rules: MembershipRules) -> Result<()> {
    let mut grants = membership::grants_outliving(change, roles, rules);
    roles.iter().try_for_each(|oid| drop_role(change, *oid, grants.remove(oid).unwrap_or_default()))
}

fn drop_role(change: &mut CatalogChange, oid: Oid, grants: Vec<String>) -> Result<()> {
    let role = change.catalog.role(oid);
    let role = role.ok_or_else(|| SqlError::no_role(&oid.to_string()))?;
    if oid == change.role {
        return Err(SqlError::new("55006", "current user cannot be dropped"));
    }
    if roles::is_predefined(oid) {
        let what =
            format!("cannot drop role {} because it is required by the database system", role.name);
        return Err(SqlError::new("2BP01", what));
    }
    let owned = [owned::dependents_of_role(change, oid), grants].concat();
    if oid == BOOTSTRAP_ROLE || !owned.is_empty() {
        let what =
            format!("role \"{}\" cannot be dropped because some objects depend on it", role.name);
        let error = SqlError::new("2BP01", what);
        return Err(if owned.is_empty() { error } else { error.with_detail(owned.join("\n")) });
    }
    let members = change.catalog.roles();
    let members = members.filter(|r| r.member_of.iter().any(|m| m.role == oid));
    for member in members.map(|r| r.oid).collect::<Vec<Oid>>() {
        alter_role(change, member, |role| role.member_of.retain(|m| m.role != oid))?;
    }
    let scopes = change.catalog.settings.keys().filter(|(_, role)| *role == oid);
    for scope in scopes.copied().collect::<Vec<_>>() {
        namespace::reset_settings(change, scope.0, scope.1);
    }
    change.catalog.remove_role(oid);
    change.touched.insert(ObjectKey::Role(oid));
    change.drop_comments(class::AUTHID, oid, None);
    Ok(())
}

fn expect_free_role(change: &CatalogChange, name: &str) -> Result<()> {
    if change.catalog.role_named(name).is_some() {
        let what = format!("role \"{name}\" already exists");
        return Err(SqlError::new("42710", what));
    }
    if matches!(name, "public" | "none") || name.starts_with("pg_") {
        let what = format!("role name \"{name}\" is reserved");
        return Err(SqlError::new("42939", what));
    }
    Ok(())
}
