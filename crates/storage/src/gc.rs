//! Garbage: versions that nobody may ask for any more, and how they go.
//!
//! ```text
//! time            threshold T = 30
//!  40 │ a=4                   kept: above T
//!  30 ├─────────────────────
//!  25 │ a=3          b=∅      a=3 kept: a reader at T sees it; b=∅ kept as long as b=1 exists
//!  20 │ a=2                   dropped by any compaction that meets a=3 before it
//!  10 │ a=1          b=1      a=1 dropped; b=∅ and b=1 go together, by a sweep
//!     └─────────────────────
//! ```
//!
//! A reader below T is refused: it looks at T after its cursor is pinned, and a compaction fixes its
//! own T before it begins, so no cursor ever misses a version that its reader may see.
//!
//! A compaction sees the versions of a key in order, newest first, but not those of other levels: it
//! drops what lies below a version at or below T that it has just met, and nothing else. A
//! tombstone may go only when no older version can exist at any level (protocol.md, rule 16). So the
//! compaction only notes where tombstones are. A sweep then reads these keys through all levels, and
//! deletes a tombstone and everything older in one batch; RocksDB carries that to every level.
//! Where a sweep deleted much, the span is compacted at once, or scans would step over the traces. A flush sees only the keys that
//! were written, so its run may span a large table with few tombstones. Such a span is not compacted, and is swept less often.
//!
//! A dropped table is not swept: one deletion covers all of its span. Files that held nothing else are deleted by the
//! next round; what others still hold of it goes when they are rewritten, at once only if it is much.
//!
//! The marks are written to disk before anything is dropped by them: local family, key `gc/marks`,
//! `byte 0: format version, 1; bytes 1..9: threshold, BE; bytes 9..17: records, BE`.
//!
//! What it does not do: decide where the marks are, or know who still reads.

use crate::engine::{Cf, Engine, EngineReader, IterOptions, WriteBatch};
use crate::error::{StorageError, StorageResult};
use crate::hidden::{decode_hidden, is_hidden, is_hidden_deletion, is_record};
use crate::keyspace::{
    SUFFIX, end_of_family, has_suffix, span_bounds, txn_timestamp, version_timestamp,
};
use crate::mvcc;
use crate::space::Claim;
use core_domain::hash::HashMap;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Span, Timestamp, TxnId};
use parking_lot::{Mutex, MutexGuard, RwLock};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Where the marks lie in [`Cf::Local`], and in the chunks of a range's snapshot.
pub const MARKS_KEY: &[u8] = b"gc/marks";
const FORMAT: u8 = 1;
/// Neighbouring runs of tombstones are one while no more other keys lie between them.
const GAP_KEYS_MAX: u64 = 256;
/// Runs remembered; more are found again by later compactions.
const RUNS_MAX: usize = 4096;
/// Versions deleted by one batch of a sweep.
const BATCH_VERSIONS_MAX: usize = 1000;
/// Keys looked at under one lock of a sweep.
const BATCH_KEYS_MAX: usize = 10_000;
/// A batch is *dense* if it deletes a version for so many keys.
const DENSE_KEYS_PER_VERSION_MAX: usize = 10;
/// The next sweep of a run waits so long for each key of the other batches: about a hundred times what it takes to read one.
const DELAY_PER_KEY: Duration = Duration::from_micros(30);
/// Neighbouring dense batches that deleted so many versions are followed by a compaction of their span.
const COMPACT_VERSIONS_MIN: u64 = 1000;
/// While space is low, so is any sweep that deleted so many versions, or so many bytes.
const COMPACT_BYTES_MIN: u64 = 256 << 10;
/// A sweep takes room until its span is compacted. While space is low, it stops for that after so many batches,
const LOW_SPACE_BATCHES_MAX: usize = 256;
/// or after so many if it has no room at all.
const NO_SPACE_BATCHES_MAX: usize = 8;
/// What erased spans may go on taking, all together, in files that hold other things, too: to rewrite these at
/// once would take the disk and the processor from whoever loads the next table.
const ERASED_BYTES_MAX: u64 = 32 << 20;

