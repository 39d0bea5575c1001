//! What the background services of a node wait for. Health, metrics and the dashboard derive from [`statuses`].
//!
//! A service starts through [`Service::spawn`] or [`Service::task`], which hand it a [`Tracker`]. A tidy test refuses other tasks,
//! unless it lists them. Most services are a loop around [`Tracker::attempt`]:
//!
//! ```text
//! attempts    ├─ ok ─┤    ├─ fails ─┤    ├─ fails ─┤    ├─ ok ─┤    ├─ hangs ──────────
//! age         ├──────┤    ├────────────────────────────────────┤    ├──────────────────
//! stalled     ├──────┤    ├────────────────────────┤                ├──────────────────
//! ```
//!
//! The *age* is how long the work has waited. Only the *stalled time* raises an alarm: the longer of the current step, and of a
//! series of failures without progress. So long work that reports its progress is not stalled, and neither is a service that has
//! failed once and waits for its next turn.
//!
//! A status is shown without a login, so it holds numbers and fixed words, and no text from users.

use crate::error::KvError;
use crate::id::TxnId;
use crate::listed::listed_enum;
use crate::scope::NodeScope;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// What a step may take that reads or sends a whole range, and cannot report its progress.
const LONG_STEP: Duration = Duration::from_mins(30);

listed_enum! {
    /// `docs/guides/monitoring.md` describes each.
    pub enum Service {
        ProvisionalMerges,
        Subscriptions,
        Slots,
        Expiry,
        Jobs,
        Backups,
        Restores,
        Standby,
        EdgeCopy,
        IndexBuilds,
        VectorIndexes,
        Statistics,
        ColumnCache,
        TemporaryTables,
        Notifications,
        GarbageCollection,
        DroppedData,
        AbandonedWrites,
        RangeSplits,
        RangeMerges,
        ReplicaMoves,
        RangeChecks,
        Repairs,
        LogPurges,
        Gossip,
        ClusterMetadata,
        KeyRotation,
        PlanHistory,
        ResourceLimits,
    }
}

impl Service {
    /// The label in metrics, which never changes.
    pub fn name(self) -> &'static str {
        match self {
            Self::ProvisionalMerges => "provisional_merges",
            Self::Subscriptions => "subscriptions",
            Self::Slots => "slots",
            Self::Expiry => "expiry",
            Self::Jobs => "jobs",
            Self::Backups => "backups",
            Self::Restores => "restores",
            Self::Standby => "standby",
            Self::EdgeCopy => "edge_copy",
            Self::IndexBuilds => "index_builds",
            Self::VectorIndexes => "vector_indexes",
            Self::Statistics => "statistics",
            Self::ColumnCache => "column_cache",
            Self::TemporaryTables => "temporary_tables",
            Self::Notifications => "notifications",
            Self::GarbageCollection => "garbage_collection",
            Self::DroppedData => "dropped_data",
            Self::AbandonedWrites => "abandoned_writes",
            Self::RangeSplits => "range_splits",
            Self::RangeMerges => "range_merges",
            Self::ReplicaMoves => "replica_moves",
            Self::RangeChecks => "range_checks",
            Self::Repairs => "repairs",
            Self::LogPurges => "log_purges",
            Self::Gossip => "gossip",
            Self::ClusterMetadata => "cluster_metadata",
            Self::KeyRotation => "key_rotation",
            Self::PlanHistory => "plan_history",
            Self::ResourceLimits => "resource_limits",
        }
    }

    /// Starts a task of this service on the current node.
    pub fn spawn<F>(self, run: impl FnOnce(Tracker) -> F) -> JoinHandle<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        tokio::spawn(self.task(run))
    }

    /// The same for a caller that spawns the task itself. If it panics, the service is stalled until the node restarts.
    pub fn task<F>(self, run: impl FnOnce(Tracker) -> F) -> Pin<Box<dyn Future<Output = ()> + Send>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let running: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(run(self.tracker()));
        Box::pin(async move {
            let _guard = PanicGuard(self);
            running.await;
        })
    }

    /// For work that goes on or stalls apart from the service's other work.
    pub fn tracker(self) -> Tracker {
        let state = State { service: self, subject: None, wait: None };
        let tracker = Tracker(Arc::new(Mutex::new(state)));
        let mut all = lock(&NodeScope::current().services.0);
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&tracker.0));
        tracker
    }
}

