//! Locks that sessions hold apart from row locks, and the views that show all of them.
//!
//! ```text
//! table_locks.rs      a node's table locks, and what one transaction holds
//! table_queue.rs      the holders and waiters of one table
//! table_request.rs    one wait for a table
//! table_claims.rs     strong table locks, which every node mirrors
//! table_peers.rs      the calls between nodes for them
//! table_records.rs    strong table locks in replicated state
//! table_proofs.rs     how a commit proves that its table locks have held
//! table_deadlocks.rs  cycles of waits through tables
//! prepared.rs         the table locks of prepared transactions
//! advisory.rs         one session's advisory locks
//! lock_view.rs        holders and waiters in the cluster, for `pg_locks`
//! ```
//!
//! May import `server` and `session`, to find the sessions that hold and wait, `exec` for time limits, and `jobs` to scan records.

pub(crate) mod advisory;
pub(crate) mod lock_view;
pub(crate) mod prepared;
mod table_claims;
mod table_deadlocks;
mod table_list;
pub(crate) mod table_locks;
pub(crate) mod table_peers;
pub(crate) mod table_proofs;
pub(crate) mod table_queue;
mod table_records;
mod table_request;
