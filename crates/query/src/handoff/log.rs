//! The hand-off log: provisional writes on their way into their tables (protocol.md, rule 19).
//!
//! ```text
//! append   changes ─▶ the next dot ─▶ disk, synced ─▶ other nodes' disks ─▶ acknowledged
//! overlay  what eventual readers of this node see on top of their snapshot
//! drained  (sql) a transaction brought it into its tables at C
//!            └▶ told to the others; forgotten once every replica here serves C
//! ```
//!
//! What it does not do: know tables, or resolve anything. A node brings its own hints in, and those of
//! a node that was silent for [`GRACE`]; that none is brought in twice is seen to by whoever drains.
//!
//! # Read repair
//!
//! A hint is sent to every node that can be reached, though only `handoff_copies` answers are waited for. What
//! that misses, since a message was lost or a node came back, is found by comparing (protocol.md, rule 21):
//!
//! ```text
//! n4: 5 6 7 of n1 wait ── what do you know of 5 6 7? ─▶ n6: 7 waits; 5 is in its table since C
//!                      ◀─ 5: drained at C; 6: nothing ─
//! n4: 6 7 wait         ── 6 ──────────────────────────▶ n6: disk, synced; then shown and passed on
//! ```
//!
//! Who holds hints asks, twice a second, and not who reads: a reader does not know that it lacks one, and
//! would ask in vain at nearly every read. A node that holds none sends nothing.
//!
//! - Dots are compared one by one, since copies may have holes. Once these are filled, any node can drain for
//!   a dead one: nobody drains beyond a gap.
//! - The hints of a node's life are drained in their order. So a copy that comes after the word that it, or a
//!   later one, is drained is refused. A restart forgets such words; then a hint may be shown once
//!   more until a node that knows is asked. It is never drained twice: progress is in the tables' store.
//! - A writer that does not know its own hint may have lost it. A node that has a copy then drains it.
//! - What was on the disk at the start may have been drained: others than its writer are asked after [`GRACE`].
//! - Copies count towards a table's quota here, but are always taken: only a node's own writes are refused.

