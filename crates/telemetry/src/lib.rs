//! What every layer uses to measure itself.
//!
//! ```text
//! metrics.rs       Prometheus histograms and counters, with the buckets that all latencies share
//! trace.rs         records the spans of one statement
//! trace_parent.rs  the W3C trace context in a SQL comment
//! ```
//!
//! Invariants, as absences: nothing here does I/O; there is no global registry, so each component owns its metrics;
//! nothing is allocated for a statement that is not traced.

pub mod metrics;
pub mod trace;
mod trace_parent;

pub use trace_parent::TraceParent;
