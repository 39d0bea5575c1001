//! Sessions that a proxy moves between nodes. docs/design/proxy.md has the whole protocol.
//!
//! ```text
//! tickets.rs     the proof of a login, by which another node opens the session again
//! arrival.rs     that node resolves the last commit, restores the state and claims the session
//! discovery.rs   tells a proxy about this node and the others
//! ```
//!
//! `state/exported.rs` reports the state, and `session_core/proxied.rs` holds commits back until the proxy knows of them.

pub(crate) mod arrival;
mod discovery;
pub(crate) mod tickets;
