//! One Raft group for each range: its log, its state machine, its snapshots, and the messages between its replicas.
//!
//! Each module imports only those below it:
//!
//! ```text
//! store       all replicas of a node: opens, finds, rebuilds, repairs and removes them
//! replica     one replica: proposals, leadership, leases, membership
//! tuning      timeouts and limits
//! network     the messages between replicas, and their sending
//! machine     applies entries to the engine
//! snapshot    a range's state, sent in chunks
//! observer    what the layer above is told: elections, splits, merges
//! records     what the layer above stores per range
//! log         the logs of all ranges, written by one thread
//! raft_types  openraft's type configuration
//! command     what goes into the log, and its bytes
//! boundary    what keeps a range's start in place
//! error       errors, named by what the caller can do
//! descriptor  a range's span, generation and replicas
//! ```
//!
//! ```text
//!  propose ─▶ openraft core ─▶ log: tail cache ─▶ log/writer: all groups, one batch, one fsync
//!                 │   ▲                                     │
//!                 ▼   └────────────── io_completed ◀────────┘
//!            network ─▶ followers        commit ─▶ machine: one unsynced batch with applied id
//! ```
//!
//! This crate decides nothing about transactions, and decodes no intent or status record: a command is a list of writes.
//! It reaches the layer above only through [`Observer`] and [`RangeRecords`]. No openraft type leaves it. No entry is
//! acknowledged before the fsync that covers it. No replica id is used twice.

pub mod boundary;
mod command;
mod descriptor;
pub mod error;
mod log;
mod machine;
mod network;
mod observer;
mod raft_runtime;
mod raft_types;
mod records;
mod replica;
mod snapshot;
mod store;
mod tuning;

pub use boundary::{Boundary, BoundaryCommand, OwnerChange};
pub use command::{Applied, Body, COMMAND_BYTES_MAX, ChecksumRequest, Command, EngineOp};
pub use descriptor::{RangeDescriptor, ReplicaPlace, ReplicaRole, SYSTEM_RANGE};
pub use error::{ReplicationError, Result};
pub use log::format::{seal, unseal};
pub use log::{LogTrace, NoTrace};
pub use machine::facts;
pub use network::RAFT_SERVICE;
pub use observer::{Deaf, Observer};
pub use records::{NoRecords, RangeRecords};
pub use replica::{
    AtOnce, Guest, Leadership, Others, Replica, Resting, Word, membership, nonvoters, transfer_time,
};
pub use store::checksum::RangeCheck;
pub use store::probes::{ApplyBacklog, LogDelay};
pub use store::repair::RepairStatus;
pub use store::{Store, rebuild, recovery};
pub use tuning::Tuning;
