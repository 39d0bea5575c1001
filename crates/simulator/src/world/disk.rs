//! A machine's disk, and the engine through which one process uses it.
//!
//! | Fault | Effect |
//! |---|---|
//! | Crash | A suffix of the unsynced batches is lost. |
//! | Failed write | The process ends at once. |
//! | Damaged log | The next crash also loses synced batches, but no ingested file, and the next start is told so. |
//! | Damaged file | Reads of some stored versions fail, until the node drops the file or replaces its database. |
//! | Slow, full | Syncs take longer; the engine reports that it has no room. |
//! | Small | Stored versions count against a capacity. Beyond it the engine reports that it has no room, and they use up a reserve. |

use crate::timeline;
use bytes::Bytes;
use core_domain::Timestamp;
use core_domain::facts::Tap;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::version::PREVIOUS;
use parking_lot::Mutex;
use replication::facts::UnloggedWrite;
use replication::rebuild;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::{
    BatchOp, Cf, Claim, CrashEngine, DERIVED_PREFIX, DamagedFile, Engine, EngineIterator,
    EngineMetric, EngineReader, Garbage, IterOptions, LogLoss, LossKind, Space, StorageError,
    StorageResult, WriteBatch,
};
use tokio_util::sync::CancellationToken;

/// Each write without a log entry, once it is synced.
pub static DURABLE_WRITES: Tap<fn(&UnloggedWrite)> = Tap::unobserved();

/// Stored versions in a damaged file.
const DAMAGED_VERSIONS: usize = 20;

const LARGE_DISK_BYTES: u64 = 100 << 30;
/// What a small disk has beyond its capacity, as a real engine keeps it free. Its ballast has the same size.
const RESERVE_BYTES: u64 = 8 << 20;

pub struct Disk(pub Mutex<DiskState>);

pub struct DiskState {
    contents: Arc<CrashEngine>,
    /// The data directory's format number.
    pub format: u32,
    /// Faults under way that fill it.
    pub fillings: u32,
    /// Bytes of versions from which it is nearly full. `None`: more than a run writes.
    capacity: Option<u64>,
    /// As last measured, while it has a capacity.
    used: u64,
    pub added_delay_ms: u64,
    /// One of the next writes fails: the first after so many.
    pub writes_until_failure: Option<u64>,
    log_damage: Option<LogDamage>,
    file_damage: Option<FileDamage>,
    /// Writes without a log entry that the rules' model gets at the next sync. A crash must keep so many batches to keep each.
    unlogged: Vec<(usize, UnloggedWrite)>,
}

struct LogDamage {
    /// What the log holds before the damage.
    readable: CrashEngine,
    /// What the next start finds out. `None`: nothing.
    reported: Option<LossKind>,
}

#[derive(Clone)]
struct FileDamage {
    first: Vec<u8>,
    last: Vec<u8>,
    /// A read or a compaction has met it.
    is_known: bool,
}

impl Disk {
    pub fn empty() -> Arc<Self> {
        Arc::new(Self(Mutex::new(DiskState {
            contents: Arc::default(),
            format: PREVIOUS,
            fillings: 0,
            capacity: None,
            used: 0,
            added_delay_ms: 0,
            writes_until_failure: None,
            log_damage: None,
            file_damage: None,
            unlogged: Vec::new(),
        })))
    }

    /// Keeps what a restart finds. The process's engine must not be used again.
    pub fn crash(&self, seed: u64) {
        let mut state = self.0.lock();
        let (kept, survivor) = (state.contents.kept_in_crash(seed), state.contents.crash(seed));
        state.restart_from(survivor, kept);
    }

    /// `write` is the last batch that was written.
    pub fn note_unlogged(&self, write: UnloggedWrite) {
        let mut state = self.0.lock();
        let batches = state.contents.unsynced_batches();
        state.unlogged.push((batches, write));
    }

    /// What is written from now on will be lost in the next crash, unless the node flushes it.
    pub fn damage_log(&self, reported: Option<LossKind>) {
        let mut state = self.0.lock();
        let readable = state.contents.copy_synced();
        state.log_damage.get_or_insert(LogDamage { readable, reported });
    }

    /// Damages the versions from the `position`th on, counted around the data.
    pub fn damage_file(&self, position: usize) {
        let mut state = self.0.lock();
        let keys = keys_of(&*state.contents, Cf::Data);
        let damaged = &keys[position % keys.len().max(1)..];
        let damaged = &damaged[..damaged.len().min(DAMAGED_VERSIONS)];
        state.file_damage = damaged.first().zip(damaged.last()).map(|(first, last)| FileDamage {
            first: first.clone(),
            last: last.clone(),
            is_known: false,
        });
    }