/// What keeps work waiting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Blocker {
    /// A lock whose holder is not known.
    Lock,
    Session(i32),
    Transaction(TxnId),
    PreparedTransaction(TxnId),
    /// A transaction, a cursor or a lagging replica still reads old versions.
    Snapshot,
    /// A backup or a slot still needs old versions.
    Hold,
    /// A provisional write that must be merged first.
    EarlierWrite,
    Consumer,
    Publisher,
    UnavailableRange,
    FullDisk,
    /// With its SQLSTATE, if it has one.
    Error(Option<String>),
    Panic,
}

impl Blocker {
    /// The label in metrics, which never changes.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Lock | Self::Session(_) | Self::Transaction(_) => "lock",
            Self::PreparedTransaction(_) => "prepared_transaction",
            Self::Snapshot => "snapshot",
            Self::Hold => "hold",
            Self::EarlierWrite => "earlier_write",
            Self::Consumer => "consumer",
            Self::Publisher => "publisher",
            Self::UnavailableRange => "unavailable_range",
            Self::FullDisk => "full_disk",
            Self::Error(_) => "error",
            Self::Panic => "panic",
        }
    }

    fn is_lock_holder(&self) -> bool {
        matches!(self, Self::Session(_) | Self::Transaction(_) | Self::PreparedTransaction(_))
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lock => f.write_str("a lock"),
            Self::Session(pid) => write!(f, "session {pid}"),
            Self::Transaction(txn) => write!(f, "transaction {}", txn.0),
            Self::PreparedTransaction(txn) => write!(f, "prepared transaction {}", txn.0),
            Self::Snapshot => f.write_str("an old snapshot"),
            Self::Hold => f.write_str("a backup or a slot"),
            Self::EarlierWrite => f.write_str("an earlier provisional write"),
            Self::Consumer => f.write_str("a slot's consumer"),
            Self::Publisher => f.write_str("the publisher"),
            Self::UnavailableRange => f.write_str("an unavailable range"),
            Self::FullDisk => f.write_str("a full disk"),
            Self::Error(Some(sqlstate)) => write!(f, "error {sqlstate}"),
            Self::Error(None) => f.write_str("an error"),
            Self::Panic => f.write_str("a crash of its task"),
        }
    }
}

/// An error that ends an attempt.
pub trait ToBlocker {
    fn to_blocker(&self) -> Blocker;
}

impl ToBlocker for KvError {
    fn to_blocker(&self) -> Blocker {
        match self {
            Self::LockTimeout { .. } => Blocker::Lock,
            Self::Unavailable { .. } => Blocker::UnavailableRange,
            Self::DiskFull { .. } => Blocker::FullDisk,
            _ => Blocker::Error(None),
        }
    }
}

/// What the waiting work belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Job(u64),
    /// The OID of a table or an index.
    Relation(u32),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Job(id) => write!(f, "job {id}"),
            Self::Relation(oid) => write!(f, "relation {oid}"),
        }
    }
}

/// Work that is not done yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waiting {
    pub age: Duration,
    pub stalled: Duration,
    pub subject: Option<Subject>,
    pub blocker: Option<Blocker>,
}