/// Up to where things may be dropped. Only ever rises.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    /// No read below it is served. Of each key, what is older than its newest version at or below
    /// it may be gone.
    pub threshold: Timestamp,
    /// Status records of transactions that began and were committed before it may be gone.
    pub records: Timestamp,
}

impl Marks {
    pub fn max(self, other: Self) -> Self {
        Self {
            threshold: self.threshold.max(other.threshold),
            records: self.records.max(other.records),
        }
    }

    pub fn encode(self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        out.extend_from_slice(&self.threshold.0.to_be_bytes());
        out.extend_from_slice(&self.records.0.to_be_bytes());
        out
    }

    /// # Errors
    /// `Corruption` if the bytes are not of a known format.
    pub fn decode(stored: &[u8]) -> StorageResult<Self> {
        let number = |raw: &[u8]| raw.try_into().ok().map(u64::from_be_bytes).map(Timestamp);
        match stored {
            [FORMAT, rest @ ..] if rest.len() == 16 => number(&rest[..8])
                .zip(number(&rest[8..]))
                .map(|(threshold, records)| Self { threshold, records }),
            _ => None,
        }
        .ok_or_else(|| StorageError::Corruption(format!("unknown garbage marks {stored:?}")))
    }
}

/// Neighbouring keys whose newest version is a tombstone. Bounds are encoded keys, both included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    pub start: Vec<u8>,
    pub end: Vec<u8>,
    pub tombstones: u64,
    /// Of the tombstones' commits.
    pub oldest: Timestamp,
    pub newest: Timestamp,
    /// The lowest threshold at which it is swept again, unless space is low.
    not_before: Timestamp,
}

impl Run {
    pub fn new(encoded: Vec<u8>, commit: Timestamp) -> Self {
        let (start, end, not_before) = (encoded.clone(), encoded, Timestamp::default());
        Self { start, end, tombstones: 1, oldest: commit, newest: commit, not_before }
    }

    /// Takes `other` in, and whatever lies between.
    pub fn join(&mut self, other: &Run) {
        if other.start < self.start {
            self.start.clone_from(&other.start);
        }
        if other.end > self.end {
            self.end.clone_from(&other.end);
        }
        self.tombstones += other.tombstones;
        self.oldest = self.oldest.min(other.oldest);
        self.newest = self.newest.max(other.newest);
        self.not_before = self.not_before.max(other.not_before);
    }

    /// The threshold at which about half of it can go: a sweep costs as much as it brings.
    fn ripe_at(&self) -> Timestamp {
        Timestamp(self.oldest.0 + (self.newest.0 - self.oldest.0) / 2)
    }

    /// Above every version of the last key.
    fn upper(&self) -> Vec<u8> {
        [self.end.as_slice(), &[0xff; SUFFIX + 1]].concat()
    }
}

type Bounds = (Vec<u8>, Vec<u8>);

/// What compactions, readers and sweeps of one engine share.
#[derive(Default)]
pub struct Garbage {
    threshold: AtomicU64,
    records: AtomicU64,
    /// One raise at a time.
    raising: Mutex<()>,
    /// Held by who rewrites a span's versions in another order than they were committed in, and by
    /// sweeps: a tombstone must not go between it and what it hides.
    rewriting: Mutex<()>,
    runs: Mutex<Vec<Run>>,
    /// Bounds of spans whose room is to be given back.
    erased: Mutex<Vec<Bounds>>,
    /// Bounds of spans in which the versions of a rolled-back transaction were deleted one by one.
    removed: Mutex<Vec<Bounds>>,
    /// Of both, what lies in files that hold other things, too.
    remains: Mutex<Vec<Bounds>>,
    /// When transactions committed whose versions are hidden.
    committed: RwLock<HashMap<TxnId, Timestamp>>,
    dropped: AtomicU64,
    stepped: AtomicU64,
}

impl Garbage {
    /// No read below it may be served. To be asked after the reader's cursor is pinned.
    pub fn threshold(&self) -> Timestamp {
        Timestamp(self.threshold.load(Ordering::Acquire))
    }

    /// Nothing is known any more of transactions that began before it.
    pub fn records(&self) -> Timestamp {
        Timestamp(self.records.load(Ordering::Acquire))
    }

