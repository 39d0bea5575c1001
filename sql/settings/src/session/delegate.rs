//! User code that runs as another role than the session's, although no SECURITY DEFINER says so: the functions of an
//! index during its build, or the triggers that a cascade fires.
//!
//! The two roles need not trust each other. A [`Restriction`] protects the session from the code, and
//! [`Settings::guarded_path`] protects the code from the session.

use super::Settings;
use crate::domain;
use crate::registry::{at, position};
use catalog::snapshot::search_guard::SearchGuard;
use catalog::temporary::is_temporary;
use catalog::{Catalog, Oid, Privileges, Rights, Securable};
use sql_error::{SqlError, SqlResult, sqlstate};

/// `current_user` of code that has only the privileges of PUBLIC. No role can have this name.
pub const UNPRIVILEGED: &str = "pg_unprivileged";

/// The role that some code runs as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delegate {
    /// Zero has only the privileges of PUBLIC.
    pub role: Oid,
    pub restriction: Restriction,
    /// That of the table or domain that the code belongs to.
    pub schema: Option<Oid>,
}

/// PostgreSQL's security-restricted operation: the code can neither see nor leave state in the session. Everything
/// that the code calls inherits it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Restriction {
    #[default]
    None,
    /// The code may defer triggers, which later fire with its role and its restriction.
    AllowsDeferral,
    Full,
}

impl Settings {
    /// The search path for the code of `delegate`, when `caller` lacks that role. It ends with a [`SearchGuard`].
    ///
    /// It loses the schemas in which the caller may create objects, except the schema of the code and those that the
    /// delegate's own sessions start with. It also loses `pg_catalog`, which is then searched first.
    pub fn guarded_path(
        &self,
        delegate: Delegate,
        caller: &Rights,
        database: Oid,
        catalog: &Catalog,
    ) -> Vec<String> {
        let user = catalog.role(delegate.role).map_or(UNPRIVILEGED, |role| &role.name);
        let stored = catalog.settings_for(database, delegate.role);
        let stored = stored.into_iter().rfind(|(name, _)| position(name) == Some(at::SEARCH_PATH));
        let at_login = stored.map_or(&**self.system.value(at::SEARCH_PATH), |(_, path)| path);
        let at_login = domain::search_path(at_login, user);
        let is_open = |schema: Securable| {
            let acl = catalog.acl(schema);
            let creators =
                acl.items().iter().filter(|item| item.privileges.contains(Privileges::CREATE));
            let mut creators = creators.map(|item| item.grantee).chain([catalog.owner(schema)]);
            caller.has(Privileges::CREATE, schema, catalog)
                || creators.any(|role| caller.is_member(role, catalog))
        };
        let mut path = domain::search_path(self.get(at::SEARCH_PATH), user);
        path.retain(|name| name != "pg_catalog");
        path.retain(|name| {
            catalog.schema_oid(database, name).is_some_and(|oid| {
                delegate.schema == Some(oid)
                    || !is_temporary(oid)
                        && (at_login.contains(name) || !is_open(Securable::Schema(oid)))
            })
        });
        path.push(SearchGuard::new(delegate.role, database, catalog).path_entry());
        path
    }
}

/// `action` completes "cannot".
pub fn restricted<T>(action: &str) -> SqlResult<T> {
    Err(SqlError::new(
        sqlstate::INSUFFICIENT_PRIVILEGE,
        format!("cannot {action} within security-restricted operation"),
    ))
}
