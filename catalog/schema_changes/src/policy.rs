//! CREATE, ALTER and DROP POLICY, and ALTER TABLE ... ROW LEVEL SECURITY. Partitions inherit none of it.

use crate::CatalogChange;
use catalog::builtin::class;
use catalog::policy::PolicyDescriptor;
use catalog::{Oid, Result, TableDescriptor};
use sql_error::{SqlError, sqlstate};
use syntax::schema::PolicyCommand;

/// # Errors
/// 42710 if the name is taken, 42601 for an expression that the policy's command does not use.
pub fn create_policy(change: &mut CatalogChange, table: Oid, new: PolicyDescriptor) -> Result<Oid> {
    let oid = change.allocate_oid();
    put_policy(change, change.edit_table(table)?, PolicyDescriptor { oid, ..new })?;
    Ok(oid)
}

/// # Errors
/// 42704 if there is no such policy, and those of [`create_policy`].
pub fn alter_policy(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    alter: impl FnOnce(&mut PolicyDescriptor),
) -> Result<()> {
    let mut table = change.edit_table(table)?;
    let at = position(&table, name)?;
    let mut policy = table.row_security.policies.remove(at);
    alter(&mut policy);
    put_policy(change, table, policy)
}

/// # Errors
/// 42704 if there is no such policy.
pub fn drop_policy(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    if_exists: bool,
) -> Result<()> {
    let table = change.table(table)?;
    let at = position(&table, name);
    if at.is_err() && if_exists {
        let table = &table.name;
        change
            .notice(format!("policy \"{name}\" for relation \"{table}\" does not exist, skipping"));
        return Ok(());
    }
    remove_policy(change, table.oid, table.row_security.policies[at?].oid);
    Ok(())
}

/// `None` leaves a flag as it is.
pub fn set_row_security(
    change: &mut CatalogChange,
    table: Oid,
    enabled: Option<bool>,
    forced: Option<bool>,
) -> Result<()> {
    let mut table = change.edit_table(table)?;
    let security = &mut table.row_security;
    security.enabled = enabled.unwrap_or(security.enabled);
    security.forced = forced.unwrap_or(security.forced);
    change.put_table(table);
    Ok(())
}

pub(crate) fn remove_policy(change: &mut CatalogChange, table: Oid, oid: Oid) {
    let Ok(mut table) = change.edit_table(table) else { return };
    table.row_security.policies.retain(|own| own.oid != oid);
    change.put_table(table);
    change.drop_comments(class::POLICY, oid, None);
}

fn put_policy(
    change: &mut CatalogChange,
    mut table: TableDescriptor,
    policy: PolicyDescriptor,
) -> Result<()> {
    match policy.command {
        PolicyCommand::Select | PolicyCommand::Delete if policy.with_check.is_some() => {
            return Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                "WITH CHECK cannot be applied to SELECT or DELETE",
            ));
        }
        PolicyCommand::Insert if policy.using.is_some() => {
            return Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                "only WITH CHECK expression allowed for INSERT",
            ));
        }
        _ => {}
    }
    let policies = &mut table.row_security.policies;
    let Err(at) = policies.binary_search_by(|own| own.name.cmp(&policy.name)) else {
        let message =
            format!("policy \"{}\" for table \"{}\" already exists", policy.name, table.name);
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    };
    policies.insert(at, policy);
    change.put_table(table);
    Ok(())
}

fn position(table: &TableDescriptor, name: &str) -> Result<usize> {
    table.row_security.policies.iter().position(|own| own.name == name).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("policy \"{name}\" for table \"{}\" does not exist", table.name),
        )
    })
}
