//! Which nodes a leadership may go to, by the range's rule and by the requests that nodes serve. Used by `mod.rs`.
//!
//! ```text
//! leader_localities   a leader outside them goes there, and nothing but its node's health takes it out again
//! requests            a node that serves over 1.25 times the mean gives a busy range to one that serves less
//! ```
//!
//! Spreading by count gives no busy range to a node that would then be over that limit, so the two do not undo each other.

use crate::node::LocalNode;
use crate::pool::NodePool;
use core_domain::placement::Rules;
use core_domain::{Locality, NodeId, RangeId};
use replication::{Replica, SYSTEM_RANGE};
use std::collections::HashMap;
use std::sync::Arc;

/// The most that a node should serve, in multiples of the mean.
const REQUESTS_RATIO_MAX: f64 = 1.25;
/// A node that serves fewer requests in a second is not overloaded, whatever the others do.
const REQUESTS_MIN: f64 = 200.0;
/// A range is busy from this share of a node's limit on.
const BUSY_SHARE: f64 = 0.05;
/// The two nodes must differ by this many times the range's requests. At 1, they would only swap places.
const MARGIN: f64 = 1.5;

/// What is known at one moment.
pub(super) struct LeaderChoice {
    here: NodeId,
    rules: Option<Arc<Rules>>,
    localities: HashMap<NodeId, Locality>,
    requests: Requests,
}

/// Requests in a second.
struct Requests {
    by_node: HashMap<NodeId, f64>,
    /// Of the ranges that are led here.
    by_range: HashMap<RangeId, f64>,
    limit: f64,
}

impl LeaderChoice {
    pub fn new(node: &LocalNode, pool: &NodePool) -> Self {
        let by_node =
            pool.reports().into_values().map(|report| (report.node, report.requests)).collect();
        Self {
            here: node.id(),
            rules: pool.rules(),
            localities: node.peers().into_iter().map(|peer| (peer.node, peer.locality)).collect(),
            requests: Requests::new(by_node, pool.requests_by_range()),
        }
    }

    /// Whether the range's rule wants its leader on a node like `node`.
    pub fn suits(&self, replica: &Replica, node: NodeId) -> bool {
        let Some(rules) = &self.rules else { return true };
        let wanted = match replica.range() {
            SYSTEM_RANGE => &rules.default_rule().leader_localities,
            _ => &rules.at(&replica.descriptor().span.start).leader_localities,
        };
        wanted.is_empty()
            || self.localities.get(&node).is_some_and(|locality| wanted.admit(locality))
    }

    /// Whether `node` suits the range no worse than this one.
    pub fn permits(&self, replica: &Replica, node: NodeId) -> bool {
        self.suits(replica, node) || !self.suits(replica, self.here)
    }

    /// For a leadership that has to go: those of `nodes` that suit it, or else all of them.
    pub fn best_of(&self, replica: &Replica, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        if nodes.iter().any(|node| self.suits(replica, *node)) {
            nodes.retain(|node| self.suits(replica, *node));
        }
        nodes
    }

    pub fn would_overload(&self, range: RangeId, node: NodeId) -> bool {
        self.requests.would_overload(range, node)
    }

    /// The transfer that relieves this node most, if it is overloaded. `ranges` come with the nodes that could lead them.
    pub fn relief(&self, ranges: &[(RangeId, Vec<NodeId>)]) -> Option<(RangeId, NodeId)> {
        self.requests.relief(self.here, ranges)
    }
}

impl Requests {
    fn new(by_node: HashMap<NodeId, f64>, by_range: HashMap<RangeId, f64>) -> Self {
        let mean = by_node.values().sum::<f64>() / by_node.len().max(1) as f64;
        Self { by_node, by_range, limit: REQUESTS_MIN.max(REQUESTS_RATIO_MAX * mean) }
    }

    fn of_busy(&self, range: RangeId) -> Option<f64> {
        self.by_range.get(&range).copied().filter(|requests| *requests >= BUSY_SHARE * self.limit)
    }

    fn would_overload(&self, range: RangeId, node: NodeId) -> bool {
        let theirs = self.by_node.get(&node).copied().unwrap_or_default();
        self.of_busy(range).is_some_and(|requests| theirs + requests > self.limit)
    }

    fn relief(&self, here: NodeId, ranges: &[(RangeId, Vec<NodeId>)]) -> Option<(RangeId, NodeId)> {
        let own = self.by_node.get(&here).copied().filter(|own| *own > self.limit)?;
        let transfers =
            ranges.iter().flat_map(|(range, nodes)| nodes.iter().map(|node| (*range, *node)));
        let gains = transfers.filter_map(|(range, node)| {
            let (requests, theirs) = (self.of_busy(range)?, self.by_node.get(&node)?);
            let gain = requests * (own - theirs - MARGIN * requests);
            (gain > 0.0).then_some((gain, (range, node)))
        });
        gains.max_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, transfer)| transfer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads ranges with these requests, numbered from 1, and the other two nodes serve 100 each.
    fn leading(ranges: &[f64]) -> (Requests, Vec<(RangeId, Vec<NodeId>)>) {
        let by_node =
            [(NodeId(1), ranges.iter().sum::<f64>()), (NodeId(2), 100.0), (NodeId(3), 100.0)];
        let by_range: HashMap<RangeId, f64> =
            (1..).map(RangeId).zip(ranges.iter().copied()).collect();
        let takers = by_range.keys().map(|range| (*range, vec![NodeId(2)])).collect();
        (Requests::new(by_node.into(), by_range), takers)
    }

    #[test]
    fn an_overloaded_node_gives_a_busy_range_away_unless_that_only_moves_the_problem() {
        let relief = |ranges: &[f64]| {
            let (requests, takers) = leading(ranges);
            requests.relief(NodeId(1), &takers)
        };
        assert_eq!(relief(&[5.0, 900.0, 1500.0]), Some((RangeId(2), NodeId(2))));
        assert_eq!(relief(&[5.0, 2400.0]), None);
        assert_eq!(relief(&[90.0, 90.0]), None);
    }

    #[test]
    fn spreading_by_count_may_move_only_what_overloads_no_node() {
        let (requests, _) = leading(&[5.0, 2400.0]);
        assert!(!requests.would_overload(RangeId(1), NodeId(2)));
        assert!(requests.would_overload(RangeId(2), NodeId(2)));
    }
}
