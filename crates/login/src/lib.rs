//! Login rules, and the methods that ask another party for a client's identity.
//!
//! ```text
//! policy.rs      the rules, maps and authorities of a cluster together; whether a role is locked out
//! rules.rs       pg_hba.conf's format
//! maps.rs        pg_ident.conf's format
//! lines.rs       the syntax that both share
//! ldap.rs        binds to a directory
//! oauth.rs       checks bearer tokens
//! key_set.rs     fetches and caches an issuer's keys
//! signatures.rs  lets jsonwebtoken verify with ring
//! ```
//!
//! Invariants, as absences: nothing here knows the catalog or a client's socket; no error holds a password or a token.

mod key_set;
mod ldap;
mod lines;
mod maps;
mod oauth;
mod policy;
mod rules;
mod signatures;

impl From<Error> for sql_error::SqlError {
    fn from(error: Error) -> Self {
        Self::new(if error.is_unsupported { "0A000" } else { "22023" }, error.message)
    }
}

#[cfg(test)]
mod tests;

pub use ldap::Ldap;
pub use oauth::OAuth;
pub use policy::{AUTHORITIES, MAPS, Policy, RULES, SETTINGS, check_setting};
pub use rules::{Client, Method, Role, Rule, Transport};

/// A setting that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub message: String,
    /// PostgreSQL would accept it.
    pub is_unsupported: bool,
}

pub type Result<T> = std::result::Result<T, Error>;

/// Why a credential was not accepted. It is for the log, and not for the client.
#[derive(Debug)]
pub struct Denial(pub String);

impl<E: std::fmt::Display> From<E> for Denial {
    fn from(cause: E) -> Self {
        Self(cause.to_string())
    }
}

fn invalid(message: impl ToString) -> Error {
    Error { message: message.to_string(), is_unsupported: false }
}

fn unsupported(what: impl std::fmt::Display) -> Error {
    Error { message: format!("{what} is not supported"), is_unsupported: true }
}
