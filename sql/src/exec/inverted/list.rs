//! One posting list: the keys of the rows that have a term, ascending. A row is named by its key's columns.
//!
//! A list is read from wherever the merge needs it. Its pages grow while the merge uses most of each, and shrink while
//! the merge jumps past them, so a common term that is intersected with a rare one costs one seek for each rare row.

use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::relational::Kept;
use crate::exec::rows::profile::ReadCounts;
use core_domain::{Key, PackedRows, ReadAt, ScanOptions, Span};
use planner::access::inverted::row_suffix;
use planner::access::spans;

const FIRST_PAGE_ENTRIES: usize = 32;
const PAGE_ENTRIES_MAX: usize = 8192;
const PAGE_SPANS: usize = 1024;
/// A request costs as much as reading so many entries: on this node, and on another.
const LOCAL_REQUEST_ENTRIES: usize = 16;
const REMOTE_REQUEST_ENTRIES: usize = 1024;

pub(super) struct List {
    unread: Unread,
    page: PackedRows,
    /// Where the row begins in the page's keys.
    offset: usize,
    /// The first entry of the page that the merge has not passed.
    next: usize,
    /// How often the merge has moved within the page.
    moves: usize,
    page_entries: usize,
}

enum Unread {
    Term {
        prefix: Key,
        rest: Span,
    },
    /// Their entries are not in the order of rows, so they are read at once and sorted.
    Spans(Vec<Span>),
    Nothing,
}

impl List {
    pub fn of_term(prefix: Key) -> Self {
        Self::new(prefix.len(), Unread::Term { rest: Span::prefix(prefix.clone()), prefix })
    }

    pub fn of_spans(spans: Vec<Span>) -> Self {
        Self::new(0, Unread::Spans(spans))
    }

    fn new(offset: usize, unread: Unread) -> Self {
        Self {
            unread,
            page: PackedRows::default(),
            offset,
            next: 0,
            moves: 0,
            page_entries: FIRST_PAGE_ENTRIES,
        }
    }

    /// The first row of the page that has not been passed.
    #[inline]
    pub fn head(&self) -> Option<&[u8]> {
        (self.next < self.page.len()).then(|| &self.page.get(self.next).0[self.offset..])
    }

    /// Passes the rows of the page that are before `row`.
    #[inline]
    pub fn skip_to(&mut self, row: &[u8]) {
        let before = self.next;
        while self.head().is_some_and(|head| head < row) {
            self.next += 1;
        }
        self.moves += usize::from(self.next > before);
    }

    pub fn has_unread(&self) -> bool {
        !matches!(self.unread, Unread::Nothing)
    }

    /// Replaces the page by the next one that may hold `row` or later rows.
    pub async fn read_from(
        &mut self,
        row: &[u8],
        read_at: ReadAt,
        kept: &Kept,
        counts: &mut ReadCounts,
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        self.page = match std::mem::replace(&mut self.unread, Unread::Nothing) {
            Unread::Nothing => PackedRows::default(),
            Unread::Spans(spans) => rows_in(spans, read_at, kept, counts, ctx).await?,
            Unread::Term { prefix, rest } => {
                self.resize(ctx.txn.remote_calls() > 0);
                let span =
                    Span::new(rest.start.max([prefix.as_slice(), row].concat().into()), rest.end);
                let options =
                    ScanOptions { read_at, rows_max: self.page_entries, ..ScanOptions::default() };
                let page = ctx.txn.scan_spans(std::slice::from_ref(&span), options, None).await?;
                counts.requests += 1;
                counts.keys += page.rows.len() as u64;
                if page.finished == 0 {
                    self.unread = Unread::Term { prefix, rest: page.rest.unwrap_or(span) };
                }
                page.rows
            }
        };
        (self.next, self.moves) = (0, 0);
        Ok(())
    }

    fn resize(&mut self, is_remote: bool) {
        let request = if is_remote { REMOTE_REQUEST_ENTRIES } else { LOCAL_REQUEST_ENTRIES };
        // The last move has left the page; each other one has saved a request.
        let has_paid = self.moves.saturating_sub(1) * request >= self.page.len();
        let entries = match has_paid {
            _ if self.page.is_empty() => self.page_entries,
            true => 2 * self.page_entries,
            false => self.page_entries / 2,
        };
        self.page_entries = entries.clamp(request / 4, PAGE_ENTRIES_MAX);
    }
}

/// The rows of all entries in `spans`, ascending and each once.
///
/// # Errors
/// 53200 if they do not fit into `kept`.
pub(crate) async fn rows_in(
    mut spans: Vec<Span>,
    read_at: ReadAt,
    kept: &Kept,
    counts: &mut ReadCounts,
    ctx: &ExecContext,
) -> SqlResult<PackedRows> {
    spans.retain(|span| !span.is_empty());
    spans::merge(&mut spans);
    let (mut found, mut done) = (PackedRows::default(), 0);
    while done < spans.len() {
        ctx.check_cancel()?;
        let asked = &spans[done..spans.len().min(done + PAGE_SPANS)];
        let page = ctx
            .txn
            .scan_spans(asked, ScanOptions { read_at, ..ScanOptions::default() }, None)
            .await?;
        counts.requests += 1;
        counts.keys += page.rows.len() as u64;
        kept.bytes(page.rows.bytes())?;
        for (entry, _) in page.rows.iter() {
            let damaged =
                || SqlError::new("XX002", format!("index entry {} is damaged", Key::from(entry)));
            found.push(row_suffix(entry).ok_or_else(damaged)?, &[]);
        }
        done += page.finished;
        if let Some(rest) = page.rest {
            spans[done] = rest;
        }
    }
    let mut rows: Vec<&[u8]> = found.iter().map(|(row, _)| row).collect();
    ctx.eval().sort(&mut rows, |a, b| a.cmp(b))?;
    rows.dedup();
    let mut sorted = PackedRows::default();
    rows.into_iter().for_each(|row| sorted.push(row, &[]));
    Ok(sorted)
}
