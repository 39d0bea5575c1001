//! How evaluated writes become log entries.
//!
//! ```text
//! pipeline.rs   batches the writes of many transactions into one entry
//! convoy.rs     batches prewrites across ranges
//! hold.rs       holds a batch back until it is fuller
//! flight.rs     in-flight proposals
//! dead_runs.rs  runs of deleted keys, which scans skip until a proposal writes to them
//! ```

pub(crate) mod convoy;
pub(crate) mod dead_runs;
pub(crate) mod flight;
mod hold;
pub(crate) mod pipeline;
