//! The one interface between SQL and the ranges: transactions over ordered keys.
//!
//! Two implementations: the distributed one in `query`, and an in-memory one in `testkit` for the
//! tests of `sql` and `catalog`.
//!
//! A statement's life, as `sql` drives it:
//!
//! ```text
//! begin_statement()           READ COMMITTED draws a fresh snapshot, other levels keep theirs
//! begin_reading(wish)         the same for one that only reads, under a weaker guarantee
//! begin_writing()             the same for one that locks or writes: the transaction has an id from then on
//! get / multi_get / scan      at the snapshot, own buffered writes on top
//! lock(keys, mode)            waits at the leaders; answers the newest committed value, own writes on top
//! put / delete                buffered until commit; only on keys locked Exclusive by this transaction
//! savepoint / rollback_to     a failed statement inside a transaction undoes its buffered writes
//! commit                      one range: one Raft command; several: two phases
//! ```
//!
//! What it does not do: constraints, rows, types, retries of statements. Those are SQL's.

use crate::consistency::{ConsistencyLevel, Guarantee, IsolationLevel, ReadWish};
use crate::dropped::dropped_row;
use crate::error::KvResult;
use crate::handoff::{HandOff, LeftHint};
use crate::history::{Export, ExportPage};
use crate::id::{NodeId, RangeId, TxnId};
use crate::key::{Key, Span, Value};
use crate::node::ReplicationMode;
use crate::read_set::ReadSpan;
use crate::scan::{Pushdown, PushdownDecoder, SpansPage};
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Which versions a read sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadAt {
    /// The statement's snapshot.
    Snapshot,
    /// The newest committed versions now: constraint checks, after locking (protocol.md, rule 6).
    Latest,
    /// What was newest at a timestamp that was drawn since the statement began: for what takes several reads.
    At(Timestamp),
    /// As an earlier statement saw it: its snapshot, and the transaction's own writes up to `mark`, the number of a
    /// savepoint that was made then. `Overwritten` where later ones may have been sent ahead.
    Earlier { snapshot: Timestamp, mark: u64 },
}

impl ReadAt {
    /// What it means in a statement with this snapshot, which may be [pinned](KvTransaction::pin_statement).
    #[must_use]
    pub fn within(self, snapshot: Option<Timestamp>, pinned: Option<SavepointId>) -> Self {
        match (self, snapshot, pinned) {
            (ReadAt::Snapshot, Some(snapshot), Some(SavepointId(mark))) => {
                ReadAt::Earlier { snapshot, mark }
            }
            _ => self,
        }
    }

    /// Up to which place the transaction's own writes are seen.
    pub fn own_until(self) -> u64 {
        match self {
            ReadAt::Earlier { mark, .. } => mark,
            ReadAt::Snapshot | ReadAt::Latest | ReadAt::At(_) => u64::MAX,
        }
    }
}

/// What a statement reads by. A transaction returns to it after the statements of a routine.
#[derive(Clone, Debug, Default)]
pub struct StatementState {
    pub snapshot: Option<Timestamp>,
    /// Up to this savepoint, [`ReadAt::Snapshot`] sees the transaction's own writes.
    pub pinned: Option<SavepointId>,
    /// The snapshot may be read at any replica.
    pub near: Option<ReadWish>,
    /// Provisional writes on top of the snapshot.
    pub hints: Option<Arc<crate::WriteBuffer>>,
    pub guarantee: Guarantee,
}

/// A row lock's strength. Conflicts: see [`LockMode::conflicts_with`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LockMode {
    /// The key exists and stays: foreign keys.
    KeyShare,
    Share,
    /// An update that leaves the key columns alone.
    NoKeyExclusive,
    /// Delete, update of key columns, insert.
    Exclusive,
    /// FOR NO KEY UPDATE: as exclusive as the update would be, but the row stays as it is.
    ForNoKeyUpdate,
    /// FOR UPDATE, likewise.
    ForUpdate,
    /// Nobody is changing the row: what an INSERT waits for that has found a duplicate. It is held only until the
    /// request is answered.
    Unchanged,
}

