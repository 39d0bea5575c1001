//! Where transactions come from.
//!
//! ```text
//! let evaluator = Evaluator::new(engine.clone(), clock);              // replication
//! let store = Store::open(engine, node, transport.clone(), evaluator.clone(), …).await?;
//! let kv = TxnCoordinator::start(store, evaluator, transport, peers, SendTuning::default());
//! let txn = kv.begin(TxnOptions::default()).await?;                  // as KvStore
//! ```

use crate::gc::snapshots::Snapshots;
use crate::handoff::log::HandOffLog;
use crate::placement::merges::{self, MERGE_SERVICE, MergeService, Merges};
use crate::placement::quiescence::Quiescence;
use crate::placement::{load_splits, size_splits};
use crate::routing::sender::{PeerList, RangeSender, SendTuning};
use crate::timestamp::closing::{CLOSING_SERVICE, ClosingService};
use crate::timestamp::draws::Draws;
use crate::timestamp::oracle_client::OracleClient;
use crate::txn::orphans;
use crate::txn::outcome::{OUTCOME_SERVICE, OutcomeService};
use crate::txn::transaction::{Transaction, surprise};
use async_trait::async_trait;
use cluster::Transport;
use core_domain::history::{Export, ExportPage};
use core_domain::{
    ConsistencyLevel, HandOff, Key, KvError, KvResult, KvStore, KvTransaction, LockMode, LockWait,
    LockedValue, NodeId, OtherWaits, PointRead, RangeId, ReadWish, Span, Timestamp, TxnId,
    TxnOptions, TxnStatus, WaitPolicy, next_node_key,
};
use parking_lot::Mutex;
use replication::{Replica, SYSTEM_RANGE, Store};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use transactions::{Evaluator, RangeRequest, RangeResponse, TXN_EXPIRY, WaitReport};

/// Largest value of one key: with its key and intent it fits into one log entry.
pub const VALUE_BYTES_MAX: u64 = 3 << 20;
/// What a transaction holds in memory unless told otherwise; beyond, it writes ahead of its commit.
pub const MEMORY_BYTES_MAX: u64 = 256 << 20;

/// How often waiters are reported, and how long they have waited then.
const WAITS_INTERVAL: Duration = Duration::from_millis(100);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const FINISHING_MAX: Duration = Duration::from_secs(1);
/// Ids below are given at the founding of the cluster.
const FIRST_SPLIT_RANGE: u64 = 1000;

const _: () = assert!(TXN_EXPIRY.as_secs() >= 3 * HEARTBEAT_INTERVAL.as_secs());

/// The distributed `KvStore`. Used as `Arc<TxnCoordinator>`.
pub struct TxnCoordinator {
    pub(crate) shared: Arc<Shared>,
}

/// What every transaction of this node uses.
pub(crate) struct Shared {
    pub sender: Arc<RangeSender>,
    pub oracle: Arc<OracleClient>,
    /// Transactions with locks or intents, which are kept alive by heartbeats, and those whose id somebody was told.
    pub alive: Mutex<HashMap<TxnId, Weak<Transaction>>>,
    /// How far back this node reads.
    pub snapshots: Snapshots,
    /// By which snapshots are dated.
    pub draws: Mutex<Draws>,
    /// No range has a replica elsewhere: each is led here, and nothing is closed.
    pub alone: AtomicBool,
    /// One question for closed timestamps at a time to each node.
    pub asking: Mutex<HashMap<NodeId, Arc<tokio::sync::Mutex<()>>>>,
    /// Up to where replicas elsewhere answered, of ranges that have none here, and when they said so.
    pub served_there: Mutex<HashMap<RangeId, (Instant, Timestamp)>>,
    /// Ranges whose replicas here did not get as far as a provisional writer's own session, and when that was.
    pub own_missed: Mutex<HashMap<RangeId, Instant>>,
    /// Which ranges rest, here and under leaders elsewhere.
    pub quiescence: Quiescence,
    pub merges: Merges,
    /// Provisional writes, once they are taken.
    pub hand_off: OnceLock<Arc<HandOffLog>>,
    /// Who waits at whose fence.
    pub fence_waits: Mutex<Vec<(TxnId, TxnId, Key)>>,
    /// What deadlock detection should know besides the lock tables.
    pub other_waits: Mutex<Option<OtherWaits>>,
    /// Committed asynchronously; the status record is on its way.
    pub finishing: Mutex<HashMap<TxnId, Timestamp>>,
    /// Transactions of this node whose outcome was unknown, with their primaries.
    pub unresolved: Mutex<HashMap<TxnId, Key>>,
    /// How the last transactions of this node ended that have left no record.
    pub unrecorded: Mutex<BTreeMap<TxnId, TxnStatus>>,
    /// Soon after the start: transactions of earlier lives are older.
    pub born: OnceLock<Timestamp>,
}

