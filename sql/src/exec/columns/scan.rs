//! Reads spans of a table through the column cache.
//!
//! ```text
//! ask the range what has changed since the cached segments
//!   nothing in a segment     ─▶ use it
//!   a few of its rows        ─▶ read those into its delta
//!   many, or it cannot tell  ─▶ drop it
//!   no segment               ─▶ read the rows, and build one
//! ```
//!
//! The caller reads as rows whatever the cache cannot serve: spans with the transaction's own writes, ranges without a replica on this
//! node, and gaps once the cache is full.

use super::cache::ColumnCache;
use super::segment::{Segment, SegmentBuilder, delta_bytes_left};
use super::select::{Columns, Query};
use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::relational::batch_bytes_max;
use crate::exec::rows::QueryContext;
use crate::exec::rows::profile::ReadCounts;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use core_domain::{
    ChangeList, Changes, Key, KvCommitted, PackedRows, RangeVersion, ScanOptions, Span, TableId,
    Timestamp,
};
use expr::work::STEP;
use std::collections::VecDeque;
use std::sync::Arc;

/// One batch of DataFusion.
const SEGMENT_ROWS: usize = 8192;

/// Columns that no scan has asked for: how many a table may get, and their average bytes.
const SPARE_COLUMNS_MAX: usize = 24;
const SPARE_BYTES_MAX: usize = 32;

pub(crate) enum Step {
    Columns(Columns),
    /// The caller must read this span as rows.
    Rows(Span),
    End,
}

pub(crate) struct ColumnScan {
    pub query: Query,
    /// The ordinals that the query reads.
    needed: Vec<usize>,
    unread: VecDeque<Span>,
    checked: Option<Checked>,
    /// The cache has refused a segment.
    is_full: bool,
    /// Since the caller last took them.
    pub counts: ReadCounts,
}

/// A part of one range whose changes are known.
struct Checked {
    span: Span,
    origin: RangeVersion,
    /// Its usable segments, each with the spans that have changed in it.
    segments: VecDeque<(Arc<Segment>, Vec<Span>)>,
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

impl ColumnScan {
    /// `needed` has the ordinals of the query's output and of its whole filter.
    pub fn new(query: Query, needed: Vec<usize>) -> Self {
        let (unread, checked, is_full, counts) = Default::default();
        Self { query, needed, unread, checked, is_full, counts }
    }

    /// Adds ascending spans of the table's rows.
    pub fn add(&mut self, spans: Vec<Span>) {
        self.unread.extend(spans);
        // They may begin within a segment that has been used up.
        self.checked = None;
    }

    /// # Errors
    /// Those of a scan of rows.
    pub async fn next(&mut self, context: &QueryContext) -> SqlResult<Step> {
        let ctx = &*context.exec;
        let store = ctx.txn.committed().ok_or_else(|| SqlError::internal("no committed rows"))?;
        let (cache, table) = (&*ctx.host.shared().columns, self.query.code.table.id);
        let access = Access { ctx, store, cache, table };
        while let Some(span) = self.unread.front().cloned() {
            ctx.check_cancel()?;
            let (segment, is_cached) = match self.find(access, &span).await? {
                Part::Segment { segment, is_cached } => (segment, is_cached),
                Part::RowsUntil(end) => return Ok(Step::Rows(self.take_until(&end))),
                Part::Undecided => continue,
            };
            let (part, eval) = (self.take_until(&segment.span.end), context.eval.borrow());
            let Some((columns, examined)) = self.query.select(&segment, &part, &eval)? else {
                return Ok(Step::Rows(part));
            };
            eval.charge(STEP + examined.rows)?;
            self.counts.removed += (examined.rows - examined.screened - columns.rows) as u64;
            self.counts.screened += examined.screened as u64;
            self.counts.cached += if is_cached { examined.rows as u64 } else { 0 };
            return Ok(Step::Columns(columns));
        }
        Ok(Step::End)
    }

    /// Keeps its columns from being evicted. Returns the ordinals that a new segment gets: also those that other scans use.
    fn note_use(&self, cache: &ColumnCache) -> Vec<usize> {
        let code = &self.query.code;
        let slots = cache.note_scan(code.table.id, self.needed.iter().map(|at| code.slot(*at)));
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
        while segments.pop_front_if(|(own, _)| own.span.end <= span.start).is_some() {}
        if let Some((old, changed)) = segments.pop_front_if(|(own, _)| own.span.start <= span.start)
        {
            return self.refresh(access, &old, &changed).await;
        }
        // A new segment takes the place of short ones, so that those do not pile up.
        let is_long = |own: &Segment| {
            2 * own.keys.len() >= segment_rows() || 2 * own.stored_bytes >= batch_bytes_max()
        };
        let next = segments.iter().find(|(own, _)| self.is_full || is_long(own));
        let end = next.map_or(&checked.span.end, |(own, _)| &own.span.start).min(&span.end);
        let (gap, origin) = (Span::new(span.start.clone(), end.clone()), checked.origin);
        if self.is_full || access.has_own_rows(&gap) {
            return Ok(Part::RowsUntil(gap.end));
        }
        let segment = Arc::new(self.build(access, gap, origin).await?);
        self.is_full = !access.cache.insert(access.table, &segment);
        Ok(Part::Segment { segment, is_cached: false })
    }