    pub fn marks(&self) -> Marks {
        Marks { threshold: self.threshold(), records: self.records() }
    }

    /// What an engine finds in its files when it is opened.
    pub(crate) fn load(&self, reader: &dyn EngineReader) -> StorageResult<()> {
        if let Some(stored) = reader.get(Cf::Local, MARKS_KEY)? {
            self.set(Marks::decode(&stored)?);
        }
        Ok(())
    }

    fn set(&self, marks: Marks) {
        self.threshold.fetch_max(marks.threshold.0, Ordering::AcqRel);
        self.records.fetch_max(marks.records.0, Ordering::AcqRel);
    }

    /// Sweeps wait until the guard is dropped.
    pub fn rewriting(&self) -> MutexGuard<'_, ()> {
        self.rewriting.lock()
    }

    /// What `txn` wrote ahead of its commit is seen from `at` on.
    pub fn note_committed(&self, txn: TxnId, at: Timestamp) {
        self.committed.write().insert(txn, at);
    }

    /// From when on readers see a version; `None`: that is not decided, as far as is known.
    pub fn seen_from(&self, commit: Timestamp, stored: &[u8]) -> Option<Timestamp> {
        if !is_hidden(stored) {
            return Some(commit);
        }
        let (mark, _) = decode_hidden(stored).ok()?;
        self.committed.read().get(&mark.start).copied()
    }

    /// Where tombstones are.
    pub fn note(&self, run: Run) {
        let mut runs = self.runs.lock();
        let touching = runs.iter().position(|r| r.start <= run.end && run.start <= r.end);
        match touching {
            Some(at) => runs[at].join(&run),
            None if runs.len() < RUNS_MAX => runs.push(run),
            None => {}
        }
    }

    /// All versions in `span` have been deleted by one deletion.
    pub fn note_erased(&self, span: &Span) {
        let (lower, upper) = span_bounds(span);
        self.erased.lock().push((lower, upper.unwrap_or_else(end_of_family)));
    }

    /// Versions from `first` to `last` have been deleted. If none is left there, the room is given back like that of an erased span.
    pub fn note_removed(&self, first: &[u8], last: &[u8]) {
        self.removed.lock().push((first.to_vec(), [last, &[0]].concat()));
    }

    /// All versions between these engine keys have been deleted, and others may have taken their place.
    pub(crate) fn note_overwritten(&self, start: &[u8], end: &[u8]) {
        self.remains.lock().push((start.to_vec(), end.to_vec()));
    }

    /// Versions and records dropped since the start.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Versions that scans stepped over since the start.
    pub fn stepped(&self) -> u64 {
        self.stepped.load(Ordering::Relaxed)
    }

    pub fn count_steps(&self, steps: u64) {
        self.stepped.fetch_add(steps, Ordering::Relaxed);
    }

    fn take_ripe(&self, threshold: Timestamp, is_space_low: bool) -> Vec<Run> {
        let is_ripe = |run: &mut Run| {
            run.ripe_at() <= threshold && (is_space_low || run.not_before <= threshold)
        };
        self.runs.lock().extract_if(.., is_ripe).collect()
    }
}

/// Raises the marks, on the disk before in memory: what is dropped by them stays refused after a
/// crash.
///
/// # Errors
/// Of the disk.
pub fn raise(engine: &dyn Engine, marks: Marks) -> StorageResult<()> {
    let garbage = engine.garbage();
    let _one = garbage.raising.lock();
    let (before, after) = (garbage.marks(), garbage.marks().max(marks));
    if after == before {
        return Ok(());
    }
    let mut batch = WriteBatch::new();
    batch.put(Cf::Local, MARKS_KEY, after.encode());
    engine.write(batch, true)?;
    garbage.set(after);
    Ok(())
}

