//! Reads spans of a table through the column cache.
//!
//! ```text
//! ask the range what has changed since the cached segments
//!   nothing in a segment     ─▶ use it
//!   a few of its rows        ─▶ read those into its delta; fold that if the background task is behind
//!   many, or it cannot tell  ─▶ drop it
//!   no segment               ─▶ read the rows, and build one
//! ```
//!
//! The caller reads as rows whatever the cache cannot serve: spans with the transaction's own writes, ranges without a replica on this
//! node, and gaps once the cache is full.

use super::cache::ColumnCache;
use super::delta::Slots;
use super::fold::fold;
use super::load::{Loader, Outdated};
use super::segment::{Segment, segment_rows};
use super::select::{Columns, Query};
use crate::runtime_filter::RuntimeFilter;
use async_trait::async_trait;
use core_domain::probes::CodeProbe;
use core_domain::{ChangeList, Changes, Key, KvCommitted, RangeVersion, Span, TableId, Timestamp};
use executor::execution::{Batch, ColumnRead, ColumnScan, ExecContext, QueryContext, ScanStep};
use executor::profile::ReadCounts;
use expr::work::STEP;
use sql_base::memory::shared_batch_bytes_max;
use sql_error::{SqlError, SqlResult};
use std::collections::VecDeque;
use std::sync::Arc;

/// A scan folds a few deltas from the first [load](super::delta::Delta::load) on, and all from the second. Deltas tend to fill at
/// the same time, and one scan should not pay for them all.
const FOLD_LOAD_MIN: usize = 4;
const FOLD_LOAD_MAX: usize = 32;
const FOLDS_MAX: usize = 2;

/// Columns that no scan has asked for: how many a table may get, and their average bytes.
const SPARE_COLUMNS_MAX: usize = 24;
const SPARE_BYTES_MAX: usize = 32;

pub struct CachedScan {
    cache: Arc<ColumnCache>,
    query: Query,
    /// The rows of the last step that have not been taken; never empty.
    selected: Option<Columns>,
    /// The ordinals that the query reads.
    needed: Vec<usize>,
    needed_slots: Slots,
    unread: VecDeque<Span>,
    checked: Option<Checked>,
    /// The cache has refused a segment.
    is_full: bool,
    folds: usize,
    /// The cache counts the scan as running while this lives.
    running: Arc<()>,
    /// Since the caller last took them.
    counts: ReadCounts,
}

/// A part of one range whose changes are known.
struct Checked {
    span: Span,
    origin: RangeVersion,
    /// Its usable segments, each with the spans that have changed in it.
    segments: VecDeque<Outdated>,
}

/// What one step works with.
#[derive(Clone, Copy)]
struct Access<'a> {
    ctx: &'a ExecContext,
    store: &'a dyn KvCommitted,
    cache: &'a ColumnCache,
    table: TableId,
}

/// How a start of the unread span is read.
enum Part {
    /// `is_cached`: no row was read for its columns.
    Segment {
        segment: Arc<Segment>,
        is_cached: bool,
    },
    RowsUntil(Key),
    /// Not decided yet, but the next attempt knows more.
    Undecided,
}

#[async_trait]
impl ColumnScan for CachedScan {
    fn add(&mut self, spans: Vec<Span>) {
        self.unread.extend(spans);
        // They may begin within a segment that has been used up.
        self.checked = None;
    }

    async fn next(&mut self, context: &QueryContext) -> SqlResult<ScanStep> {
        debug_assert!(self.selected.is_none(), "the rows of the last step would be lost");
        let ctx = &*context.exec;
        let store = ctx.txn.committed().ok_or_else(|| SqlError::internal("no committed rows"))?;
        let (cache, table) = (&*self.cache.clone(), self.query.code.table.id);
        let access = Access { ctx, store, cache, table };
        while let Some(span) = self.unread.front().cloned() {
            ctx.check_cancel()?;
            let (segment, is_cached) = match self.find(access, &span).await? {
                Part::Segment { segment, is_cached } => (segment, is_cached),
                Part::RowsUntil(end) => return Ok(ScanStep::Rows(self.take_until(&end))),
                Part::Undecided => continue,
            };
            let (part, eval) = (self.take_until(&segment.span.end), context.eval.borrow());
            if !self.needed.iter().all(|at| segment.has_column(&self.query.code, *at)) {
                return Ok(ScanStep::Rows(part));
            }
            let Some((columns, examined)) =
                self.query.select(&segment, &part, self.needed_slots, &eval)?
            else {
                return Ok(ScanStep::Rows(part));
            };
            eval.charge(STEP + examined.rows)?;
            self.counts.removed += (examined.rows - examined.screened - columns.rows) as u64;
            self.counts.screened += examined.screened as u64;
            self.counts.cached += if is_cached { examined.rows as u64 } else { 0 };
            let rows = columns.rows;
            self.selected = (rows > 0).then_some(columns);
            return Ok(ScanStep::Selected(rows));
        }
        self.running = Arc::new(());
        Ok(ScanStep::End)
    }

