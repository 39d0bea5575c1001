//! The part of a read that goes through the column cache.

use super::{Reader, refill};
use crate::access::Cursor;
use crate::execution::{BATCH_ROWS, Batch, ColumnRead, ColumnScan, QueryContext, ScanStep};
use expr::Expr;
use plan::physical::Node;
use settings::ColumnCacheMode;
use sql_error::SqlResult;
use std::sync::Arc;

/// A smaller table is read as rows about as fast.
const TABLE_ROWS_MIN: f64 = 1000.0;
/// Of the default that rows older than a column read. It is not stored, so the size of a segment's rows does not bound it.
const MISSING_BYTES_MAX: usize = 256;

/// What the caller makes of the columns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Use {
    Arrays,
    Rows,
}

impl Reader {
    /// For a caller that is likely to read to the end. If the read has not begun and the column cache is worth using, gives up its
    /// spans for a scan of the cache.
    pub async fn begin_cached(
        &mut self,
        context: &QueryContext,
        by: Use,
    ) -> SqlResult<Option<ColumnRead<'_>>> {
        if self.cursor.is_some() || !self.is_worth_caching(context, by) {
            return Ok(None);
        }
        self.open(context).await?;
        let needed = self.needed_ordinals();
        let (Some(cursor), Some(filter)) = (&mut self.cursor, &self.filter) else {
            return Ok(None);
        };
        Ok(Some(ColumnRead {
            code: filter.code.clone(),
            spans: cursor.take_spans(),
            output: self.plan.columns.clone(),
            needed,
            stored: filter.stored.clone(),
            rest: filter.of_row.as_ref().map(|rest| &rest.expr),
        }))
    }

    /// Advances that scan until it holds rows. If it holds none afterwards, the caller must call [`fill`](Self::fill).
    pub async fn advance_cached(
        &mut self,
        scan: &mut dyn ColumnScan,
        context: &QueryContext,
    ) -> SqlResult<()> {
        if let Some(cursor) = self.cursor.as_mut().filter(|_| self.hits.left() == 0) {
            advance(scan, cursor, &self.node, context).await?;
        }
        self.report(context);
        Ok(())
    }

    /// Both steps, for a caller that wants rows.
    pub(super) async fn cached_rows(&mut self, context: &QueryContext) -> Batch {
        if let Some(read) = self.begin_cached(context, Use::Rows).await? {
            let scan = context.exec.vectorized().scan_columns(read, context);
            self.columns = Some(scan);
        }
        let (Some(scan), Some(cursor)) = (&mut self.columns, &mut self.cursor) else {
            return Ok(None);
        };
        let mut rows = scan.take_rows(BATCH_ROWS)?;
        if rows.is_none() && self.hits.left() == 0 {
            advance(scan.as_mut(), cursor, &self.node, context).await?;
            rows = scan.take_rows(BATCH_ROWS)?;
        }
        self.report(context);
        Ok(rows)
    }

    /// Whether it has used the cache, or might if it began now.
    pub(super) fn may_use_cache(&self) -> bool {
        self.columns.is_some() || (self.cursor.is_none() && self.plan.access.is_whole_table())
    }

    fn is_worth_caching(&self, context: &QueryContext, by: Use) -> bool {
        let (plan, exec) = (&self.plan, &context.exec);
        let width = plan.table.columns.len();
        // The hidden row id is no column.
        let is_cacheable = |ordinal: &usize| {
            let column = plan.table.columns.get(*ordinal);
            column.is_some_and(|own| own.missing.as_ref().map_or(0, Vec::len) <= MISSING_BYTES_MAX)
        };
        let is_possible = self.plan.access.is_whole_table()
            && !plan.table.has_xmin()
            && self.needed_ordinals().iter().all(is_cacheable)
            && !plan.filter.iter().any(|filter| filter.is_volatile() || filter.calls_routine())
            && !exec.is_for_later()
            && exec.txn.committed().is_some()
            && exec.vectorized().column_cache_capacity() > 0;
        // A copy of the whole table, such as a dump, gains nothing.
        let is_copy = by == Use::Rows && plan.filter.is_none() && plan.columns.len() == width;
        let is_large = || {
            let statistics = exec.host.shared().statistics.of(&plan.table);
            statistics.is_some_and(|own| own.rows >= TABLE_ROWS_MIN)
        };
        is_possible
            && match exec.host.effective().column_cache {
                ColumnCacheMode::Auto => !is_copy && is_large(),
                ColumnCacheMode::On => true,
                ColumnCacheMode::Off => false,
            }
    }

    fn needed_ordinals(&self) -> Vec<usize> {
        let of_filter = self.plan.filter.iter().flat_map(Expr::columns);
        self.plan.columns.iter().copied().chain(of_filter).collect()
    }
}

/// Stops when `scan` holds rows, when `cursor` has a span to read in its place, or at the end.
async fn advance(
    scan: &mut dyn ColumnScan,
    cursor: &mut Cursor,
    node: &Arc<Node>,
    context: &QueryContext,
) -> SqlResult<()> {
    let shared = context.shared_scan.as_ref().filter(|own| own.is_of(node));
    while cursor.is_at_end() {
        let step = scan.next(context).await?;
        let rows = if let ScanStep::Selected(rows) = step { rows } else { 0 };
        cursor.count_cached(&context.exec, scan.take_counts(), rows);
        match (step, shared) {
            (ScanStep::Selected(0), _) => {}
            (ScanStep::Rows(span), _) => cursor.read_instead(vec![span]),
            (ScanStep::End, Some(shared)) if refill(cursor, shared).await => {
                scan.add(cursor.take_spans());
            }
            (ScanStep::Selected(_) | ScanStep::End, _) => break,
        }
    }
    Ok(())
}
