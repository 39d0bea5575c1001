//! The hand-off log: provisional writes on their way into their tables (protocol.md, rule 19).
//!
//! ```text
//! append   changes ─▶ the next dot ─▶ disk, synced ─▶ other nodes' disks ─▶ acknowledged
//! overlay  what eventual readers of this node see on top of their snapshot
//! drained  (sql) a transaction brought it into its tables at C
//!            └▶ told to the others; forgotten once every replica here serves C
//! ```
//!
//! It knows no tables and resolves no conflicts. A node merges its own hints, and those of a node that has
//! been silent for ten seconds. The merging transaction checks the progress counter, so no hint is merged twice.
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
//! - What was on the disk at the start may have been drained: others than its writer are asked after ten seconds.
//! - A question has the first page of each origin's hints. The next page follows once these are answered and copied, so a broken
//!   link costs one page.

use crate::handoff::held_hints::{COMPARED_DOTS_MAX, Known};
use crate::handoff::store::{HintStore, Served};
use crate::routing::range_service::{decode, encode};
use crate::routing::sender::RangeSender;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::blocking::spawn_blocking;
use core_domain::token::Dot;
use core_domain::{
    DotSet, Feature, HandOff, Hint, HintChange, HintPage, Key, KvError, KvResult, LeftHint, NodeId,
    NodeState, Overlay, Span, Timestamp,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use transactions::HintDisk;

const HANDOFF_SERVICE: &str = "handoff";
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between rounds of comparing, and between rounds of forgetting.
const UPKEEP_INTERVAL: Duration = Duration::from_millis(500);
/// A round of comparing begins no page after this time, so that one node's backlog does not delay the repairs of another.
const COMPARE_ROUND_MAX: Duration = Duration::from_secs(2);
/// Bytes of one transaction's provisional writes.
pub(crate) const HINT_BYTES_MAX: u64 = 2 << 20;
/// Bytes of a node's hints while the cluster may have nodes of the previous release, which keep all hints in memory.
const IN_MEMORY_BYTES_MAX: u64 = 256 << 20;
/// A commit does not wait for a node that lacks more hints than this, or more pages of them. Read repair brings those.
const AWAITED_HINTS_MAX: u64 = 4096;
const AWAITED_PAGES_MAX: usize = 64;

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

/// What is copied to another node.
#[derive(Clone, Copy)]
enum Goal<'a> {
    /// All that was written until this time. A copy counts only with all that comes before it: no node could drain it otherwise.
    Until(u64),
    /// Those of these that the node has turned out to lack.
    Repair(&'a DotSet),
}

/// Empty until the node takes provisional writes.
pub(crate) type HandOffSlot = Arc<OnceLock<Arc<HandOffLog>>>;

pub(crate) struct HandOffLog {
    sender: Arc<RangeSender>,
    store: Arc<HintStore>,
    /// Writers wait here for their turn, and not each on a thread of its own.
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
        let disk = HintDisk(sender.store.engine().clone());
        let store = Arc::new(HintStore::open(disk, (sender.node(), incarnation))?);
        let log = Arc::new(Self {
            sender,
            store,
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
    /// or of all that can be reached and are not far behind. `after`: the hints that their writer saw.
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
        self.refuse_beyond_memory(&changes)?;
        let (dot, written_ms) = {
            let _turn = self.appending.lock().await;
            let now_ms = core_domain::time::cluster_micros().cast_unsigned() / 1000;
            self.on_disk(move |store| store.append(changes, after, now_ms)).await?
        };
        let (told, mut answers) = tokio::sync::mpsc::unbounded_channel();
        for (node, address) in self.holders() {
            if self.store.state.lock().missing(node).len() > AWAITED_HINTS_MAX {
                continue;
            }
            let (log, told) = (self.clone(), told.clone());
            tokio::spawn(async move {
                if log.catch_up(node, &address, Goal::Until(written_ms)).await {
                    let _ = told.send(()); // Enough may have answered.
                }
            });
        }
        drop(told);
        let mut nodes = 1;
        while nodes <= copies && answers.recv().await.is_some() {
            nodes += 1;
        }
        Ok(LeftHint { dot, nodes })
    }

    /// The other nodes that can keep copies now. An edge node makes none: its commits must not wait for its link.
    fn holders(&self) -> Vec<(NodeId, String)> {
        match self.sender.edge() {
            Some(_) => Vec::new(),
            None => self.sender.liveness.reachable(),
        }
    }

    /// Until the upgrade is finished, a node of the previous release may get these hints as copies, or open this directory.
    fn refuse_beyond_memory(&self, changes: &[HintChange]) -> KvResult<()> {
        if self.sender.transport.cluster_version().allows(Feature::LargeBacklogs) {
            return Ok(());
        }
        let held = self.store.state.lock().summary().bytes;
        if held + HintChange::bytes(changes) <= IN_MEMORY_BYTES_MAX {
            return Ok(());
        }
        let what = format!("{} MB of provisional writes", IN_MEMORY_BYTES_MAX >> 20);
        Err(KvError::HandOffFull { what, table: None })
    }

    /// A disk that stalls must not stall the tasks that share a worker with the caller.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&HintStore) -> KvResult<T> + Send + 'static,
    ) -> KvResult<T> {
        let store = self.store.clone();
        let done = spawn_blocking(move || work(&store)).await;
        done.map_err(|error| KvError::Internal(error.to_string()))?
    }

    /// Sends `node` pages of hints, the oldest first. Returns whether it has reached the goal.
    async fn catch_up(&self, node: NodeId, address: &str, goal: Goal<'_>) -> bool {
        let turn = self.copying.lock().entry(node).or_default().clone();
        // A node that hangs must not make all wait one after the other.
        let turn = tokio::time::timeout(self.sender.tuning.call_timeout, turn.lock()).await;
        if turn.is_err() {
            return false;
        }
        for _ in 0..AWAITED_PAGES_MAX {
            let missing = self.store.state.lock().missing(node);
            let (missing, until_ms) = match goal {
                Goal::Until(until_ms) => (missing, until_ms),
                Goal::Repair(dots) => (missing.within(dots), u64::MAX),
            };
            if missing.is_empty() {
                return true;
            }
            let page = match self.on_disk(move |store| store.read(&missing, |_| true)).await {
                Ok(page) => page,
                Err(error) => {
                    tracing::warn!(%error, "failed to read provisional writes for another node");
                    return false;
                }
            };
            if page.hints.first().is_none_or(|hint| hint.written_ms > until_ms) {
                return true;
            }
            let dots: Vec<Dot> = page.hints.iter().map(|hint| hint.dot).collect();
            let hints = page.hints.into_iter().map(Arc::unwrap_or_clone).collect();
            if !self.exchange(node, address, &dots, &Message::Keep(hints)).await {
                return false;
            }
            if matches!(goal, Goal::Repair(_)) {
                self.repaired.fetch_add(dots.len() as u64, Ordering::Relaxed);
            }
        }
        false
    }

    /// Learns what `node` answers of `dots`; false: nothing.
    async fn exchange(&self, node: NodeId, address: &str, dots: &[Dot], message: &Message) -> bool {
        let Some(Answer::Known(known)) = self.ask(address, message).await else { return false };
        self.store.state.lock().learn(node, dots, &known);
        true
    }

    async fn ask(&self, address: &str, message: &Message) -> Option<Answer> {
        let (payload, timeout) = (encode(message), self.sender.tuning.call_timeout);
        let answer = self.sender.transport.call(address, HANDOFF_SERVICE, payload, timeout).await;
        decode(&answer.ok()?).ok()
    }

    async fn keep_foreign(&self, mut hints: Vec<Hint>) -> KvResult<()> {
        {
            let state = self.store.state.lock();
            hints.retain(|hint| !state.has_had(hint.dot));
        }
        if hints.is_empty() {
            return Ok(());
        }
        self.sender.evaluator().refuse_more()?;
        let _turn = self.appending.lock().await;
        self.on_disk(move |store| store.keep(hints)).await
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
        self.store.state.lock().is_waiting(dot)
    }

    fn note_drained(&self, drained: &[(Dot, Timestamp)]) {
        let mut state = self.store.state.lock();
        drained.iter().for_each(|(dot, at)| state.note_drained(*dot, *at));
    }

    // ---- readers ----

    /// Whether a snapshot may lack a provisional write to `key`.
    pub fn has(&self, key: &Key) -> bool {
        self.store.has(key)
    }

    /// The provisional writes that a snapshot at `at` lacks; `None`: none.
    pub fn overlay_at(&self, at: Timestamp) -> Option<Arc<dyn Overlay>> {
        let overlay = self.store.overlay_at(at)?;
        Some(Arc::new(overlay))
    }

    /// Their dots.
    pub fn lacked_at(&self, at: Timestamp) -> DotSet {
        self.store.state.lock().lacked_at(at)
    }

    /// Snapshots of `spans` from here on have all that was forgotten.
    pub fn forgotten_in(&self, spans: &[Span]) -> Timestamp {
        self.store.state.lock().forgotten_in(spans)
    }

    // ---- upkeep ----

    fn report_losses(&self) {
        let count = std::mem::take(&mut self.store.state.lock().unreported_losses);
        if count > 0 {
            let what = format!(
                "lost provisional transactions with a damaged file, which are merged only if another node has a copy: {count}"
            );
            self.sender.store.report_repair(None, what);
        }
    }

    /// Forgets the hints that the last round found `served`, and returns those for the next. A statement that has chosen a
    /// snapshot without them has taken its overlay in between.
    async fn forget(&self, served: Served) -> KvResult<Served> {
        if !served.dots.is_empty() {
            let sender = self.sender.clone();
            self.on_disk(move |store| {
                // First: after a restart, no snapshot here may lack what is not laid on top any more.
                sender.save_closed()?;
                store.settle(&served)
            })
            .await?;
        }
        while self.on_disk(HintStore::delete_page).await? {}
        self.on_disk(HintStore::compact_if_due).await?;
        let mut served = Served::default();
        loop {
            let sender = self.sender.clone();
            let (found, has_more) = self
                .on_disk(move |store| {
                    let has_more =
                        store.find_served(&mut served, |table| sender.closed_in(table))?;
                    Ok((served, has_more))
                })
                .await?;
            if !has_more {
                return Ok(found);
            }
            served = found;
        }
    }

    /// Tells the others what waits here, learns what became of it, and gives them what they lack.
    async fn compare(&self) {
        self.store.state.lock().begin_round();
        let others = self.holders();
        // Side by side: one that does not answer must not hold up the others.
        let compared = others.iter().map(|(node, address)| self.compare_with(*node, address));
        futures::future::join_all(compared).await;
    }

    async fn compare_with(&self, node: NodeId, address: &str) {
        let (began, mut asked) = (Instant::now(), Vec::new());
        while began.elapsed() < COMPARE_ROUND_MAX {
            let dots = self.store.state.lock().doubtful(node);
            if dots.is_empty() || dots == asked {
                return;
            }
            let page: DotSet = dots.iter().copied().collect();
            let question = Message::Compare(dots.clone());
            if !self.exchange(node, address, &dots, &question).await
                || !self.catch_up(node, address, Goal::Repair(&page)).await
                || dots.len() < COMPARED_DOTS_MAX
            {
                return;
            }
            asked = dots;
        }
    }
}

/// Side by side, because either may take long with a large backlog.
async fn keep_up(weak: Weak<HandOffLog>) {
    let comparing = async {
        while let Some(log) = next_round(&weak).await {
            log.compare().await;
        }
    };
    let forgetting = async {
        let mut served = Served::default();
        while let Some(log) = next_round(&weak).await {
            served = log.forget(served).await.unwrap_or_else(|error| {
                tracing::error!(%error, "failed to delete merged provisional writes from the disk");
                Served::default()
            });
        }
    };
    futures::future::join(comparing, forgetting).await;
}

/// Pauses, and then waits until the log has hints. `None` once it is dropped.
async fn next_round(weak: &Weak<HandOffLog>) -> Option<Arc<HandOffLog>> {
    loop {
        tokio::time::sleep(UPKEEP_INTERVAL).await;
        let log = weak.upgrade()?;
        log.report_losses();
        if log.store.is_in_use() {
            return Some(log);
        }
    }
}

#[async_trait]
impl HandOff for HandOffLog {
    async fn due(&self, skipped: &DotSet) -> KvResult<HintPage> {
        let heard = |node: NodeId| self.sender.liveness.heard().get(&node).map(|heard| heard.at);
        let due = self.store.state.lock().due(self.sender.node(), heard);
        let wanted = due.candidates.without(skipped);
        if wanted.is_empty() {
            return Ok(HintPage::default());
        }
        self.on_disk(move |store| store.read(&wanted, |hint| due.admits(hint))).await
    }

    fn waiting(&self) -> DotSet {
        self.store.state.lock().waiting()
    }

    fn pending(&self, skipped: &DotSet) -> KvResult<HintPage> {
        self.store.read(&self.waiting().without(skipped), |_| true)
    }

    fn is_merged_at(&self, dot: Dot, at: Timestamp) -> bool {
        !self.lacked_at(at).contains(dot)
    }

    fn latest(&self) -> Vec<Dot> {
        self.store.state.lock().unsettled().last_of_each()
    }

    fn drained_since(&self, dot: Dot) -> Option<Timestamp> {
        self.store.state.lock().drained_since(dot)
    }

    fn repaired(&self) -> u64 {
        self.repaired.load(Ordering::Relaxed)
    }

    async fn drained(&self, drained: &[(Dot, Timestamp)]) {
        self.note_drained(drained);
        let message = Message::Drained(drained.to_vec());
        // Who does not hear it asks later.
        let others = self.holders();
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
                Answer::Known(log.store.state.lock().known(&dots))
            }
            Message::Drained(drained) => {
                log.note_drained(&drained);
                Answer::Done
            }
            Message::Compare(dots) => Answer::Known(log.store.state.lock().known(&dots)),
        };
        Ok(encode(&answer))
    }
}
