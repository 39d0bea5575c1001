//! The newest versions of rows that were read one by one, beside RocksDB's blocks.
//!
//! A hit answers a point read at or above the version's timestamp without a cursor over the levels.
//! It must never be older than the engine:
//!
//! ```text
//! write   begin: entry out, shard closed ─▶ RocksDB ─▶ end: entry in again, shard's epoch + 1
//! fill    ticket (epoch, if not closed) ─▶ RocksDB read ─▶ in, if epoch and door are as before
//! ```
//!
//! A reader between `begin` and `end` asks RocksDB, and what it found is not kept. Only rows that
//! were read are kept, and their neighbours until the cache is large or first overflows; a write renews what is there.
//! A full shard evicts by the clock algorithm.
//!
//! A key without any version is cached as [`ABSENT`]. An INSERT looks its key up twice, when it locks and when it commits.
//!
//! Finding the rows of a deleted range means looking at every row, and most such ranges are never used again. So a shard only notes
//! the range. It is swept before one of that range's keys is used, when it needs room, and otherwise in the background.

mod erased;
mod fill;
mod table;

pub(crate) use fill::{Candidate, Ticket};

use crate::engine::{BatchOp, Cf};
use crate::keyspace::{index_prefix, version_timestamp};
use crate::mvcc::{Version, decode_version};
use bytes::Bytes;
use core_domain::hash::FastState;
use core_domain::{Timestamp, TxnId};
use erased::ErasedRanges;
use parking_lot::{Mutex, MutexGuard};
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use table::{Row, Table};

const SHARDS: usize = 256;
/// Larger rows are left to the block cache.
const VALUE_BYTES_MAX: usize = 2 << 10;
/// What an entry takes besides its key and value, about: its header, its place in a table that is half
/// full, and what the allocator rounds up.
const ENTRY_BYTES: usize = 84;

/// Stands for a key that has no version. No commit has this timestamp.
pub(crate) const ABSENT: Version =
    Version { commit: Timestamp::ZERO, start: TxnId(0), value: None };

/// From this many operations on, a batch closes every shard once instead of one for each row.
const LARGE_BATCH_OPS: usize = SHARDS;

/// So many lookups wait for memory at the same time.
pub(crate) const PREFETCHED_KEYS: usize = 16;

/// Deleted ranges that a shard notes between two sweeps.
const ERASED_RANGES_MAX: usize = 64;

/// Neighbors are read only into this much of a larger cache. They make a miss five times as slow, and most are never asked for.
const WARMING_BYTES_MAX: usize = 256 << 20;

/// Rows that one round of the background sweep looks at, about.
const SWEPT_ROWS_MAX: usize = 200_000;

/// The clock's hand takes one such class of rows at a time. A row's class is the high bits of its hash, so each is spread over
/// the whole table. Evicting adjacent buckets would leave the others crowded, and their probe sequences long.
const CLOCK_CLASSES: u32 = 16;

/// Indexes share so many counters of the rows that reads have cached.
const INDEX_COUNTERS: usize = 1 << 14;

/// An index is popular once reads have cached so many of its rows. A single query seldom makes it so.
const POPULAR_FILLS: u16 = 4096;

/// One write more that has begun, in a shard's state; above it are those that have ended.
const BEGUN: u64 = 1;
const ENDED: u64 = 1 << 32;

pub struct RowCache {
    shards: Box<[Mutex<Shard>]>,
    /// Per shard: how many writes are between their begin and their end, and how many have ended.
    /// Changed under the shard's lock.
    states: Box<[AtomicU64]>,
    /// By the hash of an index's prefix, up to about [`POPULAR_FILLS`]. Raised under the lock of the row's shard.
    fills: Box<[AtomicU16]>,
    hasher: FastState,
    bytes_per_shard_max: usize,
}

#[derive(Default)]
struct Shard {
    rows: Table,
    /// The rows in these are outdated.
    erased: ErasedRanges,
    bytes: usize,
    hits: u64,
    /// The class that is evicted from next.
    hand: u32,
    /// It has evicted rows, and no sweep has halved it since.
    has_overflowed: bool,
}

