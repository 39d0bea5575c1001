//! Builds the parts of this crate, and offers them as a `KvStore`.
//!
//! ```text
//! let evaluator = Evaluator::new(engine.clone(), clock);              // transactions
//! let store = Store::open(engine, node, transport.clone(), evaluator.clone(), …).await?;
//! let kv = TxnCoordinator::start(store, evaluator, transport, peers, SendTuning::default());
//! let txn = kv.begin(TxnOptions::default()).await?;
//! ```

use crate::commit::CommitContext;
use crate::edge_layers::EdgeLayers;
use crate::handoff::log::{HandOffLog, HandOffSlot};
use crate::intents::resolver::IntentResolver;
use crate::outcome::Outcomes;
use crate::placement_client::PlacementClient;
use crate::reads::closing::ClosedTimestamps;
use crate::reads::follower_reads::FollowerReads;
use crate::reads::point_read::LeaderReads;
use crate::registry::TxnRegistry;
use crate::routing::sender::RangeSender;
use crate::timestamp::oracle_client::OracleClient;
use crate::txn::TxnContext;
use crate::txn::transaction::Transaction;
use crate::waits::LockWaits;
use async_trait::async_trait;
use cluster::Transport;
use core_domain::edge::Edge;
use core_domain::history::{Export, ExportPage};
use core_domain::kv::{Counter, CounterAnswer, CounterCall, CounterOp, Counters, ReserveDisk};
use core_domain::version::Feature;
use core_domain::{
    ConsistencyLevel, HandOff, Key, KvResult, KvStore, KvTransaction, LockWait, NodeId, OtherWaits,
    PointRead, RangeAdmin, RangeId, ReadWish, SharedSnapshot, Span, Timestamp, TimestampOracle,
    TxnId, TxnOptions, TxnStatus, Value, WaitGraph,
};
use placement::{
    Liveness, LocalNode, NodePool, PeerList, Placement, Quiescence, SendTuning, Snapshots,
};
use replication::{Leadership, SYSTEM_RANGE, Store};
use std::sync::Arc;
use std::time::Duration;
use transactions::{Evaluator, RangeRequest, ReserveRecord};

const FINISHING_MAX: Duration = Duration::from_secs(1);

/// The distributed `KvStore`.
pub struct TxnCoordinator {
    context: Arc<TxnContext>,
    placement: Placement,
    outcomes: Arc<Outcomes>,
    reserves: ReserveRecord,
}

core_domain::thread_safe!(TxnCoordinator);

impl TxnCoordinator {
    /// Connects the evaluator with the oracle, and serves this node's ranges to the others.
    pub fn start(
        store: Arc<Store>,
        evaluator: Arc<Evaluator>,
        transport: Arc<dyn Transport>,
        peers: PeerList,
        tuning: SendTuning,
    ) -> Arc<Self> {
        let reserves = ReserveRecord::new(store.engine().clone());
        let liveness = Liveness::new(transport.clone(), peers);
        let node = Arc::new(LocalNode { store, evaluator, transport, liveness, tuning });
        let pool = Arc::new(NodePool::new(node.clone()));
        let context = Arc::new(start_parts(&node, pool.clone()));
        let client = Arc::new(PlacementClient(context.clone()));
        let placement = Placement::start(node, pool, client, context.snapshots.clone());
        let outcomes = Outcomes::start(context.clone(), placement.gc.clone());
        Arc::new(Self { context, placement, outcomes, reserves })
    }

    /// This node's part in the placement of ranges and in garbage collection.
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Sends closed-timestamp updates from now on, so that other nodes serve follower reads and notice when this one fails.
    pub fn close_timestamps(&self, interval: Duration) {
        self.context.closed.publish(interval);
        self.placement.replace_silent_leaders();
    }

    /// From now on reads come from the copy of `edge`, where that has their keys. The node must have no replicas.
    pub fn become_edge(&self, edge: Arc<dyn Edge>) -> EdgeLayers {
        self.context.sender.edge.get_or_init(|| edge);
        EdgeLayers(self.context.clone())
    }

    /// Takes provisional writes from now on. `incarnation` rises with every start of this node.
    ///
    /// # Errors
    /// The hints on the disk cannot be read.
    pub fn take_provisional_writes(&self, incarnation: u64) -> KvResult<()> {
        let TxnContext { sender, hand_off, .. } = &*self.context;
        let log = HandOffLog::open(sender.clone(), incarnation)?;
        // Set once, at the start.
        let _ = hand_off.set(log);
        Ok(())
    }

