//! Cluster time: the wall clock that the timestamp oracle follows and that SQL shows.
//!
//! ```text
//! twice a second    read the peers' clocks ─▶ agreement.rs ─▶ core_domain::time::set_cluster_base
//!                   and take over a newer timeline from their answers
//! ```
//!
//! Between two rounds, and while no peer answers, cluster time advances with the monotonic clock. Only the single node of a
//! cluster follows its machine's clock wherever that goes. No guarantee of transactions depends on any of this.
//!
//! The calls are not gated by the cluster version. A node of an earlier release refuses them, and its clock does not count.

pub mod agreement;

use crate::oracle_record::stored_time;
use agreement::{Bounds, Reading};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::{Handler, Peer, Transport, TransportError};
use core_domain::time::{cluster_micros, machine_micros, monotonic_micros, set_cluster_base};
use core_domain::{CLOCK_OFFSET_MAX, NodeId, NodeState, Timeline, record};
use parking_lot::{Mutex, RwLock};
use replication::{SYSTEM_RANGE, Store};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

const CLOCK_SERVICE: &str = "clock";
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Between the rounds of an oracle that is waiting to start.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// An older reading does not count.
const READING_AGE_MAX_MICROS: i64 = 5_000_000;
/// Two clocks are taken to drift apart by at most one part in so many.
const DRIFT_DIVISOR: i64 = 5_000;
/// A smaller correction is noise of the measurement.
const CORRECTION_MIN_MICROS: i64 = 50;

/// Keeps this node's cluster time, and its copy of the timeline.
pub struct ClusterClock {
    node: NodeId,
    store: Weak<Store>,
    transport: Arc<dyn Transport>,
    peers: Arc<dyn Fn() -> Vec<Peer> + Send + Sync>,
    state: Mutex<State>,
    timeline: RwLock<Arc<Timeline>>,
    /// Whether cluster time was agreed on since the start. Until then it is the machine's clock.
    is_agreed: watch::Sender<bool>,
    wants_round: Notify,
}

/// Times are monotonic microseconds.
#[derive(Default)]
struct State {
    /// The base of cluster time, once it is agreed on.
    base: Option<i64>,
    /// With the time of their calls.
    readings: BTreeMap<NodeId, (i64, Reading)>,
    /// When the readings last asked for a large correction. Only readings from after that count.
    doubted_at: Option<i64>,
    /// A cluster time that has passed, according to the stored timestamps.
    passed: i64,
}

#[derive(Serialize, Deserialize)]
pub struct ClockQuestion {
    timeline_version: (i64, usize),
}

/// Times are microseconds since 1970.
#[derive(Serialize, Deserialize)]
pub struct ClockAnswer {
    node: NodeId,
    machine: i64,
    cluster: Option<i64>,
    passed: i64,
    /// Only if it is newer than the asker's.
    timeline: Option<Timeline>,
}

impl ClusterClock {
    /// Keeps cluster time for as long as `store` lives.
    pub(crate) fn start(
        store: &Arc<Store>,
        transport: Arc<dyn Transport>,
        peers: Arc<dyn Fn() -> Vec<Peer> + Send + Sync>,
    ) -> Arc<Self> {
        let clock = Arc::new(Self {
            node: store.node(),
            store: Arc::downgrade(store),
            transport,
            peers,
            state: Mutex::default(),
            timeline: RwLock::default(),
            is_agreed: watch::Sender::new(false),
            wants_round: Notify::new(),
        });
        clock.read_stored();
        clock.transport.register(CLOCK_SERVICE, clock.clone());
        tokio::spawn(clock.clone().run());
        clock
    }

    /// How many seconds this machine's clock is ahead of cluster time. Negative if it is behind.
    pub fn offset_seconds(&self) -> f64 {
        let base = self.state.lock().base;
        base.map_or(0.0, |base| (machine_base() - base) as f64 / 1e6)
    }

    /// How many seconds new timestamps are ahead of cluster time.
    pub fn lead_seconds(&self) -> f64 {
        let (anchor, now) = (self.timeline().last().unwrap_or_default(), cluster_micros());
        (anchor.timestamp_at(now).micros() - now) as f64 / 1e6
    }

    /// It may lack the anchors of the last half second.
    pub fn timeline(&self) -> Arc<Timeline> {
        self.timeline.read().clone()
    }

