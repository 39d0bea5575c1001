//! Requests become commands, at the leader of a range.
//!
//! ```text
//! request.rs     what can be asked, what is answered
//! group.rs       what evaluation needs of a replica
//! state/         what a leader keeps about its range's transactions
//! read/          reads at a timestamp
//! lock/          row locks, advisory locks, schema fences
//! commit/        the commit protocols
//! propose/       evaluated writes become log entries
//! system/        the timestamp oracle, garbage collection
//! ```
//!
//! Evaluation proposes only through [`Group`].
//!
//! A one-phase commit, from the request to the answer (rules are protocol.md's):
//!
//! ```text
//! wait for flights on the keys → status record? answer from it (4) → newest versions as seen at
//! lock time? (3) → C = max(max_ts + 1, newest + 1, floor) → record the flight (1)
//! → propose {versions at C, status record} → applied: land, free the locks, answer C
//! ```
//!
//! A read at R: raise `max_ts` to R, wait for flights with `min_commit` ≤ R, meet no intent with
//! `min_commit` ≤ R, read, and only then check that this replica still leads under the same
//! generation.
//!
//! Followers know nothing of this: they apply bytes.

pub mod clock;
mod commit;
mod group;
mod hints;
mod lock;
mod propose;
mod read;
mod request;
mod state;
mod system;

#[cfg(test)]
mod tests;

pub use commit::bulk::{BulkPart, BulkScope};
pub use commit::one_log::Share;
pub use group::Group;
pub use hints::HintDisk;
pub use lock::deadlock::{Victim, WaitEdge, WaitReport};
pub use lock::hand_over::{HeldLocks, Holder};
pub use lock::lock_table::{Acquired, LockTable, Ticket, Wake};
pub use read::closed::Closing;
pub use request::{
    AsyncPrewrite, ForeignIntent, LockedKey, RangeError, RangeRequest, RangeResponse, ScanRequest,
    ValidatedCommit, Write, kv_error,
};
pub use state::gate::Admission;
pub use state::load::Load;
pub use state::record::{Intents, LockIntent, Outcome, WriteIntent};
pub use storage::Marks;

use async_trait::async_trait;
use core_domain::{
    Clock, Generation, Key, KvError, KvResult, LogSequenceNumber, PushdownDecoder, RangeId, Span,
    Timestamp, TxnId,
};
use lock::advisory::Horizon;
use lock::deadlock::WaitGraph;
use parking_lot::{Mutex, RwLock};
use propose::convoy::Convoys;
use read::closing_disk::ClosingDisk;
use replication::{Leadership, Observer, RangeDescriptor, RangeRecords, ReplicationError};
use state::gate::Gate;
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use storage::{Engine, gc};
use system::garbage::Reports;
use system::oracle::Oracle;
use telemetry::metrics::{self, Histogram, IntCounter, MetricFamily};
use tokio::sync::Notify;

/// A transaction that was not heard of for so long is taken for dead: its locks are freed, and its
/// intents rolled back by whoever meets them.
pub const TXN_EXPIRY: Duration = Duration::from_secs(5);

/// Who lives is mostly heard of within that.
pub const TXN_QUIET: Duration = Duration::from_millis(1500);

/// How often the room on the disk is looked at while rows are written or it is full, and at least.
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(20);
const DISK_CHECK_INTERVAL_IDLE: Duration = Duration::from_secs(1);

/// How often it is looked whether tombstones can go.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(1);

/// Fresh timestamps for a new leader; implemented by the layer that can reach the oracle.
#[async_trait]
pub trait TimestampSource: Send + Sync + 'static {
    async fn draw(&self) -> KvResult<Timestamp>;

    /// From an oracle that a majority confirms, even if its lease should have lasted too long.
    async fn draw_confirmed(&self) -> KvResult<Timestamp>;

    /// When the catalog has changed before the last draw, or later.
    fn catalog_changed(&self) -> Timestamp;

    /// Whether every coordinator understands [`RangeError::EpochAdvanced`].
    fn checks_commits(&self) -> bool;
}

