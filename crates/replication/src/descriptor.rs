//! What a range is: its span, its replicas, its generation.
//!
//! The descriptor is applied state of the range itself: every change of it (split, membership)
//! is an entry of the range's log, so each replica knows it at the index where it took effect.

use core_domain::{Generation, Key, NodeId, RangeId, ReplicaId, Span};
use serde::{Deserialize, Serialize};

/// The range of the oracle, the directory, the settings and the catalog.
pub const SYSTEM_RANGE: RangeId = RangeId(1);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeDescriptor {
    pub range: RangeId,
    pub span: Span,
    /// Rises with each change of `span` or `replicas`.
    pub generation: Generation,
    /// Of all roles, ordered by replica id. To count replicas or wait for them, use [`Self::voters`] or [`Self::awaited`].
    pub replicas: Vec<ReplicaPlace>,
    /// The smallest replica id that was never given out in this range.
    pub next_replica: ReplicaId,
}

/// One replica and the node that holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaPlace {
    pub replica: ReplicaId,
    pub node: NodeId,
    /// Where that node listened when the replica was added; it may have moved since.
    pub address: String,
    pub role: ReplicaRole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaRole {
    Voter,
    /// Receives the log, does not vote: on its way in or out.
    Learner,
    /// Receives the log and serves follower reads for as long as a rule asks for it. To Raft it is a learner, but it is never
    /// promoted. From format 9.
    NonVoter,
}

impl ReplicaRole {
    /// Whether merges, moves and log purges wait for such a replica.
    pub fn is_awaited(self) -> bool {
        match self {
            Self::Voter | Self::Learner => true,
            Self::NonVoter => false,
        }
    }

    /// Whether other nodes send follower reads to such a replica.
    pub fn serves_reads(self) -> bool {
        match self {
            Self::Voter | Self::NonVoter => true,
            Self::Learner => false,
        }
    }
}

impl RangeDescriptor {
    /// The descriptor of a new range whose voters are `founders`; replica ids are their positions,
    /// counted from one.
    pub fn founding(range: RangeId, span: Span, founders: &[(NodeId, String)]) -> Self {
        let replicas = founders
            .iter()
            .zip(1..)
            .map(|((node, address), id)| ReplicaPlace {
                replica: ReplicaId(id),
                node: *node,
                address: address.clone(),
                role: ReplicaRole::Voter,
            })
            .collect::<Vec<_>>();
        let next_replica = ReplicaId(replicas.len() as u64 + 1);
        Self { range, span, generation: Generation(1), replicas, next_replica }
    }

    pub fn replica_on(&self, node: NodeId) -> Option<&ReplicaPlace> {
        self.replicas.iter().find(|place| place.node == node)
    }

    pub fn replica(&self, id: ReplicaId) -> Option<&ReplicaPlace> {
        self.replicas.iter().find(|place| place.replica == id)
    }

    pub fn voters(&self) -> impl Iterator<Item = &ReplicaPlace> {
        self.replicas.iter().filter(|place| place.role == ReplicaRole::Voter)
    }

    pub fn nonvoters(&self) -> impl Iterator<Item = &ReplicaPlace> {
        self.replicas.iter().filter(|place| place.role == ReplicaRole::NonVoter)
    }

    /// The voters, and the learners of moves.
    pub fn awaited(&self) -> impl Iterator<Item = &ReplicaPlace> {
        self.replicas.iter().filter(|place| place.role.is_awaited())
    }

    /// The voters and the non-voters.
    pub fn readable(&self) -> impl Iterator<Item = &ReplicaPlace> {
        self.replicas.iter().filter(|place| place.role.serves_reads())
    }

    /// Whether a move is under way.
    pub fn has_learners(&self) -> bool {
        self.replicas.iter().any(|place| place.role == ReplicaRole::Learner)
    }

    pub fn is_nonvoter(&self, id: ReplicaId) -> bool {
        self.nonvoters().any(|place| place.replica == id)
    }

    /// Left and right descriptor after a split at `at`; `None` if `at` is not strictly inside.
    pub fn split(&self, at: &Key, right: RangeId) -> Option<(Self, Self)> {
        if !self.span.contains(at) || *at == self.span.start {
            return None;
        }
        let generation = Generation(self.generation.0 + 1);
        let left_span = Span::new(self.span.start.clone(), at.clone());
        let right_span = Span::new(at.clone(), self.span.end.clone());
        let left = Self { span: left_span, generation, ..self.clone() };
        let right = Self { range: right, span: right_span, generation, ..self.clone() };
        Some((left, right))
    }

    /// This range after it has absorbed `right`; `None` if that is not its right neighbor.
    pub fn merge(&self, right: &Self) -> Option<Self> {
        if self.span.end.is_empty() || self.span.end != right.span.start {
            return None;
        }
        let span = Span::new(self.span.start.clone(), right.span.end.clone());
        let generation = Generation(self.generation.max(right.generation).0 + 1);
        Some(Self { span, generation, ..self.clone() })
    }

    /// Whether this descriptor proves that the range of `old` was merged away. A range keeps its first key for life, and
    /// the generation under which a key is held only rises.
    pub fn supersedes(&self, old: &Self) -> bool {
        self.range != old.range
            && !old.span.is_empty()
            && self.span.contains(&old.span.start)
            && self.generation > old.generation
    }

    /// Whether both ranges have their voters on the same nodes, and no learners. Their non-voters may differ.
    pub fn is_colocated_with(&self, other: &Self) -> bool {
        let is_shared = |own: &ReplicaPlace| other.voters().any(|place| place.node == own.node);
        !self.has_learners()
            && !other.has_learners()
            && self.voters().count() == other.voters().count()
            && self.voters().all(is_shared)
    }
}
