//! Drains the queues of vector indexes into their trees, and keeps the cache of those trees within its setting.
//!
//! An edge node drains none. It tells its gateway which queues it has written or met.
//!
//! It holds no table lock. Storage that a schema change drops meanwhile is erased only after this transaction's snapshot.

use super::Server;
use super::peers::Question;
use admission::Priority;
use catalog::{IndexId, Oid};
use core_domain::edge::{Edge, LinkState};
use core_domain::services::{Service, ToBlocker, Tracker};
use core_domain::{KvTransaction, LockMode, LockedValue, ReadAt, StatementMode, WaitPolicy};
use executor::table_code::TableCode;
use executor::vector_index::Snapshot;
use executor::vector_queue::{Backlog, QueueState};
use futures::FutureExt;
use sql_base::cpu::supervised;
use sql_base::peer_messages::encode;
use sql_base::records;
use sql_error::{SqlError, SqlResult};
use std::panic::AssertUnwindSafe;
use std::slice::from_ref;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::task::JoinSet;

/// Queues that a node drains at once, so that one without a leader does not hold up the others.
const TASKS_MAX: usize = 4;
/// Between an edge node's messages to its gateway, and how long it waits for an answer.
const EDGE_INTERVAL: Duration = Duration::from_secs(2);

impl Server {
    pub(super) fn maintain_vector_indexes(self: &Arc<Self>) {
        if tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        let (server, backlog) = (Arc::downgrade(self), self.shared.vector_backlog.clone());
        let is_edge = self.kv.edge().is_some();
        self.background_tasks.lock().spawn(Service::VectorIndexes.task(
            move |tracker| async move {
                if is_edge {
                    tell_gateway(server, backlog).await;
                } else {
                    follow(server, backlog, tracker).await;
                }
            },
        ));
    }

    pub(super) fn size_vector_cache(&self) {
        if tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        let (cache, mut settings) = (self.shared.vector_cache.clone(), self.settings.subscribe());
        self.background_tasks.lock().spawn(async move {
            settings.mark_changed();
            while settings.changed().await.is_ok() {
                cache.resize(settings.borrow_and_update().number::<u64>("vector_memory") << 10);
            }
        });
    }

    /// Of the vector indexes that this node has used lately, those whose queue is long or cannot be drained.
    pub fn vector_indexes_behind(&self) -> usize {
        self.shared.vector_backlog.behind()
    }

    /// Drains one batch, unless another transaction is doing so. Returns the state of the queue before that.
    pub async fn drain_vector_queue(&self, index: Oid) -> SqlResult<QueueState> {
        // The primary drains it.
        if self.read_only.is_closed() {
            return Ok(QueueState::Empty);
        }
        let txn = records::begin(&*self.kv).await?;
        let Some((code, id)) = self.table_of_index(index).await? else {
            return Ok(QueueState::Empty);
        };
        let before = Snapshot::new(&code, id, &*txn, &self.shared)?;
        let state = before.queue_state().await?;
        if state == QueueState::Empty || !lock_head(&before, &*txn).await? {
            return Ok(if state.is_long() { QueueState::LongAndBusy } else { state });
        }
        // The rows of the new snapshot may need a newer schema.
        if let Some((newest, _)) = self
            .table_of_index(index)
            .await?
            .filter(|(newest, own)| (newest.table.id, *own) == (code.table.id, id))
        {
            Snapshot::new(&newest, id, &*txn, &self.shared)?.drain().await?;
            txn.commit().await?;
        }
        Ok(state)
    }

    /// As of the last timestamp that this node was given.
    async fn table_of_index(&self, index: Oid) -> SqlResult<Option<(Arc<TableCode>, IndexId)>> {
        self.catalog.catch_up().await?;
        let catalog = self.catalog.current().await?;
        let Some((table, index)) = catalog.index(index) else { return Ok(None) };
        Ok(Some((self.shared.codes.get(table, &catalog)?, index.id)))
    }
}

/// Locks the tree, and takes a snapshot that has its newest version. False if another transaction is in the way.
async fn lock_head(snapshot: &Snapshot<'_>, txn: &dyn KvTransaction) -> SqlResult<bool> {
    let head = snapshot.vector.head_key();
    let locked =
        txn.claim(from_ref(&head), LockMode::Exclusive, WaitPolicy::SkipLocked).await?.pop();
    let Some(LockedValue::Locked { value, .. }) = locked else { return Ok(false) };
    txn.begin_statement(StatementMode::Write).await?;
    Ok(txn.get(&head, ReadAt::Snapshot).await? == value)
}

async fn follow(server: Weak<Server>, backlog: Arc<Backlog>, tracker: Tracker) {
    let mut tasks = JoinSet::new();
    loop {
        for index in backlog.due().await {
            if tasks.len() == TASKS_MAX {
                tasks.join_next().await;
            }
            tracker.begin_step();
            admission::controller().admit(Priority::Job).await;
            tracker.finish();
            let Some(server) = server.upgrade().filter(|server| !server.is_shutting_down()) else {
                return;
            };
            tasks.spawn(supervised(poll(server, index)));
        }
    }
}

/// A lost message costs only speed: the index is due again, with growing pauses, and after the next write or search.
async fn tell_gateway(server: Weak<Server>, backlog: Arc<Backlog>) {
    loop {
        let indexes = backlog.due().await;
        let Some(server) = server.upgrade() else { return };
        let link = server.kv.edge().map(Edge::link);
        if let Some(LinkState::Connected(gateway)) = link {
            let question = encode(&Question::VectorQueues(indexes.clone()));
            let _ = server.config.cluster_view.ask(gateway, question, EDGE_INTERVAL).await;
        }
        drop(server);
        for index in indexes {
            backlog.report(index, QueueState::Empty);
        }
        tokio::time::sleep(EDGE_INTERVAL).await;
    }
}

async fn poll(server: Arc<Server>, index: Oid) {
    let Some(tracker) = server.shared.vector_backlog.tracker(index) else { return };
    tracker.begin_step();
    let drained = AssertUnwindSafe(server.drain_vector_queue(index)).catch_unwind().await;
    let drained = drained.unwrap_or_else(|_| Err(SqlError::internal("a panic")));
    match &drained {
        // If another node is at work on it, that one reports a stall.
        Ok(state) if state.is_long() => {
            tracker.progress();
            tracker.pause();
        }
        outcome => tracker.end_attempt(outcome.as_ref().err().map(ToBlocker::to_blocker)),
    }
    let has_changed = server
        .shared
        .vector_backlog
        .report(index, *drained.as_ref().unwrap_or(&QueueState::Unknown));
    if has_changed && let Err(error) = drained {
        tracing::warn!(
            target: "sql::server::vector_upkeep",
            index, %error, "failed to drain the queue of a vector index: will retry"
        );
    }
}
