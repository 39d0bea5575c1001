//! This node's part in garbage collection.
//!
//! ```text
//! snapshots.rs  the oldest timestamp that this node reads at
//! collector.rs  reports it, and advances the thresholds
//! holds.rs      what the next incremental backups need
//! erasing.rs    erases dropped tables and indexes
//! abandoned.rs  dropped keys whose ranges are lost
//! ```

pub(crate) mod abandoned;
mod backlog;
pub(crate) mod collector;
mod erasing;
mod holds;
pub(crate) mod snapshots;
