//! Stored statistics: `catalog::statistics::stored` has the layout.
//!
//! A node that stores statistics publishes an event, and every node then reloads what is newer than its
//! cache. Events can be lost, so a node that runs statements also reloads every [`RECHECK_INTERVAL`].
//! An edge node loads them from its copy, and sends no request for that.

use super::StatisticsService;
use catalog::Catalog;
use catalog::statistics::{Analysis, stored};
use catalog::temporary::is_temporary_storage;
use core_domain::edge::Edge;
use core_domain::services::Tracker;
use core_domain::{
    ConsistencyLevel, DomainEvent, KvReads, LockMode, LockedValue, ReadAt, ReadWish, ScanOptions,
    StatementMode, TableId, Timestamp, TxnOptions, WaitPolicy,
};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The least time between two reloads.
const RELOAD_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most records that one request reads or deletes.
const BATCH_TABLES: usize = 16;

impl StatisticsService {
    /// Stores an analysis of a committed table, unless a later one is there, and tells every node.
    ///
    /// # Errors
    /// The system range is unavailable or refuses writes.
    pub async fn save(&self, analysis: Arc<Analysis>) -> SqlResult<()> {
        if is_temporary_storage(analysis.table) {
            self.cache.install(analysis);
            return Ok(());
        }
        let Ok(written) = timeout(WRITE_TIMEOUT, self.write(&analysis)).await else {
            return Err(SqlError::new(
                sqlstate::IO_ERROR,
                "the system range did not answer in time",
            ));
        };
        written?;
        self.cache.install(analysis);
        self.events.publish(DomainEvent::Analyzed);
        Ok(())
    }

    /// Call after a schema change has committed: it may have dropped tables, or changed their options.
    pub fn schema_changed(&self) {
        self.cache.activity.wake_all();
        if self.catalog.known().is_some_and(|catalog| !self.orphans(&catalog).is_empty()) {
            self.cache.reload.notify_one();
        }
    }

    pub(super) async fn follow_store(self: Arc<Self>, tracker: Tracker) {
        loop {
            self.cache.is_fresh.store(true, Ordering::Relaxed);
            if let Err(error) = tracker.attempt(self.reload()).await {
                tracing::debug!(
                    target: "sql::server::statistics::store",
                    %error, "failed to reload statistics"
                );
                sleep(RETRY_PAUSE).await;
                continue;
            }
            if let Err(error) = tracker.long_step(self.delete_orphans()).await {
                tracing::debug!(
                    target: "sql::server::statistics::store",
                    %error, "failed to delete the statistics of dropped tables"
                );
            }
            sleep(RELOAD_PAUSE).await;
            if timeout(RECHECK_INTERVAL, self.cache.reload.notified()).await.is_err() {
                self.cache.is_fresh.store(false, Ordering::Relaxed);
                self.cache.reload.notified().await;
            }
        }
    }

