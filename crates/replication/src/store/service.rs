//! The receiving end of Raft messages: each envelope of a frame goes to its replica.

use crate::error::ReplicationError;
use crate::network;
use crate::network::message::{Envelope, Message, Reply};
use crate::raft_types::{SnapshotMeta, TransferLeaderRequest, Vote, VoteRequest};
use crate::replica::{Leadership, Replica};
use crate::snapshot::{self, SnapshotData, StagedSnapshot};
use crate::store::Store;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::blocking::spawn_blocking;
use core_domain::{Generation, RangeId, ReplicaId};
use openraft::storage::Snapshot;
use std::sync::{Arc, Weak};

pub struct RaftService {
    store: Weak<Store>,
}

impl RaftService {
    pub fn new(store: Weak<Store>) -> Self {
        Self { store }
    }
}

#[async_trait]
impl Handler for RaftService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let store = self.store.upgrade().ok_or("shutting down")?;
        let envelopes: Vec<&[u8]> = network::decode(&payload)?;
        let envelopes =
            envelopes.into_iter().map(network::decode_one).collect::<Result<Vec<_>, _>>()?;
        store.writer().announce(envelopes.iter().filter(|one| brings_entries(one)).count());
        let replies = envelopes.into_iter().map(|envelope| answer(&store, envelope));
        Ok(network::encode(&futures::future::join_all(replies).await, 0))
    }
}

fn brings_entries(envelope: &Envelope) -> bool {
    match &envelope.message {
        Message::Append(request) | Message::AppendWithLease { request, .. } => {
            !request.entries.is_empty()
        }
        _ => false,
    }
}

