//! Watches everything; nothing watches it.
//!
//! ```text
//! node.rs      the running components that are watched
//! http/        the HTTP port: probes, metrics, the JSON API, the dashboard
//! status/      asks all nodes how they are; judges the cluster's health; keeps the last hour
//! metrics.rs   what /metrics exports
//! otlp.rs      exports traces to an OpenTelemetry collector
//! logging.rs   structured logs on standard error
//! memory.rs    how much memory the machine or the container allows
//! ../dashboard/  the dashboard's HTML, CSS and JavaScript, embedded in the binary
//! ```
//!
//! Invariants, as absences: no other crate depends on this one except the binary and the simulator; nothing that is only read here needs a
//! quorum; nothing here changes state except through `sql::Server`.

pub mod http;
pub mod logging;
pub mod memory;
mod metrics;
mod node;
pub mod otlp;
pub mod status;

pub use self::node::Node;
pub use memory::{MemoryLimit, memory_limit};
