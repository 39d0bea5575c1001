//! Copies tables side by side, from the snapshot of one temporary slot. Each table is one transaction, which also stores the
//! snapshot's position. After a failure the tables that are left get a new snapshot.
//!
//! PostgreSQL reads a table by its newest definition, whatever the snapshot is, and finds a rewritten one empty. So once COPY has
//! locked a table, its layout at the snapshot is compared with the newest. If they differ, it too gets a new snapshot.

use super::publisher::{PublishedTable, Publisher, name_list};
use super::{done_already, lock_own, store, subscriber};
use bytes::BytesMut;
use catalog::feeds::{SubscribedTable, Subscription};
use core_domain::services::Blocker;
use datum::Lsn;
use jobs::Run;
use parking_lot::Mutex;
use pgstream::{Mode, literal};
use session::{Server, Session};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::task::JoinSet;

const WORKERS_MAX: usize = 4;
const CHUNK_BYTES: usize = 256 << 10;

struct Round {
    run: Arc<Run<Server>>,
    subscription: Subscription,
    position: Lsn,
    snapshot: String,
    /// A connection outside the snapshot.
    observer: tokio::sync::Mutex<Publisher>,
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
    // The snapshot lasts while this connection stays idle.
    run.tracker.blocked_by(Blocker::Publisher);
    let mut exporter = Publisher::connect(&run.server, &subscription, Mode::Replication).await?;
    // A slot that is created after the snapshot would begin too late.
    exporter.confirmed_position(&subscription).await?;
    let slot = format!("shanghai_{}_copy_{}", subscription.oid, run.server.kv.now().await?.0);
    let (position, snapshot) =
        exporter.create_slot(&slot, "TEMPORARY", "SNAPSHOT 'export'").await?;
    // Only now: the slot has waited for open transactions, which may have added columns.
    let mut observer = Publisher::connect(&run.server, &subscription, Mode::Sql).await?;
    let published = observer.tables(&subscription.publications).await?.into_iter();
    let mut published: HashMap<_, _> =
        published.map(|own| ((own.schema.clone(), own.name.clone()), own)).collect();
    let (share, mut queue) = (1.0 / tables.len() as f64, Vec::new());
    for table in tables.into_iter().filter(|table| table.copied.is_none()) {
        let Some(source) = published.remove(&table.source) else {
            let message = format!(
                "table \"{}.{}\" is not published any more",
                table.source.0, table.source.1
            );
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION."));
        };
        queue.push((table, source));
    }
    run.progress.lock().fraction = 1.0 - share * queue.len() as f64;
    let count = queue.len().min(WORKERS_MAX);
    let round = Arc::new(Round {
        run: run.clone(),
        subscription,
        position,
        snapshot,
        observer: observer.into(),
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

    /// A connection in the snapshot.
    async fn connect(&self) -> SqlResult<Publisher> {
        let mut publisher =
            Publisher::connect(&self.run.server, &self.subscription, Mode::Sql).await?;
        let import = format!("SET TRANSACTION SNAPSHOT {}", literal(&self.snapshot));
        for sql in [
            "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY",
            import.as_str(),
            "SAVEPOINT unlocked",
        ] {
            publisher.client.query(sql).await?;
        }
        Ok(publisher)
    }

    /// Starts the table's COPY. False if the table has changed since the snapshot; the connection is then of no more use.
    async fn start(&self, source: &PublishedTable, publisher: &mut Publisher) -> SqlResult<bool> {
        let at_snapshot = publisher.layout(source).await?;
        let started = publisher.client.start_copy(&source.copy_statement()).await;
        let newest = self.observer.lock().await.layout(source).await?;
        match started {
            _ if newest != at_snapshot => Ok(false),
            // Shanghai refuses the snapshot after other schema changes too.
            Err(error)
                if error.sqlstate == sqlstate::FEATURE_NOT_SUPPORTED
                    && error.message.starts_with("AS OF SYSTEM TIME") =>
            {
                Ok(false)
            }
            started => Ok(started.map(|()| true)?),
        }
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
            &SubscribedTable { copied: Some(self.position), ..table },
        )?;
        own.activity.error = None;
        store::save(&*txn, &own)?;
        session.commit_replicated().await.map(|()| true)
    }
}
