//! Reads at a timestamp.
//!
//! ```text
//! leader.rs        Get and GetVersion at the leader (rule 1)
//! scan.rs          Scan
//! export.rs        Export: committed versions, for backups
//! try_read.rs      the synchronous path for one key
//! closed.rs        reads below a closed timestamp, at any replica (rule 18)
//! closing_disk.rs  closed timestamps, kept over restarts
//! dead_runs.rs     runs of deleted keys that scans skip
//! ```
//!
//! Imports `state`, and `propose` to wait for in-flight proposals.

pub(super) mod closed;
pub(super) mod closing_disk;
pub(super) mod dead_runs;
pub(super) mod export;
pub(super) mod leader;
pub(super) mod scan;
pub(super) mod try_read;
