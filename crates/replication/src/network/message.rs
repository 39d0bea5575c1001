//! What replicas send to each other. The encoding is postcard, so the order of variants and fields is part of the format.

use crate::boundary::Freeze;
use crate::descriptor::RangeDescriptor;
use crate::machine::checksum::ChecksumState;
use crate::raft_types::{
    LeaderId, LogId, SnapshotMeta, StoredMembership, TypeConfig, Vote, VoteRequest,
};
use bytes::Bytes;
use core_domain::{Generation, NodeId, RangeId, ReplicaId};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Serialize, Deserialize)]
pub struct Envelope {
    /// The node that is meant: after its disk was wiped, another one may answer at its address.
    pub node: NodeId,
    pub range: RangeId,
    pub to: ReplicaId,
    pub message: Message,
}

#[derive(Serialize, Deserialize)]
pub enum Message {
    Append(AppendEntriesRequest<TypeConfig>),
    PreVote(VoteRequest),
    Vote(VoteRequest),
    Transfer(TransferLeaderRequest<TypeConfig>),
    SnapshotChunk {
        id: u64,
        sequence: u32,
        chunk: Bytes,
    },
    SnapshotEnd {
        vote: Vote,
        meta: SnapshotMeta,
        descriptor: RangeDescriptor,
        id: u64,
        chunks: u32,
    },
    /// Make an empty replica, which a snapshot will fill.
    Create {
        generation: Generation,
    },
    /// Go: at `generation` the range's replicas were these, and you were none of them.
    Destroy {
        generation: Generation,
        replicas: Vec<ReplicaId>,
    },
    /// Make an empty replica, if there never was one: you are a member since a split of which your node
    /// knows the left half's outcome only.
    Restore {
        descriptor: RangeDescriptor,
    },
    /// To every node, from the replica that it names: the range's leader tells it to go if it is none of its members.
    DoIBelong,
    /// From a replica that is being rebuilt to any node: report on your replica of the range.
    Survey,
    /// From a leader: your replica lacks entries that it has acknowledged.
    Reverted,
    /// To every node, from one that has lost writes: wake the ranges that have a replica there.
    Rebuilding {
        node: NodeId,
    },
    /// From a leader: the checksum that its entry with this id has asked for.
    Checksum {
        id: u64,
    },
    /// From a leader: your replica differs from the majority.
    Diverged,
    /// To every node, from one that wants to empty its replica of the range: is yours sound?
    Soundness,
    /// From a leader that merges the range: answer `Done` once you have applied this generation.
    ConfirmGeneration {
        generation: Generation,
    },
    /// To every node: was the range merged away?
    MergeOutcome(Box<MergeQuestion>),
    /// From a leader, from format 8: the range commits nothing without your paused replica.
    Needed,
    /// From a leader, from format 9: answer `Done` once you have applied this entry.
    AwaitApplied {
        index: u64,
    },
    /// From format 9: as `Append`, but the leader relies on the answer for no longer than `lease`.
    AppendWithLease {
        request: AppendEntriesRequest<TypeConfig>,
        lease: Duration,
    },
    /// From format 9: answer `Done` if you would grant an `EarlyVote` to a log that ends with `last`.
    EarlyPreVote {
        crashed: NodeId,
        last: Option<LogId>,
    },
    /// From format 9: a vote that waits only for the leases that the voter has granted.
    EarlyVote(VoteRequest),
}

#[derive(Serialize, Deserialize)]
pub enum Reply {
    Append(AppendEntriesResponse<TypeConfig>),
    Vote(VoteResponse<TypeConfig>),
    Transfer(TransferLeaderResponse<TypeConfig>),
    Snapshot(SnapshotResponse<TypeConfig>),
    Done,
    /// No such replica here, or it does not take part yet.
    Absent,
    Failed(String),
    /// The node has no trace of the replica that an append was for.
    Missing,
    Report(Box<Report>),
    /// To `Reverted`; `is_news` unless the node knew that it has lost writes.
    Noted {
        is_news: bool,
    },
    Checksum(ChecksumState),
    Soundness(Box<Soundness>),
    /// The replica is empty, and cannot start from the first entry.
    NeedsSnapshot,
    MergeOutcome(MergeOutcome),
}

/// One replica's state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    pub replica: ReplicaId,
    /// False while its own survey is open: it may have promised more than it reports.
    pub is_intact: bool,
    pub floor: Floor,
    pub membership: StoredMembership,
}

/// A vote and a log entry that a replica must not fall behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floor {
    pub vote: LeaderId,
    pub last: Option<LogId>,
}

/// What a replica says to another that wants to empty itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Soundness {
    pub replica: ReplicaId,
    pub descriptor: RangeDescriptor,
    /// It runs, remembers all that it has promised, and is not about to be emptied.
    pub is_intact: bool,
    pub is_damaged: bool,
}

/// A replica asks whether its range was merged away.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MergeQuestion {
    pub descriptor: RangeDescriptor,
    pub freeze: Option<Freeze>,
    /// From the frozen range's leader: a merge that is still open is to be abandoned.
    pub abandons: bool,
}

/// What became of a range, or of the merge that it was frozen for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MergeOutcome {
    Merged,
    Abandoned,
}
