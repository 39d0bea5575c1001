//! The cluster version: the newest format that every node is known to understand.
//!
//! A version is a number of [`FORMAT`]. A binary works in a cluster of its own version or of the one
//! before, which is what lets an operator upgrade one node at a time:
//!
//! ```text
//! binaries   8 8 8 ─▶ 9 8 8 ─▶ 9 9 8 ─▶ 9 9 9 ─▶ 9 9 9
//! cluster      8        8        8        8        9
//!            ◀──── a node can return to 8 ────▶  no way back
//! ```
//!
//! A node sends no message and stores no record of a [`Feature`] before [`ClusterVersion::allows`] it.
//! It accepts them at any time, because nodes learn of a rise at slightly different moments.
//!
//! No node is ever below [`PREVIOUS`], whatever format its directory had. What that version has needs no `Feature`.

use crate::record::FORMAT;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use thiserror::Error;

/// Something that needs messages or records which the previous release does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Parts of a query's plan that run on other nodes. Only the same release can decode them.
    DistributedQueries,
    /// Types, functions, extensions and clauses that older nodes do not know, in what the catalog stores.
    LateSql,
    /// One membership for each grantor.
    Grantors,
    /// The setting that refuses nodes without an encryption key.
    RequiredEncryption,
    /// A stored `max_prepared_transactions`, which older nodes would ignore.
    PreparedLimit,
    /// A mark on a large transaction's record that the range has none of its versions.
    SweptRecords,
    /// Transactions that write although the garbage collection threshold has passed their start.
    IdleWriters,
    /// A leader asks its followers how far they have applied the log.
    ApplyPacing,
    /// Headings in change logs, and a prepared transaction's log entry in rows of its own.
    ExtendedChangeLogs,
    /// More provisional writes than an older node can hold in memory.
    LargeBacklogs,
    /// Progress records that list provisional writes which were merged ahead of earlier ones.
    MergesAhead,
    /// Counters at the timestamp oracle.
    Counters,
    /// Values of sequences that nodes keep on their disks, and the records of them in the system range.
    SequenceReserves,
    /// Requests for a split that name the generation of the range.
    FencedSplits,
    /// Values outside their rows, and large objects.
    LargeValues,
    /// Lock horizons, by which a new leader restores row locks.
    LockRecovery,
    /// Appends that name their lease, and early elections.
    ShortLeases,
    /// The records and the job of a standby cluster, and the gate that keeps it read-only.
    Standbys,
    /// Replicas that do not vote. An older node cannot decode their role.
    NonVoters,
    /// Edge nodes, their records, and the calls of their gateways.
    Edges,
    /// Sessions that move between nodes, and requests that abort a transaction.
    Proxies,
    /// Jobs of online schema changes, and the questions about their progress and disk space.
    SchemaChangeJobs,
    /// The records from which dropped objects can be brought back.
    Undrop,
    /// Writes without a log entry. An older node would go on reading from a replica that was removed before them.
    UnloggedWrites,
    /// Pinned plans and blocked statements, which an older node would ignore, and the reports of plan histories.
    StatementRules,
    /// Weights and limits of roles and databases, and the reports of their use.
    ResourceLimits,
    /// Keys that begin with a shard number. An older node would write them without it.
    ShardedKeys,
}