impl LockMode {
    const WEAKEST_FIRST: [LockMode; 7] = {
        use LockMode::*;
        [Unchanged, KeyShare, Share, ForNoKeyUpdate, NoKeyExclusive, ForUpdate, Exclusive]
    };

    /// PostgreSQL's table of row-lock conflicts (manual, 13.3.2); and `Unchanged` is only against who changes the row.
    pub fn conflicts_with(self, other: LockMode) -> bool {
        let strength = |mode| match mode {
            LockMode::Unchanged | LockMode::KeyShare => 0,
            LockMode::Share => 1,
            LockMode::ForNoKeyUpdate | LockMode::NoKeyExclusive => 2,
            LockMode::ForUpdate | LockMode::Exclusive => 3,
        };
        match (self, other) {
            (LockMode::Unchanged, mode) | (mode, LockMode::Unchanged) => {
                matches!(mode, LockMode::NoKeyExclusive | LockMode::Exclusive)
            }
            (a, b) => strength(a) + strength(b) >= 3,
        }
    }

    /// Whether who holds this need not ask for `wanted`: it keeps away everybody whom that would.
    pub fn covers(self, wanted: LockMode) -> bool {
        let mut others = Self::WEAKEST_FIRST.into_iter();
        self == wanted || others.all(|o| self.conflicts_with(o) || !wanted.conflicts_with(o))
    }

    /// As exclusive, of who leaves the row as it is.
    pub fn unchanging(self) -> LockMode {
        match self {
            LockMode::NoKeyExclusive => LockMode::ForNoKeyUpdate,
            LockMode::Exclusive => LockMode::ForUpdate,
            other => other,
        }
    }

    /// The weakest that stands for both.
    pub fn and(self, other: LockMode) -> LockMode {
        let mut modes = Self::WEAKEST_FIRST.into_iter();
        let both = modes.find(|mode| mode.covers(self) && mode.covers(other));
        both.unwrap_or(LockMode::Exclusive)
    }
}

/// What to do when a lock is held by another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitPolicy {
    /// Wait, at most this long; `None`: until it is free or a deadlock is found.
    Wait(Option<Duration>),
    /// Fail with `LockNotAvailable`.
    NoWait,
    /// Leave the key out.
    SkipLocked,
}

/// The answer to a lock request for one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockedValue {
    /// Locked. `value` is the newest one (own buffered write, else newest committed), `committed_at`
    /// the timestamp of the newest committed version, a deletion's included (zero: none ever). From
    /// `there_since` until then the row was there all the time; perhaps also before.
    Locked { value: Option<Value>, committed_at: Timestamp, there_since: Timestamp },
    /// `SkipLocked` met another's lock.
    Skipped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanOptions {
    pub read_at: ReadAt,
    /// From the end of the span to its start.
    pub reverse: bool,
    /// At most this many rows in the page.
    pub rows_max: usize,
    /// Stop after about this many bytes of keys and values (at least one row comes).
    pub bytes_max: usize,
}

impl Default for ScanOptions {
    fn default() -> Self {
        Self { read_at: ReadAt::Snapshot, reverse: false, rows_max: usize::MAX, bytes_max: 1 << 20 }
    }
}

/// One page of a scan, in scan order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanPage {
    pub rows: Vec<(Key, Value)>,
    /// What is left to scan; `None` when the span is exhausted.
    pub rest: Option<Span>,
}

/// A point in a transaction's buffer to which it can return.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SavepointId(pub u64);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnOptions {
    pub isolation: IsolationLevel,
    pub read_only: bool,
    /// Every read is at this moment of the past, whatever the isolation; nothing is locked or
    /// written.
    pub as_of: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitReceipt {
    /// When the writes became visible; the last snapshot for a transaction that wrote nothing.
    pub timestamp: Timestamp,
}

