//! Copies tables side by side, from the snapshot of one temporary slot. Each table is one transaction, which also stores the
//! snapshot's position. After a failure the tables that are left get a new snapshot.

use super::publisher::{PublishedTable, Publisher, name_list};
use super::{done_already, lock_own, store};
use crate::error::{SqlError, SqlResult};
use crate::jobs::{self, Run};
use crate::session::Session;
use bytes::BytesMut;
use catalog::feeds::{SubscribedTable, Subscription};
use core_domain::services::Blocker;
use datum::Lsn;
use parking_lot::Mutex;
use pgstream::{Mode, literal};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::task::JoinSet;

const WORKERS_MAX: usize = 4;
const CHUNK_BYTES: usize = 256 << 10;

struct Round {
    run: Arc<Run>,
    subscription: Subscription,
    position: Lsn,
    snapshot: String,
    queue: Mutex<Vec<(SubscribedTable, PublishedTable)>>,
    /// Of one table in the job's progress.
    share: f64,
}

/// Copies those of `tables` that have not been copied.
pub(super) async fn copy_tables(
    run: &Arc<Run>,
    subscription: Subscription,
    tables: Vec<SubscribedTable>,
) -> SqlResult<()> {
    // The snapshot lasts while this connection stays idle.
    run.tracker.blocked_by(Blocker::Publisher);
    let mut exporter = Publisher::connect(&run.server, &subscription, Mode::Replication).await?;
    // A slot that is created after the snapshot would begin too late.
    exporter.confirmed_position(&subscription).await?;
    let published = exporter.tables(&subscription.publications).await?.into_iter();
    let mut published: HashMap<_, _> =
        published.map(|own| ((own.schema.clone(), own.name.clone()), own)).collect();
    let (share, mut queue) = (1.0 / tables.len() as f64, Vec::new());
    for table in tables.into_iter().filter(|table| table.copied.is_none()) {
        let Some(source) = published.remove(&table.source) else {
            let message = format!(
                "table \"{}.{}\" is not published any more",
                table.source.0, table.source.1
            );
            return Err(SqlError::new("55000", message)
                .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION."));
        };
        queue.push((table, source));
    }
    run.progress.lock().fraction = 1.0 - share * queue.len() as f64;
    let slot = format!("shanghai_{}_copy_{}", subscription.oid, run.server.kv.now().await?.0);
    let (position, snapshot) =
        exporter.create_slot(&slot, "TEMPORARY", "SNAPSHOT 'export'").await?;
    let count = queue.len().min(WORKERS_MAX);
    let round = Arc::new(Round {
        run: run.clone(),
        subscription,
        position,
        snapshot,
        queue: Mutex::new(queue),
        share,
    });
    let mut workers: JoinSet<_> =
        (0..count).map(|_| core_domain::blocking::suspendable(round.clone().work())).collect();
    while let Some(done) = workers.join_next().await {
        done.map_err(|_| SqlError::internal("the copy of a table has crashed"))??;
    }
    Ok(())
}

impl Round {
    async fn work(self: Arc<Self>) -> SqlResult<()> {
        let mut publisher =
            Publisher::connect(&self.run.server, &self.subscription, Mode::Sql).await?;
        publisher.client.query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        publisher
            .client
            .query(&format!("SET TRANSACTION SNAPSHOT {}", literal(&self.snapshot)))
            .await?;
        let mut session = Session::for_subscription(&self.run.server, &self.subscription).await?;
        self.run.server.background_waiters.add_session(&session, &self.run.tracker);
        loop {
            let Some((table, source)) = self.queue.lock().pop() else { return Ok(()) };
            let copied = Box::pin(self.copy(table, &source, &mut publisher, &mut session)).await;
            copied.map_err(|error| {
                error.add_context(format!("copying table \"{}.{}\"", source.schema, source.name))
            })?;
            self.run.progress.lock().fraction += self.share;
            self.run.tracker.progress();
        }
    }

    async fn copy(
        &self,
        table: SubscribedTable,
        source: &PublishedTable,
        publisher: &mut Publisher,
        session: &mut Session,
    ) -> SqlResult<()> {
        let txn = session.begin_replicated().await?;
        let (plan, ctx) = session
            .hold_subscribed(&self.subscription, table.table, &name_list(source.columns.values()))
            .await?;
        let (mut copy, mut chunk) =
            (Box::new(crate::exec::copy::begin_in(&plan, ctx, false, false)?), BytesMut::new());
        publisher.client.start_copy(&source.copy_statement()).await?;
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
        let stored: Option<SubscribedTable> = jobs::store::lock_record(&*txn, &key).await?;
        if stored.is_none_or(|stored| stored.copied.is_some()) {
            return Err(done_already());
        }
        jobs::store::put_record(
            &*txn,
            key,
            &SubscribedTable { copied: Some(self.position), ..table },
        )?;
        own.activity.error = None;
        store::save(&*txn, &own)?;
        session.commit_replicated().await
    }
}
