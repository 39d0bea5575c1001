//! Decides when ranges split and merge.
//!
//! ```text
//! size_splits.rs  splits ranges that have grown too large
//! load_splits.rs  splits ranges that are hot over many keys
//! merges.rs       merges small, cold neighbors
//! ```

pub(crate) mod load_splits;
pub(crate) mod merges;
pub(crate) mod size_splits;
