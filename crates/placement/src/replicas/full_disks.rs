//! A range does without a node whose disk is full, if a majority of its voters have room.
//!
//! ```text
//! nearly full   the node transfers the leadership, so the range goes on taking rows
//! exhausted     its replica takes no more entries, which would end the process; it catches up when there is room
//! ```
//!
//! Without such a majority the node keeps its leadership and refuses new rows, and its replica takes the deletions that make room.

use crate::node::LocalNode;
use replication::SYSTEM_RANGE;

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
}
