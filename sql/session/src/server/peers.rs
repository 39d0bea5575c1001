//! What the servers of a cluster ask each other about their sessions.
//!
//! ```text
//! pg_locks                    Report ─▶ all, at once      their sessions, who holds which tables
//! shanghai.ranges             Ranges ─▶ all, at once      those that they have replicas of
//! pg_terminate_backend(pid)   Signal ─▶ the pid's node    whether it has such a session
//! a client's cancel request   the same, with its secret
//! pg_relation_size            FileBytes ─▶ all, at once   how much of a span their replicas hold
//! pg_stat_*                   Usage, Statements, and their resets ─▶ all, at once
//! the dashboard               Sample, Provisional, StoredBytes ─▶ all, at once
//! shanghai.index_advice       Workload ─▶ all, at once
//! a job's pacer               StatementCount ─▶ all, at once
//! a new slot                  OpenInDatabase ─▶ all, at once
//! a schema change             RoomForCopies, and for its progress Changes ─▶ all, at once
//! strong table locks          TableLocks ─▶ all, at once  see sql/locks/src/table/peers.rs
//! a session that moves        Claim ─▶ its last node      see custody.rs
//! setval, RESTART             ForgetNumbers ─▶ all, at once
//! shanghai.edges              EdgeContacts, EdgeRemoved ─▶ all, at once
//! shanghai.plans              Plans ─▶ all, at once
//! a pin or a block            Settings ─▶ all, at once
//! shanghai.resource_use       ResourceUse ─▶ all, at once
//! sessions held back          TableBlockers ─▶ all, at once
//! an edge node's vectors      VectorQueues ─▶ its gateway
//! ```
//!
//! A message is `version byte, postcard`. [`ClusterView::ask`](crate::ClusterView::ask) brings it there.

use super::registry::may_be_on;
use super::sites::EdgeRecord;
use super::{ClusterView, Server};
use crate::monitor::statements::{self, StatementKey};
use crate::session_core::proxied::SessionAddress;
use crate::session_core::{HELD_BACK, SessionCore};
use bytes::Bytes;
use catalog::builtin::roles::SIGNAL_BACKEND;
use catalog::{Catalog, Oid, Rights};
use core_domain::time::cluster_micros;
use core_domain::{Feature, NodeId, NodeState, Span};
use futures::future::join_all;
use locks::advisory::AdvisoryInfo;
use locks::{Blocked, LockQuestion, TableWait};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sql_base::peer_messages::{decode, encode};
use sql_error::{SqlError, SqlResult};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;
use system_tables::{FunctionUsage, TlsInfo};
use system_tables::{NodeInfo, RangeInfo, StatementsInfo, UsageInfo};

const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// How much of a statement's text others see. PostgreSQL shows 1,024 bytes, unless told otherwise.
pub(crate) const QUERY_BYTES_MAX: usize = 10_000;