pub(crate) async fn answer(store: &Arc<Store>, envelope: Envelope) -> Reply {
    let Envelope { node, range, to, message } = envelope;
    let (message, lease) = match message {
        Message::AppendWithLease { request, lease } => (Message::Append(request), Some(lease)),
        message => (message, None),
    };
    if node != store.node() {
        // Its replicas must not come to life on an empty disk: they would vote again.
        return Reply::Absent;
    }
    if let Message::Create { generation } = message {
        let store = store.clone();
        let replace = async move { done(replace(&store, range, to, generation).await) };
        return to_its_end(replace).await;
    }
    if let Message::Restore { descriptor } = message {
        let store = store.clone();
        return to_its_end(async move { done(store.restore_replica(to, &descriptor).await) }).await;
    }
    if let Message::DoIBelong = &message {
        if let Some(leader) = store.group(range) {
            dismiss_a_stranger(store, &leader, to);
        }
        return Reply::Done;
    }
    match message {
        Message::Survey => return store.report(range).await,
        Message::Soundness => return store.soundness(range),
        Message::MergeOutcome(question) => return store.answer_merge_question(&question).await,
        Message::Reverted => {
            let store = store.clone();
            return to_its_end(async move { store.hear_of_reversion(range).await }).await;
        }
        Message::Rebuilding { node } => {
            store.wake_ranges_of(node);
            return Reply::Done;
        }
        _ => {}
    }
    let Some(replica) = store.group(range).filter(|replica| replica.id() == to) else {
        return match message {
            Message::Append(_) if store.has_no_trace_of(range, to) => Reply::Missing,
            Message::Destroy { .. } => Reply::Done, // It is gone, which was the wish.
            _ => Reply::Absent,
        };
    };
    if let Message::PreVote(request) = &message {
        dismiss_a_removed_candidate(store, &replica, request);
    }
    // Also if this replica cannot campaign at once: it may still win the next term.
    if let Message::Transfer(request) = &message
        && *request.to_node_id() == to
    {
        replica.observer().transfer_received(range, request.from_leader().leader_id.term);
    }
    if !replica.admits(&message) || !store.has_room_for(&replica, &message) {
        return Reply::Absent;
    }
    match message {
        // A newcomer's first word is a snapshot, which brings the descriptor.
        Message::Append(request)
            if replica.descriptor().generation == Generation(0)
                && request.prev_log_id.is_none()
                && !request.entries.is_empty() =>
        {
            Reply::NeedsSnapshot
        }
        Message::Append(request) => {
            let entries = request.entries.iter().map(|entry| entry.log_id);
            if let Some(reason) = replica.divergence(entries.chain(request.prev_log_id)) {
                // The repair then empties it.
                if replica.descriptor().is_nonvoter(to) {
                    replica.set_aside();
                }
                return Reply::Failed(reason);
            }
            if !request.entries.is_empty() {
                replica.rouse();
            }
            replica.grant_lease(lease).await;
            match replica.running().raft.append_entries(request).await {
                Ok(response) => Reply::Append(response),
                Err(error) => Reply::Failed(error.to_string()),
            }
        }
        // Whoever it voted for may have won, and would be deposed before its first heartbeat.
        Message::PreVote(_) if replica.is_electing() => Reply::Absent,
        Message::PreVote(request) | Message::Vote(request) if !replica.hears(&request) => {
            Reply::Absent
        }
        // A transfer is the leader's own word: the lease that was helped to live is its own.
        Message::Transfer(request) if !replica.hears_votes_of(giver(&request)) => Reply::Absent,
        Message::PreVote(request) => match replica.running().raft.pre_vote(request).await {
            Ok(response) => Reply::Vote(response),
            Err(error) => Reply::Failed(error.to_string()),
        },
        Message::Vote(request) => match replica.running().raft.vote(request).await {
            Ok(response) => Reply::Vote(response),
            Err(error) => Reply::Failed(error.to_string()),
        },
        Message::EarlyPreVote { crashed, last } => replica.answer_early_pre_vote(crashed, last),
        Message::EarlyVote(request) => {
            to_its_end(async move { replica.vote_early(request).await }).await
        }
        Message::Transfer(request) => {
            match replica.running().raft.handle_transfer_leader(request).await {
                Ok(response) => Reply::Transfer(response),
                Err(error) => Reply::Failed(error.to_string()),
            }
        }
        Message::SnapshotChunk { id, sequence, chunk } => {
            done(store.receive_chunk(range, id, sequence, chunk))
        }
        Message::SnapshotEnd { descriptor, .. } if descriptor.range != range => {
            Reply::Failed(format!("a snapshot of {} was sent to {range}", descriptor.range))
        }
        Message::SnapshotEnd { vote, meta, descriptor, id, chunks } => {
            let staged = StagedSnapshot { id, descriptor, chunks };
            let store = store.clone();
            to_its_end(async move { install(&store, &replica, vote, meta, staged).await }).await
        }
        Message::Destroy { generation, replicas } => {
            let newer = generation > replica.descriptor().generation
                || replica.descriptor().replica(to).is_none();
            if newer && !replicas.contains(&to) {
                let store = store.clone();
                to_its_end(async move { done(store.remove_replica(range, to).await) }).await
            } else {
                Reply::Failed(format!("{to} is a member as far as it knows"))
            }
        }
        Message::Checksum { id } => {
            Reply::Checksum(replica.running().machine.checksums().state(id).await)
        }
        Message::Diverged => {
            if replica.set_aside() {
                store.report_repair(
                    Some(range),
                    "has a replica that differs from the majority, and has set it aside".to_owned(),
                );
            }
            Reply::Done
        }
        Message::AwaitApplied { index } => {
            if replica.await_applied(index).await {
                Reply::Done
            } else {
                Reply::Absent
            }
        }
        Message::Needed => {
            replica.pause.resume(tokio::time::Instant::now());
            Reply::Done
        }
        Message::ConfirmGeneration { generation } => {
            match replica.confirm_generation(generation).await {
                true => Reply::Done,
                false => Reply::Absent,
            }
        }
        Message::Soundness
        | Message::AppendWithLease { .. }
        | Message::MergeOutcome(_)
        | Message::Create { .. }
        | Message::Restore { .. }
        | Message::DoIBelong
        | Message::Survey
        | Message::Reverted
        | Message::Rebuilding { .. } => Reply::Done,
    }
}

/// Whoever asked may give up, and its call with it: what was begun must not stay half done.
async fn to_its_end(work: impl Future<Output = Reply> + Send + 'static) -> Reply {
    tokio::spawn(work).await.unwrap_or_else(|error| Reply::Failed(error.to_string()))
}

/// Makes a replica whose id was drawn under `generation`. Ids are drawn for nodes without a member: one that is
/// here from before was removed and has not heard of it, or never became one.
async fn replace(
    store: &Arc<Store>,
    range: RangeId,
    id: ReplicaId,
    generation: Generation,
) -> Result<(), ReplicationError> {
    let is_former = |old: &Arc<Replica>| old.id() < id && old.descriptor().generation < generation;
    if let Some(old) = store.group(range).filter(is_former) {
        store.remove_replica(range, old.id()).await?;
    }
    store.create_replica(range, id, None, false).await.map(|_| ())
}

