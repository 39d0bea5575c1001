//! Raft messages between replicas, over the node's transport.
//!
//! Appends of all groups to one node pass through one outbox: what gathers while its frames are on
//! their way leaves in one frame. Everything else (votes, snapshots, orders, large appends) goes
//! alone, so that an election or a small append never waits behind data.
//!
//! ```text
//! frame     u8 version 1, postcard list of envelopes
//! envelope  postcard (range, receiving replica, message)
//! answer    u8 version 1, postcard list of replies, in the order of the envelopes
//! ```
//!
//! A message to a replica that is not there (yet) is answered `Absent`, which openraft sees as
//! unreachable.

mod append;
pub mod lease_length;
pub mod message;
pub mod pacer;
mod pipeline;
pub mod pulse;

use crate::log::group::cost;
use crate::machine::Machine;
use crate::raft_types::{LogId, Place, SnapshotMeta, TypeConfig, Vote, VoteRequest};
use crate::snapshot::{LiveSnapshot, SnapshotData};
use bytes::Bytes;
use cluster::{Peer, Transport, TransportError};
use core_domain::record::with_postcard;
use core_domain::version::Feature;
use core_domain::{NodeId, RangeId, ReplicaId};
use futures::{Stream, StreamExt};
use lease_length::LeaseLength;
use message::{Envelope, Message, Reply};
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use pacer::SnapshotPacer;
use parking_lot::{Mutex, RwLock};
use pipeline::Answers;
use pulse::Pulse;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

/// The transport service that carries this.
pub const RAFT_SERVICE: &str = "raft";
const VERSION: u8 = 5;
/// A frame is sent when it holds this much.
const FRAME_BYTES_MAX: usize = 2 << 20;
/// A larger envelope is sent alone: on a slow link it would hold up the others in its frame.
const SHARED_ENVELOPE_BYTES_MAX: usize = 128 << 10;
/// Room for an envelope without its entries, or for a frame without its envelopes.
const OVERHEAD_BYTES: usize = 128;
/// Frames of one outbox that may be on their way at once.
const FRAMES_IN_FLIGHT_MAX: usize = 8;
/// Before a frame leaves, other tasks have so many turns to add to it.
const TURNS: usize = 2;
const SNAPSHOT_CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// Installing rewrites a whole range.
const SNAPSHOT_INSTALL_TIMEOUT: Duration = Duration::from_secs(300);

/// A refused connection counts for so long.
const REFUSAL_MEMORY: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// How to reach the other nodes.
pub struct Peers {
    transport: Arc<dyn Transport>,
    /// Where nodes are known to listen now, over what a membership says.
    addresses: RwLock<HashMap<NodeId, String>>,
    /// By address; heartbeats have their own, or they would wait for the disk that appends wait for.
    outboxes: Mutex<HashMap<(String, bool), mpsc::UnboundedSender<Outgoing>>>,
    /// Followers that have acknowledged entries and are gone from their nodes.
    vanished: Mutex<HashSet<(RangeId, ReplicaId)>>,
    /// How often a leader here was the first to notice that another node has lost writes.
    reversions: AtomicU64,
    pacer: SnapshotPacer,
    pub lease_length: LeaseLength,
    /// When a probe last found no process at a node's address.
    refusals: Mutex<HashMap<NodeId, Instant>>,
}

struct Outgoing {
    envelope: Bytes,
    timeout: Duration,
    reply: oneshot::Sender<Result<Reply, TransportError>>,
}

impl Peers {
    pub fn new(
        transport: Arc<dyn Transport>,
        pacer: SnapshotPacer,
        lease_length: LeaseLength,
    ) -> Arc<Self> {
        let (addresses, outboxes, vanished, reversions, refusals) = Default::default();
        Arc::new(Self {
            transport,
            addresses,
            outboxes,
            vanished,
            reversions,
            pacer,
            lease_length,
            refusals,
        })
    }

    /// Sends `node` an empty frame. Returns whether the connection was refused or reset.
    pub async fn probe(&self, node: NodeId, address: &str) -> bool {
        let is_refused = match send_frame(&*self.transport, address, &[], PROBE_TIMEOUT).await {
            Err(TransportError::Unreachable { .. }) => true,
            Err(TransportError::TimedOut { after, .. }) => after.is_zero(),
            Ok(_) | Err(TransportError::Refused { .. }) => false,
        };
        match is_refused {
            true => self.refusals.lock().insert(node, Instant::now()),
            false => self.refusals.lock().remove(&node),
        };
        is_refused
    }

