//! Keys read and written, with a guarantee.
//!
//! ```text
//! txn/        the coordinator, and a running transaction
//! commit/     the commit protocols
//! routing/    how a request reaches its range
//! timestamp/  the oracle's client, closed timestamps, follower reads
//! handoff/    provisional writes
//! placement/  replica and leader placement, splits, quiescence
//! gc/         garbage collection thresholds
//! ```
//!
//! Invariants, as absences: query uses no openraft type and never reads or writes the Raft log; its only
//! data on disk are provisional writes, through `HintDisk`; a stale cache costs a redirect, never an answer.

mod commit;
mod gc;
mod handoff;
mod placement;
mod routing;
mod timestamp;
mod txn;

pub use gc::collector::{GC_RETENTION, GcTuning};
pub use placement::attraction::Attraction;
pub use placement::census::Census;
pub use placement::departures::Shortage;
pub use placement::replicas::PlacementTuning;
pub use routing::directory::DIRECTORY_SERVICE;
pub use routing::range_service::{RANGE_SERVICE, ROWS_SERVICE};
pub use routing::sender::{PeerList, RangeSender, SendTuning};
pub use timestamp::closing::CLOSE_INTERVAL;
pub use timestamp::oracle_client::OracleClient;
pub use txn::coordinator::{TxnCoordinator, VALUE_BYTES_MAX};