/// A key's shard, and its hash there.
pub(crate) type Place = (usize, u32);

/// A write under way: for each operation on `Cf::Data`, what it replaces in the cache.
pub(crate) struct Writing {
    replaced: Vec<Option<Replaced>>,
    /// Every shard has one write more under way, instead of one for each of its rows.
    everywhere: bool,
}

impl Writing {
    /// The engine has refused the batch, so its rows must not enter the cache.
    pub(crate) fn cancel_refill(&mut self) {
        self.replaced.clear();
    }
}

struct Replaced {
    commit: Timestamp,
    there_since: Timestamp,
    is_deletion: bool,
}

impl RowCache {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            states: (0..SHARDS).map(|_| AtomicU64::new(0)).collect(),
            fills: (0..INDEX_COUNTERS).map(|_| AtomicU16::new(0)).collect(),
            hasher: FastState::default(),
            bytes_per_shard_max: bytes_max / SHARDS,
        }
    }

    /// The newest version under the groups of a user key (`keyspace::encode_key`), if it is known,
    /// and since when at the latest there has always been one that is no deletion.
    pub fn get(&self, key: &[u8]) -> Option<(Version, Timestamp)> {
        self.get_at(self.place(key), key)
    }

    /// The same for a key whose place is known.
    pub(crate) fn get_at(&self, (at, hash): Place, key: &[u8]) -> Option<(Version, Timestamp)> {
        let mut shard = self.lock_for(at, key);
        let row = shard.rows.find(hash, key)?;
        // A needless store would take the cache line from the other cores.
        if !row.used {
            row.used = true;
        }
        let found = (row.version(), row.there_since());
        shard.hits += 1;
        Some(found)
    }

    /// Begins to bring the entries of the first [`PREFETCHED_KEYS`] of `places` into the processor's cache.
    pub(crate) fn prefetch(&self, places: impl Iterator<Item = Place>) {
        let mut all = [(0, 0); PREFETCHED_KEYS];
        let count = all.iter_mut().zip(places).map(|(own, place)| *own = place).count();
        for step in [Table::prefetch_slot, Table::prefetch_row] {
            all[..count].iter().for_each(|(at, hash)| step(&self.shards[*at].lock().rows, *hash));
        }
    }

    /// Whether so many rows of this key's index have been missed that the rest will probably be asked for too.
    pub(crate) fn is_popular(&self, key: &[u8]) -> bool {
        self.fills_of(key).is_some_and(|fills| fills.load(Ordering::Relaxed) >= POPULAR_FILLS)
    }

    pub(crate) fn begin(&self, ops: &[BatchOp]) -> Writing {
        let ranges: Vec<_> = ops.iter().filter_map(erased_rows).collect();
        let everywhere = !ranges.is_empty() || ops.len() >= LARGE_BATCH_OPS;
        if everywhere {
            self.close_all(&ranges);
        }
        let mut replaced = Vec::with_capacity(ops.len());
        for ops in ops.chunks(PREFETCHED_KEYS) {
            let keys = ops.iter().filter_map(BatchOp::row_key);
            if ops.len() > 2 {
                self.prefetch(
                    keys.clone().filter(|key| self.may_have(key)).map(|key| self.place(key)),
                );
            }
            for key in keys {
                if everywhere && !self.may_have(key) {
                    replaced.push(None);
                    continue;
                }
                let (at, hash) = self.place(key);
                let mut shard = self.lock_for(at, key);
                if !everywhere {
                    self.states[at].fetch_add(BEGUN, Ordering::AcqRel);
                }
                replaced.push(if self.may_have(key) { shard.remove(hash, key) } else { None });
            }
        }
        Writing { replaced, everywhere }
    }

    /// For uncommitted versions of many `keys` from `first` to `last`, which renew no entry. A new index has none to remove.
    pub(crate) fn begin_between(
        &self,
        first: &[u8],
        last: &[u8],
        keys: impl Iterator<Item = Vec<u8>>,
    ) -> Writing {
        self.close_all(&[]);
        if index_prefix(first) != index_prefix(last) || self.may_have(first) {
            for key in keys {
                let (at, hash) = self.place(&key);
                self.lock_for(at, &key).remove(hash, &key);
            }
        }
        Writing { replaced: Vec::new(), everywhere: true }
    }

    /// Begins a write in every shard.
    fn close_all(&self, erased: &[Range<Bytes>]) {
        for (shard, state) in self.shards.iter().zip(&self.states) {
            let mut shard = shard.lock();
            shard.note_erased(erased);
            state.fetch_add(BEGUN, Ordering::AcqRel);
        }
    }

    /// False if no read has ever cached a row of this key's index. That is certain only while the key's shard is closed or locked.
    fn may_have(&self, key: &[u8]) -> bool {
        self.fills_of(key).is_none_or(|fills| fills.load(Ordering::Relaxed) > 0)
    }

    fn fills_of(&self, key: &[u8]) -> Option<&AtomicU16> {
        Some(&self.fills[self.hasher.hash_one(index_prefix(key)?) as usize % INDEX_COUNTERS])
    }

    /// The engine has taken the batch.
    pub(crate) fn end(&self, writing: Writing, ops: &[BatchOp]) {
        let Writing { replaced, everywhere } = writing;
        // A bulk load has no entry to renew.
        let ops = if everywhere && replaced.iter().all(Option::is_none) { &[] } else { ops };
        let mut replaced = replaced.into_iter();
        for op in ops {
            let Some(key) = op.row_key() else { continue };
            let (before, may_have) = (replaced.next().flatten(), self.may_have(key));
            if everywhere && !may_have {
                continue;
            }
            let (at, hash) = self.place(key);
            let mut shard = self.lock_for(at, key);
            if !everywhere {
                self.states[at].fetch_add(ENDED - BEGUN, Ordering::AcqRel);
            }
            if !may_have {
                continue;
            }
            // The same key twice in a batch: which is newer is not worth finding out.
            shard.remove(hash, key);
            match (op, before) {
                (BatchOp::Put { key: stored, value, .. }, Some(before)) => {
                    let commit = version_timestamp(stored);
                    if commit > before.commit
                        && let Ok(newest) = decode_version(commit, value)
                    {
                        let gap = before.is_deletion || newest.value.is_none();
                        let there_since = if gap { commit } else { before.there_since };
                        self.insert(&mut shard, hash, key, &newest, there_since);
                    }
                }
                _ => {}
            }
        }
        if everywhere {
            for (shard, state) in self.shards.iter().zip(&self.states) {
                let _closed = shard.lock();
                state.fetch_add(ENDED - BEGUN, Ordering::AcqRel);
            }
        }
    }

    /// Sweeps some of the shards that have noted deleted ranges. Until then, each of their lookups searches those ranges.
    pub(crate) fn sweep_some(&self) {
        let mut rows = 0;
        for shard in &self.shards {
            let mut shard = shard.lock();
            if shard.erased.count() > 0 {
                rows += shard.rows.len();
                shard.sweep();
            }
            if rows >= SWEPT_ROWS_MAX {
                return;
            }
        }
    }

    /// Bytes in use, about, and reads answered.
    pub fn metrics(&self) -> (u64, u64) {
        self.shards.iter().fold((0, 0), |(bytes, hits), shard| {
            let shard = shard.lock();
            (bytes + shard.bytes as u64, hits + shard.hits)
        })
    }

    /// Locks a shard, which then has no outdated row of `key`.
    fn lock_for(&self, at: usize, key: &[u8]) -> MutexGuard<'_, Shard> {
        let mut shard = self.shards[at].lock();
        if shard.erased.cover(key) {
            shard.sweep();
        }
        shard
    }

    /// A key's shard, and its hash there. They share no bits, or the rows of a large shard would crowd into part of its table.
    pub(crate) fn place(&self, key: &[u8]) -> Place {
        let hash = self.hasher.hash_one(key);
        ((hash >> 32) as usize % SHARDS, hash as u32)
    }

    /// What is not there yet.
    fn insert(
        &self,
        shard: &mut Shard,
        hash: u32,
        key: &[u8],
        version: &Version,
        there_since: Timestamp,
    ) {
        if let Some(row) = Row::new(hash, key, version.borrowed(), there_since) {
            shard.insert(row, self.bytes_per_shard_max);
        }
    }
}

