//! The two ways to open a session: [`Server::connect`] for a client, and [`Server::open_internal`] for the server's own work.
//!
//! An internal session has one role, which it cannot leave, and is security-restricted from its start. No caller can choose
//! otherwise. `sql/executor/src/execution/roles.rs` decides which user code runs in it.

mod background;
mod internal;

use crate::server::{Server, login};
use crate::session_core::{ConnectParams, SessionCore, identity};
use crate::state::Session;
use crate::state::transaction::Block;
use crate::transaction::notifications;
use catalog::{Catalog, DatabaseDescriptor, RoleDescriptor, older_dumps};
use core_domain::time::cluster_micros;
use datum::PgVersion;
use futures::future::BoxFuture;
use settings::registry::{at, limit_position, position};
use settings::{Settings, UNPRIVILEGED};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;

/// How long a connected edge node looks for a database that its copy lacks.
const EDGE_PATIENCE: Duration = Duration::from_millis(500);

/// What an internal session starts with, whatever its role and its database were given.
const INTERNAL_SETTINGS: [(&str, &str); 5] = [
    ("consistency", "strong"),
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("statement_timeout", "0"),
    ("transaction_timeout", "0"),
];

/// A session that no client drives. It needs neither LOGIN nor CONNECT.
pub struct InternalSession<'a> {
    pub role: InternalRole<'a>,
    pub database: &'a Arc<DatabaseDescriptor>,
    /// Its `application_name`.
    pub name: &'a str,
    /// On top of [`INTERNAL_SETTINGS`].
    pub settings: &'a [(&'a str, &'a str)],
    /// The version that its statements are written for. `None`: that of the role's own sessions.
    pub version: Option<PgVersion>,
}

#[derive(Clone, Copy)]
pub enum InternalRole<'a> {
    Role(&'a RoleDescriptor),
    /// Has only the privileges of PUBLIC.
    Unprivileged,
}

impl Server {
    /// Opens a client's session.
    ///
    /// # Errors
    /// 3D000 no such database, 42704/22023 a wrong option, 57P03 shutting down, 28000 a role
    /// without LOGIN, 42501 one without CONNECT, 53300 beyond a CONNECTION LIMIT.
    pub async fn connect(self: &Arc<Self>, params: ConnectParams) -> SqlResult<Session> {
        self.refuse_sessions_in_shutdown()?;
        let name = match params.database.as_str() {
            "" => params.user.as_str(),
            name => name,
        };
        let (catalog, database) = self.find_database(name).await?;
        if !database.allow_connections && params.is_client() {
            return Err(SqlError::fatal(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("database \"{name}\" is not currently accepting connections"),
            ));
        }
        let role = catalog.role_named(&params.user).map(Arc::as_ref);
        let core = self.new_core(&params, role, &database).await;
        let actor = core.effective().identity.actor;
        login::authorize(&params, actor, &database, &catalog)?;
        if params.is_for_replication {
            self.require_centre("a replication connection").map_err(fatal)?;
            let rights = actor.rights(database.oid, &catalog);
            identity::require_replication(&rights, &catalog, "start WAL sender").map_err(fatal)?;
        }
        apply_stored_settings(&core, &catalog);
        let asked = [options(&params.options)?, params.settings.clone()].concat();
        for (name, value) in &asked {
            core.authorize_setting(name, Some(value), &catalog)
                .and_then(|()| core.settings.lock().set_reset_value(name, value))
                .map_err(fatal)?;
        }
        core.settings.lock().choose_version().map_err(fatal)?;
        if self.can_dump_at_15(&core, &asked, database.oid).await {
            core.settings.lock().pin_version(PgVersion::V15);
        }
        if params.is_client() {
            self.logins.enter(core.pid, role, &database, &self.settings.current())?;
        }
        self.sessions.insert(core.clone());
        Session::open(self.clone(), core, database).await
    }

