//! Nodes with ranges and transactions in one process, on a network in memory.
#![allow(dead_code)] // Each test file uses its part.

pub mod faults;
pub mod nodes;
pub mod reshaping;
pub mod seeds;

use cluster::{MemoryNetwork, Peer, Transport};
use core_domain::{
    Clock, Key, KvResult, KvStore, KvTransaction, LockMode, LockedValue, NodeId, RangeId, Span,
    StatementMode, SystemClock, TxnOptions, Value, WaitPolicy,
};
use parking_lot::Mutex;
use query::{PeerList, SendTuning, TxnCoordinator};
use replication::{LogTrace, SYSTEM_RANGE, Store, Tuning};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::{CrashEngine, Engine, StorageError};
use transactions::{Evaluator, Group, RangeError, RangeRequest, RangeResponse};

pub const DATA_RANGE: RangeId = RangeId(2);
pub const WAIT: WaitPolicy = WaitPolicy::Wait(None);

/// A killed node's log writer finds its disk gone; the test's process goes on.
struct Survive;

impl LogTrace for Survive {
    fn disk_failed(&self, _: &StorageError) {}
}

pub fn address(node: u64) -> String {
    format!("node{node}:1")
}

/// Of a node whose time was never set right.
struct WrongClock {
    system: SystemClock,
    ahead: Duration,
}

impl Clock for WrongClock {
    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.system.wall_ms() + self.ahead.as_millis() as u64
    }
}

pub struct Node {
    pub store: Arc<Store>,
    pub evaluator: Arc<Evaluator>,
    pub kv: Arc<TxnCoordinator>,
}

impl Node {
    async fn start(
        net: &Arc<MemoryNetwork>,
        id: u64,
        engine: Arc<dyn Engine>,
        peers: PeerList,
        sending: SendTuning,
        tuning: Tuning,
        ahead: Duration,
    ) -> Self {
        let wire: Arc<dyn Transport> = net.node(address(id));
        let clock = WrongClock { system: SystemClock::default(), ahead };
        let evaluator = Evaluator::new(engine.clone(), Arc::new(clock));
        let store = Store::open(
            engine,
            NodeId(id),
            wire.clone(),
            evaluator.clone(),
            Arc::new(Survive),
            tuning,
        )
        .await
        .expect("a store opens");
        let kv = TxnCoordinator::start(store.clone(), evaluator.clone(), wire, peers, sending);
        Self { store, evaluator, kv }
    }
}

/// Nodes that can be killed and started again on what their disks kept.
pub struct Cluster {
    pub net: Arc<MemoryNetwork>,
    pub ids: Vec<u64>,
    pub engines: BTreeMap<u64, Arc<CrashEngine>>,
    pub nodes: BTreeMap<u64, Node>,
    /// What membership would tell of each node, those that are cut off left out.
    pub members: Arc<Mutex<BTreeMap<u64, Peer>>>,
    sending: SendTuning,
    tuning: Tuning,
    /// Each node's clock is so much ahead of that of the one before it.
    clocks_apart: Duration,
    /// Nodes close timestamps so often, those that are started again included.
    close_every: Option<Duration>,
}

impl Cluster {
    /// A system range and one for all tables, on every node.
    pub async fn start(ids: &[u64]) -> Self {
        Self::start_tuned(ids, SendTuning::default()).await
    }

    pub async fn start_tuned(ids: &[u64], sending: SendTuning) -> Self {
        Self::start_apart(ids, ids, sending).await
    }

    /// The system range on some nodes, that of the tables on others.
    pub async fn start_apart(system: &[u64], tables: &[u64], sending: SendTuning) -> Self {
        let (min, max) = (Duration::from_millis(300), Duration::from_millis(600));
        Self::start_electing(system, tables, sending, min, max).await
    }

    /// A leader's lease lasts for `timeout_max`; its followers wait for `timeout_min` more at least until they
    /// campaign by themselves.
    pub async fn start_electing(
        system: &[u64],
        tables: &[u64],
        sending: SendTuning,
        timeout_min: Duration,
        timeout_max: Duration,
    ) -> Self {
        Self::new(sending, timeout_min, timeout_max).found(system, tables).await
    }