/// What became of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnStatus {
    InProgress,
    Committed(Timestamp),
    RolledBack,
    /// Older than status records are kept, or never seen.
    Unknown,
}

/// Somebody waits for a lock on a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockWait {
    pub waiter: TxnId,
    pub key: Key,
    pub mode: LockMode,
    /// Whoever has to end first, whether it holds the key or waits for it before this one.
    pub blockers: Vec<TxnId>,
}

/// Tells of waits that the store does not see: the first transaction goes on when the second does.
/// Both directions together say that they are one session's.
pub type OtherWaits = Arc<dyn Fn() -> Vec<(TxnId, TxnId)> + Send + Sync>;

/// Ends the waits of a transaction at fences. The store asks it a few times a second.
pub trait WaitLimit: Send + Sync {
    fn is_reached(&self, waited: Duration) -> bool;
}

/// Something outside its own keys that a transaction relies on. Whatever could break it must advance the
/// [schema epoch](KvStore::catalog_changed) first.
#[async_trait]
pub trait CommitCheck: Send + Sync {
    /// Fails unless it has held until `at`, a timestamp that was allocated just now. The transaction then commits before
    /// the epoch passes `at`, or this is called again.
    ///
    /// The transaction may have prewritten its keys, so this must not read them or wait for a lock.
    async fn verify(&self, at: Timestamp) -> KvResult<()>;
}

/// One transaction. Methods take `&self`: scans of one statement may run side by side. Dropping it
/// without commit rolls back in the background.
///
/// All errors are [`crate::KvError`]; after one that `is_retryable`, only `rollback` is of use.
///
/// A method has a default only if that is right for every implementation, wrappers included, so that the
/// compiler reports an omission.
#[async_trait]
pub trait KvTransaction: Send + Sync {
    /// Until something is locked or written, one that stands for it and is no timestamp: who only reads
    /// needs none. Unique among live transactions either way.
    fn id(&self) -> TxnId;
    fn options(&self) -> TxnOptions;

    /// The id that stays, drawn now if there is none.
    ///
    /// # Errors
    /// The oracle was needed and did not answer.
    async fn assign_id(&self) -> KvResult<TxnId>;

    /// Starts a statement and answers its snapshot.
    async fn begin_statement(&self) -> KvResult<Timestamp>;

    /// Starts a statement that locks or writes: assigns the id, and answers the snapshot.
    async fn begin_writing(&self) -> KvResult<Timestamp>;

    /// Starts a statement that only reads, in `spans` for the most part, and answers its snapshot. An
    /// implementation may give more than is wished, never less.
    ///
    /// # Errors
    /// `Behind` if no replica gets as far as that.
    async fn begin_reading(&self, wish: &ReadWish, spans: &[Span]) -> KvResult<Timestamp>;

    /// Hides all later writes of the transaction from the running statement's [`ReadAt::Snapshot`] reads, which become
    /// [`ReadAt::Earlier`]. A second call in one statement changes nothing.
    fn pin_statement(&self);

    fn statement(&self) -> StatementState;

    /// Goes on with an earlier statement.
    fn resume_statement(&self, state: StatementState);

    /// From now on writes are provisional: nothing is locked, `lock` answers what is seen here, and the
    /// commit leaves a hint on this node and `copies` others. Returns the mode that the writes will have:
    /// `Quorum` if there is no other node to be cut off from. To be asked before the first write.
    fn write_provisionally(&self, copies: usize) -> ReplicationMode;

    /// Whether reads show provisional writes: index entries may then be those of an older row.
    fn sees_hints(&self) -> bool;

    /// What the commit of provisional writes left.
    fn left_hint(&self) -> Option<LeftHint>;

