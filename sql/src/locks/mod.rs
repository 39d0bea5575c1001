//! Locks that sessions hold apart from row locks, and the views that show all of them.
//!
//! ```text
//! table_locks.rs  table locks within this process, in PostgreSQL's modes
//! advisory.rs     one session's advisory locks
//! lock_view.rs    holders and waiters in the cluster, for `pg_locks`
//! ```
//!
//! May import `server` and `session`, to find the sessions that hold and wait, and `exec` for time limits.

pub(crate) mod advisory;
pub(crate) mod lock_view;
pub(crate) mod table_locks;
