//! What is heard of the other nodes: when each last answered a closing, from where, how soon, and how it is by its own word.
//!
//! What it does not do: decide who is dead. Who is silent may be cut off, and go on.

use crate::placement::leaders::Vitals;
use crate::routing::sender::{LEADER_CHECK_INTERVAL, RangeSender};
use core_domain::NodeId;
use replication::ReplicaPlace;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A node that was heard of, but not for so long, counts as missing.
pub(crate) const SILENCE: Duration = Duration::from_secs(1);

/// A heartbeat is late if it takes this much longer than two usual round trips.
const LATE_AFTER: Duration = Duration::from_millis(200);

/// When and where a node last answered a closing, how long that takes as a rule, and what it said of itself.
#[derive(Clone, Debug)]
pub(crate) struct Heard {
    pub at: Instant,
    pub address: String,
    pub round_trip: Duration,
    pub vitals: Vitals,
}

impl Heard {
    pub fn is_silent(&self) -> bool {
        self.at.elapsed() > SILENCE && self.silence() > SILENCE
    }

    /// Without the time in which this node stood still.
    fn silence(&self) -> Duration {
        admission::controller().running_time_since(self.at)
    }
}

impl RangeSender {
    /// `node` has just answered a closing at `address`.
    pub(crate) fn hear(&self, node: NodeId, address: String, took: Duration, vitals: Vitals) {
        if let Some(tell) = self.heartbeats.get() {
            tell(node, vitals.is_slow);
        }
        let mut heard = self.heard.lock();
        let is_late = |known: &Heard| took > 2 * known.round_trip + LATE_AFTER || known.is_silent();
        if vitals.is_slow || heard.get(&node).is_some_and(is_late) {
            *self.starved_at.lock() = Some(Instant::now());
        }
        // One late answer says little.
        let round_trip = heard.get(&node).map_or(took, |known| (known.round_trip * 7 + took) / 8);
        heard.insert(node, Heard { at: Instant::now(), address, round_trip, vitals });
    }

    /// Those that have answered lately. At first, none had the time.
    pub(crate) fn reachable(&self) -> Vec<(NodeId, String)> {
        self.others().into_iter().filter(|(node, _)| self.reaches(*node)).collect()
    }

    /// Whether `node` has answered lately, or has not had the time.
    pub(crate) fn reaches(&self, node: NodeId) -> bool {
        let is_new = || self.started.elapsed() <= SILENCE;
        self.heard.lock().get(&node).map_or_else(is_new, |heard| !heard.is_silent())
    }

    /// Whether the node at `address` has answered lately.
    pub(crate) fn hears_from(&self, address: &str) -> bool {
        self.heard.lock().values().any(|heard| heard.address == address && !heard.is_silent())
    }

    /// A node may listen elsewhere since its replica was added. Asked for every request that leaves this
    /// node: the list of peers would take too long.
    pub(crate) fn where_now(&self, place: ReplicaPlace) -> ReplicaPlace {
        match self.heard.lock().get(&place.node) {
            Some(heard) => ReplicaPlace { address: heard.address.clone(), ..place },
            None => place,
        }
    }

    /// For how long nothing was heard of each other node; of one that has not answered yet, since this one was started.
    pub(crate) fn quiet(&self) -> HashMap<NodeId, Duration> {
        let unheard = self.others().into_iter().map(|(node, _)| (node, self.started.elapsed()));
        let mut quiet: HashMap<NodeId, Duration> = unheard.collect();
        let heard = self.heard.lock();
        quiet.extend(heard.iter().map(|(node, heard)| (*node, heard.silence())));
        quiet
    }

    /// Ends when a node that was heard is not any more.
    pub(crate) async fn falls_silent(&self, node: NodeId) {
        if self.is_silent(node) {
            // It is asked by way of another.
            return std::future::pending().await;
        }
        while !self.is_silent(node) {
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
        }
    }

    /// Since the node was started.
    pub(crate) fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// Whether `node` was heard of, but not lately.
    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.heard.lock().get(&node).is_some_and(Heard::is_silent)
    }
}
