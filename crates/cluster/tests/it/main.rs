//! The cluster crate through its public interface.

mod handshake;
mod takeover;
