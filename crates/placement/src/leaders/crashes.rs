//! Starts early elections for the ranges of a node that refuses connections, as a crashed process does.
//!
//! ```text
//! a heartbeat is overdue ─▶ probe the node ─▶ refused ─▶ each round: campaign where the lease has ended, awake ranges first
//! ```
//!
//! A node that is frozen or cut off refuses nothing, and cannot be told from a slow one. `succession.rs` deals with it later.

use crate::node::LocalNode;
use core_domain::NodeId;
use futures::future::join_all;
use replication::Replica;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// A little more than the time between two heartbeats, and less than the shortest lease.
const OVERDUE: Duration = Duration::from_millis(275);
/// The ordinary elections have begun for all ranges by then.
const SILENCE_MAX: Duration = Duration::from_secs(3);
const ROUND: Duration = Duration::from_millis(10);
/// A node that has not refused its probe gets no other for so long.
const PROBE_PAUSE: Duration = Duration::from_millis(100);
/// By how much each next voter waits longer, so that two seldom campaign at once.
const TURN: Duration = Duration::from_millis(20);
/// More elections at once would delay the ranges that clients are waiting for.
const QUIESCED_PER_ROUND: usize = 16;

pub(crate) async fn watch(local: Weak<LocalNode>) {
    let mut suspects: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
    while let Some(node) = local.upgrade() {
        suspects.retain(|_, task| !task.is_finished());
        let mut pause = OVERDUE;
        for (other, quiet) in node.liveness.quiet() {
            if quiet < OVERDUE {
                pause = pause.min(OVERDUE - quiet);
            } else if quiet < SILENCE_MAX {
                suspects
                    .entry(other)
                    .or_insert_with(|| tokio::spawn(suspect(local.clone(), other)));
            }
        }
        drop(node);
        sleep(pause.max(ROUND)).await;
    }
}

/// Ends when `other` is heard again, or has been silent for long.
async fn suspect(local: Weak<LocalNode>, other: NodeId) {
    // Since when this node could have campaigned, by range.
    let mut free_since = BTreeMap::new();
    while let Some(node) = local.upgrade() {
        let quiet = node.liveness.quiet().get(&other).copied();
        let address = node.liveness.others().into_iter().find(|(known, _)| *known == other);
        let (Some(quiet), Some((_, address))) = (quiet, address) else { return };
        if !(OVERDUE..SILENCE_MAX).contains(&quiet) {
            return;
        }
        let is_refused = node.store.probe(other, &address).await;
        if is_refused {
            let mut due = node.store.groups();
            due.retain(|replica| {
                let Some(turn) = turn_to_succeed(replica, other) else {
                    // Two voters that have deferred to each other take turns again, or they would collide at each attempt.
                    free_since.remove(&replica.range());
                    return false;
                };
                free_since.entry(replica.range()).or_insert_with(Instant::now).elapsed() >= turn
            });
            campaign(due, other).await;
        }
        drop(node);
        sleep(if is_refused { ROUND } else { PROBE_PAUSE }).await;
    }
}

/// How long `replica` leaves to other voters. `None` if it is not to campaign now.
fn turn_to_succeed(replica: &Replica, crashed: NodeId) -> Option<Duration> {
    if replica.leader().is_some_and(|leader| leader.node != crashed) {
        return None;
    }
    let range = replica.descriptor();
    let mut voters: Vec<NodeId> = range.voters().map(|place| place.node).collect();
    voters.remove(voters.iter().position(|node| *node == crashed)?);
    let position = voters.iter().position(|node| *node == replica.node())?;
    replica.may_campaign_early().then(|| TURN * position as u32)
}

async fn campaign(due: Vec<Arc<Replica>>, crashed: NodeId) {
    let (quiesced, awake): (Vec<_>, Vec<_>) = due.iter().partition(|replica| replica.is_at_rest());
    let chosen = awake.into_iter().chain(quiesced.into_iter().take(QUIESCED_PER_ROUND));
    let campaigns = chosen.map(|replica| async move {
        if let Err(error) = replica.campaign_early(crashed).await {
            tracing::debug!(range = %replica.range(), %error, "failed to campaign");
        }
    });
    join_all(campaigns).await;
}