    pub fn has_damaged_file(&self) -> bool {
        self.0.lock().file_damage.is_some()
    }

    /// What RocksDB does by itself now and then.
    pub fn compact(&self) {
        let mut state = self.0.lock();
        if let Some(damage) = &mut state.file_damage {
            damage.is_known = true;
            return;
        }
        for cf in [Cf::Data, Cf::Txn] {
            let compacted = state.contents.compact(cf, &[], &storage::keyspace::end_of_family());
            compacted.expect("only the engine of a crashed process fails");
        }
    }

    /// Sets its capacity to so many bytes more than it holds. `None` makes it large again.
    pub fn leave_room(&self, bytes: Option<u64>) {
        let mut state = self.0.lock();
        state.used = state.stored_bytes();
        state.capacity = bytes.map(|bytes| state.used + bytes);
    }

    /// Fails the run if the reserve and the ballast are used up, where a real node would exit.
    pub fn measure(&self) {
        let mut state = self.0.lock();
        let Some(capacity) = state.capacity else { return };
        state.used = state.stored_bytes();
        if state.used > capacity + 2 * RESERVE_BYTES {
            timeline::fail("a full disk", "a node has used up its reserve");
        }
    }

    pub fn is_nearly_full(&self) -> bool {
        self.space().is_nearly_full(0)
    }

    pub fn space(&self) -> Space {
        let state = self.0.lock();
        let (total, used) = match state.capacity {
            _ if state.fillings > 0 => (LARGE_DISK_BYTES, LARGE_DISK_BYTES - (1 << 20)),
            Some(capacity) => (capacity + RESERVE_BYTES, state.used),
            None => (LARGE_DISK_BYTES, LARGE_DISK_BYTES / 2),
        };
        Space { total, used, available: total.saturating_sub(used) }
    }

    /// The versions of large transactions that have not committed, as far as the running node knows.
    pub fn uncommitted_versions(&self) -> usize {
        let contents = self.0.lock().contents.clone();
        let (mut cursor, mut count) = (contents.iter(Cf::Data, IterOptions::default()), 0);
        cursor.seek_to_first();
        while cursor.valid() {
            count +=
                usize::from(contents.garbage().seen_from(Timestamp(0), cursor.value()).is_none());
            cursor.next();
        }
        count
    }

    pub fn keys(&self, cf: Cf) -> Vec<Vec<u8>> {
        keys_of(&*self.0.lock().contents, cf)
    }

    /// `ended` is cancelled when the process is gone. The engine reports sizes `size_factor` times too large.
    pub fn open(self: &Arc<Self>, ended: CancellationToken, size_factor: u64) -> DiskEngine {
        DiskEngine {
            contents: self.0.lock().contents.clone(),
            disk: self.clone(),
            ended,
            size_factor,
            replacements: AtomicU64::new(0),
        }
    }

    /// A check of keys in `cf`, if some of them are damaged.
    fn damage_in(self: &Arc<Self>, cf: Cf) -> Option<DamageCheck> {
        let damage = self.0.lock().file_damage.clone().filter(|_| cf == Cf::Data)?;
        Some(DamageCheck { disk: self.clone(), damage })
    }
}

impl DiskState {
    fn stored_bytes(&self) -> u64 {
        let end = storage::keyspace::end_of_family();
        self.contents.approximate_bytes(Cf::Data, &[], &end).expect("it is in memory")
    }

    /// `survivor` has the first `kept` of the unsynced batches.
    fn restart_from(&mut self, survivor: CrashEngine, kept: usize) {
        self.unlogged.retain(|(batches, _)| *batches <= kept);
        self.unlogged.iter_mut().for_each(|(batches, _)| *batches = 0);
        let LogDamage { readable, reported } =
            self.log_damage.take().unwrap_or(LogDamage { readable: survivor, reported: None });
        if let Some(kind) = reported {
            let loss = LogLoss { files: vec!["1.log".into()], kind, syncs: 1 };
            let marks = rebuild::note_loss(&readable, &loss).expect("the rest is readable");
            readable.write(marks, true).expect("a new engine takes writes");
        }
        self.contents = Arc::new(readable);
    }
}