    fn take_rows(&mut self, rows_max: usize) -> Batch {
        let Some(mut columns) = self.selected.take() else { return Ok(None) };
        self.selected = columns.split_off(rows_max);
        self.query.rows_of(&columns).map(Some)
    }

    fn take_counts(&mut self) -> ReadCounts {
        std::mem::take(&mut self.counts)
    }
}

impl CachedScan {
    /// It may apply `filters`, each of which has the position of its column in the output.
    pub fn new(
        cache: Arc<ColumnCache>,
        read: ColumnRead<'_>,
        filters: &[(usize, Arc<RuntimeFilter>)],
        context: &QueryContext,
    ) -> Self {
        let ColumnRead { code, spans, output, needed, stored, rest } = read;
        debug_assert!(output.iter().all(|at| needed.contains(at)), "{output:?} of {needed:?}");
        let query = Query::new(code, output, (stored, rest), filters, &context.eval.borrow());
        let needed_slots = Slots::of(needed.iter().map(|at| query.code.slot(*at)));
        let (selected, checked, is_full, folds, running, counts) = Default::default();
        Self {
            cache,
            query,
            selected,
            needed,
            needed_slots,
            unread: spans.into(),
            checked,
            is_full,
            folds,
            running,
            counts,
        }
    }

    /// The rows that the last step has selected.
    pub fn take_columns(&mut self) -> Option<Columns> {
        self.selected.take()
    }

    /// Keeps its columns from being evicted. Returns the ordinals that a new segment gets: also those that other scans use.
    fn note_use(&self, Access { ctx, cache, .. }: Access<'_>) -> Vec<usize> {
        let code = &self.query.code;
        let needed = self.needed.iter().map(|at| code.slot(*at));
        let slots = cache.note_scan(code, needed, &self.running, ctx.snapshot);
        (0..code.width()).filter(|at| slots.binary_search(&code.slot(*at)).is_ok()).collect()
    }

    /// A table that is read again for another column is likely to be read for more. Reading its rows costs far more than keeping a
    /// narrow column, so the first of those count as in use, too.
    fn add_spare_columns(&self, Access { ctx, cache, table, .. }: Access<'_>) {
        let code = &self.query.code;
        let is_narrow = |at: &usize| {
            code.is_null_if_absent(*at)
                && (1..=SPARE_BYTES_MAX)
                    .contains(&ctx.average_bytes(&code.table, [*at].into_iter()))
        };
        let spare = (0..code.width()).filter(is_narrow).take(SPARE_COLUMNS_MAX);
        cache.note_spare(table, &Vec::from_iter(spare.map(|at| code.slot(at))));
    }

    /// Removes the start of the first unread span.
    fn take_until(&mut self, end: &Key) -> Span {
        let span = self.unread.pop_front().unwrap_or_default();
        if *end >= span.end {
            return span;
        }
        self.unread.push_front(Span::new(end.clone(), span.end));
        Span::new(span.start, end.clone())
    }

    async fn find(&mut self, access: Access<'_>, span: &Span) -> SqlResult<Part> {
        let Some(checked) = self.checked.as_mut().filter(|own| own.span.contains(&span.start))
        else {
            return self.check(access, span).await;
        };
        let segments = &mut checked.segments;
        while segments.pop_front_if(|own| own.segment.span.end <= span.start).is_some() {}
        if segments.front().is_some_and(|own| own.segment.span.start <= span.start) {
            access.loader(&mut self.counts).read_ahead(segments.make_contiguous()).await?;
        }
        if let Some(outdated) = segments.pop_front_if(|own| own.segment.span.start <= span.start) {
            return self.refresh(access, &outdated).await;
        }
        // A new segment takes the place of short ones, so that those do not pile up.
        let is_long = |own: &Segment| {
            2 * own.keys.len() >= segment_rows() || 2 * own.stored_bytes >= shared_batch_bytes_max()
        };
        let next = segments.iter().find(|own| self.is_full || is_long(&own.segment));
        let end = next.map_or(&checked.span.end, |own| &own.segment.span.start).min(&span.end);
        let (gap, origin) = (Span::new(span.start.clone(), end.clone()), checked.origin);
        if self.is_full || access.has_own_rows(&gap) {
            return Ok(Part::RowsUntil(gap.end));
        }
        let ordinals = self.note_use(access);
        let mut loader = access.loader(&mut self.counts);
        let segment = Arc::new(loader.build(&self.query.code, &ordinals, gap, origin).await?);
        self.is_full = !access.cache.insert(access.table, &segment);
        Ok(Part::Segment { segment, is_cached: false })
    }

