//! The thread that writes and syncs the logs of every range of a node. A simulated node has a task in its place.

#[cfg(test)]
mod golden;

use crate::log::format;
use crate::log::group::GroupLog;
use crate::raft_types::{Entry, LogId, TypeConfig, Vote};
use core_domain::blocking::{self, Scheduler};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{LogSequenceNumber, RangeId};
use openraft::entry::RaftEntry;
use openraft::storage::IOFlushed;
use parking_lot::{Condvar, Mutex};
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use storage::{Cf, Engine, StorageError, WriteBatch};
use telemetry::metrics::{self, Histogram};
use tokio::sync::{Notify, oneshot};

/// Sees what the writer does, in order: for tests that must prove an order.
pub trait LogTrace: Send + Sync + 'static {
    /// Entries up to `index` are written, not yet durable.
    fn written(&self, range: RangeId, index: LogSequenceNumber) {
        let _ = (range, index);
    }
    fn synced(&self) {}
    /// About to tell Raft that entries up to `index` are durable.
    fn acknowledging(&self, range: RangeId, index: LogSequenceNumber) {
        let _ = (range, index);
    }
    /// The disk failed a log write or fsync: what is on it is unknown. The production hook ends
    /// the process; when it returns, nothing is ever acknowledged again.
    fn disk_failed(&self, error: &StorageError) {
        storage::fail_stop("the Raft log", error);
    }
}

/// The production hook.
#[derive(Debug, Default)]
pub struct NoTrace;

impl LogTrace for NoTrace {}

/// What a group asks of the writer. One order for all of a group's requests.
pub enum Request {
    Append {
        log: Arc<GroupLog>,
        entries: Vec<Entry>,
        done: IOFlushed<TypeConfig>,
    },
    Vote {
        log: Arc<GroupLog>,
        vote: Vote,
        done: Done,
    },
    /// Entries `after..=last` go; `after` stays the last one.
    Truncate {
        log: Arc<GroupLog>,
        after: Option<u64>,
        last: u64,
        done: Done,
    },
    /// Entries up to `upto` go; those of `present` exist.
    Purge {
        log: Arc<GroupLog>,
        present: RangeInclusive<u64>,
        upto: LogId,
        done: Done,
    },
    /// As a barrier, for what the range has written to the engine without a log entry.
    Unlogged {
        log: Arc<GroupLog>,
        done: Done,
    },
    /// Answers when all before it are written and synced.
    Barrier {
        done: Done,
    },
    Stop,
}

pub type Done = oneshot::Sender<io::Result<()>>;

/// So long a round waits for appends that were announced: Raft may have refused them.
const ANNOUNCED_WITHIN: Duration = Duration::from_millis(1);

/// A caller may sync on its own thread while rounds take less.
const QUICK_ROUND_MAX: Duration = Duration::from_millis(1);

pub struct LogWriter {
    queue: Arc<Queue>,
    worker: Worker,
    /// See [`LogWriter::unrest`].
    unrest: AtomicU64,
    thread: Mutex<Option<std::thread::JoinHandle<()>>>,
    pub(crate) sync_seconds: Histogram,
    /// Observed by the replicas that share this writer.
    pub(crate) round_seconds: Histogram,
}

#[derive(Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    arrived: Condvar,
    /// In place of `arrived`, if the writer is a task.
    task: Option<Notify>,
    pace: Mutex<Pace>,
}

#[derive(Default)]
struct Waiting {
    requests: Vec<Request>,
    /// Appends that are about to come: see [`LogWriter::announce`].
    announced: usize,
    /// The thread has ended.
    closed: bool,
    /// The thread has taken requests and not answered them, or a caller holds the [`Turn`].
    is_busy: bool,
}

/// How long the disk takes.
#[derive(Default)]
struct Pace {
    /// When the present round began.
    began: Option<Instant>,
    /// Of the rounds that have ended since somebody asked.
    longest: Duration,
    /// A moving average.
    usual: Duration,
}

impl Pace {
    fn present(&self) -> Duration {
        self.began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    fn end(&mut self) {
        let took = self.present();
        self.longest = self.longest.max(took);
        self.usual = (self.usual * 7 + took) / 8;
        self.began = None;
    }
}

impl Queue {
    /// What comes too late is dropped, which tells whoever waits for it.
    fn push(&self, request: Request) {
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return;
        }
        let is_write = matches!(request, Request::Append { .. } | Request::Unlogged { .. });
        let was_announced = waiting.announced > 0 && is_write;
        waiting.announced -= usize::from(was_announced);
        waiting.requests.push(request);
        if waiting.requests.len() == 1 || (was_announced && waiting.announced == 0) {
            self.wake();
        }
    }

    fn wake(&self) {
        match &self.task {
            Some(task) => task.notify_one(),
            None => {
                self.arrived.notify_one();
            }
        }
    }

