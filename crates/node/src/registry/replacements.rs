//! Notices that a node has been replaced, and makes every node stop expecting it.
//!
//! ```text
//! the system range's leader   a node is gone for good, and no range names it ─▶ removed (departures.rs)
//!                             a removed node is up ─▶ it is a member again
//! every node                  reads the record ─▶ removed nodes leave its list of members while they are down
//! ```
//!
//! A removal takes nothing from the node, and no guarantee rests on it: a node that was only cut off returns like one that
//! has just joined.

use crate::decommission::Decommissions;
use crate::registry::departures::Departures;
use crate::registry::{self, departures};
use anyhow::Result;
use core_domain::placement::REPLICAS_DEFAULT;
use core_domain::services::Tracker;
use core_domain::{NodeId, NodeState};
use replication::{Leadership, SYSTEM_RANGE};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(2);

struct Replacements {
    node: Arc<Decommissions>,
    server: Arc<sql::Server>,
    /// The nodes that are down, and when this one noticed.
    down_since: BTreeMap<NodeId, Instant>,
    /// The lost or removed nodes that the last round found up. Gossip may show a node as up for a moment after its end.
    seemed_back: BTreeSet<NodeId>,
    /// The nodes that had left when the version rose, and have not been up since.
    left_unrecorded: BTreeSet<NodeId>,
}

/// Follows the registry for as long as the node runs.
pub async fn follow(node: Arc<Decommissions>, server: Arc<sql::Server>, tracker: Tracker) {
    let mut replacements = Replacements {
        node,
        server,
        down_since: BTreeMap::new(),
        seemed_back: BTreeSet::new(),
        left_unrecorded: BTreeSet::new(),
    };
    loop {
        tracker.begin_step();
        let outcome = replacements.round().await;
        tracker.end_attempt(outcome.as_ref().err().map(crate::registry::blocker_of));
        if let Err(error) = outcome {
            tracing::debug!("failed to follow the registry's departures: will retry: {error:#}");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

impl Replacements {
    async fn round(&mut self) -> Result<()> {
        let node = self.node.clone();
        // Also on followers, so that a change of the leader does not start the timeout again.
        self.note_down(node.membership.peers().into_iter().map(|peer| peer.node));
        if node.has_unrecorded.load(Ordering::Relaxed) {
            let registered = registry::addresses(&*node.coordinator).await?.into_keys();
            let states = node.membership.peers().into_iter().map(|peer| (peer.node, peer.state));
            self.left_unrecorded = left_by_gossip(registered, &states.collect());
            node.has_unrecorded.store(false, Ordering::Relaxed);
        }
        self.left_unrecorded.retain(|id| !node.membership.is_up(*id));
        let departures = node.follow_registry().await?;
        let system = node.store.group(SYSTEM_RANGE);
        if system.is_none_or(|own| own.leadership() == Leadership::Follower) {
            return Ok(());
        }
        let mut addresses = registry::addresses(&*node.coordinator).await?;
        addresses.extend(node.membership.peers().into_iter().map(|peer| (peer.node, peer.address)));
        self.note_down(addresses.keys().copied());
        let absent = departures.removed.union(&departures.lost).copied();
        let up: BTreeSet<NodeId> = absent.filter(|id| node.membership.is_up(*id)).collect();
        let back = &up & &self.seemed_back;
        self.seemed_back = up;
        let replaced = self.replaced(&addresses, &departures).await?;
        if back.is_empty() && replaced.is_empty() {
            return Ok(());
        }
        for id in &replaced {
            self.server.forget_listeners_of(*id).await?;
        }
        tracing::info!(?replaced, ?back, "updating the nodes that the cluster expects");
        let edit = move |departures: &mut Departures| {
            departures.lost.retain(|id| !back.contains(id));
            departures.removed.retain(|id| !back.contains(id));
            departures.removed.extend(&replaced);
        };
        departures::change(&*node.coordinator, edit).await?;
        node.follow_registry().await.map(drop)
    }

    fn note_down(&mut self, known: impl Iterator<Item = NodeId>) {
        for id in known {
            self.down_since.entry(id).or_insert_with(Instant::now);
        }
        self.down_since.retain(|id, _| !self.node.membership.is_up(*id));
    }

    /// The nodes among `addresses` that can be removed now.
    async fn replaced(
        &self,
        addresses: &BTreeMap<NodeId, String>,
        departures: &Departures,
    ) -> Result<BTreeSet<NodeId>> {
        let (coordinator, membership) = (&self.node.coordinator, &self.node.membership);
        let timeout = self.server.system_settings().borrow().duration("dead_node_timeout");
        // With fewer, the ranges have lost copies that no node has made up for, as after a recovery.
        let has_enough =
            coordinator.placement().pool.staying(&departures.leaving).len() >= REPLICAS_DEFAULT;
        let is_gone = |id: NodeId, since: Instant| {
            let has_taken_over = |(other, address): (&NodeId, &String)| {
                *other > id && addresses.get(&id) == Some(address) && membership.is_up(*other)
            };
            departures.leaving.contains(&id)
                || self.left_unrecorded.contains(&id)
                || addresses.iter().any(has_taken_over)
                || (has_enough && (departures.lost.contains(&id) || since.elapsed() >= timeout))
        };
        let down = self.down_since.iter().filter(|(id, _)| !departures.removed.contains(id));
        let mut gone: BTreeSet<NodeId> =
            down.filter(|(id, since)| is_gone(**id, **since)).map(|(id, _)| *id).collect();
        if gone.is_empty() {
            return Ok(gone);
        }
        // A range that has no replica left cannot tell which node had it.
        let census = coordinator.placement().census().await;
        let is_complete = coordinator.placement().gc.misses_nothing(&census).await?;
        gone.retain(|id| is_complete && census.replicas_on(*id) == 0);
        Ok(gone)
    }
}

/// The `registered` nodes that a cluster without a record of departures does not expect: gossip has forgotten them, or
/// knows them as decommissioned.
fn left_by_gossip(
    registered: impl Iterator<Item = NodeId>,
    states: &BTreeMap<NodeId, NodeState>,
) -> BTreeSet<NodeId> {
    registered
        .filter(|id| matches!(states.get(id), None | Some(NodeState::Decommissioned)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forgotten_and_decommissioned_nodes_have_left_but_dead_ones_have_not() {
        let states = BTreeMap::from([
            (NodeId(1), NodeState::Live),
            (NodeId(2), NodeState::Dead),
            (NodeId(3), NodeState::Decommissioned),
        ]);
        let left = left_by_gossip((1..=4).map(NodeId), &states);
        assert_eq!(left, BTreeSet::from([NodeId(3), NodeId(4)]));
    }
}
