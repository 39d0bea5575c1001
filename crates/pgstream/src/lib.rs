//! PostgreSQL's logical replication protocol, for both ends (manual, 54.4, 54.5 and 54.9).
//!
//! ```text
//! command.rs   the commands of a replication connection
//! frame.rs     what the two ends exchange after START_REPLICATION
//! pgoutput.rs  the messages within those frames
//! conninfo.rs  connection strings                 keywords.rs  their options
//! client.rs    a connection to a server             answers.rs   its answers, one by one
//! cancel.rs    cancels its statement
//! connect.rs   tries its hosts: socket.rs, then encryption.rs, then login.rs with password_file.rs
//! ```
//!
//! Invariants, as absences: nothing here knows the catalog or the keyspace, or reads the environment; no error repeats a
//! connection string, because it may hold a password.

mod answers;
mod cancel;
mod client;
mod command;
mod connect;
mod conninfo;
mod encryption;
mod frame;
mod keywords;
mod login;
mod password_file;
pub mod pgoutput;
mod reader;
mod socket;

pub use answers::{Answer, Column, Report, TransactionStatus};
pub use cancel::Canceller;
pub use client::{Client, Dialer, Mode, Socket, TextRow};
pub use command::{Command, Snapshot};
pub use conninfo::ConnInfo;
pub use frame::{Feedback, Frame};

/// Of this end or of the other, with its SQLSTATE.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub sqlstate: String,
    pub message: String,
}

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn new(sqlstate: &str, message: impl Into<String>) -> Self {
        Self { sqlstate: sqlstate.to_owned(), message: message.into() }
    }

    fn protocol(what: impl std::fmt::Display) -> Self {
        Self::new("08P01", format!("replication protocol violation: {what}"))
    }

    /// Whether the same work may succeed on a new connection, with no change by an operator.
    pub fn is_transient(&self) -> bool {
        matches!(self.sqlstate.get(..2), Some("08" | "40" | "57" | "58"))
            || matches!(self.sqlstate.as_str(), "53300" | "55006")
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::new("08006", format!("the connection failed: {error}"))
    }
}

/// A quoted name, for SQL and for replication commands.
pub fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A string constant, for both. [`Client`] turns `standard_conforming_strings` on.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

impl From<Error> for sql_error::SqlError {
    fn from(error: Error) -> Self {
        Self::new(error.sqlstate, error.message)
    }
}