    /// And then, for `patience` at most, all that were announced.
    fn await_some(&self, patience: Duration) {
        let mut waiting = self.waiting.lock();
        while waiting.requests.is_empty() || waiting.is_busy {
            self.arrived.wait(&mut waiting);
        }
        self.arrived.wait_while_for(&mut waiting, |waiting| waiting.announced > 0, patience);
        waiting.announced = 0;
    }

    fn take(&self) -> Vec<Request> {
        let mut waiting = self.waiting.lock();
        waiting.is_busy = true;
        std::mem::take(&mut waiting.requests)
    }

    fn close(&self) {
        let mut waiting = self.waiting.lock();
        waiting.closed = true;
        // The thread still runs if a caller's sync has failed.
        let unanswered = std::mem::replace(&mut waiting.requests, vec![Request::Stop]);
        drop(waiting);
        drop(unanswered);
    }
}

impl LogWriter {
    pub fn start(engine: Arc<dyn Engine>, trace: Arc<dyn LogTrace>) -> io::Result<Arc<Self>> {
        let scheduler = blocking::scheduler();
        let queue = Arc::new(Queue { task: scheduler.map(|_| Notify::new()), ..Queue::default() });
        let sync_seconds = metrics::latency(
            "shanghai_log_fsync_duration_seconds",
            "Time of each fsync of the Raft log.",
        );
        let round_seconds = metrics::latency(
            "shanghai_raft_round_duration_seconds",
            "Time from proposing a Raft entry until the leader has applied it.",
        );
        let worker =
            Worker { queue: queue.clone(), engine, trace, sync_seconds: sync_seconds.clone() };
        let own = worker.clone();
        let thread = match scheduler {
            Some(scheduler) => {
                tokio::spawn(worker.run_as_task(scheduler));
                None
            }
            None => {
                Some(std::thread::Builder::new().name("raft-log".into()).spawn(|| worker.run())?)
            }
        };
        let (unrest, thread) = (AtomicU64::new(0), Mutex::new(thread));
        Ok(Arc::new(Self { queue, worker: own, unrest, thread, sync_seconds, round_seconds }))
    }

    pub fn submit(&self, request: Request) {
        self.queue.push(request);
    }

    /// So many appends are about to be submitted: a round waits for them, so that one sync does for all.
    pub fn announce(&self, appends: usize) {
        self.queue.waiting.lock().announced += appends;
    }

    /// Submits unless a round goes on.
    pub fn submit_if_idle(&self, request: Request) {
        let is_idle = self.queue.pace.lock().began.is_none();
        if is_idle {
            self.submit(request);
        }
    }

    /// The right to sync on the caller's thread, if the writer is idle and the disk has been quick.
    pub fn try_turn(&self) -> Option<Turn<'_>> {
        let mut waiting = self.queue.waiting.lock();
        let mut pace = self.queue.pace.lock();
        let is_idle = !waiting.closed && !waiting.is_busy && waiting.requests.is_empty();
        if !is_idle || pace.usual >= QUICK_ROUND_MAX {
            return None;
        }
        // The caller's write may hang before its sync, and the node must then stop its heartbeats too.
        (waiting.is_busy, pace.began) = (true, Some(Instant::now()));
        Some(Turn(&self.worker))
    }

    /// Submits and waits for the disk.
    pub async fn carry_out(&self, request: impl FnOnce(Done) -> Request) -> io::Result<()> {
        let (done, answer) = oneshot::channel();
        self.submit(request(done));
        answer.await.unwrap_or_else(|_| Err(io::Error::other("the log writer has stopped")))
    }

    /// How often a replica here has voted or woken up. Counted before anybody hears of a vote.
    pub fn unrest(&self) -> u64 {
        self.unrest.load(Ordering::Acquire)
    }

    pub fn count_unrest(&self) {
        self.unrest.fetch_add(1, Ordering::AcqRel);
    }

    /// Waits until everything submitted so far is durable.
    pub async fn barrier(&self) -> io::Result<()> {
        self.carry_out(|done| Request::Barrier { done }).await
    }

    /// How long a round has taken since the last call, the longest one; the present one may go on.
    pub fn take_delay(&self) -> Duration {
        let mut pace = self.queue.pace.lock();
        std::mem::take(&mut pace.longest).max(pace.present())
    }

    /// For how long the present round has been waiting for the disk.
    pub fn present_delay(&self) -> Duration {
        self.queue.pace.lock().present()
    }

    /// Ends the thread after what is queued.
    pub fn stop(&self) {
        self.submit(Request::Stop);
        if let Some(thread) = self.thread.lock().take()
            && thread.join().is_err()
        {
            tracing::error!("the log writer panicked");
        }
    }
}

