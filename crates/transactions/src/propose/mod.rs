//! How evaluated writes become log entries.
//!
//! ```text
//! pipeline.rs   batches the writes of many transactions into one entry
//! convoy.rs     batches prewrites across ranges
//! flight.rs     in-flight proposals
//! dead_runs.rs  runs of deleted keys, which scans skip until a proposal writes to them
//! ```

pub(crate) mod convoy;
pub(crate) mod dead_runs;
pub(crate) mod flight;
pub(crate) mod pipeline;
