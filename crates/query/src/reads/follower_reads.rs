//! Reads that need no leader: a statement takes the newest snapshot that the replicas here can serve together.
//!
//! ```text
//! the spans that it reads ─▶ the lowest closed timestamp of their replicas here (closing.rs)
//! below the session's token? ─▶ the leaders close now, and this node waits to have applied it
//! slow to? ─▶ the leaders answer instead, if they can
//! ```
//!
//! A range that is led here is no obstacle to a causal read: its leader answers at any timestamp. Where
//! nothing was ever closed, as on a node that is alone, statements read as strong ones do.
//!
//! What was closed before a node was started again serves for as long as it hears no leader.

use crate::handoff::log::HandOffSlot;
use crate::reads::closing::{CLOSE_WAIT_MAX, ClosedTimestamps, PAUSE};
use crate::reads::point_read::no_version;
use crate::routing::sender::RangeSender;
use crate::timestamp::oracle_client::OracleClient;
use core_domain::edge::Edge;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{
    ConsistencyLevel, Key, KvError, KvResult, NodeId, Overlay, PointRead, RangeId, ReadWish, Span,
    Timestamp,
};
use futures::future::Either;
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use placement::{NodePool, SILENCE};
use replication::{Leadership, RangeDescriptor, Replica, SYSTEM_RANGE};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::{Group, RangeError, RangeRequest, RangeResponse};

/// So long a provisional writer waits until it sees what its session has written through Raft.
const OWN_WAIT_MAX: Duration = Duration::from_millis(100);
/// After so many, a reader asks the leaders to wait for what holds their ranges back.
const CONFIRMATIONS_MAX: u32 = 2;
/// Calls under way to learn up to where replicas elsewhere answer.
const ASKED_AT_ONCE: usize = 64;

/// Picks snapshots that replicas serve without their leaders, and reads them.
pub(crate) struct FollowerReads {
    pub(super) sender: Arc<RangeSender>,
    pub(super) oracle: Arc<OracleClient>,
    pub(super) closed: Arc<ClosedTimestamps>,
    pub(super) pool: Arc<NodePool>,
    hand_off: HandOffSlot,
    /// For ranges without a replica here: when the nearest one was asked, and up to where it served.
    pub(super) served_there: Mutex<HashMap<RangeId, (Instant, Timestamp)>>,
    /// Ranges whose replicas here did not reach a provisional writer's token in time, and when that was.
    own_missed: Mutex<HashMap<RangeId, Instant>>,
}

impl FollowerReads {
    pub fn new(
        sender: Arc<RangeSender>,
        oracle: Arc<OracleClient>,
        closed: Arc<ClosedTimestamps>,
        pool: Arc<NodePool>,
        hand_off: HandOffSlot,
    ) -> Self {
        let (served_there, own_missed) = Default::default();
        Self { sender, oracle, closed, pool, hand_off, served_there, own_missed }
    }

    /// The lowest snapshot that is as wished, if the oracle need not be asked for it.
    pub(crate) fn lowest(&self, wish: &ReadWish) -> Option<Timestamp> {
        let after = match wish.level {
            ConsistencyLevel::Causal if !is_planted(PlantedBug::TokenIsIgnored) => wish.after,
            _ => Timestamp::ZERO,
        };
        let after = after.max(wish.floor);
        match wish.staleness_max {
            None => Some(after),
            Some(bound) => Some(self.oracle.draws.lock().within(bound, Instant::now())?.max(after)),
        }
    }