impl Shared {
    /// Whether no other node has ever joined. Then none does before `txn` ends. Gossip cannot tell: to a node
    /// that has just started, the others are yet unknown.
    pub(crate) async fn is_only_node(&self, txn: &dyn KvTransaction) -> KvResult<bool> {
        if !self.sender.store.is_alone() || !self.sender.others().is_empty() {
            return Ok(false);
        }
        Ok(self.nodes_ever(txn).await? == Some(1))
    }

    /// How many nodes have ever joined; none does before `txn` ends.
    pub(crate) async fn nodes_ever(&self, txn: &dyn KvTransaction) -> KvResult<Option<u64>> {
        let next = txn.lock(&[next_node_key()], LockMode::Share, WaitPolicy::Wait(None)).await?;
        let Some(LockedValue::Locked { value: Some(next), .. }) = next.first() else {
            return Ok(None);
        };
        let next: Result<u64, _> = postcard::from_bytes(next);
        next.map(|next| Some(next - 1)).map_err(|error| KvError::Corruption(error.to_string()))
    }
}

impl TxnCoordinator {
    /// Connects the evaluator with the oracle, and serves this node's ranges to the others.
    pub fn start(
        store: Arc<Store>,
        evaluator: Arc<Evaluator>,
        transport: Arc<dyn Transport>,
        peers: PeerList,
        tuning: SendTuning,
    ) -> Arc<Self> {
        let alone = store.is_alone();
        let sender = RangeSender::start(store, evaluator.clone(), transport, peers, tuning);
        let oracle = OracleClient::new(sender.clone());
        evaluator.connect(oracle.clone());
        let shared = Arc::new(Shared {
            sender,
            oracle,
            alive: Mutex::default(),
            snapshots: Snapshots::default(),
            draws: Mutex::default(),
            alone: AtomicBool::new(alone),
            asking: Mutex::default(),
            served_there: Mutex::default(),
            own_missed: Mutex::default(),
            quiescence: Quiescence::default(),
            merges: Merges::default(),
            hand_off: OnceLock::new(),
            fence_waits: Mutex::default(),
            other_waits: Mutex::default(),
            finishing: Mutex::default(),
            unresolved: Mutex::default(),
            unrecorded: Mutex::default(),
            born: OnceLock::new(),
        });
        let service = Arc::new(ClosingService(Arc::downgrade(&shared)));
        shared.sender.transport.register(CLOSING_SERVICE, service);
        let service = Arc::new(OutcomeService(Arc::downgrade(&shared)));
        shared.sender.transport.register(OUTCOME_SERVICE, service);
        let service = Arc::new(MergeService(Arc::downgrade(&shared)));
        shared.sender.transport.register(MERGE_SERVICE, service);
        shared.answer_who_runs();
        tokio::spawn(send_heartbeats(Arc::downgrade(&shared)));
        tokio::spawn(size_splits::watch(Arc::downgrade(&shared)));
        tokio::spawn(load_splits::watch(Arc::downgrade(&shared)));
        tokio::spawn(merges::watch(Arc::downgrade(&shared)));
        tokio::spawn(report_waits(Arc::downgrade(&shared)));
        tokio::spawn(orphans::watch(Arc::downgrade(&shared)));
        tokio::spawn(Shared::be_born(Arc::downgrade(&shared)));
        Arc::new(Self { shared })
    }

    /// Takes provisional writes from now on. `incarnation` rises with every start of this node.
    ///
    /// # Errors
    /// Those that wait on the disk cannot be read.
    pub fn take_provisional_writes(&self, incarnation: u64) -> KvResult<()> {
        let log =
            HandOffLog::open(self.shared.sender.clone(), self.shared.oracle.clone(), incarnation)?;
        // Set once, at the start.
        let _ = self.shared.hand_off.set(log);
        Ok(())
    }

    /// `heard` is told of every node that answers, some four times a second, and whether it is slow.
    pub fn report_heartbeats(&self, heard: impl Fn(NodeId, bool) + Send + Sync + 'static) {
        // Set once, at the start.
        let _ = self.shared.sender.heartbeats.set(Box::new(heard));
    }

