//! Where rows come from: keys and spans of an index, page by page.
//!
//! A cursor is opened by evaluating the plan's key expressions once. It then answers pages of rows in the access's
//! order. Of a filter it tests only what needs no decoding; it takes no locks.

mod entry_filter;
mod page;
mod search;

pub use entry_filter::EntryFilter;

use crate::displaced::{self, OldRow, Shown};
use crate::execution::ExecContext;
use crate::hits::{Hit, Hits};
use crate::inverted::{Merge, Recheck};
use crate::prefetch::Prefetched;
use crate::profile::ReadCounts;
use crate::stored_filter::StoredFilter;
use crate::table_code::TableCode;
use crate::vector_index;
use catalog::keys::{IndexKeys, ordered_part};
use catalog::table::ROWS_INDEX;
use core_domain::{Key, KvResult, PackedRows, ReadAt, ScanOptions, Span, Value};
use datum::Datum;
use expr::{EvalContext, Expr, Needs};
use page::{Page, PageReader};
use plan::access::shard_merge::ShardMerge;
use plan::access::spans::{self, KeyValues};
use plan::{Access, KeyRange};
use sql_base::Row;
use sql_base::memory::{Kept, null_row, row_bytes};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::VecDeque;
use std::sync::Arc;

/// Rows of a page that is decoded at once, and keys that are fetched at once.
const PAGE_ROWS: usize = 1000;
/// Fewer keys are fetched at once if their rows are expected to take more than this.
const FETCHED_BYTES_MAX: usize = 8 << 20;
/// So few keys are fetched without a look at the table's statistics.
const FEW_KEYS: usize = 8;
/// A page ends after this many bytes.
const PAGE_BYTES: usize = 1 << 20;
/// A page reads at most so many more entries for the sake of an OFFSET.
const SKIPPED_ENTRIES_MAX: usize = 8192;

/// A row and its key.
#[derive(Clone, Debug)]
pub struct Found {
    pub key: Key,
    pub row: Row,
    /// The key is another row's by now, or one of its unique values is.
    is_displaced: bool,
}

impl AsMut<[Datum]> for Found {
    fn as_mut(&mut self) -> &mut [Datum] {
        &mut self.row
    }
}

impl ExecContext {
    /// As [`note_work`](Self::note_work), for rows that a schema change has read.
    pub async fn note_page(&self, page: &[Found]) -> SqlResult<()> {
        let bytes = page.iter().map(|found| found.key.len() + row_bytes(&found.row));
        self.note_work(page.len(), bytes.sum()).await
    }
}

impl Found {
    pub fn new(key: Key, row: Row) -> Self {
        Self { key, row, is_displaced: false }
    }

    /// # Errors
    /// 40001 for a displaced row: the lock would be another row's.
    pub fn key_to_lock(&self) -> KvResult<Key> {
        match self.is_displaced {
            true => Err(displaced::changed(&self.key)),
            false => Ok(self.key.clone()),
        }
    }
}

pub struct Cursor {
    code: Arc<TableCode>,
    read_at: ReadAt,
    /// The secondary index that is read, by its position in `code.indexes`.
    index: Option<usize>,
    source: Source,
    reverse: bool,
    /// It reads its spans in all shards of the index at once, and gives their keys in the index's order.
    merges_shards: bool,
    covering: bool,
    /// What was asked of a secondary index, ascending.
    asked: Vec<Span>,
    filter: Option<Arc<StoredFilter>>,
    pub entry_filter: Option<Arc<EntryFilter>>,
    /// Of a search of inverted indexes.
    recheck: Option<Box<Recheck>>,
    /// It is asked before the store; or else it `records` what the store answers.
    pub prefetched: Option<Arc<Prefetched>>,
    records: bool,
    /// Since they were last reported.
    pub counts: ReadCounts,
    /// Outside the row executor: the address under which a profile gets those counts.
    owner: Option<usize>,
    /// It reads all rows, by no index.
    is_sequential: bool,
    /// Scans that it stands for and has not counted in the table's usage: one for each left row of a lookup join.
    uncounted_scans: u64,
    /// The average size of the values that it has fetched last.
    fetched_bytes: Option<usize>,
    /// What is left of an OFFSET.
    to_skip: usize,
    /// The rest of a page, whose large values have not fitted into the last batch.
    unread: Option<Box<Hits>>,
}

