//! What system relations need to know beyond the catalog. The session fills it in.

pub(crate) mod activity;
pub(crate) mod advice;
pub(crate) mod operations;
pub(crate) mod plans;
pub(crate) mod sought;

use crate::{
    JobInfo, KeyUsage, PreparedTransactionInfo, RangeCheckInfo, Sought, SpanInfo, StatementsInfo,
    UsageInfo, VersionInfo,
};
use catalog::deparse::{Names, Printer};
use catalog::feeds::{SlotInfo, SubscriptionInfo};
use catalog::keys::SequenceState;
use catalog::statistics::Analysis;
use catalog::usage::CallFinder;
use catalog::view_shape::Inspector;
use catalog::{Oid, Rights};
use datum::TypeContext;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub struct VirtualContext {
    /// The session's database.
    pub database: Oid,
    /// Those of the session's current role.
    pub rights: Rights,
    pub search_path: Vec<String>,
    pub printer: Option<Printer>,
    pub call_finder: Option<CallFinder>,
    pub view_inspector: Option<Inspector>,
    /// By process id.
    pub tls: HashMap<i32, activity::TlsInfo>,
    /// By process id.
    pub changes: HashMap<i32, activity::ChangeProgress>,
    pub function_usage: HashMap<Oid, activity::FunctionUsage>,

    /// The start of the transaction, in microseconds since 1970.
    pub now: i64,
    /// The start of the node, in the same unit.
    pub started: i64,
    /// The function registry: pg_proc.
    pub functions: Arc<[FunctionInfo]>,
    pub operators: Arc<[OperatorInfo]>,
    pub casts: Arc<[CastInfo]>,
    /// `None` if all rows are read.
    pub sought: Option<Sought>,
    pub settings: Vec<SettingInfo>,
    pub sessions: Vec<SessionInfo>,
    pub locks: Vec<LockInfo>,
    pub prepared: Vec<PreparedInfo>,
    pub prepared_transactions: Vec<PreparedTransactionInfo>,
    pub cursors: Vec<CursorInfo>,
    pub nodes: Vec<NodeInfo>,
    pub ranges: Vec<RangeInfo>,
    pub provisional_writes: Vec<ProvisionalInfo>,
    pub conflicts: Vec<ConflictInfo>,
    pub events: Vec<EventInfo>,
    pub jobs: Vec<JobInfo>,
    pub recoverable: Vec<operations::RecoverableInfo>,
    pub edges: Vec<operations::EdgeInfo>,
    /// It has only what the role may see.
    pub advice: Vec<advice::AdviceInfo>,
    pub resource_use: Vec<operations::ResourceUseInfo>,
    pub sequence_reserves: Vec<operations::ReserveInfo>,
    pub slots: Vec<SlotInfo>,
    /// Their connection strings have only what the role may see.
    pub subscriptions: Vec<SubscriptionInfo>,
    pub range_checks: Vec<RangeCheckInfo>,
    pub versions: Vec<VersionInfo>,
    pub key_usage: Vec<KeyUsage>,
    pub usage: UsageInfo,
    pub statements: StatementsInfo,
    pub plans: Vec<plans::StatementPlans>,
    pub statement_rules: Arc<[plans::StatementRule]>,
    pub last_trace: Vec<SpanInfo>,
    /// Values of sequences, as far as they were read; only pg_sequences shows them.
    pub sequences: HashMap<Oid, SequenceState>,
    /// Statistics by table OID.
    pub analyses: HashMap<Oid, Arc<Analysis>>,
    /// How the session prints values.
    pub types: Arc<TypeContext>,
}

#[derive(Clone, Debug)]
pub struct OperatorInfo {
    pub oid: Oid,
    pub name: &'static str,
    /// Type OIDs. A prefix operator has zero on the left.
    pub operands: [Oid; 2],
    pub result: Oid,
    /// The equality of a type that has an order.
    pub is_equality: bool,
    /// Zero if it has none, and so for the negator.
    pub commutator: Oid,
    pub negator: Oid,
}

#[derive(Clone, Debug)]
pub struct CastInfo {
    pub source: Oid,
    pub target: Oid,
    /// `e` explicit, `a` in assignments, `i` implicit.
    pub context: u8,
    /// It changes no value.
    pub is_relabel: bool,
}

impl VirtualContext {
    pub fn names(&self) -> Names<'_> {
        Names {
            printer: self.printer,
            types: Some(&self.types),
            ..Names::new(self.database, &self.search_path)
        }
    }
}

/// A function, aggregate or window function.
#[derive(Clone, Debug, Default)]
pub struct FunctionInfo {
    /// Stable across restarts: PostgreSQL's own where there is one.
    pub oid: Oid,
    pub name: String,
    /// `f` function, `a` aggregate, `w` window function, `p` procedure.
    pub kind: u8,
    /// Type OIDs.
    pub arguments: Vec<Oid>,
    pub returns: Oid,
    pub returns_set: bool,
    pub strict: bool,
    /// `i`, `s` or `v`.
    pub volatility: u8,
    /// Element type of a VARIADIC last argument, or zero.
    pub variadic: Oid,
    /// How many of the last arguments may be left out.
    pub defaults: i16,
    /// Of an ordered-set aggregate.
    pub direct_arguments: Option<i16>,
    pub description: Option<String>,
    /// The catalogs list it only where this extension is installed.
    pub extension: Option<&'static str>,
}

