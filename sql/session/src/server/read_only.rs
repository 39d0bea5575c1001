//! Whether the cluster is read-only, because it is a standby or has been fenced for one.
//!
//! Every commit of data proves that the cluster has been writable since its transaction began (rule 22). In a cluster that has
//! never been read-only, a current catalog is that proof. Otherwise the node reads one key after the schema epoch has moved.
//!
//! Sessions go by what their node last heard. The catalog tells that too, but may be outdated on a node that starts while it is
//! cut off. So a node also keeps on its disk each change that it is told of.

use super::Server;
use async_trait::async_trait;
use catalog::Catalog;
use core_domain::blocking::block_in_place;
use core_domain::standby::{WriteGuard, read_only_key};
use core_domain::{KvError, KvResult, KvStore, ReadWish, Timestamp, TxnId, record};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

pub struct ReadOnlyGate {
    /// Weak, because the store keeps this gate.
    kv: Weak<dyn KvStore>,
    /// Whether a catalog has shown that the cluster has been read-only at some time.
    has_ever_closed: AtomicBool,
    /// Up to this timestamp the cluster has always been writable. Zero while nothing is known.
    always_open_upto: AtomicU64,
    known: Mutex<Known>,
    /// For the check before each statement. It is written while `heard_at` is locked.
    is_read_only: AtomicBool,
    heard_at: Mutex<Timestamp>,
    /// Of the change on this node's disk. It is locked during the write, so an older change never replaces a newer one.
    saved_at: Mutex<Timestamp>,
}

/// The state of the cluster from `since` until `at`. `at` is zero while nothing is known.
#[derive(Clone, Copy, Default)]
struct Known {
    is_read_only: bool,
    since: Timestamp,
    at: Timestamp,
}

impl ReadOnlyGate {
    pub(super) fn new(kv: &Arc<dyn KvStore>) -> Self {
        Self {
            kv: Arc::downgrade(kv),
            has_ever_closed: AtomicBool::new(false),
            always_open_upto: AtomicU64::new(0),
            known: Mutex::default(),
            is_read_only: AtomicBool::new(false),
            heard_at: Mutex::default(),
            saved_at: Mutex::default(),
        }
    }

    /// As far as this node has heard.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.is_read_only.load(Ordering::SeqCst)
    }

    /// Takes the change that an earlier process of this node has saved.
    pub fn recall(&self, is_read_only: bool, since: Timestamp) {
        *self.saved_at.lock() = since;
        self.tell_sessions(is_read_only, since);
    }

    /// `catalog` was the newest at `at`.
    pub(super) fn follow_catalog(&self, catalog: &Catalog, at: Timestamp) {
        if let Some(is_read_only) = catalog.is_read_only {
            self.has_ever_closed.store(true, Ordering::SeqCst);
            self.tell_sessions(is_read_only, at);
        }
    }

    /// The catalog of `at`, or a later one, has been passed to [`follow_catalog`](Self::follow_catalog).
    pub(super) fn confirm_catalog(&self, at: Timestamp) {
        if !self.has_ever_closed.load(Ordering::SeqCst) {
            self.always_open_upto.fetch_max(at.0, Ordering::SeqCst);
            // A recovery from a lost majority may have lost the change that this node has saved.
            if self.is_closed() {
                self.tell_sessions(false, at);
            }
        }
    }

    fn tell_sessions(&self, is_read_only: bool, at: Timestamp) {
        let mut heard_at = self.heard_at.lock();
        if at >= *heard_at {
            *heard_at = at;
            self.is_read_only.store(is_read_only, Ordering::SeqCst);
        }
    }

    /// What is known, if it holds for every timestamp that this node has seen.
    fn current(&self) -> Option<Known> {
        let epoch = self.kv.upgrade()?.catalog_changed();
        let is_current = |at: Timestamp| at > Timestamp::ZERO && at >= epoch;
        let at = Timestamp(self.always_open_upto.load(Ordering::SeqCst));
        if is_current(at) {
            return Some(Known { at, ..Known::default() });
        }
        let known = *self.known.lock();
        is_current(known.at).then_some(known)
    }

    async fn newest(&self) -> KvResult<Known> {
        if let Some(known) = self.current() {
            return Ok(known);
        }
        let kv = self.kv.upgrade().ok_or(KvError::ShuttingDown)?;
        let read = kv.get(&read_only_key(), &ReadWish::default()).await?;
        let read = read.ok_or_else(|| KvError::Internal("a strong read was not served".into()))?;
        let since = if read.value.is_some() { read.seen } else { Timestamp::ZERO };
        let known = Known { is_read_only: decode(read.value.as_deref())?, since, at: read.at };
        self.learn(known);
        Ok(known)
    }

    fn learn(&self, new: Known) {
        self.tell_sessions(new.is_read_only, new.at);
        let has_changed = {
            let mut known = self.known.lock();
            if new.at < known.at {
                return;
            }
            std::mem::replace(&mut *known, new).since != new.since
        };
        // Transactions with those ids would all be refused.
        if has_changed && let Some(kv) = self.kv.upgrade() {
            kv.discard_early_ids();
        }
    }
}

impl Server {
    /// Durably takes note of a change that was committed at `since`, and then counts the provisional transactions that wait
    /// here. If the cluster is read-only, this node acknowledges no more of them, even after a crash.
    ///
    /// # Errors
    /// Of the disk.
    pub fn report_for_role(&self, is_read_only: bool, since: Timestamp) -> Result<usize, String> {
        self.read_only.learn(Known { is_read_only, since, at: since });
        block_in_place(|| {
            let mut saved_at = self.read_only.saved_at.lock();
            if since > *saved_at {
                self.config.cluster_view.save_role(is_read_only, since)?;
                *saved_at = since;
            }
            Ok(self.provisional_counts().0)
        })
    }
}

#[async_trait]
impl WriteGuard for ReadOnlyGate {
    fn is_read_only(&self) -> bool {
        self.is_closed()
    }

    fn try_verify(&self, txn: TxnId) -> bool {
        self.current().is_some_and(|known| !known.is_read_only && known.since.0 < txn.0)
    }

    async fn verify(&self, txn: TxnId) -> KvResult<()> {
        match self.newest().await? {
            Known { is_read_only: true, .. } => Err(KvError::ReadOnly),
            Known { since, .. } if since.0 < txn.0 => Ok(()),
            Known { .. } => Err(KvError::CheckFailed {
                cause: "because the cluster was read-only meanwhile".to_owned(),
                detail: "It was a standby, or was fenced, after the transaction began.".to_owned(),
            }),
        }
    }
}

fn decode(stored: Option<&[u8]>) -> KvResult<bool> {
    let Some(stored) = stored else { return Ok(false) };
    record::decode("whether the cluster is read-only", stored)
        .map_err(|error| KvError::Corruption(error.to_string()))
}
