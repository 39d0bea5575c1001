//! Merges the shards of an index into the index's order, page by page. The caller does the reading.
//!
//! ```text
//! shard 0   buffered 1 5 6   unread from 7
//! shard 1   buffered 3 4     unread from 5       1 2 3 4 can be given: no unread key comes before them
//! shard 2   buffered 2 9     nothing unread
//! ```

use catalog::keys::{ordered_part, shard_of};
use core_domain::{PackedRows, Span};
use std::collections::VecDeque;

/// A shard's share of a small page is far from even, so each reads twice its share and these rows.
const SPARE_ROWS: usize = 4;

/// Some rows have a note of type `T`, which stays with them.
pub struct ShardMerge<T> {
    shards: Vec<Shard<T>>,
    reverse: bool,
}

pub struct Shard<T> {
    /// In the order of reading.
    pub unread: VecDeque<Span>,
    rows: PackedRows,
    /// One for each row that has not been given. Those are the last of `rows`.
    notes: VecDeque<Option<T>>,
}

impl<T> ShardMerge<T> {
    /// `spans` has those of each shard, in the order of reading.
    pub fn new(spans: Vec<Vec<Span>>, reverse: bool) -> Self {
        let shard = |spans: Vec<Span>| Shard {
            unread: spans.into(),
            rows: PackedRows::default(),
            notes: VecDeque::new(),
        };
        Self { shards: spans.into_iter().map(shard).collect(), reverse }
    }

    pub fn is_at_end(&self) -> bool {
        self.shards.iter().all(|shard| shard.unread.is_empty() && shard.notes.is_empty())
    }

    /// The rows and bytes that one shard reads at once, for pages of this size.
    pub fn share_of(&self, rows: usize, bytes: usize) -> (usize, usize) {
        let count = self.shards.len().max(1);
        (rows.min((rows / count).saturating_mul(2).saturating_add(SPARE_ROWS)), bytes / count)
    }

    /// The shards to read before the next page: those with less than half of their share. So they are mostly read together.
    pub fn running_low(
        &mut self,
        (rows, bytes): (usize, usize),
    ) -> impl Iterator<Item = &mut Shard<T>> {
        self.shards.iter_mut().filter(move |shard| {
            let left = || shard.left().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            !shard.unread.is_empty() && shard.notes.len() <= (rows - 1) / 2 && left() <= bytes / 2
        })
    }

    /// Hands the next keys, values and notes to `sink`, at most `rows_max`. There may be none before more is read.
    pub fn give(&mut self, rows_max: usize, mut sink: impl FnMut(&[u8], &[u8], Option<T>)) {
        let fronts = self.shards.iter().filter_map(|shard| shard.unread.front());
        let first_unread = fronts.clone().map(|span| ordered_part(span.start.as_slice())).min();
        let end_of_unread = fronts.map(end_of).max();
        let is_ready = |key: &[u8]| match self.reverse {
            false => first_unread.is_none_or(|first| key < first),
            true => end_of_unread.is_none_or(|end| key >= end),
        };
        let mut ready = Vec::new();
        for (at, shard) in self.shards.iter().enumerate() {
            let keys = shard.left().take(rows_max).map(|(key, _)| ordered_part(key));
            ready.extend(keys.take_while(|key| is_ready(key)).map(|key| (key, at)));
        }
        // The stable sort merges the runs that it finds.
        ready.sort_by(|(a, _), (b, _)| if self.reverse { b.cmp(a) } else { a.cmp(b) });
        let turns = Vec::from_iter(ready.into_iter().take(rows_max).map(|(_, at)| at));
        for at in turns {
            let Shard { rows, notes, .. } = &mut self.shards[at];
            let (key, value) = rows.get(rows.len() - notes.len());
            sink(key, value, notes.pop_front().flatten());
        }
    }
}

impl<T> Shard<T> {
    /// Adds rows that were read from the front of `unread`.
    pub fn extend<'r>(&mut self, more: impl Iterator<Item = (&'r [u8], &'r [u8], Option<T>)>) {
        self.rows = self.left().collect();
        for (key, value, note) in more {
            self.rows.push(key, value);
            self.notes.push_back(note);
        }
    }

    fn left(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        (self.rows.len() - self.notes.len()..self.rows.len()).map(|at| self.rows.get(at))
    }
}

/// In the order of the index. No column begins with `0xff`, so that stands for the end of a shard.
fn end_of(span: &Span) -> &[u8] {
    match shard_of(span.end.as_slice()) == shard_of(span.start.as_slice()) {
        true => ordered_part(span.end.as_slice()),
        false => &[0xff],
    }
}
