//! Reads that need no transaction's state: at followers, of one key, and for backups.
//!
//! ```text
//! closing.rs         sends and receives closed-timestamp updates, which are also the nodes' heartbeats
//! follower_reads.rs  causal and eventual reads at any replica
//! nearest.rs         hedged reads of ranges without a replica here
//! edge.rs            reads of an edge node's copy
//! point_read.rs      a strong read of one key, at its leader
//! export.rs          committed versions, for backups
//! ```

pub(crate) mod closing;
mod edge;
mod export;
pub(crate) mod follower_reads;
mod nearest;
pub(crate) mod point_read;
