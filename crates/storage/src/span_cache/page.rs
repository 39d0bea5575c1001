//! The newest version of every key in one span.
//!
//! A page keeps only its newest deletions, so a queue's page stays small. It then serves no reader below the forgotten ones.

use super::Groups;
use crate::mvcc::StoredVersion;
use core_domain::limits::Limit;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Timestamp, TxnId};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// A fill stops at so many keys or bytes. Writes split a page at twice as many.
const KEYS: usize = 128;
pub(super) const BYTES: usize = 16 << 10;
/// Longer values are left to the engine.
pub(super) const VALUE_BYTES_MAX: usize = 2 << 10;
/// A page with a longer key is not cached.
const KEY_BYTES_MAX: usize = 4 << 10;
/// A page that is written so often between two reads costs more than it saves.
const UNREAD_WRITES_MAX: u32 = 256;
/// What a page takes beside its buffers, with its place in the shard.
const OWN_BYTES: usize = size_of::<Page>() + 2 * size_of::<Groups>();

pub(super) fn keys_per_page() -> usize {
    Limit::CachePageKeys.of(KEYS)
}

pub(crate) struct Page {
    start: Groups,
    end: Groups,
    /// In the order of their keys.
    entries: Vec<Entry>,
    /// For each entry, the four bytes of its key after the `shared_bytes`. A search mostly needs only these.
    heads: Vec<u32>,
    /// So many bytes are the same in both bounds, and so in all keys.
    shared_bytes: usize,
    /// Each entry's key and value.
    bytes: Vec<u8>,
    /// Of those, the bytes that no entry refers to.
    garbage_bytes: usize,
    deletions: usize,
    /// Keys that were deleted at or before this may have no entry.
    forgotten: Timestamp,
    /// Since the clock's hand last passed.
    was_scanned: AtomicBool,
    unread_writes: AtomicU32,
}

#[derive(Clone, Copy)]
struct Entry {
    commit: Timestamp,
    start: TxnId,
    offset: u32,
    key_bytes: u16,
    /// Or one of the two constants.
    value_bytes: u16,
}

/// What a reader sees of a key.
pub(crate) enum Newest<'a> {
    Value(&'a [u8]),
    Deleted,
    /// The version is too new for the reader, or too long for the page.
    InEngine,
}

impl Entry {
    const DELETED: u16 = u16::MAX;
    const TOO_LONG: u16 = u16::MAX - 1;

    fn is_deletion(&self) -> bool {
        self.value_bytes == Self::DELETED
    }

    fn key(&self) -> Range<usize> {
        self.offset as usize..self.offset as usize + usize::from(self.key_bytes)
    }

    /// Where its key and value are.
    fn place(&self) -> Range<usize> {
        let value_bytes = if self.value_bytes < Self::TOO_LONG { self.value_bytes } else { 0 };
        self.offset as usize..self.key().end + usize::from(value_bytes)
    }
}

impl Page {
    /// Without entries.
    pub(super) fn new(span: Range<&[u8]>) -> Self {
        Self {
            start: span.start.into(),
            end: span.end.into(),
            entries: Vec::new(),
            heads: Vec::new(),
            shared_bytes: 0,
            bytes: Vec::new(),
            garbage_bytes: 0,
            deletions: 0,
            forgotten: Timestamp::ZERO,
            was_scanned: AtomicBool::new(false),
            unread_writes: AtomicU32::new(0),
        }
    }

    pub fn span(&self) -> Range<&[u8]> {
        &self.start..&self.end
    }

    /// The keys in `span`, as a reader at `at` sees them. The page must overlap `span`, and [serve](Self::serves) that reader.
    pub fn rows(
        &self,
        span: Range<&[u8]>,
        at: Timestamp,
    ) -> impl DoubleEndedIterator<Item = (&[u8], Newest<'_>)> {
        let first = if *span.start <= *self.start { 0 } else { self.position(span.start) };
        let end = if *span.end < *self.end { self.position(span.end) } else { self.entries.len() };
        self.entries[first..end].iter().map(move |entry| {
            let newest = if entry.commit <= at { self.value(entry) } else { Newest::InEngine };
            (self.key(entry), newest)
        })
    }

    pub(super) fn serves(&self, at: Timestamp) -> bool {
        self.forgotten <= at || is_planted(PlantedBug::CachedSpansForgetRows)
    }

