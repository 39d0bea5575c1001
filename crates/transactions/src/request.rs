//! What can be asked of a range's leader, and what it answers. Sent between nodes by postcard, with
//! the version of the service in its name.

use crate::lock_table::deadlock::{Victim, WaitEdge, WaitReport};
use crate::record::Outcome;
use core_domain::history::{Export, ExportPage};
use core_domain::kv::{CounterCall, Run};
use core_domain::{
    ChangeList, Generation, Key, KvError, LockMode, LockedValue, NodeId, PackedWrites, RangeId,
    ReadSpan, Span, SpansPage, Timestamp, TxnId, TxnStatus, Value, WaitPolicy, WriteRef,
};
use replication::{OwnerChange, RangeDescriptor, ReplicaPlace, ReplicationError};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use storage::Marks;

/// One buffered write on its way into a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    pub key: Key,
    /// `None` deletes.
    pub value: Option<Value>,
    /// The newest version when the key was locked; `None` if it was not (a key that nobody else
    /// can write).
    pub seen: Option<Timestamp>,
}

/// A key that the transaction locked and did not write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockedKey {
    pub key: Key,
    pub mode: LockMode,
    /// The newest version when it was locked.
    pub seen: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeRequest {
    /// → `Values`, in the order of `keys`.
    Get { keys: Vec<Key>, at: Timestamp },
    /// → `Page`.
    Scan(ScanRequest),
    /// → `Locked` or `Stamped`, in the order of `keys`; `held`: those that it has locked before. `snapshot`: a newer version is a
    /// conflict.
    Lock {
        txn: TxnId,
        keys: Vec<Key>,
        held: Vec<Key>,
        mode: LockMode,
        wait: WaitPolicy,
        snapshot: Option<Timestamp>,
    },
    /// One-phase commit → `Committed`. `floor`: an oracle timestamp drawn for this commit.
    Commit {
        txn: TxnId,
        primary: Key,
        floor: Timestamp,
        writes: Vec<Write>,
        locked: Vec<LockedKey>,
    },
    /// → `Prewritten`.
    Prewrite { txn: TxnId, primary: Key, writes: Vec<Write>, locked: Vec<LockedKey> },
    /// Decides a two-phase commit → `Committed`. `keys`: what else of this range to resolve in the
    /// same entry.
    CommitPrimary { txn: TxnId, primary: Key, commit: Timestamp, keys: Vec<Key> },
    /// Finishes intents whose transaction is decided → `Done`.
    Resolve { txn: TxnId, outcome: Outcome, keys: Vec<Key> },
    /// Decides a rollback at the primary → `Status`, `Committed` if that came first.
    Rollback { txn: TxnId, primary: Key },
    /// What became of a transaction, asked at its primary → `Status`. It is rolled back if it was
    /// not heard of; `seen`: when its intent was placed, zero if no node says that it runs it; `now`: a fresh timestamp.
    QueryTxn { txn: TxnId, primary: Key, seen: Timestamp, now: Timestamp },
    /// Looks for a status record anywhere in the range → `Status`.
    FindTxn { txn: TxnId },
    /// Frees every lock of a transaction on this node → `Done`.
    Release { txn: TxnId },
    /// → `Done`.
    Heartbeat { txn: TxnId, generation: Generation },
    /// `txn` changes the schema of what is in `span`: nobody else writes there until it is decided, nor whoever
    /// began before that later. All that was committed there is visible → `Done`.
    Fence { txn: TxnId, primary: Key, span: Span },
    /// How the transaction ended that has put up a fence → `Done`.
    SettleFence { txn: TxnId, outcome: Outcome },
    /// Drops every version in `span`, which nothing refers to any more; nobody reads it at or above `threshold`,
    /// and below nobody is answered any more → `Done`.
    Erase { span: Span, threshold: Timestamp },
    /// A part of a large transaction, ahead of its commit → `Done`, `Present`.
    BulkWrite(BulkPart),
    /// No commit of the transaction's parts here will be below the answer → `Prewritten`.
    BulkPrepare { txn: TxnId, primary: Key, generation: Generation },
    /// Decides about every part → `Committed`, `Pushed`. `floor`: an oracle timestamp drawn for it.
    BulkCommit {
        txn: TxnId,
        primary: Key,
        floor: Timestamp,
        scope: BulkScope,
        locked: Vec<LockedKey>,
    },
    /// What was decided about the parts → `Done`.
    /// After a rollback the versions in `spans` are removed in the background.
    BulkDecide { txn: TxnId, outcome: Outcome, spans: Vec<Span>, generation: Generation },
    /// As `Get`, with what the transaction wrote ahead of its commit.
    OwnGet { txn: TxnId, keys: Vec<Key>, at: Timestamp },
    /// As `Scan`, with what the transaction wrote ahead of its commit.
    OwnScan { txn: TxnId, scan: ScanRequest },
    /// System range only → `Drawn`: the first of `count` consecutive timestamps. `changes`: a change of the schema will be
    /// committed at that, or above and drawn again.
    Draw { count: u32, changes: bool },
    /// One-phase commit that fails if anything that was read has changed → `Committed`.
    CommitValidated(Box<ValidatedCommit>),
    /// Whether nothing in `reads` has changed until `at`, nor ever will → `Done`. `passed`: those
    /// who will not commit at or below `at`, whatever their intents say.
    Validate { txn: TxnId, at: Timestamp, reads: Vec<ReadSpan>, passed: Vec<TxnId> },
    /// As `QueryTxn`; if the transaction is in progress it will not commit at or below `above`
    /// → `Status`, or `Pushed`.
    PushTxn { txn: TxnId, primary: Key, seen: Timestamp, now: Timestamp, above: Timestamp },
    /// Frees some locks of a transaction that goes on → `Done`. `keys` must lie in the range.
    ReleaseKeys { txn: TxnId, keys: Vec<Key> },
    /// The transaction lives and holds these advisory locks → `Done`, or `Aborted` if one was lost.
    Reassert { txn: TxnId, locks: Vec<(Key, LockMode)> },
    /// Holds locks in these weaker modes from now on → `Done`. The keys must lie in the range.
    WeakenKeys { txn: TxnId, locks: Vec<(Key, LockMode)> },
    /// System range only → `Victims`.
    ReportWaits(WaitReport),
    /// System range only → `Waits`: those that were reported.
    ListWaits,
    /// As `Prewrite`; committed when every part is applied → `Prewritten`.
    PrewriteAsync(Box<AsyncPrewrite>),
    /// Finishes one part of an asynchronous commit whose prewrites are all applied → `Done`. `keys`
    /// must lie in the range.
    ConcludeAsync { txn: TxnId, commit: Timestamp, keys: Vec<Key> },
    /// Whether an abandoned asynchronous commit has all its intents on `keys`; it never will if it
    /// has not now → `Prewritten`, or `Status`.
    SettleSecondaries { txn: TxnId, keys: Vec<Key> },
    /// System range only: `node` reads nothing below `oldest` → `Marks`.
    Report { node: NodeId, oldest: Timestamp },
    /// System range only: drops more, as far as nobody who was heard of within `silence_max` holds it
    /// back → `Marks`.
    MoveMarks { wanted: Marks, silence_max: Duration },
    /// → `Done` if nothing is left in the range of transactions that began before, else `Intents`.
    FindIntents { before: Timestamp },
    /// As the request inside, which reads, locks or draws; a majority confirms that its leader still
    /// led after that, whatever the lease says. Not within itself.
    Confirmed(Box<RangeRequest>),
    /// One key, and when what is found was written → `Version`. Without `at` it is read as of now: the
    /// leader draws.
    GetVersion { key: Key, at: Option<Timestamp> },
    /// One page of a span within the range → `Exported`.
    Export(Box<Export>),
    /// System range only: every later timestamp is above this one → `Done`.
    AdvanceOracle { above: Timestamp },
    /// Enforces `cutoff`, and waits for the commits that it came too late for in `span`, this range's part → `Done`.
    CutOff { cutoff: Box<core_domain::Cutoff>, span: Span },
    /// `txn` follows the schema of `schema_at` in `span`: fences of earlier changes let it write → `Done`.
    PassFences { txn: TxnId, span: Span, schema_at: Timestamp },
    /// Of the boundary at the range's start → `Done`.
    ChangeOwners { generation: Generation, change: OwnerChange },
    /// As `search`, a `FindTxn` or `FindIntents`, which name no keys; `WrongRange` unless the range had `generation` all
    /// the while.
    InGeneration { generation: Generation, search: Box<RangeRequest> },
    /// The commit of a transaction without writes → `Done`, or `LockLost` unless it holds `locks`, which must lie in the
    /// range. Then frees all that it holds in `release`. Needs cluster version 8.
    CheckLocks { txn: TxnId, locks: Vec<(Key, LockMode)>, release: Option<Span> },
    /// Replaces `Reassert` from cluster version 8 on → `Renewed`. `held_in`: a schema epoch in which all were held.
    Renew { txn: TxnId, locks: Vec<(Key, LockMode)>, held_in: Timestamp },
    /// System range only: as `Draw`, and the sender gets an epoch lease (rule 24) → `Drawn`, or `Done` if this oracle grants
    /// none. Needs cluster version 8, like all that follow.
    Lease { count: u32 },
    /// As the `Get` or `Scan` inside, or `Newer` if what that reads may have changed since its timestamp.
    IfNewest(Box<RangeRequest>),
    /// As the commit or asynchronous prewrite inside, whose `floor` only tells up to where the schema epoch is verified. The
    /// leader allocates the real one.
    WithNewFloor(Box<RangeRequest>),
    /// As the commit or prewrite inside, whose transaction has not locked its keys (rule 25). Each `seen` is a timestamp up to
    /// which the key's versions are known. `modes` has the lock of each write.
    WithLateLocks { modes: Vec<LockMode>, request: Box<RangeRequest> },
    /// As the `Prewrite` inside. The leader allocates a timestamp while it replicates the intents → `Drawn`, which is no lower
    /// than their `min_commit`; or `Prewritten` if it has got none in time.
    WithTimestamp(Box<RangeRequest>),
    /// → `Changes`.
    Changes(ChangesRequest),
    /// As `Report`, and a transaction that began at `writer` may still write. From format 9.
    ReportWithWriter { node: NodeId, oldest: Timestamp, writer: Timestamp },
    /// System range only: as `Draw`, and then `calls`, each of which has one of the first timestamps → `Counted`.
    Count { count: u32, calls: Vec<CounterCall> },
    /// As `QueryTxn`, but an undecided transaction is rolled back at once. From format 9.
    Abort { txn: TxnId, primary: Key },
}