impl Feature {
    /// The first version that has it.
    pub fn since(self) -> u32 {
        match self {
            Self::DistributedQueries | Self::LateSql => FORMAT,
            Self::Grantors
            | Self::SweptRecords
            | Self::IdleWriters
            | Self::ApplyPacing
            | Self::ExtendedChangeLogs
            | Self::LargeBacklogs
            | Self::MergesAhead
            | Self::Counters
            | Self::SequenceReserves
            | Self::FencedSplits
            | Self::LargeValues
            | Self::LockRecovery
            | Self::ShortLeases
            | Self::NonVoters
            | Self::Edges
            | Self::Proxies
            | Self::Standbys
            | Self::SchemaChangeJobs
            | Self::Undrop
            | Self::UnloggedWrites
            | Self::StatementRules
            | Self::ResourceLimits
            | Self::ShardedKeys
            | Self::RequiredEncryption
            | Self::PreparedLimit => 9,
        }
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SweptRecords => "sweeps of abandoned writes",
            Self::IdleWriters => "writers that let garbage collection pass",
            Self::ApplyPacing => "loads that wait for followers",
            Self::ExtendedChangeLogs => "extended change logs",
            Self::LargeBacklogs => "large backlogs of provisional writes",
            Self::MergesAhead => "merges that pass a locked row",
            Self::FencedSplits => "splits of one generation",
            Self::LockRecovery => "locks that outlive their leader",
            Self::ShortLeases => "short leases",
            Self::Standbys => "standby clusters",
            Self::NonVoters => "replicas that do not vote",
            Self::Edges => "edge nodes",
            Self::Proxies => "sessions through a proxy",
            Self::Counters => "ordered sequences",
            Self::SequenceReserves => "reserves of sequences",
            Self::LargeValues => "large values and large objects",
            Self::SchemaChangeJobs => "jobs of schema changes",
            Self::Undrop => "statements that bring back dropped objects",
            Self::UnloggedWrites => "writes without a log entry",
            Self::StatementRules => "pinned plans and blocked statements",
            Self::ResourceLimits => "limits of roles and databases",
            Self::ShardedKeys => "hash-sharded keys",
            Self::PreparedLimit => "limits on prepared transactions",
            Self::Grantors => "memberships with several grantors",
            Self::RequiredEncryption => "clusters that require encryption",
            Self::DistributedQueries => "distributed queries",
            Self::LateSql => "definitions with the types, functions and clauses of this release",
        })
    }
}

/// A statement needs a later cluster version. SQL reports it as 55000.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{feature} need cluster version {}, and this cluster has version {active}", feature.since())]
pub struct NotYet {
    pub feature: Feature,
    pub active: u32,
}

/// The oldest cluster version that this release works in.
pub const PREVIOUS: u32 = FORMAT - 1;

/// Makes a version durable, so that this node cannot start with an earlier binary again.
pub type Recorder = Arc<dyn Fn(u32) -> Result<(), String> + Send + Sync>;

/// What one node knows of the cluster version. Clones share their value, which never falls.
#[derive(Clone)]
pub struct ClusterVersion {
    binary: u32,
    active: Arc<AtomicU32>,
    recorder: Recorder,
}

impl Default for ClusterVersion {
    /// A cluster that was founded by this release.
    fn default() -> Self {
        Self::new(FORMAT, FORMAT)
    }
}

impl fmt::Debug for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster version {} in a binary of version {}", self.active(), self.binary)
    }
}

impl ClusterVersion {
    /// For a process without a data directory. `binary` is the newest version that it understands.
    pub fn new(binary: u32, active: u32) -> Self {
        Self::recorded(binary, active, Arc::new(|_| Ok(())))
    }

    pub fn recorded(binary: u32, active: u32, recorder: Recorder) -> Self {
        Self { binary, active: Arc::new(AtomicU32::new(active)), recorder }
    }

    pub fn binary(&self) -> u32 {
        self.binary
    }

    pub fn active(&self) -> u32 {
        self.active.load(Ordering::Acquire)
    }

    pub fn allows(&self, feature: Feature) -> bool {
        self.active() >= feature.since()
    }

    /// # Errors
    /// The cluster version does not allow `feature` yet.
    pub fn require(&self, feature: Feature) -> Result<(), NotYet> {
        if self.allows(feature) { Ok(()) } else { Err(NotYet { feature, active: self.active() }) }
    }

    /// Takes note that the cluster has reached `version`.
    ///
    /// # Errors
    /// This binary is too old for it, or the recorder has failed.
    pub fn raise(&self, version: u32) -> Result<(), String> {
        if version <= self.active() {
            return Ok(());
        }
        if version > self.binary {
            return Err(format!(
                "the cluster has version {version}, and this release knows versions up to {}",
                self.binary
            ));
        }
        (self.recorder)(version)?;
        self.active.fetch_max(version, Ordering::AcqRel);
        Ok(())
    }
}