/// Drops the tombstones that are noted and may go, and gives back what erased spans took; how many versions
/// went. Blocks for as long as it takes.
///
/// # Errors
/// Of the disk, or `Corruption`.
pub fn collect(engine: &dyn Engine) -> StorageResult<u64> {
    let garbage = engine.garbage();
    let threshold = garbage.threshold();
    if let Some(index) = engine.change_index() {
        index.maintain(threshold);
    }
    let is_space_low = !engine.has_room(Claim::Garbage, 0);
    // First, because deleting files needs no room.
    give_back(engine, is_space_low)?;
    engine.reclaim()?;
    let (mut dropped, mut thinned) = (0, Vec::new());
    for mut run in garbage.take_ripe(threshold, is_space_low) {
        let swept = sweep(engine, &mut run, threshold, is_space_low)?;
        dropped += swept.versions;
        if !is_space_low {
            let dense = swept.dense.into_iter().filter(|(_, count)| *count >= COMPACT_VERSIONS_MIN);
            thinned.extend(dense.map(|(bounds, _)| bounds));
        } else if swept.versions >= COMPACT_VERSIONS_MIN || swept.bytes >= COMPACT_BYTES_MIN {
            thinned.push((run.start.clone(), run.upper()));
        }
    }
    // Afterwards: the first one flushes the memory tables, the next ones find nothing in them.
    for (start, end) in thinned {
        engine.compact(Cf::Data, &start, &end)?;
    }
    if let Some(cache) = engine.row_cache() {
        cache.sweep_some();
    }
    engine.merge_small_files()?;
    Ok(dropped)
}

/// The room of erased spans: whole files at once; what else files hold of them when it is much or the disk nearly
/// full, or by the compactions that come anyway.
fn give_back(engine: &dyn Engine, is_space_low: bool) -> StorageResult<()> {
    let garbage = engine.garbage();
    let erased = std::mem::take(&mut *garbage.erased.lock());
    let mut remains = garbage.remains.lock();
    for (start, end) in erased {
        engine.drop_files(Cf::Data, &start, &end)?;
        // One of these files may have been the one that said that the rest is deleted.
        let mut again = WriteBatch::new();
        again.delete_range(Cf::Data, start.clone(), end.clone());
        engine.write(again, false)?;
        remains.push((start, end));
    }
    remains.extend(take_emptied(engine, is_space_low)?);
    remains.sort();
    remains.dedup();
    let mut taken = 0;
    let mut left = Vec::new();
    for (start, end) in remains.drain(..) {
        let bytes = engine.approximate_bytes(Cf::Data, &start, &end)?;
        taken += bytes;
        left.extend((bytes > 0).then_some((start, end)));
    }
    let taken_max = if is_space_low { COMPACT_BYTES_MIN } else { ERASED_BYTES_MAX };
    if taken < taken_max && !engine.is_nearly_full() {
        *remains = left;
        return Ok(());
    }
    drop(remains);
    left.iter().try_for_each(|(start, end)| engine.compact(Cf::Data, start, end))
}

/// The noted spans that have no version left, joined where none lies between them. Their deletions would otherwise stay in the
/// first levels, far above the ingested rows that they hide. While space is low, the spans that have other versions count too.
fn take_emptied(engine: &dyn Engine, is_space_low: bool) -> StorageResult<Vec<Bounds>> {
    let is_empty = |lower: &[u8], upper: &[u8]| {
        let (lower, upper) = (Some(lower.to_vec()), Some(upper.to_vec()));
        let options = IterOptions { lower, upper, bulk: true, ..IterOptions::default() };
        let mut cursor = engine.iter(Cf::Data, options);
        cursor.seek_to_first();
        cursor.status().map(|()| !cursor.valid())
    };
    let mut removed = std::mem::take(&mut *engine.garbage().removed.lock());
    removed.sort();
    let mut emptied: Vec<Bounds> = Vec::new();
    for (start, end) in removed {
        if !is_space_low && !is_empty(&start, &end)? {
            continue;
        }
        match emptied.last_mut() {
            Some((_, last)) if *last >= start || is_empty(last, &start)? => {
                *last = end.max(std::mem::take(last));
            }
            _ => emptied.push((start, end)),
        }
    }
    Ok(emptied)
}

/// What a sweep has deleted.
#[derive(Default)]
struct Swept {
    versions: u64,
    bytes: u64,
    /// The spans of neighbouring dense batches, each with its deleted versions.
    dense: Vec<(Bounds, u64)>,
    /// The keys of the other batches.
    other_keys: usize,
}