/// Every service of the current node, with `None` if it is idle. The age is that of its oldest work, and the rest describes
/// the work that has been stalled longest.
pub fn statuses() -> Vec<(Service, Option<Waiting>)> {
    let all = lock(&NodeScope::current().services.0).clone();
    let (now, mut waits) = (Instant::now(), Vec::new());
    for state in all.iter().filter_map(Weak::upgrade) {
        let state = lock(&state);
        waits.extend(state.waiting(now).map(|waiting| (state.service, waiting)));
    }
    let status = |service: Service| {
        let own = waits.iter().filter(|(of, _)| *of == service).map(|(_, waiting)| waiting);
        let age = own.clone().map(|waiting| waiting.age).max()?;
        // Whole seconds, so that a short step does not hide what blocks the oldest work.
        let worst = own.max_by_key(|waiting| (waiting.stalled.as_secs(), waiting.age))?;
        Some(Waiting { age, ..worst.clone() })
    };
    Service::ALL.iter().map(|service| (*service, status(*service))).collect()
}

/// Reports one sequence of work. Clones share their state, and the report ends with the last of them.
#[derive(Clone)]
pub struct Tracker(Arc<Mutex<State>>);

impl Tracker {
    #[must_use]
    pub fn about(self, subject: Subject) -> Self {
        lock(&self.0).subject = Some(subject);
        self
    }

    /// The work waits until an attempt succeeds.
    ///
    /// # Errors
    /// That of `work`.
    pub async fn attempt<T, E: ToBlocker>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.begin_step();
        let outcome = work.await;
        self.end_attempt(outcome.as_ref().err().map(E::to_blocker));
        outcome
    }

    /// For work whose failure leaves nothing waiting, or has a cause in health of its own. It stalls only if it hangs.
    pub async fn long_step<T>(&self, work: impl Future<Output = T>) -> T {
        self.begin_long_step();
        let outcome = work.await;
        self.finish();
        outcome
    }

    /// Work is under way. This does not end a series of failures, because a step may repeat an earlier one.
    pub fn begin_step(&self) {
        self.update(|wait, now| wait.begin_step(now));
    }

    /// The same for a step that counts as stalled only after half an hour.
    pub fn begin_long_step(&self) {
        self.update(|wait, now| wait.begin_step(now + LONG_STEP));
    }

    /// Some work is done for good, and the next step begins.
    pub fn progress(&self) {
        self.update(Wait::progress);
    }

    /// The service rests on purpose until its next step.
    pub fn pause(&self) {
        self.update(|wait, _| wait.step_began = None);
    }

    /// `None` if it has succeeded.
    pub fn end_attempt(&self, failure: Option<Blocker>) {
        match failure {
            Some(blocker) => self.update(|wait, now| wait.fail(blocker, now)),
            None => self.finish(),
        }
    }

    /// No work waits.
    pub fn finish(&self) {
        lock(&self.0).wait = None;
    }

    /// Names what the current step waits for.
    pub fn blocked_by(&self, blocker: Blocker) {
        if let Some(wait) = &mut lock(&self.0).wait {
            wait.blame(blocker);
        }
    }

    /// The oldest work has waited for so long, whenever this tracker learned of it.
    pub fn set_age(&self, age: Duration) {
        self.update(|wait, now| wait.age = (age, now));
    }

    /// Replaces the report, for a service that reads its backlog from stored state.
    pub fn observe(&self, waiting: Option<Waiting>) {
        let (now, mut state) = (Instant::now(), lock(&self.0));
        state.subject = waiting.as_ref().and_then(|waiting| waiting.subject);
        state.wait = waiting.map(|Waiting { age, stalled, blocker, .. }| Wait {
            age: (age, now),
            failed_for: stalled,
            blocker,
            ..Wait::new(now)
        });
    }

    pub fn waiting(&self) -> Option<Waiting> {
        lock(&self.0).waiting(Instant::now())
    }

    fn update(&self, change: impl FnOnce(&mut Wait, Instant)) {
        let now = Instant::now();
        change(lock(&self.0).wait.get_or_insert_with(|| Wait::new(now)), now);
    }
}

/// The trackers of one node.
pub(crate) struct Registry(Mutex<Vec<Weak<Mutex<State>>>>);

impl Registry {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }
}

