//! Keeps a copy of the catalog on the disk of a node that has no replica of the system range.
//!
//! The catalog is written when it changes. A second, small record says up to when it was the newest.

use anyhow::{Result, anyhow};
use core_domain::services::Service;
use core_domain::{KvStore, Timestamp, record};
use replication::{SYSTEM_RANGE, Store};
use sql::CatalogCopy;
use std::sync::Arc;
use std::time::Duration;
use storage::{Cf, Engine, WriteBatch};

const COPY_KEY: &str = "catalog-copy";
const NEWEST_AT_KEY: &str = "catalog-copy-newest-at";
const COPY_INTERVAL: Duration = Duration::from_secs(1);

/// Offers the stored copy to `server`, and keeps it current from now on.
pub fn start(server: &sql::Server, kv: Arc<dyn KvStore>, store: Arc<Store>) {
    let stored = load(&**store.engine())
        .inspect_err(|error| {
            tracing::warn!("failed to read this node's copy of the catalog: {error:#}")
        })
        .unwrap_or_default();
    let mut known = stored.as_ref().map(|(copy, _)| copy.committed);
    if let Some((copy, newest_at)) = stored.filter(|_| !has_system_range(&store)) {
        server.fall_back_on(copy, newest_at);
    }
    Service::ClusterMetadata.spawn(|tracker| async move {
        loop {
            tokio::time::sleep(COPY_INTERVAL).await;
            tracker.begin_step();
            let outcome = update(&*kv, &store, &mut known).await;
            tracker.end_attempt(outcome.as_ref().err().map(crate::registry::blocker_of));
            if let Err(error) = outcome {
                tracing::debug!("failed to copy the catalog: {error:#}");
            }
        }
    });
}

fn has_system_range(store: &Store) -> bool {
    store.group(SYSTEM_RANGE).is_some_and(|replica| !replica.descriptor().span.is_empty())
}

fn load(engine: &dyn Engine) -> Result<Option<(CatalogCopy, Timestamp)>> {
    let copy = engine.get(Cf::Local, COPY_KEY.as_bytes())?;
    let newest_at = engine.get(Cf::Local, NEWEST_AT_KEY.as_bytes())?;
    let Some((copy, newest_at)) = copy.zip(newest_at) else { return Ok(None) };
    Ok(Some((record::decode(COPY_KEY, &copy)?, record::decode(NEWEST_AT_KEY, &newest_at)?)))
}

/// `known` is the last change of the stored copy.
async fn update(kv: &dyn KvStore, store: &Store, known: &mut Option<Timestamp>) -> Result<()> {
    let mut batch = WriteBatch::new();
    if has_system_range(store) {
        if known.take().is_some() {
            batch.delete(Cf::Local, COPY_KEY);
            batch.delete(Cf::Local, NEWEST_AT_KEY);
            store.engine().write(batch, false)?;
        }
        return Ok(());
    }
    let taken = CatalogCopy::take(kv, *known).await.map_err(|error| anyhow!("{error}"))?;
    let Some((copy, newest_at)) = taken else { return Ok(()) };
    if let Some(copy) = &copy {
        batch.put(Cf::Local, COPY_KEY, record::encode(copy));
    }
    batch.put(Cf::Local, NEWEST_AT_KEY, record::encode(&newest_at));
    // Not synced: after a crash an older pair of records is as true.
    store.engine().write(batch, false)?;
    *known = copy.map(|copy| copy.committed).or(*known);
    Ok(())
}