impl Swept {
    fn add_batch(&mut self, (start, end): Bounds, keys: usize, versions: usize) {
        self.versions += versions as u64;
        match self.dense.last_mut() {
            _ if versions * DENSE_KEYS_PER_VERSION_MAX < keys => self.other_keys += keys,
            Some(((_, last), count)) if *last == start => {
                (*last, *count) = (end, *count + versions as u64)
            }
            _ => self.dense.push(((start, end), versions as u64)),
        }
    }
}

/// Deletes every tombstone of `run` that is the newest version at or below `threshold`, together
/// with all that is older. If it stops early, it shortens `run` and notes the rest.
fn sweep(
    engine: &dyn Engine,
    run: &mut Run,
    threshold: Timestamp,
    is_space_low: bool,
) -> StorageResult<Swept> {
    let garbage = engine.garbage();
    let (mut swept, mut batches) = (Swept::default(), 0);
    let mut left: Option<Run> = None;
    let mut from = Some(run.start.clone());
    while let Some(lower) = from {
        if is_space_low && batches >= LOW_SPACE_BATCHES_MAX
            || batches >= NO_SPACE_BATCHES_MAX && !engine.has_room(Claim::Cleanup, 0)
        {
            let next = lower[..lower.len() - SUFFIX].to_vec();
            garbage.note(Run { start: next.clone(), ..run.clone() });
            run.end = next;
            break;
        }
        let _alone = garbage.rewriting();
        let mut batch = WriteBatch::new();
        let (next, keys) = gather(
            engine,
            lower.clone(),
            run.upper(),
            threshold,
            &mut batch,
            &mut left,
            &mut swept.bytes,
        )?;
        swept.add_batch(
            (lower, next.clone().unwrap_or_else(|| run.upper())),
            keys,
            batch.ops().len(),
        );
        from = next;
        batches += 1;
        if !batch.is_empty() {
            engine.write(batch, false)?;
        }
    }
    garbage.dropped.fetch_add(swept.versions, Ordering::Relaxed);
    if let Some(mut left) = left {
        if swept.other_keys >= BATCH_KEYS_MAX {
            left.not_before = threshold.plus(DELAY_PER_KEY.mul_f64(swept.other_keys as f64));
        }
        garbage.note(left);
    }
    Ok(swept)
}

/// One batch of a sweep. Returns where the next one begins, and how many keys it has read. Tombstones that are too young are added to
/// `left`.
fn gather(
    engine: &dyn Engine,
    lower: Vec<u8>,
    upper: Vec<u8>,
    threshold: Timestamp,
    batch: &mut WriteBatch,
    left: &mut Option<Run>,
    deleted_bytes: &mut u64,
) -> StorageResult<(Option<Vec<u8>>, usize)> {
    let options =
        IterOptions { lower: Some(lower), upper: Some(upper), bulk: true, ..Default::default() };
    let mut cursor = engine.iter(Cf::Data, options);
    cursor.seek_to_first();
    let mut key = KeyInOrder::default();
    let mut deleting = false;
    let mut keys = 0;
    while cursor.valid() {
        let at = cursor.key();
        if !has_suffix(at) {
            return Err(StorageError::Corruption(format!("version key {}", at.escape_ascii())));
        }
        if key.enter(at) {
            if keys >= BATCH_KEYS_MAX || batch.ops().len() >= BATCH_VERSIONS_MAX {
                return Ok((Some(at.to_vec()), keys));
            }
            keys += 1;
            deleting = false;
        }
        let commit = version_timestamp(at);
        let tombstone = is_tombstone(cursor.value());
        let seen_from = engine.garbage().seen_from(commit, cursor.value());
        if let Some(from) = seen_from.filter(|from| *from > threshold) {
            if tombstone {
                let young = Run::new(key.encoded.clone(), from);
                match left {
                    Some(left) => left.join(&young),
                    None => *left = Some(young),
                }
            }
        } else if seen_from.is_none() {
            if deleting && commit <= threshold {
                batch.delete(Cf::Data, at.to_vec());
            }
        } else {
            let first_below = key.settle();
            deleting |= first_below && tombstone;
            let hides = first_below || !is_planted(PlantedBug::TombstoneDroppedEarly);
            if deleting && hides {
                CodeProbe::TombstoneCollected.reach();
                *deleted_bytes += cursor.value().len() as u64;
                batch.delete(Cf::Data, at.to_vec());
            }
        }
        cursor.next();
    }
    cursor.status()?;
    Ok((None, keys))
}