/// In the order of reading.
enum Source {
    /// Whole keys of the index.
    Points(VecDeque<Key>),
    Spans(VecDeque<Span>),
    /// Spans in several shards, from the first read on.
    Shards(Box<ShardMerge<OldRow>>),
    /// The branches of a union, until they have been read.
    Branches(Vec<Cursor>),
    /// The keys that those have found, and the displaced rows among theirs.
    Merged {
        keys: VecDeque<Key>,
        displaced: Vec<(Key, Value)>,
        _kept: Kept,
    },
    /// The posting lists of a search, and the indexes that they are in.
    Postings(Box<Merge>, Vec<catalog::IndexId>),
    Nearest(Box<vector_index::Scan>),
}

impl Cursor {
    /// `access` must not be `Values`.
    pub fn open(
        access: &Access,
        code: &Arc<TableCode>,
        ctx: &ExecContext,
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let mut cursor = Self::for_rows(access, code, [&[][..]].into_iter(), &ctx.eval(), read_at)?;
        if cursor.index.is_some() {
            cursor.asked = match &cursor.source {
                Source::Points(keys) => keys.iter().cloned().map(Span::point).collect(),
                Source::Spans(spans) => spans.iter().cloned().collect(),
                Source::Shards(_)
                | Source::Branches(_)
                | Source::Merged { .. }
                | Source::Postings(..)
                | Source::Nearest(_) => Vec::new(),
            };
            spans::merge(&mut cursor.asked);
        }
        Ok(cursor)
    }

