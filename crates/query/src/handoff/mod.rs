//! Provisional writes: acknowledged without a leader, applied to their tables later.
//!
//! ```text
//! log.rs          takes hints, copies them to other nodes, repairs copies
//! store.rs        writes, reads and deletes this node's hints, a page at a time
//! overlay.rs      what a statement sees of them
//! held_hints.rs   what is known of them in memory: counters, and nothing for each hint
//! ```
//!
//! The transaction that leaves a hint is in `txn/provisional.rs`.

mod held_hints;
pub(crate) mod log;
mod overlay;
mod store;
#[cfg(test)]
mod tests;
