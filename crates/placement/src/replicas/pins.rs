//! A pin names the nodes that a range's voters should be on, for a while, in place of the allocator's choice.
//!
//! ```text
//! a rebalancing move   pins the range at its leader, and reserves the source and the target
//! before a merge       `line_up` pins the range at all nodes concerned
//! ```
//!
//! Whichever node with the pin leads the range carries it out, so a transfer of the leadership does not interrupt it.
//! Pins are in memory and expire. One that names a node which is down or leaving is dropped, so no pin holds up a repair.

use crate::allocator::Status;
use crate::pool::usage::Report;
use crate::replicas::ReplicaMover;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::{NodeId, RangeId, record};
use parking_lot::Mutex;
use replication::membership::Progress;
use replication::{Leadership, RangeDescriptor, Replica};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Requests and answers are each a [`record`].
pub(crate) const PLACEMENT_SERVICE: &str = "placement";
/// A pin that is not renewed ends after this.
pub(crate) const PIN_DURATION: Duration = Duration::from_secs(15);
/// How often the holder of a pin looks whether there is something to do.
pub(crate) const PIN_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The answer is the node's [`Report`], or `None` if it refuses a reservation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Report,
    /// Replaces any other pin of the range.
    Pin {
        range: RangeId,
        voters: Vec<NodeId>,
    },
    /// A pin that also keeps the node out of other moves.
    Reserve {
        range: RangeId,
        voters: Vec<NodeId>,
    },
    Release {
        range: RangeId,
        voters: Vec<NodeId>,
    },
}

struct Pin {
    /// In the order of their ids.
    voters: Vec<NodeId>,
    until: Instant,
    is_reservation: bool,
    /// A leader here has carried it out.
    is_done: bool,
}

#[derive(Default)]
pub(crate) struct Pins {
    pins: Mutex<HashMap<RangeId, Pin>>,
    /// Ranges for which a task watches the pin.
    watched: Mutex<BTreeSet<RangeId>>,
}

impl Pins {
    /// Sets or renews a pin. False if the range has another, or a reservation meets that of another range.
    pub(crate) fn try_set(&self, range: RangeId, voters: &[NodeId], is_reservation: bool) -> bool {
        let (mut pins, now) = (self.pins.lock(), Instant::now());
        pins.retain(|_, pin| pin.until > now);
        let is_busy =
            is_reservation && pins.iter().any(|(other, pin)| *other != range && pin.is_reservation);
        if is_busy || pins.get(&range).is_some_and(|pin| pin.voters != voters) {
            return false;
        }
        let new = || Pin { voters: voters.to_vec(), until: now, is_reservation, is_done: false };
        let pin = pins.entry(range).or_insert_with(new);
        pin.until = now + PIN_DURATION;
        pin.is_reservation |= is_reservation;
        true
    }

    fn set(&self, range: RangeId, voters: Vec<NodeId>) {
        let pin = Pin {
            voters,
            until: Instant::now() + PIN_DURATION,
            is_reservation: false,
            is_done: false,
        };
        self.pins.lock().insert(range, pin);
    }

    pub(crate) fn release(&self, range: RangeId, voters: &[NodeId]) {
        self.pins.lock().retain(|pinned, pin| *pinned != range || pin.voters != voters);
    }

    /// The pinned voters, and whether a leader here has brought the range to them.
    pub(crate) fn get(&self, range: RangeId) -> Option<(Vec<NodeId>, bool)> {
        let pins = self.pins.lock();
        let pin = pins.get(&range).filter(|pin| pin.until > Instant::now())?;
        Some((pin.voters.clone(), pin.is_done))
    }

    pub(crate) fn contains(&self, range: RangeId) -> bool {
        self.get(range).is_some()
    }

    fn note_done(&self, range: RangeId, voters: &[NodeId]) {
        if let Some(pin) = self.pins.lock().get_mut(&range).filter(|pin| pin.voters == voters) {
            pin.is_done = true;
        }
    }
}

impl ReplicaMover {
    /// From any node: has the range's replicas moved to `nodes`, and kept there for [`PIN_DURATION`]. It does not wait:
    /// call it again until the range's descriptor names them. With its own nodes, it holds a range in place.
    pub(crate) async fn line_up(self: &Arc<Self>, descriptor: &RangeDescriptor, nodes: &[NodeId]) {
        let mut voters = nodes.to_vec();
        voters.sort_unstable();
        let request = Request::Pin { range: descriptor.range, voters };
        let holders = descriptor.awaited().map(|place| place.node);
        let concerned: BTreeSet<NodeId> = holders.chain(nodes.iter().copied()).collect();
        let asked: Vec<_> =
            concerned.into_iter().map(|node| self.ask_placement(node, &request)).collect();
        futures::future::join_all(asked).await;
    }

