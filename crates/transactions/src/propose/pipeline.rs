//! Evaluated effects on their way into the log: what waits while an entry is being written goes
//! into the next one together.
//!
//! ```text
//! submit a        → entry {a}                       one entry on the disk
//! submit b c d    → wait; a applied → entry {b c d}
//! ```
//!
//! An entry that takes longer than [`GATHERING_MAX`] gets others beside it: over a distance, up to
//! [`ENTRIES_MAX`] of a range overlap. Each holds effects of one generation and term, at most
//! [`BATCH_BYTES_MAX`] unless one transaction is larger by itself. Effects of one batch never touch
//! the same key: the latches saw to that.
//!
//! With many clients, the next entry is held until most of them have submitted (hold.rs).
//!
//! What was evaluated on top of another effect, as if that was applied, goes into the same entry or into one that is begun
//! later (concluded.rs).
//!
//! Prewrites leave when those of the node's other ranges do (convoy.rs). What finishes transactions that are committed already
//! lingers: it goes along with the next entry, or by itself after [`LINGER`] or as soon as somebody waits for it.

use super::convoy::{Convoys, LATE_MAX, Seat};
use super::flight::Flight;
use super::hold::Hold;
use crate::group::Group;
use core_domain::Generation;
use core_domain::fail_points::FailPoint;
use core_domain::limits::Limit;
use futures::FutureExt;
use parking_lot::Mutex;
use replication::{Applied, AtOnce, Body, Command, EngineOp, ReplicationError};
use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::HiddenPart;
use telemetry::trace;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Entries of one range under way.
const ENTRIES_MAX: usize = 16;
/// Longer than a flush of a local disk: there, fewer and fuller entries cost less.
const GATHERING_MAX: Duration = Duration::from_millis(3);
const BATCH_BYTES_MAX: usize = 1 << 20;
const LINGER: Duration = Duration::from_millis(20);

/// What became of a submission. Everything in memory that belongs to it is put right by its
/// `done`, before anybody hears of it.
pub(crate) enum Landing {
    Applied,
    /// The generation or the term moved on: nothing was written.
    Stale,
    /// Certainly nothing was or will be written.
    NotProposed(ReplicationError),
    Unknown(ReplicationError),
}

/// When a submission leaves, unless another one takes it along.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leaves {
    AtOnce,
    InConvoy,
    /// It lingers.
    Later,
}

pub(crate) struct Submission {
    pub term: u64,
    pub generation: Generation,
    pub ops: Vec<EngineOp>,
    /// A part of a large transaction gets an entry of its own.
    pub versions: Option<Box<HiddenPart>>,
    pub leaves: Leaves,
    pub flight: Arc<Flight>,
    /// Flights that this is evaluated on top of.
    pub ground: Vec<Arc<Flight>>,
    /// The submitter's span, if it is traced.
    pub span: Option<trace::Context>,
    /// Called exactly once, perhaps before `submit` returns.
    pub done: Box<dyn FnOnce(Landing) + Send>,
}

#[derive(Default)]
pub(crate) struct Pipeline {
    queue: Arc<Mutex<Queue>>,
    pub hurry: Arc<Hurry>,
}

/// Somebody waits for what lingers.
#[derive(Default)]
pub(crate) struct Hurry {
    called: Notify,
    /// A task waits for the end of [`LINGER`].
    lingers: AtomicBool,
    /// An urgent submission waits while an entry is under way.
    queued: Notify,
    /// The hold of the next entry is over.
    filled: Notify,
}

impl Hurry {
    pub fn call(&self) {
        if self.lingers.load(Ordering::SeqCst) {
            self.called.notify_one();
        }
    }

    /// Whether this begins a wait.
    fn begin(&self) -> bool {
        if self.lingers.load(Ordering::SeqCst) {
            return false;
        }
        // A call that came as the last wait ended is not for this one.
        let _ = self.called.notified().now_or_never();
        self.lingers.store(true, Ordering::SeqCst);
        true
    }

    fn end(&self) {
        self.lingers.store(false, Ordering::SeqCst);
    }
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Submission>,
    /// When the first of them came, at the earliest.
    since: Option<Instant>,
    /// How many of those leave at once.
    urgent: usize,
    under_way: usize,
    /// Convoys that it has left with since an entry last landed within their patience.
    convoys_late: usize,
    /// Of the next entry. The task that waits for its end counts as under way.
    hold: Option<Hold>,
}