    /// The newest snapshot of `spans` that the replicas here serve together, no older than wished, and its
    /// age; `None`: read as a strong statement does.
    ///
    /// # Errors
    /// `Behind`.
    pub(crate) async fn near_snapshot(
        &self,
        wish: &ReadWish,
        spans: &[Span],
    ) -> KvResult<Option<(Timestamp, Duration)>> {
        if self.closed.is_alone() {
            return Ok(None);
        }
        let edge = self.sender.edge();
        if edge.is_none() && self.oracle.draws.lock().seek() {
            // Without one timestamp of its own, a node can date nothing.
            let _ = tokio::time::timeout(SILENCE / 2, self.oracle.draw_noted()).await;
        }
        let after = match self.lowest(wish) {
            Some(after) => after,
            None => self.oracle.draw_noted().await.map_err(|error| {
                let bound = wish.staleness_max.unwrap_or_default();
                KvError::Behind(format!("no snapshot within max_staleness {bound:?}: {error}"))
            })?,
        };
        if let Some(edge) = edge {
            let at = self.newest_cut(edge, (after, wish.wait_max), spans).await?;
            return Ok(at.map(|at| (at, self.oracle.staleness(at))));
        }
        let ceiling = wish.ceiling.unwrap_or(Timestamp::MAX);
        if after > ceiling {
            let text = format!(
                "this node knows the schema only up to timestamp {ceiling}, and {after} is needed"
            );
            return Err(KvError::Behind(text));
        }
        let hand_off = self.hand_off.get().filter(|_| wish.level == ConsistencyLevel::Eventual);
        // Readers here lay these on top no more. Asked again at the end, since more may be forgotten meanwhile.
        let forgotten =
            || hand_off.map(|log| log.forgotten_in(spans)).unwrap_or_default().min(ceiling);
        let after = after.max(forgotten());
        let dated = |at: Option<Timestamp>| {
            let at = at.map(|at| at.max(after).max(forgotten()).min(ceiling));
            let at = at.filter(|at| *at != Timestamp::ZERO)?;
            Some((at, self.oracle.staleness(at)))
        };
        let mut replicas = Vec::new();
        let mut all_here = true;
        for span in spans {
            let (here, complete) = self.sender.store.groups_over(span);
            replicas.extend(here);
            all_here &= complete;
        }
        if spans.is_empty() {
            // No rows of tables: nothing that would have to be waited for.
            let system = self.sender.store.group(SYSTEM_RANGE);
            let system = system.map(|replica| self.sender.evaluator().closed(&*replica));
            return Ok(dated(self.likely_elsewhere().into_iter().chain(system).min()));
        }
        if replicas.iter().any(|replica| self.closed.serves(replica, after) == Timestamp::ZERO) {
            return Ok(None);
        }
        let together = |replicas: &[Arc<Replica>]| {
            replicas.iter().map(|replica| self.closed.serves(replica, after)).min()
        };
        let mut upto = match together(&replicas) {
            Some(upto) if upto < after => {
                if !self.reach_or_lead(&replicas, after, wish.wait_max).await? {
                    return Ok(None);
                }
                together(&replicas)
            }
            upto => upto,
        };
        let mut closed =
            replicas.iter().map(|replica| self.sender.evaluator().closed(&**replica)).max();
        if !all_here || replicas.is_empty() {
            let elsewhere = self.served_elsewhere(spans).await;
            (upto, closed) = (upto.into_iter().chain(elsewhere).min(), closed.max(elsewhere));
        }
        // A closed timestamp comes with the schema epoch, and a token does not. Leaders will answer, after the oracle is asked
        // anyway: ask it now, before the caller checks its catalog.
        if wish.ceiling.is_none() && closed.is_some_and(|closed| closed < after) {
            self.oracle.await_oracle(after).await?;
        }
        Ok(dated(upto))
    }

    /// What others serve is not known here: this they are likely to have by now.
    fn likely_elsewhere(&self) -> Option<Timestamp> {
        self.oracle.draws.lock().settled()
    }

    /// Up to where the nearest replicas of `spans` answer, as far as there are none here: a range without a leader
    /// stays where it is.
    async fn served_elsewhere(&self, spans: &[Span]) -> Option<Timestamp> {
        let mut elsewhere = BTreeMap::new();
        for span in spans {
            let mut next = Some(span.start.clone());
            while let Some(key) = next {
                let Ok(descriptor) = self.sender.locate(&key).await else { break };
                let end = &descriptor.span.end;
                let is_last = end.is_empty() || (!span.end.is_empty() && *end >= span.end);
                next = (!is_last).then(|| end.clone());
                if self.sender.store.group(descriptor.range).is_none() {
                    elsewhere.insert(descriptor.range, descriptor);
                }
            }
        }
        let asked: Vec<_> = elsewhere.values().map(|range| self.served_nearest(range)).collect();
        let served: Vec<_> = stream::iter(asked).buffer_unordered(ASKED_AT_ONCE).collect().await;
        served.into_iter().flatten().chain(self.likely_elsewhere()).min()
    }

    fn has_leader(&self, replica: &Replica) -> bool {
        self.sender.led_by(replica.range()).is_some_and(|node| self.closed.hears(node))
    }