    /// Another handle.
    pub(crate) fn of(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    pub(crate) fn led_here(&self) -> Vec<Arc<Replica>> {
        self.shared.sender.led_here()
    }

    /// Transactions of this node that hold locks.
    pub fn active_transactions(&self) -> usize {
        self.shared.alive.lock().len()
    }

    /// Before an orderly end: waits a moment until what is committed is finished, or its rows would be
    /// waited for after the restart.
    pub async fn finish_commits(&self) {
        let finished = async {
            while !self.shared.finishing.lock().is_empty() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        if tokio::time::timeout(FINISHING_MAX, finished).await.is_err() {
            tracing::info!(
                "failed to resolve a committed transaction's intents: later readers will resolve them"
            );
        }
    }

    /// Allocates a range id that was never used, and is above `above`.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn draw_range_id(&self, above: RangeId) -> KvResult<RangeId> {
        let key = Key::system("ranges/next");
        let txn = self.begin(TxnOptions::default()).await?;
        txn.begin_statement().await?;
        let locked =
            txn.lock(std::slice::from_ref(&key), LockMode::Exclusive, WaitPolicy::Wait(None));
        let next = match locked.await?.pop() {
            Some(LockedValue::Locked { value: Some(raw), .. }) => {
                let raw = raw.as_ref().try_into().map_err(|_| {
                    KvError::Corruption("the counter of range ids is not eight bytes".into())
                })?;
                u64::from_be_bytes(raw)
            }
            Some(LockedValue::Locked { value: None, .. } | LockedValue::Skipped) | None => {
                FIRST_SPLIT_RANGE
            }
        };
        let next = next.max(above.0 + 1);
        txn.put(key, (next + 1).to_be_bytes().to_vec().into())?;
        txn.commit().await?;
        Ok(RangeId(next))
    }
}

/// Tells the leaders that transactions of this node are alive, those older than one interval.
async fn send_heartbeats(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        let alive: Vec<Arc<Transaction>> =
            shared.alive.lock().values().filter_map(Weak::upgrade).collect();
        for txn in alive.into_iter().filter(|txn| txn.age() >= HEARTBEAT_INTERVAL) {
            if txn.has_advisory_locks() {
                let txn = txn.clone();
                tokio::spawn(async move {
                    if let Err(error) = txn.renew().await {
                        tracing::debug!(txn = %txn.id(), %error, "advisory locks not renewed");
                    }
                });
            }
            tokio::spawn(send_heartbeat(shared.clone(), txn));
        }
    }
}

async fn send_heartbeat(shared: Arc<Shared>, txn: Arc<Transaction>) {
    let id = txn.id();
    let beats = txn.heartbeat_keys().await;
    // Or the transaction would not be dropped while one of them waits for a leader.
    drop(txn);
    let beats = beats.into_iter().map(|key| {
        let shared = shared.clone();
        async move {
            if let Err(error) = shared.beat_at(&key, id).await {
                tracing::debug!(%id, %error, "heartbeat not delivered");
            }
        }
    });
    futures::future::join_all(beats).await;
}