    /// Reads every peer's clock and timeline now. Returns whether a peer has refused the call.
    pub async fn refresh(self: &Arc<Self>) -> bool {
        let mut was_refused = false;
        for call in self.start_round() {
            was_refused |= matches!(call.await, Ok(Err(TransportError::Refused { .. })));
        }
        was_refused
    }

    /// Gives the peers that can be reached a moment to correct a node that has just started.
    pub async fn settle(self: &Arc<Self>) {
        tokio::select! {
            biased;
            () = self.agreed() => {}
            _ = tokio::time::timeout(ROUND_INTERVAL, self.refresh()) => {}
        }
    }

    /// What this node asks another's clock.
    pub fn question(&self) -> ClockQuestion {
        ClockQuestion { timeline_version: self.timeline().version() }
    }

    pub fn answer(&self, question: &ClockQuestion) -> ClockAnswer {
        let (state, timeline) = (self.state.lock(), self.timeline());
        let is_newer = timeline.version() > question.timeline_version;
        ClockAnswer {
            node: self.node,
            machine: machine_micros(),
            cluster: state.base.map(|base| base + monotonic_micros()),
            passed: state.passed,
            timeline: is_newer.then(|| Timeline::clone(&timeline)),
        }
    }

    /// For an edge node, whose own clock has no say: moves cluster time as far as `answer` proves it wrong. The question was `sent`
    /// at these monotonic microseconds.
    pub fn follow(&self, sent: i64, answer: ClockAnswer) {
        if let Some(timeline) = answer.timeline {
            self.learn(timeline);
        }
        let (mut state, time) = (self.state.lock(), answer.cluster.unwrap_or(answer.machine));
        let base = state.base.unwrap_or_else(machine_base);
        self.adopt(&mut state, base.max(time - monotonic_micros()).min(time - sent));
    }