impl Pipeline {
    pub fn is_empty(&self) -> bool {
        let queue = self.queue.lock();
        queue.waiting.is_empty() && queue.under_way == 0
    }

    /// Waits for the disk if the calling session has the node to itself, and otherwise for nothing.
    pub fn submit(
        &self,
        group: &Arc<dyn Group>,
        convoys: &Arc<Convoys>,
        mut submission: Submission,
    ) {
        let (queue, hurry) = (self.queue.clone(), self.hurry.clone());
        let pump = Pump { queue, hurry, group: group.clone(), patience: convoys.patience };
        let may_block = admission::is_alone() || FailPoint::SessionSeemsAlone.is_hit();
        if may_block && group.descriptor().replicas.len() == 1 {
            let Some(declined) = pump.write_at_once(submission) else { return };
            submission = declined;
        }
        let mut queue = self.queue.lock();
        let txn = submission.flight.txn;
        let is_slow = queue.convoys_late >= LATE_MAX;
        if submission.leaves == Leaves::InConvoy && (is_slow || !convoys.join(&pump, txn)) {
            submission.leaves = Leaves::AtOnce;
        }
        let leaves = submission.leaves;
        queue.urgent += usize::from(submission.is_urgent());
        if queue.waiting.is_empty() {
            queue.since = Some(Instant::now());
        }
        queue.waiting.push_back(submission);
        let urgent = queue.urgent;
        if queue.hold.take_if(|hold| hold.is_over(urgent)).is_some() {
            self.hurry.filled.notify_waiters();
        }
        match urgent {
            0 if leaves == Leaves::Later => pump.linger(&mut queue),
            // Its convoy takes it.
            0 => {}
            // Also what came too early for this one.
            _ => pump.send_urgent(&mut queue),
        }
    }
}

/// What moves a range's queue into its log.
#[derive(Clone)]
pub(crate) struct Pump {
    queue: Arc<Mutex<Queue>>,
    hurry: Arc<Hurry>,
    group: Arc<dyn Group>,
    /// That of convoys.
    patience: Duration,
}

impl PartialEq for Pump {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.queue, &other.queue)
    }
}

impl Pump {
    /// All that waits leaves with a convoy.
    pub fn depart(&self, seat: &Seat) {
        let mut queue = self.queue.lock();
        queue.hurry();
        if queue.urgent == 0 || queue.under_way >= Limit::EntriesInFlight.of(ENTRIES_MAX) {
            return;
        }
        if queue.waiting.iter().any(|one| one.stands_on(&[]) == Some(true)) {
            self.group.announce_entry();
        }
        queue.convoys_late += 1;
        self.start(&mut queue, Some(seat.clone()));
    }

    /// Writes and settles `submission` on this thread, or gives it back.
    fn write_at_once(&self, mut submission: Submission) -> Option<Submission> {
        let is_plain = submission.ground.is_empty() && submission.versions.is_none();
        if !submission.is_urgent() || !is_plain {
            return Some(submission);
        }
        // Its flight keeps the range awake, and nothing in the queue shares a key with it. So the queue need not know.
        let (group, began) = (&*self.group, std::time::Instant::now());
        let command = command_of(group, std::slice::from_mut(&mut submission));
        let writing = AssertUnwindSafe(|| group.try_write_latched(command));
        let outcome = match std::panic::catch_unwind(writing) {
            Ok(AtOnce::Done(outcome)) => outcome,
            Ok(AtOnce::Declined(command)) => {
                submission.ops = command.into_ops();
                return Some(submission);
            }
            Err(_) => Err(panicked(group)),
        };
        settle_all([submission].into_iter(), &outcome, group, began);
        None
    }

    /// Proposes the urgent submissions, or leaves that to the tasks whose entries are under way.
    fn send_urgent(&self, queue: &mut Queue) {
        match (queue.urgent, queue.under_way) {
            (0, _) => {}
            (_, 0) => self.start(queue, None),
            _ => self.hurry.queued.notify_waiters(),
        }
    }

