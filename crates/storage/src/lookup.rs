//! Exact reads of many keys.
//!
//! One key is read by itself: the filters answer most misses without a block. Many ascending keys
//! share one cursor, which mostly stands where the next answer is already:
//!
//! ```text
//! stored  b  d  h         asked  a → stands on b: no      b → yes      c → stands on d: no
//!                                e, f, g → stands on h: no, without moving
//! ```
//!
//! That cursor reads a block of every level at each seek. So where the keys lie far apart, they are read by themselves, and the
//! cursor is only tried again now and then.
//!
//! What a large transaction leaves when it is rolled back is a long run of deleted keys, and every seek into it would go
//! to its end. There the keys are read by themselves again.

use crate::engine::{Cf, EngineIterator, EngineReader, IterOptions};
use crate::error::StorageResult;
use bytes::Bytes;

/// From this many keys on a cursor is cheaper.
const MANY: usize = 16;
/// Stored keys stepped over before a seek is cheaper.
const STEPS_MAX: usize = 24;
/// Where the targets lie far apart, those steps are wasted. There the cursor takes only a few, and all once in so many seeks.
const FEW_STEPS: usize = 3;
const SEEKS_BETWEEN_TRIES: usize = 8;
/// After so many seeks in a row, the next targets are read through the filters.
const SEEKS_IN_A_ROW_MAX: usize = 4;
const FILTERED_TARGETS: usize = 32;
/// Deleted keys that one step may pass: to read a key by itself costs as much.
pub(crate) const DELETED_MAX: u64 = 64;

/// A cursor for targets that mostly ascend.
pub(crate) struct Ascending<'a> {
    reader: &'a dyn EngineReader,
    cf: Cf,
    cursor: Box<dyn EngineIterator + 'a>,
    /// The cursor stands on the first key that is not below it; nothing was sought yet if `None`.
    last: Option<Vec<u8>>,
    /// Since more than a few steps last reached a target.
    seeks: usize,
    /// Since any steps did.
    seeks_in_a_row: usize,
    /// A cursor for single keys, and how many more targets go to it.
    filtered: Option<Box<dyn EngineIterator + 'a>>,
    filtered_left: usize,
}

impl<'a> Ascending<'a> {
    pub fn new(reader: &'a dyn EngineReader, cf: Cf) -> Self {
        let options = IterOptions { deleted_max: Some(DELETED_MAX), ..IterOptions::default() };
        let cursor = reader.iter(cf, options);
        let (seeks, seeks_in_a_row, filtered_left) = (0, 0, 0);
        Self {
            reader,
            cf,
            cursor,
            last: None,
            seeks,
            seeks_in_a_row,
            filtered: None,
            filtered_left,
        }
    }

    /// The first stored key that is not below `target`, and its value. Perhaps none if that is of another user key.
    pub fn seek(&mut self, target: &[u8]) -> StorageResult<Option<(&[u8], &[u8])>> {
        if self.filtered_left == 0 && self.move_to(target) {
            return entry_of(&*self.cursor);
        }
        self.filtered_left -= 1;
        let (reader, cf) = (self.reader, self.cf);
        let options = IterOptions { one_key: true, ..IterOptions::default() };
        let cursor = self.filtered.get_or_insert_with(|| reader.iter(cf, options));
        cursor.seek(target);
        entry_of(&**cursor)
    }

    /// Moves `cursor` by steps or by a seek. False if it has given up, which it does for good.
    fn move_to(&mut self, target: &[u8]) -> bool {
        let ascends = self.last.as_deref().is_some_and(|last| last <= target);
        let is_last_try = self.seeks_in_a_row + 1 == SEEKS_IN_A_ROW_MAX;
        let is_trying = is_last_try || self.seeks.is_multiple_of(SEEKS_BETWEEN_TRIES);
        let (mut steps, steps_max) = (0, if is_trying { STEPS_MAX } else { FEW_STEPS });
        let is_before = |key: &[u8]| key < target;
        while ascends && steps < steps_max && self.cursor.position().is_some_and(is_before) {
            self.cursor.next();
            steps += 1;
        }
        // Past the end there is nothing for any later target either.
        if !ascends || self.cursor.position().is_some_and(is_before) {
            self.cursor.seek(target);
            self.seeks += 1;
            self.seeks_in_a_row += 1;
        } else {
            self.seeks_in_a_row = 0;
            if steps > FEW_STEPS {
                self.seeks = 0;
            }
        }
        if !self.cursor.valid() && self.cursor.has_given_up() {
            self.filtered_left = usize::MAX;
            return false;
        }
        // Only these families have filters that a cursor can use.
        if self.seeks_in_a_row == SEEKS_IN_A_ROW_MAX && matches!(self.cf, Cf::Data | Cf::Txn) {
            (self.seeks_in_a_row, self.filtered_left) = (0, FILTERED_TARGETS);
        }
        target.clone_into(self.last.get_or_insert_default());
        true
    }
}

