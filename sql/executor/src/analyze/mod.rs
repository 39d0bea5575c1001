//! ANALYZE. It reads the newest committed rows and the transaction's own. It takes no locks, and a
//! SERIALIZABLE transaction does not validate these reads. COMMIT stores the results.

pub mod rewritten;

use crate::execution::{ExecContext, cut_span, readers_max};
use crate::statistics::sample::{Request, Sample};
use catalog::keys::RowKeys;
use catalog::{ColumnId, Oid, Securable, TableDescriptor};
use core_domain::{KvTransaction, ReadAt, ScanOptions, TxnOptions};
use plan::MaintainedTable;
use sql_base::cpu::supervised;
use sql_base::memory::Kept;
use sql_error::{Severity, SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use tokio::task::JoinSet;

/// So many rows are read in key order, which makes the statistics of smaller tables repeatable. The rest is read on all cores.
const ORDERED_ROWS_MAX: u64 = 100_000;

/// Analyzes `tables`, or all of the database if there are none. System relations are skipped.
pub async fn analyze(
    tables: &[MaintainedTable],
    verbose: bool,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let shared = ctx.host.shared();
    let txn = match ctx.txn.options().as_of {
        None => ctx.txn.clone(),
        // Statistics describe the present.
        Some(_) => shared.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?,
    };
    for (table, columns) in targets(tables, ctx) {
        if !may_maintain(table.oid, "analyze", ctx) {
            continue;
        }
        let kept = Kept::new();
        let _sampling = columns.is_empty().then(|| shared.statistics.activity.sampling(table.id));
        let sample = take_sample(table, &txn, &kept, ctx).await?;
        let previous = ctx.host.uncommitted().lock().visible(&shared.statistics, table.id);
        let request = Request { columns, is_automatic: false, previous };
        let analysis = sample.analyze(&request, || ctx.check_cancel())?;
        if verbose {
            let (name, rows) = (&table.name, analysis.statistics.rows);
            let text =
                format!("\"{name}\": {} rows in sample, {rows} total rows", sample.kept_rows());
            let mut notice = SqlError::notice(text);
            notice.severity = Severity::Info;
            ctx.notice(notice);
        }
        ctx.host.uncommitted().lock().add(&shared.statistics, analysis);
    }
    Ok(())
}

/// Whether the role has MAINTAIN on the table, or owns the database. If not, the client is warned that the table is skipped.
pub(crate) fn may_maintain(table: Oid, action: &str, ctx: &ExecContext) -> bool {
    let (table, rights) = (Securable::Relation(table), ctx.host.rights());
    let may = rights.has(catalog::Privileges::MAINTAIN, table, &ctx.catalog)
        || rights.owns(Securable::Database(ctx.database), &ctx.catalog);
    if !may {
        let (_, name) = ctx.catalog.describe(table);
        ctx.notice(SqlError::warning(
            sqlstate::WARNING,
            format!("skipping \"{name}\" --- only table or database owner can {action} it"),
        ));
    }
    may
}

fn targets<'a>(
    tables: &'a [MaintainedTable],
    ctx: &'a ExecContext,
) -> Vec<(&'a Arc<TableDescriptor>, &'a [ColumnId])> {
    if tables.is_empty() {
        return ctx.catalog.tables_of(ctx.database).map(|table| (table, &[][..])).collect();
    }
    tables.iter().filter_map(|t| Some((ctx.catalog.table(t.oid)?, &t.columns[..]))).collect()
}

async fn take_sample(
    table: &Arc<TableDescriptor>,
    txn: &Arc<dyn KvTransaction>,
    kept: &Kept,
    ctx: &ExecContext,
) -> SqlResult<Sample> {
    let now = ctx.host.shared().kv.now().await?;
    let options = ScanOptions { read_at: ReadAt::Sample(now), ..ScanOptions::default() };
    let mut sample = Sample::new(table.clone(), now);
    let mut reserved = 0;
    let mut offer = |sample: &mut Sample, page, span| -> SqlResult<_> {
        ctx.check_cancel()?;
        let rest = sample.offer_page(page, span)?;
        kept.bytes(sample.kept_bytes().saturating_sub(reserved))?;
        reserved = reserved.max(sample.kept_bytes());
        Ok(rest)
    };
    let mut span = RowKeys::new(table).span();
    while sample.offered_rows() < ORDERED_ROWS_MAX {
        let page = txn.scan_spans(std::slice::from_ref(&span), options, None).await?;
        let Some(rest) = offer(&mut sample, page, span)? else { return Ok(sample) };
        span = rest;
    }
    let (readers, mut reads) = (readers_max(ctx), JoinSet::new());
    let mut unread = cut_span(&span, readers, options.read_at, &**txn).await?;
    loop {
        while reads.len() < readers
            && let Some(span) = unread.pop()
        {
            let txn = txn.clone();
            reads.spawn(supervised(async move {
                (txn.scan_spans(std::slice::from_ref(&span), options, None).await, span)
            }));
        }
        let Some(read) = reads.join_next().await else { return Ok(sample) };
        let (page, span) = read.map_err(|error| SqlError::internal(format!("ANALYZE: {error}")))?;
        unread.extend(offer(&mut sample, page?, span)?);
    }
}