/// Evaluates requests for every range that is led on this node. Give it to the store as its
/// observer, and `connect` it before requests come.
pub struct Evaluator {
    engine: Arc<dyn Engine>,
    clock: Arc<dyn Clock>,
    locks: Mutex<LockTable>,
    /// Used where the system range is led.
    graph: Mutex<WaitGraph>,
    horizon: Horizon,
    gates: RwLock<HashMap<RangeId, Arc<Gate>>>,
    convoys: Arc<Convoys>,
    closings: ClosingDisk,
    oracle: Oracle,
    source: OnceLock<Arc<dyn TimestampSource>>,
    pushdown_decoder: OnceLock<PushdownDecoder>,
    /// As of a moment ago.
    disk_nearly_full: AtomicBool,
    /// Their majorities need another node whose disk is nearly full.
    short_of_room: RwLock<HashSet<RangeId>>,
    /// Rows are written.
    grows: Arc<Notify>,
    /// How often a replica here has begun or ceased to lead, or its range has changed.
    changes: AtomicU64,
    /// Who holds the marks back, at the system range's leader.
    reports: Mutex<Reports>,
    lock_wait_seconds: Histogram,
    elections: IntCounter,
}

impl Evaluator {
    pub fn new(engine: Arc<dyn Engine>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            closings: ClosingDisk::open(engine.clone()),
            engine,
            oracle: Oracle::new(clock.clone()),
            clock,
            locks: Mutex::default(),
            graph: Mutex::default(),
            horizon: Horizon::default(),
            gates: RwLock::default(),
            convoys: Convoys::new(propose::convoy::PATIENCE),
            source: OnceLock::new(),
            pushdown_decoder: OnceLock::new(),
            disk_nearly_full: AtomicBool::new(false),
            short_of_room: RwLock::default(),
            grows: Arc::default(),
            changes: AtomicU64::new(0),
            reports: Mutex::default(),
            lock_wait_seconds: metrics::latency(
                "shanghai_lock_wait_duration_seconds",
                "Time that requests waited for a row or advisory lock at a leader on this node.",
            ),
            elections: metrics::counter(
                "shanghai_elections_total",
                "Raft elections that replicas on this node have won, leader transfers included.",
            ),
        })
    }

    pub fn metrics(&self) -> Vec<MetricFamily> {
        metrics::collect(&[&self.lock_wait_seconds, &self.elections])
    }

    /// Says where fresh timestamps come from, and starts to free the locks of dead transactions.
    pub fn connect(self: &Arc<Self>, source: Arc<dyn TimestampSource>) {
        if self.source.set(source).is_err() {
            return;
        }
        tokio::spawn(watch_disk(Arc::downgrade(self)));
        tokio::spawn(collect_garbage(Arc::downgrade(self)));
        let evaluator = Arc::downgrade(self);
        tokio::spawn(async move {
            let interval = TXN_EXPIRY / 5;
            let mut looked = None;
            loop {
                tokio::time::sleep(interval).await;
                let Some(evaluator) = evaluator.upgrade() else { return };
                let now = evaluator.clock.monotonic();
                let dead = {
                    let mut locks = evaluator.locks.lock();
                    if let Some(before) = looked.replace(now) {
                        // While this process stood still, nobody could be heard of.
                        locks.put_off(now.saturating_sub(before).saturating_sub(2 * interval));
                    }
                    locks.expire(now)
                };
                if !dead.is_empty() {
                    tracing::warn!(
                        ?dead,
                        "released the locks of transactions whose heartbeats have stopped"
                    );
                }
            }
        });
    }

    /// Answers one request at `group`'s leader, which must be this node.
    ///
    /// # Errors
    /// [`RangeError`] says what the sender does next. Dropping the future abandons a wait; a
    /// command that was proposed takes its course.
    pub async fn execute(
        self: &Arc<Self>,
        group: &Arc<dyn Group>,
        request: RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        let gate = self.gate(group.range());
        let (request, by_quorum) = match request {
            RangeRequest::Confirmed(request) => (*request, true),
            request => (request, false),
        };
        gate.sampler.note_request(&request);
        let at = Place { evaluator: self, group, gate: &gate, by_quorum };
        // What is rare is boxed: this future is copied on its way up, and is as large as the largest.
        match request {
            RangeRequest::Get { keys, at: timestamp } => at.get(&keys, timestamp, None).await,
            RangeRequest::GetVersion { key, at: timestamp } => at.get_version(key, timestamp).await,
            RangeRequest::Scan(scan) => at.scan(&scan, None).await,
            RangeRequest::Lock { txn, keys, held, mode, wait, snapshot } => {
                at.lock(txn, &keys, &held, mode, wait, snapshot).await
            }
            RangeRequest::Commit { txn, primary, floor, writes, locked } => {
                at.commit(txn, primary, floor, writes, locked).await
            }
            RangeRequest::Prewrite { txn, primary, writes, locked } => {
                Box::pin(at.prewrite(txn, primary, writes, locked)).await
            }
            RangeRequest::CommitPrimary { txn, primary, commit, keys } => {
                Box::pin(at.commit_primary(txn, primary, commit, keys)).await
            }
            RangeRequest::Resolve { txn, outcome, keys } => {
                Box::pin(at.resolve(txn, outcome, keys)).await
            }
            RangeRequest::Rollback { txn, primary } => Box::pin(at.rollback(txn, primary)).await,
            RangeRequest::QueryTxn { txn, primary, seen, now } => {
                Box::pin(at.query_txn(txn, primary, seen, now)).await
            }
            RangeRequest::FindTxn { txn } => Box::pin(at.find_txn(txn)).await,
            RangeRequest::Release { txn } => {
                at.refuse_if_led_elsewhere()?;
                gate.free(&self.locks, |locks| locks.release(txn))
            }
            RangeRequest::ReleaseKeys { txn, keys } => at.release_keys(txn, &keys),
            RangeRequest::ReportWaits(report) => Box::pin(at.report_waits(report)).await,
            RangeRequest::ListWaits => Box::pin(at.list_waits()).await,
            RangeRequest::CheckLocks { txn, locks, release } => {
                Box::pin(at.check_locks(txn, &locks, release)).await
            }
            // Its sender knows no epochs, and ends by itself when its lease does.
            RangeRequest::Reassert { txn, locks } => {
                Box::pin(at.renew(txn, &locks, Timestamp::MAX)).await.map(|_| RangeResponse::Done)
            }
            RangeRequest::Renew { txn, locks, held_in } => {
                let epoch = Box::pin(at.renew(txn, &locks, held_in)).await?;
                Ok(RangeResponse::Renewed { epoch })
            }
            RangeRequest::WeakenKeys { txn, locks } => at.weaken_keys(txn, &locks),
            RangeRequest::Heartbeat { txn, generation } => {
                at.refuse_if_led_elsewhere()?;
                self.locks.lock().touch(txn, self.expiry());
                // Some of its locks may be in another range by now.
                let actual = group.descriptor();
                match actual.generation == generation {
                    true => Ok(RangeResponse::Done),
                    false => Err(RangeError::WrongRange { actual: Some((*actual).clone()) }),
                }
            }
            RangeRequest::BulkWrite(part) => Box::pin(at.bulk_write(part)).await,
            RangeRequest::BulkPrepare { txn, primary, generation } => {
                Box::pin(at.bulk_prepare(txn, primary, generation)).await
            }
            RangeRequest::BulkCommit { txn, primary, floor, scope, locked } => {
                Box::pin(at.bulk_commit(txn, primary, floor, scope, locked)).await
            }
            RangeRequest::BulkDecide { txn, outcome, spans, generation } => {
                Box::pin(at.bulk_decide(txn, outcome, spans, Some(generation))).await
            }
            RangeRequest::OwnGet { txn, keys, at: timestamp } => {
                Box::pin(at.get(&keys, timestamp, Some(txn))).await
            }
            RangeRequest::OwnScan { txn, scan } => Box::pin(at.scan(&scan, Some(txn))).await,
            RangeRequest::Fence { txn, primary, span } => {
                Box::pin(at.fence(txn, primary, span)).await
            }
            RangeRequest::CutOff { cutoff, span } => Box::pin(at.cut_off(&cutoff, span)).await,
            RangeRequest::PassFences { txn, span, schema_at } => {
                Box::pin(at.pass_fences(txn, span, schema_at)).await
            }
            RangeRequest::SettleFence { txn, outcome } => {
                Box::pin(at.settle_fence(txn, outcome)).await.map(|()| RangeResponse::Done)
            }
            RangeRequest::Erase { span, threshold } => Box::pin(at.erase(span, threshold)).await,
            RangeRequest::Report { node, oldest } => Box::pin(at.report(node, oldest)).await,
            RangeRequest::MoveMarks { wanted, silence_max } => {
                Box::pin(at.move_marks(wanted, silence_max)).await
            }
            RangeRequest::FindIntents { before } => Box::pin(at.find_intents(before)).await,
            RangeRequest::Draw { count, changes } => {
                let first = Box::pin(at.draw(count, changes)).await?;
                Ok(RangeResponse::Drawn { first, catalog: self.oracle.catalog_changed() })
            }
            RangeRequest::CommitValidated(commit) => Box::pin(at.commit_validated(*commit)).await,
            RangeRequest::Validate { txn, at: timestamp, reads, passed } => {
                Box::pin(at.validate(txn, timestamp, &reads, &passed)).await
            }
            RangeRequest::PrewriteAsync(prewrite) => Box::pin(at.prewrite_async(*prewrite)).await,
            RangeRequest::ConcludeAsync { txn, commit, keys } => {
                Box::pin(at.conclude_async(txn, commit, keys)).await
            }
            RangeRequest::SettleSecondaries { txn, keys } => {
                Box::pin(at.settle_secondaries(txn, keys)).await
            }
            RangeRequest::PushTxn { txn, primary, seen, now, above } => {
                Box::pin(at.push_txn(txn, primary, seen, now, above)).await
            }
            RangeRequest::Export(export) => Box::pin(at.export(*export)).await,
            RangeRequest::AdvanceOracle { above } => {
                Box::pin(at.advance_oracle(above)).await.map(|()| RangeResponse::Done)
            }
            RangeRequest::ChangeOwners { generation, change } => {
                Box::pin(at.change_owners(generation, change)).await
            }
            RangeRequest::InGeneration { generation, search } => {
                Box::pin(at.search_in(generation, *search)).await
            }
            RangeRequest::Confirmed(_) => {
                Err(KvError::Internal("a request to confirm what is confirmed".into()).into())
            }
        }
    }

    /// No more rows while the disk is nearly full. Deletes and the catalog's changes, DROP and
    /// TRUNCATE among them, may use what is kept for them: they make room.
    fn refuse_growth(&self, range: RangeId, writes: &[Write]) -> KvResult<()> {
        let grows = |write: &Write| write.value.is_some() && !write.key.is_system();
        let room =
            self.refuse_more().and_then(|()| match self.short_of_room.read().contains(&range) {
                true => Err(KvError::DiskFull(format!(
                    "range {} needs a replica on a node that has no space left on its device",
                    range.0
                ))),
                false => Ok(()),
            });
        room.or_else(|full| match writes.iter().any(grows) {
            true => Err(full),
            false => Ok(()),
        })
    }

    /// Names the ranges that refuse new rows, because their majorities need another node whose disk is nearly full.
    pub fn set_short_of_room(&self, ranges: HashSet<RangeId>) {
        *self.short_of_room.write() = ranges;
    }

    /// Before anything is written that grows.
    ///
    /// # Errors
    /// `DiskFull`: the disk is nearly full.
    pub fn refuse_more(&self) -> KvResult<()> {
        self.grows.notify_one();
        match self.disk_nearly_full.load(Ordering::Relaxed) {
            true => Err(KvError::DiskFull(
                "could not extend the data directory: no space left on device".into(),
            )),
            false => Ok(()),
        }
    }

    /// The oracle, wherever that is.
    fn source(&self) -> KvResult<&dyn TimestampSource> {
        let source = self.source.get().map(|source| &**source);
        source.ok_or_else(|| KvError::Internal("no oracle connected".into()))
    }

    /// The schema epoch, as far as this node has heard of it.
    pub fn catalog_changed(&self) -> Timestamp {
        self.oracle.catalog_changed()
    }

    /// To be called before this node uses a timestamp that came with `epoch`.
    pub fn hear_of_epoch(&self, epoch: Timestamp) {
        self.oracle.catalog_changes(epoch);
    }

    /// A timestamp without waiting, if the oracle is served here and has one at hand.
    pub fn try_draw(&self, system: &dyn Group) -> Option<Timestamp> {
        self.oracle.try_draw(system, 1)
    }

    /// Lets this node's engine drop what lies below `marks`, and refuse to read there.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn raise_marks(&self, marks: Marks) -> KvResult<()> {
        let engine = self.engine.clone();
        let raised = tokio::task::spawn_blocking(move || gc::raise(&*engine, marks)).await;
        raised.map_err(|error| KvError::Internal(error.to_string()))?.map_err(KvError::from)
    }

    /// As of a moment ago.
    pub fn is_disk_nearly_full(&self) -> bool {
        self.disk_nearly_full.load(Ordering::Relaxed)
    }

    /// As far as this node's engine drops, and refuses to read.
    pub fn marks(&self) -> Marks {
        self.engine.garbage().marks()
    }

    /// Drops the tombstones that may go by now; how many versions went.
    ///
    /// # Errors
    /// Of the disk, or what is damaged on it.
    pub async fn collect_garbage(&self) -> KvResult<u64> {
        let engine = self.engine.clone();
        let collected = tokio::task::spawn_blocking(move || gc::collect(&*engine)).await;
        collected.map_err(|error| KvError::Internal(error.to_string()))?.map_err(KvError::from)
    }

    /// The waits in this node's queues. `again`: only those that the last such call has met, too.
    pub fn waits(&self, again: bool) -> Vec<WaitEdge> {
        self.locks.lock().waits(again)
    }

    /// Ends a wait, if it still goes on: somebody in its circle has to.
    pub fn give_way(&self, victim: &Victim) {
        self.locks.lock().give_way(victim);
    }

    /// Another number than before: leaders or ranges here may be others.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Transactions that others here wait for, and that were not heard of for longer than usual.
    pub fn quiet_holders(&self) -> Vec<TxnId> {
        self.locks.lock().quiet_holders(self.quiet_since())
    }

    /// No node says that it runs `txn`: its locks here are free, unless it was heard of meanwhile. Advisory locks are
    /// leases; they stay for their time.
    pub fn free_orphan(&self, txn: TxnId) {
        let quiet_since = self.quiet_since();
        let mut locks = self.locks.lock();
        if locks.quiet_holders(quiet_since).contains(&txn) {
            tracing::warn!(%txn, "released the locks of a transaction that no node runs");
            locks.release(txn);
        }
    }

    /// Whoever expires before that was not heard of for [`TXN_QUIET`].
    fn quiet_since(&self) -> Duration {
        self.expiry() - TXN_QUIET
    }

    /// Keys locked or waited for here, for metrics.
    pub fn locked_keys(&self) -> usize {
        self.locks.lock().len()
    }

    fn gate(&self, range: RangeId) -> Arc<Gate> {
        if let Some(gate) = self.gates.read().get(&range) {
            return gate.clone();
        }
        let new = || Gate::new(range, self.closings.recalled(range));
        self.gates.write().entry(range).or_insert_with(new).clone()
    }

    /// Timestamps below were given out before this node started, if it has the oracle.
    pub fn issued_before_start(&self) -> Timestamp {
        self.oracle.issued_before_start()
    }

    /// When a transaction that is heard of now will be taken for dead.
    fn expiry(&self) -> Duration {
        self.clock.monotonic() + TXN_EXPIRY
    }
}

