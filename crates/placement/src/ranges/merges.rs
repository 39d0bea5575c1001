//! Decides which neighboring ranges merge, and brings them together on one leader.
//!
//! ```text
//! leader of the right range                      leader of the left range
//! its boundary has no owner, and it is
//! empty, or small and cold ──────── Offer ─────▶ no placement rule changes between them, and the right range is
//!                                                empty, or the two are small and cold together
//!                                                moves the right range's replicas and leadership to its own
//!                                                merges (replication's store/merge.rs)
//! ```
//!
//! A range is cold once it has had less than a tenth of the load at which it would split, for the whole merge delay.
//! Two ranges are small if together they have at most a quarter of the size at which one would split. Both gaps keep a
//! split from being undone at once.

use crate::allocator::Room;
use crate::coordinator::Coordinator;
use crate::node::LocalNode;
use crate::pool::NodePool;
use crate::replicas::ReplicaMover;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::blocking::spawn_blocking;
use core_domain::services::{Service, Tracker};
use core_domain::{Key, KvResult, NodeId, RangeId, Timestamp, record};
use parking_lot::Mutex;
use replication::{Leadership, RangeDescriptor, Replica, ReplicationError, SYSTEM_RANGE};
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use transactions::{Group, RangeRequest};

/// A call is the [`record`] of an [`Offer`], and its answer that of whether the ranges were merged.
const MERGE_SERVICE: &str = "merge";
/// Requests in a second below which a range is cold, while splits by load are off.
const COLD_REQUESTS_DEFAULT: f64 = 250.0;
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// How long the left range's leader works on one offer. A move that takes longer goes on, and a later offer finishes.
const MERGE_TIMEOUT: Duration = Duration::from_secs(10);
/// A range beside a large or hot neighbor is offered again after this, or after the merge delay if that is shorter.
const OFFER_INTERVAL_MAX: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const LINE_UP_INTERVAL: Duration = Duration::from_secs(3);
const STEP_INTERVAL: Duration = Duration::from_millis(20);
/// A range may be busy for a moment with its placement.
const ATTEMPTS_MAX: u32 = 3;

/// A range asks to be absorbed by its left neighbor.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Offer {
    left: RangeId,
    right: RangeDescriptor,
    /// `None` if the left range's size and load do not matter.
    right_bytes: Option<u64>,
}

/// Offers the ranges that are led here to their left neighbors, and takes such offers.
pub struct Merges {
    node: Arc<LocalNode>,
    coordinator: Arc<dyn Coordinator>,
    pool: Arc<NodePool>,
    mover: Arc<ReplicaMover>,
    /// Of the ranges that are led here.
    loads: Mutex<HashMap<RangeId, RecentLoad>>,
    /// Ranges that take part in a merge, on either side.
    engaged: Mutex<HashSet<RangeId>>,
}

#[derive(Clone, Copy, Debug)]
struct RecentLoad {
    requests: u64,
    at: Instant,
    /// For how long before `at` the range has been below the cold load.
    cold_for: Duration,
    /// When its left neighbor last declined it.
    declined: Option<Instant>,
    /// When its left neighbor could last not be found. Looking for a lost range delays the other merges.
    failed: Option<Instant>,
}

impl RecentLoad {
    /// After a check at `at`, which found `requests` in all. `cold_max` is in requests a second.
    fn next(before: Option<&Self>, requests: u64, at: Instant, cold_max: f64) -> Self {
        let cold_for = before.map_or(Duration::ZERO, |before| {
            let elapsed = at - before.at;
            let added = requests.saturating_sub(before.requests) as f64;
            match added <= cold_max * elapsed.as_secs_f64() {
                true => before.cold_for + elapsed,
                false => Duration::ZERO,
            }
        });
        let (declined, failed) = before.map_or((None, None), |load| (load.declined, load.failed));
        Self { requests, at, cold_for, declined, failed }
    }
}

/// While it lives, its range takes part in no other merge.
struct Engaged<'a>(&'a Merges, RangeId);

impl Drop for Engaged<'_> {
    fn drop(&mut self) {
        self.0.engaged.lock().remove(&self.1);
    }
}

