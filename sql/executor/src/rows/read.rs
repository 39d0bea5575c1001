//! Reads a table. The filter runs on the stored bytes as far as it can; a row is decoded only as far as it passes.

mod cached;

pub use cached::Use;

use super::read_sizes::ReadSizes;
use crate::access::{Cursor, EntryFilter};
use crate::calls;
use crate::execution::{Batch, ColumnScan, Operator, QueryContext, SharedScan};
use crate::hits::{Hit, Hits};
use crate::stored_filter::StoredFilter;
use crate::table_code::TableCode;
use async_trait::async_trait;
use datum::Datum;
use expr::work::STEP;
use expr::{Expr, Needs, Volatility};
use plan::conditions::{fill_in_constants, reads};
use plan::physical::{Division, Node, Read};
use sql_base::Row;
use sql_base::memory::{batch_bytes_max, null_row};
use sql_error::{SqlError, SqlResult};
use std::sync::{Arc, OnceLock};

/// The first page has as many rows as are wanted; each further one at most this many times more.
const PAGE_GROWTH: usize = 4;
const FIRST_PAGE_ROWS_MAX: usize = 1024;
const PAGE_ROWS_MAX: usize = 8192;
/// The arms of a merge divide that among them, down to this.
const SHARED_PAGE_ROWS_MIN: usize = 32;
/// A batch with more rows gets room for all that are expected.
const FEW_ROWS: usize = 4;

pub struct Reader {
    node: Arc<Node>,
    plan: Arc<Read>,
    /// Both `None` until it is first positioned.
    cursor: Option<Cursor>,
    filter: Option<Filter>,
    /// Whether `filter` is right for later runs too. `None` until the first rewind.
    keeps_filter: Option<bool>,
    /// If it reads through the column cache. The cursor then gets only the spans that this cannot serve.
    columns: Option<Box<dyn ColumnScan>>,
    hits: Hits,
    page_sizes: ReadSizes,
    /// The current row by ordinal, then its hidden id.
    scratch: Row,
}

struct Filter {
    code: Arc<TableCode>,
    stored: Arc<StoredFilter>,
    of_entries: OnceLock<Option<Arc<EntryFilter>>>,
    /// What is left to test of a stored row.
    of_row: Option<Condition>,
    /// For an index entry, and for a row with external values. It is made when it is first needed.
    whole: OnceLock<Option<Condition>>,
}

struct Condition {
    expr: Expr,
    ordinals: Vec<usize>,
    calls_routine: bool,
}

impl Condition {
    fn new(mut expr: Expr, context: &QueryContext) -> Self {
        let calls_routine = context.exec.calls_routines && expr.calls_routine();
        // A volatile function may change a setting that a stable one reads.
        if !context.exec.calls_routines && !expr.is_volatile() {
            fill_in_constants(&mut expr, &context.eval.borrow());
        }
        Self { ordinals: expr.columns(), calls_routine, expr }
    }
}

impl Reader {
    pub fn new(node: &Arc<Node>, plan: &Arc<Read>) -> Self {
        Self {
            node: node.clone(),
            plan: plan.clone(),
            cursor: None,
            filter: None,
            keeps_filter: None,
            columns: None,
            hits: Hits::default(),
            page_sizes: ReadSizes::default(),
            scratch: null_row(plan.table.columns.len() + 1),
        }
    }

