//! Real nodes in this process, on engines and a network in memory.
//!
//! The first node of a cluster has the only replica of every range, so a busy machine causes no election. The nodes that join
//! reach the data through the network. A cluster runs until its last [`Database`] and [`Client`] are dropped.
//!
//! Sessions run on the test's runtime, and so do the tasks that they spawn. Starting a node blocks the calling thread, so a
//! test that starts one beside open sessions needs a runtime with worker threads.

use super::Client;
use super::faults::{Fault, FaultyTransport};
use cluster::{MemoryNetwork, Probe};
use core_domain::record::FORMAT;
use core_domain::{
    Clock, ClusterVersion, Key, KvStore, Live, NodeState, Randomness, ScanOptions, Span,
    StatementMode, TimestampOracle, TxnOptions, Value,
};
use node::registry::ClusterRecord;
use node::{Components, Config, Host, NoHost, Node};
use parking_lot::Mutex;
use placement::GcTuning;
use query::TxnCoordinator;
use sql::{ConnectParams, Server, SpillSpace, SqlError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::{CachedEngine, Cf, CrashEngine, Engine, IterOptions, Marks, Space, WriteBatch};
use testkit::overtime;

/// What all nodes of a cluster are started with.
#[derive(Clone)]
pub struct Options {
    pub query_bytes_max: usize,
    pub spill: Option<SpillSpace>,
    /// It stays until the test raises [`Database::version`].
    pub cluster_version: u32,
    pub is_wall_clock_stopped: bool,
}

pub(super) struct Cluster {
    options: Options,
    network: Arc<MemoryNetwork>,
    /// By node id. `None`: it was killed.
    nodes: Mutex<BTreeMap<u64, Option<Node>>>,
}

/// One node of a cluster.
pub struct Database {
    pub server: Arc<Server>,
    pub kv: Arc<TxnCoordinator>,
    /// What this node knows of the cluster version. The other nodes do not learn of a rise.
    pub version: ClusterVersion,
    id: u64,
    engine: Arc<CachedEngine<CrashEngine>>,
    fault: Arc<Mutex<Option<Fault>>>,
    cluster: Arc<Cluster>,
}

fn address(id: u64) -> String {
    format!("127.0.0.1:{id}")
}

impl Database {
    /// A cluster of one node.
    pub fn new() -> Self {
        Self::with(|_| {})
    }

    pub fn with(change: impl FnOnce(&mut Options)) -> Self {
        let mut options = Options {
            query_bytes_max: sql::QUERY_BYTES_DEFAULT,
            spill: None,
            cluster_version: FORMAT,
            is_wall_clock_stopped: false,
        };
        change(&mut options);
        Cluster::new(options).start(1, CrashEngine::new())
    }

    /// Every few seconds the oracle must reserve more timestamps, and one statement leaves the fast path for that. This
    /// node's wall clock stands still, so that never happens.
    pub fn for_fast_paths() -> Self {
        Self::with(|options| options.is_wall_clock_stopped = true)
    }

    /// The nodes of a new cluster, in the order of their ids.
    pub fn cluster<const NODES: usize>() -> [Self; NODES] {
        let mut nodes = vec![Self::new()];
        while nodes.len() < NODES {
            nodes.push(nodes[0].another_node());
        }
        nodes.try_into().ok().expect("so many were started")
    }

    /// A new node in the same cluster.
    pub fn another_node(&self) -> Self {
        let id = self.cluster.nodes.lock().len() as u64 + 1;
        self.cluster.start(id, CrashEngine::new())
    }

    /// Ends the node as a crash would.
    pub fn kill(&self) {
        self.inject(Fault::Killed);
        let node = self.cluster.nodes.lock().insert(self.id, None);
        drop(node);
    }

    /// Kills the node, and starts it again on what it had synced.
    pub fn restart(&self) -> Self {
        self.kill();
        self.cluster.start(self.id, self.engine.inner().crash(0))
    }

    /// A separate cluster, started on a copy of this node's engine: it knows only what is stored. The node must be alone in its
    /// cluster.
    pub fn copy(&self) -> Self {
        let (snapshot, mut batch) = (self.engine.snapshot(), WriteBatch::new());
        for cf in Cf::ALL {
            let mut cursor = snapshot.iter(cf, IterOptions::default());
            cursor.seek_to_first();
            while let Some((key, value)) = cursor.entry() {
                batch.put(cf, key.to_vec(), value.to_vec());
                cursor.next();
            }
        }
        let engine = CrashEngine::new();
        engine.write(batch, true).unwrap();
        Cluster::new(self.cluster.options.clone()).start(self.id, engine.crash(0))
    }

    pub async fn connect(&self) -> Client {
        self.connect_with("shanghai", "").await.unwrap()
    }

    pub async fn connect_with(&self, database: &str, options: &str) -> Result<Client, SqlError> {
        let params = ConnectParams {
            user: "shanghai".to_owned(),
            database: database.to_owned(),
            options: options.to_owned(),
            ..ConnectParams::default()
        };
        let session = self.server.connect(params).await?;
        Ok(Client { session, executed: 0, _cluster: Some(self.cluster.clone()) })
    }

    /// It replaces the previous one.
    pub fn inject(&self, fault: Fault) {
        *self.fault.lock() = Some(fault);
    }

    pub fn heal(&self) {
        *self.fault.lock() = None;
        self.cluster.network.heal(&address(self.id));
    }

    /// How often this node has called `service` on others.
    pub fn calls(&self, service: &'static str) -> usize {
        self.cluster.network.calls(&address(self.id), service)
    }

    /// The cluster's id, and the key of its causal tokens.
    pub fn record(&self) -> ClusterRecord {
        node::identity::load_cluster(&*self.engine).unwrap().expect("the node has started")
    }

    /// What `span` holds now, whether or not the catalog refers to it.
    pub async fn stored(&self, span: Span) -> Vec<(Key, Value)> {
        let txn = self.kv.begin(TxnOptions::default()).await.unwrap();
        txn.begin_statement(StatementMode::Strong).await.unwrap();
        let (mut rows, mut rest) = (Vec::new(), Some(span));
        while let Some(span) = rest {
            let page = txn.scan(&span, ScanOptions::default()).await.unwrap();
            rows.extend(page.rows);
            rest = page.rest;
        }
        rows
    }

    pub fn is_in_row_cache(&self, key: &Key) -> bool {
        let cache = storage::EngineReader::row_cache(&*self.engine).expect("it is a cached engine");
        cache.get(&storage::keyspace::encode_key(key.as_ref())).is_some()
    }

    /// A parallel plan that ends early aborts its tasks, and each returns its memory when the runtime drops it.
    pub async fn expect_no_query_memory(&self, statement: &str) {
        let what = format!("the memory of {statement} is returned");
        until(&what, async || self.server.query_bytes() == 0).await;
    }

    /// Runs garbage collection until all dropped tables and indexes are erased. The node must be alone in its cluster.
    pub async fn erase_dropped(&self) {
        let gc = &self.kv.placement().gc;
        until("what was dropped is erased", async || {
            gc.collect_garbage_once(&GcTuning::default()).await.unwrap();
            gc.dropped_spans().await.unwrap().is_empty()
        })
        .await;
    }

    /// Raises the threshold of garbage collection to now, without regard for open transactions.
    pub async fn forget_the_past(&self) {
        let evaluator = self.component(|components| components.evaluator.clone());
        let marks = Marks { threshold: self.kv.now().await.unwrap(), ..evaluator.marks() };
        evaluator.raise_marks(marks).await.unwrap();
    }

    /// Returns once the node has noticed.
    pub async fn set_disk_nearly_full(&self, is_full: bool) {
        self.engine.inner().set_nearly_full(is_full);
        let evaluator = self.component(|components| components.evaluator.clone());
        until("the node notices", async || evaluator.is_disk_nearly_full() == is_full).await;
    }

    fn component<T>(&self, choose: impl FnOnce(&Components) -> T) -> T {
        choose(self.cluster.nodes.lock()[&self.id].as_ref().expect("it runs").components())
    }
}

/// Polls until the condition holds.
pub async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(overtime::LIMIT, wait).await.expect(what);
}

