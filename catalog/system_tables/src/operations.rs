//! `shanghai.jobs`, `shanghai.versions`, `shanghai.encryption_keys` and `shanghai.check_ranges()`.

use super::row::{Row, time};
use super::{VirtualContext, VirtualTable};
use crate::snapshot::Catalog;
use datum::{Datum, SqlType};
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
    fn status(&self) -> &'static str {
        match (self.differing.is_empty(), self.agreeing.is_empty()) {
            (false, false) => "rebuilding",
            (false, true) => "inconsistent",
            (true, false) if self.problems.is_empty() => "consistent",
            (true, _) => "incomplete",
        }
    }
}

pub(super) fn jobs(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.jobs.iter().map(|job| {
        Row::new(table)
            .put("job_id", job.id)
            .put("kind", job.kind)
            .put("status", job.status)
            .put("description", &job.description)
            .put("role_name", job.role.as_deref())
            .put("node_id", job.node)
            .put("progress", job.progress)
            .put("bytes", job.bytes)
            .put("created_at", time(Some(job.created)))
            .put("finished_at", time(job.finished))
            .put("as_of", time(job.as_of))
            .put("error", job.error.as_deref())
            .put("warning", job.warning.as_deref())
            .done()
    });
    rows.collect()
}

pub(super) fn versions(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.versions.iter().map(|node| {
        Row::new(table)
            .put("node_id", node.node)
            .put("release", node.release.as_deref())
            .put("binary_version", node.binary.map(u64::from))
            .put("cluster_version", node.cluster.map(u64::from))
            .put("problem", node.problem.as_deref())
            .done()
    });
    rows.collect()
}

pub(super) fn encryption_keys(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.key_usage.iter().map(|usage| {
        let is_known = usage.problem.is_none();
        Row::new(table)
            .put("key_id", usage.key.as_deref())
            .put("node_id", usage.node)
            .put("backup_location", usage.backup_location.as_deref())
            .put("is_active", usage.is_active)
            .put("files", is_known.then_some(usage.files))
            .put("bytes", is_known.then_some(usage.bytes))
            .put("problem", usage.problem.as_deref())
            .done()
    });
    rows.collect()
}

pub(super) fn check_ranges(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let nodes = |nodes: &[u64]| {
        Datum::array(
            SqlType::Int8,
            nodes.iter().map(|node| Datum::Int8(node.cast_signed())).collect(),
        )
    };
    let rows = context.range_checks.iter().map(|check| {
        Row::new(table)
            .put("range_id", check.range)
            .put("status", check.status())
            .put("agreeing", nodes(&check.agreeing))
            .put("differing", nodes(&check.differing))
            .put("bytes", check.bytes)
            .put("detail", Some(check.problems.join("; ")).filter(|detail| !detail.is_empty()))
            .done()
    });
    rows.collect()
}
