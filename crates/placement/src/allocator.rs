//! The allocator: which nodes should hold a range. It is pure, and each leader runs it for its own ranges.
//!
//! ```text
//! repair      a voter is lost, or the rule asks for another number  ─▶ the nodes that should be the voters
//! nonvoters   every node of the rule's localities without a voter
//! rebalance   1. another node suits the rule, or is farther from the other replicas   ─▶ one move
//!             2. a replica's disk is nearly full
//!             3. a node holds more than those that could take its replica (balance.rs)
//! ```
//!
//! Locality comes first: no move makes a range's [`Cost`] higher. A move of the first kind lowers that cost, and one of
//! the third lowers the cluster's imbalance, so moves come to an end. Replication's `range/placement.rs` turns the result into Raft steps.

mod balance;

pub use balance::Usage;

use balance::Scales;
use core_domain::placement::{REPLICAS_DEFAULT, Rule};
use core_domain::{Locality, NodeId, NodeState, RangeId};
use replication::{RangeDescriptor, ReplicaRole, SYSTEM_RANGE};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Nodes of one zone that are tried as targets of a move. A sample is cheap, and keeps leaders from all choosing one node.
const SAMPLE_MAX: usize = 6;

/// What a node may hold. The better ones come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    Live,
    /// It has been silent for a moment. It gets no new replica, and keeps a learner whose snapshot is under way.
    Late,
    /// It is starting, stopping, or has not been down for long. It keeps its replicas and gets no more.
    Unavailable,
    /// It is decommissioned: its replicas are replaced.
    Leaving,
    /// It has been down for too long: its replicas are replaced.
    Dead,
}

impl Status {
    /// A node that is down has this status only after `dead_node_timeout`, which is for the caller to see to.
    pub fn of(state: NodeState) -> Self {
        match state {
            NodeState::Live => Self::Live,
            NodeState::Suspect => Self::Late,
            NodeState::Joining | NodeState::Draining => Self::Unavailable,
            NodeState::Decommissioned => Self::Leaving,
            NodeState::Dead => Self::Dead,
        }
    }
}

/// The free space on a node's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Room {
    #[default]
    Plenty,
    /// It gets no replicas for the sake of balance.
    Low,
    /// Its replicas move away. It gets one only as a repair.
    Scarce,
    /// It gets none at all.
    Full,
}

#[derive(Clone, Debug)]
pub struct NodeFacts {
    pub node: NodeId,
    pub locality: Locality,
    pub status: Status,
    pub room: Room,
    pub usage: Usage,
}

#[derive(Clone, Debug)]
pub struct RangeFacts {
    pub range: RangeId,
    pub leader: NodeId,
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
    /// What one replica adds to its node.
    pub usage: Usage,
}

impl RangeFacts {
    pub fn new(descriptor: &RangeDescriptor, leader: NodeId, usage: Usage) -> Self {
        let nodes = |role: ReplicaRole| {
            let places = descriptor.replicas.iter().filter(|place| place.role == role);
            places.map(|place| place.node).collect()
        };
        let (voters, learners) = (nodes(ReplicaRole::Voter), nodes(ReplicaRole::Learner));
        Self { range: descriptor.range, leader, voters, learners, usage }
    }
}

/// One replica takes the place of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub from: NodeId,
    pub to: NodeId,
    pub reason: Reason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Locality,
    Disk,
    Replicas,
    Bytes,
    Writes,
}

/// How badly a zone suits a replica, given the range's other replicas. Compared field by field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    breaks_rule: bool,
    /// No replica would be where the leader should be.
    misses_leader: bool,
    /// How much locality it shares with the others.
    overlap: u32,
}

/// The nodes that have the same locality.
#[derive(Clone, Debug)]
struct Zone {
    locality: Locality,
    /// With each zone.
    overlaps: Vec<u32>,
    /// Its live nodes with plenty of room, and their usage together.
    open: Vec<usize>,
    usage: Usage,
    /// How many of its nodes may get a replica for the sake of locality.
    usable: usize,
}

/// The nodes at one moment. Private functions name nodes and zones by their positions.
#[derive(Clone, Debug)]
pub struct Allocator {
    /// In the order of their ids.
    nodes: Vec<NodeFacts>,
    zone_of: Vec<usize>,
    zones: Vec<Zone>,
    scales: Scales,
    members: usize,
}

impl NodeFacts {
    fn takes(&self, room: Room) -> bool {
        self.status == Status::Live && self.room <= room
    }

    fn stays(&self) -> bool {
        self.status <= Status::Unavailable
    }
}

