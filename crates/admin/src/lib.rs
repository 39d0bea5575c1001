//! Watches everything; nothing watches it.
//!
//! ```text
//! node.rs      the running components that are watched
//! http/        the HTTP port: probes, metrics, the JSON API, the dashboard
//! status/      asks all nodes how they are; judges the cluster's health; keeps their history
//! bundle.rs    the files of a debug bundle
//! log_outline.rs  the recent log without its text
//! metrics.rs   what /metrics exports
//! otlp.rs      exports traces to an OpenTelemetry collector
//! proxy_port.rs  the HTTP port of `shanghai proxy`
//! logging.rs   structured logs on standard error
//! memory.rs    how much memory the machine or the container allows
//! ../dashboard/  the dashboard's HTML, CSS and JavaScript, embedded in the binary
//! ```
//!
//! Invariants, as absences: no other crate depends on this one except the binary and the simulator; nothing that is only read here needs a
//! quorum; nothing here changes state, other than its own history, except through `sql::Server`.

pub mod bundle;
pub mod http;
mod log_outline;
pub mod logging;
pub mod memory;
mod metrics;
mod node;
pub mod otlp;
pub mod proxy_port;
pub mod status;

pub use self::node::Node;
pub use memory::{MemoryLimit, memory_limit};