fn keys_of(reader: &dyn EngineReader, cf: Cf) -> Vec<Vec<u8>> {
    let (mut cursor, mut keys) = (reader.iter(cf, IterOptions::default()), Vec::new());
    cursor.seek_to_first();
    while let Some(key) = cursor.position() {
        keys.push(key.to_vec());
        cursor.next();
    }
    keys
}

pub struct DiskEngine {
    contents: Arc<CrashEngine>,
    disk: Arc<Disk>,
    ended: CancellationToken,
    size_factor: u64,
    replacements: AtomicU64,
}

impl DiskEngine {
    /// A real engine ends the process within the failed call. This process runs on to the end of the millisecond, but nothing that
    /// it writes or sends from here on leaves it.
    fn fail_if_due(&self) {
        let mut state = self.disk.0.lock();
        match state.writes_until_failure.take() {
            None => {}
            Some(left @ 1..) => state.writes_until_failure = Some(left - 1),
            Some(0) if is_planted(PlantedBug::FailedWriteIsIgnored) => {
                drop(state);
                self.disk.damage_log(None);
            }
            Some(0) => {
                tracing::info!("a write to the disk fails");
                state.restart_from(self.contents.copy_synced(), 0);
                self.ended.cancel();
            }
        }
    }
}

impl EngineReader for DiskEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> StorageResult<Option<Bytes>> {
        read(&self.disk, &*self.contents, cf, key)
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Box<dyn EngineIterator + '_> {
        cursor(&self.disk, &*self.contents, cf, options)
    }
}

impl Engine for DiskEngine {
    fn write(&self, batch: WriteBatch, sync: bool) -> StorageResult<()> {
        if !self.ended.is_cancelled() {
            self.fail_if_due();
        }
        for op in batch.ops() {
            match op {
                BatchOp::Put { cf, key, value } => timeline::record((cf, key, value)),
                BatchOp::Delete { cf, key } => timeline::record((cf, key)),
                BatchOp::DeleteRange { cf, start, end } => timeline::record((start, end, cf)),
            }
        }
        self.contents.write(batch, sync)?;
        if sync && !self.ended.is_cancelled() {
            let durable = std::mem::take(&mut self.disk.0.lock().unlogged);
            if let Some(report) = DURABLE_WRITES.observer() {
                durable.iter().for_each(|(_, write)| report(write));
            }
        }
        Ok(())
    }

    fn ingest(&self, versions: &storage::HiddenPart) -> StorageResult<()> {
        let is_file = versions.fills_a_gap(self);
        self.write(versions.to_batch(), is_file)?;
        // A table file outlives the log.
        match &self.disk.0.lock().log_damage {
            Some(damage) if is_file && !self.ended.is_cancelled() => {
                damage.readable.write(versions.to_batch(), true)
            }
            _ => Ok(()),
        }
    }

    fn sync_wal(&self) -> StorageResult<()> {
        self.write(WriteBatch::new(), true)
    }

    fn flush(&self) -> StorageResult<()> {
        self.sync_wal()?;
        if let Some(damage) = &mut self.disk.0.lock().log_damage {
            damage.readable = self.contents.copy_synced();
        }
        Ok(())
    }

    fn snapshot(&self) -> Arc<dyn EngineReader> {
        Arc::new(DiskSnapshot { disk: self.disk.clone(), pinned: self.contents.snapshot() })
    }

    fn checkpoint(&self, dir: &Path) -> StorageResult<()> {
        self.contents.checkpoint(dir)
    }