    /// A statement of its own that reads `key` alone under the strong guarantee, with this transaction's writes,
    /// if nothing has to be waited for and no snapshot is kept.
    fn try_get(&self, key: &Key) -> Option<PointRead>;

    /// As [`begin_writing`](Self::begin_writing), if nothing has to be waited for and no snapshot is kept.
    fn try_begin_writing(&self) -> Option<Timestamp>;

    /// Locks a row that the snapshot shows or this transaction has written, if that takes no waiting, and returns its
    /// newest version. `None`: as if it had not been asked for.
    fn try_lock(&self, key: &Key, mode: LockMode) -> Option<Value>;

    /// The same for a key that holds nothing, which is locked for an insert. Returns the timestamp of its newest
    /// committed version, or zero if it has none.
    fn try_claim(&self, key: &Key) -> Option<Timestamp>;

    async fn get(&self, key: &Key, at: ReadAt) -> KvResult<Option<Value>>;

    /// Answers in the order of `keys`.
    async fn multi_get(&self, keys: &[Key], at: ReadAt) -> KvResult<Vec<Option<Value>>>;

    /// As [`multi_get`](Self::multi_get) at the snapshot, for what the client is not shown: a SERIALIZABLE commit does
    /// not look at it again.
    async fn peek(&self, keys: &[Key]) -> KvResult<Vec<Option<Value>>>;

    /// Whether a SERIALIZABLE transaction that may write has read `key`, or found it missing.
    fn has_read(&self, key: &Key) -> bool;

    /// Whether it holds `key` because it has asked for [`LockMode::ForUpdate`], whatever it has asked for since.
    fn holds_for_update(&self, key: &Key) -> bool;

    /// Whether it may have written in `span`; of what was sent ahead, only the first key and the last are known.
    fn may_have_written(&self, span: &Span) -> bool;

    /// Who has changed `key` since the snapshot, as far as that can be found out: for errors to name.
    async fn changed_by(&self, key: &Key) -> Option<TxnId>;

    /// One page of `spans`, from one range. The spans must be in scan order, not overlap, and none may be empty.
    async fn scan_spans(
        &self,
        spans: &[Span],
        options: ScanOptions,
        pushdown: Option<&dyn Pushdown>,
    ) -> KvResult<SpansPage>;

    /// One page of one span; call again with `rest`.
    async fn scan(&self, span: &Span, options: ScanOptions) -> KvResult<ScanPage> {
        let spans = if span.is_empty() { &[] } else { std::slice::from_ref(span) };
        let page = self.scan_spans(spans, options, None).await?;
        Ok(if spans.is_empty() { ScanPage::default() } else { page.into_page(span) })
    }

    /// How many of its reads and lock requests other nodes have answered so far.
    fn remote_calls(&self) -> u64;

    /// As [`scan`](Self::scan), but a SERIALIZABLE commit does not validate the read. It shows the transaction's own
    /// writes, and no provisional writes of others.
    async fn peek_page(&self, span: &Span, options: ScanOptions) -> KvResult<ScanPage>;

