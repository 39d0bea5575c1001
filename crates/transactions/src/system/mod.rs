//! Timestamp allocation and garbage collection, which the system range directs.
//!
//! ```text
//! oracle.rs   Draw: allocates timestamps (rule 12)
//! garbage.rs  Report, MoveMarks, FindIntents: the thresholds
//! erase.rs    Erase: drops all versions of a span
//! boundary.rs ChangeOwners: keeps a boundary, or lets it merge
//! ```
//!
//! Imports `state` and `commit`.

pub(super) mod boundary;
pub(super) mod erase;
pub(super) mod garbage;
pub(super) mod oracle;
