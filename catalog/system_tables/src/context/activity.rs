//! The counters, traces and prepared transactions that system relations show.

use catalog::Oid;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Sums over all nodes that answered. Times are microseconds since 1970.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UsageInfo {
    /// By the OID of a table or an index.
    pub relations: HashMap<Oid, RelationUsage>,
    pub databases: HashMap<Oid, DatabaseUsage>,
}

/// Of a table, `scans` and `rows_read` count sequential scans.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct RelationUsage {
    pub scans: u64,
    pub rows_read: u64,
    /// Rows of the table that scans of this index have fetched.
    pub rows_fetched: u64,
    pub inserted: u64,
    pub updated: u64,
    pub deleted: u64,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct DatabaseUsage {
    pub commits: u64,
    pub rollbacks: u64,
    pub deadlocks: u64,
    pub sessions: u64,
    pub active_micros: u64,
    /// Zero if it never was.
    pub reset_at: i64,
}

/// A row of pg_stat_user_functions.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct FunctionUsage {
    pub calls: u64,
    pub total_nanos: u64,
    /// Without the time in other tracked functions.
    pub own_nanos: u64,
}

impl FunctionUsage {
    pub fn add(&mut self, other: Self) {
        self.calls += other.calls;
        self.total_nanos += other.total_nanos;
        self.own_nanos += other.own_nanos;
    }
}

/// The TLS of a session, for pg_stat_ssl.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TlsInfo {
    pub version: String,
    pub cipher: String,
    pub bits: i32,
    /// The subject, the serial number and the issuer of the client's certificate, if its login has verified one.
    pub client: Option<[String; 3]>,
}

/// What a session's schema change is doing, for `pg_stat_progress_create_index` and `pg_stat_progress_cluster`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ChangeProgress {
    pub kind: ChangeKind,
    pub phase: ChangePhase,
    pub table: Oid,
    pub rows_done: u64,
    /// An estimate, or zero if there is none.
    pub rows_total: u64,
    /// Counts from one.
    pub step: usize,
    pub steps: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// With its OID.
    Index(Oid),
    Reindex(Oid),
    Rewrite,
    #[default]
    Validation,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangePhase {
    #[default]
    Scanning,
    /// Sorted keys are written.
    Loading,
    CatchingUp,
    WaitingForLocks,
}

impl ChangeProgress {
    /// Of all steps. Loading is not measured, so a scan counts as half of a step that writes.
    pub fn fraction(&self) -> f64 {
        let scanned = match self.rows_total {
            0 => 0.0,
            total => (self.rows_done as f64 / total as f64).min(1.0),
        };
        let share = if self.kind == ChangeKind::Validation { 1.0 } else { 0.5 };
        ((self.step.saturating_sub(1) as f64 + share * scanned) / self.steps.max(1) as f64).min(1.0)
    }
}

/// A row of pg_stat_statements.
#[derive(Clone, Debug, Default)]
pub struct StatementInfo {
    pub role: Oid,
    pub database: Oid,
    pub id: i64,
    pub text: String,
    pub planning: TimesInfo,
    pub execution: TimesInfo,
    pub p99_ms: f64,
    pub wait_ms: f64,
    pub rows: u64,
    pub retries: u64,
    pub errors: u64,
    /// The time of the executions that failed.
    pub error_ms: f64,
    /// Eventual, causal, strong.
    pub served: [u64; 3],
}

#[derive(Clone, Copy, Debug, Default)]
pub struct TimesInfo {
    pub count: u64,
    pub total_ms: f64,
    pub min_ms: f64,
    pub max_ms: f64,
    pub mean_ms: f64,
    pub stddev_ms: f64,
}

/// pg_stat_statements and pg_stat_statements_info.
#[derive(Clone, Debug, Default)]
pub struct StatementsInfo {
    pub statements: Vec<StatementInfo>,
    pub evictions: u64,
    /// Microseconds since 1970.
    pub reset_at: i64,
}

/// A row of `shanghai.last_trace`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SpanInfo {
    pub trace_id: String,
    pub span_id: String,
    pub parent_id: Option<String>,
    pub depth: i32,
    pub name: String,
    pub node: u64,
    pub start_ms: f64,
    pub duration_ms: f64,
    /// `key=value key=value`
    pub attributes: String,
}

impl StatementInfo {
    /// The time of all executions, failed ones included.
    pub fn total_ms(&self) -> f64 {
        self.execution.total_ms + self.error_ms
    }
}

impl UsageInfo {
    pub fn add(&mut self, other: Self) {
        for (oid, usage) in other.relations {
            self.relations.entry(oid).or_default().add(usage);
        }
        for (oid, usage) in other.databases {
            let sum = self.databases.entry(oid).or_default();
            sum.commits += usage.commits;
            sum.rollbacks += usage.rollbacks;
            sum.deadlocks += usage.deadlocks;
            sum.sessions += usage.sessions;
            sum.active_micros += usage.active_micros;
            sum.reset_at = sum.reset_at.max(usage.reset_at);
        }
    }

    pub fn of(&self, relations: impl IntoIterator<Item = Oid>) -> RelationUsage {
        let mut sum = RelationUsage::default();
        relations
            .into_iter()
            .filter_map(|oid| self.relations.get(&oid))
            .for_each(|one| sum.add(*one));
        sum
    }
}

impl RelationUsage {
    fn add(&mut self, other: Self) {
        self.scans += other.scans;
        self.rows_read += other.rows_read;
        self.rows_fetched += other.rows_fetched;
        self.inserted += other.inserted;
        self.updated += other.updated;
        self.deleted += other.deleted;
    }
}

/// A row of pg_prepared_xacts.
#[derive(Clone, Debug, Default)]
pub struct PreparedTransactionInfo {
    pub transaction: u64,
    pub name: String,
    /// Microseconds since 1970.
    pub prepared: i64,
    pub owner: Oid,
    pub database: Oid,
}