    /// Proposes batch after batch until nothing urgent waits. `seat`: of the first.
    fn start(&self, queue: &mut Queue, mut seat: Option<Seat>) {
        if queue.under_way >= Limit::EntriesInFlight.of(ENTRIES_MAX) {
            return;
        }
        queue.under_way += 1;
        let pump = self.clone();
        tokio::spawn(async move {
            loop {
                let Taken { batch, groundless } = {
                    let mut waiting = pump.queue.lock();
                    let taken = waiting.take_batch();
                    // What has not fitted must not wait for this entry's whole round.
                    if waiting.urgent == 0 {
                        pump.linger(&mut waiting);
                    }
                    taken
                };
                groundless.into_iter().for_each(|one| one.settle(Landing::Stale));
                if batch.is_empty() {
                    return;
                }
                let began = Instant::now();
                // A convoy has a hold of its own, and no client waits for what lingers.
                let clients = match seat {
                    Some(_) => 0,
                    None => batch.iter().filter(|one| !one.flight.lingers()).count(),
                };
                let mut proposing = std::pin::pin!(propose(&*pump.group, batch));
                let mut since = began;
                loop {
                    tokio::select! {
                        biased;
                        () = &mut proposing => break,
                        () = pump.has_gathered(since) => since = Instant::now(),
                    }
                    let mut waiting = pump.queue.lock();
                    match waiting.urgent {
                        0 => pump.linger(&mut waiting),
                        _ => pump.start(&mut waiting, None),
                    }
                }
                drop(seat.take());
                let filled = pump.hurry.filled.notified();
                let hold = {
                    let mut waiting = pump.queue.lock();
                    let ended = Instant::now();
                    if ended - began < pump.patience {
                        waiting.convoys_late = 0;
                    }
                    // The others under way look after what waits.
                    if waiting.urgent == 0 || waiting.under_way > 1 {
                        waiting.under_way -= 1;
                        pump.send_urgent(&mut waiting);
                        pump.linger(&mut waiting);
                        return;
                    }
                    waiting.hold = Hold::after(began, ended, clients, waiting.urgent);
                    waiting.hold
                };
                if let Some(hold) = hold {
                    hold.wait(filled).await;
                }
            }
        });
    }

    /// Ends [`GATHERING_MAX`] after `since`, or later, once an urgent submission waits. A single client thus sets no timer,
    /// which would wake another thread for each commit. Nor does what lingers, or waits for its convoy.
    async fn has_gathered(&self, since: Instant) {
        let queued = self.hurry.queued.notified();
        let has_urgent = self.queue.lock().urgent > 0;
        if !has_urgent {
            queued.await;
        }
        tokio::time::sleep_until(since + GATHERING_MAX).await;
    }

    fn linger(&self, queue: &mut Queue) {
        if queue.waiting.is_empty() || !self.hurry.begin() {
            return;
        }
        let pump = self.clone();
        let mut since = queue.since;
        tokio::spawn(async move {
            loop {
                let deadline = since.map_or_else(Instant::now, |since| since + LINGER);
                let called = tokio::time::timeout_at(deadline, pump.hurry.called.notified()).await;
                let mut waiting = pump.queue.lock();
                // What this began for went along with something else.
                if called.is_err() && waiting.since != since && !waiting.waiting.is_empty() {
                    since = waiting.since;
                    continue;
                }
                pump.hurry.end();
                waiting.hurry();
                pump.send_urgent(&mut waiting);
                return;
            }
        });
    }
}

impl Queue {
    /// Nothing that waits now lingers any more, also if it does not fit into the next entry.
    fn hurry(&mut self) {
        for submission in &mut self.waiting {
            submission.leaves = Leaves::AtOnce;
        }
        self.urgent = self.waiting.len();
    }

    /// What goes into the next entry. Nothing: the caller is not under way any more, and whoever is comes back for what
    /// waits for him.
    fn take_batch(&mut self) -> Taken {
        let mut batch: Vec<Submission> = Vec::new();
        let (mut groundless, mut too_early) = (Vec::new(), Vec::new());
        let mut bytes = 0;
        while let Some(next) = self.waiting.front() {
            match next.stands_on(&batch) {
                Some(true) => {}
                Some(false) => {
                    self.urgent -= usize::from(next.is_urgent());
                    groundless.extend(self.waiting.pop_front());
                    continue;
                }
                None => {
                    too_early.extend(self.waiting.pop_front());
                    continue;
                }
            }
            let size: usize = next.ops.iter().map(op_bytes).sum();
            let fits = batch.first().is_none_or(|first| {
                first.generation == next.generation
                    && first.term == next.term
                    && first.versions.is_none()
                    && next.versions.is_none()
                    && bytes + size <= BATCH_BYTES_MAX
            });
            if !fits {
                break;
            }
            bytes += size;
            self.urgent -= usize::from(next.is_urgent());
            batch.extend(self.waiting.pop_front());
        }
        too_early.into_iter().rev().for_each(|one| self.waiting.push_front(one));
        self.under_way -= usize::from(batch.is_empty());
        Taken { batch, groundless }
    }
}

