//! The transactions that this node coordinates, from their first lock until their intents are resolved.
//!
//! ```text
//! open ──▶ finishing    committed asynchronously; its intents are being resolved
//!      ──▶ unresolved   the commit got no answer; the primary's leader knows the outcome
//!      ──▶ unrecorded   ended without a status record
//! ```
//!
//! The registry is in memory and sends no request. It tells open transactions when to send their heartbeats.

use core_domain::hash::HashMap;
use core_domain::{Key, RangeId, Timestamp, TxnId, TxnStatus};
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use transactions::{Claim, Reclaim, TXN_EXPIRY};

pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Stands for the other transaction of a conflict when its id is not known.
pub(crate) const UNKNOWN: TxnId = TxnId(0);
/// Of one answer to a new leader. Half of what a message may have.
const CLAIMS_BYTES_MAX: usize = 32 << 20;
const UNRECORDED_MAX: usize = 10_000;
const UNRESOLVED_MAX: usize = 10_000;

const _: () = assert!(TXN_EXPIRY.as_secs() >= 3 * HEARTBEAT_INTERVAL.as_secs());

/// An open transaction, as the registry sees it.
pub(crate) trait Heartbeat: Send + Sync {
    /// Tells its leaders that it is alive, without waiting for them.
    fn heartbeat(self: Arc<Self>);

    /// Completes when the leader has answered, or at once if it has no such lock.
    fn renew_advisory_locks(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Its commit or rollback has begun.
    fn is_ending(&self) -> bool;

    /// Its answer to a new leader, if it has locks there and they fit into `bytes_left`.
    fn claim(&self, request: &Reclaim, bytes_left: &mut usize) -> Option<Claim>;
}

#[derive(Default)]
pub(crate) struct TxnRegistry {
    /// Transactions with locks or intents, and those whose id a client was told.
    open: Mutex<HashMap<TxnId, Weak<dyn Heartbeat>>>,
    /// With their commit timestamps.
    finishing: Mutex<HashMap<TxnId, Timestamp>>,
    /// With their primary keys.
    unresolved: Mutex<HashMap<TxnId, Key>>,
    unrecorded: Mutex<BTreeMap<TxnId, TxnStatus>>,
    /// The stamp of the last request for locks that was answered, for each range.
    reclaimed: Mutex<HashMap<RangeId, Timestamp>>,
}

impl TxnRegistry {
    pub fn start() -> Arc<Self> {
        let registry = Arc::new(Self::default());
        tokio::spawn(send_heartbeats(Arc::downgrade(&registry)));
        registry
    }

    pub fn register(&self, txn: TxnId, handle: Weak<dyn Heartbeat>) {
        self.open.lock().insert(txn, handle);
    }

    pub fn unregister(&self, txn: TxnId) {
        self.open.lock().remove(&txn);
    }

    /// The locks of this node's transactions, for a new leader. `None` for a late or repeated request: it would restamp locks that
    /// the leader does not hear of.
    pub fn claims(&self, request: &Reclaim) -> Option<Vec<Claim>> {
        {
            let mut reclaimed = self.reclaimed.lock();
            let last = reclaimed.entry(request.range).or_default();
            if request.stamp <= *last {
                return None;
            }
            *last = request.stamp;
        }
        // Collected first: dropping a transaction takes the same lock.
        let open: Vec<_> = self.open.lock().values().filter_map(Weak::upgrade).collect();
        let mut bytes_left = CLAIMS_BYTES_MAX;
        Some(open.iter().filter_map(|txn| txn.claim(request, &mut bytes_left)).collect())
    }

    pub async fn renew_advisory_locks(&self) {
        let open: Vec<_> = self.open.lock().values().filter_map(Weak::upgrade).collect();
        join_all(open.into_iter().map(Heartbeat::renew_advisory_locks)).await;
    }

    pub fn open_count(&self) -> usize {
        self.open.lock().len()
    }

    /// `txn` has committed asynchronously, and its status record is not written yet.
    pub fn begin_finishing(&self, txn: TxnId, commit: Timestamp) {
        let earlier = self.finishing.lock().insert(txn, commit);
        assert_eq!(earlier, None, "rule 4: {txn} commits a second time, at {commit}");
    }

    pub fn end_finishing(&self, txn: TxnId) {
        self.finishing.lock().remove(&txn);
    }

    pub fn is_any_finishing(&self) -> bool {
        !self.finishing.lock().is_empty()
    }

    /// Most rollbacks leave no status record, and neither does a transaction without writes.
    pub fn remember_end(&self, txn: TxnId, status: TxnStatus) {
        let mut unrecorded = self.unrecorded.lock();
        unrecorded.insert(txn, status);
        if unrecorded.len() > UNRECORDED_MAX {
            unrecorded.pop_first();
        }
    }

    /// The outcome of `txn` is unknown, and its client may ask for it.
    pub fn remember_unresolved(&self, txn: TxnId, primary: Key) {
        let mut unresolved = self.unresolved.lock();
        if unresolved.len() < UNRESOLVED_MAX {
            unresolved.insert(txn, primary);
        }
    }

    pub fn unresolved_primary(&self, txn: TxnId) -> Option<Key> {
        self.unresolved.lock().get(&txn).cloned()
    }

    pub fn forget_unresolved(&self, txn: TxnId) {
        self.unresolved.lock().remove(&txn);
    }

    /// Whether this node still answers for `txn`, so that other nodes should not roll it back.
    pub fn runs(&self, txn: TxnId) -> bool {
        self.open.lock().contains_key(&txn)
            || self.finishing.lock().contains_key(&txn)
            || self.unresolved.lock().contains_key(&txn)
    }

    /// Whether `txn` may have committed although [`status`](Self::status) still says that it is in progress.
    pub fn is_ending(&self, txn: TxnId) -> bool {
        // Outside the lock, which dropping a transaction takes.
        let open = self.open.lock().get(&txn).and_then(Weak::upgrade);
        open.is_some_and(|open| open.is_ending()) && self.status(txn) == Some(TxnStatus::InProgress)
    }

    /// The status of `txn`, if it is known without a request.
    pub fn status(&self, txn: TxnId) -> Option<TxnStatus> {
        if let Some(at) = self.finishing.lock().get(&txn) {
            return Some(TxnStatus::Committed(*at));
        }
        if self.open.lock().contains_key(&txn) {
            return Some(TxnStatus::InProgress);
        }
        self.unrecorded.lock().get(&txn).copied()
    }
}

async fn send_heartbeats(registry: Weak<TxnRegistry>) {
    loop {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        let Some(registry) = registry.upgrade() else { return };
        // Collected first: dropping a transaction takes the same lock.
        let open: Vec<_> = registry.open.lock().values().filter_map(Weak::upgrade).collect();
        open.into_iter().for_each(Heartbeat::heartbeat);
    }
}
