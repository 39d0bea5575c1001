//! What the crate `edge` tells this node's coordinator in place of heartbeats and closed timestamps.

use crate::txn::TxnContext;
use core_domain::{DotSet, KvResult, NodeId, Timestamp};
use placement::Vitals;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::Marks;

#[derive(Clone)]
pub struct EdgeLayers(pub(crate) Arc<TxnContext>);

impl EdgeLayers {
    /// The oracle has allocated `at` in the schema epoch `epoch`. It was asked at `asked` or later, if that is known.
    pub fn note_timestamp(&self, asked: Option<Instant>, at: Timestamp, epoch: Timestamp) {
        self.0.oracle.adopt(at, epoch);
        if let Some(asked) = asked {
            self.0.oracle.draws.lock().note(asked, at);
        }
    }

    /// `node` can be reached through the gateway.
    pub fn note_heartbeat(&self, node: NodeId, address: &str, round_trip: Duration) {
        self.0.sender.liveness.hear(node, address.to_owned(), round_trip, Vitals::default());
    }

    /// The provisional writes of this node that a snapshot at `at` is not known to have.
    pub fn hints_lacked_at(&self, at: Timestamp) -> DotSet {
        self.0.hand_off.get().map(|log| log.lacked_at(at)).unwrap_or_default()
    }

    /// The lowest timestamp that a transaction of this node may still read. `position` must be that of the newest cut.
    pub fn oldest_snapshot(&self, position: Timestamp) -> Timestamp {
        self.0.snapshots.renew(position);
        self.0.snapshots.oldest()
    }

    /// Lets this node's engine drop what lies below `marks`.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn raise_marks(&self, marks: Marks) -> KvResult<()> {
        self.0.sender.evaluator().raise_marks(marks).await
    }
}
