//! What the sessions of one process share: the store, the catalog cache, the plan cache, the
//! sequence blocks, the registry of sessions.
//!
//! ```text
//! catalog_cache.rs  the newest catalog that this process knows
//! cluster_settings.rs  what ALTER SYSTEM stores
//! alter_system.rs   changes one of those settings
//! column_upkeep.rs  sizes the column cache, and runs its background task
//! vector_upkeep.rs  drains the queues of vector indexes
//! console/          what the dashboard shows and does
//! plan_cache.rs     prepared statements by their text
//! connect.rs        opens sessions, for clients and for the server itself
//! login.rs          which clients get a session
//! login_rules.rs    which method a client logs in with
//! throttle.rs       slows down the guessing of passwords
//! blockers.rs       finds what blocks background work
//! audit.rs          audit events
//! peers.rs          what servers ask each other about their sessions
//! worker.rs         takes part in the distributed queries of other nodes
//! placement.rs      the placement rules, for the layer that obeys them
//! guarantees.rs     statement counts by guarantee
//! repair.rs         range checks, and what a recovery needs of SQL
//! sizes.rs          the sizes of tables and indexes
//! statistics/       stores, loads and refreshes table statistics
//! ```
//!
//! May import every other part of this crate.

mod alter_system;
pub(crate) mod audit;
pub(crate) mod blockers;
pub(crate) mod catalog_cache;
pub(crate) mod catalog_commit;
pub(crate) mod catalog_copy;
mod change_times;
pub(crate) mod cluster_settings;
mod column_upkeep;
pub(crate) mod connect;
pub mod console;
pub(crate) mod guarantees;
mod key_usage;
mod login;
mod login_rules;
mod oids;
pub(crate) mod peers;
mod placement;
pub(crate) mod plan_cache;
mod repair;
pub mod sizes;
mod statistics;
mod temporary;
mod throttle;
mod timeline;
mod vector_upkeep;
mod worker;

pub use login_rules::RuledLogin;

use crate::jobs::Jobs;
use crate::locks::table_locks::TableLocks;
use crate::monitor::{Metrics, Monitor, TraceSink};
use crate::notify::events::EventLog;
use crate::notify::listeners::Listeners;
use crate::notify::readers::Readers;
use crate::server::catalog_cache::CatalogCache;
use crate::server::cluster_settings::SettingsService;
use crate::server::guarantees::{Guarantees, StatementCount, WaitCount};
use crate::server::login::Logins;
use crate::server::peers::Signal;
use crate::server::plan_cache::PlanCache;
use crate::server::statistics::StatisticsService;
use crate::session::SessionCore;
use crate::session::prepared::Prepared;
use async_trait::async_trait;
use bytes::Bytes;
use core_domain::services::Service;
use core_domain::{
    ClusterId, EventBus, KvStore, KvTransaction, LocalEvents, NodeId, RangeId, SystemClock,
    Timestamp, TokenKey,
};
use executor::execution::Shared;
use executor::sequence::Sequences;
use futures::FutureExt;
use parking_lot::Mutex;
use settings::system::{NodeSettings, SystemSettings};
use sql_base::spill::{self, SpillSpace};
use sql_base::{SqlResult, memory};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use system_tables::{NodeInfo, ProvisionalInfo, RangeCheckInfo, RangeInfo};
use tokio::sync::watch;
use tokio::task::JoinSet;
use vectorized::distributed::Runs;

/// The default of `transaction_memory` on a machine with ample memory.
pub const TRANSACTION_BYTES_DEFAULT: usize = 256 << 20;

/// What a server is told at its start.
pub struct ServerConfig {
    pub node: NodeId,
    pub cluster: ClusterId,
    /// Authenticates the cluster's causal tokens.
    pub token_key: TokenKey,
    /// `shanghai.nodes`, `shanghai.ranges`, and the way to the other nodes' servers.
    pub cluster_view: Arc<dyn ClusterView>,
    pub events: Arc<dyn EventBus>,
    pub plan_cache_entries_max: usize,
    pub settings: NodeSettings,
    /// The default of `query_memory`, which all servers of a process share.
    pub query_bytes_max: usize,
    /// The default of `transaction_memory`.
    pub transaction_bytes_max: usize,
    /// Where they spill beyond that; `None`: the system's temporary directory. The first server of a process decides.
    pub spill: Option<SpillSpace>,
    /// Where traces are exported to, if anywhere.
    pub traces: Option<TraceSink>,
    /// The store behind every `s3:` URL. `None`: the server that the environment names.
    pub bucket: Option<backup::Bucket>,
    /// For backups. `None` if the node was given no encryption keys.
    pub keys: Option<encryption::Keys>,
    /// How subscriptions reach their publishers. `None`: through the operating system.
    pub dialer: Option<pgstream::Dialer>,
}