impl Cluster {
    fn new(options: Options) -> Arc<Self> {
        Arc::new(Self { options, network: Arc::default(), nodes: Mutex::default() })
    }

    /// Blocks until the node serves SQL, and all running nodes know each other.
    fn start(self: &Arc<Self>, id: u64, engine: CrashEngine) -> Database {
        let engine = Arc::new(CachedEngine::new(engine));
        let version = ClusterVersion::new(FORMAT, self.options.cluster_version);
        let (fault, address) = (Arc::<Mutex<_>>::default(), address(id));
        let adjust = |parts: &mut node::Parts| {
            parts.engine = engine.clone();
            if self.options.is_wall_clock_stopped {
                let wall_ms = parts.clock.wall_ms();
                parts.clock = Arc::new(StoppedWallClock { inner: parts.clock.clone(), wall_ms });
            }
            parts.host = Arc::new(Spilling(self.options.spill.clone()));
            parts.transport = Arc::new(FaultyTransport {
                inner: parts.transport.clone(),
                network: self.network.clone(),
                version: version.clone(),
                fault: fault.clone(),
            });
        };
        let starting = Node::start_in_memory(
            &self.network,
            &address,
            Randomness::System,
            self.config(id),
            adjust,
        );
        // The node's own threads do the work. A task's budget would stop this wait for good.
        let node = futures::executor::block_on(tokio::task::unconstrained(starting)).unwrap();
        let Components { identity, server, coordinator, .. } = node.components();
        assert_eq!(identity.node.0, id);
        let (server, kv) = (server.clone(), coordinator.clone());
        self.nodes.lock().insert(id, Some(node));
        self.await_gossip();
        Database { server, kv, version, id, engine, fault, cluster: self.clone() }
    }