struct Taken {
    batch: Vec<Submission>,
    /// What they were evaluated on top of was not applied.
    groundless: Vec<Submission>,
}

impl Submission {
    fn is_urgent(&self) -> bool {
        self.leaves == Leaves::AtOnce
    }

    /// Whether all that it was evaluated on top of is applied, or goes with it in `batch`; `None`: not yet.
    fn stands_on(&self, batch: &[Submission]) -> Option<bool> {
        let goes_along = |flight: &Arc<Flight>| {
            batch.iter().any(|other| Arc::ptr_eq(&other.flight, flight)).then_some(true)
        };
        self.ground.iter().try_fold(true, |stands, flight| {
            Some(stands && flight.applied.get().copied().or_else(|| goes_along(flight))?)
        })
    }

    fn settle(self, landing: Landing) {
        let done = self.done;
        if std::panic::catch_unwind(AssertUnwindSafe(|| done(landing))).is_err() {
            tracing::error!(txn = %self.flight.txn, "the callback of an applied Raft entry panicked");
        }
    }
}

fn op_bytes(op: &EngineOp) -> usize {
    op.key.len() + op.value.as_ref().map_or(0, |value| value.len())
}

/// Takes the effects out of `batch`.
fn command_of(group: &dyn Group, batch: &mut [Submission]) -> Command {
    let (term, generation) = (batch[0].term, batch[0].generation);
    for one in &*batch {
        // Apply accepts a command of term 0 in any term.
        assert!(
            one.term != 0 && (one.term, one.generation) == (term, generation),
            "rule 8: {} was evaluated in term {} at {:?}, and is proposed in term {term} at {generation:?}",
            one.flight.txn,
            one.term,
            one.generation
        );
    }
    let ops = match &mut *batch {
        [one] => std::mem::take(&mut one.ops),
        many => many.iter_mut().flat_map(|one| std::mem::take(&mut one.ops)).collect(),
    };
    let body = match batch[0].versions.take() {
        Some(versions) => Body::Part { versions, ops },
        None => Body::Write { ops },
    };
    Command { range: group.range(), generation, term, body }
}

async fn propose(group: &dyn Group, mut batch: Vec<Submission>) {
    let command = command_of(group, &mut batch);
    if let Some(delay) = FailPoint::ProposalDelayed.hit("") {
        Box::pin(tokio::time::sleep(delay)).await;
    }
    let began = std::time::Instant::now();
    // A panic ends what it happened to, not the range's queue, nor the others of the batch.
    let proposing = AssertUnwindSafe(group.write_latched(command)).catch_unwind();
    let outcome = proposing.await.unwrap_or_else(|_| Err(panicked(group)));
    settle_all(batch.into_iter(), &outcome, group, began);
}

fn panicked(group: &dyn Group) -> ReplicationError {
    ReplicationError::OutcomeUnknown {
        range: group.range(),
        reason: "its proposal panicked".into(),
    }
}

fn settle_all(
    batch: impl ExactSizeIterator<Item = Submission>,
    outcome: &Result<Applied, ReplicationError>,
    group: &dyn Group,
    began: std::time::Instant,
) {
    let batch_size = batch.len() as u64;
    for submission in batch {
        if let Some(span) = &submission.span {
            record_round(span, group, began, batch_size);
        }
        let landing = match outcome {
            Ok(Applied::Ok) => Landing::Applied,
            Ok(Applied::StaleGeneration { .. } | Applied::StaleTerm) => Landing::Stale,
            Err(error) if error.is_not_applied() => Landing::NotProposed(error.clone()),
            Err(error) => Landing::Unknown(error.clone()),
        };
        submission.settle(landing);
    }
}

/// Adds the Raft round that has just ended to a submitter's trace.
fn record_round(
    parent: &trace::Context,
    group: &dyn Group,
    began: std::time::Instant,
    batch_size: u64,
) {
    let Some(round) = parent.record("raft round", began, std::time::Instant::now()) else { return };
    round.set("shanghai.range", group.range().0);
    round.set("shanghai.batch_size", batch_size);
    // The followers may have made a quorum before the leader's own fsync ended.
    if let Some(sync) = group.last_sync().filter(|sync| sync.start >= began) {
        round.record("fsync", sync.start, sync.end);
    }
}
