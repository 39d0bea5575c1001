//! What a node keeps about each range's transactions, in memory and on disk. Nothing here waits or proposes.
//!
//! ```text
//! gates.rs          the leader state of all ranges; splits and merges
//! gate.rs           the leader state of one range: its term, `max_ts`, and the parts below
//! intents.rs        intents, in memory
//! concluded.rs      intents whose resolution is in flight
//! pushes.rs         transactions that must commit above a timestamp
//! hidden.rs         the records of large transactions
//! fences.rs         schema fences and cutoffs
//! horizon.rs        the horizon of advisory locks
//! closed.rs         the closed timestamp
//! closing_disk.rs   closed timestamps, kept over restarts
//! load.rs           which nodes send requests
//! sample.rs         which keys they ask for
//! range_records.rs  what replicas call when they apply a split or a merge
//! merge.rs          how a merge combines the records
//! ```

pub(crate) mod closed;
mod closing_disk;
pub(crate) mod concluded;
pub(crate) mod fences;
pub(crate) mod gate;
pub(crate) mod gates;
pub(crate) mod hidden;
pub(crate) mod horizon;
pub(crate) mod intents;
pub(crate) mod load;
mod merge;
pub(crate) mod pushes;
pub(crate) mod range_records;
pub(crate) mod sample;