fn memory(row: &Row) -> usize {
    ENTRY_BYTES + row.payload_bytes()
}

/// The bounds of the version keys that an operation deletes.
fn erased_rows(op: &BatchOp) -> Option<Range<Bytes>> {
    match op {
        BatchOp::DeleteRange { cf: Cf::Data, start, end } => Some(start.clone()..end.clone()),
        BatchOp::DeleteRange { .. } | BatchOp::Put { .. } | BatchOp::Delete { .. } => None,
    }
}

impl Shard {
    /// Its key must not be there. Evicts rows until it fits.
    fn insert(&mut self, row: Row, bytes_max: usize) {
        while !self.has_room(memory(&row), bytes_max) && self.rows.len() > 0 {
            self.advance_hand();
        }
        self.bytes += memory(&row);
        self.rows.insert(row);
    }

    /// Whether rows that were not asked for are worth keeping. Once more is read than fits, they would only displace each other.
    fn is_warming(&self) -> bool {
        !self.has_overflowed && self.bytes < WARMING_BYTES_MAX / SHARDS
    }

    fn note_erased(&mut self, ranges: &[Range<Bytes>]) {
        ranges.iter().for_each(|range| self.erased.add(range));
        if self.erased.count() > ERASED_RANGES_MAX {
            self.sweep();
        }
    }

