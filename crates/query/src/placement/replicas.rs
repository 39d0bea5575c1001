//! Each leader keeps its ranges on the right nodes: it splits them where rules change, and repairs them.
//!
//! ```text
//! gossip, reports (usage.rs), rules ─▶ the allocator ─▶ target ─▶ membership changes
//! ```
//!
//! A repair needs nothing but the range's own majority and the rules as last read. Moves that are not repairs are in
//! `rebalancing.rs`.

use crate::placement::census::{CENSUS_SERVICE, CensusService};
use crate::placement::pins::Pins;
use crate::placement::usage::{Report, Sample};
use crate::placement::{rebalancing, usage};
use crate::routing::sender::RangeSender;
use crate::txn::coordinator::{Shared, TxnCoordinator};
use cluster::Peer;
use core_domain::placement::{REPLICAS_DEFAULT, Rule, Rules};
use core_domain::{Feature, Live, NodeId, NodeState, RangeId};
use futures::StreamExt;
use parking_lot::Mutex;
use replication::range::allocator::{Allocator, NodeFacts, RangeFacts, Room, Status, Usage};
use replication::range::placement::Progress;
use replication::{RangeDescriptor, Replica, SYSTEM_RANGE};
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use transactions::RangeError;

const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// Ranges that are repaired at the same time: one may have to wait for a node that is silent.
const REPAIRED_AT_ONCE: usize = 8;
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

/// What this node knows for the placement of replicas.
#[derive(Default)]
pub(crate) struct Placement {
    pub(super) tuning: OnceLock<PlacementTuning>,
    pub(crate) pins: Pins,
    pub(super) samples: Mutex<HashMap<RangeId, Sample>>,
    pub(super) room: Mutex<Room>,
    /// Of the other nodes, with their arrival.
    pub(super) reports: Mutex<HashMap<NodeId, (Instant, Report)>>,
    pub(super) is_repairing: AtomicBool,
    /// The nodes that the registry records as decommissioned.
    pub(super) leaving: Mutex<BTreeSet<NodeId>>,
    /// The nodes that are down, and when this one noticed.
    down_since: Mutex<HashMap<NodeId, Instant>>,
    /// The same for those that are silent or suspect.
    late_since: Mutex<HashMap<NodeId, Instant>>,
}

impl TxnCoordinator {
    /// Repairs and rebalances the ranges that are led here, until the coordinator is dropped.
    pub fn place_replicas(&self, tuning: PlacementTuning) {
        let sender = &self.shared.sender;
        if sender.placement.tuning.set(tuning).is_ok() {
            let census = Arc::new(CensusService(Arc::downgrade(sender)));
            sender.transport.register(CENSUS_SERVICE, census);
            tokio::spawn(usage::survey(Arc::downgrade(sender)));
            tokio::spawn(repair(Arc::downgrade(&self.shared)));
            tokio::spawn(rebalancing::run(Arc::downgrade(sender)));
        }
    }

    /// `None` until this node has read them, and while the cluster version has none.
    pub fn placement_rules(&self) -> Option<Arc<Rules>> {
        self.shared.sender.rules()
    }
}

/// The rule of a range in a cluster of so many `members`.
pub(super) fn rule_of(rules: &Rules, descriptor: &RangeDescriptor, members: usize) -> Rule {
    match descriptor.range {
        SYSTEM_RANGE => rules.system(members),
        _ => rules.at(&descriptor.span.start).clone(),
    }
}

