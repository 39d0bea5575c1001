//! A range does without a node whose disk is full, if a majority of its voters have room.
//!
//! ```text
//! nearly full   the node transfers the leadership, so the range goes on taking rows
//! exhausted     its replica takes no more entries, which would end the process; it catches up when there is room
//! ```
//!
//! Without such a majority the node keeps its leadership and refuses new rows, and its replica takes the deletions that make room.

use crate::routing::sender::RangeSender;
use crate::txn::coordinator::TxnCoordinator;
use core_domain::NodeId;
use replication::{RangeDescriptor, SYSTEM_RANGE};

impl TxnCoordinator {
    /// While `is_exhausted`, pauses the replicas here that their ranges can do without; resumes all others. Call it several
    /// times a second: a range needs its paused replica as soon as another node fails.
    pub fn spare_disk(&self, is_exhausted: bool) {
        let sender = &self.shared.sender;
        for replica in sender.store.groups() {
            // The system range grows slowly, and this node reads its catalog from there.
            let is_spared = is_exhausted
                && replica.range() != SYSTEM_RANGE
                && sender.has_room_elsewhere(&replica.descriptor());
            replica.set_paused(is_spared);
        }
    }
}

impl RangeSender {
    /// Whether a majority of the range's voters are on other nodes that answer and have room.
    pub(crate) fn has_room_elsewhere(&self, range: &RangeDescriptor) -> bool {
        let heard = self.heard.lock();
        let has_room = |node: NodeId| {
            heard.get(&node).is_some_and(|heard| !heard.is_silent() && !heard.vitals.is_full)
        };
        2 * range.voters().filter(|place| has_room(place.node)).count() > range.voters().count()
    }
}
