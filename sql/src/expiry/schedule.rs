//! Starts the jobs. `/system/expiry` has [`Starts`] as a record, and any node that finds a table due changes it.

use catalog::deparse::qualified;
use catalog::{Catalog, Oid, TableDescriptor};
use core_domain::kv::KvTransaction;
use core_domain::{Key, Timestamp};
use jobs::{ExpiryTask, Job, Task, store};
use session::Server;
use sql_base::records;
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::time::Duration;

/// In the whole cluster. More than one, so that a large table does not hold up the others.
const JOBS_MAX: usize = 2;
/// A job that has run for so long does not count against an owner without a job.
const TURN: Duration = Duration::from_secs(5);

/// When the last job of each table was started.
type Starts = BTreeMap<Oid, Timestamp>;

/// Starts a job for the next table that is due. Returns whether it has.
pub(super) async fn follow(
    server: &Server,
    reading: &dyn KvTransaction,
    active: &[Job],
) -> SqlResult<bool> {
    let interval = server.settings.current().duration("ttl_interval");
    let running = Vec::from_iter(active.iter().filter_map(|job| match &job.task {
        Task::Expiry(task) => Some(task.table),
        _ => None,
    }));
    let Some(catalog) = server.catalog.known().filter(|_| !interval.is_zero()) else {
        return Ok(false);
    };
    let expiring = catalog.tables().filter(|table| has_jobs(table, &catalog));
    let owners = BTreeMap::from_iter(expiring.map(|table| (table.oid, table.owner)));
    if owners.keys().all(|table| running.contains(table)) {
        return Ok(false);
    }
    let (key, now) = (Key::system("expiry"), server.kv.now().await?);
    let before: Starts = records::read_record(reading, &key).await?.unwrap_or_default();
    let due = server.timeline().rewind(now, interval);
    let next = next_table(&owners, &running, &before, due, server.timeline().rewind(now, TURN));
    let Some(table) = next.and_then(|oid| catalog.table(oid)) else {
        return Ok(false);
    };
    let txn = records::begin(&*server.kv).await?;
    let mut starts: Starts = records::lock_record(&*txn, &key).await?.unwrap_or_default();
    if starts != before {
        return Ok(false);
    }
    starts.retain(|oid, started| *started > due || catalog.table(*oid).is_some());
    starts.insert(table.oid, now);
    records::put_record(&*txn, key, &starts)?;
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

pub(super) fn has_jobs(table: &TableDescriptor, catalog: &Catalog) -> bool {
    table.expires_rows()
        && catalog
            .database(table.database)
            .is_some_and(|own| own.allow_connections && !own.is_template)
}

/// Owners take turns, and so do the tables of each. `owners` has the owner of each table whose rows expire.
///
/// A table is due if its last job was started by `due`. A job is slow if it was started by `slow`.
fn next_table(
    owners: &BTreeMap<Oid, Oid>,
    running: &[Oid],
    starts: &Starts,
    due: Timestamp,
    slow: Timestamp,
) -> Option<Oid> {
    let mut last_turns = BTreeMap::new();
    for (table, owner) in owners {
        let last = last_turns.entry(owner).or_insert(None);
        *last = starts.get(table).max(*last);
    }
    let recent = running.iter().filter(|table| starts.get(*table) > Some(&slow)).count();
    let has_job = |owner: &Oid| running.iter().any(|table| owners.get(table) == Some(owner));
    let ready = owners.iter().filter(|&(table, owner)| {
        !running.contains(table)
            && starts.get(table) <= Some(&due)
            && (running.len() < JOBS_MAX || recent < JOBS_MAX && !has_job(owner))
    });
    ready
        .min_by_key(|&(table, owner)| (last_turns[owner], starts.get(table)))
        .map(|(table, _)| *table)
}
