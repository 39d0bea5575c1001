//! Keeps a load from running ahead of what followers have applied.
//!
//! Raft waits only until followers have stored an entry. Applying a part costs far more, so they could fall behind without bound. But a
//! follower can vote in the right half of a split only after it has applied the split, and a new leader serves only after it has applied
//! its whole log. Their backlog would be an outage.
//!
//! ```text
//! parts      ──▶──▶──▶│──▶──▶──▶│──▶──▶──▶│      one window each
//! followers           └ applied? ┘└ applied? ┘     the next window waits for a majority's answer
//! ```
//!
//! Followers do not refuse entries instead, because the slowest one would then miss the log and need a snapshot.

use super::{Leadership, Replica};
use crate::descriptor::ReplicaPlace;
use crate::network::message::{Envelope, Message, Reply};
use crate::raft_types::Place;
use core_domain::NodeId;
use core_domain::version::Feature;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// A majority lags by at most two windows, and the parts that are in flight.
const WINDOW_BYTES: usize = 2 << 20;
/// A follower that has not applied the entry by then says so.
const APPLY_WAIT_MAX: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Followers that apply nothing only slow a load down. Its proposals decide whether it fails.
const WINDOW_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Pacing {
    window: tokio::sync::Mutex<Window>,
    /// A whole window has passed this replica.
    was_loaded: AtomicBool,
}

#[derive(Default)]
struct Window {
    bytes: usize,
    /// Ends when a majority has applied what the leader had applied at the window's start.
    caught_up: Option<JoinHandle<()>>,
}

impl Replica {
    /// At the leader: waits until a part of so many `bytes` may be evaluated.
    pub async fn pace(self: &Arc<Self>, bytes: usize) {
        if self.leadership() == Leadership::Follower || !self.allows(Feature::ApplyPacing) {
            return;
        }
        let mut window = self.pacing.window.lock().await;
        window.bytes += bytes;
        if window.bytes < WINDOW_BYTES {
            return;
        }
        if let Some(caught_up) = &mut window.caught_up {
            // It fails only when the node shuts down.
            let _ = caught_up.await;
        }
        self.pacing.was_loaded.store(true, Ordering::Relaxed);
        *window = Window { bytes: 0, caught_up: Some(tokio::spawn(self.clone().await_majority())) };
    }

    /// At the leader: whether `node` has so much of a load left to apply that it should not take over yet.
    pub async fn is_behind_load(&self, node: NodeId) -> bool {
        let descriptor = self.descriptor();
        match descriptor.replica_on(node) {
            Some(place) if self.pacing.was_loaded.load(Ordering::Relaxed) => {
                self.hurry_followers();
                !self.has_applied(place, self.applied_index().0).await
            }
            _ => false,
        }
    }

    /// At a follower: whether it applies the entry `index` soon.
    pub(crate) async fn await_applied(&self, index: u64) -> bool {
        let wait = self.running().raft.wait(Some(APPLY_WAIT_MAX));
        wait.applied_index_at_least(Some(index), "the leader waits").await.is_ok()
    }

    async fn await_majority(self: Arc<Self>) {
        let (index, deadline) = (self.applied_index().0, Instant::now() + WINDOW_WAIT_MAX);
        self.hurry_followers();
        while self.has_majority() && Instant::now() < deadline {
            let asked = Instant::now();
            if self.has_majority_applied(index).await {
                return;
            }
            sleep_until(asked + self.tuning.heartbeat_interval).await;
        }
    }

    async fn has_majority_applied(&self, index: u64) -> bool {
        let descriptor = self.descriptor();
        let mut answers = FuturesUnordered::new();
        for place in descriptor.voters().filter(|place| place.replica != self.id) {
            answers.push(self.has_applied(place, index));
        }
        let mut missing = descriptor.voters().count() / 2;
        while missing > 0
            && let Some(has_applied) = answers.next().await
        {
            missing -= usize::from(has_applied);
        }
        missing == 0
    }

    async fn has_applied(&self, place: &ReplicaPlace, index: u64) -> bool {
        let (node, message) = (place.node, Message::AwaitApplied { index });
        let address = self.peers.address_of(&Place { node, address: place.address.clone() });
        let envelope = Envelope { node, range: self.range, to: place.replica, message };
        matches!(self.peers.send(&address, &envelope, CALL_TIMEOUT).await, Ok(Reply::Done))
    }
}
