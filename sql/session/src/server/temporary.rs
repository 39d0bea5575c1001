//! The storage of this node's temporary tables.
//!
//! ```text
//! /system/temporary/next                    the table group that is handed out next
//! /system/temporary/node/<node>/<group>     a group that a run of that node has taken
//! ```
//!
//! A node takes a group for its first temporary table. When it starts, it drops the groups of its earlier runs, so a
//! crash leaves no rows behind.

use super::Server;
use catalog::temporary::{FIRST_TEMPORARY_GROUP, TemporaryIds};
use core_domain::services::{Service, Tracker};
use core_domain::{Key, KvStore, NodeId, Span, TableId};
use parking_lot::Mutex;
use sql_base::cpu::Passing;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OnceCell};

const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Tables that are dropped within this time are freed in one transaction.
const BATCH_PAUSE: Duration = Duration::from_millis(200);

pub(crate) struct TemporaryStorage {
    kv: Arc<dyn KvStore>,
    node: NodeId,
    ids: OnceCell<Arc<TemporaryIds>>,
    /// Set once the groups of earlier runs are dropped. This run takes none before.
    is_swept: OnceCell<()>,
    unused: Mutex<Vec<TableId>>,
    wake: Notify,
    is_started: AtomicBool,
}

impl Server {
    /// From now on this node frees the storage of temporary tables, beginning with what its earlier runs have left.
    pub fn start_reclaiming(&self) {
        if !self.temporary.is_started.swap(true, Ordering::AcqRel) {
            self.background_tasks.lock().spawn(
                Service::TemporaryTables.task(|tracker| self.temporary.clone().reclaim(tracker)),
            );
        }
    }

    /// # Errors
    /// The system range is unavailable at the first call.
    pub(crate) async fn temporary_ids(&self) -> SqlResult<Arc<TemporaryIds>> {
        self.start_reclaiming();
        let _passing = Passing::begin();
        self.temporary.ids.get_or_try_init(|| self.temporary.take_group()).await.cloned()
    }
}

impl TemporaryStorage {
    pub fn new(kv: Arc<dyn KvStore>, node: NodeId) -> Arc<Self> {
        Arc::new(Self {
            kv,
            node,
            ids: OnceCell::new(),
            is_swept: OnceCell::new(),
            unused: Mutex::default(),
            wake: Notify::new(),
            is_started: AtomicBool::new(false),
        })
    }

    /// Erases the rows in the background. No catalog may refer to them any more.
    pub fn free(&self, table: TableId) {
        self.unused.lock().push(table);
        self.wake.notify_one();
    }

    async fn reclaim(self: Arc<Self>, tracker: Tracker) {
        loop {
            match tracker.attempt(self.drop_unused()).await {
                Ok(()) => {
                    self.wake.notified().await;
                    tokio::time::sleep(BATCH_PAUSE).await;
                }
                Err(error) => {
                    tracing::debug!(
                        target: "sql::server::temporary",
                        %error, "failed to free the storage of temporary tables"
                    );
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn drop_unused(&self) -> SqlResult<()> {
        self.is_swept.get_or_try_init(|| self.drop_earlier_groups()).await?;
        let tables = self.unused.lock().clone();
        if tables.is_empty() {
            return Ok(());
        }
        let txn = records::begin(&*self.kv).await?;
        tables
            .iter()
            .try_for_each(|table| txn.drop_span(&Span::prefix(Key::table_prefix(*table))))?;
        txn.commit().await?;
        self.unused.lock().drain(..tables.len());
        Ok(())
    }

    async fn drop_earlier_groups(&self) -> SqlResult<()> {
        let span = Span::prefix(Key::system(&format!("temporary/node/{}/", self.node.0)));
        let groups = records::scan(&*records::begin_reading(&*self.kv).await?, span).await?;
        for (key, _) in groups {
            let txn = records::begin(&*self.kv).await?;
            if let Some(group) = records::lock_record::<u32>(&*txn, &key).await? {
                txn.drop_span(&Span::new(Key::group_start(group), Key::group_start(group + 1)))?;
                txn.delete(key)?;
            }
            txn.commit().await?;
        }
        Ok(())
    }

    async fn take_group(&self) -> SqlResult<Arc<TemporaryIds>> {
        self.is_swept.get_or_try_init(|| self.drop_earlier_groups()).await?;
        let (txn, counter) = (records::begin(&*self.kv).await?, Key::system("temporary/next"));
        let group = records::lock_record(&*txn, &counter).await?.unwrap_or(FIRST_TEMPORARY_GROUP);
        let next = group.checked_add(1).ok_or_else(|| {
            SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "no table group is left for temporary tables",
            )
        })?;
        records::put_record(&*txn, counter, &next)?;
        records::put_record(
            &*txn,
            Key::system(&format!("temporary/node/{}/{group}", self.node.0)),
            &group,
        )?;
        txn.commit().await?;
        Ok(Arc::new(TemporaryIds::new(group)))
    }
}