#[derive(Serialize, Deserialize)]
pub enum Question {
    /// Answered by a [`Report`].
    Report,
    /// Answered by whether there is such a session.
    Signal {
        pid: i32,
        signal: Signal,
    },
    /// Answered by a list of [`RangeInfo`], and then by the non-voters of each, if any has some.
    Ranges,
    /// These sequences have begun anew: numbers that are still in memory are void. Answered by true.
    ForgetNumbers(Vec<u32>),
    /// Answered as [`ClusterView::file_bytes`](crate::ClusterView::file_bytes) is.
    FileBytes(Span),
    /// Answered by a [`UsageInfo`].
    Usage,
    /// Answered by a [`StatementsReport`](statements::StatementsReport).
    Statements,
    /// Of this database. Answered by true.
    ResetUsage(u32),
    /// Those that match. Answered by true.
    ResetStatements(StatementKey),
    /// Answered by the statement's [`Sample`](crate::monitor::samples::Sample), if there is one.
    Sample(StatementKey),
    /// Answered by at most so many [`ProvisionalInfo`](system_tables::ProvisionalInfo).
    Provisional(usize),
    /// Answered by the number of statements since the node's start.
    StatementCount,
    TableLocks(LockQuestion),
    /// For the index jobs of nodes of format 8. Answered by `OpenTransactions` of `open_transactions.rs`.
    OpenTransactions {
        table: Oid,
    },
    /// Answered in the same way.
    OpenInDatabase {
        database: Oid,
        asker: i32,
    },
    /// Answered as [`ClusterView::stored_bytes`](crate::ClusterView::stored_bytes) is.
    StoredBytes(Vec<(Oid, Span)>),
    /// Answered by the [`TlsInfo`] of each session that has one, by process id.
    Tls,
    /// Answered by the [`FunctionUsage`] of each function, by OID.
    FunctionUsage,
    /// Answered by `Claimed` of `custody.rs`. Needs cluster version 9.
    Claim {
        session: SessionAddress,
        by: SessionAddress,
    },
    /// Answered by the [`ChangeProgress`](system_tables::ChangeProgress) of each session that has one, by process id. Needs cluster version 9.
    Changes,
    /// Answered by the latest [`EdgeRecord`] of each edge node that calls that node. Needs cluster version 9.
    EdgeContacts,
    /// Answered by true. Needs cluster version 9.
    EdgeRemoved(Box<EdgeRecord>),
    /// An edge node has written or met entries in the queues of these indexes. Answered by true. Needs cluster version 9.
    VectorQueues(Vec<Oid>),
    /// Each span with a limit. Answered by the node's id and the bytes that it holds of them, if it has no room for as many
    /// more. Needs cluster version 9.
    RoomForCopies(Vec<(Span, u64)>),
    /// The cluster has become read-only or writable. Answered by the number of provisional transactions that wait on the
    /// node. Needs cluster version 9.
    ReadOnly {
        is_read_only: bool,
        since: core_domain::Timestamp,
    },
    /// Answered by a [`plan_history::Report`]. Needs cluster version 9.
    Plans(plan_history::Selection),
    /// The record of the cluster's settings, with their rules, as the sender has committed it. Answered by true. Needs cluster version 9.
    Settings(Vec<u8>),
    /// Of this database. Answered by a [`WorkloadReport`](super::workload::WorkloadReport). Needs cluster version 9.
    Workload(Oid),
    /// Answered by the [`GroupUse`](sql_base::resources::GroupUse) of each role and database. Needs cluster version 9.
    ResourceUse,
    /// Answered by `TableBlockers` of `resources/lock_holders.rs`. Needs cluster version 9.
    TableBlockers,
}

/// The nodes that did not answer, and why.
#[derive(Default)]
pub struct Unheard(Vec<(u64, String)>);

impl Unheard {
    pub fn nodes(&self) -> Vec<u64> {
        self.0.iter().map(|(node, _)| *node).collect()
    }

    /// Tells `asker` that the `things` of these nodes are not `done`.
    pub fn warn(&self, asker: &SessionCore, things: &str, done: &str) {
        for (node, reason) in &self.0 {
            let text = format!("the {things} of node {node} are not {done}: {reason}");
            asker.notice(SqlError::warning("01000", text));
        }
    }
}

/// What somebody else does to a session.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Signal {
    /// `pg_cancel_backend`.
    Cancel,
    /// `pg_terminate_backend`.
    Terminate,
    /// A client's cancel request: nobody else knows the secret.
    Request { secret: i32 },
}

/// The sessions of a node, or of several.
#[derive(Serialize, Deserialize)]
pub struct Report {
    /// In the order of their process ids.
    pub(crate) sessions: Vec<SessionReport>,
    /// Open transactions that have written something.
    pub written: BTreeSet<u64>,
    pub tables: Vec<TableWait>,
    pub(crate) table_waits: Vec<Blocked>,
}

/// Times are microseconds since 1970, zero if there is none.
#[derive(Serialize, Deserialize)]
pub struct SessionReport {
    pub pid: i32,
    pub node: u64,
    /// The login role.
    pub user: String,
    pub role: Oid,
    pub database: String,
    pub application_name: String,
    pub peer: Option<SocketAddr>,
    pub connected_at: i64,
    pub state: String,
    pub state_change: i64,
    pub query: String,
    pub(crate) query_start: i64,
    pub transaction_start: i64,
    /// What the running transaction goes by, zero if there is none.
    pub txn: u64,
    pub(crate) advisory: Vec<AdvisoryInfo>,
    /// The transaction that holds these.
    pub advisory_holder: Option<u64>,
}

impl Report {
    fn add(&mut self, other: Report) {
        self.sessions.extend(other.sessions);
        self.written.extend(other.written);
        self.tables.extend(other.tables);
        self.table_waits.extend(other.table_waits);
    }
}

