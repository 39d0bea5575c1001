//! Closed timestamps go round, so that reads need no leader (protocol.md, rule 18; `follower_reads.rs`).
//!
//! ```text
//! every interval   draw T ─▶ close what is led here ─▶ one message to each node, which also names what rests
//! on demand        a replica is below a session's token ─▶ its leader closes now
//! ```
//!
//! What is closed is written down: a node that is started again knows it.

use crate::intents::resolver::IntentResolver;
use crate::routing::range_service::{decode, encode};
use crate::routing::sender::RangeSender;
use crate::timestamp::oracle_client::OracleClient;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::blocking::spawn_blocking;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{NodeId, RangeId, RoundTrips, Timestamp};
use parking_lot::Mutex;
use placement::{Quiescence, Roll, RollAnswer, SILENCE, Vitals};
use replication::{Leadership, Replica, ReplicaPlace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use transactions::{Closing, Group, RangeError, RangeRequest, RangeResponse};

/// The name under which nodes tell each other what is closed.
const CLOSING_SERVICE: &str = "closing";
/// How often, unless told otherwise.
pub const CLOSE_INTERVAL: Duration = Duration::from_millis(250);
/// How often it is written down up to where the replicas here answer.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// A leader that is asked to close waits so long for what is undecided below.
pub(crate) const CLOSE_WAIT_MAX: Duration = Duration::from_millis(100);
/// A replica that lags more than this is not asked while there is a leader.
const LEFT_BEHIND: Duration = Duration::from_secs(5);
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
    /// Close these ranges at `at` or below, without waiting. The oracle has allocated it in `epoch`. Needs cluster version 8.
    Confirm { from: NodeId, ranges: Vec<RangeId>, at: Timestamp, epoch: Timestamp },
}

#[derive(Serialize, Deserialize)]
enum Answer {
    Closed(Vec<Closing>, Timestamp),
    Read(Result<RangeResponse, RangeError>),
    Served(Timestamp),
    /// What was closed, and how this node is.
    Noted(Vitals, RollAnswer),
}

/// Closes timestamps for the ranges that are led here, and knows up to where the replicas here serve reads.
pub(crate) struct ClosedTimestamps {
    sender: Arc<RangeSender>,
    oracle: Arc<OracleClient>,
    resolver: Arc<IntentResolver>,
    quiescence: Quiescence,
    /// No range has a replica elsewhere: each is led here, and nothing is closed.
    alone: AtomicBool,
    /// One request to close at a time goes to each node.
    asking: Mutex<HashMap<NodeId, Arc<tokio::sync::Mutex<()>>>>,
}

impl ClosedTimestamps {
    /// Answers other nodes from now on.
    pub fn start(
        sender: Arc<RangeSender>,
        oracle: Arc<OracleClient>,
        resolver: Arc<IntentResolver>,
        quiescence: Quiescence,
    ) -> Arc<Self> {
        let (alone, asking) = (AtomicBool::new(sender.store.is_alone()), Mutex::default());
        let closed = Arc::new(Self { sender, oracle, resolver, quiescence, alone, asking });
        let service = Arc::new(ClosingService(Arc::downgrade(&closed)));
        closed.sender.transport.register(CLOSING_SERVICE, service);
        closed
    }

    /// Sends updates to the other nodes from now on.
    pub fn publish(self: &Arc<Self>, interval: Duration) {
        tokio::spawn(run(Arc::downgrade(self), interval));
        tokio::spawn(save(Arc::downgrade(self)));
    }

    /// Whether no range had a replica on another node at the last update.
    pub fn is_alone(&self) -> bool {
        self.alone.load(Ordering::Acquire)
    }

    /// The age of the newest snapshot that all replicas here serve together. `Duration::MAX`: one of them serves
    /// nothing by itself, or this node has not heard of the oracle since its start.
    pub fn replica_lag(&self) -> Duration {
        if self.is_alone() {
            return Duration::ZERO;
        }
        match self.sender.closed() {
            Some(at) if at > Timestamp::ZERO => self.oracle.staleness(at),
            _ => Duration::MAX,
        }
    }

    /// The oldest timestamp at which a replica here serves follower reads, if any does.
    pub fn oldest_served(&self) -> Option<Timestamp> {
        if self.is_alone() {
            return None;
        }
        let groups = self.sender.store.groups();
        let served = groups.iter().map(|replica| self.serves(replica, Timestamp::ZERO));
        served.filter(|at| *at != Timestamp::ZERO).min()
    }

    /// Up to where a replica here answers, or `after` if that is more and it leads.
    pub(crate) fn serves(&self, replica: &Arc<Replica>, after: Timestamp) -> Timestamp {
        let closed = self.sender.evaluator().closed(&**replica);
        if self.is_outdated(replica, closed, self.oracle.staleness(closed)) {
            return Timestamp::ZERO;
        }
        match replica.leadership() {
            // Where nothing was ever closed, statements are strong.
            Leadership::Serving { .. } if closed > Timestamp::ZERO => closed.max(after),
            _ => closed,
        }
    }

