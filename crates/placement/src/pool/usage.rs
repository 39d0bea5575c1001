//! What each node holds and does. A node measures its own replicas, and asks all others for their totals.

use crate::allocator::{Room, Usage};
use crate::pool::NodePool;
use core_domain::{NodeId, RangeId};
use replication::{Leadership, Replica, SYSTEM_RANGE};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

pub(crate) const SURVEY_INTERVAL: Duration = Duration::from_secs(2);
/// Nothing is balanced by an older report.
pub(crate) const REPORT_AGE_MAX: Duration = Duration::from_secs(10);
/// The weight of a new sample in a rate, which so follows a change within about ten seconds.
const SMOOTHING: f64 = 0.2;
/// A replica's size is estimated at every so many samples.
const SAMPLES_PER_SIZE: u64 = 8;

/// What a node says of itself.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub node: NodeId,
    /// Learners count too: they are the moves in flight. Non-voters do not: no move would take them away.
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

impl NodePool {
    /// Asks the disk.
    pub(crate) fn take_samples(&self, round: u64, seconds: f64) {
        let before = self.samples.lock().clone();
        let sample = |replica: &Replica| {
            let (range, before) = (replica.range(), before.get(&replica.range()));
            let known = before.filter(|_| !(round + range.0).is_multiple_of(SAMPLES_PER_SIZE));
            let bytes = known.map_or_else(
                || replica.approximate_bytes().unwrap_or_default(),
                |known| known.bytes,
            );
            let entries =
                Rate::next(before.map(|before| before.entries), replica.write_count(), seconds);
            // Most requests to the system range are for timestamps, which cost next to nothing.
            let is_counted = replica.leadership() != Leadership::Follower && range != SYSTEM_RANGE;
            let requests = is_counted.then(|| {
                Rate::next(
                    before.and_then(|before| before.requests),
                    self.node.evaluator.requests(range),
                    seconds,
                )
            });
            (range, Sample { bytes, entries, requests })
        };
        let replicas = self.node.store.groups();
        let filled = replicas.iter().filter(|replica| !replica.descriptor().span.is_empty());
        let samples: HashMap<RangeId, Sample> = filled.map(|replica| sample(replica)).collect();
        *self.samples.lock() = samples;
        if let Some(tuning) = self.tuning.get() {
            let (free, free_min) =
                ((tuning.disk_free)().unwrap_or(1.0), tuning.disk_free_min.get());
            self.room.lock().measure(free, free_min);
        }
    }

    pub(crate) fn usage_of(&self, range: RangeId) -> Usage {
        self.samples.lock().get(&range).map_or(Usage::of_replica(0.0, 0.0), Sample::usage)
    }

    /// The count of replicas is that of this moment.
    pub(crate) fn own_report(&self) -> Report {
        // A node with damage that it cannot repair should get no more replicas either.
        let is_full = self.node.evaluator.is_disk_nearly_full()
            || self.node.store.repair_status().obstacle.is_some();
        let mut report = Report {
            node: self.node.id(),
            room: self.room.lock().report(is_full, Instant::now()),
            is_repairing: self.is_repairing.load(Ordering::Relaxed),
            ..Report::default()
        };
        let (replicas, samples) = (self.node.store.groups(), self.samples.lock());
        for replica in replicas {
            if replica.descriptor().is_nonvoter(replica.id()) {
                continue;
            }
            let sample = samples.get(&replica.range());
            report.usage = report.usage + sample.map_or(Usage::of_replica(0.0, 0.0), Sample::usage);
            report.requests += sample.map_or(0.0, Sample::requests);
        }
        report
    }

    /// Requests in a second to each range that has a replica here.
    pub(crate) fn requests_by_range(&self) -> HashMap<RangeId, f64> {
        self.samples.lock().iter().map(|(range, sample)| (*range, sample.requests())).collect()
    }

    pub(crate) fn note_report(&self, report: Report) {
        self.reports.lock().insert(report.node, (Instant::now(), report));
    }

    /// The recent reports, this node's included.
    pub(crate) fn reports(&self) -> HashMap<NodeId, Report> {
        let own = self.own_report();
        let reports = self.reports.lock();
        let recent = reports
            .values()
            .filter(|(at, _)| at.elapsed() < REPORT_AGE_MAX)
            .map(|(_, report)| *report);
        recent.chain([own]).map(|report| (report.node, report)).collect()
    }
}
