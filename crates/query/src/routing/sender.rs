//! A request finds the leader of its range: here by a function call, elsewhere by a message (range_service.rs).
//!
//! ```text
//! key ─▶ replica here? ─yes, leads─▶ evaluate, no bytes encoded
//!   └──▶ cache, else ask the nodes ─▶ leader's address ─▶ call
//!            NotLeader(hint) ─▶ there      WrongRange ─▶ learn, look up again
//!            silence ─▶ the next replica   until the range counts as unavailable (patience.rs)
//! ```
//!
//! What it does not do: decide what a failed commit means.

use crate::registry::TxnRegistry;
use crate::routing::directory::{self, DIRECTORY_SERVICE, Directory, DirectoryService};
use crate::routing::epoch_leases::EpochLeases;
use crate::routing::lock_holders::Coordinators;
use crate::routing::patience::ATTEMPT_MIN;
use crate::routing::range_cache::RangeCache;
use crate::routing::range_service::{
    RANGE_SERVICE, ROWS_SERVICE, RangeService, Reply, decode, encode,
};
use crate::routing::request_kinds::{
    count_round_trips, first_version, has_effects, has_rows, is_quick, wait_left,
};
use bytes::Bytes;
use cluster::{Transport, TransportError};
use core_domain::edge::{Edge, LinkState};
use core_domain::fail_points::FailPoint;
use core_domain::{
    Key, KvError, KvResult, NodeId, RangeId, RoundTrips, Span, TableId, Timestamp, WaitPolicy,
};
use parking_lot::Mutex;
use placement::{Heard, Liveness, LocalNode, SILENCE, SendTuning};
use replication::{Leadership, RangeDescriptor, Replica, ReplicaPlace, SYSTEM_RANGE, Store};
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use telemetry::trace;
use transactions::{
    BulkPart, Evaluator, Group, RangeError, RangeRequest, RangeResponse, TXN_EXPIRY, kv_error,
};

/// A remote wait for a lock is renewed this often, so that no call stays open for ever.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(5);

/// After so many attempts in vain, a request asks where its range is now.
const RELOCATE_EVERY: u32 = 3;

/// While a call is unanswered, how often to look whether its range has another leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Who answered, after how many wrong turns and how long these took.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Served {
    pub node: NodeId,
    pub redirects: u32,
    pub waited: Duration,
}

pub(crate) struct RangeSender {
    pub(crate) this: Weak<Self>,
    pub(crate) store: Arc<Store>,
    pub(crate) evaluator: Arc<Evaluator>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) liveness: Arc<Liveness>,
    /// Other nodes ask whether a transaction runs here.
    pub(crate) registry: Arc<TxnRegistry>,
    pub(crate) cache: RangeCache,
    pub(crate) directory: Directory,
    pub(crate) tuning: SendTuning,
    /// Calls made by way of another node.
    pub(crate) detours: AtomicUsize,
    /// Ranges that are being transferred because their replica here is unsound.
    pub(crate) evacuating: Mutex<HashSet<RangeId>>,
    pub(crate) epoch_leases: EpochLeases,
    /// When this node last sent or took a part of a large transaction.
    pub(crate) loaded_at: Mutex<Option<Instant>>,
    pub(crate) edge: OnceLock<Arc<dyn Edge>>,
}

core_domain::thread_safe!(RangeSender);

/// Where one attempt goes.
pub(crate) enum Target {
    Here(Arc<dyn Group>),
    There(ReplicaPlace),
}

/// The answer to one attempt, or why there is none.
pub(crate) type Attempt = Result<Result<RangeResponse, RangeError>, Miss>;

/// What one attempt brought, besides an answer.
pub(crate) enum Miss {
    /// Nothing was done.
    Not(String),
    /// It may have been done.
    Maybe(String),
    /// It may have been done where it was asked; another node leads by now.
    Moved(String),
}