async fn collect_garbage(evaluator: Weak<Evaluator>) {
    loop {
        tokio::time::sleep(COLLECTION_INTERVAL).await;
        admission::controller().admit(admission::Priority::Job).await;
        let Some(evaluator) = evaluator.upgrade() else { return };
        match evaluator.collect_garbage().await {
            Ok(0) => {}
            Ok(dropped) => tracing::debug!(dropped, "deleted rows are gone"),
            Err(error) => tracing::error!(%error, "garbage collection failed"),
        }
    }
}

async fn watch_disk(evaluator: Weak<Evaluator>) {
    while let Some(evaluator) = evaluator.upgrade() {
        let full = evaluator.engine.is_nearly_full();
        if evaluator.disk_nearly_full.swap(full, Ordering::Relaxed) != full {
            match full {
                true => tracing::error!(
                    "the disk is nearly full: refusing new rows until space is freed"
                ),
                false => tracing::info!("the disk has space again: accepting new rows"),
            }
        }
        let grows = evaluator.grows.clone();
        drop(evaluator);
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
        if !full {
            // Whichever comes first.
            let _ = tokio::time::timeout(DISK_CHECK_INTERVAL_IDLE, grows.notified()).await;
        }
    }
}

impl Observer for Evaluator {
    fn records(&self) -> &'static dyn RangeRecords {
        &state::range_records::TransactionRecords
    }

    fn leadership_gained(&self, _: RangeId, _: u64) {
        self.elections.inc();
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    fn transfer_received(&self, range: RangeId, term: u64) {
        self.gate(range).accept_offer(term);
    }

    fn leadership_lost(&self, range: RangeId) {
        self.changes.fetch_add(1, Ordering::AcqRel);
        if let Some(gate) = self.gates.read().get(&range) {
            gate.lose(&self.locks);
        }
    }

    /// Rule 9: what is kept per range is copied; locks are kept by key and stay where they are.
    fn split(&self, left: &RangeDescriptor, right: &RangeDescriptor, led_in: Option<u64>) {
        // First: it may have to wait for the disk, and once the memory is split, requests wait.
        if let Err(error) = self.closings.split(left.range, right.range) {
            tracing::warn!(range = %right.range, %error, "failed to persist closed timestamps");
        }
        let spans = [&left.span, &right.span];
        let gate = self.gate(right.range);
        gate.inherit(&self.gate(left.range), left.generation, spans, led_in);
    }

    fn freezing(&self, frozen: &RangeDescriptor, led_in: Option<u64>) {
        self.gate(frozen.range).freeze(frozen.generation, led_in, &self.locks);
    }

    fn merging(
        &self,
        merged: &RangeDescriptor,
        right: &RangeDescriptor,
        index: LogSequenceNumber,
        led_in: Option<u64>,
    ) {
        self.merge_gates(merged, right, index, led_in);
    }

    fn installing(&self, range: RangeId, index: LogSequenceNumber, grows: bool) {
        match grows {
            true => self.reset_closed(range, index, Timestamp::ZERO),
            false => self.gate(range).closed.lock().reset(index, None),
        }
    }

    fn descriptor_changed(&self, _: &RangeDescriptor) {
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    fn rest_ended(
        &self,
        range: RangeId,
        index: LogSequenceNumber,
        closed: Timestamp,
        drawn: Timestamp,
    ) {
        let gate = self.gate(range);
        gate.closed.lock().raise_as_of(index, closed);
        gate.state.lock().raise(drawn);
    }

    fn removed(&self, range: RangeId) {
        self.changes.fetch_add(1, Ordering::AcqRel);
        if let Some(gate) = self.gates.write().remove(&range) {
            gate.lose(&self.locks);
        }
    }
}

/// Where a request is evaluated.
#[derive(Clone, Copy)]
struct Place<'a> {
    evaluator: &'a Arc<Evaluator>,
    group: &'a Arc<dyn Group>,
    gate: &'a Arc<Gate>,
    /// A majority is asked whether this node leads, also while there is a lease.
    by_quorum: bool,
}

