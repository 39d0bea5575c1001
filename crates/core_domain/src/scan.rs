//! Pages of a scan over several spans, and the filter that a scan can take to the range.

use crate::key::{Key, Span, Value};
use crate::kv::ScanPage;
use crate::write_buffer::{covered_span, rest_after};
use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A page also ends when its pushdown has examined this much, so that one request does bounded work.
const EXAMINED_ROWS_MAX: u64 = 32 << 10;
const EXAMINED_BYTES_MAX: usize = 8 << 20;

/// Drops rows, and parts of rows, at the range, so that they are not sent to another node.
///
/// It only saves traffic. A store may ignore it, and never applies it to a transaction's own writes, so the reader must
/// filter the rows again.
pub trait Pushdown: Send + Sync {
    /// What the node's [`PushdownDecoder`] reads.
    fn encode(&self) -> Bytes;

    /// Appends what is wanted of a stored value to `out`. False drops the row.
    fn apply(&self, value: &[u8], out: &mut Vec<u8>) -> bool;
}

/// The reverse of [`Pushdown::encode`].
pub type PushdownDecoder = fn(&[u8]) -> Option<Box<dyn Pushdown>>;

/// Keys and values in one buffer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedRows {
    bytes: BytesMut,
    /// Where each row's key ends, and where its value ends.
    ends: Vec<(usize, usize)>,
}

impl PackedRows {
    /// Cuts `bytes` into keys and values of these lengths. `None` unless they add up.
    pub fn from_lengths(
        bytes: Vec<u8>,
        lengths: impl Iterator<Item = (usize, usize)>,
    ) -> Option<Self> {
        let mut end: usize = 0;
        let ends = lengths.map(|(key, value)| {
            let key_end = end.saturating_add(key);
            end = key_end.saturating_add(value);
            (key_end, end)
        });
        let ends = ends.collect();
        (end == bytes.len()).then(|| Self { bytes: Bytes::from(bytes).into(), ends })
    }

    /// Makes room for so many more rows and bytes.
    pub fn reserve(&mut self, rows: usize, bytes: usize) {
        self.ends.reserve(rows);
        self.bytes.reserve(bytes);
    }