#[derive(Clone, Debug, Default)]
pub struct SettingInfo {
    pub name: String,
    pub value: String,
    pub unit: Option<String>,
    pub category: String,
    pub description: String,
    /// `user`, `superuser`, `sighup`, `postmaster`, `internal`.
    pub context: String,
    /// `bool`, `integer`, `real`, `string`, `enum`.
    pub kind: String,
    /// `default`, `session`, `database`, `user`, `configuration file`, ...
    pub source: String,
    pub min: Option<String>,
    pub max: Option<String>,
    pub choices: Vec<String>,
    pub boot_value: String,
    pub reset_value: String,
    pub pending_restart: bool,
}

/// Times are microseconds since 1970-01-01 UTC.
#[derive(Clone, Debug, Default)]
pub struct SessionInfo {
    pub pid: i32,
    pub database: Oid,
    pub role: Oid,
    pub role_name: String,
    pub application_name: String,
    pub client_address: Option<String>,
    pub client_port: Option<i32>,
    pub started: i64,
    pub transaction_started: Option<i64>,
    pub query_started: Option<i64>,
    pub state_changed: Option<i64>,
    /// `active`, `idle`, `idle in transaction`, `idle in transaction (aborted)`.
    pub state: String,
    pub query: String,
    pub query_id: Option<i64>,
    /// Type and name.
    pub wait_event: Option<(&'static str, &'static str)>,
    /// The transaction's id, once it has written.
    pub transaction: Option<u64>,
}

/// A line of pg_locks. What is `None` is NULL.
#[derive(Clone, Debug, Default)]
pub struct LockInfo {
    /// `relation`, `tuple`, `transactionid`, `virtualxid`, `advisory`.
    pub kind: &'static str,
    pub database: Option<Oid>,
    pub relation: Option<Oid>,
    /// The transaction whose end is waited for, or that ends.
    pub transaction: Option<u64>,
    pub virtual_id: Option<String>,
    /// Class, object and sub-number of an advisory lock.
    pub advisory: Option<(Oid, Oid, i16)>,
    pub pid: i32,
    /// The transaction that holds it or waits.
    pub holder: u64,
    pub mode: &'static str,
    pub granted: bool,
}

#[derive(Clone, Debug, Default)]
pub struct PreparedInfo {
    pub name: String,
    pub statement: String,
    pub prepared: i64,
    pub parameters: Vec<Oid>,
    pub from_sql: bool,
    /// `None` for a statement that returns no rows.
    pub results: Option<Vec<Oid>>,
}

#[derive(Clone, Debug, Default)]
pub struct CursorInfo {
    pub name: String,
    pub statement: String,
    pub is_holdable: bool,
    pub is_binary: bool,
    pub is_scrollable: bool,
    pub declared: i64,
}

#[derive(Clone, Debug, Default)]
pub struct NodeInfo {
    pub id: u64,
    pub state: String,
    /// Its tiers, from the widest on: `region=eu,zone=a`.
    pub locality: String,
    pub rpc_address: String,
    pub sql_address: String,
    pub http_address: String,
    pub started: Option<i64>,
    /// Phi of the accrual failure detector.
    pub suspicion: Option<f64>,
    pub version: String,
    pub is_local: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RangeInfo {
    pub id: u64,
    pub span: core_domain::Span,
    pub generation: u64,
    pub leader: Option<u64>,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    /// Sent apart, because the record of format 8 has no such field.
    #[serde(skip)]
    pub nonvoters: Vec<u64>,
    /// About, where a replica was asked.
    pub size_bytes: Option<u64>,
}

/// A provisional change of a row that waits for its table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ProvisionalInfo {
    /// Node, incarnation, counter.
    pub id: String,
    pub node: u64,
    pub key: core_domain::Key,
    pub deletes: bool,
    /// Microseconds since 1970.
    pub written: i64,
}

/// Something that happened in the cluster.
#[derive(Clone, Debug, Default)]
pub struct EventInfo {
    /// Microseconds since 1970.
    pub happened: i64,
    /// The node that says so.
    pub seen_by: u64,
    /// `node`, `leader`, `split`, `conflict`, `setting`.
    pub kind: &'static str,
    pub node: Option<u64>,
    pub range: Option<u64>,
    pub table: Option<String>,
    pub description: String,
}

/// A provisional change that met another one.
#[derive(Clone, Debug, Default)]
pub struct ConflictInfo {
    pub id: String,
    /// The row's.
    pub key: core_domain::Key,
    /// The table, if it may have left the storage that `key` names.
    pub former_table: Option<catalog::Oid>,
    pub table: String,
    pub strategy: String,
    /// `ours`, `theirs`, `merged`, `refused`.
    pub outcome: String,
    /// Waits for `resolve_conflict()`.
    pub is_open: bool,
    pub reason: Option<String>,
    pub before: Option<String>,
    pub ours: Option<String>,
    pub theirs: Option<String>,
    /// Microseconds since 1970.
    pub written: i64,
}

impl ConflictInfo {
    pub fn is_readable(&self, rights: &catalog::Rights, catalog: &catalog::Catalog) -> bool {
        rights.reads_row(&self.key, catalog) || rights.reads_table(self.former_table, catalog)
    }
}
