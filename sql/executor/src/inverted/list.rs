//! One posting list: the keys of the rows that have a term, ascending. A row is named by its key's columns.
//!
//! A list is read from wherever the merge needs it. Its pages grow while the merge uses most of each. If the merge jumps past
//! most of a page, the next request *probes*: it asks only for the rows that a rarer list has. An ordinary page follows each
//! probe, since the terms may be spread differently further on.

use crate::execution::ExecContext;
use crate::profile::ReadCounts;
use core_domain::{Key, PackedRows, ReadAt, ScanOptions, Span};
use plan::access::inverted::row_suffix;
use plan::access::spans;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult, sqlstate};

const FIRST_PAGE_ENTRIES: usize = 32;
const PAGE_ENTRIES_MAX: usize = 8192;
const PAGE_SPANS: usize = 1024;
/// A seek costs as much as reading so many entries.
const SEEK_ENTRIES: usize = 16;
/// The smallest pages: from this node, and from another.
const LOCAL_ENTRIES_MIN: usize = 16;
const REMOTE_ENTRIES_MIN: usize = 256;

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
    role: Role,
}

/// What the present page is to a probe.
#[derive(Clone, Copy, PartialEq)]
enum Role {
    None,
    /// Another list was probed for its rows.
    Source,
    /// It holds the rows that a probe has found.
    Result,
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
            role: Role::None,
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

    /// Whether the merge has jumped past most of the page.
    pub fn prefers_probe(&self) -> bool {
        // The last move has left the page; each other one has saved a seek.
        self.role == Role::None && self.moves.saturating_sub(1) * SEEK_ENTRIES < self.page.len()
    }

    /// The last row that a probe for this list's rows would ask for. `None` if it has too few to be worth one.
    pub fn probe_end(&self) -> Option<&[u8]> {
        let end = self.page.len().min(self.next + PAGE_SPANS);
        (end > self.next + 1).then(|| &self.page.get(end - 1).0[self.offset..])
    }

    /// The next rows of the page, for a probe of another list.
    pub fn rows_to_probe(&mut self) -> PackedRows {
        if self.role == Role::None {
            self.role = Role::Source;
        }
        let mut rows = PackedRows::default();
        for at in (self.next..self.page.len()).take(PAGE_SPANS) {
            rows.push(&self.page.get(at).0[self.offset..], &[]);
        }
        rows
    }

    /// Replaces the page by those of `rows` that the list has, and passes all others between them. The rows ascend, and are
    /// beyond the present page.
    pub async fn probe(
        &mut self,
        rows: &PackedRows,
        read_at: ReadAt,
        counts: &mut ReadCounts,
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        let Unread::Term { prefix, rest } = &mut self.unread else {
            return Err(SqlError::internal("only the list of a term can be probed"));
        };
        let entry = |row: &[u8]| Span::point([prefix.as_slice(), row].concat().into());
        let spans: Vec<Span> = rows.iter().map(|(row, _)| entry(row)).collect();
        let page = ctx
            .txn
            .scan_spans(&spans, ScanOptions { read_at, ..ScanOptions::default() }, None)
            .await?;
        counts.requests += 1;
        counts.keys += page.rows.len() as u64;
        if let Some(last) = spans[..page.finished].last().filter(|last| last.end > rest.start) {
            rest.start = last.end.clone();
        }
        (self.page, self.next, self.moves, self.role) = (page.rows, 0, 0, Role::Result);
        Ok(())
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
                self.resize(ctx.txn.summary().remote_calls > 0);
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
        (self.next, self.moves, self.role) = (0, 0, Role::None);
        Ok(())
    }

    fn resize(&mut self, is_remote: bool) {
        let entries = match self.role {
            Role::Source => 8 * self.page_entries,
            Role::Result => self.page_entries / 2,
            Role::None if self.page.is_empty() => self.page_entries,
            Role::None if self.prefers_probe() && !is_remote => self.page_entries / 2,
            Role::None => 2 * self.page_entries,
        };
        let entries_min = if is_remote { REMOTE_ENTRIES_MIN } else { LOCAL_ENTRIES_MIN };
        self.page_entries = entries.clamp(entries_min, PAGE_ENTRIES_MAX);
    }
}

/// The rows of all entries in `spans`, ascending and each once.
///
/// # Errors
/// 53200 if they do not fit into `kept`.
pub async fn rows_in(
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
            let damaged = || {
                SqlError::new(
                    sqlstate::INDEX_CORRUPTED,
                    format!("index entry {} is damaged", Key::from(entry)),
                )
            };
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