    /// Whether `bytes` more fit, if need be in place of the outdated rows.
    fn has_room(&mut self, bytes: usize, bytes_max: usize) -> bool {
        if self.bytes + bytes > bytes_max && self.erased.count() > 0 {
            self.sweep();
        }
        self.bytes + bytes <= bytes_max
    }

    /// Drops the outdated rows.
    fn sweep(&mut self) {
        let before = self.bytes;
        let (erased, bytes) = (std::mem::take(&mut self.erased), &mut self.bytes);
        self.rows.retain(|row| {
            let stays = !erased.cover(row.key());
            *bytes -= if stays { 0 } else { memory(row) };
            stays
        });
        self.has_overflowed &= self.bytes > before / 2;
    }

    fn remove(&mut self, hash: u32, key: &[u8]) -> Option<Replaced> {
        let row = self.rows.remove(hash, key)?;
        self.bytes -= memory(&row);
        let (commit, there_since) = (row.commit(), row.there_since());
        Some(Replaced { commit, there_since, is_deletion: row.is_deletion })
    }

    /// Evicts the rows of one class that were not used since the hand last passed.
    fn advance_hand(&mut self) {
        let (class, bytes) = (self.hand, &mut self.bytes);
        self.rows.retain(|row| {
            let stays =
                row.hash / (u32::MAX / CLOCK_CLASSES + 1) != class || std::mem::take(&mut row.used);
            *bytes -= if stays { 0 } else { memory(row) };
            stays
        });
        self.hand = (class + 1) % CLOCK_CLASSES;
        self.has_overflowed = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CachedEngine;
    use crate::engine::{Engine, EngineReader, WriteBatch};
    use crate::keyspace::{encode_key, version_key};
    use crate::mvcc::{encode_version, newest, read_at};
    use core_domain::Key;

    impl RowCache {
        fn has_room(&self, key: &[u8]) -> bool {
            let mut shard = self.shards[self.place(key).0].lock();
            shard.has_room(VALUE_BYTES_MAX + 1, self.bytes_per_shard_max)
        }

        fn is_warming(&self, key: &[u8]) -> bool {
            self.shards[self.place(key).0].lock().is_warming()
        }
    }

    fn put(batch: &mut WriteBatch, key: &str, commit: u64, value: Option<&str>) {
        let stored = encode_version(TxnId(commit - 1), value.map(str::as_bytes));
        batch.put(Cf::Data, version_key(key.as_bytes(), Timestamp(commit)), stored);
    }

    fn version(commit: u64, value: &'static str) -> Version {
        let value = Some(Bytes::from_static(value.as_bytes()));
        Version { commit: Timestamp(commit), start: TxnId(commit - 1), value }
    }

    #[test]
    fn reads_through_the_cache_are_those_of_the_engine() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let key = Key::from(&b"a"[..]);
        let read = |at| read_at(&engine, &key, Timestamp(at)).unwrap().map(|found| found.value);
        let write = |ops: &[(u64, Option<&str>)]| {
            let mut batch = WriteBatch::new();
            ops.iter().for_each(|(commit, value)| put(&mut batch, "a", *commit, *value));
            engine.write(batch, false).unwrap();
        };
        write(&[(10, Some("x"))]);
        for _ in 0..2 {
            assert_eq!(read(9), None);
            assert_eq!(read(10), Some(Some("x".into())));
        }
        assert!(engine.row_cache().unwrap().get(&encode_key(b"a")).is_some());
        write(&[(20, None)]);
        assert_eq!((read(10), read(20)), (Some(Some("x".into())), Some(None)));
        // Two versions at once, in either order.
        write(&[(40, Some("z")), (30, Some("y"))]);
        assert_eq!((read(35), read(50)), (Some(Some("y".into())), Some(Some("z".into()))));
        write(&[(25, Some("late"))]);
        assert_eq!(newest(&engine, &key).unwrap(), Some(version(40, "z")));
        assert_eq!(read(29), Some(Some("late".into())));
        let mut batch = WriteBatch::new();
        batch.delete_range(Cf::Data, encode_key(b"a"), encode_key(b"b"));
        engine.write(batch, false).unwrap();
        assert_eq!(newest(&engine, &key).unwrap(), None);
    }

