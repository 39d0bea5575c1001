//! Timestamp allocation and garbage collection, which the system range directs.
//!
//! ```text
//! oracle.rs   Draw: allocates timestamps (rule 12)
//! garbage.rs  Report, MoveMarks, FindIntents: the thresholds
//! erase.rs    Erase: drops all versions of a span
//! pins.rs     ChangePins: keeps a boundary, or lets it merge
//! ```
//!
//! Imports `state` and `commit`.

pub(super) mod erase;
pub(super) mod garbage;
pub(super) mod oracle;
pub(super) mod pins;
