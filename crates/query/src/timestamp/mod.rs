//! Timestamps from the oracle.
//!
//! ```text
//! oracle_client.rs  allocates timestamps, in batches
//! draws.rs          the age of a snapshot
//! ```

pub(crate) mod draws;
pub(crate) mod oracle_client;
