//! A running transaction, from its first read until it hands its writes to a commit.
//!
//! The methods of `Transaction` are what every protocol needs: identity, snapshots, requests, locks and the write buffer.
//! Each way to read, to take locks in fewer requests, or to commit is a module of functions over it.
//!
//! ```text
//! transaction.rs      the handle: identity, begin, rollback
//! state.rs            what it has read, locked and buffered
//! kv.rs               `KvTransaction`, by the files below
//! statement.rs        the snapshot of each statement
//! recent.rs           a snapshot that needs no request to the oracle
//! requests.rs         sends its requests, and waits for intents in their way
//! reads.rs            committed rows, gathered from their ranges
//! confirmed_reads.rs  the same at followers on this node
//! committed.rs        the same for the column cache, and which of them have changed
//! shared.rs           its snapshot, read by other nodes on its behalf
//! visible.rs          its own and provisional writes, over those rows
//! writes.rs           the write buffer and savepoints
//! log_entry.rs        its entry in a change log
//! at_once.rs          reads and locks at a local leader, without a request
//! held_locks.rs       the locks that it holds at leaders
//! parallel_locks.rs   asks several leaders for them at once
//! deferred_locks.rs   leaves them to the commit
//! guesses.rs          the same for a standalone statement on one row
//! duplicate_locks.rs  lock requests that may arrive again
//! advisory.rs         renews advisory locks, and proves that they are held
//! heartbeat.rs        keeps its locks from expiring
//! schema_change.rs    whether its node is alone; waits at fences
//! large.rs            spills writes ahead of the commit
//! provisional.rs      takes no locks, and commits a hint
//! prepared.rs         prepares it, or finishes a prepared one
//! write_guard.rs      keeps it from committing on a standby cluster
//! commit.rs           chooses the commit protocol
//! facts.rs            what it reports to a simulation
//! ```

mod advisory;
mod at_once;
mod commit;
mod committed;
mod confirmed_reads;
mod deferred_locks;
mod duplicate_locks;
pub mod facts;
mod grants;
mod guesses;
mod heartbeat;
mod held_locks;
mod kv;
mod large;
mod log_entry;
mod parallel_locks;
mod prepared;
mod provisional;
mod reads;
mod recent;
mod requests;
mod schema_change;
mod shared;
mod state;
mod statement;
pub(crate) mod transaction;
mod visible;
mod write_guard;
mod writes;

use crate::commit::CommitContext;
use crate::handoff::log::HandOffSlot;
use crate::intents::resolver::IntentResolver;
use crate::reads::closing::ClosedTimestamps;
use crate::reads::follower_reads::FollowerReads;
use crate::reads::point_read::LeaderReads;
use crate::registry::TxnRegistry;
use crate::routing::sender::RangeSender;
use crate::timestamp::oracle_client::OracleClient;
use crate::waits::LockWaits;
use core_domain::standby::WriteGuard;
use placement::Snapshots;
use std::sync::{Arc, OnceLock};

/// The parts of the node that a transaction uses. It is one allocation, so that beginning a transaction clones one pointer.
pub(crate) struct TxnContext {
    pub sender: Arc<RangeSender>,
    pub oracle: Arc<OracleClient>,
    pub resolver: Arc<IntentResolver>,
    pub registry: Arc<TxnRegistry>,
    pub waits: Arc<LockWaits>,
    pub snapshots: Arc<Snapshots>,
    pub closed: Arc<ClosedTimestamps>,
    pub leader_reads: LeaderReads,
    pub follower_reads: FollowerReads,
    pub hand_off: HandOffSlot,
    pub commit: Arc<CommitContext>,
    pub habits: confirmed_reads::Habits,
    pub own_rows: guesses::OwnRows,
    pub write_guard: OnceLock<Arc<dyn WriteGuard>>,
}