    /// Returns once a second clock has had its say.
    pub(crate) async fn wait_for_agreement(self: &Arc<Self>) {
        let rounds = async {
            loop {
                self.refresh().await;
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = self.agreed() => {}
            () = rounds => {}
        }
    }

    /// Keeps `timeline` if it is newer than this node's copy.
    pub(crate) fn learn(&self, timeline: Timeline) {
        let mut known = self.timeline.write();
        if timeline.version() > known.version() {
            *known = Arc::new(timeline);
        }
    }

    async fn agreed(&self) {
        let mut is_agreed = self.is_agreed.subscribe();
        // The sender is a part of `self`, so the channel stays open.
        let _ = is_agreed.wait_for(|is_agreed| *is_agreed).await;
    }

    async fn run(self: Arc<Self>) {
        let mut was_off = false;
        while self.store.strong_count() > 0 {
            self.start_round();
            let _ = tokio::time::timeout(ROUND_INTERVAL, self.wants_round.notified()).await;
            let offset_seconds = self.offset_seconds();
            let is_off = offset_seconds.abs() > CLOCK_OFFSET_MAX.as_secs_f64();
            if is_off && !was_off {
                tracing::warn!(offset_seconds, "this machine's clock differs from cluster time");
            }
            was_off = is_off;
        }
    }

    /// Each call corrects cluster time when its answer arrives, so that a silent peer delays nothing.
    fn start_round(self: &Arc<Self>) -> Vec<JoinHandle<Result<(), TransportError>>> {
        let Some(store) = self.store.upgrade() else { return Vec::new() };
        self.read_stored();
        let peers = (self.peers)().into_iter();
        let peers = peers.filter(|peer| peer.state != NodeState::Decommissioned);
        let mut others: BTreeSet<(NodeId, String)> =
            peers.map(|peer| (peer.node, peer.address)).collect();
        // Gossip may not know them yet when this node wins an election.
        let system = store.group(SYSTEM_RANGE).map(|replica| replica.descriptor());
        for place in system.iter().flat_map(|system| &system.replicas) {
            if others.iter().all(|(node, _)| *node != place.node) {
                others.insert((place.node, place.address.clone()));
            }
        }
        let own = self.transport.local_address();
        others.retain(|(node, address)| *node != self.node && address != own);
        if others.is_empty() && store.is_alone() {
            self.adopt(&mut self.state.lock(), machine_base());
        }
        let addresses: BTreeSet<String> = others.into_iter().map(|(_, address)| address).collect();
        addresses.into_iter().map(|address| tokio::spawn(self.clone().read_peer(address))).collect()
    }

    fn read_stored(&self) {
        match self.store.upgrade().map(|store| stored_time(&**store.engine())) {
            Some(Ok((timeline, passed))) => {
                self.learn(timeline);
                self.state.lock().passed = passed;
            }
            Some(Err(error)) => tracing::debug!(%error, "failed to read the stored timeline"),
            None => {}
        }
    }

    async fn read_peer(self: Arc<Self>, address: String) -> Result<(), TransportError> {
        let question = record::encode(&self.question());
        let sent = monotonic_micros();
        let answer =
            self.transport.call(&address, CLOCK_SERVICE, question.into(), CALL_TIMEOUT).await?;
        let received = monotonic_micros();
        let answer: ClockAnswer = record::decode("a peer's time", &answer)
            .map_err(|error| TransportError::Refused { address, reason: error.to_string() })?;
        if let Some(timeline) = answer.timeline {
            self.learn(timeline);
        }
        let bounds = |time: i64| Bounds { low: time - received, high: time - sent };
        let reading = Reading {
            node: answer.node,
            machine: bounds(answer.machine),
            cluster: answer.cluster.map(bounds),
            passed: answer.passed - received,
        };
        if reading.node != self.node {
            self.take(sent, reading);
        }
        Ok(())
    }

    /// Corrects cluster time by a reading whose call was `sent` then.
    fn take(&self, sent: i64, mut reading: Reading) {
        let (mut state, now) = (self.state.lock(), monotonic_micros());
        if state.doubted_at.is_some_and(|doubted| sent < doubted) {
            return;
        }
        if let Some((before, earlier)) = state.readings.get(&reading.node).copied() {
            if before > sent {
                return;
            }
            let drift = (now - before) / DRIFT_DIVISOR;
            reading.machine = reading.machine.narrowed_by(earlier.machine, drift);
            if let Some((cluster, earlier)) = reading.cluster.zip(earlier.cluster) {
                reading.cluster = Some(cluster.narrowed_by(earlier, drift));
            }
        }
        state.readings.retain(|_, (read, _)| now - *read < READING_AGE_MAX_MICROS);
        state.readings.insert(reading.node, (sent, reading));
        let own = Reading {
            node: self.node,
            machine: Bounds::exactly(machine_base()),
            cluster: state.base.map(Bounds::exactly),
            passed: state.passed - now,
        };
        let peers: Vec<Reading> = state.readings.values().map(|(_, reading)| *reading).collect();
        let base = agreement::agree(&own, &peers);
        let correction = Duration::from_micros(state.base.map_or(0, |old| old.abs_diff(base)));
        let is_confirmed =
            state.doubted_at.is_some_and(|doubted| now - doubted < READING_AGE_MAX_MICROS);
        if correction > CLOCK_OFFSET_MAX && !is_confirmed {
            // An outdated reading of one wrong clock must not form a majority with another.
            state.readings.clear();
            state.doubted_at = Some(now);
            self.wants_round.notify_one();
        } else {
            self.adopt(&mut state, base);
        }
    }

    fn adopt(&self, state: &mut State, base: i64) {
        let correction = state.base.map(|old| base - old);
        if correction.is_some_and(|correction| correction.abs() < CORRECTION_MIN_MICROS) {
            return;
        }
        let correction_seconds = correction.unwrap_or(0) as f64 / 1e6;
        if correction_seconds.abs() > CLOCK_OFFSET_MAX.as_secs_f64() {
            tracing::warn!(correction_seconds, "cluster time follows a jump of the clocks");
        }
        state.base = Some(base);
        set_cluster_base(base);
        self.is_agreed.send_replace(true);
    }
}

#[async_trait]
impl Handler for ClusterClock {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let question: ClockQuestion =
            record::decode("a call for the time", &payload).map_err(|error| error.to_string())?;
        Ok(record::encode(&self.answer(&question)).into())
    }
}

/// The machine's clock minus the monotonic one. A thread that is preempted between the two readings gets too little.
fn machine_base() -> i64 {
    let read = || machine_micros() - monotonic_micros();
    read().max(read()).max(read())
}
