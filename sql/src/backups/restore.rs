//! The restore job.
//!
//! ```text
//! reserve   one transaction     storage ids that no table has
//! load      many transactions   the files in order, each batch together with the job's checkpoint
//! publish   one transaction     the catalog, the sequences, and the job's success (`publish.rs`)
//! ```
//!
//! Until the last commit no descriptor refers to the loaded rows. After a failure they are erased like a dropped table.

use super::publish::Publication;
use super::snapshot::Snapshot;
use super::{chains, export};
use async_trait::async_trait;
use backup::{BackupError, Chain, Destination, Part, Rows};
use bytes::{BufMut, BytesMut};
use catalog::Catalog;
use core_domain::key::TABLE_PREFIX;
use core_domain::{Key, KvTransaction, KvWrites, Span, TableId, TxnSettings, Value, WaitPolicy};
use futures::{StreamExt, TryStreamExt, stream};
use jobs::{JobKind, PATIENCE, Progress, RestoreTask, Run, Task};
use schema_changes::restore::{self, Reservation, Selection, Source};
use schema_changes::{CatalogChange, CatalogUpdate};
use session::Server;
use sql_base::records::{self, write};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

/// A transaction ends with the file that takes it past this. After a failure at most so much is loaded again.
const BATCH_RAW_BYTES: u64 = 256 << 20;
/// The least with which a transaction sends long parts, which the replicas ingest.
const TRANSACTION_MEMORY: u64 = 32 << 20;
const FILES_AT_ONCE: usize = 3;
const TABLE_PREFIX_BYTES: usize = 9;

/// The new storage id of each selected table, by its id in the backup.
type Storage = BTreeMap<TableId, TableId>;

pub(crate) struct RestoreJob;

#[async_trait]
impl JobKind<Server, RestoreTask> for RestoreJob {
    async fn carry_out(&self, task: RestoreTask, run: &Arc<Run<Server>>) -> SqlResult<()> {
        carry_out(task, run).await
    }

    async fn clean_up(
        &self,
        task: &RestoreTask,
        _: &Run<Server>,
        txn: &dyn KvTransaction,
        _: &SqlError,
    ) -> SqlResult<()> {
        clean_up(task, txn)
    }
}

async fn carry_out(mut task: RestoreTask, run: &Run<Server>) -> SqlResult<()> {
    let destination = run.server.open_destination(&task.url)?.with_patience(PATIENCE);
    let restored = restore(&mut task, run, &destination).await;
    if let Err(error) = &restored {
        chains::note_bad_file(&run.server, &destination, Some(task.chain), error).await;
    }
    restored
}

async fn restore(
    task: &mut RestoreTask,
    run: &Run<Server>,
    destination: &Destination,
) -> SqlResult<()> {
    let chain =
        Chain::list(destination, task.chain).await?.filter(|chain| chain.end() >= Some(task.at));
    let chain =
        chain.ok_or_else(|| BackupError::Empty(format!("{} for that time any more", task.url)))?;
    let parts = chain.parts(destination, task.at).await?;
    let snapshot = &Snapshot::read(destination, &chain, &parts, task.at).await?;
    let (selection, search_path) = (task.selection.clone(), task.search_path.clone());
    let is_own = snapshot.cluster == export::cluster_name(&run.server);
    let source =
        &Source::new(&snapshot.catalog, &selection, &search_path, is_own, binder::objects_used)?;
    let reservation = &match task.reservation.clone() {
        Some(reservation) => reservation,
        None => reserve(task, run, snapshot, source).await?,
    };
    if selection == Selection::Cluster {
        let txn = records::begin_reading(&*run.server.kv).await?;
        let trial = Publication { task, run, snapshot, source, reservation };
        trial.expect_no_large_objects(&*txn).await?;
    }
    for group in reservation.groups() {
        run.server.kv.split_at(&Key::group_start(group)).await?;
    }
    load(task, run, destination, parts, &source.storage(reservation)).await?;
    run.server.kv.advance_oracle(task.at).await?;
    let publication = Publication { task, run, snapshot, source, reservation };
    match selection {
        Selection::Cluster => publication.publish_cluster().await,
        _ => publication.publish_copies().await,
    }
}

fn clean_up(task: &RestoreTask, txn: &dyn KvWrites) -> SqlResult<()> {
    Ok(task
        .reservation
        .iter()
        .flat_map(Reservation::spans)
        .try_for_each(|span| txn.drop_span(&span))?)
}

pub(super) fn begin_change(task: &RestoreTask, catalog: &Catalog) -> SqlResult<CatalogChange> {
    if catalog.role(task.role).is_none() {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            "the role that started the restore was dropped",
        ));
    }
    Ok(CatalogChange::new(catalog, task.database, task.role, &task.search_path))
}

async fn reserve(
    task: &mut RestoreTask,
    run: &Run<Server>,
    snapshot: &Snapshot,
    source: &Source<'_>,
) -> SqlResult<Reservation> {
    let txn = records::begin(&*run.server.kv).await?;
    let make = |newest: &Catalog| reserve_in(task, newest, run, snapshot, source);
    let (_, reservation) = run.server.change_catalog(&*txn, make).await?;
    task.reservation = Some(reservation.clone());
    commit(task, run, &*txn).await.map(|()| reservation)
}

