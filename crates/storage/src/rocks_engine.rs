//! The engine on RocksDB.
//!
//! One database, one write-ahead log, five families. The log is flushed by hand: an unsynced
//! write stays in a buffer of the process until somebody syncs, so a write that carries only
//! applied state (which the Raft log can replay) costs no system call.
//!
//! Each sync is numbered in RocksDB's default family, so that a log that has lost synced writes is
//! noticed at the next start (`sync_mark.rs`).
//!
//! A write, sync or flush that fails ends the process (`writes.rs`). None fails for lack of space (`disk_gate.rs`).
//!
//! Memory is bounded by `RocksOptions`: one cache for all blocks, indexes and filters, one budget
//! for all memory tables.

mod backlog;
mod c_api;
mod cursors;
mod damage;
mod encrypted_env;
mod gated_env;
mod idle_cursors;
mod ingestion;
mod low_space;
mod metrics;
mod options;
mod rotation;
mod small_files;
mod writes;

pub use rotation::Rewrite;

use crate::disk_gate::DiskGate;
use crate::engine::{
    BatchOp, Cf, DamagedFile, Engine, EngineIterator, EngineReader, IterOptions, WriteBatch,
};
use crate::error::{StorageError, StorageResult};
use crate::fail_stop::OrStop;
use crate::gc::{Filter, Garbage};
use crate::hidden_part::HiddenPart;
use crate::space::{Claim, RESERVE_BYTES_MAX, Space, space_of};
use crate::sync_mark::{LogLoss, LossKind, MarkFile, Replayed, Synced, set_logs_aside};
use bytes::Bytes;
use cursors::RocksIterator;
use damage::{Findings, NamedRecords};
use encryption::{Keyring, Keys};
use idle_cursors::IdleCursors;
use ingestion::Ingestion;
use low_space::LowSpace;
use options::{database_options, family_options};
use parking_lot::{Mutex, RwLock};
use rocksdb::compaction_filter::CompactionFilter;
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, CompactionDecision,
    DBWithThreadMode, Env, IteratorMode, Options, SingleThreaded, SnapshotWithThreadMode,
};
use std::ffi::CStr;
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use writes::{TABLE_FILES, Writes, flush};

/// Families are made when it is opened, and never later.
type Db = DBWithThreadMode<SingleThreaded>;

/// Limits of one store.
#[derive(Clone, Debug)]
pub struct RocksOptions {
    /// Blocks, indexes and filters that stay in memory.
    pub block_cache_bytes: usize,
    /// All memory tables together, which are flushed when they reach this.
    pub memtable_bytes_max: usize,
    /// The write-ahead log is cut (by flushing what holds it) above this: bounds restart time.
    pub wal_bytes_max: u64,
    /// Log files that are kept to be written again.
    pub recycled_logs: usize,
    /// The free space that flushes and compactions are sized for. A small disk lowers it.
    pub reserve_bytes: u64,
    pub open_files_max: i32,
    pub background_jobs: i32,
    /// They must cover all files (see [`crate::first_undecryptable`]): an encrypted file without its key looks damaged.
    pub keys: Option<Keys>,
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self {
            block_cache_bytes: 128 << 20,
            memtable_bytes_max: 96 << 20,
            wal_bytes_max: 256 << 20,
            recycled_logs: 2,
            reserve_bytes: RESERVE_BYTES_MAX,
            open_files_max: 512,
            background_jobs: 2,
            keys: None,
        }
    }
}

/// RocksDB in one directory.
pub struct RocksEngine {
    /// Empty only while it is being replaced, under the write lock.
    db: RwLock<Option<Arc<Db>>>,
    opener: Opener,
    writes: Writes,
    ingestion: Ingestion,
    idle_cursors: IdleCursors,
    findings: Arc<Findings>,
    named: NamedRecords,
    replacements: AtomicU64,
    dir: PathBuf,
    low_space: LowSpace,
    /// The number of the last sync. Held while the next number is written, to keep their order.
    last_sync: Mutex<u64>,
    /// Written since the last sync.
    unsynced_bytes: AtomicU64,
    /// The process is about to end: every sync flushes.
    is_closing: AtomicBool,
    /// Last, so that the directory stays locked until the database is closed.
    mark: MarkFile,
}

/// What every opening of the database shares.
struct Opener {
    limits: RocksOptions,
    /// Clones share its statistics.
    options: Options,
    cache: Cache,
    gate: Arc<DiskGate>,
    env: Env,
    garbage: Arc<Garbage>,
    findings: Arc<Findings>,
}

