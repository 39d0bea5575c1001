//! A session's part in a schema change.
//!
//! ```text
//! explain.rs         EXPLAIN of a change
//! event_triggers.rs  fires those around the change
//! schema.rs          carries out a change whose locks are held
//! schema_locks.rs    plans the statement, and takes its locks
//! change_job.rs      the job of an online change outside a transaction block
//! checkpoints.rs     the numbers under which that job stages its work
//! online.rs          which locks a change puts off, and its work beside writers
//! ```

pub(crate) mod change_job;
mod checkpoints;
pub(crate) mod event_triggers;
pub(crate) mod explain;
mod online;
pub(crate) mod schema;
pub(crate) mod schema_locks;