impl ServerConfig {
    /// One node, alone: tests.
    pub fn single(cluster: ClusterId, token_key: TokenKey) -> Self {
        let (node, clock) = (NodeId(1), Arc::new(SystemClock::default()));
        Self {
            node,
            cluster,
            token_key,
            cluster_view: Arc::new(NoCluster),
            events: Arc::new(LocalEvents::new(node, clock)),
            plan_cache_entries_max: 4096,
            settings: NodeSettings::default(),
            query_bytes_max: memory::QUERY_BYTES_DEFAULT,
            transaction_bytes_max: TRANSACTION_BYTES_DEFAULT,
            spill: None,
            traces: None,
            bucket: None,
            keys: None,
            dialer: None,
        }
    }
}

/// What the cluster looks like from here: the rows of `shanghai.nodes` and `shanghai.ranges`.
#[async_trait]
pub trait ClusterView: Send + Sync {
    fn nodes(&self) -> Vec<NodeInfo>;
    fn ranges(&self) -> Vec<RangeInfo>;

    /// The nodes that the replicas here name. After a start without any other node, `nodes` lacks them.
    fn replica_holders(&self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    /// For each replica here that overlaps `span`: its range, and about how much of `span` its files hold.
    fn file_bytes(&self, _span: &core_domain::Span) -> Vec<(u64, u64)> {
        Vec::new()
    }

    /// For each of `spans` and each replica here that overlaps it: the span's OID, the range, and its bytes in files and in memory.
    fn stored_bytes(&self, _spans: &[(u32, core_domain::Span)]) -> Vec<(u32, u64, u64)> {
        Vec::new()
    }

    /// Tells which messages and records all nodes understand.
    fn cluster_version(&self) -> core_domain::ClusterVersion {
        core_domain::ClusterVersion::default()
    }

    /// Asks every node which encryption keys its files need.
    async fn key_usage(&self) -> Vec<system_tables::KeyUsage> {
        Vec::new()
    }

    /// Asks every node for its versions.
    async fn versions(&self) -> Vec<system_tables::VersionInfo> {
        Vec::new()
    }

    /// This node's copy of the oracle's timeline. It is empty if none is recorded.
    fn timeline(&self) -> Arc<core_domain::Timeline> {
        Arc::default()
    }

    /// Asks the other nodes for a newer timeline.
    async fn refresh_timeline(&self) {}

    /// Changes with each `shanghai recover`.
    fn recovery(&self) -> u64 {
        0
    }

    /// Has `leader` compare the replicas of `range`, which may take as long as reading them.
    ///
    /// # Errors
    /// Why they were not compared.
    async fn check_range(
        &self,
        _leader: NodeId,
        _range: RangeId,
    ) -> Result<RangeCheckInfo, String> {
        Err("this server has no replicas".to_owned())
    }

    /// What [`Server::answer`] says on another node.
    ///
    /// # Errors
    /// Why there was no answer within `timeout`; the question may have arrived.
    async fn ask(
        &self,
        node: NodeId,
        _question: Bytes,
        _timeout: Duration,
    ) -> Result<Bytes, String> {
        Err(format!("there is no way to node {}", node.0))
    }

    /// The same for [`Server::answer_as_worker`].
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    async fn ask_worker(
        &self,
        node: NodeId,
        _message: Bytes,
        _timeout: Duration,
    ) -> Result<Bytes, String> {
        Err(format!("there is no way to node {}", node.0))
    }
}

/// A view of nothing.
pub struct NoCluster;

impl ClusterView for NoCluster {
    fn nodes(&self) -> Vec<NodeInfo> {
        Vec::new()
    }

