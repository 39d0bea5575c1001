//! An external sort of keys with their values.
//!
//! ```text
//! push ─▶ entries in memory ─ full ─▶ sorted, appended to a spill file as one run ─┐
//!                           └ at the end: sorted, kept in memory as the last run ──┴▶ Merge
//!
//! a run   for each entry: key length and value length (u32 LE each), key, value
//! ```
//!
//! It never fails for lack of room. If it cannot spill, or has as many runs as one merge can hold, it reports that it is full. The
//! caller then merges what there is, and begins again with a new sorter.

use core_domain::PackedRows;
use core_domain::key::TABLE_KEY_HEADER;
use sql_base::cpu::release_worker;
use sql_base::memory::{self, Kept};
use sql_base::spill::{SeekableSpill, may_spill_by_choice};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::sync::Arc;

/// The sorters of one statement take at most so much memory, and at most this share of the node's memory for queries.
const BYTES_MAX: usize = 128 << 20;
const MEMORY_SHARE: usize = 8;
/// What an entry takes in memory beside its key and value: its bounds and its place in the sort.
const ENTRY_BYTES: usize = 64;
/// Memory is reserved in such steps, and a spilled run is read in them.
const STEP_BYTES: usize = 64 << 10;
const HEADER_BYTES: usize = 8;
/// All keys of a sort are of one table, and differ from their index's id on.
const TABLE_PREFIX_BYTES: usize = TABLE_KEY_HEADER - size_of::<u32>();

pub(super) struct Sorter {
    entries: PackedRows,
    bytes_max: usize,
    /// Of the largest entry so far, which a merge may hold for each run.
    widest: usize,
    kept: Kept,
    file: Option<Arc<SeekableSpill>>,
    /// Where they lie in `file`.
    spilled: Vec<Range<u64>>,
}

/// Sorted entries, read one by one.
#[derive(Default)]
pub(super) struct Run {
    buffer: Vec<u8>,
    /// Of the current entry, in `buffer`.
    key: Range<usize>,
    value_end: usize,
    unread: Option<(Arc<SeekableSpill>, Range<u64>)>,
    _kept: Kept,
}

/// The entries of several runs, in key order.
pub(super) struct Merge(BinaryHeap<Head>);

/// A run that stands on an entry. The one with the lowest key is the greatest.
struct Head(Box<Run>);

impl Sorter {
    /// One of `count` that a statement fills at once.
    pub fn new(count: usize) -> Self {
        // The last run is a copy of the entries, so each needs room for both.
        Self::within(BYTES_MAX.min(memory::budget() / MEMORY_SHARE) / (2 * count))
    }

    fn within(bytes_max: usize) -> Self {
        let (entries, widest, kept, file, spilled) = Default::default();
        Self { entries, bytes_max, widest, kept, file, spilled }
    }

    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        self.widest = self.widest.max(key.len() + value.len());
        self.entries.push(key, value);
    }

    /// Spills a run if that is due. False if it is full, and must be finished.
    pub fn make_room(&mut self) -> bool {
        let bytes = self.entries.bytes() + self.entries.len() * ENTRY_BYTES;
        // When other statements have taken the memory, runs get shorter.
        let is_counted = bytes <= self.kept.counted().max(STEP_BYTES)
            || self.kept.resize(bytes + STEP_BYTES).is_ok();
        if is_counted && bytes < self.bytes_max {
            return true;
        }
        if (self.spilled.len() + 1) * self.widest.max(STEP_BYTES) > self.bytes_max {
            return false;
        }
        let spilled = self.spill();
        spilled.inspect_err(|error| tracing::debug!(target: "sql::exec::ddl::sorter", %error, "failed to spill a sorted run")).is_ok()
    }

    pub fn finish(self) -> Vec<Run> {
        let mut buffer = Vec::with_capacity(self.run_bytes());
        self.write_sorted(&mut buffer).expect("a vector takes every write");
        let Self { file, spilled, kept, .. } = self;
        let read = |place| Run { unread: file.clone().zip(Some(place)), ..Run::default() };
        let last = Run { buffer, _kept: kept, ..Run::default() };
        spilled.into_iter().map(read).chain([last]).collect()
    }

    fn spill(&mut self) -> io::Result<()> {
        if !may_spill_by_choice(self.run_bytes() as u64) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self.file.insert(Arc::new(SeekableSpill::create("a sorted load")?)).clone(),
        };
        let mut out = BufWriter::with_capacity(4 * STEP_BYTES, file.as_ref());
        self.write_sorted(&mut out)?;
        out.flush()?;
        let start = self.spilled.last().map_or(0, |last| last.end);
        self.spilled.push(start..start + self.run_bytes() as u64);
        self.entries.clear();
        Ok(())
    }

    fn run_bytes(&self) -> usize {
        self.entries.bytes() + self.entries.len() * HEADER_BYTES
    }

    fn write_sorted(&self, out: &mut impl Write) -> io::Result<()> {
        let leads = self.entries.iter().map(|(key, _)| lead(key));
        let mut order: Vec<([u64; 3], usize)> = leads.zip(0..).collect();
        // A run is sorted within a fraction of a second, so this does not check for cancellation.
        if self.run_bytes() > STEP_BYTES {
            release_worker();
        }
        let key = |entry: usize| self.entries.get(entry).0;
        order.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| key(a.1).cmp(key(b.1))));
        for (_, entry) in order {
            let (key, value) = self.entries.get(entry);
            out.write_all(&(key.len() as u32).to_le_bytes())?;
            out.write_all(&(value.len() as u32).to_le_bytes())?;
            out.write_all(key)?;
            out.write_all(value)?;
        }
        Ok(())
    }
}

