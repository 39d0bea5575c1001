//! Which range has a key: by the replicas here, by what was learnt before, else by asking other nodes.
//!
//! The nodes that the directory names are asked first (`directory.rs`), and the rest only if none of these knows.

use crate::routing::range_service::{Envelope, RANGE_SERVICE, Reply, decode, encode};
use crate::routing::sender::RangeSender;
use bytes::Bytes;
use core_domain::{Key, KvError, KvResult, NodeId, RangeId};
use futures::StreamExt;
use replication::{Leadership, RangeDescriptor, Replica, ReplicaPlace};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Nodes that are asked at the same time.
const PEERS_AT_ONCE: usize = 4;
/// After so many lookups that found only older descriptors than the cached ones, the cache gives way.
const OUTDATED_ANSWERS_MAX: u32 = 3;
/// Two round trips between regions.
const RELOCATE_TIMEOUT: Duration = Duration::from_millis(500);

impl RangeSender {
    /// The range that has `key`.
    pub(crate) async fn locate(&self, key: &Key) -> KvResult<Arc<RangeDescriptor>> {
        self.find(key, false).await
    }

    /// The range that has the keys just below `end`.
    pub(crate) async fn locate_before(&self, end: &Key) -> KvResult<Arc<RangeDescriptor>> {
        self.find(end, true).await
    }

    async fn find(&self, key: &Key, before: bool) -> KvResult<Arc<RangeDescriptor>> {
        let started = Instant::now();
        // The right half of a split is known where it is a few milliseconds after the split.
        let mut asked = 0;
        loop {
            let known = if before { self.cache.before(key) } else { self.cache.at(key) };
            let local = self.local(key, before);
            match newer(local, known) {
                Some(found) if covers(&found, key, before) => return Ok(found),
                // The replica here has split or merged since it was picked.
                Some(_) => continue,
                None => {}
            }
            let is_wanted = |found: &RangeDescriptor| {
                // After `shanghai recover`, the higher generations in the cache may be those of ranges that are lost.
                if asked >= OUTDATED_ANSWERS_MAX {
                    self.cache.forget_within(&found.span);
                }
                !self.cache.knows_newer(found)
            };
            if self.look_up(key, before, is_wanted).await {
                continue;
            }
            if self.time_left(started).is_zero() {
                let unknown = || format!("no reachable node knows the range of {key}");
                let reason = self.explain_link().unwrap_or_else(unknown);
                return Err(KvError::Unavailable { range: RangeId(0), reason });
            }
            tokio::time::sleep(Duration::from_millis(if asked < 20 { 5 } else { 50 })).await;
            asked += 1;
        }
    }

    pub(crate) fn local(&self, key: &Key, before: bool) -> Option<Arc<Replica>> {
        if before { self.store.group_before(key) } else { self.store.group_at(key) }
    }

    /// With fewer, one round of calls asks them all, and the directory would save nothing.
    pub(crate) fn has_many_peers(&self) -> bool {
        self.liveness.others().len() > PEERS_AT_ONCE
    }

    /// What has become of `stale`, whose replicas name no leader. `None`: no node knows anything newer.
    pub(crate) async fn relocate(&self, stale: &RangeDescriptor) -> Option<Arc<RangeDescriptor>> {
        let start = &stale.span.start;
        let is_newer = |found: &RangeDescriptor| found.generation > stale.generation;
        let known = || {
            let local = self.local(start, false).map(|replica| replica.descriptor());
            local.into_iter().chain(self.cache.at(start)).find(|known| is_newer(known))
        };
        if known().is_none() {
            // As a rule an election is under way, and the request should soon be sent again.
            let _ =
                tokio::time::timeout(RELOCATE_TIMEOUT, self.look_up(start, false, is_newer)).await;
        }
        known()
    }

    /// Asks for the descriptor and the leader of `range`; the answer is in the cache then.
    pub(crate) async fn look_up_range(&self, range: RangeId) {
        let known = self.cache.get(range);
        self.ask_peers(Envelope::LocateRange { range }, known.as_deref(), |_| true).await;
    }

    async fn look_up(
        &self,
        key: &Key,
        before: bool,
        is_wanted: impl Fn(&RangeDescriptor) -> bool,
    ) -> bool {
        let hint = self.hint(key, before).await;
        self.ask_peers(Envelope::Locate { key: key.clone(), before }, hint.as_ref(), is_wanted)
            .await
    }

    /// Whether some node had a wanted answer; that is in the cache then.
    async fn ask_peers(
        &self,
        question: Envelope,
        hint: Option<&RangeDescriptor>,
        is_wanted: impl Fn(&RangeDescriptor) -> bool,
    ) -> bool {
        let question = encode(&question);
        let mut places = self.liveness.reachable();
        if places.is_empty() {
            places = self.liveness.others();
        }
        let is_likely = |(node, _): &(NodeId, String)| {
            hint.is_some_and(|hint| hint.replica_on(*node).is_some())
        };
        let (likely, rest): (Vec<_>, Vec<_>) = places.into_iter().partition(is_likely);
        for places in [likely, rest] {
            let asked: Vec<_> =
                places.into_iter().map(|(_, address)| self.ask_peer(address, &question)).collect();
            let mut answers = futures::stream::iter(asked).buffer_unordered(PEERS_AT_ONCE);
            let mut is_known = false;
            while let Some(answer) = answers.next().await {
                let Some((descriptor, leader)) = answer else { continue };
                if is_wanted(&descriptor) {
                    self.cache.learn(&descriptor);
                    self.cache.learn_leader(descriptor.range, leader.as_ref());
                    return true;
                }
                is_known = true;
            }
            if is_known {
                break;
            }
        }
        false
    }

    async fn ask_peer(
        &self,
        address: String,
        question: &Bytes,
    ) -> Option<(RangeDescriptor, Option<ReplicaPlace>)> {
        let timeout = self.tuning.call_timeout;
        let asked = Instant::now();
        let keeps_waiting = || self.keeps_waiting(&address, asked);
        let answer = self
            .transport
            .call_while(&address, RANGE_SERVICE, question.clone(), timeout, &keeps_waiting)
            .await;
        match decode(&answer.ok()?) {
            Ok(Reply::Located(found)) => found,
            _ => None,
        }
    }

    /// `range` is not what it was taken for. The caller looks again at once: a replica that is behind
    /// gets a moment.
    pub(crate) async fn correct(&self, range: RangeId, actual: Option<&RangeDescriptor>) {
        self.cache.forget(range);
        if let Some(actual) = actual {
            self.cache.learn(actual);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Whether the range has `key`, or the keys just `before` it. Before the empty key lies the end of the keyspace.
fn covers(RangeDescriptor { span, .. }: &RangeDescriptor, key: &Key, before: bool) -> bool {
    if before { span.contains_before(key) } else { span.contains(key) }
}

/// The descriptor of a leader with a lease is right. That of any other replica may be behind what other nodes told.
fn newer(
    local: Option<Arc<Replica>>,
    known: Option<Arc<RangeDescriptor>>,
) -> Option<Arc<RangeDescriptor>> {
    let Some(replica) = local else { return known };
    let own = replica.descriptor();
    if matches!(replica.leadership(), Leadership::Serving { .. }) {
        return Some(own);
    }
    let ahead = |known: &Arc<RangeDescriptor>| known.generation > own.generation;
    Some(known.filter(ahead).unwrap_or(own))
}