    pub fn is_refusing(&self, node: NodeId) -> bool {
        self.refusals.lock().get(&node).is_some_and(|at| at.elapsed() < REFUSAL_MEMORY)
    }

    pub fn allows(&self, feature: Feature) -> bool {
        self.transport.cluster_version().allows(feature)
    }

    pub fn reversions(&self) -> u64 {
        self.reversions.load(Ordering::Relaxed)
    }

    pub fn has_vanished(&self, range: RangeId, replica: ReplicaId) -> bool {
        self.vanished.lock().contains(&(range, replica))
    }

    pub fn forget_vanished(&self, range: RangeId, replica: ReplicaId) {
        self.vanished.lock().remove(&(range, replica));
    }

    pub fn set_addresses(&self, peers: &[Peer]) {
        let mut addresses = self.addresses.write();
        for peer in peers {
            addresses.insert(peer.node, peer.address.clone());
        }
    }

    pub fn address_of(&self, place: &Place) -> String {
        self.addresses.read().get(&place.node).cloned().unwrap_or_else(|| place.address.clone())
    }

    pub fn known_places(&self) -> Vec<Place> {
        let addresses = self.addresses.read();
        let places = addresses.iter().map(|(node, address)| (*node, address.clone()));
        places.map(|(node, address)| Place { node, address }).collect()
    }

    /// Sends one message alone.
    pub async fn send(
        &self,
        address: &str,
        envelope: &Envelope,
        timeout: Duration,
    ) -> Result<Reply, TransportError> {
        self.send_encoded(address, encode_one(envelope), timeout).await
    }

    async fn send_encoded(
        &self,
        address: &str,
        envelope: Bytes,
        timeout: Duration,
    ) -> Result<Reply, TransportError> {
        let mut replies = send_frame(&*self.transport, address, &[envelope], timeout).await?;
        replies.pop().ok_or_else(|| refused(address, "an empty answer"))
    }

    /// Sends one message together with others to the same node.
    pub async fn send_batched(
        self: &Arc<Self>,
        address: &str,
        envelope: &Envelope,
        is_heartbeat: bool,
        timeout: Duration,
    ) -> Result<Reply, TransportError> {
        self.send_batched_encoded(address, encode_one(envelope), is_heartbeat, timeout).await
    }

    async fn send_batched_encoded(
        self: &Arc<Self>,
        address: &str,
        envelope: Bytes,
        is_heartbeat: bool,
        timeout: Duration,
    ) -> Result<Reply, TransportError> {
        if envelope.len() > SHARED_ENVELOPE_BYTES_MAX {
            return self.send_encoded(address, envelope, timeout).await;
        }
        let (reply, answer) = oneshot::channel();
        let outgoing = Outgoing { envelope, timeout, reply };
        let outbox = self.outbox(address, is_heartbeat);
        outbox.send(outgoing).map_err(|_| refused(address, "shutting down"))?;
        answer.await.unwrap_or_else(|_| Err(refused(address, "shutting down")))
    }

    fn outbox(&self, address: &str, is_heartbeat: bool) -> mpsc::UnboundedSender<Outgoing> {
        let mut outboxes = self.outboxes.lock();
        let key = (address.to_owned(), is_heartbeat);
        // It is closed after a panic.
        if let Some(outbox) = outboxes.get(&key).filter(|outbox| !outbox.is_closed()) {
            return outbox.clone();
        }
        let (sender, receiver) = mpsc::unbounded_channel();
        tokio::spawn(run_outbox(self.transport.clone(), address.to_owned(), receiver));
        outboxes.insert(key, sender.clone());
        sender
    }
}

/// Ends when the [`Peers`] are dropped. It makes the calls itself: a task for each would be one more hand-off in every commit.
async fn run_outbox(
    transport: Arc<dyn Transport>,
    address: String,
    waiting: mpsc::UnboundedReceiver<Outgoing>,
) {
    let frames = futures::stream::unfold(waiting, |mut waiting| async move {
        Some((next_frame(&mut waiting).await?, waiting))
    });
    let send = |frame| deliver(&*transport, &address, frame);
    frames.for_each_concurrent(FRAMES_IN_FLIGHT_MAX, send).await;
}