impl SessionReport {
    fn of(core: &SessionCore, node: NodeId) -> Self {
        let activity = core.activity.lock().clone();
        let application = core.settings.lock().show("application_name");
        let shown = activity.query.floor_char_boundary(QUERY_BYTES_MAX);
        Self {
            pid: core.pid,
            node: node.0,
            user: core.user.to_string(),
            role: core.login_role,
            database: core.database.clone(),
            application_name: application.unwrap_or_default(),
            peer: core.peer,
            connected_at: core.connected_at,
            state: if core.consumer.is_held_back() { HELD_BACK } else { activity.state }.to_owned(),
            state_change: activity.state_change,
            query: activity.query[..shown].to_owned(),
            query_start: activity.query_start,
            transaction_start: activity.transaction_start,
            txn: core.txn_id.load(Ordering::Relaxed),
            advisory: core.advisory.infos(),
            advisory_holder: core.advisory.holder().map(|holder| holder.0),
        }
    }

    /// What it may hold locks by.
    pub(crate) fn transactions(&self) -> impl Iterator<Item = u64> {
        let running = Some(self.txn).filter(|id| *id != 0);
        running.into_iter().chain(self.advisory_holder)
    }
}

/// Whether `rights` suffice to cancel or `terminate` a session of `role`.
///
/// # Errors
/// 42501.
pub(crate) fn authorize_signal_to(
    role: Oid,
    terminate: bool,
    rights: &Rights,
    catalog: &Catalog,
) -> SqlResult<()> {
    if rights.is_unrestricted() {
        return Ok(());
    }
    let (action, object, passive) = match terminate {
        true => ("terminate", "process", "terminated"),
        false => ("cancel", "query", "canceled"),
    };
    let message = if catalog.role(role).is_some_and(|own| own.superuser) {
        format!("must be a superuser to {action} superuser {object}")
    } else if rights.inherits(role) || rights.inherits(SIGNAL_BACKEND) {
        return Ok(());
    } else {
        format!(
            "must be a member of the role whose {object} is being {passive} or member of pg_signal_backend"
        )
    };
    Err(SqlError::new("42501", message))
}

fn encode_ranges(ranges: &[RangeInfo]) -> Bytes {
    let nonvoters: Vec<&[u64]> = ranges.iter().map(|range| range.nonvoters.as_slice()).collect();
    match nonvoters.iter().all(|nodes| nodes.is_empty()) {
        true => encode(&ranges),
        false => encode(&(ranges, nonvoters)),
    }
}

fn decode_ranges(answer: &[u8]) -> Option<Vec<RangeInfo>> {
    let Ok((ranges, nonvoters)) = decode::<(Vec<RangeInfo>, Vec<Vec<u64>>)>(answer) else {
        return decode(answer).ok();
    };
    let both = ranges.into_iter().zip(nonvoters);
    Some(both.map(|(range, nonvoters)| RangeInfo { nonvoters, ..range }).collect())
}

