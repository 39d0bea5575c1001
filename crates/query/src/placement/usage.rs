//! What each node holds and does. A node measures its own replicas, and asks all others for their totals.

use crate::placement::pins::Request;
use crate::routing::sender::RangeSender;
use core_domain::{Feature, NodeId, NodeState, RangeId};
use replication::range::allocator::{Room, Usage};
use replication::{Leadership, Replica, SYSTEM_RANGE};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

pub(super) const SURVEY_INTERVAL: Duration = Duration::from_secs(2);
/// Nothing is balanced by an older report.
pub(super) const REPORT_AGE_MAX: Duration = Duration::from_secs(10);
/// The weight of a new sample in a rate, which so follows a change within about ten seconds.
const SMOOTHING: f64 = 0.2;
/// A replica's size is estimated at every so many samples.
const SAMPLES_PER_SIZE: u64 = 8;

/// What a node says of itself.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub node: NodeId,
    /// Learners count too: they are the moves in flight.
    pub usage: Usage,
    pub room: Room,
    /// Requests in a second to the ranges that it leads.
    pub requests: f64,
    /// It leads a range that is being repaired.
    pub is_repairing: bool,
}

/// The growth of a counter in a second, smoothed.
#[derive(Clone, Copy, Debug)]
struct Rate {
    count: u64,
    per_second: Option<f64>,
}

impl Rate {
    fn next(before: Option<Self>, count: u64, seconds: f64) -> Self {
        let per_second = before.map(|before| {
            let sample = count.saturating_sub(before.count) as f64 / seconds;
            before.per_second.map_or(sample, |rate| rate + SMOOTHING * (sample - rate))
        });
        Self { count, per_second }
    }
}

/// The measurements of one replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    bytes: u64,
    entries: Rate,
    /// While it leads.
    requests: Option<Rate>,
}

impl Sample {
    pub fn usage(&self) -> Usage {
        Usage::of_replica(self.bytes as f64, self.entries.per_second.unwrap_or_default())
    }

    pub fn requests(&self) -> f64 {
        self.requests.and_then(|rate| rate.per_second).unwrap_or_default()
    }
}

pub(super) async fn survey(sender: Weak<RangeSender>) {
    let mut sampled = Instant::now();
    for round in 0u64.. {
        tokio::time::sleep(SURVEY_INTERVAL).await;
        let Some(sender) = sender.upgrade() else { return };
        let mut others = sender.peers();
        others.retain(|peer| peer.node != sender.node() && peer.state == NodeState::Live);
        if others.is_empty() || !sender.transport.cluster_version().allows(Feature::Placement) {
            continue;
        }
        let seconds = std::mem::replace(&mut sampled, Instant::now()).elapsed().as_secs_f64();
        let own = sender.clone();
        // After a panic, the samples from before stay.
        let _ = tokio::task::spawn_blocking(move || own.take_samples(round, seconds)).await;
        let request = Request::Report;
        let asked: Vec<_> = others
            .iter()
            .map(|peer| sender.ask_placement_at(peer.node, &peer.address, &request))
            .collect();
        futures::future::join_all(asked).await;
    }
}

impl RangeSender {
    /// Asks the disk.
    fn take_samples(&self, round: u64, seconds: f64) {
        let before = self.placement.samples.lock().clone();
        let sample = |replica: &Replica| {
            let (range, before) = (replica.range(), before.get(&replica.range()));
            let known = before.filter(|_| !(round + range.0).is_multiple_of(SAMPLES_PER_SIZE));
            let bytes = known.map_or_else(
                || replica.approximate_bytes().unwrap_or_default(),
                |known| known.bytes,
            );
            let entries =
                Rate::next(before.map(|before| before.entries), replica.applied_index().0, seconds);
            // Most requests to the system range are for timestamps, which cost next to nothing.
            let is_counted = replica.leadership() != Leadership::Follower && range != SYSTEM_RANGE;
            let requests = is_counted.then(|| {
                Rate::next(
                    before.and_then(|before| before.requests),
                    self.evaluator.requests(range),
                    seconds,
                )
            });
            (range, Sample { bytes, entries, requests })
        };
        let replicas = self.store.groups();
        let filled = replicas.iter().filter(|replica| !replica.descriptor().span.is_empty());
        let samples: HashMap<RangeId, Sample> = filled.map(|replica| sample(replica)).collect();
        *self.placement.samples.lock() = samples;
        if let Some(tuning) = self.placement.tuning.get() {
            let (free, free_min) =
                ((tuning.disk_free)().unwrap_or(1.0), tuning.disk_free_min.get());
            *self.placement.room.lock() = room(free, free_min);
        }
    }

    pub(super) fn usage_of(&self, range: RangeId) -> Usage {
        self.placement.samples.lock().get(&range).map_or(Usage::of_replica(0.0, 0.0), Sample::usage)
    }

    /// The count of replicas is that of this moment.
    pub(super) fn own_report(&self) -> Report {
        // A node with damage that it cannot repair should get no more replicas either.
        let is_full =
            self.evaluator.is_disk_nearly_full() || self.store.repair_status().obstacle.is_some();
        let mut report = Report {
            node: self.node(),
            room: if is_full { Room::Full } else { *self.placement.room.lock() },
            is_repairing: self.placement.is_repairing.load(Ordering::Relaxed),
            ..Report::default()
        };
        let (replicas, samples) = (self.store.groups(), self.placement.samples.lock());
        for replica in replicas {
            let sample = samples.get(&replica.range());
            report.usage = report.usage + sample.map_or(Usage::of_replica(0.0, 0.0), Sample::usage);
            report.requests += sample.map_or(0.0, Sample::requests);
        }
        report
    }

    /// The recent reports, this node's included.
    pub(super) fn reports(&self) -> HashMap<NodeId, Report> {
        let own = self.own_report();
        let reports = self.placement.reports.lock();
        let recent = reports
            .values()
            .filter(|(at, _)| at.elapsed() < REPORT_AGE_MAX)
            .map(|(_, report)| *report);
        recent.chain([own]).map(|report| (report.node, report)).collect()
    }
}

/// The gap between the two thresholds keeps a replica from moving to a node that would then give it away.
fn room(free: f64, free_min: f64) -> Room {
    if free >= free_min {
        Room::Plenty
    } else if free >= free_min / 2.0 {
        Room::Low
    } else {
        Room::Scarce
    }
}
