//! The transaction coordinator: keys read and written, with a guarantee.
//!
//! Each module imports only those below it:
//!
//! ```text
//! coordinator.rs       builds the parts below; `KvStore`
//! edge_layers.rs       what the crate `edge` needs of a coordinator
//! placement_client.rs  what the crate `placement` needs of a coordinator
//! outcome.rs           the status of any transaction, for `txid_status`
//! txn/                 a running transaction; `KvTransaction`
//! commit/              the commit protocols
//! reads/               closed timestamps, follower reads, reads without a transaction
//! intents/             resolves other transactions' intents
//! waits.rs             reports lock waits to the deadlock detector
//! handoff/             the log of provisional writes
//! timestamp/           the oracle's client
//! routing/             how a request reaches its range's leader
//! registry.rs          the transactions that this node runs
//! ```
//!
//! Invariants, as absences: query uses no openraft type and never reads or writes the Raft log; its only
//! data on disk are provisional writes, through `HintDisk`; a stale cache costs a redirect, never an answer.

mod commit;
mod coordinator;
mod edge_layers;
mod handoff;
mod intents;
mod outcome;
mod placement_client;
mod reads;
mod registry;
mod routing;
mod timestamp;
mod txn;
mod waits;

pub use commit::parts::VALUE_BYTES_MAX;
pub use coordinator::TxnCoordinator;
pub use edge_layers::EdgeLayers;
pub use outcome::OUTCOME_SERVICE;
// The arguments of `TxnCoordinator::start`.
pub use placement::{PeerList, SendTuning};
pub use reads::closing::CLOSE_INTERVAL;
pub use routing::directory::DIRECTORY_SERVICE;
pub use routing::range_service::{RANGE_SERVICE, ROWS_SERVICE};
pub use txn::facts;