impl Allocator {
    /// A node that is not among `nodes` counts as dead.
    pub fn new(mut nodes: Vec<NodeFacts>) -> Self {
        nodes.sort_by_key(|facts| facts.node);
        let (mut zones, mut zone_of) = (Vec::<Zone>::new(), Vec::new());
        let mut known: HashMap<&Locality, usize> = HashMap::new();
        for (at, facts) in nodes.iter().enumerate() {
            let zone = *known.entry(&facts.locality).or_insert(zones.len());
            if zone == zones.len() {
                let (locality, usage) = (facts.locality.clone(), Usage::default());
                zones.push(Zone {
                    locality,
                    overlaps: Vec::new(),
                    open: Vec::new(),
                    usage,
                    usable: 0,
                });
            }
            zone_of.push(zone);
            let zone = &mut zones[zone];
            zone.usable += usize::from(facts.takes(Room::Low));
            if facts.takes(Room::Plenty) {
                zone.open.push(at);
                zone.usage = zone.usage + facts.usage;
            }
        }
        for zone in 0..zones.len() {
            let with = |other: &Zone| overlap(&zones[zone].locality, &other.locality);
            let overlaps = zones.iter().map(with).collect();
            zones[zone].overlaps = overlaps;
        }
        let live = nodes.iter().filter(|facts| facts.status == Status::Live);
        let scales = Scales::new(live.map(|facts| facts.usage));
        let members = nodes.iter().filter(|facts| facts.stays()).count();
        Self { nodes, zone_of, zones, scales, members }
    }

    /// The nodes that are neither dead nor leaving.
    pub fn members(&self) -> usize {
        self.members
    }

    pub fn node(&self, node: NodeId) -> Option<&NodeFacts> {
        self.position(node).map(|at| &self.nodes[at])
    }

    /// Counts `change` toward the usage of `node`, which has not reported it yet.
    pub fn add_usage(&mut self, node: NodeId, change: Usage) {
        let Some(at) = self.position(node) else { return };
        self.nodes[at].usage = self.nodes[at].usage + change;
        if self.nodes[at].takes(Room::Plenty) {
            let zone = &mut self.zones[self.zone_of[at]];
            zone.usage = zone.usage + change;
        }
    }

    /// The nodes that should be the range's voters: the present ones, unless some are lost or the rule asks for another
    /// number. A lost voter stays until another node can take its place.
    pub fn repair(&self, range: &RangeFacts, rule: &Rule) -> Vec<NodeId> {
        let known = range.voters.iter().filter_map(|node| self.position(*node));
        let mut kept: Vec<usize> = known.filter(|at| self.nodes[*at].stays()).collect();
        while kept.len() > rule.replicas {
            kept.remove(self.least_needed(range, rule, &kept));
        }
        let staying = kept.len();
        while kept.len() < rule.replicas
            && let Some((_, newcomer)) = self.newcomer(range, rule, &kept, Room::Scarce, 0)
        {
            kept.push(newcomer);
        }
        // An even number tolerates no more failures than one voter less, and has more voters that can fail.
        let present = range.voters.len().min(rule.replicas);
        if kept.len().is_multiple_of(2) && kept.len() > present.max(staying) {
            kept.pop();
        }
        let mut target: Vec<NodeId> = kept.iter().map(|at| self.nodes[*at].node).collect();
        if target.len() < present {
            let mut lost = range.voters.clone();
            lost.retain(|node| !target.contains(node));
            let status = |node: NodeId| self.node(node).map_or(Status::Dead, |facts| facts.status);
            lost.sort_by_key(|node| (*node != range.leader, status(*node)));
            target.extend(lost.into_iter().take(present - target.len()));
        }
        target
    }

    /// The nodes that should have non-voters, beside `voters`. Those of `present` keep theirs while they are away.
    pub fn nonvoters(&self, rule: &Rule, voters: &[NodeId], present: &[NodeId]) -> Vec<NodeId> {
        let is_wanted = |facts: &&NodeFacts| {
            let is_named = rule.wants_nonvoter(&facts.locality);
            // Gossip has no locality for a node that has been down since before this one started.
            let may_be_named = rule.has_nonvoters()
                && facts.status == Status::Unavailable
                && facts.locality == Locality::default();
            match present.contains(&facts.node) {
                true => facts.stays() && (is_named || may_be_named),
                false => is_named && facts.takes(Room::Low),
            }
        };
        let wanted = self.nodes.iter().filter(is_wanted).map(|facts| facts.node);
        wanted.filter(|node| !voters.contains(node)).collect()
    }