impl Merges {
    fn engage(&self, range: RangeId) -> Option<Engaged<'_>> {
        let is_new = self.engaged.lock().insert(range);
        is_new.then(|| Engaged(self, range))
    }

    fn note_declined(&self, range: RangeId) {
        self.loads.lock().entry(range).and_modify(|load| load.declined = Some(Instant::now()));
    }

    fn was_declined_within(&self, range: RangeId, interval: Duration) -> bool {
        let declined = self.loads.lock().get(&range).and_then(|load| load.declined);
        declined.is_some_and(|at| at.elapsed() < interval)
    }

    fn note_failure(&self, range: RangeId) {
        self.loads.lock().entry(range).and_modify(|load| load.failed = Some(Instant::now()));
    }

    fn has_failed_lately(&self, range: RangeId) -> bool {
        let failed = self.loads.lock().get(&range).and_then(|load| load.failed);
        failed.is_some_and(|at| at.elapsed() < RETRY_INTERVAL)
    }

    fn cold_for(&self, range: RangeId) -> Duration {
        self.loads.lock().get(&range).map_or(Duration::ZERO, |load| load.cold_for)
    }
}

impl Merges {
    /// Makes and takes offers until the result is dropped.
    pub(crate) fn start(
        node: Arc<LocalNode>,
        coordinator: Arc<dyn Coordinator>,
        pool: Arc<NodePool>,
        mover: Arc<ReplicaMover>,
    ) -> Arc<Self> {
        let (loads, engaged) = Default::default();
        let merges = Arc::new(Self { node, coordinator, pool, mover, loads, engaged });
        let service = Arc::new(MergeService(Arc::downgrade(&merges)));
        merges.node.transport.register(MERGE_SERVICE, service);
        Service::RangeMerges.spawn(|tracker| watch(Arc::downgrade(&merges), tracker));
        merges
    }

    /// Merges the range that begins at `key` into its left neighbor now, whatever their sizes and loads. False if no range
    /// begins there, the boundary must stay, or the ranges cannot merge at this moment.
    ///
    /// # Errors
    /// No node knows the ranges.
    pub async fn merge_at(self: &Arc<Self>, key: &Key) -> KvResult<bool> {
        let right = self.coordinator.locate(key).await?;
        if right.span.start == *key { self.offer(&right, None).await } else { Ok(false) }
    }
}

/// Offers the ranges that are led here and could merge.
async fn watch(merges: Weak<Merges>, tracker: Tracker) {
    while let Some(tuning) = merges.upgrade().map(|merges| merges.node.tuning.clone()) {
        let interval = match tuning.merge_delay.get() {
            Duration::ZERO => tuning.size_check_interval,
            delay => delay.max(CHECK_INTERVAL_MIN).min(tuning.size_check_interval),
        };
        tokio::time::sleep(interval).await;
        let Some(merges) = merges.upgrade() else { return };
        let led = merges.node.store.led_here();
        merges.note_loads(&led);
        if tuning.merge_delay.get().is_zero() {
            continue;
        }
        let measuring = merges.clone();
        // Those that a panic kept from being measured are measured again.
        let found = spawn_blocking(move || measuring.find_mergeable(led)).await.unwrap_or_default();
        for (right, bytes) in found {
            // It may have absorbed its own right neighbor since it was measured.
            let now =
                merges.node.store.filled_replica(right.range).map(|replica| replica.descriptor());
            if now.is_some_and(|now| now.span == right.span)
                && let Some(_engaged) = merges.engage(right.range)
            {
                match tracker.long_step(merges.offer(&right, bytes)).await {
                    Ok(true) => {}
                    Ok(false) => merges.note_declined(right.range),
                    Err(error) => {
                        merges.note_failure(right.range);
                        tracing::info!(range = %right.range, %error, "failed to merge a range: will retry")
                    }
                }
            }
        }
    }
}

impl Merges {
    fn note_loads(&self, led: &[Arc<Replica>]) {
        let cold_max = match self.node.tuning.split_requests.get() {
            0 => COLD_REQUESTS_DEFAULT,
            hot => hot as f64 / 10.0,
        };
        let (mut loads, now) = (self.loads.lock(), Instant::now());
        let next = |replica: &Arc<Replica>| {
            let (range, requests) =
                (replica.range(), self.node.evaluator.requests(replica.range()));
            (range, RecentLoad::next(loads.get(&range), requests, now, cold_max))
        };
        let next = led.iter().map(next).collect();
        *loads = next;
    }

