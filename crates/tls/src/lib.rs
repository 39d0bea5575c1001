//! Certificates, and the TLS configurations of a node's three ports.
//!
//! ```text
//! cluster secret ──HKDF──▶ authority ──┬─▶ node certificate    RPC port, mutual TLS      nodes.rs
//!   secret.rs              authority.rs └─▶ server certificate  SQL port and HTTP port   server.rs
//! an operator's PEM files (files.rs) can take the place of either certificate
//! end_point.rs hashes the server certificate for channel binding
//! client.rs connects to a server outside the cluster
//! client_certificates.rs checks those of SQL clients
//! x509/ validates the chains of both as PostgreSQL does
//! ```
//!
//! Invariants, as absences: no cryptography is implemented here, only put together from ring, rustls, rcgen, p256, pkcs8 and sha2; no
//! secret or derived key is written to disk or to the log; nothing here knows a protocol above TLS.

mod authority;
mod client;
mod client_certificates;
pub mod description;
mod end_point;
mod files;
mod node_verifier;
mod nodes;
mod renewed;
mod secret;
mod server;
mod x509;

pub use authority::Authority;
pub use client::{ClientTls, ConnectError, Handshake, Verification, connect_with_system_roots};
pub use client_certificates::ClientAuthorities;
pub use nodes::{NodeSource, NodeTls};
pub use rustls_pki_types::CertificateDer;
pub use secret::{new_secret, read_authorities, read_secrets};
pub use server::{Presented, Requirement, ServerSource, ServerTls};
pub use tokio_rustls::{
    TlsAcceptor, client::TlsStream as ClientStream, server::TlsStream as ServerStream,
};

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// The first byte that a TLS client sends.
pub const HANDSHAKE_BYTE: u8 = 0x16;

/// A secret, certificate or key that cannot be read, made or used.
#[derive(Clone, Debug, Error)]
#[error("TLS: {0}")]
pub struct Error(String);

pub type Result<T> = std::result::Result<T, Error>;

fn error(cause: impl Display) -> Error {
    Error(cause.to_string())
}

fn file_error(path: &Path, cause: impl Display) -> Error {
    Error(format!("{}: {cause}", path.display()))
}

/// Makes ring the provider of the libraries that take the process's default, as HTTP clients do.
pub fn install_provider() {
    // It fails only if that has been done before.
    let _ = Arc::unwrap_or_clone(provider()).install_default();
}

/// Whether the system trusts any authority. If not, an HTTP client that asks for those cannot be built, even for plain HTTP.
pub fn has_system_roots() -> bool {
    !rustls_native_certs::load_native_certs().certs.is_empty()
}

/// The cryptography of every TLS connection.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; the alternative, AWS-LC, is a large C library"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
