//! SWIM membership: who is up, spread by gossip (the `foca` crate).
//!
//! One task owns the protocol's state; packets go over [`Transport`], timers over tokio. Others see
//! a [`MemberView`] per node. Heartbeats (every packet heard from a node counts as one) feed a Phi
//! estimator per peer.
//!
//! ```text
//! packet in ──▶ ┌──────┐ ──▶ packets out (transport, service "gossip")
//! timer     ──▶ │ foca │ ──▶ timers
//!               └──────┘ ──▶ member up / down ──▶ MemberView
//! ```
//!
//! Not here: any decision about ranges or leaders.

mod incarnation;

pub(crate) use incarnation::INCARNATION_SERVICE;

use crate::phi::PhiEstimator;
use crate::transport::{Handler, Transport};
use async_trait::async_trait;
use bytes::{Buf, BufMut, Bytes};
use core_domain::services::{Service, Tracker};
use core_domain::{Clock, Live, Locality, NodeId, NodeState};
use foca::{
    Config, Foca, Identity, NoCustomBroadcast, Notification, PostcardCodec, Runtime, State, Timer,
};
use incarnation::{IncarnationService, Question};
use parking_lot::{Mutex, RwLock};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot};

pub(crate) const GOSSIP_SERVICE: &str = "gossip";
const PACKET_TIMEOUT: Duration = Duration::from_millis(500);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);

/// Room for what a node says of itself until its next start.
pub const INCARNATIONS_PER_START: u64 = 1 << 16;

/// A node as gossip knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub node: NodeId,
    /// Where its RPCs are answered.
    pub address: String,
    /// Where SQL clients connect.
    pub sql_address: String,
    pub http_address: String,
    pub locality: Locality,
    /// What it says of itself: joining, live, draining or decommissioned.
    pub state: NodeState,
    /// Rises at every start, with every change of `state`, and whenever the node refutes its own death.
    pub incarnation: u64,
}

impl Member {
    /// The same node at the first start that comes after `incarnation`.
    fn started_after(&self, incarnation: u64) -> Option<Self> {
        let starts = incarnation / INCARNATIONS_PER_START + 1;
        Some(Self { incarnation: starts.checked_mul(INCARNATIONS_PER_START)?, ..self.clone() })
    }
}

impl Identity for Member {
    /// The address: an announcement to a seed knows nothing else of it.
    type Addr = String;

    /// As if it had been started once more: another node may have been started often at this address.
    fn renew(&self) -> Option<Self> {
        self.started_after(self.incarnation)
    }

    fn addr(&self) -> String {
        self.address.clone()
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.incarnation > adversary.incarnation
    }
}

/// What is known of one member now.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberView {
    pub member: Member,
    /// As it seems from here.
    pub state: NodeState,
    pub phi: f64,
    /// Since its last heartbeat, if there was any.
    pub silence: Option<Duration>,
}

/// A node as others choose among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub node: NodeId,
    /// Where its RPCs are answered.
    pub address: String,
    pub locality: Locality,
    pub state: NodeState,
}

impl Peer {
    /// One of which nothing else is known.
    pub fn new(node: NodeId, address: String) -> Self {
        Self { node, address, locality: Locality::default(), state: NodeState::Live }
    }

    /// The nodes elsewhere than at `own`, and where they answer. Of several at one address only the last is there: one
    /// that has lost its disk comes back as another.
    pub fn others(peers: &[Self], own: &str) -> Vec<(NodeId, String)> {
        let rank = |peer: &Self| (peer.state != NodeState::Dead, peer.node);
        let is_there = |peer: &&Self| {
            let mut same = peers.iter().filter(|other| other.address == peer.address);
            peer.address != own && same.all(|other| rank(other) <= rank(peer))
        };
        peers.iter().filter(is_there).map(|peer| (peer.node, peer.address.clone())).collect()
    }
}

struct Known {
    member: Member,
    up: bool,
    phi: PhiEstimator,
}