fn reserve_in(
    task: &RestoreTask,
    catalog: &Catalog,
    run: &Run<Server>,
    snapshot: &Snapshot,
    source: &Source<'_>,
) -> SqlResult<(CatalogUpdate, Reservation)> {
    let mut change = begin_change(task, catalog)?;
    let reservation = restore::reserve(&mut change, source)?;
    // What would fail at the end fails now, before any row is read.
    let trial = Publication { task, run, snapshot, source, reservation: &reservation };
    trial.change(change.catalog())?;
    // Any stored text may call what older nodes cannot bind.
    if snapshot.data_format > run.server.config.cluster_view.cluster_version().active() {
        run.server.require_feature(core_domain::Feature::LateSql)?;
    }
    Ok((change.finish(), reservation))
}

/// Commits `txn` together with the state of this task.
async fn commit(task: &RestoreTask, run: &Run<Server>, txn: &dyn KvTransaction) -> SqlResult<()> {
    let mut job = run.lock(txn).await?;
    job.task = Task::Restore(task.clone());
    run.save(txn, job)?;
    txn.commit().await?;
    Ok(())
}

async fn load(
    task: &mut RestoreTask,
    run: &Run<Server>,
    destination: &Destination,
    mut parts: Vec<Part>,
    storage: &Storage,
) -> SqlResult<()> {
    let spans: Vec<Span> =
        storage.keys().map(|table| Span::prefix(Key::table_prefix(*table))).collect();
    parts.retain(|part| spans.iter().any(|span| part.overlaps(span)));
    let all_bytes: u64 = parts.iter().map(|part| part.file.bytes).sum();
    let (loaded, mut rest) = parts.split_at(
        parts.partition_point(|part| Some((part.link.end, part.number)) <= task.checkpoint),
    );
    let mut bytes: u64 = loaded.iter().map(|part| part.file.bytes).sum();
    while let Some(batch) = rest.split_off(..batch_length(rest)).filter(|batch| !batch.is_empty()) {
        let txn = records::begin(&*run.server.kv).await?;
        txn.configure(TxnSettings {
            memory_bytes_max: Some(TRANSACTION_MEMORY),
            ..TxnSettings::default()
        });
        let reads: Vec<_> =
            batch.iter().map(|part| Rows::read(destination, part, task.at)).collect();
        let mut files = stream::iter(reads).buffered(FILES_AT_ONCE);
        for part in batch {
            let mut began = Instant::now();
            for page in files.try_next().await?.into_iter().flatten() {
                let (rows, size) = relocate(page?, storage);
                apply(&*txn, rows, part.link.is_full()).await?;
                run.pace(began, size).await;
                began = Instant::now();
            }
            bytes += part.file.bytes;
            *run.progress.lock() =
                Progress { fraction: (bytes as f64 / all_bytes as f64).min(0.99), bytes };
            task.checkpoint = Some((part.link.end, part.number));
        }
        insert(&*txn, core_domain::PackedRows::default()).await?;
        commit(task, run, &*txn).await?;
    }
    // Publishing the tables may scan them, for the last numbers of their sequences.
    run.tracker.begin_long_step();
    Ok(())
}

/// How many of `parts` the next transaction loads: files of the full backup or of increments, never both.
fn batch_length(parts: &[Part]) -> usize {
    let mut bytes = 0;
    let fits = |part: &&Part| {
        let had_room = bytes < BATCH_RAW_BYTES;
        bytes += part.file.raw_bytes;
        had_room && part.link.is_full() == parts[0].link.is_full()
    };
    parts.iter().take_while(fits).count()
}

/// The rows of the selected tables under their new keys, in one fresh buffer, and the size of that.
pub(super) fn relocate(
    mut page: Vec<(Key, Option<Value>)>,
    storage: &Storage,
) -> (Vec<(Key, Option<Value>)>, usize) {
    page.retain(|(key, _)| key.table().is_some_and(|table| storage.contains_key(&table)));
    let size =
        page.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Value::len)).sum();
    let mut buffer = BytesMut::with_capacity(size);
    for (key, value) in &mut page {
        buffer.put_u8(TABLE_PREFIX);
        buffer.put_u64(storage[&key.table().unwrap_or_default()].to_u64());
        buffer.put_slice(&key.as_slice()[TABLE_PREFIX_BYTES..]);
        *key = Key::from(buffer.split().freeze());
        if let Some(value) = value {
            buffer.put_slice(value);
            *value = buffer.split().freeze();
        }
    }
    (page, size)
}

async fn apply(
    txn: &dyn KvTransaction,
    rows: Vec<(Key, Option<Value>)>,
    is_full: bool,
) -> SqlResult<()> {
    if rows.is_empty() {
        return Ok(());
    }
    if is_full {
        insert(txn, rows.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
            .await?;
    } else {
        write(txn, rows)?;
    }
    Ok(txn.spill().await?)
}

/// Without rows, it waits for those before.
async fn insert(txn: &dyn KvWrites, rows: core_domain::PackedRows) -> SqlResult<()> {
    match txn.insert(rows, WaitPolicy::Wait(None)).await? {
        // The node that has taken the job over was faster.
        Some(key) => Err(SqlError::new(
            sqlstate::SERIALIZATION_FAILURE,
            format!("{key} has been restored already"),
        )),
        None => Ok(()),
    }
}