    /// The rows that `access` finds for any of the left rows of a lookup join, each once.
    pub(crate) fn for_rows<'r>(
        access: &Access,
        code: &Arc<TableCode>,
        rows: impl Iterator<Item = &'r [Datum]> + Clone,
        eval: &EvalContext<'_>,
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let uncounted_scans = rows.clone().count() as u64;
        let source = match access {
            Access::Values(_) => {
                return Err(SqlError::internal("rows of VALUES are not read from a table"));
            }
            Access::PkGet { key } => {
                let keys = code.row_keys.keys();
                let found =
                    rows.filter_map(|row| KeyValues { keys, row, eval }.key(key).transpose());
                Source::Points(in_order(found.collect::<Result<_, _>>()?, keys, false))
            }
            Access::Index { range, covering } => {
                let cursor = Self::of_range(range, code, rows, eval, read_at)?;
                return Ok(Self { covering: *covering, uncounted_scans, ..cursor });
            }
            Access::Inverted(scan) => return Self::of_search(scan, code, rows, eval, read_at),
            Access::Nearest(scan) => {
                Source::Nearest(Box::new(vector_index::Scan::new(scan, eval)?))
            }
            Access::Union(ranges) => {
                let branch = |range| Self::of_range(range, code, rows.clone(), eval, read_at);
                Source::Branches(ranges.iter().map(branch).collect::<SqlResult<_>>()?)
            }
        };
        Ok(Self { uncounted_scans, ..Self::new(code, None, source, read_at) })
    }

    fn of_range<'r>(
        range: &KeyRange,
        code: &Arc<TableCode>,
        mut rows: impl Iterator<Item = &'r [Datum]>,
        eval: &EvalContext<'_>,
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let index = (range.index != ROWS_INDEX).then(|| position(code, range.index)).transpose()?;
        let keys = keys_of(code, index);
        let source = if range.is_unique {
            let mut points = Vec::new();
            rows.try_for_each(|row| KeyValues { keys, row, eval }.points(range, &mut points))?;
            Source::Points(in_order(points, keys, range.reverse))
        } else {
            let mut found = Vec::new();
            rows.try_for_each(|row| KeyValues { keys, row, eval }.spans(range, &mut found))?;
            spans::merge(&mut found);
            found.retain(|span| !span.is_empty());
            if range.reverse {
                found.reverse();
            }
            Source::Spans(found.into())
        };
        let is_sequential = index.is_none() && range.is_everything();
        Ok(Self {
            reverse: range.reverse,
            merges_shards: keys.is_sharded() && (range.merges_shards || !is_sequential),
            is_sequential,
            ..Self::new(code, index, source, read_at)
        })
    }

    fn new(code: &Arc<TableCode>, index: Option<usize>, source: Source, read_at: ReadAt) -> Self {
        let (code, asked) = (code.clone(), Vec::new());
        Self {
            code,
            read_at,
            index,
            source,
            reverse: false,
            merges_shards: false,
            covering: false,
            asked,
            filter: None,
            entry_filter: None,
            recheck: None,
            prefetched: None,
            records: false,
            counts: ReadCounts::default(),
            owner: None,
            is_sequential: false,
            uncounted_scans: 1,
            fetched_bytes: None,
            to_skip: 0,
            unread: None,
        }
    }

    /// Entries of `index` whose leading columns equal `values`, none of them NULL.
    pub(crate) fn by_index_prefix(
        code: &Arc<TableCode>,
        index: usize,
        values: &[Datum],
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let spans = code.indexes[index].keys.spans_of(values)?;
        let merges_shards = spans.len() > 1;
        Ok(Self {
            merges_shards,
            ..Self::new(code, Some(index), Source::Spans(spans.into()), read_at)
        })
    }

    /// Rows whose leading key columns equal `values`; all rows, in the order in which they are stored, if there are none.
    pub fn by_key_prefix(
        code: &Arc<TableCode>,
        values: &[Datum],
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let spans = code.row_keys.keys().spans_of(values)?;
        let merges_shards = spans.len() > 1;
        let cursor = Self::new(code, None, Source::Spans(spans.into()), read_at);
        Ok(Self { is_sequential: values.is_empty(), merges_shards, ..cursor })
    }

    /// EXPLAIN ANALYZE will show its reads as those of `owner`, a part of the statement's plan.
    pub(crate) fn count_for<T>(&mut self, owner: &T) {
        self.owner = Some(std::ptr::from_ref(owner).addr());
    }

    /// Moves the counts so far to the statement's profile, if it has one.
    pub fn report(&mut self, ctx: &ExecContext) {
        if let (Some(profile), Some(owner)) = (&ctx.profile, self.owner) {
            profile.record_direct(owner, |actual| actual.reads += std::mem::take(&mut self.counts));
        }
    }

    /// From now on rows that `filter` rejects may be left out, and [`passes`](Self::passes) tests it.
    pub fn push_down(&mut self, filter: Arc<StoredFilter>) {
        self.filter = Some(filter);
    }

    /// The same for as much of `filter` as can be tested on stored rows. The reader needs only `ordinals`.
    pub(crate) fn push_down_part(
        &mut self,
        filter: Option<&Expr>,
        ordinals: &[usize],
        ctx: &ExecContext,
    ) {
        if matches!(self.source, Source::Spans(_)) {
            let (stored, _) = StoredFilter::split(filter, Some(ordinals), &self.code, &ctx.eval());
            self.push_down(Arc::new(stored));
            self.entry_filter = self.entry_filter_of(filter, &ctx.eval());
        }
    }

    /// The part of `filter` that spares it the fetch of rows.
    pub fn entry_filter_of(
        &self,
        filter: Option<&Expr>,
        eval: &EvalContext<'_>,
    ) -> Option<Arc<EntryFilter>> {
        EntryFilter::new(filter?, &self.code, self.index.filter(|_| self.fetches_rows())?, eval)
    }

    /// Leaves out the first `rows`. Of those that a scan of an index finds, it reads only the entries. It must have no filter.
    pub fn skip(&mut self, rows: usize) {
        self.to_skip = rows;
    }

    /// Tests the filter that was pushed down. An index entry always passes, and so does an external value.
    #[inline]
    pub fn passes(&self, hit: &Hit<'_>) -> SqlResult<bool> {
        let damaged = || {
            SqlError::new(
                sqlstate::DATA_CORRUPTED,
                format!("a row of table {} is damaged", self.code.table.name),
            )
        };
        match (&self.filter, hit.row()) {
            (Some(filter), Some(row)) if !filter.is_empty() => {
                filter.holds(row).ok_or_else(damaged)
            }
            _ => Ok(true),
        }
    }

    /// One cursor for all keys and spans of `cursors`, which are fresh and of one access. `None` for a union or a search.
    pub fn combined(mut cursors: impl Iterator<Item = Self>) -> Option<Self> {
        let mut all = cursors.next().filter(|first| first.recheck.is_none())?;
        for cursor in cursors {
            match (&mut all.source, cursor.source) {
                (Source::Points(keys), Source::Points(more)) => keys.extend(more),
                (Source::Spans(spans), Source::Spans(more)) => spans.extend(more),
                _ => return None,
            }
        }
        all.source = match all.source {
            Source::Points(keys) => {
                Source::Points(in_order(keys.into(), keys_of(&all.code, all.index), false))
            }
            Source::Spans(spans) => {
                let mut spans = Vec::from(spans);
                spans::merge(&mut spans);
                Source::Spans(spans.into())
            }
            Source::Shards(_)
            | Source::Branches(_)
            | Source::Merged { .. }
            | Source::Postings(..)
            | Source::Nearest(_) => return None,
        };
        Some(Self { reverse: false, ..all })
    }

    /// Adds all that it reads to `prefetched`. It must have no filter.
    pub(crate) fn record_in(&mut self, prefetched: Arc<Prefetched>) {
        (self.prefetched, self.records) = (Some(prefetched), true);
    }

    /// Whether it scans a secondary index, and fetches the rows of its entries.
    pub(crate) fn fetches_rows(&self) -> bool {
        self.scans_index() && !self.covering
    }

    pub(crate) fn scans_index(&self) -> bool {
        self.index.is_some() && matches!(self.source, Source::Spans(_) | Source::Shards(_))
    }

    /// Removes the spans that are left to read, if that is how it reads.
    pub fn take_spans(&mut self) -> Vec<Span> {
        match &mut self.source {
            Source::Spans(spans) => std::mem::take(spans).into(),
            Source::Points(_)
            | Source::Shards(_)
            | Source::Branches(_)
            | Source::Merged { .. }
            | Source::Postings(..)
            | Source::Nearest(_) => Vec::new(),
        }
    }

    /// Replaces what is left to read by `spans` of the same index.
    pub fn read_instead(&mut self, spans: Vec<Span>) {
        self.source = Source::Spans(spans.into());
    }

    /// What is left is read so.
    pub(crate) fn go_on_at(&mut self, read_at: ReadAt) {
        self.read_at = read_at;
        // An entry does not tell whether its row has been written since.
        (self.covering, self.entry_filter) = (false, None);
        if let Source::Branches(branches) = &mut self.source {
            branches.iter_mut().for_each(|branch| branch.go_on_at(read_at));
        }
    }

    /// Whether the access would find this row (all columns) under this key: asked of the newest
    /// version of a row that an index has found.
    pub fn admits(&self, key: &Key, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<bool> {
        if let Some(recheck) = &self.recheck {
            return recheck.condition.holds(row, eval);
        }
        let Some(index) = self.index else { return Ok(true) };
        let Some(entry) = self.code.indexes[index].entry(row, key, eval)?.map(|own| own.key) else {
            return Ok(false);
        };
        let after = self.asked.partition_point(|span| span.start <= entry);
        Ok(self.asked[..after].last().is_some_and(|span| span.contains(&entry)))
    }

    /// What [`admits`](Self::admits) reads of a row.
    pub(crate) fn needs_to_admit(&self) -> Needs {
        let columns = self.index.into_iter().flat_map(|at| self.code.indexes[at].columns());
        Needs::columns(columns).and(self.recheck.iter().map(|recheck| &recheck.condition))
    }

    /// Whether a unique value may stand for two of its rows.
    pub(crate) fn may_meet_displaced(&self, ctx: &ExecContext) -> bool {
        match &self.source {
            Source::Points(keys) => keys.iter().any(|key| self.is_displaced(ctx, key)),
            Source::Spans(spans) => {
                spans.iter().any(|span| ctx.displaced_in(span, self.read_at).is_some())
            }
            Source::Shards(_) => {
                ctx.displaced_in(&keys_of(&self.code, self.index).all(), self.read_at).is_some()
            }
            Source::Branches(branches) => {
                branches.iter().any(|branch| branch.may_meet_displaced(ctx))
            }
            Source::Merged { displaced, .. } => !displaced.is_empty(),
            Source::Postings(..) | Source::Nearest(_) => {
                ctx.displaced_in(&self.code.row_keys.span(), self.read_at).is_some()
            }
        }
    }

    fn is_displaced(&self, ctx: &ExecContext, key: &Key) -> bool {
        self.read_at == ReadAt::Snapshot && ctx.is_displaced(key)
    }

    pub(crate) fn is_at_end(&self) -> bool {
        match &self.source {
            _ if self.unread.is_some() => false,
            Source::Points(keys) => keys.is_empty(),
            Source::Spans(spans) => spans.is_empty(),
            Source::Shards(merge) => merge.is_at_end(),
            Source::Branches(_) => false,
            Source::Postings(merge, _) => merge.is_at_end(),
            Source::Nearest(scan) => scan.is_at_end(),
            Source::Merged { keys, displaced, .. } => keys.is_empty() && displaced.is_empty(),
        }
    }

    /// The next page with the `wanted` ordinals decoded; `None` at the end. `rows_hint` is how many are needed at
    /// least, if that is known; pages may be empty.
    pub async fn next(
        &mut self,
        ctx: &ExecContext,
        wanted: &[usize],
        rows_hint: usize,
    ) -> SqlResult<Option<Vec<Found>>> {
        self.next_for(ctx, wanted, rows_hint, || Needs::columns(wanted.iter().copied())).await
    }

    /// The same, but of the large values only those are fetched that the caller `needs`.
    pub async fn next_for(
        &mut self,
        ctx: &ExecContext,
        wanted: &[usize],
        rows_hint: usize,
        needs: impl FnOnce() -> Needs,
    ) -> SqlResult<Option<Vec<Found>>> {
        let Some(mut hits) = self.hits(ctx, rows_hint.min(PAGE_ROWS)).await? else {
            return Ok(None);
        };
        hits.prepare(&self.code, self.filter.as_deref(), ctx.values_at(self.read_at), needs)
            .await?;
        let mut found = Vec::with_capacity(hits.left());
        while let Some(hit) = hits.take(&self.code)? {
            if self.passes(&hit)? {
                let mut row = null_row(self.code.width());
                hit.decode(wanted, &mut row)?;
                found.push(Found { key: hit.row_key()?, row, is_displaced: hit.is_displaced });
            }
        }
        self.unread(hits);
        self.report(ctx);
        Ok(Some(found))
    }

    /// Makes the rest of `hits` the next page.
    #[inline]
    pub(crate) fn unread(&mut self, hits: Hits) {
        self.unread = (hits.left() > 0).then(|| Box::new(hits));
    }

    /// The next page of about `rows_max` rows at most, undecoded; `None` at the end. Pages may be empty.
    pub async fn hits(&mut self, ctx: &ExecContext, rows_max: usize) -> SqlResult<Option<Hits>> {
        if let Some(hits) = self.unread.take() {
            return Ok(Some(*hits));
        }
        let remote_calls = || {
            ctx.profile
                .as_ref()
                .map_or(0, |own| own.claim_remote_calls(ctx.txn.summary().remote_calls))
        };
        // Those so far were made for something else.
        remote_calls();
        if let Source::Branches(branches) = &mut self.source {
            let branches = std::mem::take(branches);
            Box::pin(self.merge(ctx, branches)).await?;
        }
        if self.is_at_end() {
            return Ok(None);
        }
        let removed_before = self.counts.removed;
        if matches!(self.source, Source::Points(_)) && self.may_meet_displaced(ctx) {
            // A key may stand for two rows, which only a scan shows.
            let Source::Points(keys) = &mut self.source else { return Ok(None) };
            self.source = Source::Spans(keys.drain(..).map(Span::point).collect());
            self.merges_shards = keys_of(&self.code, self.index).is_sharded();
        }
        let count = match &self.source {
            Source::Points(keys) | Source::Merged { keys, .. } => {
                self.keys_to_fetch(ctx, keys.len())
            }
            Source::Spans(_)
            | Source::Shards(_)
            | Source::Branches(_)
            | Source::Postings(..)
            | Source::Nearest(_) => 0,
        };
        let page = |keys: &mut VecDeque<Key>| keys.drain(..count).collect();
        let mut hits = match &mut self.source {
            Source::Points(keys) => {
                let keys = page(keys);
                let entries = self.get(ctx, keys).await?;
                self.resolve(ctx, entries).await?
            }
            Source::Merged { keys, displaced, .. } => {
                let (keys, mut hits) = (page(keys), Hits::default());
                displaced.drain(..).for_each(|(key, value)| hits.push_displaced(&key, &value));
                hits.append(&Hits::new(self.get(ctx, keys).await?, None));
                hits
            }
            Source::Spans(_) | Source::Shards(_) | Source::Branches(_) => {
                self.scan(ctx, rows_max).await?
            }
            Source::Postings(..) => Box::pin(self.search(ctx, rows_max)).await?,
            Source::Nearest(_) => Box::pin(self.nearest(ctx, rows_max)).await?,
        };
        if let Some(recheck) = self.recheck.as_ref().filter(|recheck| recheck.is_needed) {
            hits = Box::pin(recheck.apply(hits, &self.code, ctx.values_at(self.read_at))).await?;
        }
        self.counts.remote += remote_calls();
        self.count_usage(hits.left() as u64 + self.counts.removed - removed_before);
        self.to_skip -= hits.skip(self.to_skip);
        Ok(Some(hits))
    }

    /// Counts a read of the column cache that has taken the place of its own, and given `rows`.
    pub(crate) fn count_cached(&mut self, ctx: &ExecContext, counts: ReadCounts, rows: usize) {
        self.counts += counts;
        if let Some(profile) = &ctx.profile {
            self.counts.remote += profile.claim_remote_calls(ctx.txn.summary().remote_calls);
        }
        self.count_usage(rows as u64 + counts.removed + counts.screened);
    }

    /// A union's branches count for it, and what is read ahead counts when it is used.
    fn count_usage(&mut self, rows: u64) {
        if self.records
            || matches!(
                self.source,
                Source::Merged { .. } | Source::Postings(..) | Source::Nearest(_)
            )
        {
            return;
        }
        let scans = std::mem::take(&mut self.uncounted_scans);
        match self.index {
            Some(at) => self.code.indexes[at].usage.count_reads(
                scans,
                rows,
                if self.covering { 0 } else { rows },
            ),
            None if self.is_sequential => self.code.usage.count_reads(scans, rows, 0),
            None => self.code.key_usage.count_reads(scans, rows, rows),
        }
    }

    /// Reads the branches of a union, and keeps the keys of their rows.
    async fn merge(&mut self, ctx: &ExecContext, branches: Vec<Cursor>) -> SqlResult<()> {
        let (mut keys, mut displaced, kept) = (Vec::new(), Vec::<(Key, Value)>::new(), Kept::new());
        for mut branch in branches {
            branch.covering = true;
            if let (None, Source::Points(points)) = (branch.index, &branch.source)
                && !branch.may_meet_displaced(ctx)
            {
                keys.extend(points.iter().cloned());
                continue;
            }
            while let Some(mut hits) = branch.hits(ctx, PAGE_ROWS).await? {
                ctx.check_cancel()?;
                while let Some(hit) = hits.take(&self.code)? {
                    let key = hit.row_key()?;
                    kept.bytes(size_of::<Key>() + key.len())?;
                    if !hit.is_displaced {
                        keys.push(key);
                    } else if !displaced.iter().any(|(known, _)| *known == key) {
                        displaced.extend(hit.stored().map(|value| (key, value)));
                    }
                }
            }
            self.counts += branch.counts;
        }
        let keys = in_order(keys, self.code.row_keys.keys(), false);
        self.source = Source::Merged { keys, displaced, _kept: kept };
        Ok(())
    }

    async fn scan(&mut self, ctx: &ExecContext, rows_max: usize) -> SqlResult<Hits> {
        let fetches = self.fetches_rows();
        // Under provisional writes, an entry may lead to no row. A displaced row has no entry.
        let skips_entries = self.to_skip > 0
            && fetches
            && !ctx.txn.summary().sees_hints
            && !self.may_meet_displaced(ctx);
        let skipped_max = if skips_entries { self.to_skip } else { 0 };
        let rows_max = rows_max.saturating_add(self.to_skip - skipped_max);
        let rows_max = if fetches { self.keys_to_fetch(ctx, rows_max) } else { rows_max }.max(1);
        let rows_max = rows_max.saturating_add(skipped_max.min(SKIPPED_ENTRIES_MAX));
        let (read_at, reverse) = (self.read_at, self.reverse);
        let options = ScanOptions { read_at, reverse, rows_max, bytes_max: PAGE_BYTES };
        if let (true, Source::Spans(spans)) = (self.merges_shards, &self.source) {
            let shards = keys_of(&self.code, self.index).spans_by_shard(spans.iter());
            if shards.len() > 1 {
                self.source = Source::Shards(Box::new(ShardMerge::new(shards, reverse)));
            }
        }
        // A pushdown would drop the columns that only the recheck reads.
        let pushes_down = self.index.is_none() && self.recheck.is_none();
        let filter = self.filter.as_deref().filter(|_| pushes_down);
        let (prefetched, records) = (self.prefetched.as_deref(), self.records);
        let reader = PageReader { ctx, options, filter, prefetched, records };
        let page = match &mut self.source {
            Source::Spans(spans) => reader.read(spans, &mut self.counts).await?,
            Source::Shards(merge) => Box::pin(reader.read_merged(merge, &mut self.counts)).await?,
            _ => return Ok(Hits::default()),
        };
        let mut entries = match page {
            Page::Stored(entries) => entries,
            Page::WithDisplaced(shown) => return Box::pin(self.resolve_shown(ctx, shown)).await,
        };
        if skips_entries {
            let mut rest = PackedRows::default();
            entries.iter().skip(skipped_max).for_each(|(key, value)| rest.push(key, value));
            self.to_skip -= entries.len() - rest.len();
            entries = rest;
        }
        self.resolve(ctx, entries).await
    }

    /// How many of `wanted` rows to fetch at once. The store cannot end such a request by size.
    fn keys_to_fetch(&self, ctx: &ExecContext, wanted: usize) -> usize {
        if wanted <= FEW_KEYS {
            return wanted;
        }
        let estimated = || ctx.average_bytes(&self.code.table, 0..self.code.width());
        let row_bytes = self.fetched_bytes.unwrap_or_else(estimated).max(1);
        wanted.min((FETCHED_BYTES_MAX / row_bytes).clamp(1, PAGE_ROWS))
    }

    /// Those of `keys` that exist, with their values.
    async fn get(&mut self, ctx: &ExecContext, keys: Vec<Key>) -> SqlResult<PackedRows> {
        let mut found = PackedRows::default();
        let known =
            self.prefetched.as_ref().filter(|_| !self.records).and_then(|own| own.values(&keys));
        let is_known = known.is_some();
        let values = match (known, keys.as_slice()) {
            (_, []) => return Ok(found),
            (Some(values), _) => values,
            (None, [key]) => vec![ctx.txn.get(key, self.read_at).await?],
            (None, _) => ctx.txn.multi_get(&keys, self.read_at).await?,
        };
        let rows = || keys.iter().zip(&values).filter_map(|(key, row)| Some((key, row.as_ref()?)));
        let bytes: usize = rows().map(|(_, value)| value.len()).sum();
        found.reserve(rows().count(), bytes + rows().map(|(key, _)| key.len()).sum::<usize>());
        rows().for_each(|(key, value)| found.push(key.as_ref(), value));
        self.fetched_bytes = bytes.checked_div(found.len()).or(self.fetched_bytes);
        if !is_known {
            self.counts.requests += 1;
            self.counts.keys += found.len() as u64;
        }
        if let Some(prefetched) = self.prefetched.as_ref().filter(|_| self.records) {
            prefetched.add_values(&keys, &values)?;
        }
        Ok(found)
    }

    /// The rows that entries of the index stand for.
    async fn resolve(&mut self, ctx: &ExecContext, entries: PackedRows) -> SqlResult<Hits> {
        let Some(index) = self.index else { return Ok(Hits::new(entries, None)) };
        if ctx.txn.summary().sees_hints {
            return Box::pin(self.fetch_current(ctx, index, entries)).await;
        }
        if self.covering {
            return Ok(Hits::new(entries, Some(index)));
        }
        let (keys, count) = (&self.code.indexes[index].keys, entries.len());
        let row_keys: Vec<Key> = match &self.entry_filter {
            Some(filter) => filter.row_keys(entries, &self.code, &ctx.eval())?,
            None => {
                let mut row_keys = Vec::with_capacity(count);
                for (entry, value) in entries.iter() {
                    row_keys.push(keys.row_key(entry, value)?);
                }
                row_keys
            }
        };
        self.counts.removed += (count - row_keys.len()) as u64;
        Ok(Hits::new(self.get(ctx, row_keys).await?, None))
    }

    /// The same, where some are displaced rows.
    async fn resolve_shown(
        &mut self,
        ctx: &ExecContext,
        page: Vec<(Key, Shown)>,
    ) -> SqlResult<Hits> {
        let (mut hits, mut entries) = (Hits::default(), PackedRows::default());
        for (key, shown) in page {
            match shown {
                Shown::Stored(value) => entries.push(key.as_ref(), &value),
                Shown::Displaced(old) => {
                    hits.append(&self.resolve(ctx, std::mem::take(&mut entries)).await?);
                    hits.push_displaced(&old.key, &old.value);
                }
            }
        }
        hits.append(&self.resolve(ctx, entries).await?);
        Ok(hits)
    }

    /// Only rows whose own entry led to them: under provisional writes there are entries of older rows.
    async fn fetch_current(
        &self,
        ctx: &ExecContext,
        index: usize,
        entries: PackedRows,
    ) -> SqlResult<Hits> {
        let index = &self.code.indexes[index];
        let mut rows = Vec::new();
        for (entry, value) in entries.unpack() {
            let key = index.keys.row_key(&entry, &value)?;
            let Some(stored) = ctx.txn.get(&key, self.read_at).await? else { continue };
            let mut row = self.code.decode_all(&stored)?;
            ctx.values_at(self.read_at)
                .fetch_row(&mut row, || Needs::columns(index.columns()))
                .await?;
            if index.entry(&row, &key, &ctx.eval())?.is_some_and(|own| own.key == entry) {
                rows.push((key, stored));
            }
        }
        Ok(Hits::of_rows(rows))
    }
}

