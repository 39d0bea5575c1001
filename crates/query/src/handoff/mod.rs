//! Provisional writes: acknowledged without a leader, applied to their tables later.
//!
//! ```text
//! log.rs          stores hints, copies them to other nodes, repairs copies
//! held_hints.rs   this node's hints, and what readers see of them
//! ```
//!
//! The transaction that leaves a hint is in `txn/provisional.rs`.

pub(crate) mod held_hints;
pub(crate) mod log;