    /// For tests without faults: leases survive messages that are delayed by less than `heartbeat_interval`, and
    /// requests wait for a node that is short of CPU.
    pub async fn start_patient(
        ids: &[u64],
        sending: SendTuning,
        heartbeat_interval: Duration,
    ) -> Self {
        let (min, max) = (4 * heartbeat_interval, 8 * heartbeat_interval);
        let sending = SendTuning { unavailable_timeout: Duration::from_secs(30).into(), ..sending };
        let mut cluster = Self::new(sending, min, max);
        cluster.tuning.heartbeat_interval = heartbeat_interval;
        cluster.found(ids, ids).await
    }

    /// Nodes that do not agree on the time of day.
    pub async fn start_with_clocks_apart(ids: &[u64], sending: SendTuning, by: Duration) -> Self {
        let (min, max) = (Duration::from_millis(300), Duration::from_millis(600));
        let cluster = Self { clocks_apart: by, ..Self::new(sending, min, max) };
        cluster.found(ids, ids).await
    }

    fn new(sending: SendTuning, timeout_min: Duration, timeout_max: Duration) -> Self {
        Self {
            net: Arc::default(),
            ids: Vec::new(),
            engines: BTreeMap::new(),
            nodes: BTreeMap::new(),
            members: Arc::default(),
            sending,
            tuning: Tuning {
                heartbeat_interval: Duration::from_millis(50),
                election_timeout_min: timeout_min,
                election_timeout_max: timeout_max,
                ..Tuning::default()
            },
            clocks_apart: Duration::ZERO,
            close_every: None,
        }
    }

    async fn found(mut self, system: &[u64], tables: &[u64]) -> Self {
        let ids: BTreeSet<u64> = system.iter().chain(tables).copied().collect();
        self.ids = ids.into_iter().collect();
        for id in self.ids.clone() {
            self.add(id).await;
        }
        for (id, node) in &self.nodes {
            bootstrap(&node.store, *id, system, tables).await;
        }
        self.agree().await;
        self
    }