impl<'a> Place<'a> {
    fn new(evaluator: &'a Arc<Evaluator>, group: &'a Arc<dyn Group>, gate: &'a Arc<Gate>) -> Self {
        Self { evaluator, group, gate, by_quorum: false }
    }

    fn engine(&self) -> &dyn Engine {
        &*self.evaluator.engine
    }

    fn now(&self) -> Duration {
        self.evaluator.clock.monotonic()
    }

    /// The caller takes the answer for that of the span which the range had in `generation`.
    async fn search_in(
        &self,
        generation: Generation,
        search: RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        let before = self.admit().await?.descriptor.generation;
        let answer = match search {
            RangeRequest::FindTxn { txn } => self.find_txn(txn).await?,
            RangeRequest::FindIntents { before } => self.find_intents(before).await?,
            other => return Err(KvError::Internal(format!("{} is no search", other.name())).into()),
        };
        let actual = self.group.descriptor();
        match before == generation && actual.generation == generation {
            true => Ok(answer),
            false => Err(RangeError::WrongRange { actual: Some((*actual).clone()) }),
        }
    }

    /// Where the locks went. While nobody leads they are void, or about to come along: not worth a wait.
    fn refuse_if_led_elsewhere(&self) -> Result<(), RangeError> {
        let is_elsewhere = self.group.leadership() == Leadership::Follower;
        match is_elsewhere && self.group.leader().is_some() {
            true => Err(self.not_leader()),
            false => Ok(()),
        }
    }

    fn not_leader(&self) -> RangeError {
        let leader = self.group.leader();
        RangeError::NotLeader { range: self.group.range(), leader }
    }
}

/// Refuses keys that the range does not have (any more).
fn check_keys<'k>(
    descriptor: &RangeDescriptor,
    mut keys: impl Iterator<Item = &'k Key>,
) -> Result<(), RangeError> {
    match keys.all(|key| descriptor.span.contains(key)) {
        true => Ok(()),
        false => Err(RangeError::WrongRange { actual: Some(descriptor.clone()) }),
    }
}

fn check_span(descriptor: &RangeDescriptor, span: &Span) -> Result<(), RangeError> {
    match descriptor.span.contains_span(span) {
        true => Ok(()),
        false => Err(RangeError::WrongRange { actual: Some(descriptor.clone()) }),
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