    fn config(&self, id: u64) -> Config {
        let mut config = Config {
            join: if id == 1 { Vec::new() } else { vec![address(1)] },
            locality: format!("node={id}").parse().unwrap(),
            binary_version: self.options.cluster_version,
            query_bytes_max: self.options.query_bytes_max,
            ..Config::default()
        };
        let defaults = &mut config.settings.defaults;
        defaults.push(("replication_factor", "1".to_owned()));
        defaults.push(("rebalance_replicas", "off".to_owned()));
        if self.options.cluster_version < FORMAT {
            defaults.push(("hold_cluster_version", "on".to_owned()));
        }
        config
    }

    fn await_gossip(&self) {
        let began = std::time::Instant::now();
        let nodes = self.nodes.lock();
        let running = || nodes.values().flatten().map(Node::components);
        let knows = |one: &Components, other: &Components| {
            let peers = one.membership.peers();
            peers
                .iter()
                .any(|peer| peer.node == other.identity.node && peer.state != NodeState::Dead)
        };
        while !running().all(|one| running().all(|other| knows(one, other))) {
            assert!(began.elapsed() < overtime::LIMIT, "the nodes have not met");
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

struct StoppedWallClock {
    inner: Arc<dyn Clock>,
    wall_ms: u64,
}

impl Clock for StoppedWallClock {
    fn monotonic(&self) -> Duration {
        self.inner.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.wall_ms
    }
}

/// As [`NoHost`], with a place for temporary files.
struct Spilling(Option<SpillSpace>);

impl Host for Spilling {
    fn disk_space(&self) -> Option<Space> {
        NoHost.disk_space()
    }

    fn prepare_spill_space(&self) -> Option<SpillSpace> {
        self.0.clone()
    }

    fn start_probes(
        &self,
        free: Live<f64>,
        stalled: Live<f64>,
    ) -> std::io::Result<Vec<Box<dyn Probe>>> {
        NoHost.start_probes(free, stalled)
    }

    fn set_log_filter(&self, filter: &str) -> Result<(), String> {
        NoHost.set_log_filter(filter)
    }

    fn kill_node(&self) {
        NoHost.kill_node();
    }
}