struct State {
    service: Service,
    subject: Option<Subject>,
    wait: Option<Wait>,
}

impl State {
    fn waiting(&self, now: Instant) -> Option<Waiting> {
        self.wait.as_ref().map(|wait| Waiting {
            age: wait.age.0 + now.saturating_duration_since(wait.age.1),
            stalled: wait.stalled(now),
            subject: self.subject,
            blocker: wait.blocker.clone(),
        })
    }
}

struct Wait {
    /// The age at that instant.
    age: (Duration, Instant),
    /// `None` between steps. In the future during a long step.
    step_began: Option<Instant>,
    /// When the first failed step of a series began, and the time from then to the last failure.
    failing_since: Option<Instant>,
    failed_for: Duration,
    blocker: Option<Blocker>,
}

impl Wait {
    fn new(now: Instant) -> Self {
        Self {
            age: (Duration::ZERO, now),
            step_began: None,
            failing_since: None,
            failed_for: Duration::ZERO,
            blocker: None,
        }
    }

    fn begin_step(&mut self, now: Instant) {
        self.step_began = Some(now);
        if self.failing_since.is_none() {
            self.blocker = None;
        }
    }

    fn progress(&mut self, now: Instant) {
        *self = Self { age: self.age, step_began: Some(now), ..Self::new(now) };
    }

    fn fail(&mut self, blocker: Blocker, now: Instant) {
        let began = self.step_began.take().map_or(now, |began| began.min(now));
        self.failed_for = now.saturating_duration_since(*self.failing_since.get_or_insert(began));
        self.blame(blocker);
    }

    /// A lock timeout does not replace the holder that was seen during the wait.
    fn blame(&mut self, blocker: Blocker) {
        if blocker != Blocker::Lock || !self.blocker.as_ref().is_some_and(Blocker::is_lock_holder) {
            self.blocker = Some(blocker);
        }
    }

    fn stalled(&self, now: Instant) -> Duration {
        self.failed_for.max(now.saturating_duration_since(self.step_began.unwrap_or(now)))
    }
}

struct PanicGuard(Service);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let tracker = self.0.tracker();
            tracker.begin_step();
            tracker.blocked_by(Blocker::Panic);
            // The report must outlive the task.
            std::mem::forget(tracker);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Randomness;

    #[test]
    fn only_a_hanging_step_or_repeated_failures_count_as_stalled() {
        let start = Instant::now();
        let (at, mut wait) = (|seconds| start + Duration::from_secs(seconds), Wait::new(start));
        wait.begin_step(at(0));
        assert_eq!(wait.stalled(at(40)).as_secs(), 40);
        wait.progress(at(40));
        wait.blame(Blocker::Session(7));
        wait.fail(Blocker::Lock, at(41));
        wait.begin_step(at(100));
        assert_eq!(wait.stalled(at(100)).as_secs(), 1, "one failure, and a pause");
        wait.fail(Blocker::Lock, at(101));
        wait.begin_step(at(102));
        assert_eq!(wait.stalled(at(102)).as_secs(), 61);
        assert_eq!(wait.blocker, Some(Blocker::Session(7)));
        wait.progress(at(103));
        assert_eq!((wait.stalled(at(103)), wait.blocker), (Duration::ZERO, None));
    }

    #[test]
    fn a_task_that_panics_stays_on_report_and_one_that_ends_does_not() {
        let scope: &NodeScope = Box::leak(Box::new(NodeScope::new(Randomness::System, None)));
        let before = scope.bind_thread();
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
            Service::Jobs.spawn(|tracker| async move { tracker.begin_step() }).await.unwrap();
            Service::Slots.spawn(|_| async { panic!("on purpose") }).await.unwrap_err();
        });
        let blocked = statuses().into_iter().filter_map(|(own, it)| Some((own, it?.blocker)));
        assert_eq!(Vec::from_iter(blocked), [(Service::Slots, Some(Blocker::Panic))]);
        before.bind_thread();
    }
}
