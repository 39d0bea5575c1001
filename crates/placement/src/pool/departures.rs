//! Whether the nodes that stay can take the replicas of those that are decommissioned.

use crate::allocator::Room;
use crate::pool::{NodePool, rule_of};
use cluster::Peer;
use core_domain::placement::{REPLICAS_DEFAULT, Rule, Rules};
use core_domain::{NodeId, NodeState, RangeId};
use replication::RangeDescriptor;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// A replica that no node can take over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// The leaving node that has the replica.
    pub node: NodeId,
    pub range: RangeId,
    pub rule: Rule,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "range {} needs {} replicas", self.range.0, self.rule.replicas)?;
        if !self.rule.localities.is_empty() {
            write!(f, " in {}", self.rule.localities)?;
        }
        write!(f, ", and no other live node can take the one on node {}", self.node.0)
    }
}

impl NodePool {
    /// Takes note of the nodes that the registry records as decommissioned. The replicas of one that is down are replaced
    /// without waiting for `dead_node_timeout`.
    pub fn note_leaving(&self, nodes: BTreeSet<NodeId>) {
        *self.leaving.lock() = nodes;
    }

    /// The same for the nodes that the registry records as lost.
    pub fn note_lost(&self, nodes: BTreeSet<NodeId>) {
        *self.lost.lock() = nodes;
    }

    /// The nodes that are decommissioned, by the registry or by gossip.
    pub fn leaving(&self) -> BTreeSet<NodeId> {
        let mut leaving = self.leaving.lock().clone();
        let peers = self.node.peers().into_iter();
        leaving.extend(
            peers.filter(|peer| peer.state == NodeState::Decommissioned).map(|peer| peer.node),
        );
        leaving
    }

    /// The live nodes that are not among `leaving`. A suspect node may only be late.
    pub fn staying(&self, leaving: &BTreeSet<NodeId>) -> Vec<Peer> {
        let mut peers = self.node.peers();
        peers.retain(|peer| {
            matches!(peer.state, NodeState::Live | NodeState::Suspect)
                && !leaving.contains(&peer.node)
        });
        peers
    }

    /// The voters of `ranges` on the `leaving` nodes that could not be replaced now.
    pub fn shortages<'a>(
        &self,
        ranges: impl Iterator<Item = &'a RangeDescriptor>,
        leaving: &BTreeSet<NodeId>,
    ) -> Vec<Shortage> {
        let rules = self.rules().unwrap_or_else(|| Arc::new(Rules::new(REPLICAS_DEFAULT)));
        let (staying, reports) = (self.staying(leaving), self.reports());
        let has_room = |node| reports.get(&node).is_none_or(|report| report.room < Room::Full);
        let mut shortages = Vec::new();
        for range in ranges {
            let rule = rule_of(&rules, range, staying.len());
            let voters: Vec<NodeId> = range.voters().map(|place| place.node).collect();
            let can_hold = |peer: &&Peer| {
                voters.contains(&peer.node)
                    || (rule.localities.admit(&peer.locality) && has_room(peer.node))
            };
            if staying.iter().filter(can_hold).count() < voters.len().min(rule.replicas) {
                let stuck = voters.into_iter().filter(|node| leaving.contains(node));
                shortages.extend(stuck.map(|node| Shortage {
                    node,
                    range: range.range,
                    rule: rule.clone(),
                }));
            }
        }
        shortages
    }
}