/// The node's view of the cluster, kept up to date by gossip.
pub struct Membership {
    me: Member,
    /// What this node says of itself now.
    state: RwLock<NodeState>,
    clock: Arc<dyn Clock>,
    known: RwLock<BTreeMap<NodeId, Known>>,
    /// Addresses that should be members: announced to while none is up there.
    missed: RwLock<Vec<String>>,
    /// Addresses that seeds have answered with: announced to once.
    referred: Mutex<BTreeSet<String>>,
    /// The other addresses at which gossip has this node's id as up.
    namesakes: RwLock<BTreeSet<String>>,
    /// The nodes that the registry records as replaced.
    removed: RwLock<BTreeSet<NodeId>>,
    /// Notified when a peer may have a higher incarnation for this node's address or id.
    may_be_outranked: Notify,
    /// Higher than at the start once others have taken this node for dead.
    incarnation: AtomicU64,
    events: mpsc::UnboundedSender<Event>,
    /// A member whose Phi is above this is suspect.
    phi_threshold: Live<f64>,
}

core_domain::thread_safe!(Membership);

enum Event {
    Packet(Bytes),
    Timer(Timer<Member>),
    Announce(Vec<String>),
    Declare(NodeState),
    Highest(Question, oneshot::Sender<u64>),
    /// A peer has this incarnation on record for this node's address or id.
    Outrank(u64),
    Leave(oneshot::Sender<()>),
}

impl Membership {
    /// Starts gossiping. `seeds` are addresses to announce to until members are known.
    pub fn start(
        me: Member,
        seeds: Vec<String>,
        transport: Arc<dyn Transport>,
        clock: Arc<dyn Clock>,
        phi_threshold: Live<f64>,
    ) -> Arc<Self> {
        let (membership, inbox) = Self::new(me, clock, phi_threshold);
        transport.register(INCARNATION_SERVICE, Arc::new(IncarnationService(membership.clone())));
        tokio::spawn(incarnation::stay_ahead(membership.clone(), transport.clone()));
        transport.register(GOSSIP_SERVICE, membership.clone());
        Service::Gossip.spawn(|tracker| membership.clone().gossip(inbox, transport, tracker));
        tokio::spawn(membership.clone().announce(seeds));
        membership
    }

    /// For an edge node, which takes no part in gossip: [`replace_others`](Self::replace_others) tells it of the members.
    pub fn without_gossip(
        me: Member,
        clock: Arc<dyn Clock>,
        phi_threshold: Live<f64>,
    ) -> Arc<Self> {
        Self::new(me, clock, phi_threshold).0
    }

    fn new(
        me: Member,
        clock: Arc<dyn Clock>,
        phi_threshold: Live<f64>,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Event>) {
        let (events, inbox) = mpsc::unbounded_channel();
        let (state, known) = (RwLock::new(me.state), RwLock::default());
        let (missed, incarnation) = (RwLock::default(), AtomicU64::new(me.incarnation));
        let (referred, namesakes, removed, may_be_outranked) = Default::default();
        let membership = Self {
            me,
            state,
            clock,
            known,
            missed,
            referred,
            namesakes,
            removed,
            may_be_outranked,
            incarnation,
            events,
            phi_threshold,
        };
        (Arc::new(membership), inbox)
    }

