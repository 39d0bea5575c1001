//! PostgreSQL's wire protocol, versions 3.0 and 3.2, on the sessions of `sql`.
//!
//! ```text
//! serve.rs        the listener: a task per client, limits
//! drain.rs        the stages in which a stopping node closes its connections
//! listeners.rs    the TCP port and the Unix socket
//! startup.rs      a fresh socket → TLS, version, authentication, session
//! authentication.rs  the messages of each login method
//! connection.rs   the conversation: simple queries, errors, ReadyForQuery
//! extended.rs     Parse, Bind, Describe, Execute, Close; portals
//! pipeline.rs     the transaction between two Syncs
//! copy.rs         COPY's messages
//! channel.rs      the socket: frames in, one buffer out
//! sending.rs      waiting for a client that does not read
//! outgoing.rs     the server's messages; rows.rs  rows and parameters in text and binary form
//! encoding.rs     clients that do not speak UTF-8
//! proxy/          `shanghai proxy`, which moves sessions between nodes
//! proxied/        a node's side of that; proxy_protocol.rs  their messages
//! scram.rs config.rs limits.rs failure.rs
//! ```
//!
//! pgwire gives us start-up's messages. Its connection loop flushes after every message,
//! and its decoders trust lengths, so the loop, the frames and the hot messages are ours; the
//! crate `frontend` decodes them.
//!
//! Invariants, as absences: wire knows no SQL and no type's form; nothing a client sends makes it
//! panic or allocate more than it has sent; no byte is flushed before Sync, Flush, a full buffer or a
//! COPY's beginning; nothing that happens to one session is felt by another.

// The futures of statements nest deeply, and the check that they are `Send` follows them all.
#![recursion_limit = "256"]

mod authentication;
mod channel;
pub mod config;
mod connection;
mod copy;
mod drain;
mod encoding;
mod extended;
mod failure;
mod function_call;
mod limits;
mod listeners;
mod outgoing;
mod pipeline;
mod proxied;
pub mod proxy;
mod proxy_protocol;
mod replication;
mod rows;
mod scram;
mod sending;
mod serve;
mod startup;

pub use config::{Authentication, SOCKETS_BEYOND_LIMIT, WireConfig};
pub use drain::{Drain, Stage};
pub use listeners::Listeners;
pub use serve::{serve, turn_everybody_away};
pub use tokio_util::sync::CancellationToken;