    /// Whether there is a leader to ask instead of a replica that may have hours to catch up on: `at` was
    /// closed before this node was started, or its leader has gone on without it.
    pub(crate) fn is_outdated(
        &self,
        replica: &Replica,
        at: Timestamp,
        staleness: Duration,
    ) -> bool {
        let evaluator = self.sender.evaluator();
        let has_more = || {
            let promised = evaluator.promised(replica.range()).physical_ms();
            promised.saturating_sub(at.physical_ms()) > LEFT_BEHIND.as_millis() as u64
        };
        // A closed timestamp also jumps when a long commit ends. That alone is no lag.
        let is_left_behind = staleness > LEFT_BEHIND && has_more() && !evaluator.keeps_up(replica);
        if at > evaluator.closed_before_start() && !is_left_behind {
            return false;
        }
        let has_oracle = self.oracle.draws.lock().within(SILENCE, Instant::now()).is_some();
        // One that was removed does not know who leads.
        let leader = self.sender.led_by(replica.range());
        has_oracle && leader.map_or(is_left_behind, |node| self.hears(node))
    }

    pub(crate) fn hears(&self, node: NodeId) -> bool {
        let heard = self.sender.liveness.heard();
        node == self.sender.node() || heard.get(&node).is_some_and(|heard| !heard.is_silent())
    }
}

/// Writes down now and then what is closed here.
async fn save(timestamps: Weak<ClosedTimestamps>) {
    loop {
        tokio::time::sleep(SAVE_INTERVAL).await;
        let Some(timestamps) = timestamps.upgrade() else { return };
        if timestamps.is_alone() {
            continue;
        }
        // It waits for the disk.
        let saved = spawn_blocking(move || timestamps.sender.save_closed()).await;
        if let Ok(Err(error)) = saved {
            tracing::warn!(%error, "failed to persist closed timestamps");
        }
    }
}