    /// The best move for a range that needs no repair, if any is worth its snapshot. `seed` varies the choice among
    /// equally good nodes.
    pub fn rebalance(&self, range: &RangeFacts, rule: &Rule, seed: u64) -> Option<Move> {
        let slots = self.slots(range, rule)?;
        let seed = mix(seed ^ mix(range.range.0));
        let forced = self.forced_move(range, rule, &slots, seed);
        // Each change of its leader delays advisory locks, and it is one range among many.
        if forced.is_some() || range.range == SYSTEM_RANGE {
            return forced;
        }
        let mut best: Option<(f64, Move)> = None;
        for slot in &slots {
            let (from, mean) = (&self.nodes[slot.at], self.mean(slot));
            if !balance::may_give(from.usage, mean) {
                continue;
            }
            for zone in &slot.equal {
                let open = &self.zones[*zone].open;
                let first = (seed >> 32) as usize;
                for sample in first..first + open.len().min(SAMPLE_MAX) {
                    let to = &self.nodes[open[sample % open.len()]];
                    if let Some((gain, reason)) =
                        self.scales.gain(range.usage, from.usage, to.usage, mean)
                        && best.is_none_or(|(most, _)| gain > most)
                        && !range.voters.contains(&to.node)
                    {
                        best = Some((gain, Move { from: from.node, to: to.node, reason }));
                    }
                }
            }
        }
        best.map(|(_, best)| best)
    }

    /// Whether a move that was chosen by older reports is still right.
    pub fn confirms(&self, range: &RangeFacts, rule: &Rule, chosen: &Move) -> bool {
        let slots = self.slots(range, rule).unwrap_or_default();
        let slot = slots.iter().find(|slot| self.nodes[slot.at].node == chosen.from);
        let (Some(slot), Some(at)) = (slot, self.position(chosen.to)) else { return false };
        let (from, to) = (&self.nodes[slot.at], &self.nodes[at]);
        let cost = self.cost(rule, self.zone_of[at], &slot.others);
        if range.voters.contains(&chosen.to) || cost.breaks_rule || cost > slot.cost {
            return false;
        }
        match chosen.reason {
            Reason::Locality => cost < slot.cost && to.takes(Room::Low),
            Reason::Disk => from.room >= Room::Scarce && to.takes(Room::Plenty),
            Reason::Replicas | Reason::Bytes | Reason::Writes => {
                let gain = self.scales.gain(range.usage, from.usage, to.usage, self.mean(slot));
                gain.is_some() && to.takes(Room::Plenty)
            }
        }
    }
}

/// One voter of a range, and where else it could be.
struct Slot {
    at: usize,
    /// The other voters.
    others: Vec<usize>,
    cost: Cost,
    /// The zones that suit it as well as its own, its own included.
    equal: Vec<usize>,
    /// A zone that suits it better has a node for it.
    is_misplaced: bool,
}

impl Allocator {
    fn position(&self, node: NodeId) -> Option<usize> {
        self.nodes.binary_search_by_key(&node, |facts| facts.node).ok()
    }

    fn cost(&self, rule: &Rule, zone: usize, others: &[usize]) -> Cost {
        let Zone { locality, overlaps, .. } = &self.zones[zone];
        let may_lead = |at: &usize| rule.leader_localities.admit(&self.nodes[*at].locality);
        let mut overlap = 0;
        for other in others {
            overlap += overlaps[self.zone_of[*other]];
        }
        Cost {
            breaks_rule: !rule.localities.admit(locality),
            misses_leader: !rule.leader_localities.admit(locality) && !others.iter().any(may_lead),
            overlap,
        }
    }

    /// `None` if nothing may move: the range is not settled, or the cluster is too small to tolerate a failure.
    fn slots(&self, range: &RangeFacts, rule: &Rule) -> Option<Vec<Slot>> {
        if !range.learners.is_empty()
            || range.voters.len() > rule.replicas
            || self.members < REPLICAS_DEFAULT
        {
            return None;
        }
        let live = |node: &NodeId| {
            self.position(*node).filter(|at| self.nodes[*at].status == Status::Live)
        };
        let voters: Vec<usize> = range.voters.iter().map(live).collect::<Option<_>>()?;
        let mut slots: Vec<Slot> =
            (0..voters.len()).map(|nth| self.slot(rule, &voters, nth)).collect();
        // Of equal moves the first is taken, and the leader's own replica also costs a transfer.
        slots.sort_by_key(|slot| self.nodes[slot.at].node == range.leader);
        Some(slots)
    }

    fn slot(&self, rule: &Rule, voters: &[usize], nth: usize) -> Slot {
        let mut others = voters.to_vec();
        let at = others.remove(nth);
        let cost = self.cost(rule, self.zone_of[at], &others);
        let (mut equal, mut is_misplaced) = (Vec::new(), false);
        for zone in 0..self.zones.len() {
            let there = self.cost(rule, zone, &others);
            if there.breaks_rule {
                continue;
            }
            if there == cost {
                equal.push(zone);
            } else if there < cost {
                let is_taken =
                    |at: &&usize| self.zone_of[**at] == zone && self.nodes[**at].takes(Room::Low);
                is_misplaced |= self.zones[zone].usable > voters.iter().filter(is_taken).count();
            }
        }
        Slot { at, others, cost, equal, is_misplaced }
    }