    fn ranges(&self) -> Vec<RangeInfo> {
        Vec::new()
    }
}

/// What a client says about itself at start-up.
#[derive(Clone, Debug, Default)]
pub struct ConnectParams {
    pub user: String,
    pub database: String,
    /// The start-up message's `options`: `-c name=value` and `--name=value`.
    pub options: String,
    /// The other start-up parameters that name settings: application_name, client_encoding, ...
    pub settings: Vec<(String, String)>,
    /// `None`: the server itself, or a client on the Unix socket.
    pub peer: Option<SocketAddr>,
    pub is_on_unix_socket: bool,
    /// `replication=database`.
    pub is_for_replication: bool,
    /// The method and the identity that the client has proved. `None` under trust.
    pub system_user: Option<String>,
    /// Also while privileges are open, the user must be a role.
    pub needs_role: bool,
}

impl ConnectParams {
    pub(crate) fn is_client(&self) -> bool {
        self.peer.is_some() || self.is_on_unix_socket
    }
}

/// One per process.
pub struct Server {
    pub(crate) kv: Arc<dyn KvStore>,
    pub(crate) config: ServerConfig,
    pub(crate) catalog: Arc<CatalogCache>,
    oids: oids::OidBlock,
    pub(crate) plans: PlanCache<Arc<Prepared>>,
    /// By texts whose literals are lifted; `None`: such a text does not mean the same.
    pub(crate) templates: PlanCache<Option<Arc<Prepared>>>,
    pub(crate) shared: Shared,
    pub(crate) statistics: Arc<StatisticsService>,
    pub(crate) settings: Arc<SettingsService>,
    pub(crate) background_tasks: Mutex<JoinSet<()>>,
    pub(crate) jobs: Jobs,
    pub(crate) background_waiters: blockers::Waiters,
    pub(crate) feeds: Mutex<Vec<crate::FeedStatus>>,
    pub(crate) sequences: Sequences,
    pub(crate) temporary: Arc<temporary::TemporaryStorage>,
    pub(crate) table_locks: TableLocks,
    pub(crate) guarantees: Guarantees,
    pub(crate) monitor: Monitor,
    pub(crate) listeners: Arc<Listeners>,
    pub(crate) events: EventLog,
    /// Rows in `shanghai.conflicts` that this node has written, by strategy.
    pub(crate) conflicts: Mutex<BTreeMap<String, u64>>,
    /// Microseconds since 1970.
    pub(crate) started_at: i64,
    /// The newest timestamp any session has seen: no token beyond it was given out here.
    newest_seen: AtomicU64,
    /// Transactions of this node, ended ones now and then taken out.
    open: Mutex<Vec<Weak<dyn KvTransaction>>>,
    sessions: Mutex<HashMap<i32, Arc<SessionCore>>>,
    logins: Logins,
    throttle: throttle::Throttle,
    login_policy: Mutex<Arc<::login::Policy>>,
    has_unix_socket: AtomicBool,
    next_pid: AtomicI32,
    shutting_down: AtomicBool,
}

datum::thread_safe!(Server);

/// Of a process id, what counts the sessions of a node; above it is the node.
const PID_BITS: u32 = 22;
const NODES_TOLD_APART: u64 = 1 << (31 - PID_BITS);

/// Whether a session with this process id can be one of that node's.
pub(crate) fn may_be_on(pid: i32, node: u64) -> bool {
    u64::try_from(pid >> PID_BITS) == Ok(node % NODES_TOLD_APART)
}

impl Server {
    pub fn new(kv: Arc<dyn KvStore>, config: ServerConfig) -> Arc<Self> {
        functions::install();
        config.spill.iter().for_each(spill::spill_to);
        let mut node = config.settings.clone();
        node.defaults.push(("query_memory", (config.query_bytes_max >> 10).to_string()));
        node.defaults
            .push(("transaction_memory", (config.transaction_bytes_max >> 10).to_string()));
        let settings = SettingsService::new(kv.clone(), node, &*config.events);
        let (monitor, view) =
            (Monitor::new(crate::session::now_micros()), config.cluster_view.clone());
        let ask = Box::new(move |node, message, timeout| {
            let view = view.clone();
            async move { view.ask_worker(node, message, timeout).await }.boxed()
        });
        let runs =
            Runs::new(config.node, kv.clone(), ask, monitor.metrics.distributed_runs.clone());
        let (catalog, shared) = (
            Arc::new(CatalogCache::new(kv.clone())),
            Shared::new(kv.clone(), Box::new(vectorized::Engine::new(runs)), &optimizer::CostBased),
        );
        let (events, cache) = (config.events.clone(), shared.statistics.clone());
        let statistics = StatisticsService::new(kv.clone(), catalog.clone(), events, cache);
        let mut tasks = statistics.start();
        column_upkeep::obey(&vectorized::Engine::of(&shared).columns, &settings.current());
        if tokio::runtime::Handle::try_current().is_ok() {
            tasks.spawn(column_upkeep::follow(
                vectorized::Engine::of(&shared).columns.clone(),
                settings.subscribe(),
            ));
            tasks.spawn(Service::ColumnCache.task(|tracker| {
                column_upkeep::refresh(
                    vectorized::Engine::of(&shared).columns.clone(),
                    kv.clone(),
                    tracker,
                )
            }));
            tasks.spawn(Service::ClusterMetadata.task(|tracker| settings.clone().follow(tracker)));
        }
        let readers = Readers::new(kv.clone(), config.node);
        let server = Arc::new(Self {
            catalog,
            oids: oids::OidBlock::default(),
            plans: PlanCache::new(config.plan_cache_entries_max),
            templates: PlanCache::new(config.plan_cache_entries_max),
            shared,
            background_tasks: Mutex::new(tasks),
            jobs: Jobs::default(),
            background_waiters: blockers::Waiters::default(),
            feeds: Mutex::default(),
            settings,
            statistics,
            sequences: Sequences::new(kv.clone()),
            temporary: temporary::TemporaryStorage::new(kv.clone(), config.node),
            table_locks: TableLocks::default(),
            guarantees: Guarantees::default(),
            monitor,
            listeners: Listeners::new(kv.clone(), readers),
            events: EventLog::default(),
            conflicts: Mutex::default(),
            started_at: crate::session::now_micros(),
            newest_seen: AtomicU64::new(0),
            open: Mutex::default(),
            sessions: Mutex::default(),
            logins: Logins::default(),
            throttle: throttle::Throttle::default(),
            login_policy: Mutex::default(),
            has_unix_socket: AtomicBool::new(false),
            next_pid: AtomicI32::new(1),
            shutting_down: AtomicBool::new(false),
            kv,
            config,
        });
        server.follow_events();
        server.maintain_table_locks();
        server.find_lock_holders();
        server.maintain_vector_indexes();
        server.kv.decode_pushdowns_with(executor::stored_filter::StoredFilter::decode);
        let told = Arc::downgrade(&server);
        server.kv.watch_waits(Arc::new(move || match told.upgrade() {
            Some(server) => server.other_waits(),
            None => Vec::new(),
        }));
        server
    }

