//! What one node says of itself.

use super::health::{Cause, Disk};
use super::history::Entry;
use super::protection::Protection;
use super::services::{ServiceHealth, Services};
use crate::node::{Node, RoundTrip, now_ms};
use core_domain::{RangeId, Span};
use parking_lot::Mutex;
use replication::{Leadership, Replica, ReplicaRole};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub node: u64,
    pub version: String,
    /// Milliseconds since 1970.
    pub started: u64,
    pub disk: Option<Disk>,
    /// The node refuses writes that need room.
    pub is_disk_full: bool,
    /// `None` if it is not known.
    pub lag: Option<Duration>,
    pub failing_probe: Option<String>,
    pub sessions: usize,
    pub provisional_writes: usize,
    pub damaged: Vec<u64>,
    /// Why its damage cannot be repaired now.
    pub repair_obstacle: Option<String>,
    pub rebuilding: usize,
    pub ranges: Vec<RangeReport>,
    #[serde(skip)]
    pub supplement: Supplement,
}

/// The part of a report that can gain fields. It is a CBOR record after the end of the postcard message, where a node of
/// format 7 neither sends nor reads anything.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Supplement {
    pub causes: Vec<Cause>,
    /// By each range that is led here, the voters that have not caught up with its log. No entry if all have.
    pub behind: BTreeMap<u64, Vec<u64>>,
    /// By each range with a replica here, which of its learners are non-voters. No entry if none is.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub nonvoters: BTreeMap<u64, Vec<u64>>,
    /// The node has been told to stop. Gossip says so later, and never of a decommissioned node.
    pub is_draining: bool,
    /// `None` from a node of format 7.
    pub round_trips: Option<Vec<RoundTrip>>,
    /// `None` from a node of format 8.
    pub protection: Option<Protection>,
    /// Those with waiting work. Empty from a node of format 8.
    pub services: Vec<ServiceHealth>,
    /// The samples that the asker lacks.
    pub(super) history: Vec<Entry>,
}

/// A range, as one of its replicas knows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RangeReport {
    pub id: u64,
    pub generation: u64,
    pub voters: Vec<u64>,
    /// Raft's learners: those of moves, and the non-voters. This record cannot gain a field.
    pub learners: Vec<u64>,
    /// The term in which this replica leads, if it does.
    pub leads_in: Option<u64>,
    pub detail: Option<ReplicaDetail>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReplicaDetail {
    pub span: Span,
    pub bytes: Option<u64>,
    pub requests_per_second: f64,
}

pub(super) struct Reporter {
    started: u64,
    load: Mutex<Load>,
    is_draining: AtomicBool,
}

struct Load {
    measured: Instant,
    /// The requests until then, and their rate before.
    by_range: HashMap<RangeId, (u64, f64)>,
}

impl Reporter {
    pub fn new() -> Self {
        let load = Load { measured: Instant::now(), by_range: HashMap::new() };
        Self { started: now_ms(), load: Mutex::new(load), is_draining: AtomicBool::new(false) }
    }

    pub fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Release);
    }

    /// Notes each range's rate of requests since the last call.
    pub fn measure_load(&self, node: &Node) {
        let mut load = self.load.lock();
        let seconds = std::mem::replace(&mut load.measured, Instant::now()).elapsed().as_secs_f64();
        let rates = node.store.groups().into_iter().map(|replica| {
            let (range, requests) = (replica.range(), node.evaluator.requests(replica.range()));
            let before = load.by_range.get(&range).map_or(0, |(requests, _)| *requests);
            (range, (requests, requests.saturating_sub(before) as f64 / seconds))
        });
        load.by_range = rates.collect();
    }

    pub fn report(&self, node: &Node, wants_detail: bool) -> Report {
        let space = node.host.disk_space();
        let services = Services::of(node);
        let ranges =
            node.store.groups().into_iter().map(|replica| self.range(&replica, wants_detail));
        Report {
            node: node.id(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started: self.started,
            disk: space
                .map(|space| Disk { used_bytes: space.used, available_bytes: space.available }),
            is_disk_full: node.evaluator.is_disk_nearly_full(),
            lag: Some(node.coordinator.replica_lag()).filter(|lag| *lag != Duration::MAX),
            failing_probe: node.coordinator.placement().leaders.failing_probe().map(str::to_owned),
            sessions: node.server.session_count(),
            provisional_writes: node.server.provisional_counts().0,
            damaged: node.store.damaged().into_keys().map(|range| range.0).collect(),
            repair_obstacle: node.store.repair_status().obstacle,
            rebuilding: node.store.rebuild_status().pending,
            // A replica that waits for its first snapshot knows nothing of its range.
            ranges: ranges.filter(|range| !range.voters.is_empty()).collect(),
            supplement: Supplement {
                causes: super::sources::causes(node).into_iter().chain(services.causes()).collect(),
                services: services.waiting(),
                round_trips: Some(node.round_trips()),
                protection: Some(Protection::of(node)),
                history: Vec::new(),
                behind: node.store.groups().iter().filter_map(|it| voters_behind(it)).collect(),
                nonvoters: node.store.groups().iter().filter_map(|it| nonvoters_of(it)).collect(),
                is_draining: self.is_draining.load(Ordering::Acquire),
            },
        }
    }

    fn range(&self, replica: &Replica, wants_detail: bool) -> RangeReport {
        let descriptor = replica.descriptor();
        let nodes = |role: ReplicaRole| -> Vec<u64> {
            let places = descriptor.replicas.iter().filter(|place| place.role == role);
            places.map(|place| place.node.0).collect()
        };
        let detail = wants_detail.then(|| ReplicaDetail {
            span: descriptor.span.clone(),
            bytes: replica.stored_bytes_within(&descriptor.span).ok(),
            requests_per_second: self
                .load
                .lock()
                .by_range
                .get(&descriptor.range)
                .map_or(0.0, |(_, rate)| *rate),
        });
        RangeReport {
            id: descriptor.range.0,
            generation: descriptor.generation.0,
            voters: nodes(ReplicaRole::Voter),
            learners: [ReplicaRole::Learner, ReplicaRole::NonVoter]
                .into_iter()
                .flat_map(nodes)
                .collect(),
            leads_in: Leadership::term(replica.leadership()),
            detail,
        }
    }
}

fn nonvoters_of(replica: &Replica) -> Option<(u64, Vec<u64>)> {
    let descriptor = replica.descriptor();
    let nodes: Vec<u64> = descriptor.nonvoters().map(|place| place.node.0).collect();
    (!nodes.is_empty()).then_some((descriptor.range.0, nodes))
}

fn voters_behind(leader: &Replica) -> Option<(u64, Vec<u64>)> {
    leader.leadership().term()?;
    let descriptor = leader.descriptor();
    let voters = descriptor.voters().map(|place| place.node);
    let behind = voters.filter(|node| *node != leader.node() && !leader.has_caught_up(*node));
    let behind: Vec<u64> = behind.map(|node| node.0).collect();
    (!behind.is_empty()).then_some((descriptor.range.0, behind))
}
