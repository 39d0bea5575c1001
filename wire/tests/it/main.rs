//! PostgreSQL's protocol, byte by byte, against sessions.

mod admission;
mod bad_input;
mod encodings;
mod formats;
mod fragmented;
mod harness;
mod notifications;
mod pipelines;
mod portals;
mod protocol;
mod sessions;
mod stalled_clients;
mod templates;
