//! The protocol's tests once more, with every message in a packet of its own.

#![allow(clippy::duplicate_mod)]

#[path = "encodings.rs"]
mod encodings;
#[path = "notifications.rs"]
mod notifications;
#[path = "pipelines.rs"]
mod pipelines;
#[path = "portals.rs"]
mod portals;
#[path = "protocol.rs"]
mod protocol;

mod harness {
    pub use crate::harness::*;

    pub async fn start() -> Running {
        Running { is_fragmented: true, ..crate::harness::start().await }
    }
}