    /// The newest version of `key`, or that it has none. The outer `None`: the page does not know.
    pub(super) fn newest(&self, key: &[u8]) -> Option<Option<StoredVersion<'_>>> {
        self.note_read();
        let Ok(position) = self.find(key) else {
            return (self.forgotten == Timestamp::ZERO).then_some(None);
        };
        let entry = &self.entries[position];
        let value = match self.value(entry) {
            Newest::Value(value) => Some(value),
            Newest::Deleted => None,
            Newest::InEngine => return None,
        };
        Some(Some(StoredVersion { commit: entry.commit, start: entry.start, value }))
    }

    pub(super) fn lists(&self, key: &[u8]) -> bool {
        self.find(key).is_ok()
    }

    /// Makes room for the rows of a fill. [`finish`](Self::finish) frees what they leave.
    pub(super) fn reserve_for_fill(&mut self) {
        self.entries.reserve_exact(keys_per_page());
        self.heads.reserve_exact(keys_per_page());
        self.bytes.reserve_exact(BYTES + VALUE_BYTES_MAX);
    }

    /// Adds the newest version of a key that is above all others. False if the key is too long.
    pub(super) fn push(&mut self, key: &[u8], version: StoredVersion<'_>) -> bool {
        self.store(Err(self.entries.len()), key, version)
    }

    /// A version has been written. False if the page must be dropped.
    pub(super) fn apply(&mut self, key: &[u8], version: StoredVersion<'_>) -> bool {
        *self.unread_writes.get_mut() += 1;
        let is_appended = self.entries.last().is_some_and(|last| self.key(last) < key);
        let found = if is_appended { Err(self.entries.len()) } else { self.find(key) };
        match found {
            _ if *self.unread_writes.get_mut() > UNREAD_WRITES_MAX => false,
            Ok(position) if version.commit < self.entries[position].commit => true,
            // A forgotten deletion may be newer.
            Err(_) if version.commit < self.forgotten => false,
            Ok(_) | Err(_) => self.store(found, key, version),
        }
    }

    /// Ends a filled page at `end`.
    pub(super) fn finish(mut self, end: &[u8]) -> Self {
        self.end = end.into();
        self.pack();
        self
    }

    /// Whether it has `quarters` fourths of the rows or bytes of a filled page.
    pub(super) fn is_at_least(&self, quarters: usize) -> bool {
        4 * (self.entries.len() - self.deletions) >= quarters * keys_per_page()
            || 4 * (self.bytes.len() - self.garbage_bytes) >= quarters * BYTES
    }

    /// Keeps the lower half of its keys, and returns the page of the others.
    pub(super) fn split(&mut self) -> Self {
        let mut upper = self.clone();
        upper.entries = self.entries.split_off(self.entries.len() / 2);
        upper.start = upper.key(&upper.entries[0]).into();
        self.end.clone_from(&upper.start);
        self.pack();
        upper.pack();
        upper
    }

    /// Takes over the page that starts at its end.
    pub(super) fn append(&mut self, next: &Self) {
        let shift = self.bytes.len() as u32;
        let shifted = |entry: &Entry| Entry { offset: entry.offset + shift, ..*entry };
        self.entries.extend(next.entries.iter().map(shifted));
        self.bytes.extend_from_slice(&next.bytes);
        self.end.clone_from(&next.end);
        self.forgotten = self.forgotten.max(next.forgotten);
        *self.was_scanned.get_mut() |= next.was_scanned();
        self.pack();
        self.forget_old_deletions();
    }

    pub(super) fn memory(&self) -> usize {
        let entries = self.entries.capacity() * (size_of::<Entry>() + size_of::<u32>());
        OWN_BYTES + 2 * self.start.len() + self.end.len() + entries + self.bytes.capacity()
    }

    /// A needless store would take the cache line from the other cores.
    pub(super) fn note_scan(&self) {
        if !self.was_scanned() {
            self.was_scanned.store(true, Ordering::Relaxed);
        }
        self.note_read();
    }

    pub(super) fn was_scanned(&self) -> bool {
        self.was_scanned.load(Ordering::Relaxed)
    }

    /// The clock's hand passes. Returns whether the page was scanned since the last time.
    pub(super) fn age(&self) -> bool {
        self.was_scanned.swap(false, Ordering::Relaxed)
    }

    fn note_read(&self) {
        if self.unread_writes.load(Ordering::Relaxed) != 0 {
            self.unread_writes.store(0, Ordering::Relaxed);
        }
    }

    fn key(&self, entry: &Entry) -> &[u8] {
        &self.bytes[entry.key()]
    }

    fn value(&self, entry: &Entry) -> Newest<'_> {
        match entry.value_bytes {
            Entry::DELETED => Newest::Deleted,
            Entry::TOO_LONG => Newest::InEngine,
            _ => Newest::Value(&self.bytes[entry.key().end..entry.place().end]),
        }
    }

    /// Of two keys in the page, the lower one never has the higher head.
    fn head(&self, key: &[u8]) -> u32 {
        let rest = key.get(self.shared_bytes..).unwrap_or_default();
        let padded = || std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
        u32::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(padded))
    }

    /// Of the first entry that is not below `key`, which must be in the page's span.
    fn position(&self, key: &[u8]) -> usize {
        let head = self.head(key);
        // Unlike the steps of a binary search, these loads do not wait for each other. An overflow check would prevent
        // vectorization.
        let count = |below: u32, own: &u32| below.wrapping_add(u32::from(*own < head));
        let first = self.heads.iter().fold(0, count) as usize;
        let ties = self.heads[first..].iter().take_while(|own| **own == head).count();
        first + self.entries[first..first + ties].partition_point(|entry| self.key(entry) < key)
    }

    /// Where the entry of `key` is, or would be.
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let position = self.position(key);
        let is_there = self.heads.get(position) == Some(&self.head(key))
            && self.key(&self.entries[position]) == key;
        if is_there { Ok(position) } else { Err(position) }
    }

    /// Replaces or inserts the entry that [`find`](Self::find) has `found`. False if the key is too long.
    fn store(&mut self, found: Result<usize, usize>, key: &[u8], new: StoredVersion<'_>) -> bool {
        if key.len() > KEY_BYTES_MAX {
            return false;
        }
        let (value, value_bytes) = match new.value {
            None => (&[][..], Entry::DELETED),
            Some(value) if value.len() > VALUE_BYTES_MAX => (&[][..], Entry::TOO_LONG),
            Some(value) => (value, value.len() as u16),
        };
        let (offset, key_bytes) = (self.bytes.len() as u32, key.len() as u16);
        let mut entry =
            Entry { commit: new.commit, start: new.start, offset, key_bytes, value_bytes };
        let old = found.ok().map(|position| self.entries[position]);
        match old.filter(|old| old.place().len() >= entry.place().len()) {
            Some(old) => {
                entry.offset = old.offset;
                self.bytes[entry.key().end..entry.place().end].copy_from_slice(value);
                self.garbage_bytes += old.place().len() - entry.place().len();
            }
            None => {
                self.bytes.extend_from_slice(key);
                self.bytes.extend_from_slice(value);
                self.garbage_bytes += old.map_or(0, |old| old.place().len());
            }
        }
        match found {
            Ok(position) => self.entries[position] = entry,
            Err(position) => {
                self.entries.insert(position, entry);
                self.heads.insert(position, self.head(key));
            }
        }
        self.deletions += usize::from(entry.is_deletion());
        self.deletions -= usize::from(old.is_some_and(|old| old.is_deletion()));
        self.forget_old_deletions();
        if self.garbage_bytes > self.bytes.len() / 2 {
            self.pack();
        }
        true
    }

    /// Once deletions are a quarter of a filled page, only the newer half of that many stay.
    fn forget_old_deletions(&mut self) {
        let deletions_max = keys_per_page() / 4;
        if self.deletions <= deletions_max {
            return;
        }
        let deletions = self.entries.iter().filter(|entry| entry.is_deletion());
        let mut commits: Vec<Timestamp> = deletions.map(|entry| entry.commit).collect();
        let (_, last, _) = commits.select_nth_unstable(self.deletions - deletions_max / 2 - 1);
        self.forgotten = self.forgotten.max(*last);
        let is_forgotten = |entry: &Entry| entry.is_deletion() && entry.commit <= self.forgotten;
        let mut entries = self.entries.iter();
        self.heads.retain(|_| !entries.next().is_some_and(is_forgotten));
        self.entries.retain(|entry| {
            let is_forgotten = is_forgotten(entry);
            self.deletions -= usize::from(is_forgotten);
            self.garbage_bytes += if is_forgotten { entry.place().len() } else { 0 };
            !is_forgotten
        });
    }

    /// Frees all room that the entries do not need, and derives the other fields from them.
    fn pack(&mut self) {
        let mut bytes = Vec::with_capacity(self.entries.iter().map(|own| own.place().len()).sum());
        for entry in &mut self.entries {
            let place = entry.place();
            entry.offset = bytes.len() as u32;
            bytes.extend_from_slice(&self.bytes[place]);
        }
        self.entries.shrink_to_fit();
        self.deletions = self.entries.iter().filter(|entry| entry.is_deletion()).count();
        (self.bytes, self.garbage_bytes) = (bytes, 0);
        self.shared_bytes = self.start.iter().zip(&self.end).take_while(|(a, b)| a == b).count();
        self.heads = self.entries.iter().map(|entry| self.head(self.key(entry))).collect();
    }
}

impl Clone for Page {
    fn clone(&self) -> Self {
        Self {
            start: self.start.clone(),
            end: self.end.clone(),
            entries: self.entries.clone(),
            heads: self.heads.clone(),
            bytes: self.bytes.clone(),
            was_scanned: AtomicBool::new(self.was_scanned()),
            unread_writes: AtomicU32::new(self.unread_writes.load(Ordering::Relaxed)),
            ..*self
        }
    }
}
