//! CREATE, ALTER and DROP POLICY, and ALTER TABLE ... ROW LEVEL SECURITY. Partitions inherit none of it.

use super::CatalogChange;
use crate::policy::{PolicyCommand, PolicyDescriptor};
use crate::virtual_tables::class;
use crate::{CatalogError, Oid, Result, TableDescriptor};

impl CatalogChange {
    /// # Errors
    /// 42710 if the name is taken, 42601 for an expression that the policy's command does not use.
    pub fn create_policy(&mut self, table: Oid, new: PolicyDescriptor) -> Result<Oid> {
        let oid = self.allocate_oid();
        self.put_policy(self.edit_table(table)?, PolicyDescriptor { oid, ..new })?;
        Ok(oid)
    }

    /// # Errors
    /// 42704 if there is no such policy, and those of [`create_policy`](Self::create_policy).
    pub fn alter_policy(
        &mut self,
        table: Oid,
        name: &str,
        alter: impl FnOnce(&mut PolicyDescriptor),
    ) -> Result<()> {
        let mut table = self.edit_table(table)?;
        let at = position(&table, name)?;
        let mut policy = table.row_security.policies.remove(at);
        alter(&mut policy);
        self.put_policy(table, policy)
    }

    /// # Errors
    /// 42704 if there is no such policy.
    pub fn drop_policy(&mut self, table: Oid, name: &str, if_exists: bool) -> Result<()> {
        let table = self.table(table)?;
        let at = position(&table, name);
        if at.is_err() && if_exists {
            let table = &table.name;
            self.notice(format!(
                "policy \"{name}\" for relation \"{table}\" does not exist, skipping"
            ));
            return Ok(());
        }
        self.remove_policy(table.oid, table.row_security.policies[at?].oid);
        Ok(())
    }

    /// `None` leaves a flag as it is.
    pub fn set_row_security(
        &mut self,
        table: Oid,
        enabled: Option<bool>,
        forced: Option<bool>,
    ) -> Result<()> {
        let mut table = self.edit_table(table)?;
        let security = &mut table.row_security;
        security.enabled = enabled.unwrap_or(security.enabled);
        security.forced = forced.unwrap_or(security.forced);
        self.put_table(table);
        Ok(())
    }

    pub(super) fn remove_policy(&mut self, table: Oid, oid: Oid) {
        let Ok(mut table) = self.edit_table(table) else { return };
        table.row_security.policies.retain(|own| own.oid != oid);
        self.put_table(table);
        self.drop_comments(class::POLICY, oid, None);
    }

    /// For DROP OWNED. A policy that names no other role is dropped.
    pub(super) fn remove_from_policies(&mut self, role: Oid, rights: &crate::Rights) -> Result<()> {
        let before = self.catalog.clone();
        for (table, policy) in before.policies() {
            if table.database != self.database || !policy.roles.contains(&role) {
                continue;
            }
            if !self.may_clear(table.owner, rights) {
                let message = format!(
                    "policy \"{}\" for table \"{}\" was not changed",
                    policy.name, table.name
                );
                self.notices_push("01006", message, None);
            } else if policy.roles.iter().all(|own| *own == role) {
                self.remove_policy(table.oid, policy.oid);
            } else {
                self.alter_policy(table.oid, &policy.name, |own| {
                    own.roles.retain(|own| *own != role)
                })?;
            }
        }
        Ok(())
    }

    fn put_policy(&mut self, mut table: TableDescriptor, policy: PolicyDescriptor) -> Result<()> {
        match policy.command {
            PolicyCommand::Select | PolicyCommand::Delete if policy.with_check.is_some() => {
                return Err(CatalogError::new(
                    "42601",
                    "WITH CHECK cannot be applied to SELECT or DELETE",
                ));
            }
            PolicyCommand::Insert if policy.using.is_some() => {
                return Err(CatalogError::new(
                    "42601",
                    "only WITH CHECK expression allowed for INSERT",
                ));
            }
            _ => {}
        }
        let policies = &mut table.row_security.policies;
        let Err(at) = policies.binary_search_by(|own| own.name.cmp(&policy.name)) else {
            let message =
                format!("policy \"{}\" for table \"{}\" already exists", policy.name, table.name);
            return Err(CatalogError::new("42710", message));
        };
        policies.insert(at, policy);
        self.put_table(table);
        Ok(())
    }
}

fn position(table: &TableDescriptor, name: &str) -> Result<usize> {
    table.row_security.policies.iter().position(|own| own.name == name).ok_or_else(|| {
        CatalogError::new(
            "42704",
            format!("policy \"{name}\" for table \"{}\" does not exist", table.name),
        )
    })
}