    pub(crate) fn open_destination(&self, url: &str) -> backup::Result<backup::Destination> {
        let keyring = self.config.keys.as_ref().map(encryption::Keys::current).unwrap_or_default();
        let guard = self.config.spill.as_ref().and_then(|space| space.guard.clone());
        let destination = backup::Destination::open_with(url, self.config.bucket.clone())?;
        Ok(destination.with_keyring(keyring).with_room_check(move |folder, bytes| {
            guard.iter().all(|guard| guard.has_room(folder, spill::FilePurpose::Backup, bytes))
        }))
    }

    /// The open transactions of this node that have written something.
    pub(crate) fn written(&self) -> BTreeSet<u64> {
        let open = self.open.lock().clone();
        let open = open.iter().filter_map(Weak::upgrade);
        open.filter(|kv| kv.summary().has_writes).map(|kv| kv.id().0).collect()
    }

    /// Remembers a transaction for [`Server::written`].
    pub(crate) fn opened(&self, kv: &Arc<dyn KvTransaction>) {
        let mut open = self.open.lock();
        if open.len() == open.capacity() {
            open.retain(|known| known.strong_count() > 0);
        }
        open.push(Arc::downgrade(kv));
    }

    /// Unlike that of any session here, or on another node: who sees one elsewhere must not end a
    /// stranger with it.
    fn new_pid(&self) -> i32 {
        let node = (self.config.node.0 % NODES_TOLD_APART) as i32;
        let sessions = self.sessions.lock();
        loop {
            let number = self.next_pid.fetch_add(1, Ordering::Relaxed) & ((1 << PID_BITS) - 1);
            let pid = (node << PID_BITS) | number;
            if pid != 0 && !sessions.contains_key(&pid) {
                return pid;
            }
        }
    }

    /// The cancel request's side: a wrong secret does nothing. The session may be on another node: a
    /// load balancer sends the request to any.
    pub async fn cancel(&self, pid: i32, secret: i32) {
        if let Err(reason) = self.signal(pid, Signal::Request { secret }).await {
            tracing::info!(
                target: "sql::server",
                pid, %reason, "a cancel request may not have reached its session"
            );
        }
    }