    /// `heard` is told of every node that answers, some four times a second, and whether it is slow.
    pub fn report_heartbeats(&self, heard: impl Fn(NodeId, bool) + Send + Sync + 'static) {
        self.context.sender.liveness.report_heartbeats(heard);
    }

    /// The age of the newest snapshot that all replicas here serve together, or `Duration::MAX` if that is not known.
    pub fn replica_lag(&self) -> Duration {
        self.context.closed.replica_lag()
    }

    /// Transactions of this node that hold locks.
    pub fn active_transactions(&self) -> usize {
        self.context.registry.open_count()
    }

    /// Before an orderly end: waits a moment until what is committed is finished, or its rows would be
    /// waited for after the restart.
    pub async fn finish_commits(&self) {
        let finished = async {
            while self.context.registry.is_any_finishing() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        if tokio::time::timeout(FINISHING_MAX, finished).await.is_err() {
            tracing::info!(
                "failed to resolve a committed transaction's intents: later readers will resolve them"
            );
        }
    }
}

/// Starts the parts that transactions use. Each gets only parts that were made before it.
fn start_parts(node: &Arc<LocalNode>, pool: Arc<NodePool>) -> TxnContext {
    let registry = TxnRegistry::start();
    let sender = RangeSender::start(node, registry.clone());
    let oracle = OracleClient::new(sender.clone());
    node.evaluator.connect(oracle.clone());
    let hand_off = HandOffSlot::default();
    let waits = LockWaits::start(sender.clone());
    let resolver = IntentResolver::start(sender.clone(), oracle.clone(), registry.clone());
    let snapshots = Arc::new(Snapshots::default());
    let quiescence = Quiescence::new(node.clone());
    let closed =
        ClosedTimestamps::start(sender.clone(), oracle.clone(), resolver.clone(), quiescence);
    let follower_reads = FollowerReads::new(
        sender.clone(),
        oracle.clone(),
        closed.clone(),
        pool.clone(),
        hand_off.clone(),
    );
    let leader_reads = LeaderReads {
        sender: sender.clone(),
        oracle: oracle.clone(),
        resolver: resolver.clone(),
        snapshots: snapshots.clone(),
    };
    let commit = Arc::new(CommitContext {
        sender: sender.clone(),
        oracle: oracle.clone(),
        resolver: resolver.clone(),
        registry: registry.clone(),
        waits: waits.clone(),
        pool,
    });
    TxnContext {
        sender,
        oracle,
        resolver,
        registry,
        waits,
        snapshots,
        closed,
        leader_reads,
        follower_reads,
        hand_off,
        commit,
        habits: Default::default(),
        own_rows: Default::default(),
        write_guard: Default::default(),
    }
}

#[async_trait]
impl KvStore for TxnCoordinator {
    async fn begin(&self, options: TxnOptions) -> KvResult<Arc<dyn KvTransaction>> {
        Ok(Transaction::begin(&self.context, options).await?)
    }

    fn join_snapshot(&self, snapshot: SharedSnapshot) -> Arc<dyn KvTransaction> {
        Transaction::join(&self.context, snapshot)
    }

    fn hears(&self, node: NodeId) -> bool {
        self.context.closed.hears(node)
    }

    fn try_get(&self, key: &Key, wish: &ReadWish) -> Option<PointRead> {
        if wish.level == ConsistencyLevel::Eventual
            && self.context.hand_off.get().is_some_and(|log| log.has(key))
        {
            return None;
        }
        if wish.level != ConsistencyLevel::Strong
            && let Some(read) = self.context.follower_reads.try_get_near(key, wish)
        {
            return Some(read);
        }
        self.context.leader_reads.try_read_point(key)
    }

    async fn get(&self, key: &Key, wish: &ReadWish) -> KvResult<Option<PointRead>> {
        match wish.level {
            ConsistencyLevel::Strong => self.context.leader_reads.read_point(key).await.map(Some),
            ConsistencyLevel::Causal | ConsistencyLevel::Eventual => Ok(None),
        }
    }

    async fn export(&self, export: Export) -> KvResult<ExportPage> {
        self.context.leader_reads.export(export).await
    }

    async fn abort(&self, point: &core_domain::CommitPoint) -> KvResult<TxnStatus> {
        self.outcomes.abort(point).await
    }

    /// Slow when the transaction is not of this node and now.
    async fn txn_status(&self, txn: TxnId) -> KvResult<TxnStatus> {
        let status = self.outcomes.outcome_of(txn).await?;
        if let Some(report) = crate::txn::facts::STATUSES.observer() {
            report(txn, status);
        }
        if matches!(status, TxnStatus::InProgress | TxnStatus::RolledBack) {
            return Ok(status);
        }
        // Its commit may only have prepared it.
        let key = core_domain::prepared::record_key(txn);
        Ok(match self.context.leader_reads.read_point(&key).await?.value {
            Some(record) if record.is_empty() => TxnStatus::RolledBack,
            Some(_) => TxnStatus::InProgress,
            None => status,
        })
    }