    /// Locks `keys` in their order and answers in it. Under REPEATABLE READ and SERIALIZABLE a key
    /// whose newest version is younger than the snapshot is a `Conflict`; asked for `KeyShare`, one
    /// that was deleted since. What the transaction has written itself never is.
    async fn lock(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>>;

    /// Locks `keys` as [`lock`](Self::lock) does, but whatever the snapshot shows: whether a unique value
    /// is free is asked of the present.
    async fn claim(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>>;

    /// Frees advisory locks before the end of the transaction, and whatever else is not needed any more. Keys with a
    /// buffered write stay locked; what was not locked is passed over.
    ///
    /// # Errors
    /// A leader did not answer; its locks go with the transaction.
    async fn unlock(&self, keys: &[Key]) -> KvResult<()>;

    /// Proves that its advisory locks were held at every timestamp that this node has seen since their grant. It asks the
    /// leader only if the [schema epoch](KvStore::catalog_changed) has moved.
    ///
    /// # Errors
    /// `Aborted` if one was lost, which ends the transaction. `Unavailable`.
    async fn prove_advisory_locks(&self) -> KvResult<()>;

    /// Undoes the last call of [`lock`](Self::lock) or [`claim`](Self::claim) for `keys`, which may have failed or
    /// been dropped, and have locked some all the same. What was held before it is held as it was.
    ///
    /// # Errors
    /// As for [`unlock`](Self::unlock).
    async fn give_up(&self, keys: &[Key]) -> KvResult<()>;

    /// `keys` were locked to be changed, and stay as they are after all: those that are not written are held
    /// [`unchanging`](LockMode::unchanging) from now on.
    ///
    /// # Errors
    /// As for [`unlock`](Self::unlock).
    async fn only_hold(&self, keys: &[Key]) -> KvResult<()>;

    /// Buffers a write. The key must be locked in a mode that permits writes, or be one that no
    /// other transaction can write (a fresh hidden row id, a non-unique index entry).
    fn put(&self, key: Key, value: Value) -> KvResult<()>;
    fn delete(&self, key: Key) -> KvResult<()>;

    /// Once this transaction has committed, nothing refers to `span` any more: a dropped table or index, whose
    /// number is never used again. The store erases it when nobody reads as of before any more.
    ///
    /// # Errors
    /// Those of [`put`](Self::put).
    fn drop_span(&self, span: &Span) -> KvResult<()> {
        let (key, value) = dropped_row(span);
        self.put(key, value)
    }

    /// Locks, checks and writes keys that must hold nothing: the first found that holds something
    /// already. It may be found late, at the next call: one without rows waits for all before. As for
    /// [`claim`](Self::claim), what a snapshot shows there does not count.
    async fn insert(&self, rows: Vec<(Key, Value)>, wait: WaitPolicy) -> KvResult<Option<Key>>;

    /// Between two chunks of rows: brings the transaction back within its memory.
    async fn relieve(&self) -> KvResult<()>;

    /// How much the transaction may hold in memory.
    fn limit_memory(&self, bytes_max: u64);

    /// From now on a majority confirms what leaders answer, whatever their leases say. A snapshot that
    /// is kept stays as it is.
    fn read_by_quorum(&self, by_quorum: bool);

    fn savepoint(&self) -> SavepointId;

    /// A savepoint to which no writes are undone, so that they may be sent ahead all the same: for
    /// [`release_since`](Self::release_since) before anything is written, and for [`ReadAt::Earlier`].
    fn savepoint_of_locks(&self) -> SavepointId;

    /// Undoes every write buffered since; the savepoint itself stays. Locks stay: see
    /// [`release_since`](Self::release_since).
    fn rollback_to(&self, savepoint: SavepointId) -> KvResult<()>;

    /// After [`rollback_to`](Self::rollback_to): frees the locks taken since, and weakens those made
    /// stronger since. An implementation that cannot keeps them until the end.
    ///
    /// # Errors
    /// A leader did not answer; its locks go with the transaction.
    async fn release_since(&self, savepoint: SavepointId) -> KvResult<()>;

    /// The schema of what is in `span` changes: nobody else writes there until this transaction is over, nor
    /// does whoever began before its commit later. What others have committed there is seen by later reads.
    /// `decided_by`: a key that it writes if it changes the schema. Who has a process for itself needs none.
    ///
    /// # Errors
    /// `Unavailable`: a range has no leader.
    async fn fence(&self, span: &Span, decided_by: &Key) -> KvResult<()>;

    /// The transaction has not written in `span`, and follows a schema that is current at `schema_at` or later.
    /// So the fences of earlier schema changes need not refuse it, although it began before them. They may
    /// do so again after a split or a leader change.
    ///
    /// # Errors
    /// `Unavailable`: a range has no leader.
    async fn pass_fences(&self, span: &Span, schema_at: Timestamp) -> KvResult<()>;

    /// A wait at a fence, also that of the commit, fails with `LockTimeout` once `limit` is reached.
    fn limit_fence_waits(&self, limit: Arc<dyn WaitLimit>);

    /// The commit fails with `Conflict` if another transaction has written these rows since their timestamp.
    /// It scans them to find out. A provisional commit checks nothing.
    fn require_unchanged(&self, rows: ReadSpan);

    /// The commit fails with the error of `check`, even if nothing was written. A provisional commit checks nothing.
    fn check_at_commit(&self, check: Arc<dyn CommitCheck>);

    /// Whether there is no other node, nor will be until the transaction ends.
    ///
    /// # Errors
    /// `Unavailable`: the system range has no leader.
    async fn is_alone(&self) -> KvResult<bool>;

    /// Asks the leader of each range that has a part in the commit whether it is there: before the commit
    /// holds something that others wait for.
    ///
    /// # Errors
    /// `Unavailable`: one is not.
    async fn reach_leaders(&self) -> KvResult<()>;

    /// A place after every write so far.
    fn mark(&self) -> u64;

    /// Whether it has written `key` after that place. What a large transaction has sent ahead does not count, unless it
    /// was watched.
    fn has_written(&self, key: &Key, since: u64) -> bool;

    /// From now on [`has_written`](Self::has_written) forgets no write of `key`.
    fn watch_writes(&self, key: &Key);

    /// Whether it is so large that some of its writes have left its buffer ahead of the commit.
    fn has_sent_ahead(&self) -> bool;

    /// Bytes and keys buffered, for limits.
    fn buffered_bytes(&self) -> u64;
    fn has_writes(&self) -> bool;

    /// What the reads since `begin_statement` were served with.
    fn guarantee(&self) -> Guarantee;

    /// Its user has waited for something else, and counts that as the statement's.
    fn note_wait(&self, waited: Duration);

    /// The newest version that its locks have met, which its snapshots need not have.
    fn newest_met(&self) -> Timestamp;

    async fn commit(&self) -> KvResult<CommitReceipt>;
    async fn rollback(&self);
}

/// [`KvTransaction::insert`] of few rows.
///
/// # Errors
/// Those of `claim` and `put`.
pub async fn insert_by_locks<T: KvTransaction + ?Sized>(
    txn: &T,
    mut rows: Vec<(Key, Value)>,
    wait: WaitPolicy,
) -> KvResult<Option<Key>> {
    if rows.is_empty() {
        return Ok(None);
    }
    rows.sort_by(|a, b| a.0.cmp(&b.0));
    if let Some(pair) = rows.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Ok(Some(pair[0].0.clone()));
    }
    let keys: Vec<Key> = rows.iter().map(|(key, _)| key.clone()).collect();
    let locked = txn.claim(&keys, LockMode::Exclusive, wait).await?;
    let holds = |locked: &LockedValue| matches!(locked, LockedValue::Locked { value: Some(_), .. });
    if let Some(at) = locked.iter().position(holds) {
        return Ok(Some(keys[at].clone()));
    }
    rows.into_iter().try_for_each(|(key, value)| txn.put(key, value))?;
    Ok(None)
}

/// One key read by itself, a transaction of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PointRead {
    pub value: Option<Value>,
    /// Its snapshot.
    pub at: Timestamp,
    /// When what was found was committed, a deletion included; zero: never anything. Whoever reads
    /// at or above it elsewhere sees nothing older.
    pub seen: Timestamp,
    pub node: NodeId,
    pub served: ConsistencyLevel,
    /// The rest as in [`Guarantee`].
    pub staleness: Duration,
    pub waited: Duration,
    pub redirects: u32,
}