async fn repair(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(REPAIR_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        let sender = &shared.sender;
        let round = Round {
            shared: &shared,
            nodes: Mutex::new(Nodes::new(sender)),
            any: AtomicBool::new(false),
        };
        let repairs: Vec<_> =
            sender.led_here().into_iter().map(|replica| round.repair(replica)).collect();
        futures::stream::iter(repairs).buffer_unordered(REPAIRED_AT_ONCE).count().await;
        sender.placement.is_repairing.store(round.any.load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

/// One look at all ranges that are led here.
struct Round<'a> {
    shared: &'a Arc<Shared>,
    nodes: Mutex<Nodes>,
    /// Some range has needed a repair.
    any: AtomicBool,
}

/// The nodes at one moment. Snapshots can make a round last for minutes, so it looks again now and then.
struct Nodes {
    at: Instant,
    peers: Arc<[Peer]>,
    allocator: Allocator,
}

impl Nodes {
    fn new(sender: &RangeSender) -> Self {
        let peers = sender.peers();
        let allocator = sender.allocator(&peers, &sender.reports());
        Self { at: Instant::now(), peers: peers.into(), allocator }
    }
}

impl Round<'_> {
    async fn repair(&self, replica: Arc<Replica>) {
        let (sender, descriptor) = (&self.shared.sender, replica.descriptor());
        let range = descriptor.range;
        let rules = sender.placement.tuning.get().and_then(|tuning| tuning.rules.get());
        let Some(rules) = rules.filter(|_| !sender.placement.pins.contains(range)) else { return };
        let mut may_shrink = sender.transport.cluster_version().allows(Feature::Placement);
        if let Some(boundary) = rules.boundary_within(&descriptor.span) {
            match TxnCoordinator::of(self.shared.clone()).split_until_merged(boundary).await {
                Ok(()) => return,
                Err(error) => {
                    tracing::info!(%range, %error, "failed to split a range between two placement rules: will retry")
                }
            }
            may_shrink = false;
        }
        let (target, peers) = self.target(&replica.descriptor(), &rules, may_shrink);
        if let Err(error) = sender.bring_to(&replica, &target, &peers).await {
            tracing::info!(%range, %error, "failed to place a range's replicas: will retry");
        }
    }

    /// Without `may_shrink` no single rule holds for the range, and it only gets its lost voters replaced.
    fn target(
        &self,
        descriptor: &RangeDescriptor,
        rules: &Rules,
        may_shrink: bool,
    ) -> (Vec<NodeId>, Arc<[Peer]>) {
        let (sender, mut nodes) = (&self.shared.sender, self.nodes.lock());
        if nodes.at.elapsed() >= REPAIR_INTERVAL {
            *nodes = Nodes::new(sender);
        }
        let Nodes { peers, allocator, .. } = &mut *nodes;
        let range = RangeFacts::new(descriptor, sender.node(), sender.usage_of(descriptor.range));
        let mut rule = rule_of(rules, descriptor, allocator.members());
        if !may_shrink {
            let stays = |node: &&NodeId| {
                allocator.node(**node).is_some_and(|facts| facts.status <= Status::Unavailable)
            };
            rule.replicas = range.voters.iter().filter(stays).count().max(REPLICAS_DEFAULT);
        }
        let target = allocator.repair(&range, &rule);
        let added = target.iter().filter(|node| !range.voters.contains(node));
        let removed = range.voters.iter().filter(|node| !target.contains(node));
        let changes = added
            .map(|node| (*node, range.usage))
            .chain(removed.map(|node| (*node, Usage::default() - range.usage)));
        for (node, change) in changes {
            allocator.add_usage(node, change);
            self.any.store(true, Ordering::Relaxed);
            sender.placement.is_repairing.store(true, Ordering::Relaxed);
        }
        (target, peers.clone())
    }
}

impl RangeSender {
    pub(super) fn rules(&self) -> Option<Arc<Rules>> {
        let rules = self.placement.tuning.get()?.rules.get();
        rules.filter(|_| self.transport.cluster_version().allows(Feature::Placement))
    }

    /// Whether `node` answers now.
    pub(super) fn is_up(&self, node: NodeId, peers: &[Peer]) -> bool {
        // A node that is alone closes no timestamps, and so hears nothing.
        peers.iter().any(|peer| peer.node == node && peer.state != NodeState::Dead)
            && (!self.is_silent(node) || self.store.is_alone())
    }

    /// Takes the steps toward `target` that this leader can, and transfers the leadership if the rest needs another.
    pub(super) async fn bring_to(
        &self,
        replica: &Replica,
        target: &[NodeId],
        peers: &[Peer],
    ) -> Result<Progress, RangeError> {
        let is_up = |node: NodeId| self.is_up(node, peers);
        let progress = replica.reconcile(target, peers, &is_up).await?;
        if let Progress::TransferTo(node) = progress {
            self.transfer_here(replica.range(), node).await?;
        }
        Ok(progress)
    }

    /// The allocator for the nodes as they are now.
    pub(super) fn allocator(&self, peers: &[Peer], reports: &HashMap<NodeId, Report>) -> Allocator {
        // Gossip does not know a node that has been down since before this one started.
        let descriptors = self.store.descriptors();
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

    pub(super) fn status(&self, peer: &Peer, peers: &[Peer]) -> Status {
        if peer.state != NodeState::Dead {
            self.placement.down_since.lock().remove(&peer.node);
            let least = if self.is_up(peer.node, peers) { Status::Live } else { Status::Late };
            let (status, mut late_since) =
                (Status::of(peer.state).max(least), self.placement.late_since.lock());
            if status != Status::Late {
                late_since.remove(&peer.node);
                return status;
            }
            let late = late_since.entry(peer.node).or_insert_with(Instant::now).elapsed();
            return if late < LATE_MAX { Status::Late } else { Status::Unavailable };
        }
        let down = self
            .placement
            .down_since
            .lock()
            .entry(peer.node)
            .or_insert_with(Instant::now)
            .elapsed();
        let is_overdue = self
            .placement
            .tuning
            .get()
            .is_some_and(|tuning| down >= tuning.dead_node_timeout.get());
        // A node that has lost its disk comes back under a new id.
        let has_replaced = |other: &Peer| {
            other.node > peer.node
                && other.address == peer.address
                && other.state == NodeState::Live
        };
        let is_leaving = self.placement.leaving.lock().contains(&peer.node);
        if is_overdue || is_leaving || peers.iter().any(has_replaced) {
            Status::Dead
        } else {
            Status::Unavailable
        }
    }
}
