//! What a backup does about keys whose range is unavailable.
//!
//! | The keys belong to | The backup |
//! |---|---|
//! | A table | Waits, and then fails with the table's name |
//! | The copy that a job's schema change has staged | Waits, and then fails |
//! | A table that was dropped since the last backup | Ends the chain: a restore to a time before the drop would lack rows |
//! | No table | Goes on after them |
//!
//! Keys that were dropped before the last backup are not asked for.

use core_domain::dropped::{dropped_rows, dropped_span, kept_rows};
use core_domain::history::{Export, ExportPage};
use core_domain::{
    Key, KvStore, KvTransaction, RangeId, ReadAt, Span, StatementMode, Timestamp, TxnOptions,
};
use jobs::{Run, Task, persistently, store};
use session::Server;
use session::server::catalog_cache;
use sql_base::records;
use sql_error::{About, SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a backup waits for a table of which no replica answers. One that only lacks a leader gets [`PATIENCE`].
const MISSING_TABLE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long it waits for a dropped table. An election takes less.
const DROPPED_TABLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The next page of `export`.
///
/// # Errors
/// 58030 with the name of a table that cannot be read; 72000 if the chain has to end.
pub(super) async fn export_page(run: &Run<Server>, export: &Export) -> SqlResult<ExportPage> {
    let (kv, began) = (&*run.server.kv, Instant::now());
    let attempt = || async {
        let error = match kv.export(export.clone()).await {
            Ok(page) => return Ok(page),
            Err(error) => SqlError::from(error),
        };
        if !matches!(error.about, Some(About::Range(_))) || export.span.start.is_system() {
            return Err(error);
        }
        let next = next_needed_key(kv, export, error, began.elapsed()).await?;
        let rest = next.filter(|next| export.span.contains(next)).map(|next| {
            Export::new(Span::new(next, export.span.end.clone()), export.after, export.upto)
        });
        Ok(ExportPage { rest, ..ExportPage::default() })
    };
    persistently(attempt).await
}

/// Where the backup goes on, if it can do without the first key of `export`, at which it has got `error` for `waited`.
async fn next_needed_key(
    kv: &dyn KvStore,
    export: &Export,
    mut error: SqlError,
    waited: Duration,
) -> SqlResult<Option<Key>> {
    let key = &export.span.start;
    let has_no_replica = error.about == Some(About::Range(RangeId(0)));
    let reading = read_at(kv, export.upto).await?;
    let tables = tables(&*reading).await?;
    if let Some((_, name)) = tables.iter().find(|(span, _)| span.contains(key)) {
        error.message = format!("cannot back up table {name}: {}", error.message);
        error.hint = Some("Bring its nodes back. If it is lost for good, drop it.".to_owned());
        if has_no_replica && waited >= MISSING_TABLE_TIMEOUT {
            error.about = None;
        }
        return Err(error);
    }
    let mut needed = dropped_at(kv, export.upto).await?;
    if needed.iter().any(|span| span.contains(key)) {
        let reason = "the last changes of a dropped table cannot be read";
        let ends_chain = waited >= DROPPED_TABLE_TIMEOUT;
        return Err(if ends_chain {
            SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, reason)
        } else {
            error
        });
    }
    needed.extend(tables.into_iter().map(|(span, _)| span));
    // A restore and a schema change commit their rows before the catalog names their storage.
    let jobs = store::active(&*reading).await?;
    needed.extend(jobs.iter().flat_map(|job| job.task.staged_spans()).cloned());
    if !has_no_replica
        || needed.iter().any(|span| span.contains(key))
        || jobs.iter().any(|job| matches!(job.task, Task::Restore(_)))
    {
        return Err(error);
    }
    Ok(needed.into_iter().map(|span| span.start).filter(|start| start > key).min())
}

async fn read_at(kv: &dyn KvStore, at: Timestamp) -> SqlResult<Arc<dyn KvTransaction>> {
    let options = TxnOptions { read_only: true, as_of: Some(at), ..TxnOptions::default() };
    let txn = kv.begin(options).await?;
    txn.begin_statement(StatementMode::Strong).await?;
    Ok(txn)
}

/// The spans that were dropped and not yet erased at `at`, in key order.
///
/// # Errors
/// 72000 if garbage collection has passed `at`.
pub(crate) async fn dropped_at(kv: &dyn KvStore, at: Timestamp) -> SqlResult<Vec<Span>> {
    let (txn, mut spans) = (read_at(kv, at).await?, Vec::new());
    for rows in [dropped_rows(), kept_rows()] {
        for (key, value) in records::scan(&*txn, rows).await? {
            spans.push(dropped_span(&key, &value)?);
        }
    }
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    Ok(spans)
}

/// The keys and the qualified name of each table.
async fn tables(txn: &dyn KvTransaction) -> SqlResult<Vec<(Span, String)>> {
    let catalog = catalog_cache::load(txn, ReadAt::Snapshot).await?;
    let catalog = catalog.ok_or_else(|| SqlError::internal("the catalog is gone"))?;
    Ok(Server::table_spans_in(&catalog))
}
