//! Deletes the [marks](catalog::marks) in tables once they are older than `edge_away_max`.
//!
//! A *pass* reads all marks of the cluster in key order, a page in each transaction. `/system/handoff/mark_expiry` has its
//! position. The node that locks this record does the next page, so the pass runs once and survives any node.

use super::{decode, encode};
use catalog::marks::{self, StoredMark};
use core_domain::services::Tracker;
use core_domain::{
    Key, KvTransaction, LockMode, LockedValue, ReadAt, ScanOptions, Span, TableId, Timestamp,
    WaitPolicy,
};
use serde::{Deserialize, Serialize};
use session::Server;
use sql_base::records;
use sql_error::SqlResult;
use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

/// How often a node checks whether a pass is due.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// So many passes read a mark in its life.
const PASSES_PER_AGE: u32 = 8;
const PAGE_MARKS_MAX: usize = 1000;
const PAGE_PAUSE: Duration = Duration::from_millis(20);

#[derive(Default, Serialize, Deserialize)]
struct Pass {
    began: Timestamp,
    /// Where its next page begins. `None` if it has ended.
    next: Option<Key>,
}

/// Takes part in the passes until the server is dropped.
pub(crate) async fn expire_marks(server: Weak<Server>, tracker: Tracker) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(running) = server.upgrade() else { return };
        // A failure here shows no waiting work, and health reports an unavailable system range itself.
        let storages = due_storages(&running).await.unwrap_or_default();
        drop(running);
        if storages.is_empty() {
            tracker.finish();
            continue;
        }
        while let Some(running) = server.upgrade().filter(|own| !own.is_shutting_down()) {
            let outcome = tracker.attempt(next_page(&running, &storages)).await;
            drop(running);
            match outcome {
                Ok(true) => tokio::time::sleep(PAGE_PAUSE).await,
                Ok(false) => break,
                Err(error) => {
                    tracing::debug!(
                        target: "sql::handoff::mark_expiry",
                        %error, "failed to delete expired marks"
                    );
                    break;
                }
            }
        }
    }
}

/// The storages that may have marks. Empty unless a pass is due or under way.
async fn due_storages(server: &Server) -> SqlResult<BTreeSet<TableId>> {
    let mut storages = BTreeSet::new();
    // A standby's primary deletes the marks.
    if server.kv.edge().is_some() || server.read_only.is_closed() {
        return Ok(storages);
    }
    let Some(catalog) = server.catalog.known() else { return Ok(storages) };
    let txn = records::begin_reading(&*server.kv).await?;
    let stored = txn.get(&pass_key(), ReadAt::Snapshot).await?;
    if current_pass(server, stored.as_deref()).await?.next.is_none() {
        return Ok(storages);
    }
    for (key, value) in records::scan(&*txn, marks::switches()).await? {
        storages.insert(marks::decode_switch(&key, &value)?.0);
    }
    for table in catalog.tables() {
        if marks::are_kept(table, &catalog) && !table.is_partitioned() {
            storages.insert(table.id);
        }
    }
    if !storages.is_empty() {
        // A node that has just started may still have a shorter `edge_away_max`.
        server.settings.reload().await?;
    }
    Ok(storages)
}

/// Returns whether this node should go on.
async fn next_page(server: &Server, storages: &BTreeSet<TableId>) -> SqlResult<bool> {
    let txn = records::begin(&*server.kv).await?;
    let locked = txn.lock(&[pass_key()], LockMode::Exclusive, WaitPolicy::SkipLocked).await?.pop();
    let Some(LockedValue::Locked { value, .. }) = locked else { return Ok(false) };
    let Pass { began, next: Some(from) } = current_pass(server, value.as_deref()).await? else {
        return Ok(false);
    };
    let horizon = server.timeline().rewind(server.kv.now().await?, age_max(server));
    let catalog = server.catalog.current().await?;
    let is_in_use = |storage: TableId| catalog.table_by_storage(storage).is_some();
    let unread = storages
        .range(from.table().unwrap_or_default()..)
        .filter(|storage| is_in_use(**storage))
        .map(|storage| marks::span(*storage))
        .find(|span| span.end > from);
    let mut next = None;
    if let Some(Span { start, end }) = unread {
        let span = Span::new(start.max(from), end);
        let options = ScanOptions { rows_max: PAGE_MARKS_MAX, ..ScanOptions::default() };
        let page = txn.scan(&span, options).await?;
        let horizon_ms = server.timeline().time_of(horizon).max(0).cast_unsigned() / 1000;
        let mut old = Vec::new();
        for (key, value) in page.rows {
            if StoredMark::decode(&value)?.stored_ms <= horizon_ms {
                old.push(key);
            }
        }
        delete_older(&*txn, old, horizon).await?;
        next = Some(page.rest.map_or(span.end, |rest| rest.start));
    } else {
        let gone = storages.iter().copied().filter(|storage| !is_in_use(*storage));
        let switches: Vec<Key> = gone.take(PAGE_MARKS_MAX).map(marks::switch_key).collect();
        delete_older(&*txn, switches, horizon).await?;
    }
    let has_more = next.is_some();
    txn.put(pass_key(), encode(&Pass { began, next }))?;
    txn.commit().await?;
    Ok(has_more)
}

/// Deletes those of `keys` that were committed by `horizon`. One that is locked is left to the next pass.
async fn delete_older(
    txn: &dyn KvTransaction,
    keys: Vec<Key>,
    horizon: Timestamp,
) -> SqlResult<()> {
    if keys.is_empty() {
        return Ok(());
    }
    let locked = txn.lock(&keys, LockMode::Exclusive, WaitPolicy::SkipLocked).await?;
    for (key, locked) in keys.into_iter().zip(locked) {
        if let LockedValue::Locked { value: Some(_), committed_at, .. } = locked
            && committed_at <= horizon
        {
            txn.delete(key)?;
        }
    }
    Ok(())
}

/// The stored pass, or a new one if that is due.
async fn current_pass(server: &Server, stored: Option<&[u8]>) -> SqlResult<Pass> {
    let pass = stored.map(decode::<Pass>).transpose()?.unwrap_or_default();
    let now = server.kv.now().await?;
    let is_due = pass.next.is_none()
        && pass.began <= server.timeline().rewind(now, age_max(server) / PASSES_PER_AGE);
    Ok(if is_due { Pass { began: now, next: Some(Key::MIN) } } else { pass })
}

fn age_max(server: &Server) -> Duration {
    server.settings.current().duration("edge_away_max")
}

fn pass_key() -> Key {
    Key::system("handoff/mark_expiry")
}