pub(crate) fn is_tombstone(stored: &[u8]) -> bool {
    mvcc::is_deletion(stored) || is_hidden_deletion(stored)
}

/// Which key the versions that come by belong to, and whether one at or below the threshold was
/// among them.
#[derive(Default)]
struct KeyInOrder {
    encoded: Vec<u8>,
    settled: bool,
}

impl KeyInOrder {
    /// Whether `version_key` is of another key than the one before.
    fn enter(&mut self, version_key: &[u8]) -> bool {
        let encoded = &version_key[..version_key.len() - SUFFIX];
        if self.encoded == encoded && !encoded.is_empty() {
            return false;
        }
        self.encoded.clear();
        self.encoded.extend_from_slice(encoded);
        self.settled = false;
        true
    }

    /// Whether this is the first version at or below the threshold.
    fn settle(&mut self) -> bool {
        !std::mem::replace(&mut self.settled, true)
    }
}

/// What one compaction of a family drops: decides, and does nothing.
pub(crate) struct Filter {
    garbage: Arc<Garbage>,
    cf: Cf,
    /// As they were when the compaction began.
    marks: Marks,
    key: KeyInOrder,
    /// Keys since the last tombstone.
    gap: u64,
    runs: Vec<Run>,
    dropped: u64,
}

impl Filter {
    pub fn new(garbage: Arc<Garbage>, cf: Cf) -> Self {
        let marks = garbage.marks();
        let key = KeyInOrder::default();
        Self { garbage, cf, marks, key, gap: 0, runs: Vec::new(), dropped: 0 }
    }

    /// Whether the entry may go. Entries come in key order.
    pub fn drops(&mut self, key: &[u8], value: &[u8]) -> bool {
        let drops = has_suffix(key)
            && match self.cf {
                Cf::Data => self.drops_version(key, value),
                Cf::Txn => self.drops_record(key, value),
                Cf::Lock | Cf::Raft | Cf::Local => false,
            };
        self.dropped += u64::from(drops);
        drops
    }

    fn drops_version(&mut self, key: &[u8], value: &[u8]) -> bool {
        if self.key.enter(key) {
            self.gap += 1;
        }
        let commit = version_timestamp(key);
        let Some(seen_from) = self.garbage.seen_from(commit, value) else {
            // It hides nothing, and goes with what is hidden.
            return commit <= self.marks.threshold && self.key.settled;
        };
        if seen_from <= self.marks.threshold && !self.key.settle() {
            return true;
        }
        if is_tombstone(value) {
            self.note(seen_from);
        }
        false
    }

    fn note(&mut self, commit: Timestamp) {
        let tombstone = Run::new(self.key.encoded.clone(), commit);
        let near = self.gap <= GAP_KEYS_MAX || self.runs.len() >= RUNS_MAX;
        match self.runs.last_mut().filter(|_| near) {
            Some(run) => run.join(&tombstone),
            None => self.runs.push(tombstone),
        }
        self.gap = 0;
    }

    /// The oracle's own records belong to no transaction: they are those of number zero. A record's
    /// bytes 2..10 say when it was committed, zero if it was rolled back.
    fn drops_record(&self, key: &[u8], value: &[u8]) -> bool {
        if is_record(value) {
            // Hidden versions need it, whatever their age.
            return false;
        }
        let began = txn_timestamp(key);
        let committed = value.get(2..10).and_then(|raw| raw.try_into().ok());
        let committed = Timestamp(committed.map_or(0, u64::from_be_bytes));
        began != Timestamp::ZERO && began.max(committed) < self.marks.records
    }
}

impl Drop for Filter {
    fn drop(&mut self) {
        self.garbage.dropped.fetch_add(self.dropped, Ordering::Relaxed);
        for run in self.runs.drain(..) {
            self.garbage.note(run);
        }
    }
}
