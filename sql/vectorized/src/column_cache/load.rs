//! Reads from the row store what segments need: their changed rows, or all their rows.

use super::segment::{Segment, SegmentBuilder, segment_rows};
use core_domain::probes::CodeProbe;
use core_domain::{KvCommitted, PackedRows, RangeVersion, ScanOptions, Span, Timestamp};
use executor::execution::ExecContext;
use executor::profile::ReadCounts;
use executor::table_code::TableCode;
use sql_base::cpu;
use sql_base::memory::shared_batch_bytes_max;
use sql_error::SqlResult;
use std::sync::Arc;
use std::time::Instant;

/// A patch may read one in so many rows of a segment, and a few more. Beyond that, building the segment again is about as fast.
const PATCH_SHARE: usize = 16;
const PATCH_ROWS_MIN: usize = 16;
const PATCH_BYTES_MAX: usize = 256 << 10;
/// The changed keys of several segments that one request reads.
const BATCH_SPANS_MAX: usize = 64;

pub(super) struct Loader<'a> {
    pub store: &'a dyn KvCommitted,
    pub at: Timestamp,
    /// The statement that it works for, if any.
    pub ctx: Option<&'a ExecContext>,
    pub counts: &'a mut ReadCounts,
}

/// A cached segment, and where it may differ from the rows at the loader's timestamp.
pub(super) struct Outdated {
    pub segment: Arc<Segment>,
    pub changed: Vec<Span>,
    /// The rows of `changed`, if they have been read ahead.
    rows: Option<PackedRows>,
}

impl Outdated {
    /// `all` ascends, and covers the segment.
    pub fn new(segment: Arc<Segment>, all: &[Span]) -> Self {
        let later = &all[all.partition_point(|own| own.end <= segment.span.start)..];
        let changed = later.iter().map_while(|own| own.intersect(&segment.span)).collect();
        Self { segment, changed, rows: None }
    }
}

impl Loader<'_> {
    /// If the first segment needs a few rows, reads those of the following ones too. A request costs more than a row does.
    pub async fn read_ahead(&mut self, segments: &mut [Outdated]) -> SqlResult<()> {
        if segments.first().is_none_or(|own| own.changed.is_empty() || own.rows.is_some()) {
            return Ok(());
        }
        let mut unread = Vec::new();
        for own in segments.iter() {
            if unread.len() + own.changed.len() > BATCH_SPANS_MAX {
                break;
            }
            unread.extend_from_slice(&own.changed);
        }
        let asked = unread.len();
        if asked == 0 {
            return Ok(());
        }
        let page = self.read_page(&mut unread, (asked + 1, PATCH_BYTES_MAX)).await?;
        let (mut finished, mut rows) = (asked - unread.len(), page.iter().peekable());
        for own in segments {
            let Some(left) = finished.checked_sub(own.changed.len()) else { break };
            finished = left;
            let end = own.segment.span.end.as_slice();
            own.rows = Some(std::iter::from_fn(|| rows.next_if(|row| row.0 < end)).collect());
        }
        Ok(())
    }

    /// The segment at the loader's timestamp. `None` if it should be built again instead.
    pub async fn patch(&mut self, outdated: &Outdated) -> SqlResult<Option<Segment>> {
        let Outdated { segment: old, changed, rows: ahead } = outdated;
        if old.is_oversized() {
            return Ok(None);
        }
        if changed.is_empty() {
            return Ok(Some(old.unchanged_at(self.at)));
        }
        let rows_max = old.keys.len() / PATCH_SHARE + PATCH_ROWS_MIN;
        let mut unread = if ahead.is_some() { Vec::new() } else { changed.clone() };
        let mut rows = PackedRows::default();
        while !unread.is_empty() {
            if changed.len().max(rows.len()) > rows_max || rows.bytes() >= PATCH_BYTES_MAX {
                return Ok(None);
            }
            let limits = (rows_max + 1 - rows.len(), PATCH_BYTES_MAX - rows.bytes());
            rows.append(&self.read_page(&mut unread, limits).await?);
        }
        CodeProbe::SegmentPatched.reach();
        Ok(Some(old.patched(changed, ahead.as_ref().unwrap_or(&rows), self.at)))
    }

    /// A segment for a start of `span`.
    pub async fn build(
        &mut self,
        code: &TableCode,
        ordinals: &[usize],
        span: Span,
        origin: RangeVersion,
    ) -> SqlResult<Segment> {
        let mut unread = vec![span.clone()];
        let (mut rows, bytes_max) = (SegmentBuilder::new(code, ordinals), shared_batch_bytes_max());
        while !unread.is_empty() && rows.len() < segment_rows() && rows.stored_bytes() < bytes_max {
            let limits = (segment_rows() - rows.len(), bytes_max - rows.stored_bytes());
            rows.append(&self.read_page(&mut unread, limits).await?)?;
        }
        let end = unread.pop().map_or(span.end, |rest| rest.start);
        rows.finish(Span::new(span.start, end), origin, self.at)
    }

    /// Other columns for the span of `old`. `None` if its rows have grown too long for one segment, which a fold cannot tell from
    /// the cached columns.
    pub async fn read_whole(
        &mut self,
        code: &TableCode,
        ordinals: &[usize],
        old: &Segment,
    ) -> SqlResult<Option<Segment>> {
        let (mut rows, mut unread) = (SegmentBuilder::new(code, ordinals), vec![old.span.clone()]);
        while !unread.is_empty() {
            if rows.stored_bytes() > 2 * shared_batch_bytes_max() {
                return Ok(None);
            }
            rows.append(&self.read_page(&mut unread, (usize::MAX, usize::MAX)).await?)?;
        }
        rows.finish(old.span.clone(), old.origin, self.at).map(Some)
    }

    /// Reads a start of `unread`, and removes it.
    async fn read_page(
        &mut self,
        unread: &mut Vec<Span>,
        (rows_max, bytes_max): (usize, usize),
    ) -> SqlResult<PackedRows> {
        match self.ctx {
            Some(ctx) => ctx.check_cancel()?,
            None => cpu::checkpoint(Instant::now(), || false),
        }
        let bytes_max = bytes_max.min(ScanOptions::default().bytes_max);
        let page = self.store.scan_committed(unread, self.at, rows_max, bytes_max).await?;
        unread.drain(..page.finished);
        if let Some(rest) = page.rest {
            unread[0] = rest;
        }
        self.counts.requests += 1;
        self.counts.keys += page.rows.len() as u64;
        Ok(page.rows)
    }
}