/// Keeps transactions that may follow an outdated schema from committing. Newer ones never wait for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cutoff {
    /// Allocated for this cutoff, after the schema changed. Transactions with lower ids are refused.
    pub before: Timestamp,
    /// Older transactions that are known to follow the new schema.
    pub exempt: Vec<TxnId>,
    pub spans: Vec<Span>,
    /// An index within `spans` that writers are about to stop maintaining. SERIALIZABLE cannot validate earlier reads of
    /// it any more, so they fail.
    pub abandoned: Option<Span>,
}

/// Where transactions come from.
#[async_trait]
pub trait KvStore: Send + Sync {
    async fn begin(&self, options: TxnOptions) -> KvResult<Arc<dyn KvTransaction>>;

    /// A read of one key, if it can be answered as wished without waiting. `None`: begin a
    /// transaction.
    fn try_get(&self, key: &Key, wish: &ReadWish) -> Option<PointRead>;

    /// The same, also if another node has to be asked or another transaction waited for. `None`: begin a
    /// transaction, as for every level but strong.
    ///
    /// # Errors
    /// `Unavailable`: the key's leader, or the oracle, does not answer.
    async fn get(&self, key: &Key, wish: &ReadWish) -> KvResult<Option<PointRead>>;

    /// The node's provisional writes, if it takes any.
    fn hand_off(&self) -> Option<Arc<dyn HandOff>>;