    /// `catalog` has the session's role and database.
    ///
    /// # Errors
    /// 57P03 shutting down.
    pub async fn open_internal(
        self: &Arc<Self>,
        internal: InternalSession<'_>,
        catalog: &Catalog,
    ) -> SqlResult<Session> {
        self.refuse_sessions_in_shutdown()?;
        let role = match internal.role {
            InternalRole::Role(role) => Some(role),
            InternalRole::Unprivileged => None,
        };
        let user = role.map_or(UNPRIVILEGED, |role| &role.name).to_owned();
        let params = ConnectParams { user, ..ConnectParams::default() };
        let core = self.new_core(&params, role, internal.database).await;
        core.settings.lock().make_internal();
        apply_stored_settings(&core, catalog);
        internal.apply(&mut core.settings.lock())?;
        self.sessions.insert(core.clone());
        Session::open(self.clone(), core, internal.database.clone()).await
    }

    /// `pg_dump` refuses a newer server, and does not tell its own version. So it gets the older one, unless it has `asked` for a
    /// version or its dump would lose something.
    async fn can_dump_at_15(
        &self,
        core: &SessionCore,
        asked: &[(String, String)],
        database: u32,
    ) -> bool {
        let program = core.settings.lock().show("application_name").unwrap_or_default();
        if !matches!(&*program, "pg_dump" | "pg_dumpall")
            || asked.iter().any(|(name, _)| name.eq_ignore_ascii_case("postgresql_version"))
        {
            return false;
        }
        let keeps_all = async {
            let catalog = self.catalog.refresh().await?;
            if &*program == "pg_dumpall" {
                return Ok(older_dumps::keeps_roles(&catalog));
            }
            let txn = sql_base::records::begin_reading(&*self.kv).await?;
            let subscriptions = self.services.subscriptions.get()?.list(&*txn).await?;
            Ok(subscriptions.iter().all(|own| own.database != database)
                && older_dumps::keeps_database(&catalog, database))
        };
        let keeps_all: SqlResult<bool> = Box::pin(keeps_all).await;
        keeps_all.unwrap_or(false)
    }

    fn refuse_sessions_in_shutdown(&self) -> SqlResult<()> {
        if self.is_shutting_down() {
            return Err(SqlError::fatal(
                sqlstate::CANNOT_CONNECT_NOW,
                "the database system is shutting down",
            ));
        }
        Ok(())
    }

    async fn new_core(
        self: &Arc<Self>,
        params: &ConnectParams,
        role: Option<&RoleDescriptor>,
        database: &Arc<DatabaseDescriptor>,
    ) -> Arc<SessionCore> {
        let mut settings = Settings::new(&params.user, self.settings.for_login().await);
        if let Some(role) = role {
            settings.know_role(at::SESSION_AUTHORIZATION, role);
        }
        if let Some(locale) = &database.locale {
            for (name, value) in
                [("lc_collate", &locale.lc_collate), ("lc_ctype", &locale.lc_ctype)]
            {
                if let Some((at, value)) = position(name).zip(value.as_deref()) {
                    settings.publish(at, value);
                }
            }
        }
        let role = settings.effective().identity.actor.role;
        Arc::new(SessionCore::new(
            self.sessions.new_pid(),
            rand_secret(),
            params,
            role,
            database,
            settings,
            &self.shared.resources,
        ))
    }

    pub async fn find_database(
        self: &Arc<Self>,
        name: &str,
    ) -> SqlResult<(Arc<Catalog>, Arc<DatabaseDescriptor>)> {
        let mut catalog = self.catalog.for_login().await?;
        if catalog.database_named(name).is_none() {
            catalog = match self.kv.edge() {
                Some(_) => self.catalog.refresh_or_recall(EDGE_PATIENCE).await.unwrap_or(catalog),
                None => self.catalog.refresh().await?,
            };
        }
        let database = catalog.database_named(name).cloned().ok_or_else(|| {
            SqlError::fatal(
                sqlstate::INVALID_CATALOG_NAME,
                format!("database \"{name}\" does not exist"),
            )
        })?;
        Ok((catalog, database))
    }
}

impl InternalSession<'_> {
    fn apply(&self, settings: &mut Settings) -> SqlResult<()> {
        settings.set_reset_value("application_name", self.name)?;
        for (name, value) in INTERNAL_SETTINGS.iter().chain(self.settings) {
            settings.set_reset_value(name, value)?;
        }
        let Some(version) = self.version else { return settings.choose_version() };
        settings.pin_version(version);
        Ok(())
    }
}