    /// Learns what has changed in a start of `span`.
    async fn check(&mut self, access: Access<'_>, span: &Span) -> SqlResult<Part> {
        let Access { ctx, store, cache, table } = access;
        self.note_use(access);
        let run = cache.run(table, span, ctx.snapshot);
        let since = run.segments.first().map_or(ctx.snapshot, |own| own.nearest(ctx.snapshot));
        let start =
            run.segments.first().map_or(&span.start, |own| (&own.span.start).min(&span.start));
        let end = run.segments.last().map_or(&span.end, |own| (&own.span.end).max(&span.end));
        let asked = Span::new(start.clone(), run.end.as_ref().unwrap_or(end).clone());
        self.counts.requests += 1;
        let covered = match store.changes(&asked, since, ctx.read_at).await? {
            Changes::Listed { at, list } if at == ctx.snapshot => {
                let checked = self.checked.insert(access.sort_out(&run.segments, list));
                if checked.span.contains(&span.start) {
                    return Ok(Part::Undecided);
                }
                checked.span.clone()
            }
            Changes::Listed { list, .. } => list.covered,
            Changes::Unlisted(covered) => covered,
        };
        // Otherwise the answer ends within a segment that begins before the span.
        let end = run.segments.first().filter(|_| covered.end <= span.start);
        Ok(Part::RowsUntil(end.map_or(covered.end, |own| own.span.end.clone())))
    }

    /// Brings a cached segment to the snapshot, and adds the columns that it lacks.
    async fn refresh(&mut self, access: Access<'_>, outdated: &Outdated) -> SqlResult<Part> {
        let old = &outdated.segment;
        let (at, code) = (access.ctx.snapshot, self.query.code.clone());
        let lacks = |ordinal: &usize| !old.has_column(&code, *ordinal);
        let is_complete = !self.needed.iter().any(lacks);
        if access.has_own_rows(&old.span) || (self.is_full && !is_complete) {
            return Ok(Part::RowsUntil(old.span.end.clone()));
        }
        let new = if is_complete {
            access.loader(&mut self.counts).patch(outdated).await?
        } else if outdated.changed.is_empty() && old.delta.is_none() && !old.is_oversized() {
            self.add_spare_columns(access);
            let lacking = Vec::from_iter(self.note_use(access).into_iter().filter(lacks));
            self.add_columns(access, old, &lacking).await?
        } else {
            None
        };
        let Some(segment) = new.map(Arc::new) else {
            access.cache.discard(access.table, old, at);
            return Ok(Part::Undecided);
        };
        CodeProbe::SegmentReadInThePast.reach_if(at < *old.valid.start());
        self.is_full |= !access.cache.update(access.table, &segment);
        // A copy for an older snapshot is not cached.
        let load = if at > *old.valid.end() { segment.delta_load() } else { 0 };
        if load >= FOLD_LOAD_MAX || (load >= FOLD_LOAD_MIN && self.folds < FOLDS_MAX) {
            self.folds += 1;
            fold(access.cache, &code, &segment)?;
        }
        Ok(Part::Segment { segment, is_cached: is_complete })
    }

    /// Adds to a segment that has no delta, and has not changed. `None` if it should be built again instead.
    async fn add_columns(
        &mut self,
        access: Access<'_>,
        old: &Segment,
        ordinals: &[usize],
    ) -> SqlResult<Option<Segment>> {
        let (code, mut loader) = (&self.query.code, access.loader(&mut self.counts));
        let Some(more) = loader.read_whole(code, ordinals, old).await? else { return Ok(None) };
        if more.keys.len() != old.keys.len() {
            access.cache.discard(access.table, old, Timestamp::MAX);
            let table = &code.table.name;
            return Err(SqlError::internal(format!(
                "the cached columns of {table} differ from its rows"
            )));
        }
        Ok(Some(old.unchanged_at(access.ctx.snapshot).with_columns_of(&more)))
    }
}

impl<'a> Access<'a> {
    fn loader(self, counts: &'a mut ReadCounts) -> Loader<'a> {
        Loader { store: self.store, at: self.ctx.snapshot, ctx: Some(self.ctx), counts }
    }

    /// Whether the statement may see other rows there than the committed ones.
    fn has_own_rows(self, span: &Span) -> bool {
        self.ctx.txn.may_have_written(span)
            || self.ctx.displaced_in(span, self.ctx.read_at).is_some()
    }

    /// Gives each segment its changes, and drops those that `list` cannot bring up to date.
    fn sort_out(self, run: &[Arc<Segment>], list: ChangeList) -> Checked {
        let ChangeList { covered: mut span, origin, spans } = list;
        let mut segments = VecDeque::new();
        for segment in run {
            if segment.span.start >= span.end {
                break;
            }
            let is_covered = segment.span.end <= span.end;
            match spans.as_deref().filter(|_| segment.origin == origin) {
                Some(all) if is_covered => segments.push_back(Outdated::new(segment.clone(), all)),
                // The list was cut short. The next one begins with this segment.
                Some(_) if segment.span.start > span.start => span.end = segment.span.start.clone(),
                Some(_) | None => self.cache.discard(self.table, segment, self.ctx.snapshot),
            }
        }
        Checked { span, origin, segments }
    }
}
