//! How evaluated writes become log entries.
//!
//! ```text
//! pipeline.rs  batches the writes of many transactions into one entry
//! convoy.rs    batches prewrites across ranges
//! flight.rs    in-flight proposals
//! ```
//!
//! Of the other folders it imports only `read`, for `DeadRuns`.

pub(super) mod convoy;
pub(super) mod flight;
pub(super) mod pipeline;