    #[test]
    fn what_an_older_cursor_reads_is_not_kept() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let write = |key, commit| {
            let mut batch = WriteBatch::new();
            put(&mut batch, key, commit, Some("x"));
            engine.write(batch, false).unwrap();
        };
        let [a, b] = [b"a", b"b"].map(|name| Key::from(&name[..]));
        write("a", 20);
        newest(&engine, &a).unwrap();
        write("b", 10);
        let mut reader = crate::mvcc::PointReader::new(&engine, 2);
        assert_eq!(reader.at(&a, Timestamp(15)).unwrap(), None);
        write("b", 30);
        assert_eq!(reader.at(&b, Timestamp(15)).unwrap(), Some(version(10, "x")));
        assert_eq!(newest(&engine, &b).unwrap(), Some(version(30, "x")));
    }

    #[test]
    fn an_absent_key_is_cached_until_it_is_written() {
        // A small batch closes its rows' shards, and a large one all shards.
        for others in [0, LARGE_BATCH_OPS] {
            let dir = tempfile::tempdir().unwrap();
            let engine = CachedEngine::open(dir.path());
            let key = Key::from(&b"a"[..]);
            let cached = || engine.row_cache().unwrap().get(&encode_key(b"a")).map(|hit| hit.0);
            for _ in 0..2 {
                assert_eq!(newest(&engine, &key).unwrap(), None);
                assert_eq!(cached(), Some(ABSENT));
            }
            let mut batch = WriteBatch::new();
            (0..others).for_each(|n| put(&mut batch, &format!("other {n}"), 10, Some("y")));
            put(&mut batch, "a", 10, Some("x"));
            engine.write(batch, false).unwrap();
            assert_eq!(cached(), Some(version(10, "x")));
            assert_eq!(read_at(&engine, &key, Timestamp(9)).unwrap(), None);
        }
    }

    #[test]
    fn writes_pass_an_index_only_until_one_of_its_rows_is_cached() {
        for others in [0, LARGE_BATCH_OPS] {
            let engine = CachedEngine::new(crate::CrashEngine::new());
            let name = "the only row of one index";
            let write = |commit| {
                let mut batch = WriteBatch::new();
                (0..others)
                    .for_each(|n| put(&mut batch, &format!("another index {n}"), commit, None));
                put(&mut batch, name, commit, Some("x"));
                engine.write(batch, false).unwrap();
            };
            let cached = || engine.row_cache().unwrap().get(&encode_key(name.as_bytes()));
            write(10);
            assert_eq!(cached(), None);
            newest(&engine, &Key::from(name.as_bytes())).unwrap();
            write(20);
            assert_eq!(cached().map(|hit| hit.0), Some(version(20, "x")));
        }
    }

    #[test]
    fn a_large_cache_goes_on_filling_without_neighbours() {
        let cache = RowCache::new(4 * WARMING_BYTES_MAX);
        let (ticket, shard) = (cache.ticket(), cache.place(b"a").0);
        let row = Version { value: Some(vec![0; VALUE_BYTES_MAX].into()), ..version(10, "") };
        let keys = (0u32..).map(u32::to_be_bytes).filter(|key| cache.place(key).0 == shard);
        assert!(cache.is_warming(b"a"));
        for key in keys.take(WARMING_BYTES_MAX / SHARDS / VALUE_BYTES_MAX) {
            cache.fill(&ticket, &key, &row);
        }
        assert!(cache.has_room(b"a") && !cache.is_warming(b"a"));
    }

    #[test]
    fn garbage_collection_frees_the_rows_of_a_deleted_range() {
        let engine = CachedEngine::new(crate::CrashEngine::new());
        let mut batch = WriteBatch::new();
        put(&mut batch, "a", 10, Some("x"));
        engine.write(batch, false).unwrap();
        newest(&engine, &Key::from(&b"a"[..])).unwrap();
        let mut batch = WriteBatch::new();
        batch.delete_range(Cf::Data, encode_key(b"a"), encode_key(b"b"));
        engine.write(batch, false).unwrap();
        let bytes = || engine.row_cache().unwrap().metrics().0;
        assert!(bytes() > 0);
        crate::gc::collect(&engine).unwrap();
        assert_eq!(bytes(), 0);
    }

    #[test]
    fn nothing_read_during_a_bulk_load_is_kept() {
        let cache = RowCache::new(1 << 20);
        let key = encode_key(b"7");
        let mut batch = WriteBatch::new();
        (0..LARGE_BATCH_OPS).for_each(|n| put(&mut batch, &n.to_string(), 10, Some("x")));
        let writing = cache.begin(batch.ops());
        let during = cache.ticket();
        cache.fill(&during, &key, &ABSENT);
        cache.end(writing, batch.ops());
        cache.fill(&during, &key, &ABSENT);
        assert_eq!(cache.get(&key), None);
        cache.fill(&cache.ticket(), &key, &version(10, "x"));
        assert_eq!(cache.get(&key), Some((version(10, "x"), Timestamp(10))));
    }

    #[test]
    fn a_deleted_range_takes_its_own_rows_only() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let names = ["a", "b", "c", "d"];
        let mut batch = WriteBatch::new();
        names.iter().for_each(|name| put(&mut batch, name, 10, Some("x")));
        engine.write(batch, false).unwrap();
        assert!(newest(&engine, &Key::from(&b"a"[..])).unwrap().is_some());
        let cached =
            |name: &&str| engine.row_cache().unwrap().get(&encode_key(name.as_bytes())).is_some();
        assert!(names.iter().all(cached));
        let mut batch = WriteBatch::new();
        // From between two versions of one row.
        batch.delete_range(Cf::Data, version_key(b"b", Timestamp(20)), encode_key(b"d"));
        engine.write(batch, false).unwrap();
        assert_eq!(names.map(|name| cached(&name)), [true, false, false, true]);
        assert_eq!(newest(&engine, &Key::from(&b"b"[..])).unwrap(), None);
    }

    #[test]
    fn the_rows_of_a_deleted_range_stay_until_their_keys_or_their_room_are_needed() {
        let cache = RowCache::new(SHARDS * 40 * (ENTRY_BYTES + 9 + 1));
        let key = |table: u8, n: u16| encode_key(&[&[table][..], &n.to_be_bytes()].concat());
        let fill = |table, rows| {
            for n in 0..rows {
                cache.fill(&cache.ticket(), &key(table, n), &version(10, "x"));
            }
        };
        let erase = |table: u8| {
            let mut batch = WriteBatch::new();
            batch.delete_range(Cf::Data, encode_key(&[table]), encode_key(&[table + 1]));
            cache.end(cache.begin(batch.ops()), batch.ops());
        };
        let cached =
            |table, rows| (0..rows).filter(|n| cache.get(&key(table, *n)).is_some()).count();
        fill(1, 20_000);
        let (full, _) = cache.metrics();
        erase(1);
        assert_eq!(cache.metrics().0, full, "the write has looked at no row");
        assert!(cache.has_room(&key(2, 0)));
        fill(2, 1000);
        assert_eq!((cached(2, 1000), cached(1, 20_000)), (1000, 0));
        erase(2);
        fill(2, 100);
        assert_eq!(cached(2, 1000), 100);
    }

    #[test]
    fn neighbours_come_along_while_there_is_room_each_in_its_newest_version() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let mut batch = WriteBatch::new();
        for name in ["a", "b", "c", "d"] {
            put(&mut batch, name, 10, Some("old"));
            put(&mut batch, name, 20, (name != "c").then_some("new"));
        }
        engine.write(batch, false).unwrap();
        let cached = |name: &str| {
            let found = engine.row_cache().unwrap().get(&encode_key(name.as_bytes()));
            found.map(|(version, _)| version)
        };
        assert!(newest(&engine, &Key::from(&b"b"[..])).unwrap().is_some());
        assert_eq!(cached("a"), None);
        assert_eq!(cached("b"), Some(version(20, "new")));
        assert_eq!(cached("c").map(|found| found.value), Some(None));
        assert_eq!(cached("d"), Some(version(20, "new")));
    }

    #[test]
    fn the_rows_of_a_query_bring_in_no_neighbours() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let mut batch = WriteBatch::new();
        (0..100).for_each(|row| put(&mut batch, &format!("{row:02}"), 10, Some("x")));
        engine.write(batch, false).unwrap();
        let key = |row: u32| Key::from(format!("{row:02}").as_bytes());
        let is_cached = |row| engine.row_cache().unwrap().get(&encode_key(key(row).as_ref()));
        for (first, count) in [(0, 1), (50, 20)] {
            let mut reader = crate::mvcc::PointReader::new(&engine, count).cached();
            assert!(reader.newest(&key(first)).unwrap().is_some());
            assert!(is_cached(first).is_some() && is_cached(first + 1).is_none());
        }
    }

    #[test]
    fn the_rows_of_a_query_bring_in_neighbours_once_many_of_their_index_were_missed() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let name = |row: u32| format!("the same long prefix {row:05}");
        let key = |row| Key::from(name(row).as_bytes());
        let mut batch = WriteBatch::new();
        (0..10_000).for_each(|row| put(&mut batch, &name(row), 10, Some("x")));
        engine.write(batch, false).unwrap();
        let is_cached = |row| engine.row_cache().unwrap().get(&encode_key(key(row).as_ref()));
        let mut reader = crate::mvcc::PointReader::new(&engine, 5000).cached();
        for row in (0..10_000).step_by(2) {
            assert!(reader.newest(&key(row)).unwrap().is_some());
        }
        assert!(is_cached(8001).is_none() && is_cached(9001).is_some());
    }

    #[test]
    fn neighbours_stay_out_once_more_was_read_than_fits() {
        const ROWS: usize = 100_000;
        let dir = tempfile::tempdir().unwrap();
        let inner = crate::RocksEngine::open(dir.path(), &crate::RocksOptions::default()).unwrap();
        let engine = CachedEngine::with_row_cache(inner, SHARDS * 200 * ENTRY_BYTES);
        let cache = engine.row_cache().unwrap();
        let name = |n: usize| format!("a{n:06}");
        let mut batch = WriteBatch::new();
        (0..1000).for_each(|n| put(&mut batch, &name(n), 10, Some("x")));
        engine.write(batch, false).unwrap();
        let brought_along = || {
            for n in (0..1000).step_by(10) {
                assert!(newest(&engine, &Key::from(name(n).into_bytes())).unwrap().is_some());
            }
            let is_cached = |n: &usize| cache.get(&encode_key(name(*n).as_bytes())).is_some();
            (1..1000).step_by(10).filter(is_cached).count()
        };
        for n in 0..ROWS {
            cache.fill(&cache.ticket(), &encode_key(format!("b{n}").as_bytes()), &version(10, "x"));
        }
        assert_eq!(brought_along(), 0);

        let mut batch = WriteBatch::new();
        batch.delete_range(Cf::Data, encode_key(b"b"), encode_key(b"c"));
        engine.write(batch, false).unwrap();
        cache.shards.iter().for_each(|shard| shard.lock().sweep());
        assert!(cache.is_warming(&encode_key(b"a")), "the rows that overflowed it are gone");
    }

    #[test]
    fn unused_rows_are_evicted_wherever_they_lie_in_the_table() {
        let cache = RowCache::new(SHARDS * 100 * (ENTRY_BYTES + 9 + 1));
        let key = |n: u32| encode_key(&n.to_be_bytes());
        for n in 0..200_000 {
            cache.fill(&cache.ticket(), &key(n), &version(10, "x"));
        }
        assert_eq!((0..10_000).filter(|n| cache.get(&key(*n)).is_some()).count(), 0);
    }

    #[test]
    fn what_was_read_before_or_during_a_write_is_not_kept() {
        let cache = RowCache::new(1 << 20);
        let key = encode_key(b"a");
        let mut batch = WriteBatch::new();
        put(&mut batch, "a", 20, Some("new"));
        let before = cache.ticket();
        let writing = cache.begin(batch.ops());
        let during = cache.ticket();
        for ticket in [&before, &during] {
            cache.fill(ticket, &key, &version(10, "old"));
            assert_eq!(cache.get(&key), None);
        }
        cache.end(writing, batch.ops());
        for ticket in [&before, &during] {
            cache.fill(ticket, &key, &version(10, "old"));
            assert_eq!(cache.get(&key), None);
        }
        cache.fill(&cache.ticket(), &key, &version(20, "new"));
        assert_eq!(cache.get(&key), Some((version(20, "new"), Timestamp(20))));
    }

    #[test]
    fn a_row_is_there_since_it_was_last_inserted() {
        let cache = RowCache::new(1 << 20);
        let key = encode_key(b"a");
        cache.fill(&cache.ticket(), &key, &version(10, "x"));
        for (commit, value, there_since) in [
            (20, Some("y"), 10),
            (30, Some("z"), 10),
            (40, None, 40),
            (50, Some("again"), 50),
            (60, Some("later"), 50),
        ] {
            let mut batch = WriteBatch::new();
            put(&mut batch, "a", commit, value);
            let writing = cache.begin(batch.ops());
            cache.end(writing, batch.ops());
            assert_eq!(cache.get(&key).unwrap().1, Timestamp(there_since), "at {commit}");
        }
    }

    #[test]
    fn a_full_cache_keeps_what_is_used() {
        let cache = RowCache::new(SHARDS * 20 * (ENTRY_BYTES + 9 + 1));
        let hot = encode_key(b"hot");
        cache.fill(&cache.ticket(), &hot, &version(10, "x"));
        for n in 0..100_000u32 {
            let key = encode_key(&n.to_be_bytes());
            cache.fill(&cache.ticket(), &key, &version(10, "x"));
            if n % 10 == 0 {
                assert!(cache.get(&hot).is_some(), "dropped after {n}");
            }
        }
        let (bytes, _) = cache.metrics();
        assert!(bytes as usize <= SHARDS * 20 * (ENTRY_BYTES + 9 + 1));
        assert!(bytes as usize > SHARDS * 10 * (ENTRY_BYTES + 9 + 1));
    }
}