    /// Founders campaign side by side. Until all have heard of the winner, it may have to campaign
    /// once more, which would cost it its locks.
    pub async fn agree(&self) {
        let known = |range: RangeId| {
            let groups = self.nodes.values().filter_map(|node| node.store.group(range));
            let mut leaders = groups.map(|group| group.leader());
            let first = leaders.next().flatten();
            first.is_some() && leaders.all(|leader| leader == first)
        };
        for _ in 0..1000 {
            if known(SYSTEM_RANGE) && known(DATA_RANGE) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        panic!("the founders agree on no leaders");
    }

    /// A node without replicas.
    pub async fn add(&mut self, id: u64) {
        self.engines.insert(id, Arc::new(CrashEngine::new()));
        self.members.lock().insert(id, Peer::new(NodeId(id), address(id)));
        self.restart(id).await;
    }

    fn peers(&self) -> PeerList {
        let (net, members) = (self.net.clone(), self.members.clone());
        Arc::new(move || {
            let members = members.lock();
            members.values().filter(|peer| !net.is_cut_off(&peer.address)).cloned().collect()
        })
    }

    pub async fn restart(&mut self, id: u64) {
        self.net.heal(&address(id));
        let engine = self.engines[&id].clone();
        let (sending, tuning) = (self.sending.clone(), self.tuning.clone());
        let ahead = self.clocks_apart * id as u32;
        let node = Node::start(&self.net, id, engine, self.peers(), sending, tuning, ahead).await;
        if let Some(interval) = self.close_every {
            node.kv.close_timestamps(interval);
        }
        self.nodes.insert(id, node);
    }

    /// From now on replicas serve reads of the recent past.
    pub fn close_timestamps(&mut self, interval: Duration) {
        self.close_every = Some(interval);
        self.nodes.values().for_each(|node| node.kv.close_timestamps(interval));
    }

    /// The node vanishes, and what it had not synced with it.
    pub async fn kill(&mut self, id: u64, seed: u64) {
        self.net.cut_off(&address(id));
        self.engines.insert(id, Arc::new(self.engines[&id].crash(seed)));
        if let Some(node) = self.nodes.remove(&id) {
            node.store.shutdown().await;
        }
    }

    /// The node lives on, alone.
    pub fn net_cut(&self, id: u64) {
        self.net.cut_off(&address(id));
    }

    /// The node that leads `range`, once one does.
    pub async fn leader_of(&self, range: RangeId) -> u64 {
        let leads = |node: &Node| {
            let group = node.store.group(range);
            group.is_some_and(|replica| replica.leadership() != replication::Leadership::Follower)
        };
        for _ in 0..100 {
            if let Some((id, _)) = self.nodes.iter().find(|(_, node)| leads(node)) {
                return *id;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("nobody leads {range}");
    }

    /// The range of a table key.
    pub fn range_of(&self, name: &str) -> RangeId {
        let group = self.nodes.values().find_map(|node| node.store.group_at(&key(name)));
        group.expect("every key has a range").descriptor().range
    }

    /// Makes `to` the leader of `range`.
    pub async fn transfer(&self, range: RangeId, to: u64) {
        for _ in 0..20 {
            let from = self.leader_of(range).await;
            if from == to {
                return;
            }
            let group = self.nodes[&from].store.group(range).expect("it leads");
            // Refused while the heir is behind.
            let _ = group.transfer_to(NodeId(to)).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("{range} did not move to n{to}");
    }

    pub fn kv(&self, id: u64) -> Arc<TxnCoordinator> {
        self.nodes[&id].kv.clone()
    }
}

async fn bootstrap(store: &Arc<Store>, node: u64, on_system: &[u64], on_tables: &[u64]) {
    let tables = Key::from(vec![core_domain::key::TABLE_PREFIX]);
    let spans = [Span::new(Key::MIN, tables.clone()), Span::new(tables, Key::MIN)];
    let ranges = [(SYSTEM_RANGE, on_system), (DATA_RANGE, on_tables)].into_iter().zip(spans);
    for ((range, ids), span) in ranges.filter(|((_, ids), _)| ids.contains(&node)) {
        let founders: Vec<_> = ids.iter().map(|id| (NodeId(*id), address(*id))).collect();
        store.bootstrap(&founders, &[(range, span)]).await.expect("a range is founded");
    }
}

pub fn key(text: &str) -> Key {
    let mut bytes = vec![core_domain::key::TABLE_PREFIX];
    bytes.extend_from_slice(text.as_bytes());
    Key::from(bytes)
}

pub fn value(text: &str) -> Value {
    Value::copy_from_slice(text.as_bytes())
}

pub fn number(value: &Option<Value>) -> i64 {
    value.as_ref().map_or(0, |value| std::str::from_utf8(value).unwrap().parse().unwrap())
}

pub async fn begin(kv: &TxnCoordinator) -> Arc<dyn KvTransaction> {
    let txn = kv.begin(TxnOptions::default()).await.unwrap();
    txn.begin_statement(StatementMode::Strong).await.unwrap();
    txn
}

pub async fn put(kv: &TxnCoordinator, rows: &[(&str, &str)]) -> KvResult<()> {
    let txn = kv.begin(TxnOptions::default()).await?;
    txn.begin_statement(StatementMode::Strong).await?;
    for (k, v) in rows {
        txn.lock(&[key(k)], LockMode::Exclusive, WAIT).await?;
        txn.put(key(k), value(v))?;
    }
    txn.commit().await.map(|_| ())
}

pub async fn get(kv: &TxnCoordinator, k: &str) -> Option<String> {
    let txn = begin(kv).await;
    let found = txn.get(&key(k), core_domain::ReadAt::Snapshot).await.unwrap();
    found.map(|value| String::from_utf8(value.to_vec()).unwrap())
}

/// Adds to a number under a lock.
pub async fn add(txn: &Arc<dyn KvTransaction>, k: &str, amount: i64) -> KvResult<i64> {
    let mut locked = txn.lock(&[key(k)], LockMode::NoKeyExclusive, WAIT).await?;
    let Some(LockedValue::Locked { value: before, .. }) = locked.pop() else {
        panic!("a waiting lock is granted");
    };
    let after = number(&before) + amount;
    txn.put(key(k), value(&after.to_string()))?;
    Ok(after)
}

/// A request as the first node's replica answers it.
pub async fn execute(
    cluster: &Cluster,
    key: &Key,
    request: RangeRequest,
) -> Result<RangeResponse, RangeError> {
    let node = &cluster.nodes[&1];
    loop {
        let group: Arc<dyn Group> = node.store.group_at(key).expect("a range");
        match node.evaluator.execute(&group, request.clone()).await {
            // It has just been split off.
            Err(RangeError::NotLeader { leader: None, .. }) => {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            answer => return answer,
        }
    }
}
