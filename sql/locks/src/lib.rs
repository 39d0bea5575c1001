//! The locks that sessions hold apart from row locks.
//!
//! ```text
//! table/       table locks: queues, claims on other nodes, proofs at commit, deadlocks
//! prepared.rs  the table locks of prepared transactions
//! advisory.rs  one session's advisory locks
//! client.rs    the session that asks for a lock
//! ```
//!
//! Invariants: this crate knows no session and no server. It sees them through [`Client`], [`LocalSessions`],
//! [`KnownCatalog`] and [`LockPeers`]. A weak table lock that is free costs no request to another node.

pub mod advisory;
mod client;
pub mod prepared;
mod table;

pub use client::Client;
pub use table::locks::{TableGuards, TableLocks, changed_despite_lock};
pub use table::peers::LockQuestion;
pub use table::polite::{Acquired, Wanted};
pub use table::proofs::{Requester, TableCheck, explain_lost_grant};
pub use table::queue::{Blocked, TableWait};
pub use table::{KnownCatalog, LocalSessions, LockManager, LockPeers};
