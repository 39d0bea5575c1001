//! A node's side of its connections to proxies. `proxy_protocol.rs` has the messages.
//!
//! ```text
//! opening.rs   logins through a proxy, resumed sessions, pings
//! permits.rs   a commit waits for the proxy's permit, on the channel that its connection lends
//! reports.rs   tells the proxy what it needs to move the session
//! ```

pub(crate) mod opening;
pub(crate) mod permits;
pub(crate) mod reports;