/// Those of ALTER ROLE and ALTER DATABASE.
fn apply_stored_settings(core: &SessionCore, catalog: &Catalog) {
    let identity = core.effective().identity.clone();
    for (name, value) in catalog.settings_for(core.database_oid, identity.actor.role) {
        let allowed = match position(name) {
            _ if limit_position(name).is_some() => continue,
            Some(at::ROLE) if identity.internal.is_some() => continue,
            Some(at::ROLE) => core.authorize_setting(name, Some(value), catalog),
            _ => Ok(()),
        };
        // A stored value that has become invalid must not lock everyone out.
        if let Err(error) = allowed.and_then(|()| core.settings.lock().set_reset_value(name, value))
        {
            tracing::warn!(target: "sql::server::connect", %error, name, "stored setting ignored");
        }
    }
}

fn fatal(mut error: SqlError) -> SqlError {
    error.severity = sql_error::Severity::Fatal;
    error
}

/// A secret that others cannot guess from the sessions before: seeded by the system once per use.
fn rand_secret() -> i32 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(cluster_micros()) as i32
}

/// Splits `-c a=b --c-d=e` as PostgreSQL does: blanks separate, a backslash keeps the next character.
fn options(text: &str) -> SqlResult<Vec<(String, String)>> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => word.extend(chars.next()),
            c if c.is_whitespace() => {
                if !word.is_empty() {
                    words.push(std::mem::take(&mut word));
                }
            }
            c => word.push(c),
        }
    }
    if !word.is_empty() {
        words.push(word);
    }
    let mut list = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let assignment = if word == "-c" {
            words.next().unwrap_or_default()
        } else if let Some(rest) = word.strip_prefix("--") {
            rest.to_owned()
        } else if let Some(rest) = word.strip_prefix("-c") {
            rest.to_owned()
        } else {
            return Err(SqlError::fatal(
                sqlstate::SYNTAX_ERROR,
                format!("invalid command-line argument for server process: {word}"),
            ));
        };
        let Some((name, value)) = assignment.split_once('=') else {
            return Err(SqlError::fatal(
                sqlstate::SYNTAX_ERROR,
                format!("-c {assignment} requires a value"),
            ));
        };
        list.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(list)
}

impl Session {
    async fn open(
        server: Arc<Server>,
        core: Arc<SessionCore>,
        database: Arc<DatabaseDescriptor>,
    ) -> SqlResult<Self> {
        let counters = server.monitor.databases.of(database.oid);
        counters.lock().sessions += u64::from(core.is_client);
        let mut session = Self::new(server, core, database, counters, false);
        // A token given as a connection option is checked like one given by SET.
        let token = session.core.settings.lock().get(at::CAUSAL_TOKEN).to_string();
        if !token.is_empty() {
            session.accept_token(&token).await?;
        }
        session.core.settings.lock().take_changes();
        Ok(session)
    }

    /// Rolls back; the connection is gone.
    pub fn close(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.meter.counters.lock().rollbacks += u64::from(self.txn.block != Block::None);
            self.abort().await;
            self.core.advisory.close().await;
        })
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.is_stand_in {
            return;
        }
        notifications::stop_listening(self);
        self.core.temporary_slots.lock().clear();
        self.temporary.committed = None;
        self.temporary.free(&self.server);
        if let Some(proxied) = self.core.proxied.get() {
            self.server.custody.note_departure(proxied.address.session);
        }
        self.server.forget(self.core.pid);
    }
}

#[cfg(test)]
mod tests {
    use super::options;

    #[test]
    fn options_are_read_in_both_spellings() {
        let read = options(r"-c consistency=causal --search-path=a,\ b -cwork_mem=8MB").unwrap();
        let read: Vec<(&str, &str)> = read.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        let expected = [("consistency", "causal"), ("search_path", "a, b"), ("work_mem", "8MB")];
        assert_eq!(read, expected);
        assert!(options("-x").is_err());
    }
}