    /// A fresh timestamp from the oracle.
    async fn now(&self) -> KvResult<Timestamp>;

    /// The last timestamp that this node has got from the oracle, and how long ago.
    fn last_drawn(&self) -> Option<(Timestamp, Duration)>;

    /// The *schema epoch*: no commit that [advances it](Key::advances_epoch) lies between this and any timestamp that
    /// this node has seen. A node whose catalog is older must reload it.
    fn catalog_changed(&self) -> Timestamp;

    /// The outcome of a transaction that ended some time ago.
    async fn txn_status(&self, txn: TxnId) -> KvResult<TxnStatus>;

    /// Who waits for whom at the moment, anywhere; waits on other nodes may be a moment late.
    async fn lock_waits(&self) -> KvResult<Vec<LockWait>>;

    /// The transactions of this node that wait at a fence. A store without fences has none.
    fn fence_waits(&self) -> Vec<LockWait> {
        Vec::new()
    }

    /// From now on deadlock detection knows of these waits, too.
    fn watch_waits(&self, others: OtherWaits);

    /// From now on this node's ranges apply the pushdowns that scans bring.
    fn decode_pushdowns_with(&self, decoder: PushdownDecoder);

    /// One page of committed versions, from one range; call again with its `rest`. Writers are not blocked.
    ///
    /// # Errors
    /// `SnapshotTooOld` if garbage collection has passed the start of the export.
    async fn export(&self, export: Export) -> KvResult<ExportPage>;

    /// From now on every timestamp is above `timestamp`.
    async fn advance_oracle(&self, timestamp: Timestamp) -> KvResult<()>;

    /// Once this returns, each transaction that `cutoff` refuses has committed in its spans, or never will.
    ///
    /// # Errors
    /// `Unavailable`: a range has no leader.
    async fn cut_off(&self, cutoff: &Cutoff) -> KvResult<()>;

    /// Makes sure a range boundary lies at `key` (a table group's start). Idempotent. The boundary stays until a span
    /// with `key` is unsplit or dropped.
    async fn split_at(&self, key: &Key) -> KvResult<()>;

    /// Makes sure that boundaries lie at both ends of `span`. They stay until its first key is unsplit or dropped.
    async fn split_apart(&self, span: &Span) -> KvResult<()>;

    /// Lets ranges merge across the boundaries that were made for keys in `span`.
    async fn unsplit(&self, span: &Span) -> KvResult<()>;

    /// Makes the replica of `range` on `node` its leader; false if there is none that could be.
    async fn transfer_leader(&self, range: RangeId, node: NodeId) -> KvResult<bool>;
}
