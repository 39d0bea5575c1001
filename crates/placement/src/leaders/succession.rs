//! A leader whose node has fallen silent is succeeded as soon as its lease allows, not only when its followers
//! would campaign by themselves.
//!
//! ```text
//! its last answer ──0.9 s──▶ the first of the other voters asks every 0.1 s ──▶ the lease lapses: elected
//!                 ──1.1 s──▶ the second one asks, too
//! ```
//!
//! Nobody is elected on suspicion alone: openraft asks nobody while this replica's own lease for the leader lives,
//! and the others refuse while they hear it. A group at rest wakes up by the first campaign.
//!
//! Who has voted waits for the outcome: a second candidate would depose the first one before its followers hear of
//! it, and have too short a log to win itself. If nobody wins, all this goes on. Of a right half that was split off a moment
//! ago, all get their replicas when everybody's time has come already: the first one still has a head start.

use crate::liveness::SILENCE;
use crate::node::LocalNode;
use core_domain::NodeId;
use replication::RangeDescriptor;
use std::collections::HashMap;
use std::sync::Weak;
use std::time::Duration;

/// Leases have nearly lapsed by then.
const QUIET_MIN: Duration = Duration::from_millis(900);
/// The followers have campaigned by themselves by then.
const QUIET_MAX: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(100);
/// By how much each next voter waits longer: the one before it may lack entries, or be slow.
const TURN: Duration = Duration::from_millis(100);

/// Waits for nothing else: what needs a leader stands still meanwhile.
pub(crate) async fn watch(node: Weak<LocalNode>) {
    let mut pause = INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        let Some(node) = node.upgrade() else { return };
        let mut quiet = node.liveness.quiet();
        quiet.retain(|_, quiet| *quiet < QUIET_MAX);
        let longest = quiet.values().max().copied().unwrap_or_default();
        if longest >= QUIET_MIN {
            succeed_silent_leaders(&node, &quiet).await;
        }
        pause = QUIET_MIN.saturating_sub(longest).max(INTERVAL);
    }
}

/// `quiet`: for how long nothing was heard of the other nodes.
async fn succeed_silent_leaders(local: &LocalNode, quiet: &HashMap<NodeId, Duration>) {
    for replica in local.store.groups() {
        let range = replica.descriptor();
        let quiet = |node: NodeId| Some((node, *quiet.get(&node)?));
        let silent = match replica.leader() {
            Some(leader) => quiet(leader.node),
            // An election has come to nothing.
            None => {
                let voters = range.voters().filter_map(|place| quiet(place.node));
                voters.max_by_key(|(_, quiet)| *quiet)
            }
        };
        if let Some((silent, quiet)) = silent.filter(|(_, quiet)| *quiet >= QUIET_MIN)
            && is_turn(&range, local.id(), silent, quiet, replica.age())
            && let Err(error) = replica.campaign().await
        {
            tracing::debug!(range = %replica.range(), %error, "no campaign");
        }
    }
}

/// `age`: of the replica here.
fn is_turn(
    range: &RangeDescriptor,
    here: NodeId,
    silent: NodeId,
    quiet: Duration,
    age: Duration,
) -> bool {
    let mut heirs = range.voters().map(|place| place.node).filter(|node| *node != silent);
    match heirs.position(|node| node == here) {
        Some(0) => true,
        Some(turn) => quiet >= SILENCE + TURN * turn as u32 && age >= 2 * TURN * turn as u32,
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{Generation, Key, RangeId, ReplicaId, Span};
    use replication::{ReplicaPlace, ReplicaRole};

    #[test]
    fn one_voter_after_the_other_seeks_to_succeed() {
        let place = |node: u64| ReplicaPlace {
            replica: ReplicaId(node),
            node: NodeId(node),
            address: String::new(),
            role: if node == 4 { ReplicaRole::Learner } else { ReplicaRole::Voter },
        };
        let range = RangeDescriptor {
            range: RangeId(7),
            span: Span::new(Key::MIN, Key::MIN),
            generation: Generation(1),
            replicas: (1..=4).map(place).collect(),
            next_replica: ReplicaId(5),
        };
        let turn = |node, quiet, age| {
            let [quiet, age] = [quiet, age].map(Duration::from_millis);
            is_turn(&range, NodeId(node), NodeId(1), quiet, age)
        };
        assert!(turn(2, 900, 9000) && !turn(3, 1000, 9000) && turn(3, 1100, 9000));
        assert!(turn(2, 1200, 0) && !turn(3, 1200, 100) && turn(3, 1200, 200), "a new replica");
        assert!(!turn(4, 4000, 9000), "a learner");
    }
}