/// The first bytes that differ between keys, which decide most comparisons.
fn lead(key: &[u8]) -> [u64; 3] {
    let own = key.get(TABLE_PREFIX_BYTES..).unwrap_or_default();
    let mut padded = [[0; 8]; 3];
    let length = own.len().min(size_of_val(&padded));
    padded.as_flattened_mut()[..length].copy_from_slice(&own[..length]);
    padded.map(u64::from_be_bytes)
}

impl Run {
    fn key(&self) -> &[u8] {
        &self.buffer[self.key.clone()]
    }

    /// Moves to the next entry. False at the end.
    fn advance(&mut self) -> io::Result<bool> {
        if !self.read_ahead(HEADER_BYTES)? {
            return Ok(false);
        }
        let (lengths, _) = self.buffer[self.value_end..][..HEADER_BYTES].as_chunks::<4>();
        let [key, value] = [0, 1].map(|at| u32::from_le_bytes(lengths[at]) as usize);
        if !self.read_ahead(HEADER_BYTES + key + value)? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let start = self.value_end + HEADER_BYTES;
        (self.key, self.value_end) = (start..start + key, start + key + value);
        Ok(true)
    }

    /// Makes `bytes` follow the current entry in the buffer, and may drop that entry. False if the run has fewer.
    fn read_ahead(&mut self, bytes: usize) -> io::Result<bool> {
        let present = self.buffer.len() - self.value_end;
        if let Some((file, unread)) = self.unread.as_mut().filter(|_| present < bytes) {
            self.buffer.drain(..std::mem::take(&mut self.value_end));
            let more = ((bytes - present).max(STEP_BYTES) as u64).min(unread.end - unread.start);
            self.buffer.resize(present + more as usize, 0);
            file.read_exact_at(&mut self.buffer[present..], unread.start)?;
            unread.start += more;
        }
        Ok(self.buffer.len() - self.value_end >= bytes)
    }
}

impl Merge {
    /// # Errors
    /// 58030 if a spill file cannot be read.
    pub fn new(runs: Vec<Run>) -> SqlResult<Self> {
        let mut heads = BinaryHeap::new();
        for mut run in runs {
            if run.advance().map_err(unreadable)? {
                heads.push(Head(Box::new(run)));
            }
        }
        Ok(Self(heads))
    }

    /// Gives `take` the next key and value. False at the end.
    ///
    /// # Errors
    /// As [`Merge::new`].
    pub fn take_next(&mut self, take: impl FnOnce(&[u8], &[u8])) -> SqlResult<bool> {
        let Some(mut head) = self.0.peek_mut() else { return Ok(false) };
        let run = &mut *head.0;
        take(run.key(), &run.buffer[run.key.end..run.value_end]);
        let has_more = run.advance();
        if !matches!(has_more, Ok(true)) {
            PeekMut::pop(head);
        }
        has_more.map(|_| true).map_err(unreadable)
    }
}

fn unreadable(error: io::Error) -> SqlError {
    SqlError::new(sqlstate::IO_ERROR, "could not read a temporary file")
        .with_detail(error.to_string())
}

impl Ord for Head {
    fn cmp(&self, other: &Self) -> Ordering {
        other.0.key().cmp(self.0.key())
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head {}

#[cfg(test)]
mod tests {
    use super::*;

    type Entry = (Vec<u8>, Vec<u8>);

    /// Some keys differ only behind their leads, and some values are longer than one read.
    fn entry(number: u32) -> Entry {
        let scrambled = number.wrapping_mul(2_654_435_761).to_be_bytes();
        let prefix = vec![1; TABLE_KEY_HEADER + 30 * (number % 2) as usize];
        let length =
            if number.is_multiple_of(5000) { STEP_BYTES + 1000 } else { number as usize % 7 };
        ([&prefix[..], &scrambled].concat(), vec![number as u8; length])
    }

    fn merged(runs: Vec<Run>) -> Vec<Entry> {
        let (mut merge, mut all) = (Merge::new(runs).unwrap(), Vec::new());
        while merge.take_next(|key, value| all.push((key.to_vec(), value.to_vec()))).unwrap() {}
        all
    }

    #[test]
    fn spilled_runs_of_several_sorters_merge_into_key_order() {
        let mut sorters = [Sorter::within(1 << 20), Sorter::within(1 << 20), Sorter::within(1)];
        let mut expected = Vec::from_iter((0..60_000).map(entry));
        for (at, (key, value)) in expected.iter().enumerate() {
            sorters[at % 2].push(key, value);
            assert!(sorters[at % 2].make_room());
        }
        assert!(sorters[..2].iter().all(|sorter| sorter.spilled.len() >= 2));
        expected.sort();
        assert!(merged(sorters.into_iter().flat_map(Sorter::finish).collect()) == expected);
    }

    #[test]
    fn a_sorter_is_full_when_a_merge_could_not_hold_another_run() {
        let (mut sorter, mut expected) = (Sorter::within(4 * STEP_BYTES), Vec::new());
        while sorter.make_room() {
            let (key, value) = entry(expected.len() as u32);
            sorter.push(&key, &value);
            expected.push((key, value));
        }
        assert_eq!(sorter.spilled.len(), 3);
        expected.sort();
        assert!(merged(sorter.finish()) == expected);
    }
}