    /// Begins anew, with the keys that these left rows of a lookup join give.
    pub fn seek<'r>(
        &mut self,
        context: &QueryContext,
        rows: impl Iterator<Item = &'r [Datum]> + Clone,
    ) -> SqlResult<()> {
        let (exec, eval) = (&context.exec, context.eval.borrow());
        let filter = match &mut self.filter {
            Some(filter) => filter,
            None => {
                let (code, whole) = (exec.code(&self.plan.table)?, self.plan.filter.as_ref());
                let (stored, rest) =
                    StoredFilter::split(whole, Some(&self.plan.columns), &code, &eval);
                self.filter.insert(Filter {
                    code,
                    stored: Arc::new(stored),
                    of_row: rest.map(|rest| Condition::new(rest, context)),
                    of_entries: OnceLock::new(),
                    whole: OnceLock::new(),
                })
            }
        };
        let mut cursor =
            Cursor::for_rows(&self.plan.access, &filter.code, rows, &eval, exec.read_at)?;
        cursor.push_down(filter.stored.clone());
        let of_entries = || cursor.entry_filter_of(self.plan.filter.as_ref(), &eval);
        cursor.entry_filter = filter.of_entries.get_or_init(of_entries).clone();
        cursor.prefetched.clone_from(&context.prefetched);
        (self.cursor, self.hits) = (Some(cursor), Hits::default());
        self.page_sizes = ReadSizes::default();
        Ok(())
    }

    async fn open(&mut self, context: &QueryContext) -> SqlResult<()> {
        match context.key_rows.as_ref().filter(|_| has_key_columns(&self.plan)) {
            Some(rows) => self.seek(context, rows.iter().map(Vec::as_slice))?,
            None => self.seek(context, [&[][..]].into_iter())?,
        }
        if self.plan.division != Division::Whole
            && let Some(cursor) = &mut self.cursor
        {
            let outside = || SqlError::internal("a divided read is outside its run");
            cursor.read_instead(context.fragment.as_ref().ok_or_else(outside)?.share(&self.node));
        }
        // Of an access without spans to share, the first reader reads everything.
        if let Some(shared) = context.shared_scan.as_ref().filter(|own| own.is_of(&self.node))
            && let Some(cursor) = &mut self.cursor
            && !Box::pin(shared.join(|| cursor.take_spans(), &context.exec)).await?
        {
            cursor.read_instead(Vec::new());
        }
        Ok(())
    }

    /// Makes sure that `hits` has been read. False if there was nothing left to read.
    async fn read_page(&mut self, context: &QueryContext, wanted: usize) -> SqlResult<bool> {
        if self.cursor.is_none() {
            self.open(context).await?;
        }
        let Some(cursor) = self.cursor.as_mut().filter(|_| self.hits.left() == 0) else {
            return Ok(true);
        };
        if let Some(shared) = context.shared_scan.as_ref().filter(|own| own.is_of(&self.node))
            && cursor.is_at_end()
            && !Box::pin(refill(cursor, shared)).await
        {
            return Ok(false);
        }
        // In a cursor, other statements may have run since the last page.
        if context.exec.is_for_later() {
            cursor.go_on_at(context.exec.read_at);
        }
        let wanted = wanted.min(FIRST_PAGE_ROWS_MAX);
        let share = (PAGE_ROWS_MAX / context.open_reads).max(SHARED_PAGE_ROWS_MIN);
        let rows_max = self.page_sizes.next(context, wanted, PAGE_GROWTH, share);
        let removed_before = cursor.counts.removed;
        let hits = cursor.hits(&context.exec, rows_max).await?;
        if cursor.entry_filter.is_some() {
            self.page_sizes.count((cursor.counts.removed - removed_before) as usize, 0);
        }
        Ok(hits.map(|hits| self.hits = hits).is_some())
    }

    /// Hands up to `wanted` rows of one page to `sink`, with room to decode them by ordinal, and returns how many. `None`
    /// if there was nothing left to read. For [`Use::Rows`], the values of the output may be external.
    pub async fn fill(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        by: Use,
        mut sink: impl FnMut(&Hit<'_>, &mut [Datum]) -> SqlResult<()> + Send,
    ) -> SqlResult<Option<usize>> {
        let has_read = self.read_page(context, wanted).await?;
        let (Some(cursor), Some(filter), true) = (&mut self.cursor, &self.filter, has_read) else {
            return Ok(None);
        };
        let eval = context.eval.borrow();
        eval.charge(STEP * self.hits.left().min(wanted))?;
        let (mut given, mut bytes, bytes_max) = (0, 0, batch_bytes_max());
        let (unread, plan) = (self.hits.left(), &self.plan);
        let output = plan.columns.iter().copied().filter(|_| by == Use::Arrays);
        let needs = || Needs::of(&plan.filter).and_columns(output);
        self.hits.prepare(&filter.code, Some(&filter.stored), context.values(), needs).await?;
        while given < wanted
            && bytes < bytes_max
            && let Some(hit) = self.hits.take(&filter.code)?
        {
            let whole = || plan.filter.clone().map(|whole| Condition::new(whole, context));
            let rest = match hit.row() {
                Some(row) if !row.has_externals() => &filter.of_row,
                _ => filter.whole.get_or_init(whole),
            };
            let mut passes = cursor.passes(&hit)?;
            if let Some(rest) = rest.as_ref().filter(|_| passes) {
                hit.decode(&rest.ordinals, &mut self.scratch)?;
                passes = match rest.calls_routine {
                    true => {
                        Box::pin(calls::holds(&rest.expr, &self.scratch, &eval, &context.exec))
                            .await?
                    }
                    false => rest.expr.holds(&self.scratch, &eval)?,
                };
            }
            match passes {
                true => {
                    sink(&hit, &mut self.scratch)?;
                    given += 1;
                    bytes += hit.stored_bytes();
                }
                false => cursor.counts.removed += 1,
            }
        }
        // A caller that wants a whole batch is likely to read to the end, so pages grow at the full rate.
        if wanted < FIRST_PAGE_ROWS_MAX {
            self.page_sizes.count(unread - self.hits.left(), given);
        }
        self.report(context);
        Ok(Some(given))
    }

    /// As [`fill`](Self::fill), for a caller that only counts the rows.
    pub async fn skip(
        &mut self,
        context: &QueryContext,
        wanted: usize,
    ) -> SqlResult<Option<usize>> {
        if self.plan.filter.is_some() {
            return self.fill(context, wanted, Use::Rows, |_, _| Ok(())).await;
        }
        if !self.read_page(context, wanted).await? {
            return Ok(None);
        }
        let skipped = self.hits.skip(wanted);
        context.eval.borrow().charge(STEP * skipped)?;
        self.report(context);
        Ok(Some(skipped))
    }

    fn report(&mut self, context: &QueryContext) {
        if let (Some(profile), Some(cursor)) = (&context.exec.profile, &mut self.cursor) {
            profile.record(&self.node, |actual| actual.reads += std::mem::take(&mut cursor.counts));
        }
    }

    /// For EXPLAIN ANALYZE, where the reader has no [`Input`](crate::execution::Input) around it.
    pub fn count(&self, context: &QueryContext, loops: usize, rows: usize) {
        if let Some(profile) = &context.exec.profile {
            profile.record(&self.node, |actual| {
                actual.loops += loops as u64;
                actual.rows += rows as u64;
            });
        }
    }
}