    /// Without gossip: these are the other members now, each with whether it is up.
    pub fn replace_others<'m>(&self, members: impl Iterator<Item = (&'m Member, bool)>) {
        let mut listed = Vec::new();
        for (member, is_up) in members {
            self.set(member, is_up);
            listed.push(member.node);
        }
        self.forget_all_but(&listed);
    }

    /// Without gossip: no other member can be reached now.
    pub fn mark_others_down(&self) {
        self.known.write().values_mut().for_each(|known| known.up = false);
    }

    /// Whether this node or another member advertises `address`.
    pub fn has_member_at(&self, address: &str) -> bool {
        self.me.address == address
            || self.known.read().values().any(|known| known.member.address == address)
    }

    /// Every member heard of, this node included, in the order of their ids.
    pub fn members(&self) -> Vec<MemberView> {
        let now = self.clock.monotonic();
        let mut views: Vec<MemberView> = self
            .known
            .read()
            .values()
            .filter(|known| {
                known.up
                    || known.member.state == NodeState::Decommissioned
                    || !self.removed.read().contains(&known.member.node)
            })
            .map(|known| {
                let phi = known.phi.phi(now);
                let state = seems(known.member.state, known.up, phi > self.phi_threshold.get());
                MemberView {
                    member: known.member.clone(),
                    state,
                    phi,
                    silence: known.phi.silence(now),
                }
            })
            .collect();
        let state = *self.state.read();
        let member = Member { state, ..self.me.clone() };
        views.push(MemberView { member, state, phi: 0.0, silence: None });
        views.sort_by_key(|view| view.member.node);
        views
    }

    /// Every member heard of, this node included.
    pub fn peers(&self) -> Vec<Peer> {
        let peer = |view: MemberView| Peer {
            node: view.member.node,
            address: view.member.address,
            locality: view.member.locality,
            state: view.state,
        };
        self.members().into_iter().map(peer).collect()
    }

    /// Tells the others what this node is from now on.
    pub fn declare(&self, state: NodeState) {
        *self.state.write() = state;
        // Without the task that gossips, the process is ending.
        let _ = self.events.send(Event::Declare(state));
    }

    /// Where a node answers RPCs; `None` if it was never heard of.
    pub fn address(&self, node: NodeId) -> Option<String> {
        if node == self.me.node {
            return Some(self.me.address.clone());
        }
        self.known.read().get(&node).map(|known| known.member.address.clone())
    }

    /// Tells the others that this node goes, so that they need not find out.
    pub async fn leave(&self) {
        let (done, wait) = oneshot::channel();
        if self.events.send(Event::Leave(done)).is_ok() {
            let _ = tokio::time::timeout(PACKET_TIMEOUT, wait).await;
        }
    }

    /// How often this node has been started, as far as the others know. Its next start must count as a later one, or
    /// nobody would believe that it is elsewhere.
    pub fn starts(&self) -> u64 {
        self.incarnation.load(Ordering::Relaxed) / INCARNATIONS_PER_START
    }

    /// Forgets the members that are not among `survivors`.
    pub fn forget_all_but(&self, survivors: &[NodeId]) {
        self.known.write().retain(|node, _| survivors.contains(node));
    }

    /// From now on these nodes are left out of the members while they are down.
    pub fn note_removed(&self, nodes: BTreeSet<NodeId>) {
        *self.removed.write() = nodes;
    }

    /// As last noted.
    pub fn removed(&self) -> BTreeSet<NodeId> {
        self.removed.read().clone()
    }

    /// Whether gossip has heard of `node`, and has not declared it down since.
    pub fn is_up(&self, node: NodeId) -> bool {
        node == self.me.node || self.known.read().get(&node).is_some_and(|known| known.up)
    }

    /// The other addresses at which a node with this node's id seems to run. Its own former address is among them for a
    /// few seconds after a move.
    pub fn namesakes(&self) -> Vec<String> {
        self.namesakes.read().iter().cloned().collect()
    }

    fn addresses_up(&self) -> BTreeSet<String> {
        let known = self.known.read();
        known.values().filter(|known| known.up).map(|known| known.member.address.clone()).collect()
    }

    /// Looks for members at these addresses, besides the seeds.
    pub fn look_for(&self, addresses: Vec<String>) {
        *self.missed.write() = addresses;
    }

    /// Announces to the seeds, more rarely once others are known: a seed may come back later.
    async fn announce(self: Arc<Self>, seeds: Vec<String>) {
        loop {
            let up = self.addresses_up();
            let alone = up.is_empty();
            let mut addresses = seeds.clone();
            let mut missed = std::mem::take(&mut *self.referred.lock());
            missed.extend(self.missed.read().iter().cloned());
            addresses
                .extend(missed.into_iter().filter(|one| !up.contains(one) && !seeds.contains(one)));
            if self.events.send(Event::Announce(addresses)).is_err() {
                return;
            }
            let pause = if alone { ANNOUNCE_INTERVAL / 8 } else { ANNOUNCE_INTERVAL };
            tokio::time::sleep(pause).await;
        }
    }

    async fn gossip(
        self: Arc<Self>,
        mut inbox: mpsc::UnboundedReceiver<Event>,
        transport: Arc<dyn Transport>,
        tracker: Tracker,
    ) {
        let mut config = Config::new_lan(NonZeroU32::new(8).expect("8 is not zero"));
        config.probe_period = HEARTBEAT_INTERVAL;
        config.probe_rtt = HEARTBEAT_INTERVAL / 3;
        config.suspect_to_down_after = Duration::from_secs(3);
        config.remove_down_after = Some(Duration::from_secs(600));
        // Members are few and each must hear from every other: a packet is one RPC.
        config.max_packet_size = 16_384.try_into().expect("not zero");
        let mut foca: Foca<Member, _, _, NoCustomBroadcast> = Foca::new(
            self.me.clone(),
            config,
            StdRng::from_seed(core_domain::random()),
            PostcardCodec,
        );
        let mut has_left = false;
        while let Some(event) = inbox.recv().await {
            tracker.begin_step();
            let mut driver =
                Driver { membership: &self, transport: &transport, renamed: Vec::new() };
            let outcome = match event {
                Event::Packet(packet) => foca.handle_data(&packet, &mut driver),
                Event::Timer(timer) => foca.handle_timer(timer, &mut driver),
                Event::Announce(seeds) => {
                    for seed in seeds.iter().filter(|seed| **seed != self.me.address) {
                        let unknown = Member {
                            // Not a member yet: only its address matters to the transport.
                            node: NodeId(0),
                            address: seed.clone(),
                            sql_address: String::new(),
                            http_address: String::new(),
                            locality: Locality::default(),
                            state: NodeState::Joining,
                            incarnation: 0,
                        };
                        if let Err(error) = foca.announce(unknown, &mut driver) {
                            tracing::debug!(%error, %seed, "announce failed");
                        }
                    }
                    Ok(())
                }
                Event::Declare(state) => {
                    let before = foca.identity();
                    let incarnation = before.incarnation + 1;
                    let now = Member { state, incarnation, ..before.clone() };
                    foca.change_identity(now, &mut driver)
                }
                Event::Highest(Question { node, address }, answer) => {
                    let known = self.known.read().get(&node).map(|known| known.member.incarnation);
                    let members = foca.iter_membership_state().map(foca::Member::id);
                    let same = members.filter(|it| it.node == node || it.address == address);
                    let highest = same.map(|member| member.incarnation).chain(known).max();
                    let _ = answer.send(highest.unwrap_or(0)); // The caller may be gone.
                    Ok(())
                }
                Event::Outrank(highest) => match foca.identity().started_after(highest) {
                    Some(now) if highest > foca.identity().incarnation && !has_left => {
                        self.incarnation.fetch_max(now.incarnation, Ordering::Relaxed);
                        foca.change_identity(now, &mut driver)
                    }
                    _ => Ok(()),
                },
                Event::Leave(done) => {
                    has_left = true;
                    let left = foca.leave_cluster(&mut driver);
                    let _ = done.send(());
                    left
                }
            };
            if let Err(error) = outcome {
                tracing::debug!(%error, "gossip event ignored");
            }
            // foca does not say whether a renamed member is up, unless that differs from its predecessor.
            for member in std::mem::take(&mut driver.renamed) {
                if let Some(now) = foca.iter_membership_state().find(|now| *now.id() == member) {
                    driver.set(&member, now.state() != State::Down);
                }
            }
            tracker.finish();
        }
    }

    /// `node` has just sent or answered something: it is alive.
    pub fn heard_from(&self, node: NodeId) {
        let now = self.clock.monotonic();
        if let Some(known) = self.known.write().get_mut(&node) {
            known.phi.heartbeat(now);
        }
    }

    /// `node` has just answered, and said whether it is slow.
    pub fn heard_health(&self, node: NodeId, is_slow: bool) {
        self.heard_from(node);
        if let Some(known) = self.known.write().get_mut(&node) {
            known.phi.hear_health(is_slow);
        }
    }

    /// Returns false if `member` is this node, or is out of date.
    fn set(&self, member: &Member, up: bool) -> bool {
        if member.node == self.me.node {
            // Others still know it by its former address, or a copy of its directory runs there.
            if up {
                self.namesakes.write().insert(member.address.clone());
            } else if self.namesakes.write().remove(&member.address) {
                self.may_be_outranked.notify_one();
            }
            return false;
        }
        let now = self.clock.monotonic();
        let mut known = self.known.write();
        let entry = known.entry(member.node).or_insert_with(|| Known {
            member: member.clone(),
            up,
            phi: PhiEstimator::new(HEARTBEAT_INTERVAL),
        });
        if member.incarnation < entry.member.incarnation {
            // It is back at another address, and the silence at its old one is noticed only now.
            return false;
        }
        if up && !entry.up {
            // Its silence while it was down says nothing about its rhythm.
            entry.phi = PhiEstimator::new(HEARTBEAT_INTERVAL);
        }
        entry.member = member.clone();
        entry.up = up;
        if up {
            entry.phi.heartbeat(now);
        }
        true
    }
}

