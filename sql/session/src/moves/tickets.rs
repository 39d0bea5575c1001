//! A ticket stands for a session's login, so that the session can move without its password. Only the proxy gets it.
//!
//! It expires, and the session's node renews it. It is void once the role, the database, the password or the client's login method
//! has changed. The new node also checks LOGIN, CONNECT and the connection limits, as for any login.

use crate::server::Server;
use crate::server::login::current_verifier;
use crate::session_core::ConnectParams;
use crate::session_core::proxied::{Permits, Proxied, SessionAddress};
use crate::session_core::seals::{Purpose, Sealed, Seals, cannot_move};
use crate::state::Session;
use catalog::{Catalog, Oid};
use core_domain::time::cluster_micros;
use ddl::role::mac;
use login::Transport;
use serde::{Deserialize, Serialize};
use sql_error::{SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;

/// A node cannot renew it while a statement runs.
const LIFETIME: Duration = Duration::from_secs(3600);

/// How a client has logged in.
#[derive(Clone, Serialize, Deserialize)]
pub struct ProxiedLogin {
    pub params: ConnectParams,
    /// As the login rules saw it.
    pub is_tls: bool,
}

#[derive(Serialize, Deserialize)]
struct Ticket {
    login: ProxiedLogin,
    lineage: u64,
    issuer: SessionAddress,
    /// Microseconds since 1970.
    expires_at: i64,
    basis: Basis,
}

/// What must not change while a ticket is valid.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Basis {
    role: Oid,
    database: Oid,
    /// A keyed digest of the verifier.
    password: Option<[u8; 32]>,
    method: Option<String>,
}

/// A session that a ticket has opened. [`arrive`](Self::arrive) completes it.
pub struct Reopened {
    pub session: Session,
    pub login: ProxiedLogin,
    pub(super) predecessor: SessionAddress,
}

impl Server {
    /// # Errors
    /// 08004 for a ticket that this cluster has not issued, 28000 for one that is no longer valid, and those of [`connect`](Self::connect).
    pub async fn reopen(
        self: &Arc<Self>,
        ticket: &Sealed,
        permits: Arc<dyn Permits>,
    ) -> SqlResult<Reopened> {
        let opened = Seals::new(&self.config.token_key, 0).open(Purpose::Ticket, ticket);
        // An address of the proxy may lead to another cluster by now. The proxy then tries its other nodes.
        let Ticket { login, lineage, issuer, expires_at, basis } =
            opened.map_err(|mut error| {
                error.sqlstate = sqlstate::SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION.into();
                error
            })?;
        if expires_at < cluster_micros() {
            return Err(cannot_move("Its ticket has expired."));
        }
        let mut session = self.connect(login.params.clone()).await?;
        if Basis::of(&session, &login, &*self.catalog.for_login().await?)? != basis {
            return Err(cannot_move("Its role, database, password or login rule has changed."));
        }
        session.join_lineage(lineage, permits);
        Ok(Reopened { session, login, predecessor: issuer })
    }
}

impl Session {
    /// Lets a session that has just logged in move later.
    pub fn attach_proxy(&mut self, permits: Arc<dyn Permits>) {
        self.join_lineage(core_domain::random::<u64>().max(1), permits);
    }

    fn join_lineage(&mut self, lineage: u64, permits: Arc<dyn Permits>) {
        let config = &self.server.config;
        let (address, handover) = self.server.custody.add(config.node, self.core.pid);
        let proxied =
            Proxied::new(address, Seals::new(&config.token_key, lineage), handover, permits);
        self.core.proxied.get_or_init(|| Box::new(proxied));
        self.prepared.changed = Some(Default::default());
        self.exported = Some(Box::default());
    }

    /// `None` if the session cannot have one now.
    pub fn ticket(&self, login: &ProxiedLogin) -> Option<Sealed> {
        let proxied = self.core.proxied.get()?;
        let basis = Basis::of(self, login, &*self.server.catalog.peek()?).ok()?;
        // The client has proved nothing for a stricter rule that came after its login.
        let is_admitted = match basis.method.as_deref() {
            None | Some("trust") => true,
            Some("password") => has_proved(login, "scram-sha-256:"),
            Some(method) => has_proved(login, &format!("{method}:")),
        };
        let ticket = Ticket {
            login: login.clone(),
            lineage: proxied.seals.lineage,
            issuer: proxied.address,
            expires_at: cluster_micros() + LIFETIME.as_micros() as i64,
            basis,
        };
        is_admitted
            .then(|| Seals::new(&self.server.config.token_key, 0).seal(Purpose::Ticket, &ticket))
    }

    /// The session ends for good, so its tickets are void while this node answers.
    pub fn revoke_tickets(&self) {
        if let Some(proxied) = self.core.proxied.get() {
            self.server.custody.remove(proxied.address.session);
        }
    }
}

impl Basis {
    fn of(session: &Session, login: &ProxiedLogin, catalog: &Catalog) -> SqlResult<Self> {
        let (core, is_tls) = (&session.core, login.is_tls);
        let transport = core
            .peer
            .map_or(Transport::UnixSocket, |peer| Transport::Tcp { address: peer.ip(), is_tls });
        let method = session.server.login_method(&core.user, &core.database, transport, catalog)?;
        let verifier = catalog.role(core.login_role).and_then(|role| current_verifier(role));
        let key = mac(&session.server.config.token_key, b"verifiers in tickets");
        Ok(Self {
            role: core.login_role,
            database: core.database_oid,
            password: verifier.map(|verifier| mac(&key, verifier.as_bytes())),
            method: method.map(str::to_owned),
        })
    }
}

fn has_proved(login: &ProxiedLogin, method: &str) -> bool {
    login.params.system_user.as_ref().is_some_and(|user| user.starts_with(method))
}
