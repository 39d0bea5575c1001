//! A range does without a node whose disk is full, if a majority of its voters have room.
//!
//! ```text
//! nearly full   the node transfers the leadership, so the range goes on taking rows
//! exhausted     its replica takes no more entries; it catches up when there is room
//! ```
//!
//! Without such a majority the node keeps its leadership and refuses new rows, and its replica takes the deletions that make room.
//! A leader on another node refuses new rows too, or the full node would stall and take the majority with it.

use crate::node::LocalNode;
use core_domain::NodeId;
use replication::{Leadership, SYSTEM_RANGE};
use std::collections::HashSet;
use std::time::Duration;

/// A node that is silent for less may only be busy, which is no reason to refuse rows.
const ABSENCE_MIN: Duration = Duration::from_secs(3);

impl LocalNode {
    /// While `is_exhausted`, pauses the replicas here that their ranges can do without; resumes all others. Call it several
    /// times a second: a range needs its paused replica as soon as another node fails.
    pub(crate) fn spare_disk(&self, is_exhausted: bool) {
        for replica in self.store.groups() {
            // The system range grows slowly, and this node reads its catalog from there.
            let is_spared = is_exhausted
                && replica.range() != SYSTEM_RANGE
                && self.liveness.has_room_elsewhere(&replica.descriptor());
            replica.set_paused(is_spared);
        }
    }

    /// Finds the ranges that cannot do without another node whose disk is full. Their leaders here refuse new rows, and
    /// resume its paused replicas. Call it several times a second.
    pub(crate) fn watch_full_peers(&self) {
        let full: Vec<NodeId> = {
            let heard = self.liveness.heard();
            let full = heard.iter().filter(|(_, heard)| heard.vitals.is_full && !heard.is_silent());
            full.map(|(node, _)| *node).collect()
        };
        let mut short = HashSet::new();
        if !full.is_empty() {
            let quiet = self.liveness.quiet();
            let is_present = |node: NodeId| {
                node == self.id() || quiet.get(&node).is_some_and(|quiet| *quiet < ABSENCE_MIN)
            };
            for replica in self.store.groups() {
                let range = replica.descriptor();
                let (without_room, with_room): (Vec<NodeId>, Vec<NodeId>) =
                    range.voters().map(|place| place.node).partition(|node| full.contains(node));
                if without_room.is_empty() {
                    continue;
                }
                let able = with_room.into_iter().filter(|node| is_present(*node)).count();
                if 2 * able <= range.voters().count() {
                    short.insert(range.range);
                }
                if replica.leadership() != Leadership::Follower {
                    replica.resume_if_stalled(&without_room);
                }
            }
        }
        self.evaluator.set_short_of_room(short);
    }
}