    /// Learns what has changed in a start of `span`.
    async fn check(&mut self, access: Access<'_>, span: &Span) -> SqlResult<Part> {
        let Access { ctx, store, cache, table } = access;
        self.note_use(cache);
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
    async fn refresh(
        &mut self,
        access: Access<'_>,
        old: &Arc<Segment>,
        changed: &[Span],
    ) -> SqlResult<Part> {
        let (at, code) = (access.ctx.snapshot, self.query.code.clone());
        let lacks = |ordinal: &usize| !old.has_column(&code, *ordinal);
        let is_complete = !self.needed.iter().any(lacks);
        if access.has_own_rows(&old.span) || (self.is_full && !is_complete) {
            return Ok(Part::RowsUntil(old.span.end.clone()));
        }
        let new = match (is_complete, changed) {
            // `query_memory` has been lowered.
            _ if old.stored_bytes > 2 * batch_bytes_max() => None,
            (true, []) => Some(old.unchanged_at(at)),
            (true, _) => self.patch(access, old, changed).await?,
            (false, []) if old.delta.is_none() => {
                self.add_spare_columns(access);
                let lacking = Vec::from_iter(self.note_use(access.cache).into_iter().filter(lacks));
                let more = self.read_whole(access, old, &lacking).await?;
                Some(old.unchanged_at(at).with_columns_of(&more))
            }
            (false, _) => None,
        };
        let Some(segment) = new.map(Arc::new) else {
            access.cache.discard(access.table, old, at);
            return Ok(Part::Undecided);
        };
        CodeProbe::SegmentReadInThePast.reach_if(at < *old.valid.start());
        self.is_full |= !access.cache.update(access.table, &segment);
        Ok(Part::Segment { segment, is_cached: is_complete })
    }

    /// `None` if too much has changed.
    async fn patch(
        &mut self,
        access: Access<'_>,
        old: &Segment,
        changed: &[Span],
    ) -> SqlResult<Option<Segment>> {
        let (at, rows_max) = (access.ctx.snapshot, old.delta_rows_max());
        let (mut unread, mut rows) = (changed.to_vec(), PackedRows::default());
        while !unread.is_empty() {
            if changed.len().max(rows.len()) > rows_max || delta_bytes_left(&rows) == 0 {
                return Ok(None);
            }
            let limits = (rows_max + 1 - rows.len(), delta_bytes_left(&rows));
            rows.append(&self.read_page(access, &mut unread, limits).await?);
        }
        CodeProbe::SegmentPatched.reach();
        Ok(old.patched(changed, &rows, at))
    }

    /// A segment for a start of `span`.
    async fn build(
        &mut self,
        access: Access<'_>,
        span: Span,
        origin: RangeVersion,
    ) -> SqlResult<Segment> {
        let ordinals = self.note_use(access.cache);
        let (code, mut unread) = (self.query.code.clone(), vec![span.clone()]);
        let (mut rows, bytes_max) = (SegmentBuilder::new(&code, &ordinals), batch_bytes_max());
        while !unread.is_empty() && rows.len() < segment_rows() && rows.stored_bytes() < bytes_max {
            let limits = (segment_rows() - rows.len(), bytes_max - rows.stored_bytes());
            rows.append(&self.read_page(access, &mut unread, limits).await?)?;
        }
        let end = unread.pop().map_or(span.end, |rest| rest.start);
        rows.finish(Span::new(span.start, end), origin, access.ctx.snapshot)
    }

    /// Other columns of a segment that has not changed since it was built.
    async fn read_whole(
        &mut self,
        access: Access<'_>,
        old: &Segment,
        ordinals: &[usize],
    ) -> SqlResult<Segment> {
        let (code, mut unread) = (self.query.code.clone(), vec![old.span.clone()]);
        let mut rows = SegmentBuilder::new(&code, ordinals);
        while !unread.is_empty() {
            rows.append(&self.read_page(access, &mut unread, (usize::MAX, usize::MAX)).await?)?;
        }
        if rows.len() != old.keys.len() {
            access.cache.discard(access.table, old, Timestamp::MAX);
            let table = &code.table.name;
            return Err(SqlError::internal(format!(
                "the cached columns of {table} differ from its rows"
            )));
        }
        rows.finish(old.span.clone(), old.origin, access.ctx.snapshot)
    }

    /// Reads a start of `unread`, and removes it.
    async fn read_page(
        &mut self,
        Access { ctx, store, .. }: Access<'_>,
        unread: &mut Vec<Span>,
        (rows_max, bytes_max): (usize, usize),
    ) -> SqlResult<PackedRows> {
        ctx.check_cancel()?;
        let bytes_max = bytes_max.min(ScanOptions::default().bytes_max);
        let page = store.scan_committed(unread, ctx.snapshot, rows_max, bytes_max).await?;
        unread.drain(..page.finished);
        if let Some(rest) = page.rest {
            unread[0] = rest;
        }
        self.counts.requests += 1;
        self.counts.keys += page.rows.len() as u64;
        Ok(page.rows)
    }
}

impl Access<'_> {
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
                Some(all) if is_covered => {
                    let later = &all[all.partition_point(|own| own.end <= segment.span.start)..];
                    let changed = later.iter().map_while(|own| own.intersect(&segment.span));
                    segments.push_back((segment.clone(), changed.collect()));
                }
                // The list was cut short. The next one begins with this segment.
                Some(_) if segment.span.start > span.start => span.end = segment.span.start.clone(),
                Some(_) | None => self.cache.discard(self.table, segment, self.ctx.snapshot),
            }
        }
        Checked { span, origin, segments }
    }
}

fn segment_rows() -> usize {
    Limit::SegmentRows.of(SEGMENT_ROWS)
}
