//! Releases the entries whose time is over. Every node looks for them.

use super::store::{Entry, entries, history, weight_key};
use core_domain::time::cluster_micros;
use core_domain::{
    Key, KvReads, KvStore, KvTransaction, LockMode, LockedValue, ScanOptions, Span, Value,
    WaitPolicy, record,
};
use sql_base::records::{self, claim_record, put_record, read_record};
use sql_error::{SqlError, SqlResult};
use std::time::Duration;

/// Beyond it the oldest entries go early.
const WEIGHT_MAX: u64 = 10_000;
/// In one transaction, which must stay small enough for a full disk.
const ENTRIES_MAX: usize = 32;
const HISTORY_ROWS_MAX: usize = 500;

/// One step. `reading` has a recent snapshot. Returns whether it has changed something, so that there may be more.
///
/// # Errors
/// Those of the store.
pub async fn release_due(
    kv: &dyn KvStore,
    reading: &dyn KvTransaction,
    retention: Duration,
) -> SqlResult<bool> {
    let Some(weight) = read_record::<u64>(reading, &weight_key()).await? else { return Ok(false) };
    let (now, mut left) = (cluster_micros(), weight);
    let (mut due, mut needed) = (Vec::new(), history().end);
    for (key, value) in first_rows(reading, entries(), ENTRIES_MAX).await? {
        let entry = decode(&value)?;
        needed = needed.min(entry.point.history_prefix());
        if retention.is_zero() || entry.expires_at(retention) <= now || left > WEIGHT_MAX {
            left = left.saturating_sub(entry.weight);
            due.push(key);
        }
    }
    let unneeded =
        first_rows(reading, Span::new(history().start, needed), HISTORY_ROWS_MAX).await?;
    if due.is_empty() && unneeded.is_empty() && weight > 0 {
        return Ok(false);
    }
    let (txn, mut released) = (records::begin(kv).await?, 0);
    // An entry that is locked is being brought back, or another node releases it.
    let locked = txn.lock(&due, LockMode::Exclusive, WaitPolicy::SkipLocked).await?;
    for (key, locked) in due.into_iter().zip(locked) {
        if let LockedValue::Locked { value: Some(value), .. } = locked {
            let mut entry = decode(&value)?;
            entry.release_spans(&*txn)?;
            released += entry.weight;
            txn.delete(key)?;
        }
    }
    // This lock guards the history too.
    let Some(weight) = claim_record::<u64>(&*txn, &weight_key()).await? else { return Ok(false) };
    let has_changed = released > 0 || !unneeded.is_empty();
    unneeded.into_iter().try_for_each(|(key, _)| txn.delete(key))?;
    match weight.saturating_sub(released) {
        0 if !has_changed => txn.delete(weight_key())?,
        weight => put_record(&*txn, weight_key(), &weight)?,
    }
    txn.commit().await?;
    Ok(has_changed)
}

async fn first_rows(
    txn: &dyn KvReads,
    span: Span,
    rows_max: usize,
) -> SqlResult<Vec<(Key, Value)>> {
    let mut rest = Some(span);
    while let Some(span) = rest {
        let page = txn.scan(&span, ScanOptions { rows_max, ..ScanOptions::default() }).await?;
        if !page.rows.is_empty() {
            return Ok(page.rows);
        }
        rest = page.rest;
    }
    Ok(Vec::new())
}

fn decode(value: &[u8]) -> SqlResult<Entry> {
    record::decode("a recoverable statement", value)
        .map_err(|error| SqlError::corrupted(error.to_string()))
}
