//! The part of a read that goes through the column cache.

use super::Reader;
use crate::columns::{ColumnScan, Columns, Query, Step};
use crate::rows::operator::BATCH_ROWS;
use crate::rows::{Batch, QueryContext};
use crate::runtime_filter::RuntimeFilter;
use expr::Expr;
use settings::ColumnCacheMode;
use sql_base::SqlResult;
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
    /// The next rows, for a caller that is likely to read to the end. After `None` it must call [`fill`](Self::fill).
    /// It may apply `filters`, each of which has the position of its column. They must be the same at every call.
    pub async fn cached(
        &mut self,
        context: &QueryContext,
        by: Use,
        filters: &[(usize, Arc<RuntimeFilter>)],
    ) -> SqlResult<Option<Columns>> {
        if self.cursor.is_none() && self.is_worth_caching(context, by) {
            self.open(context).await?;
            self.begin_column_scan(context, filters);
        }
        let (Some(scan), Some(cursor)) = (&mut self.columns, &mut self.cursor) else {
            return Ok(None);
        };
        let shared = context.shared_scan.as_ref().filter(|own| own.is_of(&self.node));
        while self.hits.left() == 0 && cursor.is_at_end() {
            let step = scan.next(context).await?;
            let rows = if let Step::Columns(columns) = &step { columns.rows } else { 0 };
            cursor.count_cached(&context.exec, std::mem::take(&mut scan.counts), rows);
            match (step, shared) {
                (Step::Columns(_), _) if rows == 0 => {}
                (Step::Columns(columns), _) => {
                    self.report(context);
                    return Ok(Some(columns));
                }
                (Step::Rows(span), _) => cursor.read_instead(vec![span]),
                (Step::End, Some(shared)) if shared.refill(cursor).await => {
                    scan.add(cursor.take_spans());
                }
                (Step::End, _) => break,
            }
        }
        self.report(context);
        Ok(None)
    }

    /// The same as rows.
    pub(super) async fn cached_rows(&mut self, context: &QueryContext) -> Batch {
        let columns = match self.undecoded.take() {
            None => self.cached(context, Use::Rows, &[]).await?,
            undecoded => undecoded,
        };
        let (Some(mut columns), Some(scan)) = (columns, &self.columns) else { return Ok(None) };
        self.undecoded = columns.split_off(BATCH_ROWS);
        scan.query.rows_of(&columns).map(Some)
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
            && exec.host.shared().columns.capacity() > 0;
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

    /// Takes over the spans of the cursor that was just opened.
    fn begin_column_scan(
        &mut self,
        context: &QueryContext,
        filters: &[(usize, Arc<RuntimeFilter>)],
    ) {
        let needed = self.needed_ordinals();
        let (Some(cursor), Some(filter)) = (&mut self.cursor, &self.filter) else { return };
        let condition = (filter.stored.clone(), filter.of_row.as_ref().map(|rest| &rest.expr));
        let (code, output) = (filter.code.clone(), self.plan.columns.clone());
        let query = Query::new(code, output, condition, filters, &context.eval.borrow());
        let mut scan = Box::new(ColumnScan::new(query, needed));
        scan.add(cursor.take_spans());
        self.columns = Some(scan);
    }
}