    fn approximate_bytes(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<u64> {
        Ok(self.contents.approximate_bytes(cf, start, end)? * self.size_factor)
    }

    fn is_nearly_full(&self) -> bool {
        self.disk.is_nearly_full()
    }

    fn has_room(&self, claim: Claim, bytes: u64) -> bool {
        let space = self.disk.space();
        space.admits(claim, bytes, space.reserve())
    }

    fn reclaim(&self) -> StorageResult<()> {
        if self.is_nearly_full() && !self.ended.is_cancelled() {
            self.disk.compact();
        }
        Ok(())
    }

    fn garbage(&self) -> &Garbage {
        self.contents.garbage()
    }

    fn compact(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<()> {
        self.contents.compact(cf, start, end)
    }

    fn drop_files(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<()> {
        let is_within = |file: &mut FileDamage| start <= &file.first[..] && &file.last[..] <= end;
        if cf == Cf::Data && !self.ended.is_cancelled() {
            // RocksDB syncs its log before it deletes a file.
            self.sync_wal()?;
            self.disk.0.lock().file_damage.take_if(is_within);
        }
        Ok(())
    }

    fn is_damaged(&self) -> bool {
        self.disk.0.lock().file_damage.as_ref().is_some_and(|file| file.is_known)
    }

    fn damage(&self) -> StorageResult<Vec<DamagedFile>> {
        let known = self.disk.0.lock().file_damage.clone().filter(|file| file.is_known);
        let describe = |file: FileDamage| DamagedFile {
            name: "1.sst".to_owned(),
            reason: "block checksum mismatch".to_owned(),
            keys: Some((Cf::Data, file.first, file.last)),
        };
        Ok(known.map(describe).into_iter().collect())
    }

    fn replace(&self, keep: &WriteBatch) -> StorageResult<()> {
        let mut batch = WriteBatch::new();
        for cf in [Cf::Data, Cf::Lock, Cf::Txn, Cf::Raft] {
            batch.delete_range(cf, Bytes::new(), storage::keyspace::end_of_family());
        }
        batch.delete_range(Cf::Local, vec![DERIVED_PREFIX], vec![DERIVED_PREFIX + 1]);
        batch.append(keep.clone());
        self.replacements.fetch_add(1, Ordering::Relaxed);
        self.write(batch, true)?;
        if !self.ended.is_cancelled() {
            self.disk.0.lock().file_damage = None;
        }
        Ok(())
    }

    fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Relaxed)
    }

    fn metrics(&self) -> Vec<EngineMetric> {
        Vec::new()
    }
}

struct DiskSnapshot {
    disk: Arc<Disk>,
    pinned: Arc<dyn EngineReader>,
}

impl EngineReader for DiskSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> StorageResult<Option<Bytes>> {
        read(&self.disk, &*self.pinned, cf, key)
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Box<dyn EngineIterator + '_> {
        cursor(&self.disk, &*self.pinned, cf, options)
    }
}

fn read(
    disk: &Arc<Disk>,
    from: &dyn EngineReader,
    cf: Cf,
    key: &[u8],
) -> StorageResult<Option<Bytes>> {
    disk.damage_in(cf).map_or(Ok(()), |check| check.of(key))?;
    from.get(cf, key)
}

fn cursor<'a>(
    disk: &Arc<Disk>,
    from: &'a dyn EngineReader,
    cf: Cf,
    options: IterOptions,
) -> Box<dyn EngineIterator + 'a> {
    let inner = from.iter(cf, options);
    match disk.damage_in(cf) {
        Some(check) => Box::new(DamagedCursor { inner, check, status: Ok(()) }),
        None => inner,
    }
}

struct DamageCheck {
    disk: Arc<Disk>,
    damage: FileDamage,
}

impl DamageCheck {
    fn of(&self, key: &[u8]) -> StorageResult<()> {
        if key < &self.damage.first[..] || key > &self.damage.last[..] {
            return Ok(());
        }
        if let Some(damage) = &mut self.disk.0.lock().file_damage {
            damage.is_known = true;
        }
        Err(StorageError::Corruption("block checksum mismatch in 1.sst".to_owned()))
    }
}

/// Fails when it comes to a damaged key.
struct DamagedCursor<'a> {
    inner: Box<dyn EngineIterator + 'a>,
    check: DamageCheck,
    status: StorageResult<()>,
}

impl DamagedCursor<'_> {
    fn step(&mut self, step: impl FnOnce(&mut dyn EngineIterator)) {
        step(&mut *self.inner);
        self.status = self.inner.position().map_or(Ok(()), |key| self.check.of(key));
    }
}

impl EngineIterator for DamagedCursor<'_> {
    fn seek(&mut self, key: &[u8]) {
        self.step(|inner| inner.seek(key));
    }

    fn seek_for_prev(&mut self, key: &[u8]) {
        self.step(|inner| inner.seek_for_prev(key));
    }

    fn seek_to_first(&mut self) {
        self.step(|inner| inner.seek_to_first());
    }

    fn seek_to_last(&mut self) {
        self.step(|inner| inner.seek_to_last());
    }

    fn next(&mut self) {
        self.step(|inner| inner.next());
    }

    fn prev(&mut self) {
        self.step(|inner| inner.prev());
    }

    fn valid(&self) -> bool {
        self.status.is_ok() && self.inner.valid()
    }

    fn key(&self) -> &[u8] {
        self.inner.key()
    }

    fn value(&self) -> &[u8] {
        self.inner.value()
    }

    fn status(&self) -> StorageResult<()> {
        self.status.clone()
    }
}
