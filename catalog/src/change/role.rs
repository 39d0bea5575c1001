//! Roles and their memberships.

use super::CatalogChange;
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::database::{MembershipOptions, RoleDescriptor, RoleMembership};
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
    /// 2BP01 if it owns something or has privileges, 55006 if it is the session's own.
    pub fn drop_role(&mut self, oid: Oid) -> Result<()> {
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
        let owned = self.dependents_of_role(oid);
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

    /// GRANT role TO member.
    pub fn grant_role(&mut self, role: Oid, member: Oid, admin_option: bool) -> Result<()> {
        let admin = admin_option.then_some(true);
        let options = MembershipOptions { admin, ..MembershipOptions::default() };
        self.grant_role_with(role, member, options, None)
    }

    /// The same with any options. An existing membership keeps its grantor, and the options that are not named.
    pub fn grant_role_with(
        &mut self,
        role: Oid,
        member: Oid,
        options: MembershipOptions,
        grantor: Option<Oid>,
    ) -> Result<()> {
        if role == predefined::DATABASE_OWNER || member == predefined::DATABASE_OWNER {
            let what = "role \"pg_database_owner\" cannot have explicit members or be a member of any role";
            return Err(CatalogError::new("0LP01", what));
        }
        if self.catalog.member_roles(role).contains(&member) {
            let name = |oid| self.catalog.role_name(oid);
            let (role, member) = (name(role), name(member));
            let what = format!("role \"{role}\" is a member of role \"{member}\"");
            return Err(CatalogError::new("0LP01", what));
        }
        let grantor = grantor.unwrap_or(self.role);
        let mut was_member = false;
        self.alter_role(member, |descriptor| {
            match descriptor.member_of.iter_mut().find(|m| m.role == role) {
                Some(existing) => {
                    let before = existing.clone();
                    // The creator of a role has only the ADMIN OPTION. Its own grant is a second membership in PostgreSQL.
                    if grantor == member && existing.grantor != member && existing.admin_option {
                        (existing.inherit_option, existing.forbids_set) = (None, false);
                        existing.grantor = member;
                    }
                    existing.apply(options);
                    was_member = *existing == before;
                }
                None => {
                    let mut membership = RoleMembership::new(role, grantor);
                    membership.apply(options);
                    descriptor.member_of.push(membership);
                }
            }
        })?;
        if was_member {
            let name = |oid| self.catalog.role_name(oid);
            let message =
                format!("role \"{}\" is already a member of role \"{}\"", name(member), name(role));
            self.notice(message);
        }
        Ok(())
    }

    /// REVOKE role FROM member. If `options` names any, the membership stays and loses only those.
    pub fn revoke_role(
        &mut self,
        role: Oid,
        member: Oid,
        options: MembershipOptions,
    ) -> Result<()> {
        self.alter_role(member, |descriptor| {
            if options == MembershipOptions::default() {
                descriptor.member_of.retain(|m| m.role != role);
            } else if let Some(m) = descriptor.member_of.iter_mut().find(|m| m.role == role) {
                m.apply(options);
            }
        })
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