    /// As [`reach`](Self::reach); false: they do not, or are slow to, and leaders can be asked. Something undecided
    /// may hold a replica back that a leader would clear away.
    async fn reach_or_lead(
        &self,
        replicas: &[Arc<Replica>],
        at: Timestamp,
        wait_max: Duration,
    ) -> KvResult<bool> {
        let reached = tokio::select! {
            biased;
            reached = self.reach(replicas, at, wait_max) => reached,
            () = self.leaders_answer(replicas) => return Ok(false),
        };
        let Err(behind) = reached else { return Ok(true) };
        match tokio::time::timeout(CLOSE_WAIT_MAX, self.oracle.draw_noted()).await {
            Ok(Ok(_)) => Ok(false),
            Ok(Err(_)) | Err(_) => Err(behind),
        }
    }

    /// Ends when `replicas` have been waited for long enough, and the oracle and their leaders are in reach.
    async fn leaders_answer(&self, replicas: &[Arc<Replica>]) {
        loop {
            tokio::time::sleep(self.own_patience()).await;
            let Ok(at) = self.oracle.draw_noted().await else { continue };
            // Each is asked: that its node is heard does not say that it has a majority.
            let asked = replicas.iter().map(|replica| async move {
                let nothing = RangeRequest::Get { keys: Vec::new(), at };
                match self.sender.send(&replica.descriptor(), nothing).await {
                    // It was merged away, and this replica will never get further.
                    Err(RangeError::WrongRange { .. }) => Ok(()),
                    answer => answer.map(drop),
                }
            });
            if futures::future::try_join_all(asked).await.is_ok() {
                return;
            }
        }
    }

    /// An eventual session that writes to what it has written through Raft would be in conflict with itself. So the
    /// replicas here get as far as `at` first, if that takes but a moment. Whether they do.
    pub(crate) async fn seek_own(&self, at: Timestamp, spans: &[Span]) -> bool {
        if self.closed.is_alone() {
            return false;
        }
        if let Some(edge) = self.sender.edge() {
            return edge.position() >= at || self.seek_own_cut(edge, at).await;
        }
        let mut replicas = Vec::new();
        for span in spans {
            let (here, all_here) = self.sender.store.groups_over(span);
            if !all_here {
                return false;
            }
            replicas.extend(here);
        }
        let is_hopeless = {
            let mut missed = self.own_missed.lock();
            missed.retain(|_, since| since.elapsed() < SILENCE);
            let is_missed = |replica: &Arc<Replica>| missed.contains_key(&replica.range());
            replicas.iter().any(|replica| is_missed(replica) || !self.has_leader(replica))
        };
        if is_hopeless {
            return false;
        }
        let reached = self.reach(&replicas, at, OWN_WAIT_MAX).await.is_ok();
        if !reached {
            let behind = replicas.iter().filter(|replica| self.closed.serves(replica, at) < at);
            let missed = behind.map(|replica| (replica.range(), Instant::now()));
            self.own_missed.lock().extend(missed);
        }
        reached
    }

    /// The same on an edge node. After a miss, its writers do not wait for a while.
    async fn seek_own_cut(&self, edge: &dyn Edge, at: Timestamp) -> bool {
        let missed = self.own_missed.lock().get(&SYSTEM_RANGE).copied();
        if !edge.is_connected() || missed.is_some_and(|at| at.elapsed() < SILENCE) {
            return false;
        }
        let reached = edge.reach(at, OWN_WAIT_MAX).await;
        if !reached {
            self.own_missed.lock().insert(SYSTEM_RANGE, Instant::now());
        }
        reached
    }

    /// Whether the leaders of `replicas` are on other nodes, and save a round trip if they are sent a timestamp to close.
    fn must_ask_oracle(&self, replicas: &[Arc<Replica>]) -> bool {
        let is_apart = |replica: &Arc<Replica>| {
            self.sender.is_led_elsewhere(replica.range())
                && !self.sender.is_led_by_oracle(replica.range())
        };
        !replicas.is_empty() && replicas.iter().all(is_apart)
    }