    async fn cut_off(&self, cutoff: &core_domain::Cutoff) -> KvResult<()> {
        for span in &cutoff.spans {
            let request = |span| RangeRequest::CutOff { cutoff: Box::new(cutoff.clone()), span };
            self.context.resolver.ask_along(span, request).await?;
        }
        Ok(())
    }

    fn hand_off(&self) -> Option<Arc<dyn HandOff>> {
        self.context.hand_off.get().map(|log| log.clone() as Arc<dyn HandOff>)
    }

    fn edge(&self) -> Option<&dyn Edge> {
        self.context.sender.edge()
    }

    fn guard_writes(&self, guard: Arc<dyn core_domain::standby::WriteGuard>) {
        self.context.write_guard.get_or_init(|| guard);
    }

    fn decode_pushdowns_with(&self, decoder: core_domain::PushdownDecoder) {
        self.context.sender.evaluator().decode_pushdowns_with(decoder);
    }
}

#[async_trait]
impl TimestampOracle for TxnCoordinator {
    async fn now(&self) -> KvResult<Timestamp> {
        self.context.oracle.draw().await
    }

    fn try_now(&self) -> Option<Timestamp> {
        self.context.oracle.try_draw()
    }

    fn last_allocated(&self) -> Option<(Timestamp, Duration)> {
        self.context.oracle.last_drawn()
    }

    fn catalog_changed(&self) -> Timestamp {
        self.context.oracle.catalog_changed()
    }

    fn discard_early_ids(&self) {
        self.context.oracle.discard_early_ids();
    }

    async fn advance_oracle(&self, timestamp: Timestamp) -> KvResult<()> {
        self.context.oracle.advance_oracle(timestamp).await
    }
}

#[async_trait]
impl Counters for TxnCoordinator {
    fn has_counters(&self) -> bool {
        self.context.sender.transport.cluster_version().allows(Feature::Counters)
    }

    fn are_counters_remote(&self) -> bool {
        !matches!(self.context.sender.store.leadership(SYSTEM_RANGE), Leadership::Serving { .. })
    }

    fn try_take(&self, counter: &Counter) -> Option<i64> {
        let sender = &self.context.sender;
        sender.evaluator().try_take(&*sender.store.group(SYSTEM_RANGE)?, counter)
    }

    async fn call_counter(&self, call: CounterCall, by_quorum: bool) -> KvResult<CounterAnswer> {
        self.context.oracle.call_counter(call, by_quorum).await
    }

    fn give_back(&self, counter: Counter, taken_at: Timestamp, count: u64) {
        // A session may be dropped after its node's runtime.
        if tokio::runtime::Handle::try_current().is_ok() {
            let op = CounterOp::GiveBack { taken_at, count };
            self.context.oracle.tell_counter(CounterCall { counter, op });
        }
    }
}

#[async_trait]
impl ReserveDisk for TxnCoordinator {
    fn load_reserves(&self) -> KvResult<Option<Value>> {
        self.reserves.load()
    }

    async fn save_reserves(&self, record: Vec<u8>) -> KvResult<()> {
        self.reserves.save(record).await
    }
}

#[async_trait]
impl WaitGraph for TxnCoordinator {
    async fn lock_waits(&self) -> KvResult<Vec<LockWait>> {
        self.context.waits.in_cluster().await
    }

    fn fence_waits(&self) -> Vec<LockWait> {
        self.context.waits.at_fences()
    }

    fn watch_waits(&self, others: OtherWaits) {
        self.context.waits.watch(others);
    }
}

#[async_trait]
impl RangeAdmin for TxnCoordinator {
    async fn split_at(&self, key: &Key) -> KvResult<()> {
        self.placement.boundaries.make_boundary(key, Some(key)).await
    }

    async fn split_apart(&self, span: &Span) -> KvResult<()> {
        self.placement.boundaries.make_boundary(&span.start, Some(&span.start)).await?;
        self.placement.boundaries.make_boundary(&span.end, Some(&span.start)).await
    }

    async fn unsplit(&self, span: &Span) -> KvResult<()> {
        self.placement.boundaries.release_boundaries(span).await
    }

    async fn transfer_leader(&self, range: RangeId, node: NodeId) -> KvResult<bool> {
        self.context.sender.transfer(range, node).await
    }
}
