//! Measures the disk space of roles and databases.
//!
//! A table's size is what `pg_total_relation_size` says. That reads up to 16 MB of each index, which is too much for every second. So
//! each round asks the engines for their estimates, which cost no read, and adds a table's growth by those to its last reading. It
//! then reads the tables that are due, for a bounded time.

use crate::server::Server;
use crate::server::sizes::Sizes;
use catalog::keys::{IndexKeys, RowKeys};
use catalog::large_objects::Storage;
use catalog::{Catalog, DatabaseDescriptor, TableDescriptor};
use core_domain::services::Tracker;
use core_domain::{Span, TableId};
use executor::execution::groups_of;
use parking_lot::Mutex;
use sql_base::records;
use sql_base::resources::GroupId;
use sql_error::SqlResult;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a round is this many times its length, within `INTERVAL` and [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// After this long, a round begins no more readings.
const READING_TIME_MAX: Duration = Duration::from_millis(200);
/// A reading that takes longer, as of a range without a leader, is left to the estimate.
const READING_TIMEOUT: Duration = Duration::from_secs(2);
/// A table whose estimate has changed is read again after this many times the length of its last reading.
const CHANGED_FACTOR: u32 = 20;
/// The same for any other table. A commit changes no estimate if its rows went to disk earlier.
const UNCHANGED_FACTOR: u32 = 1000;
const UNCHANGED_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// The last reading of each table, and of each database's large objects.
#[derive(Default)]
pub(crate) struct TableSizes(Mutex<BTreeMap<Id, Reading>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Id {
    Table(TableId),
    LargeObjects(u32),
}

#[derive(Clone, Copy)]
struct Reading {
    bytes: u64,
    /// That of the engines at the time.
    estimate: u64,
    at: Instant,
    took: Duration,
}

impl Reading {
    fn is_due(&self, estimate: u64) -> bool {
        let interval = match estimate == self.estimate {
            true => (self.took * UNCHANGED_FACTOR).max(UNCHANGED_INTERVAL_MIN),
            false => self.took * CHANGED_FACTOR,
        };
        self.at.elapsed() >= interval
    }
}

#[derive(Clone, Copy)]
enum Object<'a> {
    Table(&'a Arc<TableDescriptor>),
    LargeObjects(&'a DatabaseDescriptor),
}

impl Object<'_> {
    fn id(self) -> Id {
        match self {
            Self::Table(table) => Id::Table(table.id),
            Self::LargeObjects(database) => Id::LargeObjects(database.oid),
        }
    }

    fn groups(self) -> Vec<GroupId> {
        match self {
            Self::Table(table) => groups_of(table).to_vec(),
            Self::LargeObjects(database) => vec![GroupId::Database(database.oid)],
        }
    }

    fn spans(self) -> Vec<Span> {
        match self {
            Self::Table(table) => {
                let indexes = table.secondary_indexes().map(|own| IndexKeys::new(table, own).all());
                indexes
                    .chain([RowKeys::new(table).span(), catalog::chunks::span(table.id)])
                    .collect()
            }
            Self::LargeObjects(database) => vec![Storage::of(database).span()],
        }
    }

    async fn read(self, server: &Server) -> SqlResult<u64> {
        let sizes = Sizes::new(server, &records::begin_reading(&*server.kv).await?).await?;
        let bytes = match self {
            Self::Table(table) => sizes.of_tables(vec![table]).await?,
            Self::LargeObjects(database) => sizes.of_large_objects(database).await?,
        };
        Ok(bytes as u64)
    }
}

pub(super) async fn follow(server: Weak<Server>, tracker: Tracker) {
    let mut pause = INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        let Some(server) = server.upgrade() else { return };
        let resources = &server.shared.resources;
        let catalog = resources.has_disk_limits().then(|| server.catalog.known()).flatten();
        let Some(catalog) = catalog else { continue };
        let limits = resources.limits().into_iter();
        let limited = limits.filter(|(_, (_, own))| own.disk_bytes.is_some()).map(|(id, _)| id);
        let (limited, began) = (BTreeSet::from_iter(limited), Instant::now());
        tracker.long_step(Box::pin(measure(&server, &catalog, &limited))).await;
        pause = (began.elapsed() * PAUSE_FACTOR).clamp(INTERVAL, PAUSE_MAX);
    }
}

/// The bytes of each of `groups`. Their limits go by the result from now on.
pub(super) async fn measure(
    server: &Server,
    catalog: &Catalog,
    groups: &BTreeSet<GroupId>,
) -> BTreeMap<GroupId, u64> {
    let tables = catalog.tables().filter(|table| !table.is_partitioned());
    let tables = tables.filter(|table| !catalog::temporary::is_temporary(table.oid));
    let large_objects = catalog.databases().map(|database| Object::LargeObjects(database));
    let mut objects = Vec::from_iter(tables.map(Object::Table).chain(large_objects));
    let existing = BTreeSet::from_iter(objects.iter().map(|object| object.id()));
    server.table_sizes.0.lock().retain(|id, _| existing.contains(id));
    objects.retain(|object| object.groups().iter().any(|group| groups.contains(group)));
    let estimates = estimates(server, &objects).await;
    let estimated = Vec::from_iter(objects.into_iter().zip(estimates));
    read_due(server, &estimated).await;

    let mut sizes = BTreeMap::from_iter(groups.iter().map(|group| (*group, 0)));
    let readings = server.table_sizes.0.lock();
    for (object, estimate) in estimated {
        let grown = |last: &Reading| last.bytes + estimate.saturating_sub(last.estimate);
        let bytes = readings.get(&object.id()).map_or(estimate, grown);
        for group in object.groups() {
            sizes.entry(group).and_modify(|sum| *sum += bytes);
        }
    }
    for (id, bytes) in &sizes {
        server.shared.resources.group(*id).set_disk_bytes(*bytes);
    }
    sizes
}

async fn estimates(server: &Server, objects: &[Object<'_>]) -> Vec<u64> {
    let spans = objects.iter().enumerate();
    let spans = spans.flat_map(|(at, object)| object.spans().into_iter().map(move |own| (at, own)));
    let (owners, spans): (Vec<usize>, Vec<Span>) = spans.unzip();
    let mut estimates = vec![0; objects.len()];
    for (span, bytes) in server.stored_bytes_of_all((0..).zip(spans).collect()).await.0 {
        if let Some(owner) = owners.get(span as usize) {
            estimates[*owner] += bytes;
        }
    }
    estimates
}

/// Those that were never read come first, and then the oldest readings.
async fn read_due(server: &Server, estimated: &[(Object<'_>, u64)]) {
    let last = |object: &Object<'_>| server.table_sizes.0.lock().get(&object.id()).copied();
    let mut due = estimated.to_vec();
    due.retain(|(object, estimate)| last(object).is_none_or(|last| last.is_due(*estimate)));
    due.sort_by_cached_key(|(object, _)| last(object).map(|last| last.at));
    let end = Instant::now() + READING_TIME_MAX;
    for (object, estimate) in due {
        let began = Instant::now();
        if began >= end {
            return;
        }
        let read = tokio::time::timeout(READING_TIMEOUT, object.read(server)).await;
        let (bytes, estimate) = match (read, last(&object)) {
            (Ok(Ok(bytes)), _) => (bytes, estimate),
            (_, Some(last)) => (last.bytes, last.estimate),
            (_, None) => (estimate, estimate),
        };
        let reading = Reading { bytes, estimate, at: began, took: began.elapsed() };
        server.table_sizes.0.lock().insert(object.id(), reading);
    }
}