impl Opener {
    fn new(dir: &Path, limits: RocksOptions, findings: &Arc<Findings>) -> Self {
        let mut options = database_options(&limits);
        options.set_info_logger(findings.logger());
        let cache = Cache::new_hyper_clock_cache(limits.block_cache_bytes, 0);
        let gate = Arc::new(DiskGate::new(dir));
        let env = match &limits.keys {
            Some(keys) => encrypted_env::encrypted_env(keys, gate.clone()),
            None => gated_env::gated_env(gate.clone()),
        };
        options.set_env(&env);
        let (garbage, findings) = (Arc::default(), findings.clone());
        Self { limits, options, cache, gate, env, garbage, findings }
    }

    fn keyring(&self) -> Arc<Keyring> {
        self.limits.keys.as_ref().map(Keys::current).unwrap_or_default()
    }

    /// For table files that are written outside the database.
    fn file_options(&self) -> Options {
        let mut options = family_options(Cf::Data, &self.cache, &self.limits);
        options.set_env(&self.env);
        options
    }

    /// With `is_recovery`, the replay of the log stops at its first damaged record, but a compaction that met a damaged file
    /// would make the database read-only. RocksDB has one option for both, so a start opens it twice.
    fn open(&self, dir: &Path, is_recovery: bool) -> StorageResult<Db> {
        let open =
            |options: &Options| Db::open_cf_descriptors(options, dir, self.families(is_recovery));
        self.findings.open_despite_damage(self.options.clone(), is_recovery, open).map_err(
            |error| match error.to_string().contains("While lock file") {
                true => StorageError::Io("another process is using this directory".into()),
                false => classify(error),
            },
        )
    }

    fn families(&self, is_recovery: bool) -> impl Iterator<Item = ColumnFamilyDescriptor> {
        let named = Cf::ALL.into_iter().map(|cf| (cf.name(), cf));
        named.chain([(rocksdb::DEFAULT_COLUMN_FAMILY_NAME, Cf::Local)]).map(move |(name, cf)| {
            let mut family = family_options(cf, &self.cache, &self.limits);
            family.set_disable_auto_compactions(is_recovery);
            if let Cf::Data | Cf::Txn = cf {
                family.set_compaction_filter_factory(FilterFactory {
                    garbage: self.garbage.clone(),
                    cf,
                });
            }
            ColumnFamilyDescriptor::new(name, family)
        })
    }
}

impl RocksEngine {
    /// Opens or creates the store in `dir`.
    ///
    /// # Errors
    /// `Io` if another process holds the directory, `Corruption` if the files are damaged or the
    /// write-ahead log has lost more than a torn end.
    pub fn open(dir: &Path, options: &RocksOptions) -> StorageResult<Self> {
        Self::open_with(dir, options, |loss, _| match loss.kind {
            LossKind::TornEnd => Ok(WriteBatch::new()),
            LossKind::Missing | LossKind::Damaged => {
                Err(StorageError::Corruption(loss.to_string()))
            }
        })
    }

    /// As [`open`](Self::open), but `on_loss` decides about a log that has lost synced writes. It is
    /// shown what is left. If it fails, the directory stays as it was. Otherwise its batch is written
    /// in the step that erases the evidence, and the loss is not reported again.
    ///
    /// What is left is always a state that the store once had. So a log with a gap is given up whole
    /// once `on_loss` has accepted it, and `on_loss` is asked again with the state of the last flush.
    ///
    /// # Errors
    /// Also those of `on_loss`.
    pub fn open_with<E: From<StorageError>>(
        dir: &Path,
        options: &RocksOptions,
        mut on_loss: impl FnMut(&LogLoss, &dyn EngineReader) -> Result<WriteBatch, E>,
    ) -> Result<Self, E> {
        let space = space_of(dir).or_else(|| space_of(dir.parent()?));
        let findings = Arc::<Findings>::default();
        let opener = Opener::new(dir, options.clone().fit(space), &findings);
        let (mark, found) = MarkFile::open(dir)?;
        let marked = found.map_or(0, |found| found.synced.number);
        damage::finish_reset(dir, marked, &opener)?;
        let mut decision = WriteBatch::new();
        if let Some(found) = &found {
            // Read-only, because a recovery that may write deletes the log that it could not read.
            let mut read_only = opener.options.clone();
            read_only.create_if_missing(false);
            let replay = || {
                let open = |options: &Options| {
                    Db::open_cf_descriptors_read_only(options, dir, opener.families(true), false)
                };
                let db = findings.open_despite_damage(read_only.clone(), true, open);
                db.map(Arc::new).map_err(classify)
            };
            let db = replay()?;
            let replayed = replayed(&db)?;
            if let Some(loss) = found.loss(&replayed, dir) {
                decision = on_loss(&loss, &RocksSnapshot::new(db, findings.clone()))?;
                if replayed.has_gap() {
                    tracing::warn!("the write-ahead log has a gap: going back to the last flush");
                    set_logs_aside(dir);
                    decision = on_loss(&loss, &RocksSnapshot::new(replay()?, findings.clone()))?;
                }
            }
        }
        drop(opener.open(dir, true)?);
        let db = opener.open(dir, false)?;
        opener.gate.make_room_to_start();
        let engine = Self {
            named: NamedRecords::load(&db)?,
            replacements: AtomicU64::new(0),
            db: RwLock::new(Some(Arc::new(db))),
            ingestion: Ingestion::new(dir, opener.file_options()),
            idle_cursors: IdleCursors::new()?,
            opener,
            writes: Writes::default(),
            findings,
            dir: dir.to_owned(),
            low_space: LowSpace::default(),
            last_sync: Mutex::new(0),
            unsynced_bytes: AtomicU64::new(0),
            is_closing: AtomicBool::new(false),
            mark,
        };
        engine.resume_numbering(marked, &decision)?;
        engine.garbage().load(&engine)?;
        engine.guard_reserve();
        Ok(engine)
    }

