//! Adds and removes the replicas that do not vote.
//!
//! ```text
//! an empty replica ─▶ a Raft learner ─▶ marked as a non-voter in the descriptor ─▶ its snapshot arrives, unawaited
//! ```
//!
//! Raft's membership has no place for the mark, so it is a command of its own. If the leader fails before it, the next
//! one finds a learner that no move needs, removes it, and starts again.

use super::membership::IsUp;
use super::{Leadership, Replica};
use crate::descriptor::{RangeDescriptor, ReplicaRole};
use crate::error::Result;
use crate::raft_types::Place;
use cluster::Peer;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::version::Feature;
use core_domain::{NodeId, ReplicaId, Span};
use std::collections::BTreeSet;

/// At the leader: brings the range's non-voters to the nodes of `target`, as far as it can now. Nodes with another kind of
/// replica are passed over. Changes nothing unless the range still has `span`, for whose rule the target was chosen.
///
/// # Errors
/// A step has failed. The next call goes on from there.
pub async fn reconcile(
    leader: &Replica,
    span: &Span,
    target: &[NodeId],
    peers: &[Peer],
    is_up: IsUp<'_>,
) -> Result<()> {
    if !leader.allows(Feature::NonVoters) {
        return Ok(());
    }
    // Without the lock: a slow non-voter must not keep a merge or a repair from taking it.
    leader.restore_missing(|role| role == ReplicaRole::NonVoter, peers, is_up).await;
    let spare = outside(&leader.descriptor(), target);
    if !spare.is_empty() && !is_planted(PlantedBug::NonVotersOutliveTheirRule) {
        let Some(_changing) = try_change(leader, span) else { return Ok(()) };
        tracing::info!(range = %leader.range(), ?spare, "removing non-voters");
        leader.remove_learners(spare).await?;
    }
    let mut outcome = Ok(());
    for peer in peers {
        let is_missing =
            target.contains(&peer.node) && leader.descriptor().replica_on(peer.node).is_none();
        if is_missing && is_up(peer.node) {
            let Some(_changing) = try_change(leader, span) else { break };
            // One node that refuses must not keep the others waiting.
            let added = add(leader, peer.node, &peer.address).await;
            outcome = outcome.and(added);
        }
    }
    outcome
}

fn outside(range: &RangeDescriptor, target: &[NodeId]) -> BTreeSet<ReplicaId> {
    let spare = range.nonvoters().filter(|place| !target.contains(&place.node));
    spare.map(|place| place.replica).collect()
}

fn try_change<'a>(leader: &'a Replica, span: &Span) -> Option<tokio::sync::MutexGuard<'a, ()>> {
    let changing = leader.changing.try_lock().ok()?;
    let is_current =
        leader.leadership() != Leadership::Follower && leader.descriptor().span == *span;
    is_current.then_some(changing)
}

async fn add(leader: &Replica, node: NodeId, address: &str) -> Result<()> {
    // It ends the writes without a log entry, which the new replica would miss (rule 13).
    let _change = leader.begin_change().await;
    let id = leader.create_empty(node, address).await?;
    tracing::info!(range = %leader.range(), replica = %id, %node, "adding a non-voter");
    let running = leader.running();
    let place = Place { node, address: address.to_owned() };
    let added = running.raft.add_learner(id, place, false);
    let added = tokio::time::timeout(leader.tuning().propose_timeout, added).await;
    let added = added.map_err(|_| leader.unknown("no quorum answered in time"))?;
    added.map_err(|error| leader.write_error(error))?;
    let mut marked = (*leader.descriptor()).clone();
    if let Some(place) = marked.replicas.iter_mut().find(|place| place.replica == id) {
        place.role = ReplicaRole::NonVoter;
    }
    leader.update_descriptor(marked).await
}