    /// Asks `node`, which may be this one, and notes its report. False if it refuses or does not answer.
    pub(crate) async fn ask_placement(self: &Arc<Self>, node: NodeId, request: &Request) -> bool {
        if node == self.node.id() {
            return self.answer_placement(request.clone(), true).is_some();
        }
        let Some(peer) = self.node.peers().into_iter().find(|peer| peer.node == node) else {
            return false;
        };
        self.ask_placement_at(node, &peer.address, request).await
    }

    pub(crate) async fn ask_placement_at(
        &self,
        node: NodeId,
        address: &str,
        request: &Request,
    ) -> bool {
        let (payload, timeout) = (record::encode(request).into(), self.node.tuning.call_timeout);
        let answer =
            self.node.transport.call(address, PLACEMENT_SERVICE, payload, timeout).await.ok();
        let report = answer.and_then(|answer| {
            record::decode::<Option<Report>>("a placement report", &answer).ok()
        });
        // Another node may listen at its address by now.
        let Some(report) = report.flatten().filter(|report| report.node == node) else {
            return false;
        };
        self.pool.note_report(report);
        true
    }

    fn answer_placement(self: &Arc<Self>, request: Request, is_own: bool) -> Option<Report> {
        let pins = &self.pins;
        match request {
            Request::Report => {}
            Request::Pin { range, voters } => {
                pins.set(range, voters);
                self.watch_pin(range);
            }
            Request::Reserve { range, voters } => {
                if !pins.try_set(range, &voters, true) {
                    return None;
                }
                // A leader begins its own move only once it has confirmed it.
                if !is_own {
                    self.watch_pin(range);
                }
            }
            Request::Release { range, voters } => pins.release(range, &voters),
        }
        Some(self.pool.own_report())
    }

    /// Carries out the range's pin whenever this node leads it, until the pin ends.
    pub(crate) fn watch_pin(self: &Arc<Self>, range: RangeId) {
        if self.pins.watched.lock().insert(range) {
            tokio::spawn(watch(Arc::downgrade(self), range));
        }
    }

    async fn follow_pin(&self, replica: &Replica, voters: &[NodeId]) {
        let (range, pins, peers) = (replica.range(), &self.pins, self.node.peers());
        let can_hold = |node: &NodeId| {
            let peer = peers.iter().find(|peer| peer.node == *node);
            peer.is_some_and(|peer| self.pool.status(peer, &peers) <= Status::Late)
        };
        if !voters.iter().all(can_hold) {
            return pins.release(range, voters);
        }
        match self.bring_to(replica, voters, &peers).await {
            Ok(Progress::Done) => pins.note_done(range, voters),
            Ok(Progress::Waiting | Progress::TransferTo(_)) => {}
            Err(error) => {
                tracing::info!(%range, %error, "failed to move a replica");
                // A paced snapshot may take longer than one attempt waits for it.
                let descriptor = replica.descriptor();
                if voters.iter().any(|node| descriptor.awaited().all(|place| place.node != *node)) {
                    pins.release(range, voters);
                }
            }
        }
    }
}

async fn watch(mover: Weak<ReplicaMover>, range: RangeId) {
    while let Some(mover) = mover.upgrade() {
        let pins = &mover.pins;
        let voters = {
            let mut watched = pins.watched.lock();
            let Some((voters, _)) = pins.get(range) else {
                watched.remove(&range);
                return;
            };
            voters
        };
        if let Some(replica) = mover.node.store.group(range)
            && replica.leadership() != Leadership::Follower
        {
            mover.follow_pin(&replica, &voters).await;
        }
        drop(mover);
        tokio::time::sleep(PIN_CHECK_INTERVAL).await;
    }
}

pub(crate) struct PlacementService(pub Weak<ReplicaMover>);

#[async_trait]
impl Handler for PlacementService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let mover = self.0.upgrade().ok_or("shutting down")?;
        let request =
            record::decode("a placement request", &payload).map_err(|error| error.to_string())?;
        Ok(record::encode(&mover.answer_placement(request, false)).into())
    }
}