impl RangeSender {
    /// Serves this node's ranges to others from now on.
    pub(crate) fn start(node: &LocalNode, registry: Arc<TxnRegistry>) -> Arc<Self> {
        let sender = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            evacuating: Mutex::default(),
            loaded_at: Mutex::default(),
            edge: OnceLock::new(),
            epoch_leases: EpochLeases::default(),
            store: node.store.clone(),
            evaluator: node.evaluator.clone(),
            transport: node.transport.clone(),
            liveness: node.liveness.clone(),
            registry,
            cache: RangeCache::default(),
            directory: Directory::default(),
            tuning: node.tuning.clone(),
            detours: AtomicUsize::new(0),
        });
        sender.evaluator.reclaim_locks_from(Arc::new(Coordinators(Arc::downgrade(&sender))));
        let service = Arc::new(RangeService(Arc::downgrade(&sender)));
        sender.transport.register(RANGE_SERVICE, service.clone());
        sender.transport.register(ROWS_SERVICE, service);
        let service = Arc::new(DirectoryService(Arc::downgrade(&sender)));
        sender.transport.register(DIRECTORY_SERVICE, service);
        tokio::spawn(directory::report(Arc::downgrade(&sender)));
        sender
    }

    pub(crate) fn try_draw(&self) -> Option<core_domain::Timestamp> {
        let system = self.store.group(SYSTEM_RANGE)?;
        // It takes less time than reading the clock.
        self.evaluator.try_draw(&*system).inspect(|_| drop(trace::span("timestamp oracle")))
    }

    /// The value of `key` at `at` and when it was committed, if it is led here and nothing has to be waited for.
    pub(crate) fn try_get(
        &self,
        key: &Key,
        at: Timestamp,
        by: transactions::KeyUse,
    ) -> Option<Option<(Timestamp, Option<core_domain::Value>)>> {
        let replica = self.store.group_at(key)?;
        let version = self.evaluator.try_get(&*replica, key, at, by)?;
        Some(version.map(|version| (version.commit, version.value)))
    }

    pub(crate) fn node(&self) -> NodeId {
        self.store.node()
    }

    pub(crate) fn evaluator(&self) -> &Arc<Evaluator> {
        &self.evaluator
    }

    /// This node's copy and link, if it is an edge node.
    pub(crate) fn edge(&self) -> Option<&dyn Edge> {
        self.edge.get().map(|edge| &**edge)
    }

    /// Why no range can be reached, if this is an edge node without a link.
    pub(crate) fn explain_link(&self) -> Option<String> {
        let edge = self.edge().filter(|edge| !matches!(edge.link(), LinkState::Connected(_)))?;
        let failure = edge.status().failure?;
        Some(format!("this edge node is cut off from its cluster: {failure}"))
    }

    /// Up to where all replicas here answer, so that a statement over any of them may have this snapshot. `None`:
    /// there are none. A replica that is moving here counts from when it votes.
    pub(crate) fn closed(&self) -> Option<Timestamp> {
        if let Some(edge) = self.edge() {
            return Some(edge.position());
        }
        let mut groups = self.store.groups();
        groups.retain(|replica| {
            replica.is_rebuilding()
                || replica.descriptor().readable().any(|place| place.replica == replica.id())
        });
        groups.iter().map(|replica| self.evaluator.closed(&**replica)).min()
    }

    /// Up to where the replicas of `table` here answer; without any, up to where others are likely to.
    pub(crate) fn closed_in(&self, table: TableId) -> Timestamp {
        if let Some(edge) = self.edge() {
            return edge.position();
        }
        let closed = |replica: &Arc<Replica>| self.evaluator.closed(&**replica);
        let (here, _) = self.store.groups_over(&Span::prefix(Key::table_prefix(table)));
        let newest = || self.store.groups().iter().map(closed).max();
        here.iter().map(closed).min().or_else(newest).unwrap_or(Timestamp::MAX)
    }

    /// Writes down up to where the replicas here answer, for this node's next life. Waits for the disk.
    pub(crate) fn save_closed(&self) -> KvResult<()> {
        let groups = self.store.groups();
        self.evaluator.save_closed(groups.iter().map(|replica| &**replica as &dyn Group))
    }

    /// The node that is believed to lead `range`.
    pub(crate) fn led_by(&self, range: RangeId) -> Option<NodeId> {
        let replica = self.store.group(range);
        if replica.as_ref().is_some_and(|own| own.leadership() != Leadership::Follower) {
            return Some(self.node());
        }
        let known = replica.and_then(|replica| replica.leader());
        known.or_else(|| self.cache.leader(range)).map(|place| place.node)
    }

    /// Whether another node is believed to lead `range`, or no node is.
    pub(crate) fn is_led_elsewhere(&self, range: RangeId) -> bool {
        self.store.leadership(range) == Leadership::Follower
    }

    /// Whether one node is believed to lead both `range` and the system range.
    pub(crate) fn is_led_by_oracle(&self, range: RangeId) -> bool {
        self.led_by(range).is_some_and(|leader| Some(leader) == self.led_by(SYSTEM_RANGE))
    }

    /// Sends to a range that is known by its id, the system range.
    pub(crate) async fn to_range(
        &self,
        range: RangeId,
        request: RangeRequest,
    ) -> KvResult<RangeResponse> {
        let descriptor = match self.store.filled_replica(range) {
            Some(replica) => replica.descriptor(),
            None => match self.cache.at(&Key::system("")).filter(|known| known.range == range) {
                Some(known) => known,
                None => self.locate(&Key::system("")).await?,
            },
        };
        match self.send(&descriptor, request).await {
            Ok((response, _)) => Ok(response),
            Err(error) => Err(kv_error(descriptor.range, error)),
        }
    }

    /// Sends `request` to the leader of `descriptor`'s range, wherever it is.
    ///
    /// # Errors
    /// `WrongRange` (learnt from: locate again), `Intents`, `OutcomeUnknown` if it may have been
    /// carried out, and `Kv`; `KvError::Unavailable` says that it was not.
    pub(crate) async fn send(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
    ) -> Result<(RangeResponse, Served), RangeError> {
        self.send_noting(descriptor, request, &AtomicBool::new(false)).await
    }

    /// As `send`, for what must not be done twice: `sent` is set once it may have been carried out, whatever comes
    /// of later attempts.
    pub(crate) fn send_noting(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
        sent: &AtomicBool,
    ) -> impl Future<Output = Result<(RangeResponse, Served), RangeError>> {
        let span = trace::span(request.name()).with("shanghai.range", descriptor.range.0);
        span.around(self.send_until_answered(descriptor, request, sent))
    }

    async fn send_until_answered(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
        sent: &AtomicBool,
    ) -> Result<(RangeResponse, Served), RangeError> {
        let range = descriptor.range;
        let asked = Instant::now();
        let mut started = asked;
        let (mut redirects, mut waited) = (0, Duration::ZERO);
        let mut may_be_done = false;
        let mut hint = None;
        // The leader that was asked last had lost its majority.
        let mut was_lost = false;
        let mut moved: Option<Arc<RangeDescriptor>> = None;
        loop {
            let begun = Instant::now();
            let descriptor = moved.as_deref().unwrap_or(descriptor);
            let target = self.target(descriptor, hint.take(), redirects);
            let failed = target.as_ref().map(|target| self.node_of(target));
            let miss = match target {
                Some(target) => {
                    let (node, trips) = (self.node_of(&target), RoundTrips::current());
                    let answer = match target {
                        target if FailPoint::are_armed() => {
                            let times = (asked, started);
                            Box::pin(self.attempt_with_fail_points(range, target, &request, times))
                                .await
                        }
                        Target::Here(group) => {
                            self.attempt_here(group, &request, (asked, started)).await
                        }
                        // Boxed, since the local way is copied with the room that this one takes.
                        Target::There(place) => {
                            Box::pin(self.attempt_there(range, place, &request, (asked, started)))
                                .await
                        }
                    };
                    if matches!(request, RangeRequest::BulkWrite(_)) {
                        self.note_load();
                    }
                    let is_answered = matches!(answer, Ok(Ok(_)));
                    let is_replicated = is_answered && descriptor.voters().nth(1).is_some();
                    count_round_trips(trips, &request, node != self.node(), is_replicated);
                    if !is_answered {
                        let (what, whom) = ((&request, asked), (node, begun));
                        let led =
                            self.last_sign_of_leader(descriptor, what, whom, &answer, was_lost);
                        started = started.max(led.unwrap_or(started));
                    }
                    was_lost = matches!(answer, Ok(Err(RangeError::NoQuorum { .. })));
                    match answer {
                        Ok(Ok(response)) => {
                            return Ok((response, Served { node, redirects, waited }));
                        }
                        Ok(Err(RangeError::NotLeader { leader, .. })) => {
                            self.cache.learn_leader(range, leader.as_ref());
                            hint = leader;
                            Miss::Not("none of the replicas that were asked is the leader".into())
                        }
                        Ok(Err(RangeError::NoQuorum { reason, .. })) => Miss::Not(reason),
                        Ok(Err(RangeError::OutcomeUnknown { reason, .. })) => Miss::Maybe(reason),
                        Ok(Err(RangeError::WrongRange { actual })) => {
                            self.correct(range, actual.as_ref()).await;
                            return Err(RangeError::WrongRange { actual });
                        }
                        Ok(Err(RangeError::Kv(KvError::LockTimeout { .. })))
                            if wait_left(&request, asked).is_some() =>
                        {
                            // Only this call's share of the wait is over.
                            started = Instant::now();
                            continue;
                        }
                        Ok(Err(
                            error @ (RangeError::Intents(_)
                            | RangeError::Kv(_)
                            | RangeError::EpochAdvanced
                            | RangeError::NotClosed { .. }),
                        )) => return Err(error),
                        Err(miss @ Miss::Not(_)) => {
                            self.cache.learn_leader(range, None);
                            miss
                        }
                        Err(miss) => miss,
                    }
                }
                None => Miss::Not("no replica is known".into()),
            };
            redirects += 1;
            if !matches!(miss, Miss::Not(_)) {
                sent.store(true, Ordering::Relaxed);
                may_be_done = true;
            }
            if matches!(miss, Miss::Moved(_)) {
                // The new leader gets its time, however long the old one was waited for.
                started = Instant::now();
            }
            let (Miss::Not(reason) | Miss::Maybe(reason) | Miss::Moved(reason)) = miss;
            let given_up = if self.is_unavailable(descriptor, started)
                || may_be_done && FailPoint::SenderGivesUp.is_hit()
            {
                // Where it is now is asked next time, if there is anybody to ask.
                if !self.liveness.reachable().is_empty() {
                    self.cache.forget(range);
                }
                Some(self.explain(descriptor, &reason))
            } else {
                self.interrupt(asked).map(|interrupt| interrupt.reason().to_owned())
            };
            if let Some(reason) = given_up {
                return Err(match may_be_done && has_effects(&request) {
                    true => RangeError::OutcomeUnknown { range, reason },
                    false => KvError::Unavailable { range, reason }.into(),
                });
            }
            // Its replicas may have moved to other nodes, or it may have been merged.
            if redirects % RELOCATE_EVERY == 0
                && let Some(found) = Box::pin(self.relocate(descriptor)).await
            {
                if found.range != range {
                    self.correct(range, Some(&found)).await;
                    return Err(RangeError::WrongRange { actual: Some((*found).clone()) });
                }
                moved = Some(found);
            }
            // Two nodes that each believe that the other leads are given time to learn.
            match hint.is_none() {
                true => Box::pin(self.pause(range, failed, redirects)).await,
                false if redirects > 2 => tokio::time::sleep(Duration::from_millis(2)).await,
                false => {}
            }
            waited += begun.elapsed();
        }
    }

    /// Between two attempts. It ends early if the leader that has `failed` gets a successor.
    async fn pause(&self, range: RangeId, failed: Option<NodeId>, attempts: u32) {
        let pause = tokio::time::sleep(Duration::from_millis(10 << attempts.min(3)));
        let Some(replica) = self.store.group(range) else { return pause.await };
        let Some(last) = replica.leader().map(|leader| leader.node).or(failed) else {
            return pause.await;
        };
        tokio::select! {
            biased;
            () = pause => {}
            () = replica.await_leader_other_than(last) => {}
        }
    }

    fn node_of(&self, target: &Target) -> NodeId {
        match target {
            Target::Here(_) => self.store.node(),
            Target::There(place) => place.node,
        }
    }

    /// The leader if known, else one replica after the other.
    pub(crate) fn target(
        &self,
        descriptor: &RangeDescriptor,
        hint: Option<ReplicaPlace>,
        attempt: u32,
    ) -> Option<Target> {
        let local = self.store.group(descriptor.range);
        if let Some(replica) = &local
            && replica.leadership() != Leadership::Follower
        {
            return Some(Target::Here(replica.clone()));
        }
        let own = self.store.node();
        let believed = hint
            .or_else(|| local.as_ref().and_then(|replica| replica.leader()))
            .or_else(|| self.cache.leader(descriptor.range))
            .filter(|place| place.node != own);
        // Every third attempt goes round, in case what is believed is wrong.
        if let Some(place) = &believed
            && attempt % 3 != 2
        {
            return Some(Target::There(self.liveness.where_now(place.clone())));
        }
        let others: Vec<&ReplicaPlace> =
            descriptor.voters().filter(|place| place.node != own).collect();
        if others.is_empty() {
            return local.map(|replica| Target::Here(replica as Arc<dyn Group>));
        }
        // One that hangs would use up the time. Should it lead, the others say so.
        let heard = others.iter().copied().filter(|place| !self.liveness.is_silent(place.node));
        let heard: Vec<&ReplicaPlace> = heard.collect();
        let others = if heard.is_empty() { others } else { heard };
        // With a belief, only every third attempt gets here, and would always choose the same of three.
        let turn = if believed.is_some() { attempt / 3 } else { attempt };
        let place = others[turn as usize % others.len()].clone();
        Some(Target::There(self.liveness.where_now(place)))
    }

    /// `asked` is when the request was made; `started`, since when a leader is looked for.
    pub(super) async fn attempt_there(
        &self,
        range: RangeId,
        place: ReplicaPlace,
        request: &RangeRequest,
        (asked, started): (Instant, Instant),
    ) -> Attempt {
        assert!(
            self.transport.cluster_version().active() >= first_version(request),
            "rule 14: a request to {} would be sent at {:?}",
            request.name(),
            self.transport.cluster_version()
        );
        let left = || self.time_left(started).max(ATTEMPT_MIN);
        let patience = if is_quick(request) { left() } else { Duration::MAX };
        let is_in_queue = wait_left(request, asked).is_some() && !has_effects(request);
        let (request, timeout) = self.for_the_road(request, asked);
        let mut timeout = timeout.min(patience);
        let is_lost =
            || self.liveness.is_silent(place.node) && self.detour(&place.address).is_none();
        if is_in_queue && is_lost() {
            timeout = timeout.min(left());
        }
        let service = if has_rows(&request) { ROWS_SERVICE } else { RANGE_SERVICE };
        let is_replicated = has_effects(&request);
        let payload = encode(&self.envelope(range, request));
        if is_replicated {
            // The leader sends as much to its followers before it answers.
            timeout += replication::transfer_time(payload.len());
        }
        let is_overdue = AtomicBool::new(false);
        let keeps_waiting = |address: &str| {
            is_overdue.store(true, Ordering::Relaxed);
            self.keeps_waiting(address, asked)
        };
        let reply = tokio::select! {
            biased;
            reply = self.call_service(&place.address, service, payload, timeout, &keeps_waiting) => reply?,
            miss = self.another_leader(range, place.node, &is_overdue) => return Err(miss),
            () = self.liveness.falls_silent(place.node), if is_in_queue => {
                return Err(Miss::Maybe(format!("{} has stopped answering", place.node)));
            }
        };
        match reply {
            Reply::Executed(result) => Ok(result),
            _ => Err(Miss::Maybe(format!("{} sent an unexpected response", place.node))),
        }
    }

    /// Ends once the replica here, or another node if there is none, hears of a new leader that is not on `node`. A
    /// node that hangs keeps its connections: without this, its calls would be waited for until they time out.
    async fn another_leader(&self, range: RangeId, node: NodeId, is_overdue: &AtomicBool) -> Miss {
        // A node whose disk hangs may still answer heartbeats.
        let is_doubted = || self.liveness.is_silent(node) || is_overdue.load(Ordering::Relaxed);
        let led_by = || match self.store.group(range) {
            Some(replica) => replica.leader(),
            // Hearsay: not while the node itself answers.
            None => self.cache.leader(range).filter(|_| is_doubted()),
        };
        let before = led_by().map(|place| place.node);
        let mut looked_up = Instant::now();
        loop {
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
            let is_due =
                self.liveness.is_silent(node) || is_doubted() && looked_up.elapsed() >= SILENCE;
            if is_due && self.store.group(range).is_none() {
                self.look_up_range(range).await;
                looked_up = Instant::now();
            }
            let now = led_by().map(|place| place.node);
            let Some(leader) = now.filter(|leader| *leader != node) else { continue };
            let reason = format!("{node} does not answer, and {leader} leads now");
            if now != before {
                return Miss::Moved(reason);
            }
            // It was asked on a guess, or by the word of one who had not heard of the election.
            if self.liveness.is_silent(node) && !self.liveness.is_silent(leader) {
                return Miss::Maybe(reason);
            }
        }
    }

    pub(crate) async fn call(
        &self,
        address: &str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Reply, Miss> {
        self.call_service(address, RANGE_SERVICE, payload, timeout, &|_| false).await
    }

    /// After `timeout`, `keeps_waiting` is asked with the address that was called, which may be a relay's.
    pub(super) async fn call_service(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
        keeps_waiting: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Reply, Miss> {
        if let Some(between) = self.detour(address) {
            let keeps_waiting = || keeps_waiting(&between);
            return Box::pin(self.relay(
                &between,
                address,
                service,
                payload,
                timeout,
                &keeps_waiting,
            ))
            .await;
        }
        let keeps_waiting = || keeps_waiting(address);
        let answer =
            self.transport.call_while(address, service, payload, timeout, &keeps_waiting).await;
        match answer {
            Ok(bytes) => decode(&bytes).map_err(Miss::Maybe),
            Err(error @ (TransportError::Unreachable { .. } | TransportError::Refused { .. })) => {
                Err(Miss::Not(error.to_string()))
            }
            Err(error @ TransportError::TimedOut { .. }) => Err(Miss::Maybe(error.to_string())),
        }
    }

    /// The request as another node gets it, and how long to wait for the answer.
    fn for_the_road(&self, request: &RangeRequest, asked: Instant) -> (RangeRequest, Duration) {
        let left = wait_left(request, asked).unwrap_or_default();
        let mut request = request.clone();
        let mut timeout = self.tuning.call_timeout;
        match &mut request {
            RangeRequest::Lock { wait: WaitPolicy::Wait(limit), .. } => {
                let wait = left.min(LOCK_WAIT_MAX);
                *limit = Some(wait);
                timeout += wait;
            }
            RangeRequest::BulkWrite(BulkPart { wait: WaitPolicy::Wait(limit), .. }) => {
                let wait = left.min(LOCK_WAIT_MAX);
                *limit = Some(wait);
                timeout = self.tuning.outcome_timeout + wait;
            }
            // A new leader hears first what is held.
            RangeRequest::Lock { keys, .. } if keys.first().is_some_and(Key::is_advisory) => {
                timeout += TXN_EXPIRY;
            }
            RangeRequest::Commit { .. }
            | RangeRequest::CommitValidated(_)
            | RangeRequest::Validate { .. }
            | RangeRequest::PrewriteAsync(_)
            | RangeRequest::ConcludeAsync { .. }
            | RangeRequest::SettleSecondaries { .. }
            | RangeRequest::PushTxn { .. }
            | RangeRequest::Prewrite { .. }
            | RangeRequest::CommitPrimary { .. }
            | RangeRequest::Resolve { .. }
            | RangeRequest::Rollback { .. }
            | RangeRequest::BulkWrite(_)
            | RangeRequest::BulkPrepare { .. }
            | RangeRequest::BulkCommit { .. }
            | RangeRequest::BulkDecide { .. }
            | RangeRequest::Fence { .. }
            | RangeRequest::SettleFence { .. }
            | RangeRequest::PassFences { .. }
            | RangeRequest::CutOff { .. }
            | RangeRequest::Erase { .. }
            | RangeRequest::QueryTxn { .. }
            | RangeRequest::Abort { .. }
            | RangeRequest::MoveMarks { .. }
            | RangeRequest::FindIntents { .. }
            | RangeRequest::Export(_)
            | RangeRequest::AdvanceOracle { .. }
            | RangeRequest::ChangeOwners { .. }
            | RangeRequest::InGeneration { .. }
            | RangeRequest::WithNewFloor(_)
            | RangeRequest::WithTimestamp(_)
            | RangeRequest::WithLateLocks { .. }
            | RangeRequest::FindTxn { .. } => timeout = self.tuning.outcome_timeout,
            RangeRequest::Confirmed(inner) => {
                let (inner, timeout) = self.for_the_road(inner, asked);
                return (RangeRequest::Confirmed(Box::new(inner)), timeout);
            }
            RangeRequest::Lock { .. }
            | RangeRequest::Get { .. }
            | RangeRequest::GetVersion { .. }
            | RangeRequest::Scan { .. }
            | RangeRequest::OwnGet { .. }
            | RangeRequest::OwnScan { .. }
            | RangeRequest::Release { .. }
            | RangeRequest::ReleaseKeys { .. }
            | RangeRequest::Reassert { .. }
            | RangeRequest::Renew { .. }
            | RangeRequest::CheckLocks { .. }
            | RangeRequest::ReportWaits(_)
            | RangeRequest::ListWaits
            | RangeRequest::WeakenKeys { .. }
            | RangeRequest::Heartbeat { .. }
            | RangeRequest::Report { .. }
            | RangeRequest::ReportWithWriter { .. }
            | RangeRequest::IfNewest(_)
            | RangeRequest::Changes(_)
            | RangeRequest::Lease { .. }
            | RangeRequest::Count { .. }
            | RangeRequest::Draw { .. } => {}
        }
        (request, timeout)
    }

    /// Why a range is unavailable, with the replicas that are missing.
    fn explain(&self, descriptor: &RangeDescriptor, reason: &str) -> String {
        if let Some(reason) = self.explain_link() {
            return reason;
        }
        let known = self.liveness.peers();
        let heard = self.liveness.heard();
        let is_silent = |node: NodeId| {
            !known.iter().any(|peer| peer.node == node)
                || heard.get(&node).is_some_and(Heard::is_silent)
        };
        let missing: Vec<String> = descriptor
            .voters()
            .filter(|place| place.node != self.store.node() && is_silent(place.node))
            .map(|place| format!("{} on {} ({})", place.replica, place.node, place.address))
            .collect();
        match missing.is_empty() {
            true => reason.to_owned(),
            false => format!("{reason}; missing replicas: {}", missing.join(", ")),
        }
    }
}

/// The error for an answer of the wrong kind.
pub(crate) fn surprise(question: &str, answer: &RangeResponse) -> KvError {
    KvError::Internal(format!("{question} was answered by {answer:?}"))
}
