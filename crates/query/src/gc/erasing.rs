//! What was dropped is erased once nobody reads it any more.
//!
//! ```text
//! DROP TABLE commits at C         with it, a row under /system/dropped
//! nobody reads below C any more   Erase at each range of the span ─▶ the row goes
//! ```
//!
//! The node that leads the system range does it. If it dies in between, the next one erases what is empty already.
//!
//! Nothing is erased before the next incremental backup has exported it (`holds.rs`).
//!
//! A node alone knows all readers, and need not wait for the retention: no snapshot of the past shows what was
//! dropped, since whoever asks for one follows the schema of now. In a cluster, a node may be silent and read on all
//! the same. So there the threshold of garbage collection decides: readers below it are refused, and the
//! erasure brings it along to replicas whose nodes have not heard of it.

use crate::gc::collector::GcTuning;
use crate::gc::holds::oldest_hold;
use crate::txn::coordinator::{Shared, TxnCoordinator};
use core_domain::dropped::{dropped_rows, dropped_span};
use core_domain::{
    Key, KvResult, KvStore, LockMode, LockedValue, ScanOptions, Timestamp, TxnOptions, Value,
    WaitPolicy,
};
use replication::evaluate::RangeRequest;
use replication::{Leadership, SYSTEM_RANGE};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Spans that are erased side by side: a range without a leader holds up the others only once.
const ERASED_AT_ONCE: usize = 256;

pub(crate) async fn run(shared: Weak<Shared>, tuning: GcTuning) {
    // Until then a node may not know all others.
    tokio::time::sleep(tuning.silence_max).await;
    loop {
        tokio::time::sleep(tuning.report_interval).await;
        let Some(shared) = shared.upgrade() else { return };
        if let Err(error) = shared.erase_dropped(tuning.silence_max).await {
            tracing::debug!(%error, "what was dropped stays for now");
        }
    }
}

impl Shared {
    /// One round, where the system range is led.
    pub(crate) async fn erase_dropped(self: &Arc<Self>, silence_max: Duration) -> KvResult<()> {
        if self.sender.leadership(SYSTEM_RANGE) == Leadership::Follower {
            return Ok(());
        }
        let threshold = self.sender.evaluator().marks().threshold;
        let kv = TxnCoordinator::of(self.clone());
        let mut rest = Some(dropped_rows());
        while let Some(span) = rest {
            let txn = kv.begin(TxnOptions::default()).await?;
            txn.begin_statement().await?;
            let options = ScanOptions { rows_max: ERASED_AT_ONCE, ..ScanOptions::default() };
            let page = txn.scan(&span, options).await?;
            if page.rows.is_empty() {
                return Ok(());
            }
            // What was dropped until then is read by nobody.
            let unread = match self.is_only_node(&*txn).await? {
                true => self.snapshots.oldest(),
                // Who reads near replicas may follow a schema that is some seconds older than his snapshot.
                false => threshold.minus(silence_max),
            };
            let unread = unread.min(oldest_hold(&*txn).await?);
            rest = page.rest;
            let keys: Vec<Key> = page.rows.into_iter().map(|(key, _)| key).collect();
            // Who led the system range a moment ago may be at it as well.
            let locked = txn.lock(&keys, LockMode::Exclusive, WaitPolicy::SkipLocked).await?;
            let due = keys.into_iter().zip(locked).filter_map(|(key, locked)| match locked {
                LockedValue::Locked { value: Some(value), committed_at, .. } => {
                    (committed_at <= unread).then_some((key, value))
                }
                LockedValue::Locked { value: None, .. } | LockedValue::Skipped => None,
            });
            let erased = due.map(|(key, value)| self.erase(key, value, threshold));
            for key in futures::future::join_all(erased).await.into_iter().flatten() {
                txn.delete(key)?;
            }
            txn.commit().await?;
        }
        Ok(())
    }

    /// Answers the key of the span's row if that may go now.
    async fn erase(&self, key: Key, value: Value, threshold: Timestamp) -> Option<Key> {
        let erased = match dropped_span(&key, &value) {
            Ok(span) => {
                match self.ask_along(&span, |span| RangeRequest::Erase { span, threshold }).await {
                    // Its boundaries go with it, so that the empty ranges merge.
                    Ok(()) => self.release_boundaries(&span).await,
                    failed => failed,
                }
            }
            Err(error) => Err(error),
        };
        match erased {
            Ok(()) => Some(key),
            Err(error) => {
                tracing::info!(%key, %error, "failed to erase dropped data: will retry");
                None
            }
        }
    }
}
