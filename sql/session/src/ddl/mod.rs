//! A session's part in a schema change.
//!
//! ```text
//! event_triggers.rs  fires those around the change
//! online_index.rs  starts the job of CREATE or DROP INDEX CONCURRENTLY, and waits for it
//! schema.rs        carries out a change whose locks are held
//! schema_locks.rs  plans the statement, and takes its locks
//! ```

pub(crate) mod event_triggers;
pub(crate) mod online_index;
pub(crate) mod schema;
pub(crate) mod schema_locks;
