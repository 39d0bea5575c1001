//! What a leader keeps about its range's transactions, in memory and on disk.
//!
//! ```text
//! gate.rs       per-range leader state: term, `max_ts`, admission
//! record.rs     the bytes of status records, rollback markers and intents
//! intents.rs    the range's intents, in memory
//! concluded.rs  intents whose resolution is in flight
//! hidden.rs     the status of large transactions
//! load.rs       which nodes send requests to the range
//! sample.rs     which keys they ask for
//! merge.rs      how a merge combines all this
//! ```
//!
//! The other folders of `evaluate` build on this one. It imports only the state that `propose`, `read`, `lock` and
//! `commit` keep per range.

pub(super) mod concluded;
pub(super) mod gate;
pub(super) mod hidden;
pub(super) mod intents;
pub(super) mod load;
pub(super) mod merge;
pub(super) mod range_records;
pub(super) mod record;
pub(super) mod sample;