async fn next_frame(waiting: &mut mpsc::UnboundedReceiver<Outgoing>) -> Option<Vec<Outgoing>> {
    let first = waiting.recv().await?;
    // A commit over several ranges writes to all of them at once: their leaders are about to send, too.
    for _ in 0..TURNS {
        tokio::task::yield_now().await;
    }
    let mut bytes = first.envelope.len();
    let mut frame = vec![first];
    while bytes < FRAME_BYTES_MAX
        && let Ok(next) = waiting.try_recv()
    {
        bytes += next.envelope.len();
        frame.push(next);
    }
    Some(frame)
}

async fn deliver(transport: &dyn Transport, address: &str, frame: Vec<Outgoing>) {
    let envelopes = frame.iter().map(|one| one.envelope.clone()).collect::<Vec<_>>();
    let timeout = frame.iter().map(|one| one.timeout).max().unwrap_or_default();
    match send_frame(transport, address, &envelopes, timeout).await {
        Ok(replies) => {
            for (one, reply) in frame.into_iter().zip(replies) {
                let _ = one.reply.send(Ok(reply)); // Whoever asked may be gone.
            }
        }
        Err(error) => {
            for one in frame {
                let _ = one.reply.send(Err(error.clone()));
            }
        }
    }
}

async fn send_frame(
    transport: &dyn Transport,
    address: &str,
    envelopes: &[Bytes],
    timeout: Duration,
) -> Result<Vec<Reply>, TransportError> {
    let frame = encode(&envelopes, envelopes.iter().map(Bytes::len).sum());
    let answer = transport.call(address, RAFT_SERVICE, frame, timeout).await?;
    let replies: Vec<Reply> = decode(&answer).map_err(|error| refused(address, &error))?;
    if replies.len() == envelopes.len() {
        Ok(replies)
    } else {
        Err(refused(address, "another number of answers"))
    }
}

fn refused(address: &str, reason: &str) -> TransportError {
    TransportError::Refused { address: address.to_owned(), reason: reason.to_owned() }
}

fn encode_one(envelope: &Envelope) -> Bytes {
    let entry_bytes: usize = match &envelope.message {
        Message::Append(request) | Message::AppendWithLease { request, .. } => {
            request.entries.iter().map(cost).sum()
        }
        _ => 0,
    };
    with_postcard(Vec::with_capacity(OVERHEAD_BYTES + entry_bytes), envelope).into()
}

pub fn decode_one(bytes: &[u8]) -> Result<Envelope, String> {
    postcard::from_bytes(bytes).map_err(|error| error.to_string())
}

/// `content_bytes`: about how many `value` takes, so that the buffer need not grow.
pub fn encode<T: Serialize>(value: &T, content_bytes: usize) -> Bytes {
    let mut header = Vec::with_capacity(OVERHEAD_BYTES + content_bytes);
    header.push(VERSION);
    with_postcard(header, value).into()
}

pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, String> {
    match bytes {
        [VERSION, content @ ..] => postcard::from_bytes(content).map_err(|e| e.to_string()),
        [version, ..] => Err(format!("raft frame of version {version}")),
        [] => Err("empty raft frame".into()),
    }
}

/// Makes links from one replica.
pub struct Network {
    pub peers: Arc<Peers>,
    pub range: RangeId,
    /// Its descriptor has the roles of the other replicas.
    pub machine: Machine,
    /// How long an append may take, its fsync on the other side included.
    pub append_timeout: Duration,
    pub pulse: Arc<Pulse>,
    /// Up to this term, a vote that openraft requests as for a transfer is an early one.
    pub early_term: Arc<AtomicU64>,
    /// Somebody waits for followers to apply the log up to here.
    pub wanted: watch::Receiver<u64>,
    /// The index after the last entry that was appended to the log.
    pub appended: watch::Receiver<u64>,
    /// Non-voters get no entries before this index.
    pub overdue_end: Arc<AtomicU64>,
}

