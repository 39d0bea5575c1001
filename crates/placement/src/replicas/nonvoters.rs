//! Each leader keeps the non-voters of its ranges on the nodes that their rules name.
//!
//! A round runs in a task of its own, so that no repair of voters waits for a site behind a slow link. A range gets no new
//! non-voter while its voters are changing.

use crate::allocator::{Allocator, RangeFacts};
use crate::pool::rule_of;
use crate::replicas::ReplicaMover;
use cluster::Peer;
use core_domain::NodeId;
use core_domain::placement::Rules;
use futures::StreamExt;
use replication::{Leadership, Replica, nonvoters};
use std::sync::Arc;
use tokio::task::JoinHandle;

const RANGES_AT_ONCE: usize = 8;

/// `None` if no range that is led here has non-voters, or should have any.
pub(super) fn start_round(mover: &Arc<ReplicaMover>) -> Option<JoinHandle<()>> {
    let rules = mover.pool.rules()?;
    let mut replicas = mover.node.store.groups();
    replicas.retain(|replica| {
        let range = replica.descriptor();
        let is_concerned =
            rules.at(&range.span.start).has_nonvoters() || range.nonvoters().next().is_some();
        is_concerned && replica.leadership() != Leadership::Follower
    });
    if replicas.is_empty() {
        return None;
    }
    let peers = mover.node.peers();
    let allocator = mover.pool.allocator(&peers, &mover.pool.reports());
    let round = Round { mover: mover.clone(), rules, peers, allocator };
    Some(tokio::spawn(round.run(replicas)))
}

struct Round {
    mover: Arc<ReplicaMover>,
    rules: Arc<Rules>,
    peers: Vec<Peer>,
    allocator: Allocator,
}

impl Round {
    async fn run(self, replicas: Vec<Arc<Replica>>) {
        let placing: Vec<_> = replicas.into_iter().map(|replica| self.place(replica)).collect();
        let mut placing = futures::stream::iter(placing).buffer_unordered(RANGES_AT_ONCE);
        while placing.next().await.is_some() {}
    }

    async fn place(&self, replica: Arc<Replica>) {
        let (mover, descriptor) = (&self.mover, replica.descriptor());
        let (range, span) = (descriptor.range, &descriptor.span);
        // The repair splits a range with two rules first.
        if mover.pins.contains(range) || self.rules.boundary_within(span).is_some() {
            return;
        }
        let rule = rule_of(&self.rules, &descriptor, self.allocator.members());
        let facts = RangeFacts::new(&descriptor, mover.node.id(), mover.pool.usage_of(range));
        let present: Vec<NodeId> = descriptor.nonvoters().map(|place| place.node).collect();
        let mut target = self.allocator.nonvoters(&rule, &facts.voters, &present);
        let voters = self.allocator.repair(&facts, &rule);
        let is_settled = facts.learners.is_empty()
            && voters.len() == facts.voters.len()
            && voters.iter().all(|node| facts.voters.contains(node));
        target.retain(|node| is_settled || present.contains(node));
        let is_up = |node: NodeId| mover.pool.is_up(node, &self.peers);
        if let Err(error) = nonvoters::reconcile(&replica, span, &target, &self.peers, &is_up).await
        {
            tracing::info!(%range, %error, "failed to place a range's non-voters: will retry");
        }
    }
}