/// Tells the detector who has waited for an interval at least; ends the waits that it chooses.
/// Where nobody waits nothing is sent, but for one report that says so.
async fn report_waits(shared: Weak<Shared>) {
    let (mut sequence, mut answered, mut told) = (0, 0, false);
    loop {
        tokio::time::sleep(WAITS_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        let waits = shared.sender.own_waits(true);
        let tell = shared.other_waits.lock().clone();
        let mut others = tell.map(|tell| tell()).unwrap_or_default();
        others
            .extend(shared.fence_waits.lock().iter().map(|(waiter, holder, _)| (*waiter, *holder)));
        let nothing = waits.is_empty() && others.is_empty();
        if nothing && !told {
            continue;
        }
        told = !nothing;
        sequence += 1;
        let node = shared.sender.node();
        let report = WaitReport { node, sequence, answered, waits, others };
        let request = RangeRequest::ReportWaits(report);
        match shared.sender.to_range(SYSTEM_RANGE, request).await {
            Ok(RangeResponse::Victims(victims)) => {
                answered = sequence;
                victims.iter().for_each(|victim| shared.sender.give_way(victim));
            }
            Ok(other) => tracing::warn!("unexpected response to a lock-wait report: {other:?}"),
            Err(error) => tracing::debug!(%error, "waits not reported"),
        }
    }
}

#[async_trait]
impl KvStore for TxnCoordinator {
    async fn begin(&self, options: TxnOptions) -> KvResult<Arc<dyn KvTransaction>> {
        let held = match options.as_of {
            None => self.shared.snapshots.hold(),
            Some(past) => self.shared.snapshots.hold_past(past),
        };
        if let Some(past) = options.as_of
            && self.last_drawn().is_none_or(|(drawn, _)| past > drawn)
            && past > self.shared.oracle.draw().await?
        {
            return Err(KvError::Internal("a snapshot from the future was asked for".into()));
        }
        Ok(Transaction::begin(self.shared.clone(), options, held))
    }

    fn try_get(&self, key: &Key, wish: &ReadWish) -> Option<PointRead> {
        if wish.level == ConsistencyLevel::Eventual
            && self.shared.hand_off.get().is_some_and(|log| log.has(key))
        {
            return None;
        }
        if wish.level != ConsistencyLevel::Strong
            && let Some(read) = self.shared.try_get_near(key, wish)
        {
            return Some(read);
        }
        self.shared.try_read_point(key)
    }

    async fn get(&self, key: &Key, wish: &ReadWish) -> KvResult<Option<PointRead>> {
        match wish.level {
            ConsistencyLevel::Strong => self.shared.read_point(key).await.map(Some),
            ConsistencyLevel::Causal | ConsistencyLevel::Eventual => Ok(None),
        }
    }

    fn hand_off(&self) -> Option<Arc<dyn HandOff>> {
        self.shared.hand_off.get().map(|log| log.clone() as Arc<dyn HandOff>)
    }

    async fn now(&self) -> KvResult<Timestamp> {
        self.shared.oracle.draw().await
    }

    fn last_drawn(&self) -> Option<(Timestamp, Duration)> {
        self.shared.draws.lock().last(Instant::now())
    }

    fn catalog_changed(&self) -> Timestamp {
        self.shared.oracle.catalog_changed()
    }

    /// Slow when the transaction is not of this node and now.
    async fn txn_status(&self, txn: TxnId) -> KvResult<TxnStatus> {
        self.shared.outcome_of(txn).await
    }

    async fn lock_waits(&self) -> KvResult<Vec<LockWait>> {
        let reported = self.shared.sender.to_range(SYSTEM_RANGE, RangeRequest::ListWaits).await;
        let reported = match reported {
            Ok(RangeResponse::Waits(waits)) => waits,
            Ok(other) => return Err(surprise("a list of waits", &other)),
            Err(error) => {
                // Whoever looks at a cluster in trouble is shown what is known here.
                tracing::debug!(%error, "waits on other nodes are not known");
                Vec::new()
            }
        };
        let mut waits = self.shared.sender.own_waits(false);
        for wait in reported {
            if !waits.iter().any(|own| own.waiter == wait.waiter && own.key == wait.key) {
                waits.push(wait);
            }
        }
        let waits = waits.into_iter().map(|wait| LockWait {
            waiter: wait.waiter,
            key: wait.key,
            mode: wait.mode,
            blockers: wait.blockers,
        });
        Ok(waits.collect())
    }

    fn fence_waits(&self) -> Vec<LockWait> {
        let waits = self.shared.fence_waits.lock().clone().into_iter();
        let mode = LockMode::Exclusive;
        waits
            .map(|(waiter, holder, key)| LockWait { waiter, key, mode, blockers: vec![holder] })
            .collect()
    }

    fn watch_waits(&self, others: OtherWaits) {
        *self.shared.other_waits.lock() = Some(others);
    }

    fn decode_pushdowns_with(&self, decoder: core_domain::PushdownDecoder) {
        self.shared.sender.evaluator().decode_pushdowns_with(decoder);
    }

    async fn export(&self, export: Export) -> KvResult<ExportPage> {
        self.shared.export(export).await
    }

    async fn advance_oracle(&self, timestamp: Timestamp) -> KvResult<()> {
        self.shared.advance_oracle(timestamp).await
    }

    async fn cut_off(&self, cutoff: &core_domain::Cutoff) -> KvResult<()> {
        self.shared.cut_off(cutoff).await
    }

    async fn split_at(&self, key: &Key) -> KvResult<()> {
        self.make_boundary(key, Some(key)).await
    }

    async fn split_apart(&self, span: &Span) -> KvResult<()> {
        self.make_boundary(&span.start, Some(&span.start)).await?;
        self.make_boundary(&span.end, Some(&span.start)).await
    }

    async fn unsplit(&self, span: &Span) -> KvResult<()> {
        self.shared.release_boundaries(span).await
    }

    async fn transfer_leader(&self, range: RangeId, node: NodeId) -> KvResult<bool> {
        self.shared.sender.transfer(range, node).await
    }
}
