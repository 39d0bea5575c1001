//! The jobs, versions, edge nodes, encryption keys and range checks that system relations show.

use serde::{Deserialize, Serialize};

/// Times are microseconds since 1970.
#[derive(Clone, Debug, Default, Serialize)]
pub struct JobInfo {
    pub id: u64,
    pub kind: &'static str,
    pub status: &'static str,
    pub description: String,
    /// `None`: the cluster has started it.
    pub role: Option<String>,
    pub node: u64,
    /// From zero to one.
    pub progress: f64,
    pub bytes: u64,
    pub created: i64,
    pub finished: Option<i64>,
    /// The moment that it has saved or restored.
    pub as_of: Option<i64>,
    pub error: Option<String>,
    /// One on each line.
    pub warning: Option<String>,
}

/// One node's versions, or why they are not known.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct VersionInfo {
    pub node: u64,
    pub release: Option<String>,
    /// The newest cluster version that its binary knows.
    pub binary: Option<u32>,
    pub cluster: Option<u32>,
    pub problem: Option<String>,
}

/// An edge node as of its last contact. Times are microseconds since 1970.
#[derive(Clone, Debug, Default)]
pub struct EdgeInfo {
    pub node: u64,
    pub state: EdgeState,
    pub locality: core_domain::Locality,
    pub last_contact: i64,
    pub gateway: u64,
    /// Its provisional transactions that were not merged yet.
    pub backlog: u64,
    /// Up to when its copy had all commits. `None` if it had no copy.
    pub copied_at: Option<i64>,
    pub tables_missing: u64,
    pub release: String,
    /// Its binary is too old for the cluster version.
    pub needs_upgrade: bool,
    pub is_disk_full: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EdgeState {
    Connected,
    #[default]
    Away,
    /// Away for longer than `edge_away_max`.
    Overdue,
    Removed,
}

impl EdgeState {
    pub const ALL: [Self; 4] = [Self::Connected, Self::Away, Self::Overdue, Self::Removed];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::Away => "away",
            Self::Overdue => "overdue",
            Self::Removed => "removed",
        }
    }
}

/// The files that need one encryption key, on one node or in one backup location.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyUsage {
    /// `None` with a `problem`.
    pub key: Option<String>,
    pub node: Option<u64>,
    pub backup_location: Option<String>,
    pub is_active: bool,
    pub files: u64,
    pub bytes: u64,
    pub problem: Option<String>,
}

impl KeyUsage {
    pub fn of(key: impl ToString, is_active: bool) -> Self {
        Self { key: Some(key.to_string()), is_active, ..Self::default() }
    }

    pub fn unknown(problem: impl ToString) -> Self {
        Self { problem: Some(problem.to_string()), ..Self::default() }
    }

    pub fn add_file(&mut self, bytes: u64) {
        self.files += 1;
        self.bytes += bytes;
    }
}

/// What comparing the replicas of one range has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RangeCheckInfo {
    pub range: u64,
    /// Empty if no majority agrees.
    pub agreeing: Vec<u64>,
    pub differing: Vec<u64>,
    /// Why some replicas, or all, were not compared.
    pub problems: Vec<String>,
    pub bytes: u64,
}

impl RangeCheckInfo {
    pub(crate) fn status(&self) -> &'static str {
        match (self.differing.is_empty(), self.agreeing.is_empty()) {
            (false, false) => "rebuilding",
            (false, true) => "inconsistent",
            (true, false) if self.problems.is_empty() => "consistent",
            (true, _) => "incomplete",
        }
    }
}

/// A row of `shanghai.resource_use`. A limit that is not set is `None`.
#[derive(Clone, Debug, Serialize)]
pub struct ResourceUseInfo {
    pub kind: &'static str,
    pub name: String,
    pub cpu_seconds: f64,
    pub held_back_seconds: f64,
    pub sessions_held_back: u64,
    pub memory_bytes: u64,
    pub spill_bytes: u64,
    /// `None` on an edge node.
    pub disk_bytes: Option<u64>,
    pub refusals: u64,
    pub cpu_weight: Option<u64>,
    pub query_memory_share: Option<u64>,
    pub spill_share: Option<u64>,
    /// In bytes.
    pub disk_limit: Option<u64>,
}

/// A row of `shanghai.sequence_reserves`.
#[derive(Clone, Copy, Debug)]
pub struct ReserveInfo {
    pub sequence: catalog::Oid,
    pub remaining: u64,
    pub size: u64,
}

/// A row of `shanghai.recoverable`. Times are microseconds since 1970.
#[derive(Clone, Debug)]
pub struct RecoverableInfo {
    pub kind: &'static str,
    pub database: catalog::Oid,
    pub schema: Option<String>,
    pub name: String,
    pub command: &'static str,
    pub role: String,
    pub removed_at: i64,
    pub expires_at: i64,
}