impl Drop for LogWriter {
    /// Does not wait for the thread, which may be the one that drops the writer.
    fn drop(&mut self) {
        self.submit(Request::Stop);
    }
}

/// While it lives, the writer's thread begins no round.
pub struct Turn<'a>(&'a Worker);

impl Turn<'_> {
    /// Makes durable what the range of `log` has written without a log entry. False if the disk has failed.
    pub fn sync(self, log: Arc<GroupLog>) -> bool {
        let (worker, (done, _)) = (self.0, oneshot::channel());
        let goes_on = worker.end_round(worker.write_round(vec![Request::Unlogged { log, done }]));
        if !goes_on {
            worker.queue.close();
        }
        goes_on
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut waiting = self.0.queue.waiting.lock();
        (waiting.is_busy, self.0.queue.pace.lock().began) = (false, None);
        if !waiting.requests.is_empty() {
            self.0.queue.wake();
        }
    }
}

#[derive(Clone)]
struct Worker {
    queue: Arc<Queue>,
    engine: Arc<dyn Engine>,
    trace: Arc<dyn LogTrace>,
    sync_seconds: Histogram,
}

/// The requests that share one write and one sync.
struct Round {
    requests: Vec<Request>,
    /// A request to stop has followed them.
    is_last: bool,
    /// When their batch was written.
    written: Result<Instant, StorageError>,
}

impl Round {
    fn needs_sync(&self) -> bool {
        self.requests.iter().any(|request| !matches!(request, Request::Purge { .. }))
            && !is_planted(PlantedBug::AcknowledgedUnsynced)
    }
}

impl Worker {
    fn run(self) {
        loop {
            self.queue.await_some(ANNOUNCED_WITHIN);
            if !self.end_round(self.begin_round()) {
                return self.queue.close();
            }
            self.queue.waiting.lock().is_busy = false;
        }
    }

    /// Other tasks run, and the node may crash, between a write and its sync.
    async fn run_as_task(self, scheduler: &dyn Scheduler) {
        let arrived = self.queue.task.as_ref().expect("the queue of a task has one");
        loop {
            arrived.notified().await;
            if std::mem::take(&mut self.queue.waiting.lock().announced) > 0 {
                tokio::task::yield_now().await;
            }
            let round = self.begin_round();
            if round.needs_sync() {
                tokio::time::sleep(scheduler.sync_delay()).await;
            }
            if !self.end_round(round) {
                return self.queue.close();
            }
            self.queue.waiting.lock().is_busy = false;
        }
    }

    /// Writes all that waits, as one batch.
    fn begin_round(&self) -> Round {
        self.write_round(self.queue.take())
    }

    fn write_round(&self, mut requests: Vec<Request>) -> Round {
        let stop = requests.iter().position(|request| matches!(request, Request::Stop));
        if let Some(at) = stop {
            requests.truncate(at);
        }
        self.queue.pace.lock().began = Some(Instant::now());
        let written = self.write(&requests).map(|()| Instant::now());
        Round { requests, is_last: stop.is_some(), written }
    }

    /// Syncs and acknowledges the round. Returns whether the writer goes on.
    fn end_round(&self, round: Round) -> bool {
        let is_synced = round.written.clone().and_then(|written| match round.needs_sync() {
            true => self.sync(&round.requests, written).map(|()| true),
            false => Ok(false),
        });
        self.queue.pace.lock().end();
        match is_synced {
            Ok(is_synced) => {
                round.requests.into_iter().for_each(|request| self.acknowledge(request, is_synced));
                !round.is_last
            }
            // Dropping the requests tells their senders that the outcome is unknown.
            Err(error) => {
                self.trace.disk_failed(&error);
                false
            }
        }
    }

    fn write(&self, requests: &[Request]) -> Result<(), StorageError> {
        let mut batch = WriteBatch::new();
        // An append mostly brings one entry, and its log's position.
        let is_append = |request: &&Request| matches!(request, Request::Append { .. });
        batch.reserve(2 * requests.iter().filter(is_append).count());
        for request in requests {
            request.stage(&mut batch);
        }
        stage_positions(requests, &mut batch);
        if !batch.is_empty() {
            self.engine.write(batch, false)?;
        }
        for request in requests {
            self.mark_written(request);
        }
        Ok(())
    }

    fn sync(&self, requests: &[Request], began: Instant) -> Result<(), StorageError> {
        self.engine.sync_wal()?;
        let ended = Instant::now();
        self.sync_seconds.observe((ended - began).as_secs_f64());
        for request in requests {
            if let Request::Append { log, .. } | Request::Unlogged { log, .. } = request {
                *log.last_sync.lock() = Some(began..ended);
            }
        }
        self.trace.synced();
        Ok(())
    }

