//! Copies tables side by side, from the snapshot of one temporary slot. Each table is one transaction, which also stores the
//! snapshot's position. After a failure the tables that are left get a new snapshot, and so do those that the publisher has altered.

use super::publisher::{PublishedTable, Publisher, name_list};
use super::snapshot::Snapshot;
use super::{done_already, lock_own, store, subscriber};
use bytes::BytesMut;
use catalog::feeds::{SubscribedTable, Subscription};
use jobs::Run;
use parking_lot::Mutex;
use session::{Server, Session};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use tokio::task::JoinSet;

const WORKERS_MAX: usize = 4;
const CHUNK_BYTES: usize = 256 << 10;

struct Round {
    run: Arc<Run<Server>>,
    subscription: Subscription,
    snapshot: Snapshot,
    queue: Mutex<Vec<(SubscribedTable, PublishedTable)>>,
    /// Of one table in the job's progress.
    share: f64,
}

/// Copies one or more of the `tables` that have not been copied.
pub(super) async fn copy_tables(
    run: &Arc<Run<Server>>,
    subscription: Subscription,
    tables: Vec<SubscribedTable>,
) -> SqlResult<()> {
    let snapshot = Snapshot::export(run, &subscription).await?;
    let (share, mut queue) = (1.0 / tables.len() as f64, Vec::new());
    for table in tables.into_iter().filter(|table| table.copied.is_none()) {
        let source = snapshot.table(&table.source)?.clone();
        queue.push((table, source));
    }
    run.progress.lock().fraction = 1.0 - share * queue.len() as f64;
    let count = queue.len().min(WORKERS_MAX);
    let round = Arc::new(Round {
        run: run.clone(),
        subscription,
        snapshot,
        queue: Mutex::new(queue),
        share,
    });
    let mut workers: JoinSet<_> =
        (0..count).map(|_| core_domain::blocking::suspendable(round.clone().work())).collect();
    let mut has_copied = false;
    while let Some(done) = workers.join_next().await {
        has_copied |= done.map_err(|_| SqlError::internal("the copy of a table has crashed"))??;
    }
    let changed = || {
        SqlError::new(
            sqlstate::SERIALIZATION_FAILURE,
            "the publisher has changed each remaining table before its copy began",
        )
    };
    has_copied.then_some(()).ok_or_else(changed)
}

impl Round {
    /// Returns whether it has copied a table.
    async fn work(self: Arc<Self>) -> SqlResult<bool> {
        let (mut publisher, mut has_copied) = (self.connect().await?, false);
        let mut session =
            subscriber::for_subscription(&self.run.server, &self.subscription).await?;
        loop {
            let Some((table, source)) = self.queue.lock().pop() else { return Ok(has_copied) };
            let explain = |error: SqlError| {
                error.add_context(format!("copying table \"{}.{}\"", source.schema, source.name))
            };
            let copied = Box::pin(self.copy(table, &source, &mut publisher, &mut session)).await;
            if !copied.map_err(explain)? {
                drop(publisher);
                publisher = self.connect().await?;
                continue;
            }
            // The table's lock could otherwise deadlock with the publisher's schema changes.
            publisher.client.query("ROLLBACK TO unlocked").await?;
            self.run.progress.lock().fraction += self.share;
            has_copied = true;
        }
    }

    async fn connect(&self) -> SqlResult<Publisher> {
        self.snapshot.connect(&self.run.server, &self.subscription).await
    }

    /// Starts the table's COPY. False if the table has changed since the snapshot; the connection is then of no more use.
    async fn start(&self, source: &PublishedTable, publisher: &mut Publisher) -> SqlResult<bool> {
        let at_snapshot = publisher.layout(source).await?;
        let started = publisher.client.start_copy(&source.copy_statement()).await;
        self.snapshot.is_read_valid(source, &at_snapshot, started).await
    }

    /// Returns what [`start`](Self::start) does.
    async fn copy(
        &self,
        table: SubscribedTable,
        source: &PublishedTable,
        publisher: &mut Publisher,
        session: &mut Session,
    ) -> SqlResult<bool> {
        let txn = session.begin_replicated().await?;
        let (plan, ctx) = subscriber::hold_subscribed(
            session,
            &self.subscription,
            table.table,
            &name_list(source.columns.values()),
        )
        .await?;
        if !self.start(source, publisher).await? {
            return session.commit_replicated().await.map(|()| false);
        }
        let (mut copy, mut chunk) =
            (Box::new(executor::copy::begin_in(&plan, ctx, false, false)?), BytesMut::new());
        loop {
            let row = publisher.client.copy_data().await?;
            self.run.tracker.begin_step();
            chunk.extend_from_slice(row.as_deref().unwrap_or_default());
            if row.is_none() || chunk.len() >= CHUNK_BYTES {
                self.run.progress.lock().bytes += chunk.len() as u64;
                self.run.tracker.progress();
                admission::controller().admit(admission::Priority::Job).await;
                session.copy_write(&mut copy, chunk.split().freeze()).await?;
            }
            if row.is_none() {
                break;
            }
        }
        session.copy_finish(copy).await?;
        let mut own = lock_own(&self.run, &*txn, self.subscription.oid).await?;
        let key = store::table_key(own.oid, table.table);
        let stored: Option<SubscribedTable> = sql_base::records::lock_record(&*txn, &key).await?;
        if stored.is_none_or(|stored| stored.copied.is_some()) {
            return Err(done_already());
        }
        sql_base::records::put_record(
            &*txn,
            key,
            &SubscribedTable { copied: Some(self.snapshot.position), ..table },
        )?;
        own.activity.error = None;
        store::save(&*txn, &own)?;
        session.commit_replicated().await.map(|()| true)
    }
}