/// What a node is as seen from here, of which is known what it says and how silent it is.
fn seems(said: NodeState, up: bool, is_silent: bool) -> NodeState {
    match up {
        // It is expected to go.
        _ if said == NodeState::Decommissioned => said,
        false => NodeState::Dead,
        true if is_silent => NodeState::Suspect,
        true => said,
    }
}

/// In front of foca's packets, whose own header is opaque here: the sender, for the Phi estimators.
const HEAD_BYTES: usize = 8;

#[async_trait]
impl Handler for Membership {
    async fn handle(&self, mut payload: Bytes) -> Result<Bytes, String> {
        if payload.len() < HEAD_BYTES {
            return Err("short packet".into());
        }
        self.heard_from(NodeId(payload.get_u64()));
        self.events
            .send(Event::Packet(payload))
            .map_err(|_| "the gossip task has stopped".to_owned())?;
        Ok([&self.me.node.0.to_be_bytes(), self.me.address.as_bytes()].concat().into())
    }
}

struct Driver<'a> {
    membership: &'a Arc<Membership>,
    transport: &'a Arc<dyn Transport>,
    /// The members that have replaced another at their address during this event.
    renamed: Vec<Member>,
}

impl Driver<'_> {
    fn set(&self, member: &Member, up: bool) {
        if self.membership.set(member, up) && up {
            self.transport.expect(member.node, &member.address);
        }
    }
}