    /// Those of `led` to offer, in key order, each with its [`Offer::right_bytes`]. Asks the disk.
    fn find_mergeable(&self, led: Vec<Arc<Replica>>) -> Vec<(Arc<RangeDescriptor>, Option<u64>)> {
        let interval = self.node.tuning.merge_delay.get().min(OFFER_INTERVAL_MAX);
        let mut found = Vec::new();
        for replica in led {
            let (descriptor, cold_for) = (replica.descriptor(), self.cold_for(replica.range()));
            if descriptor.range == SYSTEM_RANGE
                || cold_for.is_zero()
                || self.has_failed_lately(descriptor.range)
                || replica.is_sticky() != Ok(false)
            {
                continue;
            }
            if replica.is_empty() == Ok(true) {
                found.push((descriptor, None));
            } else if !self.was_declined_within(descriptor.range, interval)
                && let Some(bytes) = self.bytes_if_mergeable(&replica, 0)
            {
                found.push((descriptor, Some(bytes)));
            }
        }
        found.sort_by(|a, b| a.0.span.start.cmp(&b.0.span.start));
        found
    }

    /// The size of a range that is cold, and small together with `more` bytes. Asks the disk.
    fn bytes_if_mergeable(&self, replica: &Replica, more: u64) -> Option<u64> {
        let tuning = &self.node.tuning;
        if self.cold_for(replica.range()) < tuning.merge_delay.get() {
            return None;
        }
        // Files keep what was erased until they are compacted.
        let bytes = if replica.is_empty().ok()? { 0 } else { replica.approximate_bytes().ok()? };
        (bytes + more <= tuning.range_bytes_max.get() / 4).then_some(bytes)
    }

    /// Whether the left neighbor's leader has absorbed `right`.
    async fn offer(
        self: &Arc<Self>,
        right: &RangeDescriptor,
        right_bytes: Option<u64>,
    ) -> KvResult<bool> {
        if right.range == SYSTEM_RANGE || self.pool.is_rule_boundary(&right.span.start) {
            return Ok(false);
        }
        let left = self.coordinator.locate_before(&right.span.start).await?;
        let offer = Offer { left: left.range, right: right.clone(), right_bytes };
        let is_merged = match self.coordinator.find_leader(left.range).await {
            Some(node) if node == self.node.id() => self.clone().answer_offer(offer).await,
            Some(node) => self.send_offer(node, &offer).await,
            None => false,
        };
        // Either it has changed now, or the refusal may be that of an outdated neighbor.
        self.coordinator.forget(left.range);
        if is_merged {
            self.coordinator.forget(right.range);
        }
        Ok(is_merged)
    }

    /// In a task of its own: a caller that goes away must not leave a range frozen.
    async fn answer_offer(self: Arc<Self>, offer: Offer) -> bool {
        tokio::spawn(async move { self.take_offer(offer).await }).await.unwrap_or(false)
    }

    /// At the left range's leader.
    async fn take_offer(self: &Arc<Self>, offer: Offer) -> bool {
        let Some(left) = self.node.store.filled_replica(offer.left) else { return false };
        let Some(_engaged) = self.engage(offer.left) else { return false };
        if offer.left == SYSTEM_RANGE || self.pool.is_rule_boundary(&offer.right.span.start) {
            return false;
        }
        if let Some(more) = offer.right_bytes {
            let (merges, left) = (self.clone(), left.clone());
            let fits = spawn_blocking(move || merges.bytes_if_mergeable(&left, more).is_some());
            if !fits.await.unwrap_or(false) {
                return false;
            }
        }
        if !self.may_move_beside(&left.descriptor(), &offer.right) {
            return false;
        }
        let Some(right) = self.bring_beside(&left, &offer.right).await else { return false };
        match self.merge_here(&left, &right).await {
            Ok(()) => {
                tracing::info!(range = %offer.left, right = %offer.right.range, "merged two ranges");
                true
            }
            Err(error) => {
                tracing::info!(range = %offer.left, right = %offer.right.range, %error, "failed to merge a range: will retry");
                false
            }
        }
    }

    async fn send_offer(&self, node: NodeId, offer: &Offer) -> bool {
        let peer = self.node.peers().into_iter().find(|peer| peer.node == node);
        let Some(peer) = peer.filter(|_| !self.node.liveness.is_silent(node)) else { return false };
        let payload = record::encode(offer).into();
        let answer = tokio::select! {
            answer = self.node.transport.call(&peer.address, MERGE_SERVICE, payload, 2 * MERGE_TIMEOUT) => answer,
            () = self.node.liveness.falls_silent(node) => return false,
        };
        answer.is_ok_and(|answer| {
            record::decode::<bool>("the answer to a merge offer", &answer) == Ok(true)
        })
    }

