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
//! If some ranges of a span are lost, the others are erased and the row stays (`abandoned.rs`).
//!
//! A node alone knows all readers, and need not wait for the retention: no snapshot of the past shows what was
//! dropped, since whoever asks for one follows the schema of now. In a cluster, a node may be silent and read on all
//! the same. So there the threshold of garbage collection decides: readers below it are refused, and the
//! erasure brings it along to replicas whose nodes have not heard of it.

use crate::census::uncovered;
use crate::gc::collector::{GarbageCollector, GcTuning};
use crate::gc::holds::oldest_hold;
use core_domain::dropped::{dropped_rows, dropped_span};
use core_domain::services::Tracker;
use core_domain::{
    Key, KvError, KvResult, LockMode, LockedValue, ScanOptions, Span, StatementMode, Timestamp,
    TxnOptions, Value, WaitPolicy,
};
use parking_lot::Mutex;
use replication::{Leadership, OwnerChange, SYSTEM_RANGE};
use std::collections::HashMap;
use std::sync::Weak;
use std::time::Duration;
use transactions::{RangeRequest, kv_error};

/// Spans that are erased side by side: a range without a leader holds up the others only once.
const ERASED_AT_ONCE: usize = 256;

/// The dropped spans that could not be erased whole, each with its parts that are left.
pub(crate) type Remnants = Mutex<HashMap<Span, Vec<Span>>>;

pub(crate) async fn run(gc: Weak<GarbageCollector>, tuning: GcTuning, tracker: Tracker) {
    let remnants = Remnants::default();
    // Until then a node may not know all others.
    tokio::time::sleep(tuning.silence_max).await;
    loop {
        tokio::time::sleep(tuning.report_interval).await;
        let Some(gc) = gc.upgrade() else { return };
        if let Err(error) =
            tracker.attempt(gc.erase_dropped(tuning.silence_max, &remnants, &tracker)).await
        {
            tracing::debug!(%error, "what was dropped stays for now");
        }
    }
}

impl GarbageCollector {
    /// One round, where the system range is led.
    pub(crate) async fn erase_dropped(
        &self,
        silence_max: Duration,
        remnants: &Remnants,
        tracker: &Tracker,
    ) -> KvResult<()> {
        if self.node.store.leadership(SYSTEM_RANGE) == Leadership::Follower {
            return Ok(());
        }
        let threshold = self.node.evaluator.marks().threshold;
        let mut rest = Some(dropped_rows());
        let mut outcome = Ok(());
        while let Some(span) = rest {
            let txn = self.coordinator.begin(TxnOptions::default()).await?;
            txn.begin_statement(StatementMode::Strong).await?;
            let options = ScanOptions { rows_max: ERASED_AT_ONCE, ..ScanOptions::default() };
            let page = txn.scan(&span, options).await?;
            if page.rows.is_empty() {
                break;
            }
            // What was dropped until then is read by nobody.
            let unread = match txn.is_alone().await? {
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
            let erased = due.map(|(key, value)| self.erase(key, value, threshold, remnants));
            tracker.begin_long_step();
            for erased in futures::future::join_all(erased).await {
                match erased {
                    Ok(Some(key)) => txn.delete(key)?,
                    Ok(None) => {}
                    Err(error) => outcome = Err(error),
                }
            }
            txn.commit().await?;
        }
        outcome
    }

    /// Answers the key of the span's row if that may go now.
    async fn erase(
        &self,
        key: Key,
        value: Value,
        threshold: Timestamp,
        remnants: &Remnants,
    ) -> KvResult<Option<Key>> {
        let erased = async {
            let span = dropped_span(&key, &value)?;
            if !remnants.lock().contains_key(&span) {
                match self.erase_whole(&span, threshold).await {
                    Ok(()) => return Ok(true),
                    Err(error @ KvError::Unavailable { .. }) => {
                        tracing::info!(%key, %error, "a range of dropped data is unavailable: will retry");
                    }
                    Err(error) => return Err(error),
                }
            }
            self.erase_available(span, threshold, remnants).await.map(|()| false)
        };
        match erased.await {
            Ok(is_erased) => Ok(is_erased.then_some(key)),
            Err(error) => {
                tracing::info!(%key, %error, "failed to erase dropped data: will retry");
                Err(error)
            }
        }
    }

    async fn erase_whole(&self, span: &Span, threshold: Timestamp) -> KvResult<()> {
        self.coordinator.send_over(span, &|span| RangeRequest::Erase { span, threshold }).await?;
        // Its boundaries go with it, so that the empty ranges merge.
        self.boundaries.release_boundaries(span).await
    }

    /// Erases the parts of `span` that are available, unless that was done while the same parts were not.
    async fn erase_available(
        &self,
        span: Span,
        threshold: Timestamp,
        remnants: &Remnants,
    ) -> KvResult<()> {
        // With the range after it, whose boundary the span may own.
        let end = if span.end.is_empty() { Key::MIN } else { span.end.to_boundary().next() };
        let census = self.node.census(&Span::new(span.start.clone(), end)).await;
        if census.unavailable.is_empty() {
            remnants.lock().remove(&span);
            return Ok(());
        }
        if remnants.lock().get(&span) == Some(&census.unavailable) {
            return Ok(());
        }
        for part in uncovered(&span, census.unavailable.iter()) {
            self.coordinator
                .send_over(&part, &|span| RangeRequest::Erase { span, threshold })
                .await?;
        }
        for range in &census.ranges {
            if !census.unavailable.iter().any(|part| part.overlaps(&range.span)) {
                let released =
                    self.boundaries.change_owners(range, OwnerChange::RemoveWithin(span.clone()));
                released.await.map_err(|error| kv_error(range.range, error))?;
            }
        }
        remnants.lock().insert(span, census.unavailable);
        Ok(())
    }
}