use crate::handoff::held_hints::{COMPARE_INTERVAL, GRACE, HeldHints, Kept, Known};
use crate::routing::range_service::{decode, encode};
use crate::routing::sender::RangeSender;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::blocking::spawn_blocking;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::token::Dot;
use core_domain::{
    HandOff, Hint, HintChange, Key, KvError, KvResult, LeftHint, NodeId, NodeState, Span, TableId,
    Timestamp, WriteBuffer,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use transactions::HintDisk;

const HANDOFF_SERVICE: &str = "handoff";
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Bytes of one transaction's provisional writes.
pub(crate) const HINT_BYTES_MAX: u64 = 2 << 20;

#[derive(Serialize, Deserialize)]
enum Message {
    /// Keep these.
    Keep(Vec<Hint>),
    /// These are in their tables since then.
    Drained(Vec<(Dot, Timestamp)>),
    /// These wait here: what do you know of them?
    Compare(Vec<Dot>),
}

#[derive(Serialize, Deserialize)]
enum Answer {
    Done,
    /// Of the hints that were sent or asked about.
    Known(Known),
}

/// Empty until the node takes provisional writes.
pub(crate) type HandOffSlot = Arc<OnceLock<Arc<HandOffLog>>>;

pub(crate) struct HandOffLog {
    sender: Arc<RangeSender>,
    disk: HintDisk,
    /// Of this node's present life: no dot comes twice.
    incarnation: u64,
    state: Mutex<HeldHints>,
    /// Whether eventual readers have to look here.
    in_use: AtomicBool,
    /// Dots reach the disk in their order, without a gap.
    appending: tokio::sync::Mutex<()>,
    /// Copies that other nodes turned out to lack.
    repaired: AtomicU64,
    /// One message at a time goes to a node: what comes meanwhile is in the next.
    copying: Mutex<HashMap<NodeId, Arc<tokio::sync::Mutex<()>>>>,
}

impl HandOffLog {
    /// With what the disk has; serves other nodes from now on.
    ///
    /// # Errors
    /// Of the disk, or what is damaged on it.
    pub fn open(sender: Arc<RangeSender>, incarnation: u64) -> KvResult<Arc<Self>> {
        let mut state = HeldHints::default();
        let disk = HintDisk(sender.store.engine().clone());
        state.keep(disk.load()?.into_iter().map(Arc::new).collect(), true);
        state.forgotten = disk.forgotten()?;
        let log = Arc::new(Self {
            in_use: AtomicBool::new(!state.kept.is_empty()),
            sender,
            disk,
            incarnation,
            state: Mutex::new(state),
            appending: tokio::sync::Mutex::default(),
            repaired: AtomicU64::new(0),
            copying: Mutex::default(),
        });
        let service = Arc::new(HandOffService(Arc::downgrade(&log)));
        log.sender.transport.register(HANDOFF_SERVICE, service);
        tokio::spawn(keep_up(Arc::downgrade(&log)));
        Ok(log)
    }

    /// Makes a hint of `changes` and answers once it is on the disks of this node and of `copies` others,
    /// or of all that can be reached. `after`: the hints that their writer saw.
    ///
    /// # Errors
    /// `Conflict`: somebody here was faster. `HandOffFull`. `DiskFull`, and others of the disk.
    pub async fn append(
        self: &Arc<Self>,
        changes: Vec<HintChange>,
        after: Vec<Dot>,
        copies: usize,
    ) -> KvResult<LeftHint> {
        self.sender.evaluator().refuse_more()?;
        let hint = {
            let _turn = self.appending.lock().await;
            let hint = {
                let mut state = self.state.lock();
                state.check(&changes)?;
                let counter = match is_planted(PlantedBug::DotsAreReused) {
                    true => 1,
                    false => state.last_counter + 1,
                };
                let dot = Dot { node: self.sender.node(), incarnation: self.incarnation, counter };
                let now_ms = core_domain::time::cluster_micros().cast_unsigned() / 1000;
                let written_ms = now_ms.max(state.clock_ms + 1);
                Arc::new(Hint { dot, written_ms, after, changes })
            };
            self.disk.save(vec![hint.clone()]).await?;
            let mut state = self.state.lock();
            let (dot, last) = (hint.dot, state.last_counter);
            assert!(
                dot.counter == last + 1 || is_planted(PlantedBug::DotsAreReused),
                "rule 19: {dot:?} does not follow counter {last}"
            );
            state.last_counter = hint.dot.counter;
            state.keep(vec![hint.clone()], false);
            self.in_use.store(true, Ordering::Release);
            hint
        };
        let (told, mut answers) = tokio::sync::mpsc::unbounded_channel();
        for (node, address) in self.sender.liveness.reachable() {
            let (log, written_ms, told) = (self.clone(), hint.written_ms, told.clone());
            tokio::spawn(async move {
                if log.catch_up(node, &address, Some(written_ms)).await {
                    let _ = told.send(()); // Enough may have answered.
                }
            });
        }
        drop(told);
        let mut nodes = 1;
        while nodes <= copies && answers.recv().await.is_some() {
            nodes += 1;
        }
        Ok(LeftHint { dot: hint.dot, nodes })
    }

    /// Brings `node` what was written until `upto_ms`; `None`: what is overdue. A copy counts only with all that comes
    /// before it: nobody could drain it otherwise.
    async fn catch_up(&self, node: NodeId, address: &str, upto_ms: Option<u64>) -> bool {
        let turn = self.copying.lock().entry(node).or_default().clone();
        // A node that hangs must not make all wait one after the other.
        let turn = tokio::time::timeout(self.sender.tuning.call_timeout, turn.lock()).await;
        if turn.is_err() {
            return false;
        }
        loop {
            let missing = self.state.lock().missing(node, upto_ms.is_none());
            let is_later = |hint: &Arc<Hint>| upto_ms.is_some_and(|upto| hint.written_ms > upto);
            if missing.first().is_none_or(is_later) {
                return true;
            }
            let dots: Vec<Dot> = missing.iter().map(|hint| hint.dot).collect();
            let hints = missing.iter().map(|hint| (**hint).clone()).collect();
            if !self.exchange(node, address, &dots, &Message::Keep(hints)).await {
                return false;
            }
            if upto_ms.is_none() {
                self.repaired.fetch_add(dots.len() as u64, Ordering::Relaxed);
            }
        }
    }

    /// Learns what `node` answers of `dots`; false: nothing.
    async fn exchange(&self, node: NodeId, address: &str, dots: &[Dot], message: &Message) -> bool {
        let Some(Answer::Known(known)) = self.ask(address, message).await else { return false };
        self.state.lock().learn(node, dots, &known);
        true
    }

    async fn ask(&self, address: &str, message: &Message) -> Option<Answer> {
        let (payload, timeout) = (encode(message), self.sender.tuning.call_timeout);
        let answer = self.sender.transport.call(address, HANDOFF_SERVICE, payload, timeout).await;
        decode(&answer.ok()?).ok()
    }

    async fn keep_foreign(&self, hints: Vec<Hint>) -> KvResult<()> {
        let new: Vec<Arc<Hint>> = {
            let state = self.state.lock();
            let new = hints.into_iter().filter(|hint| !state.has_had(&hint.dot));
            new.map(Arc::new).collect()
        };
        if new.is_empty() {
            return Ok(());
        }
        self.sender.evaluator().refuse_more()?;
        self.disk.save(new.clone()).await?;
        self.state.lock().keep(new, false);
        self.in_use.store(true, Ordering::Release);
        Ok(())
    }

    /// A decommissioned node may be stopped at any moment, so no acknowledgement may rest on its disk.
    fn is_decommissioned(&self) -> bool {
        let here = self.sender.node();
        self.sender
            .liveness
            .peers()
            .iter()
            .any(|peer| peer.node == here && peer.state == NodeState::Decommissioned)
    }

    /// Whether the writer of `dot` may be answered. A decommissioned node waits until the hint is in its tables.
    pub async fn may_acknowledge(&self, dot: Dot) -> bool {
        if !self.is_decommissioned() {
            return true;
        }
        let drained = async {
            while self.is_waiting(dot) {
                tokio::time::sleep(DRAIN_CHECK_INTERVAL).await;
            }
        };
        tokio::time::timeout(self.sender.tuning.outcome_timeout, drained).await.is_ok()
    }

    fn is_waiting(&self, dot: Dot) -> bool {
        self.state.lock().kept.get(&dot).is_some_and(|kept| kept.drained.is_none())
    }

    fn note_drained(&self, drained: &[(Dot, Timestamp)]) {
        let mut state = self.state.lock();
        drained.iter().for_each(|(dot, at)| state.note_drained(*dot, *at));
    }

    // ---- readers ----

    /// Whether a snapshot may lack a provisional write to `key`.
    pub fn has(&self, key: &Key) -> bool {
        self.in_use.load(Ordering::Acquire) && self.state.lock().keys.contains_key(key)
    }

    /// The provisional writes that a snapshot at `at` lacks; `None`: none.
    pub fn overlay_at(&self, at: Timestamp) -> Option<Arc<WriteBuffer>> {
        let in_use = self.in_use.load(Ordering::Acquire);
        let overlay = in_use.then(|| self.state.lock().overlay_at(at));
        overlay.filter(|overlay| !overlay.is_empty())
    }

    /// As [`HeldHints::forgotten_in`].
    pub fn forgotten_in(&self, spans: &[Span]) -> Timestamp {
        self.state.lock().forgotten_in(spans)
    }

    // ---- upkeep ----

    /// Forgets what is in its tables, as far as readers here see that.
    async fn forget_settled(&self) -> KvResult<()> {
        // A range that has lost its leader holds up what is in its own tables, and nothing else.
        let mut seen: HashMap<TableId, Timestamp> = HashMap::new();
        let mut is_seen =
            |table, at| at <= *seen.entry(table).or_insert_with(|| self.sender.closed_in(table));
        // Whoever has chosen a snapshot without it has looked here by the next time.
        let settled: Vec<Dot> = {
            let mut state = self.state.lock();
            let mut in_tables = |kept: &Kept| {
                kept.drained.is_some_and(|at| kept.hint.tables().all(|table| is_seen(table, at)))
            };
            let all = state.kept.iter_mut().filter(|(_, kept)| in_tables(kept));
            let settled = all.filter_map(|(dot, kept)| {
                std::mem::replace(&mut kept.settled, true).then_some(*dot)
            });
            settled.collect()
        };
        if settled.is_empty() {
            return Ok(());
        }
        // First: after a restart, no snapshot here may lack what is not laid on top any more.
        let sender = self.sender.clone();
        let saved = spawn_blocking(move || sender.save_closed()).await;
        saved.map_err(|error| KvError::Internal(error.to_string()))??;
        let forgotten = {
            let mut state = self.state.lock();
            state.forget(&settled);
            state.forgotten.clone()
        };
        self.disk.forget(&settled, &forgotten).await?;
        let state = self.state.lock();
        self.in_use.store(!state.kept.is_empty(), Ordering::Release);
        Ok(())
    }

    /// Tells the others what waits here, learns what became of it, and gives them what they lack.
    async fn compare(&self) {
        let others = self.sender.liveness.reachable();
        // Side by side: one that does not answer must not hold up the others.
        let compared = others.iter().map(|(node, address)| self.compare_with(*node, address));
        futures::future::join_all(compared).await;
    }

    async fn compare_with(&self, node: NodeId, address: &str) {
        let dots = self.state.lock().doubtful(node);
        if dots.is_empty() {
            return;
        }
        let question = Message::Compare(dots.clone());
        if self.exchange(node, address, &dots, &question).await {
            self.catch_up(node, address, None).await;
        }
    }
}

async fn keep_up(log: Weak<HandOffLog>) {
    loop {
        tokio::time::sleep(COMPARE_INTERVAL).await;
        let Some(log) = log.upgrade() else { return };
        if !log.in_use.load(Ordering::Acquire) {
            continue;
        }
        log.compare().await;
        if let Err(error) = log.forget_settled().await {
            tracing::error!(%error, "failed to delete merged provisional writes from the disk");
        }
    }
}

#[async_trait]
impl HandOff for HandOffLog {
    fn due(&self) -> Vec<Arc<Hint>> {
        let own = self.sender.node();
        let silent = |node: NodeId, since: Instant| {
            let heard = self.sender.liveness.heard().get(&node).map_or(since, |heard| heard.at);
            heard.max(since).elapsed() > GRACE
        };
        let state = self.state.lock();
        let is_own = |kept: &&Kept| kept.hint.dot.node == own || kept.is_disowned;
        // Own ones may have to come after others', who would have to wait for ours in their turn.
        let last_ms = state.waiting().filter(is_own).map(|kept| kept.hint.written_ms).max();
        let due = state.waiting().filter(|kept| {
            Some(kept.hint.written_ms) <= last_ms || silent(kept.hint.dot.node, kept.since)
        });
        let mut due: Vec<Arc<Hint>> = due.map(|kept| kept.hint.clone()).collect();
        due.sort_by_key(|hint| (hint.written_ms, hint.dot));
        due
    }

    fn latest(&self) -> Vec<Dot> {
        self.state.lock().latest()
    }

    fn pending(&self) -> Vec<Arc<Hint>> {
        self.state.lock().waiting().map(|kept| kept.hint.clone()).collect()
    }

    fn repaired(&self) -> u64 {
        self.repaired.load(Ordering::Relaxed)
    }

    async fn drained(&self, drained: &[(Dot, Timestamp)]) {
        self.note_drained(drained);
        let message = Message::Drained(drained.to_vec());
        // Who does not hear it asks later.
        let others = self.sender.liveness.reachable();
        let told = others.iter().map(|(_, address)| self.ask(address, &message));
        futures::future::join_all(told).await;
    }
}

struct HandOffService(Weak<HandOffLog>);

#[async_trait]
impl Handler for HandOffService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let log = self.0.upgrade().ok_or("shutting down")?;
        let answer = match decode(&payload)? {
            Message::Keep(_) if log.is_decommissioned() => {
                return Err("this node is decommissioned".to_owned());
            }
            Message::Keep(hints) => {
                let dots: Vec<Dot> = hints.iter().map(|hint| hint.dot).collect();
                log.keep_foreign(hints).await.map_err(|error| error.to_string())?;
                Answer::Known(log.state.lock().known(&dots))
            }
            Message::Drained(drained) => {
                log.note_drained(&drained);
                Answer::Done
            }
            Message::Compare(dots) => Answer::Known(log.state.lock().known(&dots)),
        };
        Ok(encode(&answer))
    }
}