fn entry_of(cursor: &dyn EngineIterator) -> StorageResult<Option<(&[u8], &[u8])>> {
    match cursor.entry() {
        Some(entry) => Ok(Some(entry)),
        None => cursor.status().map(|()| None),
    }
}

/// Exact reads in one family, all by one cursor if they are many.
pub struct Lookup<'a> {
    reader: &'a dyn EngineReader,
    cf: Cf,
    is_many: bool,
    /// Made for the first of many keys.
    cursor: Option<Ascending<'a>>,
}

impl<'a> Lookup<'a> {
    /// `count`: how many keys will be asked for, best in ascending order.
    pub fn new(reader: &'a dyn EngineReader, cf: Cf, count: usize) -> Self {
        Self { reader, cf, is_many: is_many(count), cursor: None }
    }

    /// # Errors
    /// Of the disk.
    pub fn get(&mut self, key: &[u8]) -> StorageResult<Option<Bytes>> {
        if !self.is_many {
            return self.reader.get(self.cf, key);
        }
        let cursor = self.cursor.get_or_insert_with(|| Ascending::new(self.reader, self.cf));
        let found = cursor.seek(key)?.filter(|(found, _)| *found == key);
        Ok(found.map(|(_, value)| Bytes::copy_from_slice(value)))
    }
}

/// Whether no version is stored between these engine keys. False also if many were deleted there.
pub(crate) fn is_gap(
    reader: &dyn EngineReader,
    lower: Vec<u8>,
    upper: Option<Vec<u8>>,
) -> StorageResult<bool> {
    let (lower, deleted_max) = (Some(lower), Some(DELETED_MAX));
    let options = IterOptions { lower, upper, deleted_max, ..IterOptions::default() };
    let mut cursor = reader.iter(Cf::Data, options);
    cursor.seek_to_first();
    if cursor.valid() || cursor.has_given_up() {
        return Ok(false);
    }
    cursor.status().map(|()| true)
}

pub(crate) fn is_many(count: usize) -> bool {
    count >= MANY
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Engine, WriteBatch};
    use crate::{CachedEngine, CrashEngine};

    #[test]
    fn a_cursor_answers_as_single_reads_do_in_any_order() {
        let dir = tempfile::tempdir().unwrap();
        let rocks = CachedEngine::open(dir.path());
        for engine in [&rocks as &dyn Engine, &CrashEngine::new()] {
            let mut batch = WriteBatch::new();
            for n in (0..100u8).filter(|n| n % 7 == 0 || n % 11 == 0) {
                batch.put(Cf::Lock, vec![n], vec![n, n]);
            }
            engine.write(batch, false).unwrap();
            let ascending: Vec<u8> = (0..120).collect();
            let jumping: Vec<u8> = (0..120u16).map(|n| (n * 37 % 120) as u8).collect();
            for order in [ascending, jumping] {
                let mut many = Lookup::new(engine, Cf::Lock, order.len());
                let mut single = Lookup::new(engine, Cf::Lock, 1);
                for n in order {
                    assert_eq!(many.get(&[n]).unwrap(), single.get(&[n]).unwrap(), "{n}");
                }
            }
        }
    }

    #[test]
    fn keys_are_found_where_they_lie_far_apart_and_then_close_again() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let key = |n: u32| crate::keyspace::txn_key(&n.to_be_bytes(), core_domain::TxnId(1));
        for level in 0..2 {
            let mut batch = WriteBatch::new();
            (level..20_000).step_by(3).for_each(|n| batch.put(Cf::Txn, key(n), vec![1]));
            engine.write(batch, false).unwrap();
            engine.flush().unwrap();
        }
        let far = |from: u32| (from..from + 9000).step_by(100);
        let mut lookup = Lookup::new(&engine, Cf::Txn, MANY);
        for n in far(0).chain(9000..9200).chain(far(10_000)).chain(0..100) {
            assert_eq!(lookup.get(&key(n)).unwrap().is_some(), n % 3 != 2, "{n}");
        }
    }

    /// Each seek to the run's end would make it a billion steps.
    #[test]
    fn a_long_run_of_deleted_keys_is_not_walked_for_each_key() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let key = |n: u32| crate::keyspace::txn_key(&n.to_be_bytes(), core_domain::TxnId(1));
        let mut batch = WriteBatch::new();
        batch.put(Cf::Txn, key(0), vec![1]);
        (1..100_000).for_each(|n| batch.delete(Cf::Txn, key(n)));
        batch.put(Cf::Txn, key(100_000), vec![1]);
        engine.write(batch, false).unwrap();
        let started = std::time::Instant::now();
        let mut lookup = Lookup::new(&engine, Cf::Txn, 20_000);
        for n in (0..10_000).flat_map(|n| [n, 100_000 - n]) {
            assert_eq!(lookup.get(&key(n)).unwrap().is_some(), n % 100_000 == 0, "{n}");
            assert!(started.elapsed().as_secs() < 10, "as far as {n}");
        }
    }
}
