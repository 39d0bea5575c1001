//! A prewrite that brings the commit timestamp back, which saves its coordinator a round trip to the oracle (rule 5).
//!
//! ```text
//! latch the keys ─┬─▶ replicate the intents ─┬─▶ answer
//!                 └─▶ allocate a timestamp ──┘
//! ```
//!
//! Each leader asks the oracle only after it has latched its keys. So the highest timestamp of all parts was allocated after the
//! last of the transaction's locks, as if the coordinator had asked for it.

use super::Committer;
use crate::request::{LockedKey, RangeError, RangeResponse, Write};
use core_domain::{Key, TxnId};
use parking_lot::Mutex;
use std::time::Duration;
use telemetry::trace;
use tokio::time::{Instant, timeout};

/// The answer waits for the oracle as long again as the prewrite took, but no longer than this. The coordinator may be nearer
/// to the oracle, or the only one to reach it.
const ORACLE_WAIT_MAX: Duration = Duration::from_millis(100);

impl Committer<'_> {
    pub(crate) async fn prewrite_and_allocate(
        &self,
        txn: TxnId,
        primary: Key,
        writes: Vec<Write>,
        locked: Vec<LockedKey>,
    ) -> Result<RangeResponse, RangeError> {
        let (allocating, began) = (Mutex::new(None), Instant::now());
        let allocate = || {
            let node = self.node.clone();
            let task = trace::inherit(async move { node.source()?.draw().await });
            *allocating.lock() = Some(tokio::spawn(task));
        };
        let response = self.prewrite_as(txn, primary, writes, locked, None, allocate).await?;
        let (&RangeResponse::Prewritten { min_commit }, Some(allocating)) =
            (&response, allocating.into_inner())
        else {
            return Ok(response);
        };
        Ok(match timeout(began.elapsed().min(ORACLE_WAIT_MAX), allocating).await {
            Ok(Ok(Ok(first))) if first >= min_commit => {
                RangeResponse::Drawn { first, catalog: self.node.oracle.catalog_changed() }
            }
            _ => response,
        })
    }
}
