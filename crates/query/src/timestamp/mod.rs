//! Timestamps from the oracle.
//!
//! ```text
//! oracle_client.rs  allocates timestamps, in batches
//! lease.rs          lets statements do without a new timestamp
//! draws.rs          the age of a snapshot
//! ```

pub(crate) mod draws;
mod lease;
pub(crate) mod oracle_client;
