//! The cluster version: the newest format that every node is known to understand.
//!
//! A version is a number of [`FORMAT`]. A binary works in a cluster of its own version or of the one
//! before, which is what lets an operator upgrade one node at a time:
//!
//! ```text
//! binaries   7 7 7 ─▶ 8 7 7 ─▶ 8 8 7 ─▶ 8 8 8 ─▶ 8 8 8
//! cluster      7        7        7        7        8
//!            ◀──── a node can return to 7 ────▶  no way back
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
    /// Hash partitions that route arrays, jsonb and other composite values as PostgreSQL does.
    CompositeHashes,
    /// Every node with listeners records how far it has read the notification queue, so the rest can be deleted early.
    NotifyReaders,
    /// Requests carry the schema epoch, and commits prove what they relied on. Strong table locks are recorded instead of fenced.
    CommitChecks,
    /// The registry records the nodes that were replaced, and lost ranges can be given up.
    Replacements,
    /// Nodes measure the offsets of their clocks, and the oracle follows the majority's.
    ClockOffsets,
    /// Continuous backups record the checks of their chains.
    CheckedChains,
    /// Restore jobs that bring back a schema, or the dependents of tables.
    RestoredDependents,
    /// Commits that take their locks themselves.
    OptimisticLocking,
    /// Placement rules of partitioned tables and of the cluster's leaders, and read-mostly tables.
    Regions,
    /// Log entries that hold a part of a large transaction compressed, for the replicas to ingest.
    PackedParts,
    /// Statistics objects in the descriptors of tables.
    StatisticsObjects,
    /// Requests for the keys that have changed between two timestamps, which keep the column cache current.
    ChangeLists,
    /// Parts of a query's plan that run on other nodes.
    DistributedQueries,
    /// Types, functions, extensions and clauses that older nodes do not know, in what the catalog stores.
    LateSql,
    /// The records of prepared transactions, and lock intents that stay after their commit.
    PreparedTransactions,
    /// Publications, change logs, replication slots and subscriptions.
    Feeds,
    /// Older nodes would ignore them, and admit clients that they reject.
    LoginRules,
    /// The `ttl_` options of tables, and their jobs.
    Expiry,
    /// Encrypted backups, and turning encryption on in a directory that has data.
    Encryption,
    /// One request for the sizes of many tables.
    TableSizes,
}

impl Feature {
    /// The first version that has it.
    pub fn since(self) -> u32 {
        match self {
            Self::CompositeHashes
            | Self::NotifyReaders
            | Self::CommitChecks
            | Self::Replacements
            | Self::ClockOffsets
            | Self::CheckedChains
            | Self::RestoredDependents
            | Self::OptimisticLocking
            | Self::Regions
            | Self::PackedParts
            | Self::StatisticsObjects
            | Self::ChangeLists
            | Self::DistributedQueries
            | Self::PreparedTransactions
            | Self::Feeds
            | Self::LoginRules
            | Self::Expiry
            | Self::TableSizes
            | Self::Encryption
            | Self::LateSql => 8,
        }
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CompositeHashes => "hash partitions on composite values",
            Self::NotifyReaders => "records of the nodes that read notifications",
            Self::CommitChecks => "checks of locks and schemas at commit",
            Self::Replacements => "replacements of lost nodes and ranges",
            Self::ClockOffsets => "measurements of clock offsets",
            Self::CheckedChains => "checks of backup chains",
            Self::RestoredDependents => "restores of schemas and of dependent objects",
            Self::OptimisticLocking => "transactions with optimistic locking",
            Self::Regions => "read-mostly tables, and placement rules of partitioned tables or of the cluster's leaders,",
            Self::PackedParts => "compressed parts of large transactions",
            Self::StatisticsObjects => "statistics objects",
            Self::ChangeLists => "scans of the column cache",
            Self::DistributedQueries => "distributed queries",
            Self::PreparedTransactions => "prepared transactions",
Self::Feeds => "publications, replication slots and subscriptions",
            Self::LoginRules => "login rules",
            Self::Expiry => "rows that expire",
            Self::TableSizes => "the sizes of all tables",
            Self::Encryption => "encrypted backups",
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
