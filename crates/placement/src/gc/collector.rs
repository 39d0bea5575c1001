//! This node's part in garbage collection: it says how far back it reads, learns how far may be
//! dropped, and, where the system range is led here, moves that on.
//!
//! ```text
//! every 2 seconds    draw now ─▶ new epoch ─▶ Report { oldest } ─▶ marks ─▶ this node's engine
//! every move_interval, where the system range is led
//!                    threshold  now - retention, or what the reports and the holds leave of it
//!                    records    the same, once no range has intents of older transactions
//! ```
//!
//! A nearly full disk keeps nothing for the sake of the retention, or of a backup.
//!
//! A status record is what decides the intents of its transaction: records expire only below a
//! timestamp of which every range's leader has said that it has no older intents. Those it has are
//! finished first. One that shows up later is a straggler whose transaction has long been finished
//! elsewhere, or never was committed: rolling it back is right.

use crate::boundaries::Boundaries;
use crate::coordinator::Coordinator;
use crate::gc::abandoned::Abandoned;
use crate::gc::backlog::{Backlog, Thresholds};
use crate::gc::erasing;
use crate::gc::snapshots::Snapshots;
use crate::node::LocalNode;
use core_domain::services::{Service, ToBlocker, Tracker};
use core_domain::{Key, KvError, KvResult, Live, Timestamp, TxnId};
use replication::{Leadership, SYSTEM_RANGE};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use transactions::{Marks, RangeError, RangeRequest, RangeResponse, kv_error};

/// Times of garbage collection; tests shrink them.
#[derive(Clone, Debug)]
pub struct GcTuning {
    /// For how long old versions stay readable, in oracle time.
    pub retention: Live<Duration>,
    /// A hold that is older is deleted.
    pub hold_max: Live<Duration>,
    /// How often a node says how far back it reads.
    pub report_interval: Duration,
    /// How long a node may be silent before its snapshots are not kept any more.
    pub silence_max: Duration,
    /// How often the marks move.
    pub move_interval: Duration,
    /// How often status records are looked at: every range is asked.
    pub records_interval: Duration,
}

/// For how long old versions stay readable unless told otherwise.
pub const GC_RETENTION: Duration = Duration::from_secs(10 * 60);
/// A nearly full disk ends the replication slots that lag more. SQL enforces their ordinary maximum age.
const SLOT_LAG_MAX_WHEN_FULL: Duration = Duration::from_secs(5 * 60);

impl Default for GcTuning {
    fn default() -> Self {
        Self {
            retention: GC_RETENTION.into(),
            hold_max: Duration::from_secs(25 * 60 * 60).into(),
            report_interval: Duration::from_secs(2),
            silence_max: Duration::from_secs(10),
            move_interval: Duration::from_secs(10),
            records_interval: Duration::from_secs(60),
        }
    }
}

/// Advances the thresholds of garbage collection, and erases what was dropped. Storage does the collecting.
pub struct GarbageCollector {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) coordinator: Arc<dyn Coordinator>,
    pub(crate) boundaries: Arc<Boundaries>,
    pub(crate) snapshots: Arc<Snapshots>,
}

impl GarbageCollector {
    /// Takes part in garbage collection until the collector is dropped.
    pub fn collect_garbage(self: &Arc<Self>, tuning: GcTuning) {
        Service::DroppedData
            .spawn(|tracker| erasing::run(Arc::downgrade(self), tuning.clone(), tracker));
        Service::GarbageCollection.spawn(|tracker| run(Arc::downgrade(self), tuning, tracker));
    }

    /// One round, for tests: reports, moves the marks if the system range is led here, takes over what they
    /// are then, and erases what was dropped.
    ///
    /// # Errors
    /// The system range could not be reached, or the disk failed.
    pub async fn collect_garbage_once(&self, tuning: &GcTuning) -> KvResult<Marks> {
        self.report().await?;
        self.move_marks(tuning, true, &mut Backlog::new()).await?;
        let marks = self.report().await?;
        self.erase_dropped(
            tuning.silence_max,
            &erasing::Remnants::default(),
            &Service::DroppedData.tracker(),
        )
        .await?;
        Ok(marks)
    }
}

async fn run(gc: Weak<GarbageCollector>, tuning: GcTuning, reports: Tracker) {
    let (moves, mut backlog) = (Service::GarbageCollection.tracker(), Backlog::new());
    let mut moved = Instant::now();
    let mut records_moved = Instant::now();
    loop {
        tokio::time::sleep(tuning.report_interval).await;
        let Some(gc) = gc.upgrade() else { return };
        if let Err(error) = reports.attempt(gc.report()).await {
            tracing::debug!(%error, "no report of this node's snapshots");
        }
        if moved.elapsed() < tuning.move_interval {
            continue;
        }
        moved = Instant::now();
        let with_records = records_moved.elapsed() >= tuning.records_interval;
        if with_records {
            records_moved = Instant::now();
        }
        moves.begin_long_step();
        let outcome = gc.move_marks(&tuning, with_records, &mut backlog).await;
        moves.end_attempt(outcome.as_ref().err().map(ToBlocker::to_blocker));
        if let Err(error) = outcome {
            tracing::debug!(%error, "what may be dropped stays as it is");
        }
    }
}

