//! Where ranges are led, when they split, and when they quiesce.
//!
//! ```text
//! leaders.rs      decides once a second which leaders to transfer
//! attraction.rs   moves leaders toward their workload
//! spreading.rs    balances the other leaders over the nodes
//! succession.rs   starts elections when a node falls silent
//! moves.rs        carries out splits and leader transfers
//! size_splits.rs  splits ranges that have grown too large
//! quiescence.rs   quiesces idle ranges
//! ```
//!
//! Imports `routing` and `txn`.

pub(crate) mod attraction;
pub(crate) mod leaders;
pub(crate) mod moves;
pub(crate) mod quiescence;
pub(crate) mod size_splits;
pub(crate) mod spreading;
pub(crate) mod succession;