impl Runtime<Member> for Driver<'_> {
    fn notify(&mut self, notification: Notification<'_, Member>) {
        match notification {
            Notification::MemberUp(member) => {
                tracing::info!(node = %member.node, address = %member.address, "a node is up");
                self.set(member, true);
                if member.node != self.membership.me.node {
                    self.membership.may_be_outranked.notify_one();
                }
            }
            Notification::MemberDown(member) => {
                tracing::warn!(node = %member.node, address = %member.address, "a node is down: check its process and the network");
                self.set(member, false);
            }
            Notification::Rename(former, member) => {
                if former.node != member.node {
                    tracing::warn!(node = %former.node, by = %member.node, "a new node has taken over another node's address");
                    self.set(former, false);
                }
                self.renamed.push(member.clone());
            }
            Notification::Rejoin(me) => {
                self.membership.incarnation.fetch_max(me.incarnation, Ordering::Relaxed);
                self.membership.may_be_outranked.notify_one();
            }
            Notification::Active | Notification::Idle | Notification::Defunct => {}
        }
    }

    fn send_to(&mut self, to: Member, data: &[u8]) {
        let mut packet = Vec::with_capacity(HEAD_BYTES + data.len());
        packet.put_u64(self.membership.me.node.0);
        packet.extend_from_slice(data);
        let transport = self.transport.clone();
        let membership = self.membership.clone();
        tokio::spawn(async move {
            let sent =
                transport.call(&to.address, GOSSIP_SERVICE, packet.into(), PACKET_TIMEOUT).await;
            // The reply is a heartbeat too, of whoever lives at that address by now.
            if let Ok(mut answer) = sent
                && answer.len() >= size_of::<u64>()
            {
                let node = NodeId(answer.get_u64());
                let advertised = String::from_utf8_lossy(&answer);
                membership.heard_from(node);
                transport.answered(&to.address, node, &advertised);
                // foca ignores an announcement to any address but the advertised one, which a seed need not be. It waits
                // for the next round, because names that lead to each other's nodes refer in a circle.
                if to.node == NodeId(0) && advertised != to.address {
                    membership.referred.lock().insert(advertised.into_owned());
                }
            }
        });
    }

    fn submit_after(&mut self, event: Timer<Member>, after: Duration) {
        let events = self.membership.events.clone();
        tokio::spawn(async move {
            tokio::time::sleep(after).await;
            let _ = events.send(Event::Timer(event));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryNetwork;
    use crate::grpc::GrpcTransport;
    use core_domain::SystemClock;
    use tokio::net::TcpListener;

    async fn node(id: u64, seeds: Vec<String>) -> (Arc<Membership>, String, impl FnOnce()) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let transport = GrpcTransport::new(address.clone());
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let serving = transport.clone();
        let server =
            tokio::spawn(
                async move { serving.serve(listener, async { drop(stopped.await) }).await },
            );
        let me = Member {
            node: NodeId(id),
            address: address.clone(),
            sql_address: String::new(),
            http_address: String::new(),
            locality: format!("region=r{id}").parse().unwrap(),
            state: NodeState::Live,
            incarnation: 1 << 16,
        };
        let membership = Membership::start(
            me,
            seeds,
            transport,
            Arc::new(SystemClock::default()),
            crate::phi::PHI_SUSPECT.into(),
        );
        (membership, address, move || {
            drop(stop);
            server.abort();
        })
    }

    async fn until(what: &str, condition: impl Fn() -> bool) {
        for _ in 0..200 {
            if condition() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("never: {what}");
    }

    #[tokio::test]
    async fn a_node_that_is_back_elsewhere_is_not_dead_where_it_was() {
        let at = |address: &str, incarnation| Member {
            node: NodeId(2),
            address: address.into(),
            sql_address: String::new(),
            http_address: String::new(),
            locality: Locality::default(),
            state: NodeState::Live,
            incarnation,
        };
        let transport = Arc::new(MemoryNetwork::default()).node("a:1");
        let me = Member { node: NodeId(1), ..at("a:1", 1) };
        let view = Membership::start(
            me,
            vec![],
            transport,
            Arc::new(SystemClock::default()),
            crate::phi::PHI_SUSPECT.into(),
        );
        let seen = || view.peers().pop().map(|peer| (peer.address, peer.state));
        view.set(&at("old:1", 1), true);
        view.set(&at("new:1", 2), true);
        view.set(&at("old:1", 1), false);
        assert_eq!(seen(), Some(("new:1".into(), NodeState::Live)));
        view.set(&at("new:1", 2), false);
        assert_eq!(seen(), Some(("new:1".into(), NodeState::Dead)));
        // Others may know this node by an address that it had before.
        view.set(&Member { node: NodeId(1), ..at("b:1", 1) }, true);
        assert_eq!(view.members().len(), 2);
    }

    #[test]
    fn gossip_that_hangs_is_reported_as_stalled() {
        // Other tasks block on the same lock, and gossip must still get a thread.
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(4).enable_all().build().unwrap();
        let (view, address, _stop) = runtime.block_on(node(1, vec![]));
        let is_stalled = || {
            core_domain::services::statuses().into_iter().any(|(service, waiting)| {
                service == Service::Gossip
                    && waiting.is_some_and(|own| own.stalled > Duration::from_millis(200))
            })
        };
        let observer = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let held = view.known.write();
        let question = Question { node: NodeId(2), address };
        assert!(view.events.send(Event::Highest(question, oneshot::channel().0)).is_ok());
        observer.block_on(until("the stall is reported", is_stalled));
        drop(held);
        observer.block_on(until("the stall ends", || !is_stalled()));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn three_nodes_meet_and_a_silent_one_is_noticed() {
        let (a, address, _stop_a) = node(1, vec![]).await;
        let (b, _, _stop_b) = node(2, vec![address.clone()]).await;
        let (c, _, stop_c) = node(3, vec![address]).await;
        let live = |view: &Membership| {
            view.peers().iter().filter(|peer| peer.state == NodeState::Live).count()
        };
        for (name, view) in [("a", &a), ("b", &b), ("c", &c)] {
            until(&format!("{name} sees three live nodes"), || live(view) == 3).await;
        }
        let c_at_a = || a.peers().into_iter().find(|peer| peer.node == NodeId(3)).unwrap();
        assert_eq!(c_at_a().locality.to_string(), "region=r3");
        c.declare(NodeState::Draining);
        until("a hears that c is draining", || c_at_a().state == NodeState::Draining).await;
        assert_eq!(c.members()[2].state, NodeState::Draining);
        stop_c();
        until("a sees that c is gone", || {
            matches!(c_at_a().state, NodeState::Dead | NodeState::Suspect)
        })
        .await;
        assert_eq!(live(&a), 2);
    }
}
