//! What this node has heard of the others: when each last answered a heartbeat, at which address, how fast, and with which vitals.
//!
//! The heartbeats are the closed-timestamp updates that `query` sends four times a second.
//!
//! This module declares no node dead. A silent node may only be cut off, and still be running.

use cluster::{Peer, Transport};
use core_domain::NodeId;
use parking_lot::Mutex;
use replication::{RangeDescriptor, ReplicaPlace};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// A node that was heard of, but not for so long, counts as missing.
pub const SILENCE: Duration = Duration::from_secs(1);

/// A heartbeat is late if it takes this much longer than two usual round trips.
const LATE_AFTER: Duration = Duration::from_millis(200);

const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The nodes that are known, this one included.
pub type PeerList = Arc<dyn Fn() -> Vec<Peer> + Send + Sync>;

/// This node's view of the other nodes, and its own vitals.
pub struct Liveness {
    transport: Arc<dyn Transport>,
    peers: PeerList,
    heard: Mutex<HashMap<NodeId, Heard>>,
    /// The last sign that a node is short of processor time or has a slow or full disk.
    starved_at: Mutex<Option<Instant>>,
    vitals: Mutex<Vitals>,
    listener: OnceLock<Box<dyn Fn(NodeId, bool) + Send + Sync>>,
    started: Instant,
}

/// What a node tells the others of itself, several times a second.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Vitals {
    /// So many ranges.
    pub led: u32,
    /// One of them could go to a node that leads fewer.
    pub gives: bool,
    /// It should neither lead nor be read from.
    pub is_slow: bool,
    /// Its disk takes no more rows.
    pub is_full: bool,
    /// It has a damaged file, and should not lead.
    pub is_damaged: bool,
}

/// When and where a node last answered a heartbeat, how long that takes as a rule, and what it said of itself.
#[derive(Clone, Debug)]
pub struct Heard {
    pub at: Instant,
    pub address: String,
    pub round_trip: Duration,
    /// The shortest of about the last minute, which tells its distance also while it is busy.
    pub round_trip_min: Duration,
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

impl Liveness {
    pub fn new(transport: Arc<dyn Transport>, peers: PeerList) -> Arc<Self> {
        Arc::new(Self {
            transport,
            peers,
            heard: Mutex::default(),
            starved_at: Mutex::default(),
            vitals: Mutex::default(),
            listener: OnceLock::new(),
            started: Instant::now(),
        })
    }

    /// The nodes that gossip knows, this one included.
    pub fn peers(&self) -> Vec<Peer> {
        (self.peers)()
    }

    /// The other nodes, with their addresses.
    pub fn others(&self) -> Vec<(NodeId, String)> {
        Peer::others(&self.peers(), self.transport.local_address())
    }

    /// The last answer of each node that has ever answered. Holds a lock.
    pub fn heard(&self) -> impl Deref<Target = HashMap<NodeId, Heard>> + '_ {
        self.heard.lock()
    }

    /// What this node tells the others of itself.
    pub fn vitals(&self) -> Vitals {
        *self.vitals.lock()
    }

    pub fn update_vitals<T>(&self, update: impl FnOnce(&mut Vitals) -> T) -> T {
        let mut vitals = self.vitals.lock();
        let updated = update(&mut vitals);
        if vitals.is_full {
            self.note_starvation(Instant::now());
        }
        updated
    }

    /// Calls `listener` with every node that answers, and whether it is slow. Only the first listener is kept.
    pub fn report_heartbeats(&self, listener: impl Fn(NodeId, bool) + Send + Sync + 'static) {
        let _ = self.listener.set(Box::new(listener));
    }

    /// Records a sign that some node is short of processor time, or has a slow disk.
    pub fn note_starvation(&self, at: Instant) {
        *self.starved_at.lock() = Some(at);
    }

    pub fn was_starved_since(&self, since: Instant) -> bool {
        self.starved_at.lock().is_some_and(|at| at >= since)
    }

    pub fn started(&self) -> Instant {
        self.started
    }

    /// Whether a majority of the range's voters are on other nodes that answer and have room.
    pub fn has_room_elsewhere(&self, range: &RangeDescriptor) -> bool {
        let heard = self.heard.lock();
        let has_room = |node: NodeId| {
            heard.get(&node).is_some_and(|heard| !heard.is_silent() && !heard.vitals.is_full)
        };
        2 * range.voters().filter(|place| has_room(place.node)).count() > range.voters().count()
    }

    /// `node` has just answered a heartbeat at `address`.
    pub fn hear(&self, node: NodeId, address: String, took: Duration, vitals: Vitals) {
        if let Some(tell) = self.listener.get() {
            tell(node, vitals.is_slow);
        }
        let mut heard = self.heard.lock();
        let is_late = |known: &Heard| took > 2 * known.round_trip + LATE_AFTER || known.is_silent();
        if vitals.is_slow || vitals.is_full || heard.get(&node).is_some_and(is_late) {
            self.note_starvation(Instant::now());
        }
        // One late answer says little.
        let round_trip = heard.get(&node).map_or(took, |known| (known.round_trip * 7 + took) / 8);
        let aged = |known: &Heard| known.round_trip_min + known.round_trip_min / 64;
        let round_trip_min = heard.get(&node).map_or(took, aged).min(took);
        heard.insert(
            node,
            Heard { at: Instant::now(), address, round_trip, round_trip_min, vitals },
        );
    }

    /// Those that have answered lately. At first, none had the time.
    pub fn reachable(&self) -> Vec<(NodeId, String)> {
        self.others().into_iter().filter(|(node, _)| self.reaches(*node)).collect()
    }

    /// Whether `node` has answered lately, or has not had the time.
    pub fn reaches(&self, node: NodeId) -> bool {
        let is_new = || self.started.elapsed() <= SILENCE;
        self.heard.lock().get(&node).map_or_else(is_new, |heard| !heard.is_silent())
    }

    /// Whether the node at `address` has answered lately.
    pub fn hears_from(&self, address: &str) -> bool {
        self.heard.lock().values().any(|heard| heard.address == address && !heard.is_silent())
    }

    /// A node may listen elsewhere since its replica was added. Asked for every request that leaves this
    /// node: the list of peers would take too long.
    pub fn where_now(&self, place: ReplicaPlace) -> ReplicaPlace {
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
    pub async fn falls_silent(&self, node: NodeId) {
        if self.is_silent(node) {
            // It is asked by way of another.
            return std::future::pending().await;
        }
        while !self.is_silent(node) {
            tokio::time::sleep(SILENCE_CHECK_INTERVAL).await;
        }
    }

    /// Since the node was started.
    pub fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// Whether `node` was heard of, but not lately.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.heard.lock().get(&node).is_some_and(Heard::is_silent)
    }
}
