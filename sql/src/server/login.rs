//! Which clients get a session: password verifiers, LOGIN, CONNECTION LIMIT.
//!
//! A connection limit counts the client sessions of this node. Counting those of the cluster would
//! keep a node that is cut off from admitting anybody.

use crate::error::{SqlError, SqlResult};
use crate::exec::ddl::role::mac;
use crate::server::Server;
use catalog::{DatabaseDescriptor, Oid, RoleDescriptor};
use parking_lot::Mutex;
use std::collections::HashMap;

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
    /// 28000 for a role without LOGIN, 53300 beyond the role's or the database's limit.
    pub fn enter(
        &self,
        pid: i32,
        role: Option<&RoleDescriptor>,
        database: &DatabaseDescriptor,
    ) -> SqlResult<()> {
        if let Some(role) = role.filter(|role| !role.login) {
            let message = format!("role \"{}\" is not permitted to log in", role.name);
            return Err(SqlError::fatal("28000", message)
                .with_hint("Connect under another name and use ALTER ROLE ... LOGIN."));
        }
        let mut logins = self.0.lock();
        let check = |limit: i32, kind: &str, name: &str, counts: &dyn Fn(&&Login) -> bool| {
            match usize::try_from(limit) {
                Ok(limit) if logins.values().filter(counts).count() >= limit => Err(
                    SqlError::fatal("53300", format!("too many connections for {kind} \"{name}\"")),
                ),
                _ => Ok(()),
            }
        };
        if !role.is_some_and(|role| role.superuser) {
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

impl Server {
    /// The stored SCRAM-SHA-256 verifier ("SCRAM-SHA-256$4096:salt$stored:server"); `None` if the
    /// role is unknown, may not log in, or has no password.
    ///
    /// # Errors
    /// The catalog cannot be read.
    pub async fn scram_secret(&self, user: &str) -> SqlResult<Option<String>> {
        let catalog = self.catalog.for_login().await?;
        let now = crate::session::now_micros();
        let role = catalog
            .role_named(user)
            .filter(|role| role.login && role.valid_until.is_none_or(|until| now < until));
        Ok(role.and_then(|role| role.password.clone()))
    }

    /// The salt to show for a user without a verifier. Like a real one, it is the same on every node
    /// and after a restart, so it does not tell which roles exist.
    pub fn mock_salt(&self, user: &str) -> [u8; 16] {
        // A key of its own: clients choose `user`, and must not obtain signatures of causal tokens.
        let key = mac(&self.config.token_key, b"mock SCRAM salt");
        *mac(&key, user.as_bytes()).first_chunk().expect("a MAC has 32 bytes")
    }
}