impl Server {
    /// Answers the server of another node.
    ///
    /// # Errors
    /// The question is of another version.
    pub fn answer(&self, question: &[u8]) -> Result<Bytes, String> {
        Ok(match decode(question)? {
            Question::Report => encode(&self.report()),
            Question::Signal { pid, signal } => encode(&self.signal_here(pid, signal)),
            Question::Ranges => encode_ranges(&self.config.cluster_view.ranges()),
            Question::FileBytes(span) => encode(&self.config.cluster_view.file_bytes(&span)),
            Question::StoredBytes(spans) => encode(&self.config.cluster_view.stored_bytes(&spans)),
            Question::ForgetNumbers(sequences) => {
                sequences.iter().for_each(|sequence| self.sequences.forget(*sequence));
                encode(&true)
            }
            Question::StatementCount => encode(&self.statement_count()),
            Question::OpenInDatabase { database, asker } => {
                encode(&self.open_in_database(database, asker))
            }
            Question::OpenTransactions { table } => encode(&self.open_transactions(table)),
            Question::TableLocks(question) => self.locks.answer(&question),
            Question::Claim { session, by } => encode(&self.answer_claim(session, by)),
            Question::Changes => encode(&self.changes()),
            Question::EdgeContacts => encode(&self.sites.contacts_of(self.config.node)),
            Question::EdgeRemoved(record) => {
                self.sites.learn(*record);
                encode(&true)
            }
            Question::VectorQueues(indexes) => {
                for index in indexes {
                    self.shared.vector_backlog.note(index);
                }
                encode(&true)
            }
            Question::RoomForCopies(spans) => encode(&self.lack_of_room(&spans)),
            Question::ReadOnly { is_read_only, since } => {
                encode(&self.report_for_role(is_read_only, since)?)
            }
            Question::Plans(selection) => encode(&self.monitor.plans.report(&selection)),
            Question::Settings(record) => {
                self.settings.learn(&record).map_err(|error| error.to_string())?;
                encode(&true)
            }
            Question::Workload(database) => encode(&super::workload::report(self, database)),
            Question::ResourceUse => encode(&self.shared.resources.report()),
            Question::TableBlockers => encode(&self.table_blockers()),
            Question::Tls => encode(&self.tls()),
            Question::FunctionUsage => encode(&self.function_usage()),
            Question::Usage => encode(&self.usage()),
            Question::Statements => encode(&self.monitor.statements.report()),
            Question::ResetUsage(database) => {
                self.reset_usage(database);
                encode(&true)
            }
            Question::ResetStatements(pattern) => {
                self.monitor.statements.reset(&pattern, cluster_micros());
                self.monitor.samples.reset(&pattern);
                encode(&true)
            }
            Question::Sample(key) => encode(&self.monitor.samples.get(&key)),
            Question::Provisional(limit) => {
                encode(&self.provisional_writes(limit).map_err(|error| error.to_string())?)
            }
        })
    }

    fn tls(&self) -> HashMap<i32, TlsInfo> {
        self.sessions().iter().filter_map(|core| Some((core.pid, core.tls.clone()?))).collect()
    }

    pub(crate) async fn tls_of_all(&self) -> (HashMap<i32, TlsInfo>, Unheard) {
        let (reports, unheard) = self.ask_all::<HashMap<i32, TlsInfo>>(&Question::Tls).await;
        (reports.into_iter().flatten().chain(self.tls()).collect(), unheard)
    }

    fn function_usage(&self) -> HashMap<Oid, FunctionUsage> {
        self.monitor.functions.report(self.catalog.known().as_deref())
    }

    pub(crate) async fn function_usage_of_all(&self) -> (HashMap<Oid, FunctionUsage>, Unheard) {
        let (reports, unheard) =
            self.ask_all::<HashMap<Oid, FunctionUsage>>(&Question::FunctionUsage).await;
        let mut all = self.function_usage();
        reports
            .into_iter()
            .flatten()
            .for_each(|(oid, usage)| all.entry(oid).or_default().add(usage));
        (all, unheard)
    }

    fn usage(&self) -> UsageInfo {
        UsageInfo {
            relations: self.shared.codes.usage.report(),
            databases: self.monitor.databases.report(),
        }
    }

    fn reset_usage(&self, database: u32) {
        self.monitor.databases.reset(database, cluster_micros());
        let Some(catalog) = self.catalog.known() else { return };
        let relations = catalog
            .tables_of(database)
            .flat_map(|table| table.indexes.iter().map(|index| index.oid).chain([table.oid]));
        self.shared.codes.usage.reset(relations);
        self.monitor.functions.reset(database, &catalog);
    }

    fn report(&self) -> Report {
        Report {
            sessions: self
                .sessions()
                .iter()
                .map(|core| SessionReport::of(core, self.config.node))
                .collect(),
            written: self.written(),
            tables: self.locks.tables().held(),
            table_waits: self.locks.table_waits().into_iter().map(|(blocked, _)| blocked).collect(),
        }
    }

    /// The answers of the other nodes.
    pub async fn ask_all<T: DeserializeOwned>(&self, question: &Question) -> (Vec<T>, Unheard) {
        let (question, nodes) = (encode(question), self.other_nodes());
        let asked = join_all(nodes.iter().map(|node| self.ask::<T>(node, question.clone()))).await;
        let (mut answers, mut unheard) = (Vec::new(), Vec::new());
        for (node, answer) in nodes.iter().zip(asked) {
            match answer {
                Ok(answer) => answers.push(answer),
                // It is expected to go.
                Err(_) if node.state == NodeState::Decommissioned.to_string() => {}
                Err(reason) => unheard.push((node.id, reason)),
            }
        }
        let mut unknown = self.config.cluster_view.replica_holders();
        for node in self.config.cluster_view.nodes() {
            unknown.remove(&node.id);
        }
        let reason = "it has not been heard since this node started";
        unheard.extend(unknown.into_iter().map(|node| (node, reason.to_owned())));
        unheard.sort();
        (answers, Unheard(unheard))
    }