async fn run(timestamps: Weak<ClosedTimestamps>, interval: Duration) {
    // A node that does not answer gets no second message before the first has failed.
    let busy: Arc<Mutex<HashSet<NodeId>>> = Arc::default();
    let mut tidied = Instant::now();
    let tidying: Arc<tokio::sync::Mutex<()>> = Arc::default();
    loop {
        tokio::time::sleep(interval).await;
        let Some(timestamps) = timestamps.upgrade() else { return };
        let alone = timestamps.sender.store.is_alone();
        timestamps.alone.store(alone, Ordering::Release);
        if alone {
            continue;
        }
        timestamps.quiescence.wake_the_forsaken();
        let others = timestamps.sender.liveness.others();
        // Nodes hear of each other also while there is no oracle.
        let drawn =
            tokio::time::timeout(interval.max(SILENCE / 2), timestamps.oracle.draw_noted()).await;
        let closed = match drawn {
            Ok(Ok(drawn)) => {
                timestamps.quiescence.renew_roster(drawn);
                let closed = timestamps.close_led(drawn).await;
                if tidied.elapsed() >= HELD_BACK_MAX
                    && let Ok(turn) = tidying.clone().try_lock_owned()
                {
                    tidied = Instant::now();
                    let (timestamps, closed) = (timestamps.clone(), closed.clone());
                    tokio::spawn(async move {
                        timestamps.clear_old_intents(&closed, drawn.minus(HELD_BACK_MAX)).await;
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
            let roll = timestamps.quiescence.roll(node);
            let called = roll.called();
            let catalog = timestamps.oracle.catalog_changed();
            let message = encode(&Message::Closed(closed.clone(), roll, catalog));
            let (timestamps, busy) = (timestamps.clone(), busy.clone());
            tokio::spawn(async move {
                let sent = Instant::now();
                if let Some(Answer::Noted(vitals, answer)) =
                    timestamps.tell(&address, message).await
                {
                    timestamps.sender.liveness.hear(node, address, sent.elapsed(), vitals);
                    timestamps.quiescence.note_answer(node, called, answer);
                }
                busy.lock().remove(&node);
            });
        }
    }
}

impl ClosedTimestamps {
    /// What rests is closed by the roll. Side by side, since a new leader has to draw first: the roll must not wait
    /// for many of them.
    async fn close_led(&self, drawn: Timestamp) -> Vec<Closing> {
        let awake =
            self.sender.store.led_here().into_iter().filter(|replica| !replica.is_at_rest());
        let closed = futures::future::join_all(awake.map(|replica| self.close(replica, drawn)));
        closed.await.into_iter().flatten().collect()
    }

    async fn close(&self, replica: Arc<Replica>, drawn: Timestamp) -> Option<Closing> {
        let group: Arc<dyn Group> = replica.clone();
        // A leader that is new may have to wait for the oracle first; the others must not wait for it.
        let closed = self.sender.evaluator().close(&group, drawn);
        let Ok(closed) = tokio::time::timeout(SILENCE / 2, closed).await else { return None };
        if let Ok(Some(closing)) = &closed {
            assert!(closing.at <= drawn, "rule 18: {closing:?} is above the oracle's {drawn}");
        }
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
                && let Err(error) = self.resolver.clear_intents(foreign, 0).await
            {
                tracing::debug!(range = %closing.range, %error, "old intents stay");
            }
        }
    }

    async fn tell(&self, address: &str, message: Bytes) -> Option<Answer> {
        let timeout = self.sender.tuning.call_timeout;
        let trips = RoundTrips::current();
        let answer = self.sender.transport.call(address, CLOSING_SERVICE, message, timeout).await;
        trips.add(1);
        decode(&answer.ok()?).ok()
    }

    /// Asks the leaders of `replicas` once to close `at`, a timestamp of the oracle, and notes what they have.
    pub(crate) async fn confirm(&self, replicas: Vec<Arc<Replica>>, at: Timestamp) {
        let (from, epoch) = (self.sender.node(), self.oracle.catalog_changed());
        let leaders = by_leader(replicas).into_values();
        let heard = leaders.filter(|(leader, _)| leader.node != from && self.hears(leader.node));
        let asked = heard.map(|(leader, ranges)| async move {
            let address = self.sender.liveness.where_now(leader).address;
            let message = encode(&Message::Confirm { from, ranges, at, epoch });
            if let Some(Answer::Closed(closed, catalog)) = self.tell(&address, message).await {
                self.note(closed, catalog);
            }
        });
        futures::future::join_all(asked).await;
    }

    /// Has the leaders of `replicas` close `at`, and notes what they have.
    pub(crate) async fn ask_to_close(&self, replicas: Vec<Arc<Replica>>, at: Timestamp) {
        let mut by_leader = by_leader(replicas);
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
            let address = self.sender.liveness.where_now(leader).address;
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

fn by_leader(replicas: Vec<Arc<Replica>>) -> BTreeMap<NodeId, (ReplicaPlace, Vec<RangeId>)> {
    let mut by_leader = BTreeMap::new();
    for replica in replicas {
        let Some(leader) = replica.leader() else { continue };
        let (_, ranges) = by_leader.entry(leader.node).or_insert_with(|| (leader, Vec::new()));
        ranges.push(replica.range());
    }
    by_leader
}

/// What nodes ask each other about closed timestamps.
struct ClosingService(Weak<ClosedTimestamps>);

#[async_trait]
impl Handler for ClosingService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let timestamps = self.0.upgrade().ok_or("shutting down")?;
        let answer = match decode(&payload)? {
            Message::Closed(closed, roll, catalog) => {
                timestamps.note(closed, catalog);
                let answer = timestamps.quiescence.answer_roll(roll);
                Answer::Noted(timestamps.sender.liveness.vitals(), answer)
            }
            Message::Close { ranges, at } => {
                let closed = timestamps.close_upto(&ranges, at).await;
                Answer::Closed(closed, timestamps.oracle.catalog_changed())
            }
            Message::Confirm { from, ranges, at, epoch } => {
                // Before `max_ts` rises: a commit above it must know of that epoch (rule 22).
                timestamps.oracle.hear_of_catalog(epoch);
                let closed = timestamps.close_for(from, &ranges, at).await;
                Answer::Closed(closed, timestamps.oracle.catalog_changed())
            }
            Message::AskServed { range } => {
                let replica = timestamps.sender.store.group(range);
                let serves = |replica| timestamps.serves(&replica, Timestamp::ZERO);
                Answer::Served(replica.map(serves).unwrap_or_default())
            }
            Message::Read { range, request } => {
                let group = timestamps.sender.store.group(range);
                Answer::Read(match group {
                    Some(replica) => {
                        let group: Arc<dyn Group> = replica;
                        timestamps.sender.evaluator().read_closed(&group, &request)
                    }
                    None => Err(RangeError::NotLeader { range, leader: None }),
                })
            }
        };
        Ok(encode(&answer))
    }
}

impl ClosedTimestamps {
    /// It counts as a request of `reader`, so that ranges which are read only at followers do not quiesce.
    async fn close_for(&self, reader: NodeId, ranges: &[RangeId], at: Timestamp) -> Vec<Closing> {
        let led = ranges.iter().filter_map(|range| self.sender.store.group(*range));
        let closings = led.map(|replica| async move {
            self.sender.evaluator().count_request(replica.range(), Some(reader), 1);
            if replica.is_at_rest() {
                replica.confirm_leadership().await.ok()?;
            }
            let closing = self.close(replica, at).await?;
            if closing.at < at {
                self.sender.evaluator().hurry(closing.range);
            }
            Some(if is_planted(PlantedBug::ConfirmationsAreAssumed) {
                Closing { at, ..closing }
            } else {
                closing
            })
        });
        futures::future::join_all(closings).await.into_iter().flatten().collect()
    }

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
