//! Which clients get a session: password verifiers, LOGIN, CONNECT, CONNECTION LIMIT, reserved connections.
//!
//! A connection limit counts the client sessions of this node. Counting those of the cluster would
//! keep a node that is cut off from admitting anybody.

use super::Server;
use crate::session_core::ConnectParams;
use catalog::{Catalog, DatabaseDescriptor, Oid, Privileges, RoleDescriptor, Securable};
use core_domain::blocking::spawn_blocking;
use core_domain::time::cluster_micros;
use ddl::role::{is_password_of, mac, verifier};
use parking_lot::Mutex;
use settings::Actor;
use settings::system::SystemSettings;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Instant;

/// The client sessions of this node, by process id.
#[derive(Default)]
pub(crate) struct Logins(Mutex<HashMap<i32, Login>>);

struct Login {
    /// `None`: a name that is no role, which trust authentication admits.
    role: Option<Oid>,
    database: Oid,
}

impl Logins {
    /// Counts a new session until [`Logins::leave`]. As in PostgreSQL, superusers have no limits.
    ///
    /// # Errors
    /// 28000 for a role without LOGIN, 53300 beyond the role's or the database's limit, or if only reserved
    /// connections are left.
    pub fn enter(
        &self,
        pid: i32,
        role: Option<&RoleDescriptor>,
        database: &DatabaseDescriptor,
        settings: &SystemSettings,
    ) -> SqlResult<()> {
        if let Some(role) = role.filter(|role| !role.login) {
            let message = format!("role \"{}\" is not permitted to log in", role.name);
            return Err(SqlError::fatal(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, message)
                .with_hint("Connect under another name and use ALTER ROLE ... LOGIN."));
        }
        let mut logins = self.0.lock();
        let check = |limit: i32, kind: &str, name: &str, counts: &dyn Fn(&&Login) -> bool| {
            match usize::try_from(limit) {
                Ok(limit) if logins.values().filter(counts).count() >= limit => {
                    Err(SqlError::fatal(
                        sqlstate::TOO_MANY_CONNECTIONS,
                        format!("too many connections for {kind} \"{name}\""),
                    ))
                }
                _ => Ok(()),
            }
        };
        if !role.is_some_and(|role| role.superuser) {
            let reserved: usize = settings.number("superuser_reserved_connections");
            if reserved > 0 && logins.len() + reserved >= settings.number("max_connections") {
                return Err(SqlError::fatal(
                    sqlstate::TOO_MANY_CONNECTIONS,
                    "remaining connection slots are reserved for non-replication superuser connections",
                ));
            }
            if let Some(role) = role {
                check(role.connection_limit, "role", &role.name, &|l| l.role == Some(role.oid))?;
            }
            let (limit, oid) = (database.connection_limit, database.oid);
            check(limit, "database", &database.name, &|login| login.database == oid)?;
        }
        logins.insert(pid, Login { role: role.map(|role| role.oid), database: database.oid });
        Ok(())
    }

    pub fn leave(&self, pid: i32) {
        self.0.lock().remove(&pid);
    }
}

/// Unless the role may not log in, or its password has expired.
pub(crate) fn current_verifier(role: &RoleDescriptor) -> Option<&String> {
    role.password
        .as_ref()
        .filter(|_| role.login && role.valid_until.is_none_or(|until| cluster_micros() < until))
}

/// # Errors
/// While privileges are enforced: 28000 for a user that is no role, 42501 for one without CONNECT.
pub(crate) fn authorize(
    ConnectParams { user, needs_role, .. }: &ConnectParams,
    actor: Actor,
    database: &DatabaseDescriptor,
    catalog: &Catalog,
) -> SqlResult<()> {
    if (actor.is_enforced || *needs_role) && actor.role == 0 {
        return Err(SqlError::fatal(
            sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
            format!("role \"{user}\" does not exist"),
        ));
    }
    if actor.rights(database.oid, catalog).has(
        Privileges::CONNECT,
        Securable::Database(database.oid),
        catalog,
    ) {
        return Ok(());
    }
    let message = format!("permission denied for database \"{}\"", database.name);
    Err(SqlError::fatal(sqlstate::INSUFFICIENT_PRIVILEGE, message)
        .with_detail("User does not have CONNECT privilege."))
}

impl Server {
    /// Runs `check`, which tests a client's proof of its password, when it is that client's turn. `address` is `None` on the
    /// Unix socket.
    ///
    /// # Errors
    /// 28P01 if `check` returns `None`, or if too many attempts of this user from this address are waiting.
    pub async fn check_password<T>(
        &self,
        user: &str,
        address: Option<IpAddr>,
        check: impl Future<Output = Option<T>>,
    ) -> SqlResult<T> {
        let failed = || {
            SqlError::fatal(
                sqlstate::INVALID_PASSWORD,
                format!("password authentication failed for user \"{user}\""),
            )
        };
        let Some(wait) = self.throttle.take_turn((user, address), Instant::now()) else {
            return Err(failed().with_detail("Too many attempts have failed. Try again later."));
        };
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        let proof = check.await;
        match proof {
            Some(_) => self.throttle.succeed((user, address)),
            None => self.throttle.fail((user, address), Instant::now()),
        }
        proof.ok_or_else(failed)
    }

    /// Checks a password that a client has sent as it is. Returns the verifier that it fits.
    ///
    /// # Errors
    /// As [`check_password`](Self::check_password); the catalog cannot be read.
    pub async fn check_plain_password(
        &self,
        user: &str,
        password: &str,
        address: IpAddr,
    ) -> SqlResult<String> {
        let (stored, password) = (self.scram_secret(user).await?, password.to_owned());
        let check = move || match stored {
            Some(stored) => is_password_of(&password, &stored).then_some(stored),
            // It takes as long, so that the time does not tell which roles exist.
            None => verifier("unknown role").ok().and(None),
        };
        self.check_password(user, Some(address), async { spawn_blocking(check).await.ok()? }).await
    }

    /// The stored SCRAM-SHA-256 verifier ("SCRAM-SHA-256$4096:salt$stored:server"); `None` if the
    /// role is unknown, may not log in, or has no password.
    ///
    /// # Errors
    /// The catalog cannot be read.
    pub async fn scram_secret(&self, user: &str) -> SqlResult<Option<String>> {
        let catalog = self.catalog.for_login().await?;
        Ok(catalog.role_named(user).and_then(|role| current_verifier(role)).cloned())
    }

    /// The salt to show for a user without a verifier. Like a real one, it is the same on every node
    /// and after a restart, so it does not tell which roles exist.
    pub fn mock_salt(&self, user: &str) -> [u8; 16] {
        // A key of its own: clients choose `user`, and must not obtain signatures of causal tokens.
        let key = mac(&self.config.token_key, b"mock SCRAM salt");
        *mac(&key, user.as_bytes()).first_chunk().expect("a MAC has 32 bytes")
    }
}