impl GarbageCollector {
    /// Whether the status record of `txn` may have expired somewhere.
    pub async fn is_forgotten(&self, txn: TxnId) -> KvResult<bool> {
        Ok(Timestamp(txn.0) < self.report().await?.records)
    }

    /// The same for an edge node. Its thresholds follow its copy, and it holds nothing back in the cluster.
    ///
    /// # Errors
    /// The system range could not be reached.
    pub async fn is_forgotten_at_centre(&self, txn: TxnId) -> KvResult<bool> {
        let report = RangeRequest::Report { node: self.node.id(), oldest: Timestamp::MAX };
        Ok(Timestamp(txn.0) < self.marks(report).await?.records)
    }

    /// Says how far back this node reads; drops and refuses from now on what may be dropped.
    async fn report(&self) -> KvResult<Marks> {
        let now = self.coordinator.now().await?;
        self.snapshots.renew(now);
        if let Some(index) = self.node.store.engine().change_index() {
            // A commit may lie just above the last timestamp that was allocated before it.
            index.start(now.plus(Duration::from_millis(1)));
        }
        let oldest = self.snapshots.oldest().min(self.kept_for_readers());
        let node = self.node.id();
        let report = match self.snapshots.oldest_writer() {
            Some(writer) => RangeRequest::ReportWithWriter { node, oldest, writer },
            None => RangeRequest::Report { node, oldest },
        };
        let marks = self.marks(report).await?;
        self.node.evaluator.raise_marks(marks).await?;
        Ok(marks)
    }

    /// What causal and eventual readers are shown here while a range has no leader, however long that takes. Where a
    /// disk is nearly full, there is no room for that.
    fn kept_for_readers(&self) -> Timestamp {
        if self.lacks_room() {
            return Timestamp::MAX;
        }
        self.coordinator.oldest_follower_read().unwrap_or(Timestamp::MAX)
    }

    async fn marks(&self, request: RangeRequest) -> KvResult<Marks> {
        let system = match self.node.store.filled_replica(SYSTEM_RANGE) {
            Some(replica) => replica.descriptor(),
            None => self.coordinator.locate(&Key::system("")).await?,
        };
        let answer = self.coordinator.send(&system, request).await;
        match answer.map_err(|error| kv_error(system.range, error))? {
            RangeResponse::Marks(marks) => Ok(marks),
            other => Err(KvError::Internal(format!("a report was answered by {other:?}"))),
        }
    }

    /// Only where the system range is led: once in the cluster is enough.
    async fn move_marks(
        &self,
        tuning: &GcTuning,
        with_records: bool,
        backlog: &mut Backlog,
    ) -> KvResult<()> {
        if self.node.store.leadership(SYSTEM_RANGE) == Leadership::Follower {
            *backlog = Backlog::new();
            return Ok(());
        }
        let (retention, hold_max) = if self.lacks_room() {
            Default::default()
        } else {
            (tuning.retention.get(), tuning.hold_max.get())
        };
        let now = self.coordinator.now().await?;
        let rewind = |age| self.node.evaluator.rewind(now, age);
        let of_slots =
            if self.lacks_room() { rewind(SLOT_LAG_MAX_WHEN_FULL) } else { Timestamp::ZERO };
        let threshold = rewind(retention).min(self.expire_holds(rewind(hold_max), of_slots).await?);
        assert!(threshold <= now, "rule 16: the threshold {threshold} is above the oracle's {now}");
        let silence_max = tuning.silence_max;
        let wanted = Marks { threshold, records: Timestamp::ZERO };
        let moved = self.marks(RangeRequest::MoveMarks { wanted, silence_max }).await?;
        backlog.note(
            Thresholds { due: rewind(retention), unheld: threshold, reached: moved.threshold },
            retention,
        );
        if !with_records || moved.records >= moved.threshold {
            return Ok(());
        }
        // The leader keeps the records of older transactions that are alive, as their nodes report them.
        self.finish_before(moved.threshold).await?;
        let wanted = Marks { threshold, records: moved.threshold };
        self.marks(RangeRequest::MoveMarks { wanted, silence_max }).await?;
        Ok(())
    }

    /// Whether a disk is nearly full, here or on a node that is heard of.
    fn lacks_room(&self) -> bool {
        let heard = self.node.liveness.heard();
        let mut others = heard.values().filter(|heard| !heard.is_silent());
        self.node.evaluator.is_disk_nearly_full() || others.any(|heard| heard.vitals.is_full)
    }

    /// Finishes what transactions that began before `before` left anywhere.
    async fn finish_before(&self, before: Timestamp) -> KvResult<()> {
        let mut next = Some(Key::MIN);
        let mut attempt = 0;
        let mut abandoned = Abandoned::default();
        while let Some((key, descriptor)) = abandoned.locate_next(self, next).await? {
            match self.search(&descriptor, RangeRequest::FindIntents { before }).await {
                Ok(_) => {
                    attempt = 0;
                    next = Some(descriptor.span.end.clone()).filter(|end| !end.is_empty());
                }
                Err(RangeError::WrongRange { .. }) => next = Some(key),
                Err(RangeError::Intents(foreign)) => {
                    self.coordinator.resolve_intents(foreign, attempt).await?;
                    attempt += 1;
                    next = Some(key);
                }
                Err(error) => {
                    let error = kv_error(descriptor.range, error);
                    abandoned.excuse(self, &key, error).await?;
                    next = Some(key);
                }
            }
        }
        Ok(())
    }
}
