//! RocksDB's iterators, and their reuse.
//!
//! For a short read, making and destroying an iterator over every level costs as much as the seek. So a cursor over versions is kept
//! after its read. The next read of the same shape refreshes it, and finds each level in the file and often the block that it needs.

use super::damage::Findings;
use super::idle_cursors::IdleCursors;
use super::{Db, RocksEngine, RocksSnapshot, handle};
use crate::engine::{Cf, EngineIterator, IterOptions};
use crate::error::StorageResult;
use crate::keyspace::{IndexPrefix, index_prefix};
use rocksdb::{DBRawIteratorWithThreadMode, ReadOptions};
use std::mem::ManuallyDrop;
use std::ptr::NonNull;
use std::sync::Arc;

/// What a cursor keeps for life. Only the bytes of its bounds can change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Shape {
    index: Option<IndexPrefix>,
    bound_lengths: [Option<usize>; 2],
    one_key: bool,
    deleted_max: Option<u64>,
}

pub(super) struct Cursor {
    /// First, so that it is dropped before the database.
    raw: DBRawIteratorWithThreadMode<'static, Db>,
    pub shape: Shape,
    /// The buffers of the lower and the upper bound, which `raw` owns.
    bounds: [Option<NonNull<u8>>; 2],
    _db: Arc<Db>,
}

#[allow(unsafe_code)]
// SAFETY: `bounds` point into memory that `raw` owns, and `raw` may be sent.
unsafe impl Send for Cursor {}

pub(super) struct RocksIterator<'a> {
    /// Taken in `drop`.
    cursor: ManuallyDrop<Cursor>,
    /// Borrowed from the engine or snapshot that the cursor reads.
    findings: &'a Findings,
    /// Where it goes afterwards.
    idle: Option<&'a IdleCursors>,
}

impl Shape {
    fn of(options: &IterOptions) -> Self {
        Self {
            index: options.lower.as_deref().and_then(index_prefix).copied(),
            bound_lengths: [&options.lower, &options.upper].map(|own| own.as_ref().map(Vec::len)),
            one_key: options.one_key,
            deleted_max: options.deleted_max,
        }
    }
}

impl Cursor {
    /// A snapshot that `open` reads must outlive the cursor.
    fn new<'a>(
        db: &'a Arc<Db>,
        cf: Cf,
        mut options: IterOptions,
        open: impl FnOnce(ReadOptions) -> DBRawIteratorWithThreadMode<'a, Db>,
    ) -> Self {
        let shape = Shape::of(&options);
        let bounds = [&mut options.lower, &mut options.upper];
        let bounds = bounds.map(|bound| NonNull::new(bound.as_mut()?.as_mut_ptr()));
        #[allow(unsafe_code)]
        // SAFETY: the iterator borrows `*db`, which stays where it is as long as the Arc beside it lives.
        let raw = unsafe {
            std::mem::transmute::<
                DBRawIteratorWithThreadMode<'a, Db>,
                DBRawIteratorWithThreadMode<'static, Db>,
            >(open(read_options(cf, options)))
        };
        Self { raw, shape, bounds, _db: db.clone() }
    }

    /// Makes it as a new cursor with `options` would be. RocksDB allows the bounds to change before a seek.
    fn renew(mut self, options: &IterOptions) -> Option<Self> {
        if self.shape != Shape::of(options) {
            return None;
        }
        for (own, new) in self.bounds.into_iter().zip([&options.lower, &options.upper]) {
            if let (Some(own), Some(new)) = (own, new) {
                #[allow(unsafe_code)]
                // SAFETY: `ReadOptions` takes the vector of a bound as it is, and `raw` keeps it unchanged. The shapes are equal,
                // so the lengths are. RocksDB reads it only during calls on `raw`.
                unsafe {
                    own.as_ptr().copy_from_nonoverlapping(new.as_ptr(), new.len());
                }
            }
        }
        self.raw.refresh().ok().map(|()| self)
    }
}

impl<'a> RocksIterator<'a> {
    pub fn of_engine(engine: &'a RocksEngine, cf: Cf, options: IterOptions) -> Self {
        let idle = (cf == Cf::Data && !options.bulk).then_some(&engine.idle_cursors);
        let reused = idle.and_then(|idle| idle.take(&Shape::of(&options))?.renew(&options));
        let cursor = reused.unwrap_or_else(|| {
            let db = engine.db();
            Cursor::new(&db, cf, options, |read| db.raw_iterator_cf_opt(handle(&db, cf), read))
        });
        Self { cursor: ManuallyDrop::new(cursor), findings: &engine.findings, idle }
    }

    pub fn of_snapshot(pinned: &'a RocksSnapshot, cf: Cf, options: IterOptions) -> Self {
        let RocksSnapshot { snapshot, db, findings } = pinned;
        let open = |read| snapshot.raw_iterator_cf_opt(handle(db, cf), read);
        Self { cursor: ManuallyDrop::new(Cursor::new(db, cf, options, open)), findings, idle: None }
    }
}

