//! Purges Raft logs before they reach their limit, when that frees space on a disk that needs it.
//!
//! A node that is low on space purges what all replicas have, because a snapshot needs far more room than the entries would.
//!
//! A paused replica cannot reach the deletions in its log, since the rows come first. So when its range has shrunk, the leader
//! purges those entries, and Raft sends a snapshot instead.

use crate::node::LocalNode;
use core_domain::services::{ToBlocker, Tracker};
use core_domain::{LogSequenceNumber, NodeId, RangeId};
use replication::{Replica, SYSTEM_RANGE};
use std::collections::{HashMap, HashSet};
use std::sync::Weak;
use std::time::Duration;

/// A follower does not know what the others have. It keeps the entries of one such interval for them.
const INTERVAL: Duration = Duration::from_secs(2);
const PURGED_BYTES_MIN: u64 = 256 << 10;

/// What the previous round saw of a replica.
#[derive(Clone, Copy)]
struct Seen {
    applied: LogSequenceNumber,
    /// The range's largest size while another node is full, since the last purge for that node.
    peak_bytes: u64,
    /// The last entry that the full nodes had.
    on_full_nodes: Option<LogSequenceNumber>,
}

/// The disks of the cluster in one round.
struct Disks {
    is_low_here: bool,
    is_full_here: bool,
    present: HashSet<NodeId>,
    /// Other nodes only.
    full: HashSet<NodeId>,
}

/// Runs until the node is dropped.
pub(crate) async fn run(node: Weak<LocalNode>, tracker: Tracker) {
    let mut seen: HashMap<RangeId, Seen> = HashMap::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(node) = node.upgrade() else { return };
        let (disks, before) = (Disks::of(&node), std::mem::take(&mut seen));
        if !disks.is_low_here && disks.full.is_empty() {
            tracker.finish();
            continue;
        }
        let mut failure = None;
        for replica in node.store.groups() {
            let (range, applied) = (replica.range(), replica.applied_index());
            let on_full_nodes = replica.replicated_to(|node| disks.full.contains(&node));
            let peak_bytes = replica.approximate_bytes().unwrap_or(0);
            let mut now = Seen { applied, peak_bytes, on_full_nodes };
            let upto = before.get(&range).and_then(|before| {
                disks
                    .purge_for_paused(&replica, *before, &mut now)
                    .or_else(|| disks.purge_for_own_disk(&replica, before.applied))
            });
            seen.insert(range, now);
            let Some(upto) = upto else { continue };
            tracker.begin_step();
            if let Err(error) = replica.purge_log(upto.min(applied)).await {
                tracing::info!(%range, %error, "the log is not purged yet");
                failure = Some(error.to_blocker());
            }
        }
        tracker.end_attempt(failure);
    }
}

impl Disks {
    fn of(node: &LocalNode) -> Self {
        let is_low_here = node.evaluator.is_disk_space_low();
        let heard = node.liveness.heard();
        let present = || heard.iter().filter(|(_, heard)| !heard.is_silent());
        Self {
            is_low_here,
            is_full_here: node.evaluator.is_disk_nearly_full(),
            present: present().map(|(id, _)| *id).chain([node.id()]).collect(),
            full: present().filter(|(_, heard)| heard.vitals.is_full).map(|(id, _)| *id).collect(),
        }
    }

    fn purge_for_paused(
        &self,
        replica: &Replica,
        before: Seen,
        now: &mut Seen,
    ) -> Option<LogSequenceNumber> {
        if self.full.is_empty() || replica.range() == SYSTEM_RANGE {
            return None;
        }
        let is_stuck = now.on_full_nodes == before.on_full_nodes
            && now.on_full_nodes.is_some_and(|last| last < before.applied);
        if !is_stuck || now.peak_bytes >= before.peak_bytes / 2 {
            now.peak_bytes = now.peak_bytes.max(before.peak_bytes);
            return None;
        }
        replica.replicated_to(|node| self.present.contains(&node) && !self.full.contains(&node))
    }

    fn purge_for_own_disk(
        &self,
        replica: &Replica,
        applied_before: LogSequenceNumber,
    ) -> Option<LogSequenceNumber> {
        if !self.is_low_here {
            return None;
        }
        // A follower with room may be the next leader, and must then have the entries that a paused replica lacks.
        let keeps_up = |node: NodeId| {
            self.present.contains(&node) && (self.is_full_here || !self.full.contains(&node))
        };
        let all_keep_up = replica.descriptor().awaited().all(|place| keeps_up(place.node));
        let upto = replica.replicated_to(|_| true).or(all_keep_up.then_some(applied_before))?;
        (replica.log_bytes_upto(upto) >= PURGED_BYTES_MIN).then_some(upto)
    }
}