    /// Waits until the replicas, which are here, answer at `at`.
    async fn reach(
        &self,
        replicas: &[Arc<Replica>],
        at: Timestamp,
        wait_max: Duration,
    ) -> KvResult<()> {
        let (started, mut confirmations) = (Instant::now(), 0);
        loop {
            let mut behind = replicas.iter().filter(|replica| self.closed.serves(replica, at) < at);
            let Some(first) = behind.next() else { return Ok(()) };
            let waited = started.elapsed();
            // A replica that was merged or moved away never gets further.
            if waited >= wait_max || Group::is_stopped(&**first) {
                return Err(KvError::Behind(format!(
                    "range {} has not reached {at} on {} within {wait_max:?}: it is at {}",
                    first.range(),
                    self.sender.node(),
                    self.closed.serves(first, at)
                )));
            }
            let evaluator = self.sender.evaluator();
            let unpromised = [first].into_iter().chain(behind);
            let unpromised: Vec<_> = unpromised
                .filter(|replica| evaluator.promised(replica.range()) < at)
                .cloned()
                .collect();
            let latest = self.oracle.latest();
            let may_confirm = confirmations < CONFIRMATIONS_MAX && latest >= at;
            let asked = match may_confirm && self.must_ask_oracle(&unpromised) {
                true => {
                    confirmations += 1;
                    Either::Left(self.closed.confirm(unpromised, latest))
                }
                false => Either::Right(self.closed.ask_to_close(unpromised, at)),
            };
            if tokio::time::timeout(wait_max - waited, asked).await.is_ok() {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Answers a read at `at` from the nearest replica that can; `None`: ask the leader.
    ///
    /// # Errors
    /// `Behind` in `Kv`, `WrongRange`, of the disk.
    pub(crate) async fn read_near(
        &self,
        descriptor: &RangeDescriptor,
        request: &RangeRequest,
        at: Timestamp,
        wish: &ReadWish,
    ) -> Result<Option<(RangeResponse, NodeId)>, RangeError> {
        let here = self.sender.node();
        // One that waits for its first snapshot has no span.
        let replica = self.sender.store.group(descriptor.range);
        if let Some(replica) = replica.filter(|replica| !replica.descriptor().span.is_empty()) {
            let group: Arc<dyn Group> = replica.clone();
            let read = || match self.sender.evaluator().read_closed(&group, request) {
                Ok(response) => Ok(Some((response, here))),
                Err(RangeError::NotClosed { .. }) => Ok(None),
                Err(error) => Err(error),
            };
            let answer = read()?;
            if answer.is_some()
                || wish.level == ConsistencyLevel::Strong
                || matches!(replica.leadership(), Leadership::Serving { .. })
            {
                return Ok(answer);
            }
            return match self.reach_or_lead(&[replica], at, wish.wait_max).await? {
                true => read(),
                false => Ok(None),
            };
        }
        match wish.level {
            ConsistencyLevel::Strong => Ok(None),
            // All replicas are equally far from there, and a leader never has to refuse.
            _ if self.sender.edge().is_some() => Ok(None),
            _ => Ok(self.read_elsewhere(descriptor, request).await),
        }
    }

    /// Provisional writes are part of what eventual readers see.
    pub(crate) fn hints(&self, wish: &ReadWish, at: Timestamp) -> Option<Arc<dyn Overlay>> {
        self.hand_off.get().filter(|_| wish.level == ConsistencyLevel::Eventual)?.overlay_at(at)
    }

    /// The newest that the replica here has of `key`, if that is as wished.
    pub(crate) fn try_get_near(&self, key: &Key, wish: &ReadWish) -> Option<PointRead> {
        if self.closed.is_alone() || wish.ceiling.is_some() {
            return None;
        }
        let after = self.lowest(wish)?;
        if let Some(edge) = self.sender.edge() {
            return self.try_get_copied(edge, key, (after, wish));
        }
        let replica = self.sender.store.group_at(key)?;
        let (at, version) = self.sender.evaluator().try_get_closed(&*replica, key, after)?;
        let range = replica.range();
        assert!(at >= after, "rule 20: {range} serves {at} to a session that has seen {after}");
        let staleness = self.oracle.staleness(at);
        if self.closed.is_outdated(&replica, at, staleness) {
            return None;
        }
        let (seen, value) = version.map_or_else(
            || no_version(&self.sender, at),
            |version| (version.commit, version.value),
        );
        let (node, served) = (self.sender.node(), wish.level);
        let (waited, redirects) = Default::default();
        Some(PointRead { value, at, seen, node, served, staleness, waited, redirects })
    }
}