    fn mark_written(&self, request: &Request) {
        match request {
            Request::Append { log, entries, .. } => {
                if let Some(last) = entries.last() {
                    self.trace.written(log.range(), LogSequenceNumber(last.index()));
                    log.mark_written(last.index());
                }
            }
            Request::Truncate { log, after, .. } => log.mark_truncated(*after),
            Request::Vote { .. }
            | Request::Purge { .. }
            | Request::Unlogged { .. }
            | Request::Barrier { .. }
            | Request::Stop => {}
        }
    }

    fn acknowledge(&self, request: Request, is_synced: bool) {
        if let Request::Append { log, .. }
        | Request::Vote { log, .. }
        | Request::Unlogged { log, .. } = &request
        {
            assert!(
                is_synced || is_planted(PlantedBug::AcknowledgedUnsynced),
                "rule 13: {} would acknowledge a write before its sync",
                log.range()
            );
        }
        match request {
            Request::Append { log, entries, done } => {
                if let Some(last) = entries.last() {
                    log.mark_synced(last.index());
                    self.trace.acknowledging(log.range(), LogSequenceNumber(last.index()));
                }
                done.io_completed(Ok(()));
            }
            Request::Vote { done, .. }
            | Request::Truncate { done, .. }
            | Request::Purge { done, .. }
            | Request::Unlogged { done, .. }
            | Request::Barrier { done } => {
                // Whoever waited may have been cancelled; the disk did its part.
                let _ = done.send(Ok(()));
            }
            Request::Stop => {}
        }
    }
}

impl Request {
    fn stage(&self, batch: &mut WriteBatch) {
        match self {
            Request::Append { log, entries, .. } => {
                for entry in entries {
                    let key = format::entry_key(log.range(), entry.index());
                    batch.put(Cf::Raft, key, format::encode_entry(entry));
                }
            }
            Request::Vote { log, vote, .. } => {
                batch.put(
                    Cf::Raft,
                    format::key(log.range(), format::Tag::Vote),
                    format::seal(vote),
                );
            }
            Request::Truncate { log, after, last, .. } => {
                for index in after.map_or(0, |after| after + 1)..=*last {
                    batch.delete(Cf::Raft, format::entry_key(log.range(), index));
                }
                log.lower_synced(*after);
            }
            Request::Purge { log, present, upto, .. } => {
                for index in present.clone() {
                    batch.delete(Cf::Raft, format::entry_key(log.range(), index));
                }
                let key = format::key(log.range(), format::Tag::Purged);
                batch.put(Cf::Raft, key, format::seal(upto));
            }
            Request::Unlogged { .. } | Request::Barrier { .. } | Request::Stop => {}
        }
    }
}

/// The committed id and the position known to be synced ride along, once per group.
fn stage_positions(requests: &[Request], batch: &mut WriteBatch) {
    let mut logs: Vec<&Arc<GroupLog>> = Vec::new();
    for request in requests {
        if let Request::Append { log, .. } | Request::Truncate { log, .. } = request
            && !logs.iter().any(|known| Arc::ptr_eq(known, log))
        {
            logs.push(log);
        }
    }
    for log in logs {
        let key = format::key(log.range(), format::Tag::Position);
        batch.put(Cf::Raft, key, format::seal(&log.position()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::CrashEngine;

    struct Survive;

    impl LogTrace for Survive {
        fn disk_failed(&self, _: &StorageError) {}
    }

    #[tokio::test]
    async fn a_round_waits_for_announced_appends_but_not_for_ever() {
        let engine = Arc::new(CrashEngine::new());
        let writer = LogWriter::start(engine.clone(), Arc::new(Survive)).unwrap();
        writer.announce(1);
        writer.barrier().await.expect("though nothing came");

        let log = GroupLog::open(RangeId(1), engine, writer).unwrap();
        let append =
            || Request::Append { log: log.clone(), entries: Vec::new(), done: IOFlushed::noop() };
        let queue = Queue::default();
        queue.waiting.lock().announced = 2;
        queue.push(append());
        std::thread::scope(|threads| {
            let round = threads.spawn(|| {
                queue.await_some(Duration::from_secs(60));
                queue.take().len()
            });
            std::thread::sleep(Duration::from_millis(50));
            queue.push(append());
            assert_eq!(round.join().unwrap(), 2);
        });
    }

    /// A Raft core that waits for a vote to be saved cannot be stopped.
    #[tokio::test]
    async fn nobody_waits_for_a_writer_that_has_ended() {
        let engine = Arc::new(CrashEngine::new());
        let writer = LogWriter::start(engine.clone(), Arc::new(Survive)).unwrap();
        writer.barrier().await.unwrap();
        engine.crash(0);
        for _ in 0..3 {
            let answer = tokio::time::timeout(Duration::from_secs(10), writer.barrier()).await;
            assert!(answer.expect("an answer").is_err());
        }
    }
}
