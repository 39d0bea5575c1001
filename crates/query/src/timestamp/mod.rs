//! Fresh timestamps from the oracle, and closed timestamps for follower reads.
//!
//! ```text
//! oracle_client.rs   allocates timestamps, in batches
//! draws.rs           the age of a snapshot
//! closing.rs         sends and receives closed-timestamp updates
//! follower_reads.rs  causal and eventual reads at any replica
//! ```
//!
//! Imports `routing` and `txn`. `closing` also drives the periodic work of `placement`.

pub(crate) mod closing;
pub(crate) mod draws;
pub(crate) mod follower_reads;
pub(crate) mod oracle_client;