    /// For a clean stop: nothing that is synced before or after this call depends on the
    /// write-ahead log.
    pub fn close(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
        self.write_synced(&self.db(), rocksdb::WriteBatch::default());
        self.mark.sync();
    }

    /// Leaves one sync number, above `marked` and above all that the log had.
    fn resume_numbering(&self, marked: u64, along: &WriteBatch) -> StorageResult<()> {
        let db = self.db();
        let mut batch = translate(&db, along);
        self.named.follow(along);
        let numbers = replayed(&db)?.numbers;
        let last = numbers.last().map_or(marked, |last| marked.max(*last));
        for stale in numbers.into_iter().filter(|number| *number != last) {
            batch.single_delete_cf(syncs(&db), stale.to_be_bytes());
        }
        *self.last_sync.lock() = last;
        self.write_synced(&db, batch);
        self.mark.sync();
        Ok(())
    }

    /// Writes `batch` with the next sync number, and returns when all before it is durable.
    fn write_synced(&self, db: &Db, mut batch: rocksdb::WriteBatch) {
        let has_writes = !batch.is_empty();
        let synced = {
            let mut last = self.last_sync.lock();
            let number = *last + 1;
            batch.put_cf(syncs(db), number.to_be_bytes(), []);
            // Unlike a tombstone, it vanishes together with its key.
            batch.single_delete_cf(syncs(db), last.to_be_bytes());
            let bytes = self.unsynced_bytes.swap(0, Ordering::Relaxed);
            let before = db.latest_sequence_number();
            // Writes must not be seen before they are durable. Without any, others write meanwhile.
            self.writes.write(db, batch, has_writes);
            *last = number;
            let sequence = if has_writes { db.latest_sequence_number() } else { before };
            Synced { number, sequence, bytes }
        };
        if !has_writes {
            self.writes.sync(db);
        }
        if self.is_closing.load(Ordering::SeqCst) {
            flush(db);
        }
        self.mark.advance(synced);
    }

    fn db(&self) -> Arc<Db> {
        self.db.read().clone().expect("it is empty only under the write lock")
    }

    /// The sum of a property over all families.
    fn of_all(&self, property: &str) -> u64 {
        let db = self.db();
        let of_family = |cf| db.property_int_value_cf(handle(&db, cf), property).ok().flatten();
        Cf::ALL.into_iter().filter_map(of_family).sum()
    }
}

fn translate(db: &Db, batch: &WriteBatch) -> rocksdb::WriteBatch {
    let handles = Cf::ALL.map(|cf| handle(db, cf));
    let of = |cf: Cf| &handles[cf as usize];
    let mut rocks =
        rocksdb::WriteBatch::with_capacity_bytes(batch.bytes() + 32 * batch.ops().len());
    for op in batch.ops() {
        match op {
            BatchOp::Put { cf, key, value } => rocks.put_cf(of(*cf), key, value),
            BatchOp::Delete { cf, key } => rocks.delete_cf(of(*cf), key),
            BatchOp::DeleteRange { cf, start, end } => {
                rocks.delete_range_cf(of(*cf), start, end);
            }
        }
    }
    rocks
}