    /// The mean usage of the voter's node and of those that could take its replica.
    fn mean(&self, slot: &Slot) -> Usage {
        let (mut sum, mut count) = (Usage::default(), 0);
        for zone in &slot.equal {
            (sum, count) = (sum + self.zones[*zone].usage, count + self.zones[*zone].open.len());
        }
        let is_counted = |at: usize| {
            self.nodes[at].takes(Room::Plenty) && slot.equal.contains(&self.zone_of[at])
        };
        for other in &slot.others {
            if is_counted(*other) {
                (sum, count) = (sum - self.nodes[*other].usage, count - 1);
            }
        }
        if !is_counted(slot.at) {
            (sum, count) = (sum + self.nodes[slot.at].usage, count + 1);
        }
        sum.divided_by(count)
    }

    /// A move that locality or a disk asks for, whatever it does to the balance.
    fn forced_move(
        &self,
        range: &RangeFacts,
        rule: &Rule,
        slots: &[Slot],
        seed: u64,
    ) -> Option<Move> {
        let misplaced = slots.iter().filter(|slot| slot.is_misplaced);
        let worst =
            misplaced.max_by_key(|slot| (slot.cost, self.nodes[slot.at].usage.replicas as u64));
        let for_locality = worst.map(|slot| (slot, Room::Low, Reason::Locality));
        let crowded = slots.iter().filter(|slot| self.nodes[slot.at].room >= Room::Scarce);
        let for_disk = crowded.map(|slot| (slot, Room::Plenty, Reason::Disk));
        for_locality.into_iter().chain(for_disk).find_map(|(slot, room, reason)| {
            let (cost, to) = self.newcomer(range, rule, &slot.others, room, seed)?;
            let (from, to) = (self.nodes[slot.at].node, self.nodes[to].node);
            (cost <= slot.cost).then_some(Move { from, to, reason })
        })
    }

    /// The node for one more voter beside `others`. A learner is preferred, since its snapshot is under way. Among
    /// equals the choice is random and favors nodes with fewer replicas: many leaders decide by the same reports.
    fn newcomer(
        &self,
        range: &RangeFacts,
        rule: &Rule,
        others: &[usize],
        room: Room,
        seed: u64,
    ) -> Option<(Cost, usize)> {
        let costs: Vec<Cost> =
            (0..self.zones.len()).map(|zone| self.cost(rule, zone, others)).collect();
        let mut best: Option<(Cost, bool, Room)> = None;
        let mut equals = Vec::new();
        for (at, facts) in self.nodes.iter().enumerate() {
            let cost = costs[self.zone_of[at]];
            if cost.breaks_rule || best.is_some_and(|(lowest, ..)| cost > lowest) {
                continue;
            }
            let is_learner = range.learners.contains(&facts.node);
            let may_take = facts.takes(room) || (is_learner && facts.status == Status::Late);
            if !may_take || others.contains(&at) || range.voters.contains(&facts.node) {
                continue;
            }
            let rank = (cost, !is_learner, facts.room);
            if best.is_none_or(|best| rank < best) {
                best = Some(rank);
                equals.clear();
            }
            if best == Some(rank) {
                equals.push(at);
            }
        }
        let (cost, ..) = best?;
        let replicas = |at: &usize| self.nodes[*at].usage.replicas as u64;
        let most = equals.iter().map(replicas).max()?;
        let weight = |at: &usize| (most - replicas(at) + 1).pow(2);
        let mut left = mix(seed ^ mix(range.range.0 + others.len() as u64))
            % equals.iter().map(weight).sum::<u64>();
        for at in equals {
            match left.checked_sub(weight(&at)) {
                Some(rest) => left = rest,
                None => return Some((cost, at)),
            }
        }
        None
    }

    /// The position in `voters` of the one to remove when there are too many.
    fn least_needed(&self, range: &RangeFacts, rule: &Rule, voters: &[usize]) -> usize {
        let surplus = |nth: &usize| {
            let (slot, facts) = (self.slot(rule, voters, *nth), &self.nodes[voters[*nth]]);
            let tie = mix(range.range.0 ^ mix(facts.node.0));
            (
                facts.status,
                slot.cost,
                facts.room,
                facts.node != range.leader,
                facts.usage.replicas as u64,
                tie,
            )
        };
        (0..voters.len()).max_by_key(surplus).unwrap_or_default()
    }
}

/// A shared tier outweighs any number of narrower ones in a range of seven replicas.
fn overlap(one: &Locality, other: &Locality) -> u32 {
    (0..one.shared_tiers(other).min(7)).map(|tier| 1u32 << (24 - 4 * tier)).sum()
}

/// SplitMix64's output function.
fn mix(value: u64) -> u64 {
    let mut mixed = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