    async fn write(&self, analysis: &Analysis) -> SqlResult<()> {
        let txn = self.kv.begin(TxnOptions::default()).await?;
        txn.begin_statement(StatementMode::Write).await?;
        let writes = stored::encode(analysis);
        let keys = writes.each_ref().map(|(key, _)| key.clone());
        let locked = txn.lock(&keys, LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
        if let Some(LockedValue::Locked { value: Some(stamp), .. }) = locked.first()
            && stored::decode_stamp(&keys[0], stamp).is_ok_and(|(_, at)| at >= analysis.sampled_at)
        {
            txn.rollback().await;
            return Ok(());
        }
        writes.into_iter().try_for_each(|(key, value)| txn.put(key, value))?;
        txn.commit().await?;
        Ok(())
    }

    async fn reload(&self) -> SqlResult<()> {
        if let Some(edge) = self.kv.edge() {
            return self.load_from_copy(edge).await;
        }
        let loaded = self.load(ConsistencyLevel::Strong).await;
        if loaded.is_ok() {
            self.is_loaded.send_replace(true);
        } else if !*self.is_loaded.borrow() {
            // A node that starts while it is cut off plans with what its own replica has.
            self.load(ConsistencyLevel::Eventual).await?;
        }
        loaded
    }

    async fn load_from_copy(&self, edge: &dyn Edge) -> SqlResult<()> {
        if edge.newest_cut().is_none() {
            return Ok(());
        }
        self.load(ConsistencyLevel::Eventual).await?;
        let catalog = self.catalog.follow_copy(edge).await?;
        for table in self.orphans(&catalog) {
            self.cache.remove(table);
        }
        Ok(())
    }

    async fn load(&self, level: ConsistencyLevel) -> SqlResult<()> {
        let txn = self.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        txn.begin_statement(StatementMode::Read(
            &ReadWish { level, ..ReadWish::default() },
            &[stored::stamps()],
        ))
        .await?;
        let is_newer = |(table, at): &(TableId, Timestamp)| {
            self.cache.committed(*table).is_none_or(|known| known.sampled_at < *at)
        };
        let newer: Vec<_> = stamps(&*txn).await?.into_iter().filter(is_newer).collect();
        for batch in newer.chunks(BATCH_TABLES) {
            let keys: Vec<_> = batch.iter().map(|(table, _)| stored::record_key(*table)).collect();
            let values = txn.multi_get(&keys, ReadAt::Snapshot).await?;
            for ((table, _), value) in batch.iter().zip(values) {
                // The table then has no statistics, and its next analysis replaces the record.
                match stored::decode(*table, &value.unwrap_or_default()) {
                    Ok(analysis) => self.cache.install(Arc::new(analysis)),
                    Err(error) => tracing::warn!(
                        target: "sql::server::statistics::store",
                        %table, %error, "ignored unreadable statistics"
                    ),
                }
            }
        }
        Ok(())
    }

    /// The cached statistics whose table was dropped, truncated or rewritten, if `catalog` is new enough.
    fn orphans(&self, catalog: &Catalog) -> Vec<TableId> {
        let mut tables = self.cache.analyzed_tables();
        tables.retain(|table| {
            !is_temporary_storage(*table) && catalog.table_by_storage(*table).is_none()
        });
        tables
    }

    async fn delete_orphans(&self) -> SqlResult<()> {
        if self.kv.edge().is_some() || self.cache.analyzed_tables().is_empty() {
            return Ok(());
        }
        let Some(known) = self.catalog.known() else { return Ok(()) };
        let mut orphans = self.orphans(&known);
        if orphans.is_empty() {
            return Ok(());
        }
        // A table commits before its statistics, so a catalog that is read after them has it unless it is gone.
        let newest = self.catalog.refresh().await?;
        orphans.retain(|table| newest.table_by_storage(*table).is_none());
        orphans.sort_unstable();
        for batch in orphans.chunks(BATCH_TABLES) {
            let txn = self.kv.begin(TxnOptions::default()).await?;
            txn.begin_statement(StatementMode::Write).await?;
            let keys = batch.iter().flat_map(|t| [stored::stamp_key(*t), stored::record_key(*t)]);
            let keys: Vec<_> = keys.collect();
            let wait = WaitPolicy::Wait(Some(WRITE_TIMEOUT));
            let locked = txn.lock(&keys, LockMode::Exclusive, wait).await?;
            for (key, locked) in keys.into_iter().zip(locked) {
                if matches!(locked, LockedValue::Locked { value: Some(_), .. }) {
                    txn.delete(key)?;
                }
            }
            txn.commit().await?;
            batch.iter().for_each(|table| self.cache.remove(*table));
        }
        Ok(())
    }
}

async fn stamps(txn: &dyn KvReads) -> SqlResult<Vec<(TableId, Timestamp)>> {
    let (mut stamps, mut rest) = (Vec::new(), Some(stored::stamps()));
    while let Some(span) = rest {
        let page = txn.scan(&span, ScanOptions::default()).await?;
        stamps.extend(page.rows.iter().filter_map(|(k, v)| stored::decode_stamp(k, v).ok()));
        rest = page.rest;
    }
    Ok(stamps)
}