impl RocksOptions {
    /// On a small disk, logs, memory tables and levels that are small beside its reserve, and no spare logs.
    fn fit(mut self, space: Option<Space>) -> Self {
        if let Some(space) = space.filter(|space| space.reserve() < self.reserve_bytes) {
            self.reserve_bytes = space.reserve();
            self.recycled_logs = 0;
            self.wal_bytes_max = self.wal_bytes_max.min(self.reserve_bytes);
            let memtables = self.scaled(Self::default().memtable_bytes_max as u64);
            self.memtable_bytes_max = self.memtable_bytes_max.min(memtables as usize);
        }
        self
    }

    /// A size that suits the largest reserve, in proportion to this one.
    fn scaled(&self, bytes: u64) -> u64 {
        bytes * self.reserve_bytes / RESERVE_BYTES_MAX
    }
}

fn classify(error: rocksdb::Error) -> StorageError {
    let text = error.to_string();
    if is_disk_full(&text) {
        return StorageError::DiskFull(text);
    }
    if error.kind() == rocksdb::ErrorKind::Corruption {
        return StorageError::Corruption(text);
    }
    StorageError::Io(text)
}

fn is_disk_full(message: &str) -> bool {
    message.contains("No space left on device") || message.contains("Disk quota exceeded")
}

fn handle(db: &Db, cf: Cf) -> &ColumnFamily {
    db.cf_handle(cf.name()).expect("every family is created when the store is opened")
}

/// The family that holds the number of the last sync, as a key in eight bytes, big-endian.
fn syncs(db: &Db) -> &ColumnFamily {
    db.cf_handle(rocksdb::DEFAULT_COLUMN_FAMILY_NAME).expect("every database has it")
}

fn replayed(db: &Db) -> StorageResult<Replayed> {
    let mut numbers = Vec::new();
    for entry in db.iterator_cf(syncs(db), IteratorMode::Start) {
        let (key, _) = entry.map_err(classify)?;
        numbers.extend(key.first_chunk().copied().map(u64::from_be_bytes));
    }
    let oldest_log = db.property_int_value("rocksdb.min-log-number-to-keep").map_err(classify)?;
    let sequence = db.latest_sequence_number();
    Ok(Replayed { numbers, sequence, oldest_log: oldest_log.unwrap_or(0) })
}

impl EngineReader for RocksEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> StorageResult<Option<Bytes>> {
        let db = self.db();
        let found =
            db.get_pinned_cf(handle(&db, cf), key).map_err(|error| self.findings.of_read(error))?;
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Box<dyn EngineIterator + '_> {
        Box::new(RocksIterator::of_engine(self, cf, options))
    }
}

impl Engine for RocksEngine {
    fn write(&self, batch: WriteBatch, sync: bool) -> StorageResult<()> {
        self.write_borrowed(&batch, sync)
    }

    fn write_borrowed(&self, batch: &WriteBatch, sync: bool) -> StorageResult<()> {
        let db = self.db();
        let rocks = translate(&db, batch);
        self.named.follow(batch);
        self.unsynced_bytes.fetch_add(batch.bytes() as u64, Ordering::Relaxed);
        match sync {
            true => self.write_synced(&db, rocks),
            false => self.writes.write(&db, rocks, false),
        }
        self.low_space.follow(batch);
        Ok(())
    }

    fn ingest(&self, versions: &HiddenPart) -> StorageResult<()> {
        match self.ingest_as_file(versions) {
            true => Ok(()),
            false => self.write(versions.to_batch(), false),
        }
    }

    fn merge_small_files(&self) -> StorageResult<()> {
        small_files::merge_some(self)
    }

    fn sync_wal(&self) -> StorageResult<()> {
        self.write_synced(&self.db(), rocksdb::WriteBatch::default());
        Ok(())
    }

    fn flush(&self) -> StorageResult<()> {
        flush(&self.db());
        Ok(())
    }

    fn snapshot(&self) -> Arc<dyn EngineReader> {
        Arc::new(RocksSnapshot::new(self.db(), self.findings.clone()))
    }

    fn checkpoint(&self, dir: &Path) -> StorageResult<()> {
        // The log's buffer must be in the file before the file is linked.
        self.sync_wal()?;
        rocksdb::checkpoint::Checkpoint::new(&*self.db())
            .and_then(|checkpoint| checkpoint.create_checkpoint(dir))
            .map_err(classify)
    }

