//! What this node knows of all nodes as places for replicas: their status, usage and room, and the rules to obey.
//!
//! ```text
//! usage.rs       measures this node, and keeps the reports of the others
//! room.rs        how much room for replicas this node reports
//! departures.rs  whether decommissioned nodes can be replaced
//! ```
//!
//! The pool sends nothing and changes no range. It is the allocator's input.

pub(crate) mod departures;
mod room;
pub(crate) mod usage;

use crate::allocator::{Allocator, NodeFacts, Status};
use crate::node::LocalNode;
use crate::pool::usage::{Report, Sample};
use cluster::Peer;
use core_domain::placement::{Rule, Rules};
use core_domain::{Key, Live, NodeId, NodeState, RangeId};
use parking_lot::Mutex;
use replication::{RangeDescriptor, SYSTEM_RANGE};
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// A node that is silent for longer loses its learners, although gossip may still reach it.
const LATE_MAX: Duration = Duration::from_secs(20);

/// What the placement of replicas obeys.
#[derive(Clone)]
pub struct PlacementTuning {
    /// No replica is added or removed while this is `None`.
    pub rules: Live<Option<Arc<Rules>>>,
    pub dead_node_timeout: Live<Duration>,
    /// If false, replicas are only repaired.
    pub rebalances: Live<bool>,
    /// A node whose disk has a smaller share free is spared.
    pub disk_free_min: Live<f64>,
    /// Measures that share here.
    pub disk_free: Arc<dyn Fn() -> Option<f64> + Send + Sync>,
}

/// The cluster's nodes, as candidates for replicas and leaders.
pub struct NodePool {
    node: Arc<LocalNode>,
    /// Set when the placement of replicas starts.
    pub(crate) tuning: OnceLock<PlacementTuning>,
    /// Of the replicas here.
    samples: Mutex<HashMap<RangeId, Sample>>,
    room: Mutex<room::RoomGauge>,
    /// Of the other nodes, with their arrival.
    reports: Mutex<HashMap<NodeId, (Instant, Report)>>,
    /// A range that is led here needs a repair.
    pub(crate) is_repairing: AtomicBool,
    /// The nodes that the registry records as decommissioned.
    leaving: Mutex<BTreeSet<NodeId>>,
    /// Those that it records as lost.
    lost: Mutex<BTreeSet<NodeId>>,
    /// The nodes that are down, and when this one noticed.
    down_since: Mutex<HashMap<NodeId, Instant>>,
    /// The same for those that are silent or suspect.
    late_since: Mutex<HashMap<NodeId, Instant>>,
}

impl NodePool {
    pub fn new(node: Arc<LocalNode>) -> Self {
        Self {
            node,
            tuning: OnceLock::new(),
            samples: Mutex::default(),
            room: Mutex::default(),
            reports: Mutex::default(),
            is_repairing: AtomicBool::new(false),
            leaving: Mutex::default(),
            lost: Mutex::default(),
            down_since: Mutex::default(),
            late_since: Mutex::default(),
        }
    }

    /// Whether the ranges on the two sides of `key` have different rules, and must not merge. Also true while this
    /// node does not know the rules yet.
    pub(crate) fn is_rule_boundary(&self, key: &Key) -> bool {
        let tuning = self.tuning.get();
        tuning.is_some_and(|tuning| tuning.rules.get().is_none_or(|rules| rules.is_boundary(key)))
    }

    /// `None` until this node has read them.
    pub fn rules(&self) -> Option<Arc<Rules>> {
        self.tuning.get()?.rules.get()
    }

    /// Whether the rule of `range` asks for other non-voters than that descriptor names.
    pub fn expects_other_nonvoters(&self, range: &RangeDescriptor) -> bool {
        let Some(rules) = self.rules() else { return false };
        let rule = rules.at(&range.span.start);
        if !rule.has_nonvoters() {
            return range.nonvoters().next().is_some();
        }
        self.node.peers().iter().any(|peer| {
            peer.state == NodeState::Live
                && rule.wants_nonvoter(&peer.locality)
                && !range.readable().any(|place| place.node == peer.node)
        })
    }

    /// Whether `node` answers now.
    pub(crate) fn is_up(&self, node: NodeId, peers: &[Peer]) -> bool {
        // A node that is alone closes no timestamps, and so hears nothing.
        peers.iter().any(|peer| peer.node == node && peer.state != NodeState::Dead)
            && (!self.node.liveness.is_silent(node) || self.node.store.is_alone())
    }

    /// The allocator for the nodes as they are now.
    pub(crate) fn allocator(&self, peers: &[Peer], reports: &HashMap<NodeId, Report>) -> Allocator {
        // Gossip does not know a node that has been down since before this one started.
        let descriptors = self.node.store.descriptors();
        let holders: BTreeSet<NodeId> =
            descriptors.iter().flat_map(|range| &range.replicas).map(|place| place.node).collect();
        let unknown =
            holders.into_iter().filter(|node| peers.iter().all(|peer| peer.node != *node));
        let unknown: Vec<Peer> = unknown
            .map(|node| Peer { state: NodeState::Dead, ..Peer::new(node, String::new()) })
            .collect();
        let facts = |peer: &Peer| {
            let Report { room, usage, .. } = reports.get(&peer.node).copied().unwrap_or_default();
            NodeFacts {
                node: peer.node,
                locality: peer.locality.clone(),
                status: self.status(peer, peers),
                room,
                usage,
            }
        };
        Allocator::new(peers.iter().chain(&unknown).map(facts).collect())
    }

    pub(crate) fn status(&self, peer: &Peer, peers: &[Peer]) -> Status {
        if peer.state != NodeState::Dead {
            self.down_since.lock().remove(&peer.node);
            let least = if self.is_up(peer.node, peers) { Status::Live } else { Status::Late };
            let (status, mut late_since) =
                (Status::of(peer.state).max(least), self.late_since.lock());
            if status != Status::Late {
                late_since.remove(&peer.node);
                return status;
            }
            let late = late_since.entry(peer.node).or_insert_with(Instant::now).elapsed();
            return if late < LATE_MAX { Status::Late } else { Status::Unavailable };
        }
        let down = self.down_since.lock().entry(peer.node).or_insert_with(Instant::now).elapsed();
        let is_overdue =
            self.tuning.get().is_some_and(|tuning| down >= tuning.dead_node_timeout.get());
        // A node that has lost its disk comes back under a new id.
        let has_replaced = |other: &Peer| {
            other.node > peer.node
                && other.address == peer.address
                && other.state == NodeState::Live
        };
        let is_leaving = self.leaving.lock().contains(&peer.node);
        let is_lost = self.lost.lock().contains(&peer.node);
        if is_overdue || is_leaving || is_lost || peers.iter().any(has_replaced) {
            Status::Dead
        } else {
            Status::Unavailable
        }
    }
}

/// The rule of a range in a cluster of so many `members`.
pub(crate) fn rule_of(rules: &Rules, descriptor: &RangeDescriptor, members: usize) -> Rule {
    match descriptor.range {
        SYSTEM_RANGE => rules.system(members),
        _ => rules.at(&descriptor.span.start).clone(),
    }
}
