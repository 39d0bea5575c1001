//! Closed timestamps go round, so that reads need no leader (protocol.md, rule 18; `follower_reads.rs`).
//!
//! ```text
//! every interval   draw T ─▶ close what is led here ─▶ one message to each node, which also names what rests
//! on demand        a replica is below a session's token ─▶ its leader closes now
//! ```
//!
//! What is closed is written down: a node that is started again knows it.

use crate::placement::leaders::Vitals;
use crate::placement::quiescence::{Roll, RollAnswer};
use crate::placement::succession;
use crate::routing::heard::SILENCE;
use crate::routing::range_service::{decode, encode};
use crate::txn::coordinator::{Shared, TxnCoordinator};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::{KvResult, NodeId, RangeId, Timestamp};
use parking_lot::Mutex;
use replication::{Leadership, Replica, ReplicaPlace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use transactions::{Closing, Group, RangeError, RangeRequest, RangeResponse};

/// The name under which nodes tell each other what is closed.
pub(crate) const CLOSING_SERVICE: &str = "closing";
/// How often, unless told otherwise.
pub const CLOSE_INTERVAL: Duration = Duration::from_millis(250);
/// How often it is written down up to where the replicas here answer.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// A leader that is asked to close waits so long for what is undecided below.
pub(crate) const CLOSE_WAIT_MAX: Duration = Duration::from_millis(100);
/// Intents that hold a timestamp back for longer are looked after.
const HELD_BACK_MAX: Duration = Duration::from_secs(1);
/// Between two looks at whether a replica has got so far.
pub(crate) const PAUSE: Duration = Duration::from_millis(1);

#[derive(Serialize, Deserialize)]
enum Message {
    /// And when the catalog has changed before.
    Closed(Vec<Closing>, Roll, Timestamp),
    /// Close these ranges, at `at` if nothing undecided is below.
    Close { ranges: Vec<RangeId>, at: Timestamp },
    /// `Get` or `Scan` at a replica, whoever leads.
    Read { range: RangeId, request: RangeRequest },
    /// Up to where does the replica there answer?
    AskServed { range: RangeId },
}

#[derive(Serialize, Deserialize)]
enum Answer {
    Closed(Vec<Closing>, Timestamp),
    Read(Result<RangeResponse, RangeError>),
    Served(Timestamp),
    /// What was closed, and how this node is.
    Noted(Vitals, RollAnswer),
}

impl TxnCoordinator {
    /// Lets replicas elsewhere answer reads of the ranges led here, until the coordinator is dropped.
    pub fn close_timestamps(&self, interval: Duration) {
        tokio::spawn(run(Arc::downgrade(&self.shared), interval));
        tokio::spawn(save(Arc::downgrade(&self.shared)));
        tokio::spawn(succession::watch(Arc::downgrade(&self.shared)));
    }

    /// The age of the newest snapshot that all replicas here serve together. `Duration::MAX`: one of them serves
    /// nothing by itself, or this node has not heard of the oracle since its start.
    pub fn replica_lag(&self) -> Duration {
        if self.shared.alone.load(Ordering::Acquire) {
            return Duration::ZERO;
        }
        match self.shared.sender.closed() {
            Some(at) if at > Timestamp::ZERO => self.shared.staleness(at),
            _ => Duration::MAX,
        }
    }
}

/// Writes down now and then what is closed here.
async fn save(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(SAVE_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        if shared.alone.load(Ordering::Acquire) {
            continue;
        }
        // It waits for the disk.
        let saved = tokio::task::spawn_blocking(move || shared.sender.save_closed()).await;
        if let Ok(Err(error)) = saved {
            tracing::warn!(%error, "failed to persist closed timestamps");
        }
    }
}

async fn run(shared: Weak<Shared>, interval: Duration) {
    // A node that does not answer gets no second message before the first has failed.
    let busy: Arc<Mutex<HashSet<NodeId>>> = Arc::default();
    let mut tidied = Instant::now();
    let tidying: Arc<tokio::sync::Mutex<()>> = Arc::default();
    loop {
        tokio::time::sleep(interval).await;
        let Some(shared) = shared.upgrade() else { return };
        let alone = shared.sender.store.is_alone();
        shared.alone.store(alone, Ordering::Release);
        if alone {
            continue;
        }
        shared.wake_the_forsaken();
        let others = shared.sender.others();
        // Nodes hear of each other also while there is no oracle.
        let drawn = tokio::time::timeout(interval.max(SILENCE / 2), shared.draw_noted()).await;
        let closed = match drawn {
            Ok(Ok(drawn)) => {
                shared.renew_roster(drawn);
                let closed = shared.close_led(drawn).await;
                if tidied.elapsed() >= HELD_BACK_MAX
                    && let Ok(turn) = tidying.clone().try_lock_owned()
                {
                    tidied = Instant::now();
                    let (shared, closed) = (shared.clone(), closed.clone());
                    tokio::spawn(async move {
                        shared.clear_old_intents(&closed, drawn.minus(HELD_BACK_MAX)).await;
                        drop(turn);
                    });
                }
                closed
            }
            Ok(Err(_)) | Err(_) => Vec::new(),
        };
        for (node, address) in others {
            if !busy.lock().insert(node) {
                continue;
            }
            let roll = shared.roll(node);
            let called = roll.called();
            let catalog = shared.oracle.catalog_changed();
            let message = encode(&Message::Closed(closed.clone(), roll, catalog));
            let (shared, busy) = (shared.clone(), busy.clone());
            tokio::spawn(async move {
                let sent = Instant::now();
                if let Some(Answer::Noted(vitals, answer)) = shared.tell(&address, message).await {
                    shared.sender.hear(node, address, sent.elapsed(), vitals);
                    shared.note_answer(node, called, answer);
                }
                busy.lock().remove(&node);
            });
        }
    }
}

impl Shared {
    /// A fresh timestamp by which snapshots can be dated.
    pub(crate) async fn draw_noted(&self) -> KvResult<Timestamp> {
        let asked = Instant::now();
        let drawn = self.oracle.draw().await?;
        self.draws.lock().note(asked, drawn);
        Ok(drawn)
    }

    /// Until the oracle has come to `at`. That may be when something was committed, which can be one ahead of all that was
    /// drawn; whoever comes after a read at a leader commits above it, so that would be two, and a strong reader could
    /// draw less.
    ///
    /// # Errors
    /// The oracle does not answer.
    pub(crate) async fn await_oracle(&self, at: Timestamp) -> KvResult<()> {
        let last = self.draws.lock().last(Instant::now());
        if last.is_none_or(|(drawn, _)| drawn < at) {
            while self.draw_noted().await? < at {}
        }
        Ok(())
    }

    /// What rests is closed by the roll. Side by side, since a new leader has to draw first: the roll must not wait
    /// for many of them.
    async fn close_led(&self, drawn: Timestamp) -> Vec<Closing> {
        let awake = self.sender.led_here().into_iter().filter(|replica| !replica.is_at_rest());
        let closed = futures::future::join_all(awake.map(|replica| self.close(replica, drawn)));
        closed.await.into_iter().flatten().collect()
    }

    async fn close(&self, replica: Arc<Replica>, drawn: Timestamp) -> Option<Closing> {
        let group: Arc<dyn Group> = replica.clone();
        // A leader that is new may have to wait for the oracle first; the others must not wait for it.
        let closed = self.sender.evaluator().close(&group, drawn);
        let Ok(closed) = tokio::time::timeout(SILENCE / 2, closed).await else { return None };
        // What is closed counts where the entries before it are applied.
        replica.hurry_followers();
        closed.unwrap_or_else(|error| {
            tracing::debug!(range = %group.range(), %error, "not closed");
            None
        })
    }

    /// Transactions whose node died leave intents that nobody may ever meet.
    async fn clear_old_intents(&self, closed: &[Closing], before: Timestamp) {
        for closing in closed.iter().filter(|closing| closing.at < before) {
            let Some(replica) = self.sender.store.group(closing.range) else { continue };
            let request = RangeRequest::FindIntents { before };
            if let Err(RangeError::Intents(foreign)) =
                self.sender.send(&replica.descriptor(), request).await
                && let Err(error) = self.clear_intents(foreign, 0).await
            {
                tracing::debug!(range = %closing.range, %error, "old intents stay");
            }
        }
    }

    async fn tell(&self, address: &str, message: Bytes) -> Option<Answer> {
        let timeout = self.sender.tuning.call_timeout;
        let answer = self.sender.transport.call(address, CLOSING_SERVICE, message, timeout).await;
        decode(&answer.ok()?).ok()
    }

    /// Has the leaders of `replicas` close `at`, and notes what they have.
    pub(crate) async fn ask_to_close(&self, replicas: Vec<Arc<Replica>>, at: Timestamp) {
        let mut by_leader: BTreeMap<NodeId, (ReplicaPlace, Vec<RangeId>)> = BTreeMap::new();
        for replica in replicas {
            let Some(leader) = replica.leader() else { continue };
            let asked = by_leader.entry(leader.node).or_insert_with(|| (leader, Vec::new()));
            asked.1.push(replica.range());
        }
        // One at rest does not answer at any timestamp until it is asked to.
        let own = by_leader.remove(&self.sender.node());
        let own = async {
            if let Some((_, ranges)) = own {
                self.close_upto(&ranges, at).await;
            }
        };
        let asked = by_leader.into_values().map(|(leader, mut ranges)| async move {
            // One call at a time to each node: most of those who wait find their answer in the one before.
            let turn = self.asking.lock().entry(leader.node).or_default().clone();
            let _turn = turn.lock().await;
            ranges.retain(|range| self.sender.evaluator().promised(*range) < at);
            if ranges.is_empty() {
                return;
            }
            let address = self.sender.where_now(leader).address;
            let message = encode(&Message::Close { ranges, at });
            if let Some(Answer::Closed(closed, catalog)) = self.tell(&address, message).await {
                self.note(closed, catalog);
            }
        });
        futures::future::join(own, futures::future::join_all(asked)).await;
    }

    /// The catalog's change first: who reads at a closed timestamp must know of it.
    fn note(&self, closed: Vec<Closing>, catalog: Timestamp) {
        self.oracle.hear_of_catalog(catalog);
        for closing in closed {
            if self.sender.store.group(closing.range).is_some() {
                self.sender.evaluator().note_closing(closing);
            }
        }
    }

    /// Answers a read at a closed timestamp from that replica, if it can.
    pub(crate) async fn read_at(
        &self,
        place: ReplicaPlace,
        range: RangeId,
        request: &RangeRequest,
    ) -> Option<(RangeResponse, NodeId)> {
        let message = encode(&Message::Read { range, request: request.clone() });
        let span = telemetry::trace::span("follower read").with("shanghai.range", range.0);
        match span.around(self.tell(&place.address, message)).await {
            Some(Answer::Read(Ok(response))) => Some((response, place.node)),
            Some(
                Answer::Read(Err(_)) | Answer::Served(_) | Answer::Closed(..) | Answer::Noted(..),
            )
            | None => None,
        }
    }

    /// Up to where that replica answers; `None`: it does not say, or answers nothing by itself.
    pub(crate) async fn served_at(&self, place: ReplicaPlace, range: RangeId) -> Option<Timestamp> {
        let message = encode(&Message::AskServed { range });
        match self.tell(&place.address, message).await {
            Some(Answer::Served(served)) => Some(served).filter(|at| *at != Timestamp::ZERO),
            _ => None,
        }
    }
}

/// What nodes ask each other about closed timestamps.
pub(crate) struct ClosingService(pub Weak<Shared>);

#[async_trait]
impl Handler for ClosingService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let shared = self.0.upgrade().ok_or("shutting down")?;
        let answer = match decode(&payload)? {
            Message::Closed(closed, roll, catalog) => {
                shared.note(closed, catalog);
                let answer = shared.answer_roll(roll);
                Answer::Noted(*shared.sender.vitals.lock(), answer)
            }
            Message::Close { ranges, at } => {
                let closed = shared.close_upto(&ranges, at).await;
                Answer::Closed(closed, shared.oracle.catalog_changed())
            }
            Message::AskServed { range } => {
                let replica = shared.sender.store.group(range);
                let serves = |replica| shared.serves(&replica, Timestamp::ZERO);
                Answer::Served(replica.map(serves).unwrap_or_default())
            }
            Message::Read { range, request } => {
                let group = shared.sender.store.group(range);
                Answer::Read(match group {
                    Some(replica) => {
                        let group: Arc<dyn Group> = replica;
                        shared.sender.evaluator().read_closed(&group, &request)
                    }
                    None => Err(RangeError::NotLeader { range, leader: None }),
                })
            }
        };
        Ok(encode(&answer))
    }
}

impl Shared {
    async fn close_upto(&self, ranges: &[RangeId], at: Timestamp) -> Vec<Closing> {
        let started = Instant::now();
        let led = ranges.iter().filter_map(|range| self.sender.store.group(*range));
        let mut left: Vec<Arc<Replica>> = led.collect();
        let at_rest = left.iter().filter(|replica| replica.is_at_rest());
        // Who cannot confirm closes nothing.
        futures::future::join_all(at_rest.map(|replica| replica.confirm_leadership())).await;
        let mut closed = Vec::with_capacity(left.len());
        loop {
            let Ok(drawn) = self.oracle.draw().await else { return closed };
            let mut held_back = Vec::new();
            for replica in left {
                match self.close(replica.clone(), drawn).await {
                    Some(closing) if closing.at < at => {
                        self.sender.evaluator().hurry(replica.range());
                        held_back.push(replica);
                    }
                    // It leads, and is about to know that nobody else can.
                    None if replica.leadership() != Leadership::Follower => held_back.push(replica),
                    closing => closed.extend(closing),
                }
            }
            left = held_back;
            if left.is_empty() || started.elapsed() >= CLOSE_WAIT_MAX {
                return closed;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
