//! What the sessions of one node share: the store, caches, locks, jobs and the registered services.
//!
//! ```text
//! alter_system.rs       changes one of those settings
//! audit.rs              audit events
//! blockers.rs           finds what blocks background work
//! caller.rs             a session as a service sees it
//! catalog_cache.rs      the newest catalog that this process knows
//! catalog_commit.rs     commits a change of the catalog
//! catalog_copy.rs       the catalog for a node that starts while it is cut off
//! centre_only.rs        what an edge node refuses
//! change_times.rs       when each catalog object last changed
//! changes.rs            the progress of schema changes, and disk space for them
//! cluster_settings.rs   what ALTER SYSTEM stores
//! column_upkeep.rs      sizes the column cache, and runs its background task
//! edge_schema.rs        which tables an edge node copies
//! guarantees.rs         statement counts by guarantee
//! job_host.rs           starts and cancels jobs
//! key_usage.rs          what each encryption key covers
//! listeners.rs          hands notifications to the sessions that listen
//! lock_host.rs          what the lock manager asks of this node
//! lock_view.rs          holders and waiters in the cluster, for `pg_locks`
//! custody.rs            the sessions that a proxy may move
//! login.rs              which clients get a session
//! login_rules.rs        which method a client logs in with
//! oids.rs               blocks of OIDs
//! open_transactions.rs  reports open transactions to index jobs and new slots
//! peers.rs              what servers ask each other about their sessions
//! placement.rs          the placement rules, for the layer that obeys them
//! copies.rs             announces the copies of rewritten tables, so that those rules cover them
//! plan_cache.rs         prepared statements by their text
//! provisional.rs        lists the provisional writes that wait
//! read_only.rs          whether the cluster is a standby, and the gate for its commits
//! registry.rs           the sessions, by process id
//! repair.rs             range checks, and what a recovery needs of SQL
//! rule_index.rs         the pins and blocks that this node obeys
//! resources/            the limits of roles and databases, and their use
//! sequence_reserves.rs  keeps this node's reserves of sequence values filled
//! services.rs           the traits through which services register
//! shard_ranges.rs       gives the shards of busy tables their own ranges
//! sites.rs              what the cluster knows of its edge nodes
//! sizes.rs              the sizes of tables and indexes
//! statement_rules.rs    pins plans and blocks statements
//! temporary.rs          the storage of temporary tables
//! throttle.rs           slows down the guessing of passwords
//! timeline.rs           converts between times and timestamps
//! tokens.rs             checks causal tokens
//! vector_upkeep.rs      drains the queues of vector indexes
//! workload.rs           what the index advisor asks of each node
//! statistics/           stores, loads and refreshes table statistics
//! ```

mod alter_system;
pub(crate) mod audit;
mod blockers;
pub mod caller;
pub mod catalog_cache;
pub mod catalog_commit;
pub(crate) mod catalog_copy;
pub(crate) mod centre_only;
mod change_times;
mod changes;
pub mod cluster_settings;
mod column_upkeep;
pub(crate) mod copies;
pub(crate) mod custody;
pub(crate) mod edge_schema;
mod function_results;
pub(crate) mod guarantees;
mod job_host;
mod key_usage;
mod listeners;
mod lock_host;
pub mod lock_view;
pub(crate) mod login;
pub(crate) mod login_rules;
mod oids;
pub mod open_transactions;
pub mod peers;
mod placement;
pub(crate) mod plan_cache;
mod provisional;
pub mod read_only;
mod registry;
mod repair;
mod resources;
pub(crate) mod rule_index;
pub mod sequence_reserves;
pub mod services;
mod shard_ranges;
mod sightings;
pub mod sites;
pub(crate) mod sizes;
pub mod statement_rules;
mod statistics;
mod temporary;
mod throttle;
mod timeline;
pub(crate) mod tokens;
mod vector_upkeep;
pub mod workload;

