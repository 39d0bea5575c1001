//! The rows that have changed since the tree of a vector index took note of them.
//!
//! ```text
//! /table/<id>/<index>/00 <the writer's transaction id: 8 bytes, big-endian> <row key>      value: empty
//! ```
//!
//! No two transactions put the same key, so the removal of an entry cannot undo a later write.
//!
//! Removed entries leave tombstones at the start of the queue, until garbage collection. So a node remembers where the first entry
//! was at some timestamp, and asks the ranges only what has been written since.

mod backlog;

pub use backlog::{Backlog, QueueState};

use catalog::keys::RowKeys;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{
    Changes, Key, KvTransaction, RangeVersion, ReadAt, ScanOptions, Span, Timestamp, TxnId,
};
use parking_lot::Mutex;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::VecDeque;
use std::sync::Arc;

/// A follower can use only a mark that is older than its snapshot. So some seconds' worth are kept.
const MARKS_MAX: usize = 64;
const MARK_INTERVAL_MS: u64 = 100;
/// A leaf holds the keys of all its rows in one value.
const MEMBER_BYTES_MAX: usize = 4096;

pub struct Queue {
    span: Span,
    /// The oldest first.
    marks: Mutex<VecDeque<Arc<Mark>>>,
}

/// At `at`, no entry was committed below `first`.
struct Mark {
    at: Timestamp,
    first: Key,
    /// Those that had the queue.
    ranges: Vec<RangeVersion>,
}

pub(crate) struct QueueReader<'a> {
    queue: &'a Queue,
    txn: &'a dyn KvTransaction,
    read_at: ReadAt,
    unread: Option<Span>,
    /// For this read, until its first entry is known.
    mark: Option<Mark>,
}

/// What stands for a row in the queue and in the tree.
///
/// # Errors
/// 54000 if it is too long.
pub(crate) fn member_of(row: &Key) -> SqlResult<&[u8]> {
    match RowKeys::suffix(row) {
        member if member.len() <= MEMBER_BYTES_MAX => Ok(member),
        member => Err(SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!(
                "primary key size {} exceeds maximum {MEMBER_BYTES_MAX} for a vector index",
                member.len()
            ),
        )),
    }
}

impl Queue {
    pub(crate) fn new(index_prefix: &Key) -> Self {
        Self {
            span: Span::prefix([index_prefix.as_slice(), &[0]].concat().into()),
            marks: Mutex::default(),
        }
    }

    /// # Errors
    /// As [`member_of`].
    pub fn entry(&self, writer: TxnId, row: &Key) -> SqlResult<Key> {
        let writer = if is_planted(PlantedBug::VectorQueueKeysAreShared) { 0 } else { writer.0 };
        Ok([self.span.start.as_slice(), &writer.to_be_bytes(), member_of(row)?].concat().into())
    }

    /// The columns of its row's key. `None` if `entry` is another key.
    pub fn row_of<'k>(&self, entry: &'k Key) -> Option<&'k [u8]> {
        entry.as_slice().strip_prefix(self.span.start.as_slice())?.get(size_of::<u64>()..)
    }

    /// `snapshot` is the timestamp of `read_at`.
    pub(crate) async fn read<'a>(
        &'a self,
        txn: &'a dyn KvTransaction,
        read_at: ReadAt,
        snapshot: Timestamp,
    ) -> SqlResult<QueueReader<'a>> {
        let mark = self.advance_mark(txn, read_at, snapshot).await?;
        let mut start = mark.as_ref().map_or(&self.span.start, |mark| &mark.first).clone();
        for earlier in [self.entry(txn.id(), &Key::default())?, self.span.start.clone()] {
            if earlier < start && txn.may_have_written(&Span::new(earlier.clone(), start.clone())) {
                start = earlier;
            }
        }
        Ok(QueueReader {
            queue: self,
            txn,
            read_at,
            unread: Some(Span::new(start, self.span.end.clone())),
            mark,
        })
    }

    /// A mark for the timestamp of `read_at`. `None` if the ranges cannot list their changes for this read.
    async fn advance_mark(
        &self,
        txn: &dyn KvTransaction,
        read_at: ReadAt,
        snapshot: Timestamp,
    ) -> SqlResult<Option<Mark>> {
        let Some(store) = txn.committed() else { return Ok(None) };
        let old = {
            let marks = self.marks.lock();
            marks.iter().rfind(|mark| mark.at <= snapshot).or(marks.front()).cloned()
        };
        let since = old.as_ref().map_or(snapshot, |old| old.at);
        let (mut new, mut unasked) = (
            Mark { at: snapshot, first: self.span.end.clone(), ranges: Vec::new() },
            self.span.clone(),
        );
        while unasked.start < unasked.end {
            let Changes::Listed { at, list } = store.changes(&unasked, since, read_at).await?
            else {
                return Ok(None);
            };
            if let Some(changed) =
                list.spans.as_ref().map_or(Some(&list.covered), |spans| spans.first())
            {
                new.first = new.first.min(changed.start.clone());
            }
            new.ranges.push(list.origin);
            (new.at, unasked.start) = (at, list.covered.end);
        }
        new.ranges.dedup();
        new.first = match old.filter(|old| old.ranges == new.ranges) {
            Some(old) => new.first.min(old.first.clone()),
            None => self.span.start.clone(),
        };
        Ok(Some(new))
    }

    fn remember(&self, mark: Mark) {
        let mut marks = self.marks.lock();
        if marks
            .back()
            .is_none_or(|last| last.at.physical_ms() + MARK_INTERVAL_MS <= mark.at.physical_ms())
        {
            marks.push_back(Arc::new(mark));
        }
        if marks.len() > MARKS_MAX {
            marks.pop_front();
        }
    }
}

impl QueueReader<'_> {
    /// The next `count` entries; fewer at the end.
    pub async fn next(&mut self, count: usize) -> SqlResult<Vec<Key>> {
        let mut entries = Vec::new();
        while let Some(span) =
            self.unread.take_if(|span| entries.len() < count && span.start < span.end)
        {
            let options = ScanOptions {
                read_at: self.read_at,
                rows_max: count - entries.len(),
                ..ScanOptions::default()
            };
            let page = self.txn.scan(&span, options).await?;
            entries.extend(page.rows.into_iter().map(|(key, _)| key));
            self.unread = page.rest;
        }
        if let Some(mark) = self.mark.take() {
            self.queue.remember(Mark {
                first: entries.first().unwrap_or(&self.queue.span.end).clone(),
                ..mark
            });
        }
        Ok(entries)
    }
}