    /// The answers of those other nodes that are not suspected to be down.
    pub(crate) async fn ask_heard<T: DeserializeOwned>(&self, question: &Question) -> Vec<T> {
        let (question, nodes) = (encode(question), self.other_nodes_heard());
        let asked = nodes.iter().map(|node| self.ask::<T>(node, question.clone()));
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// The engines' estimates of `spans`, by the largest replica of each range. No two spans may have the same number.
    pub async fn stored_bytes_of_all(
        &self,
        spans: Vec<(u32, Span)>,
    ) -> (HashMap<u32, u64>, Unheard) {
        let own = self.config.cluster_view.stored_bytes(&spans);
        let (answers, unheard) =
            self.ask_all::<Vec<(u32, u64, u64)>>(&Question::StoredBytes(spans)).await;
        let mut largest: HashMap<(u32, u64), u64> = HashMap::new();
        for (span, range, bytes) in answers.into_iter().flatten().chain(own) {
            let known = largest.entry((span, range)).or_default();
            *known = bytes.max(*known);
        }
        let mut sizes = HashMap::new();
        largest.into_iter().for_each(|((span, _), bytes)| *sizes.entry(span).or_default() += bytes);
        (sizes, unheard)
    }

    /// The sessions of all nodes that answer.
    pub async fn report_of_all(&self) -> (Report, Unheard) {
        let (reports, unheard) = self.ask_all::<Report>(&Question::Report).await;
        let mut all = self.report();
        reports.into_iter().for_each(|report| all.add(report));
        all.sessions.sort_by_key(|session| session.pid);
        (all, unheard)
    }

    pub async fn usage_of_all(&self) -> (UsageInfo, Unheard) {
        let (reports, unheard) = self.ask_all::<UsageInfo>(&Question::Usage).await;
        let mut all = self.usage();
        reports.into_iter().for_each(|report| all.add(report));
        (all, unheard)
    }

    pub async fn statements_of_all(&self) -> (StatementsInfo, Unheard) {
        let (mut reports, unheard) = self.ask_all(&Question::Statements).await;
        reports.push(self.monitor.statements.report());
        (statements::merge(reports), unheard)
    }

    pub async fn plans_of_all(
        &self,
        selection: plan_history::Selection,
    ) -> (Vec<system_tables::StatementPlans>, Unheard) {
        let own = self.monitor.plans.report(&selection);
        let (mut reports, unheard) = match self.require_feature(Feature::StatementRules) {
            Ok(()) => self.ask_all(&Question::Plans(selection)).await,
            Err(_) => {
                let others = self.other_nodes().into_iter();
                let reason = "the cluster is being upgraded";
                (Vec::new(), Unheard(others.map(|node| (node.id, reason.to_owned())).collect()))
            }
        };
        reports.push(own);
        (plan_history::merge(reports), unheard)
    }

    /// Has all nodes carry out a reset, this one too.
    pub(crate) async fn reset_on_all(&self, reset: &Question) -> Unheard {
        // A node understands its own question.
        let _ = self.answer(&encode(reset));
        self.ask_all::<bool>(reset).await.1
    }

    /// The ranges of all nodes that are there, each as the newest that is known of it.
    pub(crate) async fn ranges_of_all(&self) -> Vec<RangeInfo> {
        let question = encode(&Question::Ranges);
        let others = self.other_nodes_heard();
        let view = &self.config.cluster_view;
        let asked =
            others.iter().map(|node| view.ask(NodeId(node.id), question.clone(), ANSWER_TIMEOUT));
        let answers = join_all(asked).await.into_iter().flatten();
        let answers = answers.filter_map(|answer| decode_ranges(&answer));
        let mut all: BTreeMap<u64, RangeInfo> = BTreeMap::new();
        // This node's own word comes first: somebody else may not know yet that he does not lead any more.
        for range in self.config.cluster_view.ranges().into_iter().chain(answers.flatten()) {
            let known = all.entry(range.id).or_insert_with(|| range.clone());
            let knowledge = |range: &RangeInfo| (range.generation, range.leader.is_some());
            if knowledge(&range) > knowledge(known) {
                *known = range;
            }
        }
        all.into_values().collect()
    }

    /// About how much of `span` lies in files, by the largest replica of each range.
    pub async fn file_bytes_of_all(&self, span: &Span) -> u64 {
        let question = encode(&Question::FileBytes(span.clone()));
        let others = self.other_nodes_heard();
        let asked = others.iter().map(|node| self.ask::<Vec<(u64, u64)>>(node, question.clone()));
        let answers = join_all(asked).await.into_iter().flatten().flatten();
        let mut largest: BTreeMap<u64, u64> = BTreeMap::new();
        for (range, bytes) in self.config.cluster_view.file_bytes(span).into_iter().chain(answers) {
            let known = largest.entry(range).or_default();
            *known = bytes.max(*known);
        }
        largest.values().sum()
    }

    /// Sequences have begun anew. Only provisional writes need this message, and clusters below version 8: other statements
    /// learn of it from the schema epoch.
    pub(crate) async fn forget_numbers(&self, sequences: &[u32]) {
        sequences.iter().for_each(|sequence| self.sequences.forget(*sequence));
        let shared: Vec<u32> = sequences
            .iter()
            .copied()
            .filter(|oid| !catalog::temporary::is_temporary(*oid))
            .collect();
        if shared.is_empty() {
            return;
        }
        let question = encode(&Question::ForgetNumbers(shared));
        let others = self.other_nodes_heard();
        let told = others.iter().map(|node| self.ask::<bool>(node, question.clone()));
        join_all(told).await;
    }

    /// Checks that `rights` may cancel the statement of session `pid`, or `terminate` the session.
    ///
    /// # Errors
    /// 42501; 58030 if the session's node does not say whose it is.
    pub async fn authorize_signal(
        &self,
        pid: i32,
        terminate: bool,
        rights: &Rights,
        catalog: &Catalog,
    ) -> SqlResult<()> {
        if rights.is_unrestricted() {
            return Ok(());
        }
        let (report, unheard) = self.report_of_all().await;
        let Some(session) = report.sessions.iter().find(|session| session.pid == pid) else {
            return match unheard.nodes().into_iter().find(|node| may_be_on(pid, *node)) {
                Some(node) => Err(SqlError::new(
                    "58030",
                    format!("node {node} does not say whose session {pid} is"),
                )),
                None => Ok(()),
            };
        };
        authorize_signal_to(session.role, terminate, rights, catalog)
    }

    /// Reaches a session on any node; false if there is none that it is for.
    ///
    /// # Errors
    /// Why the session's node did not answer. It may have heard.
    pub async fn signal(&self, pid: i32, signal: Signal) -> Result<bool, String> {
        if self.signal_here(pid, signal) {
            return Ok(true);
        }
        let question = encode(&Question::Signal { pid, signal });
        let mut outcome = Ok(false);
        let mut nodes = self.other_nodes();
        nodes.retain(|node| may_be_on(pid, node.id));
        for node in nodes {
            match self.ask(&node, question.clone()).await {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                Err(reason) => outcome = Err(reason),
            }
        }
        outcome
    }

    /// One for each address: a node that lost its disk is back as another.
    pub(crate) fn other_nodes(&self) -> Vec<NodeInfo> {
        other_nodes(&*self.config.cluster_view)
    }

    fn other_nodes_heard(&self) -> Vec<NodeInfo> {
        let mut others = self.other_nodes();
        let gone = [NodeState::Suspect, NodeState::Dead, NodeState::Decommissioned];
        others.retain(|node| !gone.iter().any(|state| node.state == state.to_string()));
        others
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        node: &NodeInfo,
        question: Bytes,
    ) -> Result<T, String> {
        let view = &self.config.cluster_view;
        decode(&view.ask(NodeId(node.id), question, ANSWER_TIMEOUT).await?)
    }
}

pub(super) fn other_nodes(view: &dyn ClusterView) -> Vec<NodeInfo> {
    let mut nodes = view.nodes();
    nodes.sort_by_key(|node| Reverse(node.id));
    let mut addresses = HashSet::new();
    nodes.retain(|node| !node.is_local && addresses.insert(node.rpc_address.clone()));
    nodes
}