    fn approximate_bytes(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<u64> {
        let db = self.db();
        let sizes =
            db.get_approximate_sizes_cf(handle(&db, cf), &[rocksdb::Range::new(start, end)]);
        Ok(sizes.into_iter().sum())
    }

    fn unflushed_bytes(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<u64> {
        let db = self.db();
        c_api::memtable_bytes(&db, handle(&db, cf), start, end)
    }

    fn is_nearly_full(&self) -> bool {
        self.lacks_room_for_rows()
    }

    fn has_room(&self, claim: Claim, bytes: u64) -> bool {
        self.admits(claim, bytes)
    }

    fn guard_reserve(&self) {
        self.adapt_to_space();
    }

    fn reclaim(&self) -> StorageResult<()> {
        self.reclaim_some()
    }

    fn garbage(&self) -> &Garbage {
        &self.opener.garbage
    }

    fn compact(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<()> {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        let db = self.db();
        db.compact_range_cf_opt(handle(&db, cf), Some(start), Some(end), &options);
        Ok(())
    }

    /// Should the deletion be lost in a crash, the log brings it again, and the marks that refuse readers below it
    /// were synced before.
    fn drop_files(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<()> {
        let db = self.db();
        db.delete_file_in_range_cf(handle(&db, cf), start, end).or_stop(TABLE_FILES);
        Ok(())
    }

    fn compaction_backlog(&self) -> f64 {
        backlog::of(self)
    }

    fn resize_block_cache(&self, bytes: usize) {
        // A clone is a handle of the same cache.
        self.opener.cache.clone().set_capacity(bytes);
    }

    fn is_damaged(&self) -> bool {
        self.findings.is_any()
    }

    fn damage(&self) -> StorageResult<Vec<DamagedFile>> {
        self.damaged_files()
    }

    fn replace(&self, keep: &WriteBatch) -> StorageResult<()> {
        self.replace_database(keep)
    }

    fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Acquire)
    }

    fn metrics(&self) -> Vec<crate::EngineMetric> {
        metrics::of(self)
    }
}

/// Makes the filter of each compaction of a family.
struct FilterFactory {
    garbage: Arc<Garbage>,
    cf: Cf,
}

impl CompactionFilterFactory for FilterFactory {
    type Filter = Filter;

    fn create(&mut self, _: CompactionFilterContext) -> Filter {
        Filter::new(self.garbage.clone(), self.cf)
    }

    fn name(&self) -> &CStr {
        c"shanghai.garbage"
    }
}

impl CompactionFilter for Filter {
    fn filter(&mut self, _level: u32, key: &[u8], value: &[u8]) -> CompactionDecision {
        match self.drops(key, value) {
            true => CompactionDecision::Remove,
            false => CompactionDecision::Keep,
        }
    }

    fn name(&self) -> &CStr {
        c"shanghai.garbage"
    }
}

/// A snapshot that keeps its database open. A compaction may drop what garbage collection lets go
/// even from under it: readers ask for the threshold when their cursors stand.
struct RocksSnapshot {
    /// Released in `drop`, before `db`.
    snapshot: ManuallyDrop<SnapshotWithThreadMode<'static, Db>>,
    db: Arc<Db>,
    findings: Arc<Findings>,
}

impl RocksSnapshot {
    fn new(db: Arc<Db>, findings: Arc<Findings>) -> Self {
        let snapshot = db.snapshot();
        #[allow(unsafe_code)]
        // SAFETY: the snapshot borrows `*db`, which stays where it is as long as the Arc beside it
        // lives; `drop` releases the snapshot first, and no method hands it out.
        let snapshot = unsafe {
            std::mem::transmute::<SnapshotWithThreadMode<'_, Db>, SnapshotWithThreadMode<'static, Db>>(
                snapshot,
            )
        };
        Self { snapshot: ManuallyDrop::new(snapshot), db, findings }
    }
}

impl Drop for RocksSnapshot {
    fn drop(&mut self) {
        #[allow(unsafe_code)]
        // SAFETY: dropped exactly once, here, while `self.db` is still alive.
        unsafe {
            ManuallyDrop::drop(&mut self.snapshot);
        }
    }
}

impl EngineReader for RocksSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> StorageResult<Option<Bytes>> {
        let found = self
            .snapshot
            .get_pinned_cf(handle(&self.db, cf), key)
            .map_err(|error| self.findings.of_read(error))?;
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Box<dyn EngineIterator + '_> {
        Box::new(RocksIterator::of_snapshot(self, cf, options))
    }
}
