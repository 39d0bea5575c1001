//! Where ranges have their replicas and leaders, when they split, and when they quiesce.
//!
//! ```text
//! replicas.rs     repairs ranges, and splits them where rules change
//! rebalancing.rs  moves replicas for locality, disks and balance
//! pins.rs         carries a range to chosen nodes, and keeps it there
//! census.rs       lists the ranges of all nodes
//! departures.rs   whether decommissioned nodes can be replaced
//! full_disks.rs   ranges do without a node whose disk is full
//! usage.rs        what each node holds and does
//! leader_choice.rs  which nodes suit a leader, by rule and by load
//! leaders.rs      decides once a second which leaders to transfer
//! attraction.rs   moves leaders toward their workload
//! spreading.rs    balances the other leaders over the nodes
//! succession.rs   starts elections when a node falls silent
//! moves.rs        carries out splits and leader transfers
//! size_splits.rs  splits ranges that have grown too large
//! load_splits.rs  splits ranges that are hot over many keys
//! boundaries.rs   makes boundaries, and keeps those made by hand
//! merges.rs       merges small, cold neighbors
//! quiescence.rs   quiesces idle ranges
//! ```
//!
//! Imports `routing` and `txn`.

pub(crate) mod attraction;
pub(crate) mod boundaries;
pub(crate) mod census;
pub(crate) mod departures;
mod full_disks;
mod leader_choice;
pub(crate) mod leaders;
pub(crate) mod load_splits;
pub(crate) mod merges;
pub(crate) mod moves;
pub(crate) mod pins;
pub(crate) mod quiescence;
mod rebalancing;
pub(crate) mod replicas;
pub(crate) mod size_splits;
pub(crate) mod spreading;
pub(crate) mod succession;
mod usage;