/// Who hands over its leadership.
fn giver(request: &TransferLeaderRequest) -> ReplicaId {
    request.from_leader().leader_id.node_id
}

async fn install(
    store: &Arc<Store>,
    replica: &Replica,
    vote: Vote,
    meta: SnapshotMeta,
    staged: StagedSnapshot,
) -> Reply {
    let (range, id) = (replica.range(), staged.id);
    if !store.has_arrived(range, id) && staged.chunks > 0 {
        return Reply::Failed("the snapshot was discarded".into());
    }
    let reply = match refuse(store, &staged).await {
        Some(reason) => Reply::Failed(reason),
        None => {
            let snapshot = Snapshot { meta, snapshot: SnapshotData::Staged(staged) };
            replica.grant_lease(None).await;
            match replica.running().raft.install_full_snapshot(vote, snapshot).await {
                Ok(response) => Reply::Snapshot(response),
                // It may still be at work on the chunks.
                Err(error) => return Reply::Failed(error.to_string()),
            }
        }
    };
    // Installed, older than what is here, or refused.
    if let Err(error) = snapshot::forget_staged(&**store.engine(), range, id) {
        tracing::info!(%range, %error, "failed to delete a Raft snapshot's chunks: the next start will");
    }
    reply
}

/// Why `staged` cannot be installed.
async fn refuse(store: &Arc<Store>, staged: &StagedSnapshot) -> Option<String> {
    let StagedSnapshot { id, chunks, descriptor } = staged;
    let (engine, range, id) = (store.engine().clone(), descriptor.range, *id);
    let counting = spawn_blocking(move || snapshot::count_staged(&*engine, range, id));
    match counting.await {
        Ok(Ok(found)) if found == *chunks => {}
        Ok(Ok(found)) => return Some(format!("{found} of {chunks} chunks arrived")),
        Ok(Err(error)) => return Some(error.to_string()),
        Err(error) => return Some(error.to_string()),
    }
    let other = store.reserve_span(descriptor).err()?;
    Some(format!("{other} here still covers part of it"))
}

/// A replica that was removed while it could not hear of it campaigns for ever, and does not know later members.
/// Any that it does know tells it: what a member has applied is certain, and ids are not used again. The log of a
/// newcomer, whose addition is yet to be applied here, goes further.
fn dismiss_a_removed_candidate(store: &Arc<Store>, replica: &Arc<Replica>, request: &VoteRequest) {
    let candidate: ReplicaId = request.vote.leader_id.node_id;
    // First: the descriptor is at least as new.
    let is_behind = request.last_log_id < replica.running().machine.applied();
    let descriptor = replica.descriptor();
    let removed =
        is_behind && descriptor.replica(candidate).is_none() && candidate < descriptor.next_replica;
    if removed {
        tracing::info!(range = %replica.range(), %candidate, "a removed replica asked for votes: telling it to delete itself");
        let replica = replica.clone();
        let store = store.clone();
        tokio::spawn(async move { dismiss_everywhere(&store, &replica, candidate).await });
    }
}

/// One that has heard nothing for long, at the range's leader: a newcomer's addition is applied there by then.
fn dismiss_a_stranger(store: &Arc<Store>, leader: &Arc<Replica>, stranger: ReplicaId) {
    let descriptor = leader.descriptor();
    if matches!(leader.leadership(), Leadership::Serving { .. })
        && descriptor.replica(stranger).is_none()
        && stranger < descriptor.next_replica
    {
        tracing::info!(range = %leader.range(), %stranger, "a removed replica contacted its range: telling it to delete itself");
        let (store, leader) = (store.clone(), leader.clone());
        tokio::spawn(async move { dismiss_everywhere(&store, &leader, stranger).await });
    }
}

/// Where the candidate lives is no longer in the membership: every known node is told.
async fn dismiss_everywhere(store: &Arc<Store>, replica: &Replica, candidate: ReplicaId) {
    for place in store.peers().known_places() {
        replica.order_destroy(candidate, place).await;
    }
}

fn done(outcome: Result<(), ReplicationError>) -> Reply {
    match outcome {
        Ok(()) => Reply::Done,
        Err(error) => Reply::Failed(error.to_string()),
    }
}
