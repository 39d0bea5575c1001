//! Starts the jobs. `/system/expiry` has [`Starts`] as a record, and any node that finds a table due changes it.

use super::ExpiryTask;
use crate::error::SqlResult;
use crate::jobs::{Job, Task, store};
use crate::server::Server;
use catalog::Oid;
use catalog::deparse::qualified;
use core_domain::kv::KvTransaction;
use core_domain::{Key, Timestamp};
use std::collections::BTreeMap;

/// In the whole cluster. More than one, so that a large table does not hold up the others.
const JOBS_MAX: usize = 2;

/// When the last job of each table was started.
type Starts = BTreeMap<Oid, Timestamp>;

/// Starts a job for the table that has waited longest, if that is due. Returns whether it has.
pub(crate) async fn follow(
    server: &Server,
    reading: &dyn KvTransaction,
    active: &[Job],
) -> SqlResult<bool> {
    let interval = server.settings.current().duration("ttl_interval");
    let running = Vec::from_iter(active.iter().filter_map(|job| match &job.task {
        Task::Expiry(task) => Some(task.table),
        _ => None,
    }));
    let Some(catalog) =
        server.catalog.known().filter(|_| !interval.is_zero() && running.len() < JOBS_MAX)
    else {
        return Ok(false);
    };
    let is_in_use = |database| {
        catalog.database(database).is_some_and(|own| own.allow_connections && !own.is_template)
    };
    let waiting = Vec::from_iter(catalog.tables().filter(|table| {
        table.expires_rows() && !running.contains(&table.oid) && is_in_use(table.database)
    }));
    if waiting.is_empty() {
        return Ok(false);
    }
    let (key, now) = (Key::system("expiry"), server.kv.now().await?);
    let before: Starts = store::read_record(reading, &key).await?.unwrap_or_default();
    let due = server.timeline().rewind(now, interval);
    let Some(table) = waiting
        .into_iter()
        .min_by_key(|table| (before.get(&table.oid), table.oid))
        .filter(|table| before.get(&table.oid) <= Some(&due))
    else {
        return Ok(false);
    };
    let txn = store::begin(&*server.kv).await?;
    let mut starts: Starts = store::lock_record(&*txn, &key).await?.unwrap_or_default();
    if starts != before {
        return Ok(false);
    }
    starts.retain(|oid, started| *started > due || catalog.table(*oid).is_some());
    starts.insert(table.oid, now);
    store::put_record(&*txn, key, &starts)?;
    let database = catalog.database(table.database).map_or("", |own| &own.name);
    let description = format!(
        "expired rows of {} in database {database}",
        qualified(&catalog, table.schema, &table.name)
    );
    store::create(&*txn, Task::Expiry(ExpiryTask { table: table.oid }), description, None, server)
        .await?;
    txn.commit().await?;
    Ok(true)
}
