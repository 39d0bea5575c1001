//! What a transaction has read, locked and buffered. One mutex guards it, and is never held across a request.

use crate::commit::checks::Checks;
use crate::commit::release::Touched;
use crate::txn::confirmed_reads::Confirmations;
use crate::txn::duplicate_locks::Duplicates;
use crate::txn::grants::Grants;
use crate::txn::held_locks::{HeldLock, LockStep};
use crate::txn::log_entry::LogEntry;
use crate::txn::parallel_locks::ExpectedLocks;
use crate::txn::recent::Recent;
use core_domain::hash::HashMap;
use core_domain::token::Dot;
use core_domain::{
    ConsistencyLevel, Guarantee, IsolationLevel, Key, KvResult, Overlay, RangeId, ReadSet,
    ReadSpan, ReadWish, SavepointId, Seen, Timestamp, TxnOptions, WriteBuffer,
};
use placement::Epoch;
use std::sync::Arc;
use std::time::Instant;
use tokio::task::JoinHandle;

/// When a transaction takes its row locks.
#[derive(PartialEq, Eq)]
pub(crate) enum Locking {
    /// As its statements ask for them.
    Immediate,
    /// At its commit (`deferred_locks.rs`).
    Deferred,
    /// Those of these keys at its commit (`guesses.rs`).
    Guessed(Vec<Key>),
}

pub(crate) struct TxnState {
    pub snapshot: Option<Timestamp>,
    /// See [`core_domain::KvStatements::pin_statement`].
    pub pinned: Option<SavepointId>,
    pub buffer: WriteBuffer,
    pub log_entry: LogEntry,
    pub locked: HashMap<Key, HeldLock>,
    pub grants: Grants,
    pub locking: Locking,
    pub expected: Option<Box<ExpectedLocks>>,
    /// What was asked for since there have been savepoints, oldest first.
    pub lock_steps: Vec<LockStep>,
    /// How often locks were asked for.
    pub lock_calls: u64,
    pub duplicates: Option<Box<Duplicates>>,
    /// Requests that other nodes have answered.
    pub remote_calls: u64,
    /// The newest version that they met.
    pub newest_met: Timestamp,
    /// What the buffer's writes up to here wrote is sent: no savepoint before it can be gone back to.
    pub sent_upto: u64,
    /// The latest savepoint that writes may be undone to.
    pub may_return_to: Option<SavepointId>,
    /// Every range where locks were asked for: where to release.
    pub touched: HashMap<RangeId, Touched>,
    /// What a SERIALIZABLE transaction that may write has read.
    pub reads: Option<Box<ReadSet>>,
    /// If it has ever deferred locks: what it has read at its snapshot in place of the newest rows.
    pub constraint_reads: Option<Box<ReadSet>>,
    /// What the commit validates at any isolation level.
    pub unchanged: Vec<ReadSpan>,
    pub checks: Checks,
    /// Keeps what its snapshots see from being dropped.
    pub held: Option<Arc<Epoch>>,
    /// Lets it write once `held` has moved past its id.
    pub held_id: Option<Arc<Epoch>>,
    /// No more statements.
    pub ended: bool,
    /// When the leaders last confirmed the advisory locks; `None`: there are none.
    pub confirmed: Option<Instant>,
    /// What `snapshot` gives.
    pub level: ConsistencyLevel,
    /// A majority has confirmed the oracle that gave it.
    pub by_quorum: bool,
    /// The statement's snapshot may be read at any replica.
    pub near: Option<ReadWish>,
    /// Provisional writes that this statement sees on top of its snapshot.
    pub hints: Option<Arc<dyn Overlay>>,
    /// What a provisional writer found under the keys that it would have locked.
    pub looked: HashMap<Key, Seen>,
    /// The latest hints that its node knew when its statements began.
    pub known_hints: Vec<Dot>,
    pub guarantee: Guarantee,
    /// If the running statement has a recent snapshot.
    pub recent: Option<Recent>,
    pub confirmations: Confirmations,
    /// Its one statement has begun, so any timestamp from now on can be the commit's floor.
    pub is_standalone: bool,
    /// Allocates that beside the statement's locks.
    pub early_floor: Option<JoinHandle<KvResult<Timestamp>>>,
}

impl TxnState {
    pub fn new(options: TxnOptions, held: Arc<Epoch>) -> Self {
        Self {
            log_entry: LogEntry::default(),
            snapshot: options.as_of,
            pinned: None,
            buffer: WriteBuffer::default(),
            locked: HashMap::default(),
            grants: Grants::default(),
            lock_steps: Vec::new(),
            lock_calls: 0,
            duplicates: None,
            remote_calls: 0,
            newest_met: Timestamp::ZERO,
            touched: HashMap::default(),
            sent_upto: 0,
            may_return_to: None,
            reads: tracks_reads(options).then(Box::default),
            unchanged: Vec::new(),
            checks: Checks::default(),
            held: Some(held),
            held_id: None,
            ended: false,
            confirmed: None,
            level: ConsistencyLevel::Strong,
            by_quorum: false,
            near: None,
            hints: None,
            looked: HashMap::default(),
            known_hints: Vec::new(),
            guarantee: Guarantee::default(),
            locking: Locking::Immediate,
            expected: None,
            constraint_reads: None,
            recent: None,
            confirmations: Confirmations::default(),
            is_standalone: false,
            early_floor: None,
        }
    }
}

/// What is declared to be read-only is serialised at its snapshot.
pub(crate) fn tracks_reads(options: TxnOptions) -> bool {
    options.isolation == IsolationLevel::Serializable && !options.read_only
}
