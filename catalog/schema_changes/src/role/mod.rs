//! CREATE, ALTER and DROP ROLE.

use super::{CatalogChange, MembershipRules};
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::database::RoleDescriptor;
use crate::error::CatalogError;
use crate::persistence::ObjectKey;
use crate::privileges::predefined;
use crate::virtual_tables::class;
use crate::{Oid, Result};

impl CatalogChange {
    /// CREATE ROLE; `role.oid` is ignored.
    pub fn create_role(&mut self, mut role: RoleDescriptor) -> Result<Oid> {
        self.expect_free_role(&role.name)?;
        role.oid = self.allocate_oid();
        let oid = role.oid;
        self.put_role(role);
        Ok(oid)
    }

    pub fn alter_role(&mut self, oid: Oid, alter: impl FnOnce(&mut RoleDescriptor)) -> Result<()> {
        let role = self.catalog.role(oid);
        let role = role.ok_or_else(|| CatalogError::no_role(&oid.to_string()))?;
        let mut role = RoleDescriptor::clone(role);
        alter(&mut role);
        self.put_role(role);
        Ok(())
    }

    pub fn rename_role(&mut self, oid: Oid, to: &str) -> Result<()> {
        self.expect_free_role(to)?;
        self.alter_role(oid, |role| role.name = to.to_owned())
    }

    /// DROP ROLE.
    ///
    /// # Errors
    /// 2BP01 if one owns something, has privileges or has granted a membership; 55006 if one is the session's own.
    pub fn drop_roles(&mut self, roles: &[Oid], rules: MembershipRules) -> Result<()> {
        let mut grants = self.grants_outliving(roles, rules);
        roles
            .iter()
            .try_for_each(|oid| self.drop_role(*oid, grants.remove(oid).unwrap_or_default()))
    }

    fn drop_role(&mut self, oid: Oid, grants: Vec<String>) -> Result<()> {
        let role = self.catalog.role(oid);
        let role = role.ok_or_else(|| CatalogError::no_role(&oid.to_string()))?;
        if oid == self.role {
            return Err(CatalogError::new("55006", "current user cannot be dropped"));
        }
        if predefined::is_predefined(oid) {
            let what = format!(
                "cannot drop role {} because it is required by the database system",
                role.name
            );
            return Err(CatalogError::new("2BP01", what));
        }
        let owned = [self.dependents_of_role(oid), grants].concat();
        if oid == BOOTSTRAP_ROLE || !owned.is_empty() {
            let what = format!(
                "role \"{}\" cannot be dropped because some objects depend on it",
                role.name
            );
            let error = CatalogError::new("2BP01", what);
            return Err(if owned.is_empty() { error } else { error.detail(owned.join("\n")) });
        }
        let members = self.catalog.roles.values();
        let members = members.filter(|r| r.member_of.iter().any(|m| m.role == oid));
        for member in members.map(|r| r.oid).collect::<Vec<Oid>>() {
            self.alter_role(member, |role| role.member_of.retain(|m| m.role != oid))?;
        }
        let scopes = self.catalog.settings.keys().filter(|(_, role)| *role == oid);
        for scope in scopes.copied().collect::<Vec<_>>() {
            self.reset_settings(scope.0, scope.1);
        }
        self.catalog.remove_role(oid);
        self.touched.insert(ObjectKey::Role(oid));
        self.drop_comments(class::AUTHID, oid, None);
        Ok(())
    }

    pub(super) fn put_role(&mut self, role: RoleDescriptor) {
        self.touched.insert(ObjectKey::Role(role.oid));
        self.catalog.put_role(role);
    }

    fn expect_free_role(&self, name: &str) -> Result<()> {
        if self.catalog.role_named(name).is_some() {
            let what = format!("role \"{name}\" already exists");
            return Err(CatalogError::new("42710", what));
        }
        if matches!(name, "public" | "none") || name.starts_with("pg_") {
            let what = format!("role name \"{name}\" is reserved");
            return Err(CatalogError::new("42939", what));
        }
        Ok(())
    }
}
