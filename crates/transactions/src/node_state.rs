//! What the ranges of one node share when they evaluate requests.

use crate::disk_space::DiskSpace;
use crate::lock_table::{LockTable, TXN_EXPIRY, TXN_QUIET};
use crate::oracle::Oracle;
use crate::propose::convoy::{Convoys, PATIENCE};
use crate::reclaim::LockHolders;
use crate::state::gates::Gates;
use crate::state::horizon::Horizon;
use async_trait::async_trait;
use core_domain::LockWait;
use core_domain::{Clock, KvError, KvResult, PushdownDecoder, Timestamp};
use parking_lot::Mutex;
use replication::RangeDescriptor;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::Engine;
use telemetry::metrics::{self, Histogram};

/// Fresh timestamps for a new leader; implemented by the layer that can reach the oracle.
#[async_trait]
pub trait TimestampSource: Send + Sync + 'static {
    async fn draw(&self) -> KvResult<Timestamp>;

    /// From an oracle that a majority confirms, even if its lease should have lasted too long.
    async fn draw_confirmed(&self) -> KvResult<Timestamp>;

    /// When the catalog has changed before the last draw, or later.
    fn catalog_changed(&self) -> Timestamp;
}

pub(crate) struct NodeState {
    pub engine: Arc<dyn Engine>,
    pub clock: Arc<dyn Clock>,
    /// Where both are held, a gate's state is locked first.
    pub locks: Mutex<LockTable>,
    /// The requests that wait for prepared transactions, which have no place in `locks`.
    pub prepared_waits: Arc<Mutex<Vec<Arc<LockWait>>>>,
    pub gates: Gates,
    pub convoys: Arc<Convoys>,
    /// Serves only while this node leads the system range. It knows the schema epoch on every node.
    pub oracle: Arc<Oracle>,
    pub horizon: Horizon,
    pub disk: Arc<DiskSpace>,
    pub source: OnceLock<Arc<dyn TimestampSource>>,
    pub holders: OnceLock<Arc<dyn LockHolders>>,
    pub pushdown_decoder: OnceLock<PushdownDecoder>,
    pub lock_wait_seconds: Histogram,
}

core_domain::thread_safe!(NodeState);

impl NodeState {
    pub fn new(engine: Arc<dyn Engine>, clock: Arc<dyn Clock>) -> Self {
        Self {
            locks: Mutex::default(),
            prepared_waits: Arc::default(),
            gates: Gates::open(engine.clone()),
            convoys: Convoys::new(PATIENCE),
            oracle: Arc::new(Oracle::new(engine.clone(), clock.clone())),
            horizon: Horizon::default(),
            disk: Arc::new(DiskSpace::new(engine.clone())),
            source: OnceLock::new(),
            holders: OnceLock::new(),
            pushdown_decoder: OnceLock::new(),
            lock_wait_seconds: metrics::latency(
                "shanghai_lock_wait_duration_seconds",
                "Time that requests waited for a row or advisory lock at a leader on this node.",
            ),
            engine,
            clock,
        }
    }

    /// The cluster's oracle, on whichever node that is.
    pub fn source(&self) -> KvResult<&dyn TimestampSource> {
        let source = self.source.get().map(|source| &**source);
        source.ok_or_else(|| KvError::Internal("no oracle connected".into()))
    }

    /// Whether a range whose grants have `stamp` must get a lock horizon first. Without other voters, no other leader can follow.
    pub fn needs_horizon(&self, stamp: Timestamp, descriptor: &RangeDescriptor) -> bool {
        stamp == Timestamp::ZERO
            && descriptor.voters().nth(1).is_some()
            && self.holders.get().is_some_and(|holders| holders.can_reclaim())
    }

    /// When a transaction expires whose last request or heartbeat arrives now.
    pub fn expiry(&self) -> Duration {
        self.clock.monotonic() + TXN_EXPIRY
    }

    /// A transaction that expires before this has been silent for [`TXN_QUIET`].
    pub fn quiet_since(&self) -> Duration {
        self.expiry() - TXN_QUIET
    }
}