/// Each key once and in the index's order, in which they may also be locked.
fn in_order(mut keys: Vec<Key>, index: &IndexKeys, reverse: bool) -> VecDeque<Key> {
    match index.is_sharded() {
        true => {
            keys.sort_unstable_by(|a, b| ordered_part(a.as_slice()).cmp(ordered_part(b.as_slice())))
        }
        false => keys.sort_unstable(),
    }
    keys.dedup();
    if reverse {
        keys.reverse();
    }
    keys.into()
}

/// Those of a secondary index by its position, or else of the rows.
fn keys_of(code: &TableCode, index: Option<usize>) -> &IndexKeys {
    index.map_or(code.row_keys.range_keys(), |at| &code.indexes[at].keys)
}

fn position(code: &TableCode, id: catalog::IndexId) -> SqlResult<usize> {
    code.indexes
        .iter()
        .position(|index| index.index.id == id)
        .ok_or_else(|| SqlError::internal(format!("no index {id}")))
}

/// The row key that a plan pins, if it pins one: what an UPDATE locks without reading first.
pub(crate) fn pinned_key(
    access: &Access,
    code: &TableCode,
    eval: &EvalContext<'_>,
) -> SqlResult<Option<Key>> {
    let Access::PkGet { key } = access else { return Ok(None) };
    KeyValues { keys: code.row_keys.keys(), row: &[], eval }.key(key)
}