    #[inline]
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        self.bytes.extend_from_slice(key);
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(value);
        self.ends.push((key_end, self.bytes.len()));
    }

    pub fn append(&mut self, other: &Self) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&other.bytes);
        self.ends.extend(other.ends.iter().map(|(key, value)| (start + key, start + value)));
    }

    /// Removes all rows, and leaves room for a few more than those.
    #[must_use]
    pub fn take(&mut self) -> Self {
        let mut empty = Self::default();
        empty.reserve(self.len() * 9 / 8, self.bytes() * 9 / 8);
        std::mem::replace(self, empty)
    }

    /// Removes all rows, and keeps their memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    /// The key and value of a row.
    ///
    /// # Panics
    /// If there is no such row.
    #[inline]
    pub fn get(&self, row: usize) -> (&[u8], &[u8]) {
        let (key_end, end) = self.ends[row];
        (&self.bytes[self.start_of(row)..key_end], &self.bytes[key_end..end])
    }

    /// The keys and values of these rows, one after the other.
    pub(crate) fn bytes_of(&self, rows: Range<usize>) -> &[u8] {
        &self.bytes[self.start_of(rows.start)..self.start_of(rows.end)]
    }

    #[inline]
    fn start_of(&self, row: usize) -> usize {
        row.checked_sub(1).map_or(0, |before| self.ends[before].1)
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &[u8]> + Clone {
        (0..self.len()).map(|row| self.get(row).0)
    }

    /// The first key that is not below `key`. The rows must be in key order.
    pub fn first_from(&self, key: &[u8]) -> Option<&[u8]> {
        let row = partition_point(self.len(), |row| self.get(row).0 < key);
        (row < self.len()).then(|| self.get(row).0)
    }

    /// In key order. Rows with equal keys keep theirs.
    #[must_use]
    pub fn sorted(&self) -> Self {
        let mut rows: Vec<_> = self.iter().collect();
        rows.sort_by_key(|(key, _)| *key);
        let mut sorted = Self::default();
        sorted.reserve(self.len(), self.bytes());
        rows.into_iter().for_each(|(key, value)| sorted.push(key, value));
        sorted
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        (0..self.len()).map(|row| self.get(row))
    }

    /// Copies of the rows, which do not keep the buffer alive.
    pub fn unpack(&self) -> impl ExactSizeIterator<Item = (Key, Value)> {
        self.iter().map(|(key, value)| (Key::from(key), Value::copy_from_slice(value)))
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Bytes of keys and values.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// How many of the positions below `count` pass `test`. Those must be the first ones.
pub fn partition_point(count: usize, test: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low + (high - low) / 2;
        if test(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

impl<K: AsRef<[u8]>, V: AsRef<[u8]>> FromIterator<(K, V)> for PackedRows {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(rows: I) -> Self {
        let mut packed = Self::default();
        rows.into_iter().for_each(|(key, value)| packed.push(key.as_ref(), value.as_ref()));
        packed
    }
}

/// One page of a scan over several spans, in scan order. It may be empty and still not the last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpansPage {
    pub rows: PackedRows,
    /// How many spans it has read to their end.
    pub finished: usize,
    /// What is left of the span after those, if it has read a part of it.
    pub rest: Option<Span>,
    /// Rows that the pushdown has dropped.
    pub dropped: u64,
}

impl SpansPage {
    /// The parts of `spans` that it has answered.
    pub fn covered(&self, spans: &[Span], reverse: bool) -> impl Iterator<Item = Span> {
        let part = |rest| covered_span(&spans[self.finished], reverse, Some(rest));
        spans[..self.finished].iter().cloned().chain(self.rest.as_ref().map(part))
    }

    /// As the page of a scan over `span` alone.
    pub fn into_page(self, span: &Span) -> ScanPage {
        let rest = (self.finished == 0).then(|| self.rest.unwrap_or_else(|| span.clone()));
        ScanPage { rows: self.rows.unpack().collect(), rest }
    }
}

/// Fills a page up to its limits.
pub struct PageBuilder<'a> {
    page: SpansPage,
    rows_max: usize,
    bytes_max: usize,
    pushdown: Option<&'a dyn Pushdown>,
    examined_bytes: usize,
    projected: Vec<u8>,
}

impl<'a> PageBuilder<'a> {
    pub fn new(rows_max: usize, bytes_max: usize, pushdown: Option<&'a dyn Pushdown>) -> Self {
        let page = SpansPage::default();
        Self { page, rows_max, bytes_max, pushdown, examined_bytes: 0, projected: Vec::new() }
    }

    /// Adds the next row of the current span. True if the page is full now.
    #[inline]
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> bool {
        if self.page.rows.ends.len() == self.page.rows.ends.capacity() {
            self.grow(key.len() + value.len());
        }
        match self.pushdown {
            None => self.page.rows.push(key, value),
            Some(pushdown) => {
                self.examined_bytes += key.len() + value.len();
                self.projected.clear();
                match pushdown.apply(value, &mut self.projected) {
                    true => self.page.rows.push(key, &self.projected),
                    false => self.page.dropped += 1,
                }
            }
        }
        self.page.rows.len() >= self.rows_max
            || self.page.rows.bytes() >= self.bytes_max
            || self.page.dropped >= EXAMINED_ROWS_MAX
            || self.examined_bytes >= EXAMINED_BYTES_MAX
    }

    /// In few, large steps, since each copies the page.
    #[cold]
    fn grow(&mut self, row_bytes: usize) {
        let rows = &mut self.page.rows;
        let more = (7 * rows.len()).max(16).min(self.rows_max.saturating_sub(rows.len())).max(1);
        rows.reserve(more, (more * row_bytes).min(self.bytes_max.saturating_sub(rows.bytes())));
    }

    /// The current span has no more rows.
    pub fn finish_span(&mut self) {
        self.page.finished += 1;
    }

    /// The page, which ends after the key `last` of the current `span`.
    pub fn cut(mut self, span: &Span, reverse: bool, last: &[u8]) -> SpansPage {
        self.page.rest = rest_after(span, reverse, Some(&Key::from(last)));
        self.page.finished += usize::from(self.page.rest.is_none());
        self.page
    }

    /// The page, which ends with the last finished span.
    pub fn finish(self) -> SpansPage {
        self.page
    }
}