    /// False if there is no such session on this node.
    pub(crate) fn signal_here(&self, pid: i32, signal: Signal) -> bool {
        let core = self.sessions.lock().get(&pid).cloned();
        let Some(core) = core else { return false };
        match signal {
            Signal::Request { secret } if secret != core.secret => return false,
            Signal::Request { .. } | Signal::Cancel => core.cancel(),
            Signal::Terminate => core.terminate(),
        }
        true
    }

    /// The settings of this node, now and whenever they change.
    pub fn system_settings(&self) -> watch::Receiver<Arc<SystemSettings>> {
        self.settings.subscribe()
    }

    /// Reads the cluster's settings now. They are also followed in the background.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn reload_settings(&self) -> SqlResult<()> {
        self.settings.reload().await
    }

    pub fn max_connections(&self) -> usize {
        self.settings.current().number("max_connections")
    }

    pub fn session_count(&self) -> usize {
        self.sessions.lock().len()
    }

    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.monitor.metrics
    }

    /// Statements by the guarantee that they asked for and got.
    pub fn statement_counts(&self) -> Vec<StatementCount> {
        self.guarantees.counts()
    }

    /// All statements since the start.
    pub(crate) fn statement_count(&self) -> u64 {
        self.guarantees.counts().iter().map(|counted| counted.count).sum()
    }

    /// Answered statements that waited, by the level that they asked for.
    pub fn wait_counts(&self) -> impl Iterator<Item = WaitCount> {
        self.guarantees.waits().into_iter()
    }

    /// Provisional transactions that this node knows and that are not in their tables yet, and the
    /// conflicts that it has put on record since its start, by strategy.
    pub fn provisional_counts(&self) -> (usize, BTreeMap<String, u64>) {
        let waiting = self.kv.hand_off().map_or(0, |log| log.pending().len());
        (waiting, self.conflicts.lock().clone())
    }

    /// The first `limit` changed rows of those transactions.
    pub(crate) fn provisional_writes(&self, limit: usize) -> Vec<ProvisionalInfo> {
        let hints = self.kv.hand_off().map(|log| log.pending()).unwrap_or_default();
        let infos = hints.iter().flat_map(|hint| {
            let rows = hint.changes.iter().filter(|change| crate::handoff::is_row(&change.key));
            rows.map(|change| ProvisionalInfo {
                id: hint.dot.to_string(),
                node: hint.dot.node.0,
                key: change.key.clone(),
                deletes: change.value.is_none(),
                written: hint.written_ms as i64 * 1000,
            })
        });
        infos.take(limit).collect()
    }

    /// Copies of provisional transactions that other nodes turned out to lack, and were given by this one.
    pub fn provisional_copies_repaired(&self) -> u64 {
        self.kv.hand_off().map_or(0, |log| log.repaired())
    }

    /// Bytes of the rows that statements keep at the moment.
    pub fn query_bytes(&self) -> usize {
        memory::kept_bytes()
    }

    pub fn column_cache_bytes(&self) -> usize {
        vectorized::Engine::of(&self.shared).columns.bytes()
    }

    /// Refuses new sessions and ends the others with 57P01 at their next statement.
    pub fn shut_down(&self) {
        self.shutting_down.store(true, Ordering::Release);
        self.background_tasks.lock().abort_all();
        self.listeners.stop();
        for core in self.sessions.lock().values() {
            core.wake();
        }
    }

    /// Ends every session of this node, as `pg_terminate_backend` would.
    pub fn terminate_all(&self) {
        self.sessions.lock().values().for_each(|core| core.terminate());
    }

    pub fn is_shutting_down(&self) -> bool {
        self.shutting_down.load(Ordering::Acquire)
    }

    pub(crate) fn forget(&self, pid: i32) {
        self.logins.leave(pid);
        self.sessions.lock().remove(&pid);
    }

    pub(crate) fn sessions(&self) -> Vec<Arc<SessionCore>> {
        let mut all: Vec<_> = self.sessions.lock().values().cloned().collect();
        all.sort_by_key(|core| core.pid);
        all
    }

    pub(crate) fn saw(&self, timestamp: Timestamp) {
        self.newest_seen.fetch_max(timestamp.0, Ordering::Relaxed);
    }

    pub(crate) fn newest_seen(&self) -> Timestamp {
        Timestamp(self.newest_seen.load(Ordering::Relaxed))
    }
}