/// From one replica to another.
pub struct Link {
    peers: Arc<Peers>,
    range: RangeId,
    machine: Machine,
    target: ReplicaId,
    place: Place,
    append_timeout: Duration,
    early_term: Arc<AtomicU64>,
    wanted: watch::Receiver<u64>,
    appended: watch::Receiver<u64>,
    overdue_end: Arc<AtomicU64>,
    /// Of a link for heartbeats.
    pulse: Option<Arc<Pulse>>,
    /// The last entry that the follower has acknowledged over this link, and to which leader.
    acknowledged: Option<(Vote, LogId)>,
    /// Since when the follower's node has had no trace of it.
    missing_since: Option<Instant>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: ReplicaId, place: &Place) -> Link {
        Link {
            peers: self.peers.clone(),
            range: self.range,
            machine: self.machine.clone(),
            target,
            place: place.clone(),
            append_timeout: self.append_timeout,
            early_term: self.early_term.clone(),
            wanted: self.wanted.clone(),
            appended: self.appended.clone(),
            overdue_end: self.overdue_end.clone(),
            pulse: None,
            acknowledged: None,
            missing_since: None,
        }
    }

    async fn new_heartbeat_client(&mut self, target: ReplicaId, place: &Place) -> Link {
        Link { pulse: Some(self.pulse.clone()), ..self.new_client(target, place).await }
    }
}

impl Link {
    fn is_to_nonvoter(&self) -> bool {
        self.machine.descriptor().is_nonvoter(self.target)
    }

    fn envelope(&self, message: Message) -> Envelope {
        Envelope { node: self.place.node, range: self.range, to: self.target, message }
    }

    async fn send(
        &self,
        message: Message,
        timeout: Duration,
    ) -> Result<Reply, RPCError<TypeConfig>> {
        let address = self.peers.address_of(&self.place);
        let sent = self.peers.send(&address, &self.envelope(message), timeout).await;
        judge(sent)
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        live: &LiveSnapshot,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // A non-voter may be away for long. No chunk is read for it, or counted toward the rate limit, until it answers.
        if self.is_to_nonvoter() {
            self.send(Message::Survey, SNAPSHOT_CHUNK_TIMEOUT).await?;
        }
        let id = core_domain::random();
        let mut chunks = 0;
        for (chunk, sequence) in live.chunks().zip(0u32..) {
            let chunk = chunk.map_err(|error| NetworkError::new(&error))?;
            self.peers.pacer.admit(chunk.len()).await;
            let message = Message::SnapshotChunk { id, sequence, chunk };
            expect_done(self.send(message, SNAPSHOT_CHUNK_TIMEOUT).await?)?;
            chunks = sequence + 1;
        }
        let descriptor = live.descriptor.clone();
        let end = Message::SnapshotEnd { vote, meta, descriptor, id, chunks };
        match self.send(end, SNAPSHOT_INSTALL_TIMEOUT).await? {
            Reply::Snapshot(response) => Ok(response),
            _ => Err(unexpected().into()),
        }
    }
}

/// What the other side could not do becomes an error that openraft retries.
fn judge(sent: Result<Reply, TransportError>) -> Result<Reply, RPCError<TypeConfig>> {
    match sent {
        Ok(Reply::Absent) => {
            Err(RPCError::Unreachable(Unreachable::from_string("no such replica there")))
        }
        Ok(Reply::Failed(reason)) => Err(RPCError::Network(NetworkError::from_string(reason))),
        Ok(reply) => Ok(reply),
        Err(error @ (TransportError::Unreachable { .. } | TransportError::Refused { .. })) => {
            Err(RPCError::Unreachable(Unreachable::new(&error)))
        }
        Err(error @ TransportError::TimedOut { .. }) => {
            Err(RPCError::Network(NetworkError::new(&error)))
        }
    }
}

fn unexpected() -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string("an unexpected response"))
}

fn expect_done(reply: Reply) -> Result<(), StreamingError<TypeConfig>> {
    match reply {
        Reply::Done => Ok(()),
        _ => Err(unexpected().into()),
    }
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let append = self.prepare(rpc, &option)?;
        let reply = judge(self.dispatch(&append).await)?;
        self.conclude(&append, reply).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(std::future::ready(Ok(pipeline::answers(self, input, option))))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let is_early = rpc.leadership_transfer
            && rpc.vote.leader_id.term <= self.early_term.load(Ordering::Acquire);
        let message = if is_early { Message::EarlyVote(rpc) } else { Message::Vote(rpc) };
        match self.send(message, option.soft_ttl()).await? {
            Reply::Vote(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.send(Message::PreVote(rpc), option.soft_ttl()).await? {
            Reply::Vote(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.send(Message::Transfer(rpc), option.soft_ttl()).await? {
            Reply::Transfer(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Live(live) = snapshot.snapshot else {
            let refusal = NetworkError::from_string("only a replica's own state is sent");
            return Err(refusal.into());
        };
        tokio::select! {
            sent = self.send_snapshot(vote, snapshot.meta, &live) => sent,
            closed = cancel => Err(closed.into()),
        }
    }
}
