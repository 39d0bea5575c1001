//! A paused replica refuses entries, unless its range commits nothing without it.
//!
//! Its node knows only that the other voters' nodes answer. Their replicas may be far behind, or cut off from the leader.
//! The leader's appends show that: they bring uncommitted entries again and again, and the commit index stands still.
//! A replica that is far behind is sent only committed entries, or a snapshot, so the leader also tells it.

use crate::log::format::entry_key;
use crate::network::message::{Envelope, Message};
use crate::raft_types::Place;
use crate::replica::Replica;
use core_domain::{LogSequenceNumber, NodeId};
use openraft::LogIdOptionExt;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::Cf;
use tokio::time::Instant;

/// Long enough for a voter that is merely busy to acknowledge an entry.
const STALL_MAX: Duration = Duration::from_secs(3);
/// A replica that was needed takes entries for so long. Then it tries whether the others can commit by now.
const RESUME_PERIOD: Duration = Duration::from_secs(30);

impl Replica {
    /// At the leader: the last entry that every voter and learner on the chosen nodes has. `None` elsewhere, and without such a replica.
    pub fn replicated_to(&self, is_chosen: impl Fn(NodeId) -> bool) -> Option<LogSequenceNumber> {
        let matched = self.running().metrics.borrow_watched().replication.clone()?;
        let descriptor = self.descriptor();
        let places = descriptor.awaited().filter(|place| is_chosen(place.node));
        let last = places.map(|place| matched.get(&place.replica).and_then(LogIdOptionExt::index));
        last.min().map(|index| LogSequenceNumber(index.unwrap_or(0)))
    }

    /// About how much room a purge of the log up to `last` would free.
    pub fn log_bytes_upto(&self, last: LogSequenceNumber) -> u64 {
        let first = self.running().log.purged().next_index();
        if first > last.0 {
            return 0;
        }
        let (start, end) = (entry_key(self.range(), first), entry_key(self.range(), last.0 + 1));
        self.engine().approximate_bytes(Cf::Raft, &start, &end).unwrap_or(0)
    }

    /// At the leader, several times a second: resumes the replicas on the `full` nodes if nothing commits without them.
    pub fn resume_if_stalled(&self, full: &[NodeId]) {
        let (last, committed) = {
            let running = self.running();
            let metrics = running.metrics.borrow_watched();
            let committed = metrics.cluster_committed.index().max(metrics.local_committed.index());
            (metrics.last_log_index.unwrap_or(0), committed)
        };
        if !self.pause.is_stalled(last, committed, Instant::now()) {
            return;
        }
        for place in self.descriptor().voters().filter(|place| full.contains(&place.node)) {
            let (node, peers) = (place.node, self.peers().clone());
            let address = peers.address_of(&Place { node, address: place.address.clone() });
            let envelope =
                Envelope { node, range: self.range(), to: place.replica, message: Message::Needed };
            // It is sent again while the stall lasts.
            tokio::spawn(async move { drop(peers.send(&address, &envelope, STALL_MAX).await) });
        }
    }
}

#[derive(Default)]
pub(crate) struct Pause {
    is_wanted: AtomicBool,
    evidence: Mutex<Evidence>,
}

#[derive(Default)]
struct Evidence {
    /// The leader's commit index, and when an append first had entries beyond it.
    stalled: Option<(Option<u64>, Instant)>,
    resumed_until: Option<Instant>,
}

impl Pause {
    pub fn set(&self, is_wanted: bool) {
        self.is_wanted.store(is_wanted, Ordering::Relaxed);
    }

    pub fn is_wanted(&self) -> bool {
        self.is_wanted.load(Ordering::Relaxed)
    }

    /// Whether the range has needed this replica lately.
    pub fn is_needed(&self, now: Instant) -> bool {
        self.evidence.lock().resumed_until.is_some_and(|until| now < until)
    }

    /// Notes an append whose entries end at `last`, from a leader that has committed up to `committed`.
    pub fn note_append(&self, last: u64, committed: Option<u64>, now: Instant) {
        if self.is_stalled(last, committed, now) {
            self.resume(now);
        }
    }

    pub fn resume(&self, now: Instant) {
        self.evidence.lock().resumed_until = Some(now + RESUME_PERIOD);
    }

    /// Notes a log that ends at `last`. Returns whether it has long had entries beyond `committed`.
    fn is_stalled(&self, last: u64, committed: Option<u64>, now: Instant) -> bool {
        if Some(last) <= committed {
            return false;
        }
        let mut evidence = self.evidence.lock();
        match evidence.stalled {
            Some((index, since)) if index == committed => now.duration_since(since) >= STALL_MAX,
            Some(_) | None => {
                evidence.stalled = Some((committed, now));
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paused_replica_is_needed_only_while_entries_stay_uncommitted() {
        let (pause, start) = (Pause::default(), Instant::now());
        let is_needed = |last: u64, committed: u64, seconds: u64| {
            let now = start + Duration::from_secs(seconds);
            pause.note_append(last, Some(committed), now);
            pause.is_needed(now)
        };
        // The others commit, and then the range is idle.
        assert!(!is_needed(11, 10, 0));
        assert!(!is_needed(12, 11, 10));
        assert!(!is_needed(12, 12, 20));
        assert!(!is_needed(12, 12, 30));
        // They do not commit entry 13.
        assert!(!is_needed(13, 12, 40));
        assert!(!is_needed(13, 12, 42));
        assert!(is_needed(13, 12, 43));
        assert!(is_needed(14, 13, 44));
        assert!(!is_needed(15, 14, 80));
    }
}
