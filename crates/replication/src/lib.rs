//! One range = one Raft group.
//!
//! ```text
//! range/     descriptors, replicas, the store that holds them
//! raft/      the log, the state machine, snapshots, the network
//! ```
//!
//! ```text
//!  propose ─▶ openraft core ─▶ log/ tail cache ─▶ log/writer: all groups, one batch, one fsync
//!                 │   ▲                                     │
//!                 ▼   └────────────── io_completed ◀────────┘
//!            network ─▶ followers        commit ─▶ machine: one unsynced batch with applied id
//! ```
//!
//! Invariants, as absences: no openraft type leaves this crate; no decision about a transaction is made
//! here; no entry is acknowledged before the fsync that covers it; no replica id is ever
//! used twice.

pub mod error;
mod raft;
pub mod range;

pub use error::{ReplicationError, Result};
pub use raft::log::format::{seal, unseal};
pub use raft::log::{LogTrace, NoTrace};
pub use raft::network::RAFT_SERVICE;
pub use range::boundary::{Boundary, BoundaryCommand, OwnerChange};
pub use range::command::{Applied, Body, COMMAND_BYTES_MAX, Command, EngineOp};
pub use range::descriptor::{RangeDescriptor, ReplicaPlace, ReplicaRole, SYSTEM_RANGE};
pub use range::observer::{Deaf, Observer};
pub use range::probes::{ApplyBacklog, LogDelay};
pub use range::records::{NoRecords, RangeRecords};
pub use range::replica::{Guest, Leadership, Others, Replica, Resting, Word, transfer_time};
pub use range::store::{Store, Tuning};
