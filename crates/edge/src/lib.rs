//! Edge nodes, and the gateways that they dial (docs/design/edges.md).
//!
//! ```text
//! on an edge node                                on every other node
//! node.rs      starts the parts below            gateway.rs   answers edge nodes
//! contact.rs   reports once a second             pages.rs     reads what has changed
//! catch_up.rs  brings the copy to a new cut       holds.rs     keeps a long catch-up's timestamp
//! parts.rs     how far each span is copied       on both
//! rows.rs      writes and prunes its rows        messages.rs  what they say
//! cuts.rs      the cuts that readers may use
//! link.rs      sends every call through the gateway
//! ```
//!
//! Invariants, as absences: no gateway calls an edge node, keeps a snapshot for one that is away, or needs to remember one; this crate knows no
//! SQL, and does not deliver provisional writes itself.

mod catch_up;
mod contact;
mod cuts;
mod gateway;
mod holds;
mod link;
mod messages;
mod node;
mod pages;
mod parts;
mod rows;

pub use gateway::{Centre, Gateway, Schema};
pub use link::Link;
pub use messages::EDGE_SERVICE;
pub use node::{Layers, open};