/// Asks where versions above `after` and up to `at` may be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesRequest {
    /// Within the range.
    pub span: Span,
    pub after: Timestamp,
    pub at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRequest {
    /// Within the range, in scan order, and not overlapping.
    pub spans: Arc<[Span]>,
    pub at: Timestamp,
    pub reverse: bool,
    pub rows_max: usize,
    pub bytes_max: usize,
    /// An encoded [`core_domain::Pushdown`].
    pub pushdown: Option<bytes::Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AsyncPrewrite {
    pub txn: TxnId,
    pub primary: Key,
    /// An oracle timestamp drawn for this commit.
    pub floor: Timestamp,
    pub writes: Vec<Write>,
    pub locked: Vec<LockedKey>,
    /// With the primary: every other key of the transaction.
    pub secondaries: Vec<Key>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidatedCommit {
    pub txn: TxnId,
    pub primary: Key,
    /// As in `Commit`.
    pub floor: Timestamp,
    pub writes: Vec<Write>,
    pub locked: Vec<LockedKey>,
    /// All of it in this range.
    pub reads: Vec<ReadSpan>,
}

impl RangeRequest {
    /// The request without the variants that only modify another.
    pub fn innermost(&self) -> &Self {
        match self {
            Self::Confirmed(request)
            | Self::IfNewest(request)
            | Self::WithNewFloor(request)
            | Self::WithTimestamp(request)
            | Self::WithLateLocks { request, .. } => request.innermost(),
            request => request,
        }
    }

    /// Whether it frees locks, which a leader does even before it serves.
    pub(crate) fn frees_locks(&self) -> bool {
        matches!(self, Self::Release { .. } | Self::ReleaseKeys { .. } | Self::WeakenKeys { .. })
    }

    /// The floor of a commit whose timestamp a leader picks.
    pub(crate) fn floor_mut(&mut self) -> Option<&mut Timestamp> {
        match self {
            Self::Commit { floor, .. } => Some(floor),
            Self::CommitValidated(commit) => Some(&mut commit.floor),
            Self::PrewriteAsync(prewrite) => Some(&mut prewrite.floor),
            _ => None,
        }
    }

    /// The name of its span in a trace.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Get { .. } | Self::GetVersion { .. } | Self::OwnGet { .. } => "get",
            Self::Scan { .. } | Self::OwnScan { .. } => "scan",
            Self::Lock { .. } => "lock",
            Self::Commit { .. } | Self::CommitValidated { .. } | Self::BulkCommit { .. } => {
                "one-phase commit"
            }
            Self::Prewrite { .. } | Self::PrewriteAsync { .. } | Self::BulkPrepare { .. } => {
                "prewrite"
            }
            Self::CommitPrimary { .. } => "commit primary",
            Self::Resolve { .. }
            | Self::ConcludeAsync { .. }
            | Self::SettleSecondaries { .. }
            | Self::BulkDecide { .. } => "resolve intents",
            Self::Rollback { .. } | Self::Abort { .. } => "roll back",
            Self::QueryTxn { .. } | Self::FindTxn { .. } | Self::PushTxn { .. } => {
                "check transaction"
            }
            Self::Release { .. }
            | Self::CheckLocks { .. }
            | Self::ReleaseKeys { .. }
            | Self::WeakenKeys { .. } => "release locks",
            Self::Reassert { .. } | Self::Renew { .. } | Self::Heartbeat { .. } => "heartbeat",
            Self::Fence { .. }
            | Self::SettleFence { .. }
            | Self::PassFences { .. }
            | Self::CutOff { .. } => "schema fence",
            Self::BulkWrite { .. } => "bulk write",
            Self::Draw { .. }
            | Self::Count { .. }
            | Self::Lease { .. }
            | Self::AdvanceOracle { .. } => "allocate timestamps",
            Self::Export(_) => "export",
            Self::Changes(_) => "list changes",
            Self::ChangeOwners { .. } => "change boundary",
            Self::Validate { .. } => "validate reads",
            Self::ReportWaits { .. } | Self::ListWaits => "detect deadlocks",
            Self::Erase { .. }
            | Self::Report { .. }
            | Self::ReportWithWriter { .. }
            | Self::MoveMarks { .. }
            | Self::FindIntents { .. } => "collect garbage",
            Self::InGeneration { search, .. } => search.name(),
            Self::Confirmed(request)
            | Self::IfNewest(request)
            | Self::WithNewFloor(request)
            | Self::WithTimestamp(request)
            | Self::WithLateLocks { request, .. } => request.name(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeResponse {
    Values(Vec<Option<Value>>),
    Page(SpansPage),
    Locked(Vec<LockedValue>),
    Committed(Timestamp),
    Prewritten {
        min_commit: Timestamp,
    },
    Status(TxnStatus),
    /// `catalog`: when it has changed, before that or at the same moment.
    Drawn {
        first: Timestamp,
        catalog: Timestamp,
    },
    /// A key that should hold nothing holds something; nothing was done.
    Present {
        key: Key,
    },
    Done,
    /// Nothing was done: the transaction must commit above this.
    Pushed {
        above: Timestamp,
    },
    /// Waits of the reporting node that must end.
    Victims(Vec<Victim>),
    Waits(Vec<WaitEdge>),
    /// An abandoned asynchronous commit: these keys decide it.
    Secondaries {
        keys: Vec<Key>,
        min_commit: Timestamp,
    },
    Marks(Marks),
    /// What was found at `at`, a deletion included, and when it was committed.
    Version {
        at: Timestamp,
        version: Option<(Timestamp, Option<Value>)>,
        /// As for `Drawn`.
        catalog: Timestamp,
    },
    Exported(ExportPage),
    /// The advisory locks are held in this schema epoch.
    Renewed {
        epoch: Timestamp,
    },
    /// Nothing was read: the reader needs a new snapshot.
    Newer,
    Changes(Box<ChangeList>),
    /// As `Drawn`, with the values of each call.
    Counted {
        first: Timestamp,
        catalog: Timestamp,
        values: Vec<Run>,
    },
    /// As `Locked`, from a range that has a lock horizon (rule 27).
    Stamped {
        values: Vec<LockedValue>,
        stamp: Timestamp,
    },
}

impl RangeResponse {
    /// The answer to a `Lock`. `stamp` is zero in a range without a lock horizon.
    pub(crate) fn locked(values: Vec<LockedValue>, stamp: Timestamp) -> Self {
        match stamp {
            Timestamp::ZERO => Self::Locked(values),
            stamp => Self::Stamped { values, stamp },
        }
    }
}

/// Another transaction's intent that is in the way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignIntent {
    pub key: Key,
    pub txn: TxnId,
    pub primary: Key,
    pub min_commit: Timestamp,
    /// It keeps others out of the whole table, and may yet want rows that they hold there.
    pub is_fence: bool,
}

/// Why a range did not answer, named by what the sender does next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RangeError {
    /// Nothing was done: ask the leader.
    #[error("{range} is not led here")]
    NotLeader { range: RangeId, leader: Option<ReplicaPlace> },
    /// Nothing was done: the span moved. Look the keys up again.
    #[error("the keys are not in this range any more")]
    WrongRange { actual: Option<RangeDescriptor> },
    /// Nothing was done: find out what became of these first.
    #[error("{} intents of other transactions are in the way", .0.len())]
    Intents(Vec<ForeignIntent>),
    /// Nothing was done: no quorum.
    #[error("{range} has no quorum: {reason}")]
    NoQuorum { range: RangeId, reason: String },
    /// Proposed; asking again tells, once a leader is found.
    #[error("the outcome at {range} is unknown: {reason}")]
    OutcomeUnknown { range: RangeId, reason: String },
    #[error(transparent)]
    Kv(#[from] KvError),
    /// Nothing was read: this replica serves reads up to `upto` only.
    #[error("{range} is closed here up to {upto}")]
    NotClosed { range: RangeId, upto: Timestamp },
    /// Nothing was done: the schema epoch has passed the commit's `floor`. Allocate another, and verify the commit's
    /// checks again. Needs cluster version 8.
    #[error("the schema epoch has advanced during the commit")]
    EpochAdvanced,
}

/// For senders that do not tell outcomes apart.
pub fn kv_error(range: RangeId, error: RangeError) -> KvError {
    match error {
        RangeError::Kv(error) => error,
        RangeError::OutcomeUnknown { reason, .. }
            if admission::wait_limit::Interrupt::from_reason(&reason).is_some() =>
        {
            KvError::Unavailable { range, reason }
        }
        RangeError::NotLeader { .. }
        | RangeError::WrongRange { .. }
        | RangeError::Intents(_)
        | RangeError::NoQuorum { .. }
        | RangeError::NotClosed { .. }
        | RangeError::EpochAdvanced
        | RangeError::OutcomeUnknown { .. } => {
            KvError::Unavailable { range, reason: error.to_string() }
        }
    }
}

/// One part of a large transaction. Sent again as it is if no answer came.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkPart {
    pub txn: TxnId,
    /// An oracle timestamp drawn after the keys were locked.
    pub floor: Timestamp,
    pub sequence: u32,
    /// The keys must hold nothing, and are not locked yet. Else they are, or need not be.
    pub absent: bool,
    /// The weakest lock that allows these writes.
    pub mode: LockMode,
    pub wait: WaitPolicy,
    /// In ascending order of their keys.
    pub writes: PackedWrites,
}

/// What a commit decides about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BulkScope {
    /// All parts lie in this range, as it is in this generation.
    Only(Generation),
    /// Every range was prepared, and this drawn afterwards.
    Prepared(Timestamp),
}

impl Write {
    pub fn borrowed(&self) -> WriteRef<'_> {
        WriteRef { key: self.key.as_slice(), value: self.value.as_deref(), seen: self.seen }
    }

    /// The weakest mode in which its transaction holds the key; `None` if it took no lock.
    pub(crate) fn held_mode(&self) -> Option<LockMode> {
        self.seen.map(mode_held_since)
    }
}

