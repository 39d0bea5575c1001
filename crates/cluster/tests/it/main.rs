//! The cluster crate through its public interface.

mod handshake;
mod rivals;
mod takeover;