#[async_trait]
impl Operator for Reader {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if (wanted >= FIRST_PAGE_ROWS_MAX || self.columns.is_some())
            && self.may_use_cache()
            && let Some(rows) = Box::pin(self.cached_rows(context)).await?
        {
            return Ok(Some(rows));
        }
        let (plan, mut rows) = (self.plan.clone(), Vec::<Row>::new());
        let expected = (self.node.estimate.rows as usize).min(wanted).min(FIRST_PAGE_ROWS_MAX);
        let sink = |hit: &Hit<'_>, row: &mut [Datum]| {
            // The estimate may be far too high, so the first few rows do not rely on it.
            if rows.len() == FEW_ROWS {
                rows.reserve(expected.saturating_sub(FEW_ROWS));
            }
            rows.push(hit.pick(&plan.columns, row)?);
            Ok(())
        };
        let given = self.fill(context, wanted.min(FIRST_PAGE_ROWS_MAX), Use::Rows, sink).await?;
        Ok(given.map(|_| rows))
    }

    fn take_offset(&mut self, context: &QueryContext, rows: usize) -> SqlResult<bool> {
        // In a cursor, an entry does not tell whether its row has been written since.
        let is_plain = self.plan.filter.is_none()
            && self.plan.division == Division::Whole
            && context.shared_scan.is_none()
            && !context.exec.is_for_later();
        if !is_plain || self.cursor.is_some() {
            return Ok(false);
        }
        self.seek(context, [&[][..]].into_iter())?;
        let cursor = self.cursor.as_mut().filter(|cursor| cursor.scans_index());
        Ok(cursor.map(|cursor| cursor.skip(rows)).is_some())
    }

    fn rewind(&mut self) -> bool {
        if !*self.keeps_filter.get_or_insert_with(|| self.plan.filter.iter().all(is_fixed)) {
            self.filter = None;
        }
        (self.cursor, self.columns) = (None, None);
        (self.hits, self.page_sizes) = (Hits::default(), ReadSizes::default());
        self.scratch.fill(Datum::Null);
        true
    }
}

/// Whether the constant parts of `filter` have the same values in every run. The outer query may change a setting that a stable
/// function reads.
fn is_fixed(filter: &Expr) -> bool {
    filter.volatility() == Volatility::Immutable
        && !filter.any(&mut |part| matches!(part, Expr::Subquery { .. } | Expr::OuterColumn { .. }))
}

/// Whether its keys are computed from other rows.
fn has_key_columns(plan: &Read) -> bool {
    plan.access.clone().exprs_mut().into_iter().any(|key| reads(key, |_| true))
}

/// Gives a cursor that is at its end the next piece. False if none is left.
async fn refill(cursor: &mut Cursor, shared: &SharedScan) -> bool {
    shared.next_piece().await.map(|spans| cursor.read_instead(spans)).is_some()
}