    /// A merge takes no voter from `right`, and adds no replica to a node that is short of disk space.
    fn may_move_beside(&self, left: &RangeDescriptor, right: &RangeDescriptor) -> bool {
        let reports = self.pool.reports();
        let has_room = |node| reports.get(&node).is_none_or(|report| report.room == Room::Plenty);
        left.voters().count() >= right.voters().count()
            && left
                .voters()
                .all(|place| right.replica_on(place.node).is_some() || has_room(place.node))
    }

    /// Moves the replicas of `right` to the nodes of `left`, and its leadership to this node. Returns its replica here,
    /// or `None` if either range has changed its span, a node is down, or the time is up.
    async fn bring_beside(
        self: &Arc<Self>,
        left: &Replica,
        right: &RangeDescriptor,
    ) -> Option<Arc<Replica>> {
        let started = Instant::now();
        let mut lined_up: Option<Instant> = None;
        while started.elapsed() < MERGE_TIMEOUT && left.leadership() != Leadership::Follower {
            let (target, peers) = (left.descriptor(), self.node.peers());
            let local = self.node.store.filled_replica(right.range);
            let known = local.as_ref().map(|replica| replica.descriptor());
            let now =
                known.as_deref().filter(|now| now.generation >= right.generation).unwrap_or(right);
            let is_up = |node: NodeId| node == self.node.id() || self.pool.is_up(node, &peers);
            if target.span.end != right.span.start
                || now.span != right.span
                || target.has_learners()
                || !target.voters().all(|place| is_up(place.node))
            {
                return None;
            }
            let is_colocated = target.is_colocated_with(now);
            match local {
                Some(replica) if replica.is_sticky() != Ok(false) => return None,
                Some(replica) if is_colocated && replica.leadership() != Leadership::Follower => {
                    return Some(replica);
                }
                Some(_) if is_colocated => {
                    self.coordinator.transfer(right.range, self.node.id()).await.ok()?;
                }
                _ if lined_up.is_none_or(|at| at.elapsed() >= LINE_UP_INTERVAL) => {
                    let nodes: Vec<NodeId> = target.voters().map(|place| place.node).collect();
                    tokio::join!(
                        self.mover.line_up(&target, &nodes),
                        self.mover.line_up(now, &nodes)
                    );
                    lined_up = Some(Instant::now());
                }
                _ => {}
            }
            tokio::time::sleep(STEP_INTERVAL).await;
        }
        None
    }

    async fn merge_here(&self, left: &Arc<Replica>, right: &Replica) -> replication::Result<()> {
        let ranges = (left.range(), right.range());
        assert_ne!(ranges.0, SYSTEM_RANGE, "rule 10: the system range never merges: {ranges:?}");
        // Only a leader that has begun to serve keeps locks through the merge. What it answers does not matter.
        let group: Arc<dyn Group> = left.clone();
        let nothing = RangeRequest::Get { keys: Vec::new(), at: Timestamp::ZERO };
        let _ = self.node.evaluator.execute(&group, nothing).await;
        let mut attempts = 1;
        loop {
            match left.absorb(right).await {
                Err(ReplicationError::Refused(_)) if attempts < ATTEMPTS_MAX => attempts += 1,
                outcome => return outcome,
            }
            tokio::time::sleep(STEP_INTERVAL).await;
        }
    }
}

struct MergeService(Weak<Merges>);

#[async_trait]
impl Handler for MergeService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let merges = self.0.upgrade().ok_or("shutting down")?;
        let offer: Offer =
            record::decode("a merge offer", &payload).map_err(|error| error.to_string())?;
        Ok(record::encode(&merges.answer_offer(offer).await).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_cold_only_since_its_last_busy_interval() {
        let start = Instant::now();
        let mut load = None;
        let cold_for =
            [(0, 900), (5, 950), (10, 1000), (15, 9000), (20, 9001)].map(|(seconds, requests)| {
                let at = start + Duration::from_secs(seconds);
                let next = RecentLoad::next(load.as_ref(), requests, at, 10.0);
                load = Some(next);
                next.cold_for.as_secs()
            });
        assert_eq!(cold_for, [0, 5, 10, 0, 5]);
    }
}
