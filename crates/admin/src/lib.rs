//! Watches everything; nothing watches it.
//!
//! ```text
//! http.rs      /health /ready /metrics
//! memory.rs    how much memory the machine or the container allows
//! metrics.rs   samples and their Prometheus text
//! logging.rs   structured logs on standard error
//! ```
//!
//! Invariants, as absences: no other crate depends on this one except the binary; a scrape takes no
//! lock that a statement waits for; nothing here changes state.

pub mod http;
pub mod logging;
pub mod memory;
pub mod metrics;

pub use http::{Health, serve};
pub use memory::{MemoryLimit, memory_limit};
pub use metrics::{Kind, Metric, Registry};
