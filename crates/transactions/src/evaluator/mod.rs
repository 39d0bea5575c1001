//! The crate's interface to the rest of the node. It decides nothing: it owns the state, and calls the handlers.
//!
//! ```text
//! dispatch.rs    requests, and the paths that skip them on the leader's own node
//! observer.rs    what the local replicas report: elections, splits, merges
//! hand_over.rs   locks follow a leader transfer (rule 2)
//! closed.rs      closed timestamps and follower reads
//! copied.rs      reads of an edge node's copy
//! timestamps.rs  the oracle, the schema epoch, the timeline
//! locks.rs       lock waits, and the expiry of transactions
//! garbage.rs     garbage collection in the local engine
//! load.rs        request counts and key samples
//! ```

mod closed;
mod copied;
mod dispatch;
pub mod facts;
mod garbage;
mod hand_over;
mod load;
mod locks;
mod observer;
mod timestamps;

use crate::disk_space::DiskSpace;
use crate::lock_table::deadlock::WaitGraph;
use crate::node_state::{NodeState, TimestampSource};
use crate::system::garbage::Reports;
use core_domain::services::Service;
use core_domain::{Clock, KvResult, PushdownDecoder, RangeId};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::Engine;
use telemetry::metrics::{self, IntCounter, MetricFamily};

/// Evaluates requests for every range that is led on this node. Give it to the store as its
/// observer, and `connect` it before requests come.
pub struct Evaluator {
    pub(crate) node: Arc<NodeState>,
    /// Used while this node leads the system range.
    wait_graph: Mutex<WaitGraph>,
    /// The nodes' oldest snapshots, while this node leads the system range.
    reports: Mutex<Reports>,
    /// See [`Evaluator::changes`].
    changes: AtomicU64,
    elections: IntCounter,
}

core_domain::thread_safe!(Evaluator);

impl Evaluator {
    pub fn new(engine: Arc<dyn Engine>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Self::with_state(NodeState::new(engine, clock))
    }

    pub(crate) fn with_state(node: NodeState) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::new(node),
            wait_graph: Mutex::default(),
            reports: Mutex::default(),
            changes: AtomicU64::new(0),
            elections: metrics::counter(
                "shanghai_elections_total",
                "Raft elections that replicas on this node have won, leader transfers included.",
            ),
        })
    }

    /// Sets the source of fresh timestamps, and starts the background tasks. They end when the evaluator is dropped.
    pub fn connect(self: &Arc<Self>, source: Arc<dyn TimestampSource>) {
        if self.node.source.set(source).is_err() {
            return;
        }
        tokio::spawn(DiskSpace::watch(Arc::downgrade(&self.node.disk)));
        Service::GarbageCollection
            .spawn(|tracker| garbage::collect_periodically(Arc::downgrade(self), tracker));
        tokio::spawn(locks::expire_locks(Arc::downgrade(&self.node)));
    }

    /// Until this is called, scans ignore their pushdowns.
    pub fn decode_pushdowns_with(&self, decoder: PushdownDecoder) {
        self.node.pushdown_decoder.get_or_init(|| decoder);
    }

    pub fn metrics(&self) -> Vec<MetricFamily> {
        metrics::collect(&[&self.node.lock_wait_seconds, &self.elections])
    }

    /// Rises whenever a local replica gains or loses leadership, is removed, or gets a new descriptor.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Call it before any write that needs more space.
    ///
    /// # Errors
    /// `DiskFull`: the disk is nearly full.
    pub fn refuse_more(&self) -> KvResult<()> {
        self.node.disk.refuse_more()
    }

    /// Names the ranges that refuse new rows, because their majorities need another node whose disk is nearly full.
    pub fn set_short_of_room(&self, ranges: HashSet<RangeId>) {
        self.node.disk.set_short_of_room(ranges);
    }

    /// Whether the disk has too little room to keep garbage for ordinary compactions.
    pub fn is_disk_space_low(&self) -> bool {
        !self.node.engine.has_room(storage::Claim::Garbage, 0)
    }

    /// As of the last check.
    pub fn is_disk_nearly_full(&self) -> bool {
        self.node.disk.is_nearly_full()
    }
}