use crate::monitor::metrics::Metrics;
use crate::monitor::{Monitor, TraceSink};
use crate::notify::events::EventLog;
use crate::notify::readers::Readers;
use crate::prepared::Prepared;
use crate::session_core::SessionCore;
use async_trait::async_trait;
use blockers::Waiters;
use bytes::Bytes;
use catalog::table::ROWS_INDEX;
use catalog_cache::CatalogCache;
use cluster_settings::SettingsService;
use core_domain::services::Service;
use core_domain::time::cluster_micros;
use core_domain::{
    ClusterId, EventBus, Key, KvStore, KvTransaction, LocalEvents, NodeId, RangeId, SystemClock,
    Timestamp, TokenKey, TokenSigner,
};
use executor::execution::Shared;
use executor::sequence::Sequences;
use futures::FutureExt;
use guarantees::{Guarantees, StatementCount, WaitCount};
use jobs::Jobs;
use listeners::Listeners;
use lock_host::{CachedCatalog, Members};
use locks::LockManager;
use login::Logins;
use oids::OidBlock;
use parking_lot::Mutex;
use peers::Signal;
use plan::optimize::Optimizer;
use plan_cache::PlanCache;
use read_only::ReadOnlyGate;
use registry::SessionRegistry;
use services::Services;
use settings::system::{NodeSettings, SystemSettings};
use sightings::Sightings;
use sql_base::memory;
use sql_base::spill::{self, SpillSpace};
use sql_error::{SqlError, SqlResult};
use statistics::StatisticsService;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use system_tables::{NodeInfo, RangeCheckInfo, RangeInfo};
use temporary::TemporaryStorage;
use throttle::Throttle;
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

    /// Whether this node's disk takes so many more bytes of rows.
    fn has_room(&self, _bytes: u64) -> bool {
        true
    }

    /// Whether this node's disk is so full that it removes garbage at once.
    fn is_short_of_space(&self) -> bool {
        false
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

    /// Records on this node's disk that the cluster became read-only or writable at `since`. It blocks until that is durable.
    ///
    /// # Errors
    /// Of the disk.
    fn save_role(&self, _is_read_only: bool, _since: core_domain::Timestamp) -> Result<(), String> {
        Ok(())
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

    /// The same for a batch of provisional writes that an edge node sends to its gateway.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    async fn ask_to_merge(
        &self,
        node: NodeId,
        _batch: Bytes,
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

/// One per process.
pub struct Server {
    pub kv: Arc<dyn KvStore>,
    pub config: ServerConfig,
    pub catalog: Arc<CatalogCache>,
    pub read_only: Arc<ReadOnlyGate>,
    oids: OidBlock,
    pub(crate) plans: PlanCache<Arc<Prepared>>,
    /// By texts whose literals are lifted; `None`: such a text does not mean the same.
    pub(crate) templates: PlanCache<Option<Arc<Prepared>>>,
    pub(crate) sightings: Sightings,
    pub shared: Shared,
    pub statistics: Arc<StatisticsService>,
    pub settings: Arc<SettingsService>,
    pub(crate) background_tasks: Mutex<JoinSet<()>>,
    pub(crate) jobs: Jobs,
    pub background_waiters: Waiters,
    pub(crate) sequences: Sequences,
    pub(crate) temporary: Arc<TemporaryStorage>,
    pub locks: Arc<LockManager>,
    pub services: Services,
    pub(crate) guarantees: Guarantees,
    pub monitor: Monitor,
    pub(crate) listeners: Arc<Listeners>,
    pub events: EventLog,
    /// Rows in `shanghai.conflicts` that this node has written, by strategy.
    pub conflicts: Mutex<BTreeMap<String, u64>>,
    /// Microseconds since 1970.
    pub(crate) started_at: i64,
    /// The newest timestamp any session has seen: no token beyond it was given out here.
    newest_seen: AtomicU64,
    pub(crate) token_signer: TokenSigner,
    /// Transactions of this node, ended ones now and then taken out.
    open: Mutex<Vec<Weak<dyn KvTransaction>>>,
    pub(crate) sessions: Arc<SessionRegistry>,
    pub(crate) logins: Logins,
    pub(crate) custody: custody::Custody,
    sites: sites::Sites,
    table_sizes: resources::TableSizes,
    pub(crate) workers: resources::Workers,
    throttle: Throttle,
    login_policy: Mutex<Arc<::login::Policy>>,
    has_unix_socket: AtomicBool,
    shutting_down: AtomicBool,
}

datum::thread_safe!(Server);

impl Server {
    pub fn new(
        kv: Arc<dyn KvStore>,
        config: ServerConfig,
        optimizer: &'static dyn Optimizer,
        services: Services,
    ) -> Arc<Self> {
        config.spill.iter().for_each(spill::spill_to);
        let mut node = config.settings.clone();
        node.defaults.push(("query_memory", (config.query_bytes_max >> 10).to_string()));
        node.defaults
            .push(("transaction_memory", (config.transaction_bytes_max >> 10).to_string()));
        let settings = SettingsService::new(kv.clone(), node, &*config.events);
        let (monitor, view) = (Monitor::new(cluster_micros()), config.cluster_view.clone());
        let ask = Box::new(move |node, message, timeout| {
            let view = view.clone();
            async move { view.ask_worker(node, message, timeout).await }.boxed()
        });
        let runs =
            Runs::new(config.node, kv.clone(), ask, monitor.metrics.distributed_runs.clone());
        let catalog =
            Arc::new(CatalogCache::new(kv.clone(), config.cluster_view.cluster_version()));
        let engine = Box::new(vectorized::Engine::new(runs));
        let shared = Shared::new(kv.clone(), engine, optimizer, catalog.resources.clone());
        let (events, cache) = (config.events.clone(), shared.statistics.clone());
        let statistics = StatisticsService::new(kv.clone(), catalog.clone(), events, cache);
        let mut tasks = statistics.start();
        column_upkeep::obey(&vectorized::Engine::of(&shared).columns, &settings.current());
        if tokio::runtime::Handle::try_current().is_ok() {
            tasks.spawn(column_upkeep::follow(
                vectorized::Engine::of(&shared).columns.clone(),
                settings.subscribe(),
            ));
            tasks.spawn(Service::ClusterMetadata.task(|tracker| settings.clone().follow(tracker)));
        }
        let readers = Readers::new(kv.clone(), config.node);
        let (started_at, sessions) =
            (cluster_micros(), Arc::new(SessionRegistry::new(config.node)));
        let locks = LockManager::new(
            kv.clone(),
            config.node,
            started_at,
            Box::new(Members(config.cluster_view.clone())),
            Box::new(CachedCatalog(catalog.clone())),
            sessions.clone(),
            monitor.metrics.table_wait_seconds.clone(),
        );
        let server = Arc::new(Self {
            read_only: catalog.gate.clone(),
            catalog,
            oids: OidBlock::default(),
            custody: custody::Custody::new(),
            sites: sites::Sites::default(),
            table_sizes: Default::default(),
            workers: Default::default(),
            plans: PlanCache::new(config.plan_cache_entries_max),
            templates: PlanCache::new(config.plan_cache_entries_max),
            sightings: Sightings::default(),
            shared,
            background_tasks: Mutex::new(tasks),
            jobs: Jobs::default(),
            background_waiters: Waiters::default(),

            settings,
            statistics,
            sequences: Sequences::new(kv.clone()),
            temporary: TemporaryStorage::new(kv.clone(), config.node),
            locks,
            services,
            guarantees: Guarantees::default(),
            monitor,
            listeners: Listeners::new(kv.clone(), readers),
            events: EventLog::default(),
            conflicts: Mutex::default(),
            started_at,
            newest_seen: AtomicU64::new(0),
            token_signer: TokenSigner::new(&config.token_key),
            open: Mutex::default(),
            sessions,
            logins: Logins::default(),
            throttle: Throttle::default(),
            login_policy: Mutex::default(),
            has_unix_socket: AtomicBool::new(false),

            shutting_down: AtomicBool::new(false),
            kv,
            config,
        });
        server.kv.guard_writes(server.read_only.clone());
        server.follow_events();
        resources::start(&server);
        server.size_vector_cache();
        server.maintain_vector_indexes();
        if server.kv.edge().is_none() {
            start_centre_work(&server);
        }
        server.kv.decode_pushdowns_with(executor::stored_filter::StoredFilter::decode);
        let told = Arc::downgrade(&server);
        server.kv.watch_waits(Arc::new(move || match told.upgrade() {
            Some(server) => server.locks.other_waits(),
            None => Vec::new(),
        }));
        server
    }

    pub fn open_destination(&self, url: &str) -> backup::Result<backup::Destination> {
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
        let core = self.sessions.get(pid);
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
        self.sessions.count()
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
        let waiting = self.kv.hand_off().map_or(0, |log| log.waiting().len() as usize);
        (waiting, self.conflicts.lock().clone())
    }

    /// Copies of provisional transactions that other nodes turned out to lack, and were given by this one.
    pub fn provisional_copies_repaired(&self) -> u64 {
        self.kv.hand_off().map_or(0, |log| log.repaired())
    }

    /// Bytes of the rows that statements keep at the moment.
    pub fn query_bytes(&self) -> usize {
        memory::node_kept_bytes()
    }

    pub fn column_cache_bytes(&self) -> usize {
        vectorized::Engine::of(&self.shared).columns.bytes()
    }

    /// Refuses new sessions and ends the others with 57P01 at their next statement.
    pub fn shut_down(&self) {
        self.shutting_down.store(true, Ordering::Release);
        self.background_tasks.lock().abort_all();
        self.listeners.stop();
        self.sessions.for_each(SessionCore::wake);
    }

    /// Ends every session of this node, as `pg_terminate_backend` would.
    pub fn terminate_all(&self) {
        self.sessions.for_each(SessionCore::terminate);
    }

    pub fn is_shutting_down(&self) -> bool {
        self.shutting_down.load(Ordering::Acquire)
    }

    pub(crate) fn forget(&self, pid: i32) {
        self.logins.leave(pid);
        self.sessions.remove(pid);
    }

    pub(crate) fn sessions(&self) -> Vec<Arc<SessionCore>> {
        self.sessions.all()
    }

    pub(crate) fn saw(&self, timestamp: Timestamp) {
        self.newest_seen.fetch_max(timestamp.0, Ordering::Relaxed);
    }

    pub(crate) fn newest_seen(&self) -> Timestamp {
        Timestamp(self.newest_seen.load(Ordering::Relaxed))
    }

    /// Asks the other nodes for their table locks. Call it before the node accepts clients.
    pub fn learn_table_locks(&self) {
        self.locks.learn();
    }

    /// Why the session `core` must end now, if it must.
    #[inline]
    pub(crate) fn termination(&self, core: &SessionCore, in_block: bool) -> Option<SqlError> {
        if core.is_terminated() {
            return Some(SqlError::fatal(
                "57P01",
                "terminating connection due to administrator command",
            ));
        }
        if self.is_shutting_down() && !in_block {
            return Some(SqlError::fatal(
                "57P01",
                "terminating connection because the node is shutting down",
            ));
        }
        None
    }
}

/// The background work that an edge node leaves out. Such a node follows only the settings, the statistics and its reserves of
/// sequence values, because a thousand of them may share one centre.
fn start_centre_work(server: &Arc<Server>) {
    if tokio::runtime::Handle::try_current().is_ok() {
        let columns = vectorized::Engine::of(&server.shared).columns.clone();
        server.background_tasks.lock().spawn(
            Service::ColumnCache
                .task(|tracker| column_upkeep::refresh(columns, server.kv.clone(), tracker)),
        );
    }
    server.locks.start();
    server.find_lock_holders();
    server.correct_function_results();
    shard_ranges::start(server);
}

/// Whether a row is stored under `key`, not an index entry.
pub fn is_row(key: &Key) -> bool {
    key.index() == Some(ROWS_INDEX)
}
