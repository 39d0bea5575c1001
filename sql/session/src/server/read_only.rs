//! Whether the cluster is read-only, because it is a standby or has been fenced for one.
//!
//! One key says so, and a change of it advances the schema epoch. Every commit of data proves that the cluster has been
//! writable since its transaction began (rule 22). That costs one read on each node after the epoch has moved, and none otherwise.
//!
//! Sessions go by what their node last heard. That only makes their errors prompt.

use async_trait::async_trait;
use core_domain::standby::{WriteGuard, read_only_key};
use core_domain::{
    ConsistencyLevel, KvError, KvResult, KvStore, ReadAt, ReadWish, Span, StatementMode, Timestamp,
    TxnId, TxnOptions, record,
};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::timeout;

const LOGIN_WAIT: Duration = Duration::from_millis(100);

pub struct ReadOnlyGate {
    /// Weak, because the store keeps this gate.
    kv: Weak<dyn KvStore>,
    known: Mutex<Known>,
    /// For the check before each statement. It is written while `known` is locked.
    is_read_only: AtomicBool,
}

/// The state of the cluster from `since` until `at`. `at` is zero while nothing is known.
#[derive(Clone, Copy, Default)]
struct Known {
    is_read_only: bool,
    since: Timestamp,
    at: Timestamp,
}

impl ReadOnlyGate {
    pub(super) fn install(kv: &Arc<dyn KvStore>) -> Arc<Self> {
        let gate = Arc::new(Self {
            kv: Arc::downgrade(kv),
            known: Mutex::default(),
            is_read_only: AtomicBool::new(false),
        });
        kv.guard_writes(gate.clone());
        gate
    }

    /// As far as this node has heard.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.is_read_only.load(Ordering::SeqCst)
    }

    /// Takes note of a change that was committed at `since`.
    pub fn hear(&self, is_read_only: bool, since: Timestamp) {
        self.learn(Known { is_read_only, since, at: since });
    }

    /// Reads the key if the schema epoch has moved since the last time.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn catch_up(&self) -> KvResult<()> {
        self.newest().await.map(drop)
    }

    /// A client may choose its server by the answer. A node that has started while it is cut off asks its own replica.
    pub(crate) async fn before_login(&self) {
        let is_current = matches!(timeout(LOGIN_WAIT, self.catch_up()).await, Ok(Ok(())));
        if !is_current && self.known.lock().at == Timestamp::ZERO {
            // Without an answer there either, commits still ask for themselves.
            let _ = timeout(LOGIN_WAIT, self.recall()).await;
        }
    }

    async fn recall(&self) -> KvResult<()> {
        let kv = self.kv.upgrade().ok_or(KvError::ShuttingDown)?;
        let txn = kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let wish = ReadWish { level: ConsistencyLevel::Eventual, ..ReadWish::default() };
        txn.begin_statement(StatementMode::Read(&wish, &[Span::point(read_only_key())])).await?;
        let is_read_only = decode(txn.get(&read_only_key(), ReadAt::Snapshot).await?.as_deref())?;
        self.learn(Known { is_read_only, ..Known::default() });
        Ok(())
    }

    /// What is known, if it holds for every timestamp that this node has seen.
    fn current(&self) -> Option<Known> {
        let epoch = self.kv.upgrade()?.catalog_changed();
        let known = *self.known.lock();
        (known.at > Timestamp::ZERO && known.at >= epoch).then_some(known)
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
        let has_changed = {
            let mut known = self.known.lock();
            if new.at < known.at {
                return;
            }
            self.is_read_only.store(new.is_read_only, Ordering::SeqCst);
            std::mem::replace(&mut *known, new).since != new.since
        };
        // Transactions with those ids would all be refused.
        if has_changed && let Some(kv) = self.kv.upgrade() {
            kv.discard_early_ids();
        }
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
