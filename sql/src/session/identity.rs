//! The role that a session acts as: SET ROLE, SET SESSION AUTHORIZATION, and what follows from the role for a statement.

use super::{Session, SessionCore};
use crate::error::{SqlError, SqlResult};
use crate::settings::registry::{SPECS, at, is_for_superusers, position};
use crate::settings::{Actor, Effective};
use catalog::{Catalog, Oid, Privileges, Rights, Securable};
use planner::TableLockMode;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What a plan may do while it runs.
#[derive(Clone, Default)]
pub(crate) struct Authority {
    pub rights: Rights,
    /// The search path, without the schemas that the role may not use.
    pub schemas: Arc<[String]>,
    /// Of the identity columns that the plan may fill. That needs no privilege on the sequence.
    pub identity_sequences: Vec<Oid>,
    /// The role that one of the server's own sessions evaluates a user's expressions for.
    pub on_behalf_of: Option<Actor>,
    /// The tables of the plan. The routines that it calls may not alter them.
    pub tables: Vec<Oid>,
    /// It calls routines in the middle of a schema change, so they may not make another.
    pub changes_schema: bool,
}

impl Authority {
    pub fn new(effective: &Effective, database: Oid, catalog: &Catalog) -> Self {
        let rights = effective.identity.actor.rights(database, catalog);
        let is_usable = |name: &&String| {
            let schema = catalog.schema_oid(database, name);
            schema.is_none_or(|oid| rights.has(Privileges::USAGE, Securable::Schema(oid), catalog))
        };
        let schemas = match rights.is_unrestricted() {
            true => effective.schemas.clone(),
            false => effective.schemas.iter().filter(is_usable).cloned().collect(),
        };
        Self { rights, schemas, ..Self::default() }
    }

    /// # Errors
    /// 42501.
    pub fn authorize_nextval(&self, sequence: Oid, catalog: &Catalog) -> SqlResult<()> {
        if self.identity_sequences.contains(&sequence) {
            return Ok(());
        }
        let wanted = Privileges::USAGE | Privileges::UPDATE;
        Ok(self.rights.require(wanted, Securable::Relation(sequence), catalog)?)
    }

    /// For a plan that holds `tables` to write them.
    pub fn writing(mut self, tables: &[(Oid, TableLockMode)], catalog: &Catalog) -> Self {
        let written = tables.iter().filter(|(_, mode)| *mode == TableLockMode::RowExclusive);
        let columns =
            written.filter_map(|(table, _)| catalog.table(*table)).flat_map(|table| &table.columns);
        self.identity_sequences =
            columns.filter_map(|column| Some(column.identity?.sequence)).collect();
        self
    }
}

/// The role's present name, or else the one that the session knows it by.
pub(super) fn role_name<'a>(actor: Actor, known: &'a str, catalog: &'a Catalog) -> &'a str {
    catalog.role(actor.role).map_or(known, |role| &role.name)
}

impl SessionCore {
    /// Checks that the session may give a setting this value. Call it before the value is set.
    ///
    /// # Errors
    /// 42501; 22023 for a role that does not exist.
    pub(crate) fn authorize_setting(
        &self,
        name: &str,
        value: Option<&str>,
        catalog: &Catalog,
    ) -> SqlResult<()> {
        let identity = self.effective().identity.clone();
        if let Some(at::ROLE) = position(name) {
            self.settings.lock().check_role_change(name)?;
        }
        match (position(name), value) {
            (Some(at::ROLE), Some("none") | None) | (None, _) => Ok(()),
            (Some(at::ROLE), Some(name)) => {
                let Some(role) = catalog.role_named(name) else {
                    return self.expect_own_name(name);
                };
                if !identity
                    .session_actor
                    .rights(self.database_oid, catalog)
                    .is_member(role.oid, catalog)
                {
                    return Err(SqlError::new(
                        "42501",
                        format!("permission denied to set role \"{name}\""),
                    ));
                }
                self.settings.lock().know_role(at::ROLE, role);
                Ok(())
            }
            (Some(setting), _) => {
                authorize_setting(setting, &identity.actor.rights(self.database_oid, catalog))
            }
        }
    }

    /// SET SESSION AUTHORIZATION. `None` returns to the login role.
    ///
    /// # Errors
    /// 42501 unless the login role is a superuser; 22023 for a role that does not exist.
    pub(super) fn set_session_user(
        &self,
        user: Option<&str>,
        local: bool,
        catalog: &Catalog,
    ) -> SqlResult<()> {
        self.settings.lock().check_role_change("session_authorization")?;
        let user = user.filter(|user| **user != *self.user);
        if let Some(name) = user {
            let role = catalog.role_named(name).ok_or_else(|| no_role(name))?;
            let login = Actor { role: self.login_role, ..self.effective().identity.actor };
            if role.oid != login.role && !login.rights(self.database_oid, catalog).is_unrestricted()
            {
                return Err(SqlError::new(
                    "42501",
                    format!("permission denied to set session authorization \"{name}\""),
                ));
            }
            self.settings.lock().know_role(at::SESSION_AUTHORIZATION, role);
        }
        let in_transaction = self.in_transaction.load(Ordering::Acquire);
        self.settings.lock().set_session_user(user, local, local || in_transaction);
        Ok(())
    }

    /// A user that trust has admitted without a role may name itself.
    fn expect_own_name(&self, name: &str) -> SqlResult<()> {
        if self.login_role == 0 && *name == *self.user { Ok(()) } else { Err(no_role(name)) }
    }
}

/// # Errors
/// 42501 if only superusers may change the setting.
pub(crate) fn authorize_setting(setting: usize, rights: &Rights) -> SqlResult<()> {
    if !is_for_superusers(setting) || rights.is_unrestricted() {
        return Ok(());
    }
    Err(SqlError::new(
        "42501",
        format!("permission denied to set parameter \"{}\"", SPECS[setting].name),
    ))
}

fn no_role(name: &str) -> SqlError {
    SqlError::new("22023", format!("role \"{name}\" does not exist"))
}

impl Session {
    /// The catalog for a check outside a snapshot. The cached one may lack a REVOKE of another node.
    pub(super) async fn catalog_for_checks(&self) -> SqlResult<Arc<Catalog>> {
        match self.txn.catalog.is_none() && self.effective.identity.actor.is_enforced {
            true => self.with_temporary(self.server.catalog.for_login().await?),
            false => self.catalog().await,
        }
    }

    /// Removes the detail of an error if it shows values that the session may not read.
    pub fn redact(&self, error: &mut SqlError) {
        let Some((table, columns)) = error.shown_columns.take() else { return };
        let catalog = self.known_catalog();
        let may_read = |actor: Actor| {
            !actor.is_enforced
                || catalog.as_ref().is_some_and(|catalog| {
                    let rights = actor.rights(self.database.oid, catalog);
                    rights.has_on_columns(Privileges::SELECT, table, &columns, catalog)
                        && !catalog
                            .table(table)
                            .is_some_and(|own| rights.is_bound_by_policies(own, catalog))
                })
        };
        // The error's rollback may have ended a SET LOCAL ROLE.
        if !may_read(self.effective.identity.actor) || !may_read(self.last_actor) {
            error.detail = None;
        }
    }
}
