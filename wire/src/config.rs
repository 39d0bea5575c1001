//! What an operator decides about the SQL port. Whether a port may be open to everybody is decided
//! before it is opened: see `config.rs` of the binary.

use std::sync::Arc;
use std::time::Duration;
use tls::{Requirement, ServerTls};

/// Sockets that the listener may hold beyond [`WireConfig::connections_max`].
pub const SOCKETS_BEYOND_LIMIT: usize = 64;

/// Who may enter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Authentication {
    /// Anybody, under any name.
    #[default]
    Trust,
    /// SCRAM-SHA-256 for everybody.
    Scram,
}

/// How connections are served.
#[derive(Clone)]
pub struct WireConfig {
    pub authentication: Authentication,
    /// `None` answers SSLRequest with 'N'.
    pub tls: Option<Arc<ServerTls>>,
    /// It does not hold for the Unix socket, or for cancel requests.
    pub require_tls: Requirement,
    /// Sockets that may have a session, counted from accept, so also those that have not yet
    /// authenticated. Further clients are refused with 53300. To tell them so, and to serve cancel
    /// requests, the listener holds up to 64 more sockets ([`SOCKETS_BEYOND_LIMIT`]).
    pub connections_max: usize,
    /// From accept to ReadyForQuery.
    pub startup_timeout: Duration,
    /// The longest message that carries data; longer ones end the session with 08P01. Other
    /// messages, and all before authentication, have at most 10,000 bytes.
    pub message_bytes_max: usize,
    /// A proxy with one of these is believed about its clients' addresses and certificates.
    pub proxy_keys: Vec<String>,
}

impl Default for WireConfig {
    fn default() -> WireConfig {
        WireConfig {
            authentication: Authentication::default(),
            tls: None,
            require_tls: Requirement::None,
            connections_max: 1000,
            startup_timeout: Duration::from_secs(60),
            message_bytes_max: crate::outgoing::MESSAGE_BYTES_MAX,
            proxy_keys: Vec::new(),
        }
    }
}
