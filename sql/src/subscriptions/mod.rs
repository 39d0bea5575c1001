//! Subscriptions: Shanghai as the subscriber of PostgreSQL's logical replication. An enabled subscription has a job.
//!
//! ```text
//! copy the tables that are new ─▶ stream from the stored position ─▶ an error: record it, and begin again
//!
//! store.rs      the rows of subscriptions             options.rs  WITH (...)
//! publisher.rs  what is asked of the publisher
//! snapshot.rs   its tables as of one position         refetch.rs  brings back rows that have expired here
//! copy.rs       copies tables from one snapshot
//! stream.rs     gathers the publisher's transactions into batches
//! apply.rs      their changes in one transaction      sql/executor/src/write/replicated.rs  those of one table
//! statements.rs CREATE, ALTER and DROP SUBSCRIPTION
//! subscriber.rs the session in which the job writes
//! ```
//!
//! Invariants, as absences: no row commits without the position that covers it; the publisher hears of no position that has not
//! committed; no job commits once it has been replaced, and each ALTER SUBSCRIPTION replaces it.

mod apply;
mod copy;
mod options;
mod publisher;
mod refetch;
mod snapshot;
pub(crate) mod statements;
mod store;
mod stream;
mod subscriber;

use async_trait::async_trait;
use catalog::Oid;
use catalog::feeds::Subscription;
use core_domain::KvTransaction;
use core_domain::services::{Blocker, ToBlocker};
use datum::Lsn;
use futures::future::BoxFuture;
use jobs::{JobKind, Run, SubscriptionTask};
use session::Server;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3);
/// A failure that may pass by itself is shown once it has lasted so long.
const TRANSIENT_MAX: Duration = Duration::from_secs(10);

/// What one attempt leaves for the next.
#[derive(Default)]
struct Attempts {
    /// The transactions up to this commit are applied one by one, because one of them has failed.
    singly_until: Lsn,
    /// The last failure was of a batch, so it does not tell which transaction is at fault.
    was_batch: bool,
    /// The columns of `pg_stat_subscription_stats` that count the last failure.
    counters: Vec<&'static str>,
    failing_since: Option<Instant>,
}

pub(crate) struct SubscriptionJob;

#[async_trait]
impl JobKind<Server, SubscriptionTask> for SubscriptionJob {
    async fn carry_out(&self, task: SubscriptionTask, run: &Arc<Run<Server>>) -> SqlResult<()> {
        carry_out(task, run).await
    }

    async fn clean_up(
        &self,
        task: &SubscriptionTask,
        run: &Run<Server>,
        txn: &dyn KvTransaction,
        error: &SqlError,
    ) -> SqlResult<()> {
        clean_up(task, run.id, txn, error).await
    }
}

/// Ends only when the subscription is no longer this job's.
fn carry_out(task: SubscriptionTask, run: &Arc<Run<Server>>) -> BoxFuture<'_, SqlResult<()>> {
    Box::pin(async move {
        let mut attempts = Attempts::default();
        loop {
            run.tracker.begin_step();
            let Err(error) = attempt(&task, run, &mut attempts).await;
            let is_remote = error.sqlstate.starts_with("08");
            run.tracker.end_attempt(Some(if is_remote {
                Blocker::Publisher
            } else {
                error.to_blocker()
            }));
            let failing_for = attempts.failing_since.get_or_insert_with(Instant::now).elapsed();
            let is_transient = is_transient(&error);
            if !std::mem::take(&mut attempts.was_batch)
                && (!is_transient || failing_for >= TRANSIENT_MAX)
            {
                // If it cannot be recorded, the next attempt fails too.
                let recorded = record(&task, run, &error, &attempts.counters).await;
                if recorded.is_ok_and(|own| own.options.disables_on_error && !is_transient) {
                    return Err(SqlError::new(
                        &error.sqlstate,
                        "the subscription was disabled because of an error",
                    ));
                }
            }
            tokio::time::sleep((failing_for / 4).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)).await;
        }
    })
}

/// A subscription whose job has ended is disabled.
async fn clean_up(
    task: &SubscriptionTask,
    job: u64,
    txn: &dyn KvTransaction,
    error: &SqlError,
) -> SqlResult<()> {
    // Others lock the subscription before its job, so it is locked here only if need be.
    let is_own = |own: &Subscription| own.job == Some(job);
    if store::find(txn, task.subscription).await?.is_some_and(|own| is_own(&own))
        && let Some(mut own) = store::lock(txn, task.subscription).await?.filter(is_own)
    {
        (own.job, own.activity.pid) = (None, None);
        own.activity.error.get_or_insert_with(|| error.message.clone());
        store::save(txn, &own)?;
    }
    Ok(())
}

async fn attempt(
    task: &SubscriptionTask,
    run: &Arc<Run<Server>>,
    attempts: &mut Attempts,
) -> SqlResult<std::convert::Infallible> {
    loop {
        let txn = sql_base::records::begin_reading(&*run.server.kv).await?;
        let subscription = store::find(&*txn, task.subscription).await?.ok_or_else(replaced)?;
        let mut tables = store::tables(&*txn, task.subscription).await?;
        drop(txn);
        let catalog = run.server.catalog.refresh().await?;
        tables.retain(|own| own.copied.is_some() || catalog.table(own.table).is_some());
        if tables.iter().all(|table| table.copied.is_some()) {
            attempts.counters = vec!["apply_error_count"];
            return stream::follow(run, subscription, tables, attempts).await;
        }
        attempts.counters = vec!["sync_error_count"];
        copy::copy_tables(run, subscription, tables).await?;
    }
}

async fn record(
    task: &SubscriptionTask,
    run: &Run<Server>,
    error: &SqlError,
    counters: &[&str],
) -> SqlResult<Subscription> {
    let txn = sql_base::records::begin(&*run.server.kv).await?;
    let mut own = lock_own(run, &*txn, task.subscription).await?;
    let lines =
        [Some(&error.message), error.detail.as_ref(), error.hint.as_ref(), error.context.as_ref()];
    let text =
        Vec::from_iter(lines.into_iter().flatten().map(|line| format!("{line:.2000}"))).join("\n");
    if own.activity.error.as_ref() != Some(&text) {
        tracing::warn!(
            target: "sql::subscriptions",
            subscription = ?own.name, sqlstate = ?error.sqlstate, error = ?error.message, "a subscription has stopped"
        );
    }
    (own.activity.error, own.activity.pid) = (Some(text), None);
    for counter in counters {
        *own.activity.failures.entry((*counter).to_owned()).or_default() += 1;
    }
    store::save(&*txn, &own)?;
    txn.commit().await?;
    Ok(own)
}

/// For a transaction that commits some of the job's work.
///
/// # Errors
/// 57014 if the subscription is not this job's any more, or the job not this node's.
async fn lock_own(
    run: &Run<Server>,
    txn: &dyn KvTransaction,
    subscription: Oid,
) -> SqlResult<Subscription> {
    let own = store::lock(txn, subscription)
        .await?
        .filter(|own| own.job == Some(run.id))
        .ok_or_else(replaced)?;
    run.lock(txn).await.map(|_| own)
}

fn is_transient(error: &SqlError) -> bool {
    pgstream::Error::new(&error.sqlstate, "").is_transient()
}

fn replaced() -> SqlError {
    SqlError::new(sqlstate::QUERY_CANCELED, "the subscription was changed")
}

/// A commit whose outcome was unknown has taken effect after all.
fn done_already() -> SqlError {
    SqlError::new(
        sqlstate::SERIALIZATION_FAILURE,
        "an earlier attempt has applied the same changes",
    )
}