/// The weakest mode in which the key of a write is held, if it was locked when its newest version was `seen`.
pub(crate) fn mode_held_since(seen: Timestamp) -> LockMode {
    // A new key that needs no lock may have been locked afterwards, in any mode.
    match seen {
        Timestamp::ZERO => LockMode::KeyShare,
        _ => LockMode::NoKeyExclusive,
    }
}

impl From<ReplicationError> for RangeError {
    fn from(error: ReplicationError) -> Self {
        let reason = error.to_string();
        match error {
            ReplicationError::NotLeader { range, leader } => Self::NotLeader { range, leader },
            ReplicationError::NoReplica { range } => Self::NotLeader { range, leader: None },
            ReplicationError::NoQuorum { range, .. } => Self::NoQuorum { range, reason },
            ReplicationError::OutcomeUnknown { range, .. }
            | ReplicationError::Stopped { range, .. } => Self::OutcomeUnknown { range, reason },
            ReplicationError::Refused(_) | ReplicationError::Storage(_) => {
                Self::Kv(KvError::Internal(reason))
            }
            ReplicationError::Damaged(_) => Self::Kv(KvError::Corruption(reason)),
        }
    }
}

impl From<storage::StorageError> for RangeError {
    fn from(error: storage::StorageError) -> Self {
        Self::Kv(error.into())
    }
}

/// Refuses keys that the range does not have (any more).
pub(crate) fn check_keys<'k>(
    descriptor: &RangeDescriptor,
    mut keys: impl Iterator<Item = &'k Key>,
) -> Result<(), RangeError> {
    match keys.all(|key| descriptor.span.contains(key)) {
        true => Ok(()),
        false => Err(RangeError::WrongRange { actual: Some(descriptor.clone()) }),
    }
}

pub(crate) fn check_span(descriptor: &RangeDescriptor, span: &Span) -> Result<(), RangeError> {
    match descriptor.span.contains_span(span) {
        true => Ok(()),
        false => Err(RangeError::WrongRange { actual: Some(descriptor.clone()) }),
    }
}
