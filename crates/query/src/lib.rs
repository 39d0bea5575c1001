//! Keys read and written, with a guarantee.
//!
//! ```text
//! coordinator.rs   KvStore: begins transactions, keeps them alive, splits
//! transaction.rs   KvTransaction: snapshot, buffer, locks
//! reads.rs         its rows, from the ranges that have them
//! held_locks.rs    what it holds at leaders
//! point_read.rs    one key read by itself, with one question where that is possible
//! bulk.rs          transactions that write ahead of their commit, for their size
//! commit.rs        one phase or two; outcomes that are unknown
//! async_commit.rs  several ranges in one round
//! validate.rs      SERIALIZABLE: nothing that was read has changed
//! outcome.rs       what became of a transaction, for `txid_status`
//! schema_change.rs writers of other nodes are kept out while a schema changes
//! intents.rs       other transactions' leftovers in the way
//! orphans.rs       whose node has died
//! size_splits.rs   ranges that grow too large are split
//! closing.rs       closed timestamps go round
//! follower_reads.rs reads at any replica, causal and eventual ones
//! quiescence.rs    ranges that nobody uses rest, and their nodes speak for them
//! nearest.rs       which other node answers them where no replica is here
//! draws.rs         how old a snapshot is
//! provisional.rs   transactions that ask no leader
//! handoff.rs       what these leave, until their tables take it; copies are compared
//! held_hints.rs    what a node has of that, and what readers see of it
//! snapshots.rs     how far back this node reads
//! collector.rs     its part in garbage collection
//! erasing.rs       what was dropped goes when nobody reads it any more
//! sender.rs        a request to the leader of its range, here or elsewhere
//! heard.rs         what is heard of the other nodes
//! relay.rs         or by way of another node
//! range_service.rs what nodes ask each other about ranges
//! moves.rs         splits and transfers, at the leader
//! leaders.rs       who should lead what is led here
//! attraction.rs    leaders go to where they are asked
//! spreading.rs     the others are spread over the nodes
//! succession.rs    leaders on silent nodes have successors soon
//! range_cache.rs   which range has a key, who led it
//! oracle_client.rs timestamps: here at once, elsewhere in batches
//! ```
//!
//! Invariants, as absences: query knows no Raft, no log, no disk; it holds no lock and no data that
//! a leader does not know better; a stale cache costs a redirect, never an answer.

mod async_commit;
mod attraction;
mod bulk;
mod closing;
mod collector;
mod commit;
mod coordinator;
mod draws;
mod erasing;
mod follower_reads;
mod handoff;
mod heard;
mod held_hints;
mod held_locks;
mod intents;
mod leaders;
mod locate;
mod moves;
mod nearest;
mod oracle_client;
mod orphans;
mod outcome;
mod point_read;
mod provisional;
mod quiescence;
mod range_cache;
mod range_service;
mod reads;
mod relay;
mod schema_change;
mod sender;
mod size_splits;
mod snapshots;
mod spreading;
mod succession;
mod transaction;
mod validate;

pub use attraction::Attraction;
pub use closing::CLOSE_INTERVAL;
pub use collector::{GC_RETENTION, GcTuning};
pub use coordinator::{TxnCoordinator, VALUE_BYTES_MAX};
pub use oracle_client::OracleClient;
pub use range_service::{RANGE_SERVICE, ROWS_SERVICE};
pub use sender::{PeerList, RangeSender, SendTuning};
