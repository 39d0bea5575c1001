//! Decodes what a client sends in PostgreSQL's protocol.
//!
//! ```text
//! frame.rs     where a message ends, and how long each kind may be
//! startup.rs   the packets before a session: StartupMessage, cancel, requests for encryption
//! message.rs   the messages of a session, decoded in place
//! ```
//!
//! Invariants, as absences: nothing here performs I/O or knows sessions; no input makes it panic,
//! read past a message or allocate for a length that is only declared.

mod frame;
mod message;
mod startup;

pub use frame::{BadFrame, SMALL_BYTES_MAX, frame_bytes, startup_bytes};
pub use message::{Bind, Body, Formats, Malformed, Message, Oids, Target, decode};
pub use startup::{StartupPacket, decode_startup};
