//! Provisional writes: acknowledged without a leader, applied to their tables later.
//!
//! ```text
//! provisional.rs  a transaction that takes no locks and commits a hint
//! log.rs          stores hints, copies them to other nodes, repairs copies
//! held_hints.rs   this node's hints, and what readers see of them
//! ```
//!
//! Imports `txn`, `routing` and `timestamp`.

pub(crate) mod held_hints;
pub(crate) mod log;
pub(crate) mod provisional;
