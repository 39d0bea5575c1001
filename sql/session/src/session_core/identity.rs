//! The role that a session acts as: SET ROLE, SET SESSION AUTHORIZATION, and what follows from the role for a statement.

use super::SessionCore;
use catalog::routine::{PseudoType, RoutineDescriptor, RoutineType};
use catalog::shadowing::NameScope;
use catalog::text_search::SearchClass;
use catalog::{Catalog, Oid, Privileges, Rights, Securable};
use settings::registry::{SPECS, at, is_for_superusers, position};
use settings::{Actor, Delegate, Effective};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use syntax::locks::TableLockMode;

/// What a plan may do while it runs.
#[derive(Clone, Default)]
pub(crate) struct Authority {
    pub rights: Rights,
    /// The search path, without the schemas that the role may not use.
    pub schemas: Arc<[String]>,
    /// Of the identity columns that the plan may fill. That needs no privilege on the sequence.
    pub identity_sequences: Vec<Oid>,
    /// `None`: the routines that it calls run as the session's current role.
    pub delegate: Option<Delegate>,
    /// It belongs to a cursor, which another role may fetch from.
    pub keeps_role: bool,
    /// The tables of the plan. The routines that it calls may not alter them.
    pub tables: Vec<Oid>,
    /// It calls routines in the middle of a schema change, so they may not make another.
    pub changes_schema: bool,
}

impl Authority {
    pub fn new(effective: &Effective, database: Oid, catalog: &Catalog) -> Self {
        let rights = effective.identity.actor.rights(database, catalog);
        Self::with(rights, &effective.schemas, database, catalog)
    }

    pub fn name_scope<'a>(&'a self, database: Oid, catalog: &'a Catalog) -> NameScope<'a> {
        NameScope { catalog, database, search_path: &self.schemas, rights: &self.rights }
    }

    pub(crate) fn with(
        rights: Rights,
        path: &Arc<[String]>,
        database: Oid,
        catalog: &Catalog,
    ) -> Self {
        let is_usable = |name: &&String| {
            let schema = catalog.schema_oid(database, name);
            schema.is_none_or(|oid| rights.has(Privileges::USAGE, Securable::Schema(oid), catalog))
        };
        let schemas = match rights.is_unrestricted() {
            true => path.clone(),
            false => path.iter().filter(is_usable).cloned().collect(),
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
        self.rights.require(wanted, Securable::Relation(sequence), catalog)
    }

    /// The binder has checked the calls in a statement, but not those in indexes, partition keys and other stored text.
    ///
    /// # Errors
    /// 42501.
    pub fn authorize_call(&self, routine: &RoutineDescriptor, catalog: &Catalog) -> SqlResult<()> {
        let may_execute =
            |oid: Oid| self.rights.has(Privileges::EXECUTE, Securable::Routine(oid), catalog);
        // CREATE TRIGGER and CREATE AGGREGATE check the functions that they name.
        if self.rights.is_unrestricted()
            || matches!(routine.returns, RoutineType::Pseudo(PseudoType::Trigger))
            || routine.oid < catalog::FIRST_NORMAL_OID
            || catalog.is_public_routine(routine.oid)
            || may_execute(routine.oid)
            || catalog.routines_of(routine.database).any(|own| {
                own.aggregate().is_some()
                    && own.routines_used().into_iter().any(|step| step == routine.oid)
                    && may_execute(own.oid)
            })
        {
            return Ok(());
        }
        Err(catalog::permission_denied(Securable::Routine(routine.oid), catalog))
    }

    /// For a plan that holds `tables` to write them.
    pub fn writing(mut self, tables: &[(Oid, TableLockMode)], catalog: &Catalog) -> Self {
        let written = tables.iter().filter(|(_, mode)| *mode == TableLockMode::RowExclusive);
        let written = written.filter_map(|(table, _)| catalog.table(*table));
        // A partition shares the identities of its ancestors.
        let owners = written.flat_map(|table| catalog.ancestors(table.oid).chain([table]));
        let columns = owners.flat_map(|table| &table.columns);
        self.identity_sequences =
            columns.filter_map(|column| Some(column.identity?.sequence)).collect();
        self
    }
}

/// The role's present name, or else the one that the session knows it by.
pub(crate) fn role_name<'a>(actor: Actor, known: &'a str, catalog: &'a Catalog) -> &'a str {
    actor.name(known, catalog)
}

impl SessionCore {
    /// The search path for the code of `delegate`. `None`: the session's own, whose role has those privileges anyway.
    pub(crate) fn path_for(&self, delegate: Delegate, catalog: &Catalog) -> Option<Vec<String>> {
        let settings = self.settings.lock();
        let current = settings.effective().identity.actor.rights(self.database_oid, catalog);
        (!current.may_become(delegate.role, catalog))
            .then(|| settings.guarded_path(delegate, &current, self.database_oid, catalog))
    }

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
                    .may_become(role.oid, catalog)
                {
                    return Err(SqlError::new(
                        sqlstate::INSUFFICIENT_PRIVILEGE,
                        format!("permission denied to set role \"{name}\""),
                    ));
                }
                self.settings.lock().know_role(at::ROLE, role);
                Ok(())
            }
            (Some(setting), Some(value)) if names_search_config(setting) => {
                let (parts, path) =
                    (syntax::identifiers(value).unwrap_or_default(), &self.effective().schemas);
                match catalog.resolve_search_object(
                    SearchClass::Configuration,
                    self.database_oid,
                    path,
                    &parts,
                ) {
                    Some(_) => Ok(()),
                    None => Err(SqlError::invalid_parameter(format!(
                        "invalid value for parameter \"{name}\": \"{value}\""
                    ))),
                }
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
    pub(crate) fn set_session_user(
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
                    sqlstate::INSUFFICIENT_PRIVILEGE,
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
        sqlstate::INSUFFICIENT_PRIVILEGE,
        format!("permission denied to set parameter \"{}\"", SPECS[setting].name),
    ))
}

fn no_role(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("role \"{name}\" does not exist"))
}

/// # Errors
/// 42501. `action` completes "permission denied to".
pub fn require_replication(rights: &Rights, catalog: &Catalog, action: &str) -> SqlResult<()> {
    if rights.has_attribute(|role| role.replication, catalog) {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied to {action}"))
        .with_detail("Only roles with the REPLICATION attribute may do that."))
}

pub(crate) fn names_search_config(setting: usize) -> bool {
    SPECS[setting].name == "default_text_search_config"
}