impl Drop for RocksIterator<'_> {
    fn drop(&mut self) {
        #[allow(unsafe_code)]
        // SAFETY: taken exactly once, here.
        let cursor = unsafe { ManuallyDrop::take(&mut self.cursor) };
        if let Some(idle) = self.idle.filter(|_| cursor.raw.status().is_ok()) {
            idle.keep(cursor);
        }
    }
}

fn read_options(cf: Cf, options: IterOptions) -> ReadOptions {
    let mut read = ReadOptions::default();
    if options.one_key && matches!(cf, Cf::Data | Cf::Txn) {
        read.set_prefix_same_as_start(true);
    } else {
        read.set_total_order_seek(true);
    }
    if let Some(lower) = options.lower {
        read.set_iterate_lower_bound(lower);
    }
    if let Some(upper) = options.upper {
        read.set_iterate_upper_bound(upper);
    }
    if let Some(deleted_max) = options.deleted_max {
        read.set_max_skippable_internal_keys(deleted_max);
    }
    if options.bulk {
        read.fill_cache(false);
        read.set_readahead_size(1 << 20);
    }
    read
}

impl EngineIterator for RocksIterator<'_> {
    fn seek(&mut self, key: &[u8]) {
        self.cursor.raw.seek(key);
    }

    fn seek_for_prev(&mut self, key: &[u8]) {
        self.cursor.raw.seek_for_prev(key);
    }

    fn seek_to_first(&mut self) {
        self.cursor.raw.seek_to_first();
    }

    fn seek_to_last(&mut self) {
        self.cursor.raw.seek_to_last();
    }

    fn next(&mut self) {
        self.cursor.raw.next();
    }

    fn prev(&mut self) {
        self.cursor.raw.prev();
    }

    fn valid(&self) -> bool {
        self.cursor.raw.valid()
    }

    fn key(&self) -> &[u8] {
        self.cursor.raw.key().expect("asked only when valid")
    }

    fn position(&self) -> Option<&[u8]> {
        self.cursor.raw.key()
    }

    fn value(&self) -> &[u8] {
        self.cursor.raw.value().expect("asked only when valid")
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.cursor.raw.item()
    }

    fn status(&self) -> StorageResult<()> {
        self.cursor.raw.status().map_err(|error| self.findings.of_read(error))
    }

    fn has_given_up(&self) -> bool {
        self.cursor.raw.status().is_err_and(|error| error.kind() == rocksdb::ErrorKind::Incomplete)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Cf, Engine, EngineReader, IterOptions, RocksEngine, RocksOptions, WriteBatch};
    use std::collections::BTreeMap;

    /// All keys have one shape, so every read but the first reuses a cursor.
    #[test]
    fn a_reused_cursor_has_its_new_bounds_and_sees_all_writes_since() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        let key = |row: u64| [&[7; 24][..], &(row as u16).to_be_bytes()].concat();
        let (mut model, mut state) = (BTreeMap::new(), 1u64);
        let mut random = |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % below
        };
        for round in 0..6000u64 {
            let (row, mut batch) = (random(500), WriteBatch::new());
            match random(200) {
                0 => engine.flush().unwrap(),
                1..=2 => {
                    batch.delete_range(Cf::Data, key(row), key(row + 30));
                    model.retain(|stored, _| !(key(row)..key(row + 30)).contains(stored));
                }
                3..=30 => {
                    batch.delete(Cf::Data, key(row));
                    model.remove(&key(row));
                }
                _ => {
                    let value = round.to_be_bytes().repeat(100);
                    batch.put(Cf::Data, key(row), value.clone());
                    model.insert(key(row), value);
                }
            }
            engine.write(batch, false).unwrap();

            let start = if random(2) == 0 { row.saturating_sub(random(5)) } else { random(500) };
            let (lower, upper, is_reverse) =
                (key(start), key(start + 1 + random(40)), random(2) == 0);
            let mut expected: Vec<_> = model.range(lower.clone()..upper.clone()).collect();
            let options =
                IterOptions { lower: Some(lower), upper: Some(upper), ..Default::default() };
            let mut cursor = engine.iter(Cf::Data, options);
            assert!(!cursor.valid());
            if is_reverse {
                expected.reverse();
                cursor.seek_to_last();
            } else {
                cursor.seek_to_first();
            }
            // Some reads stop early, as under a LIMIT.
            let count = random(40) as usize;
            for (key, value) in expected.iter().take(count) {
                assert_eq!(cursor.entry(), Some((&key[..], &value[..])), "in round {round}");
                if is_reverse { cursor.prev() } else { cursor.next() }
            }
            assert_eq!(cursor.valid(), count < expected.len(), "in round {round}");
        }
    }
}
