//! Adds sorted versions as table files, so that they pass neither the write-ahead log, nor a memtable, nor a compaction.
//!
//! ```text
//! write and sync ingest-N.tmp ─▶ sync the log ─▶ RocksDB links the file into the lowest level with a gap for it
//! ```
//!
//! Many versions are divided among a few files, which are written side by side and added atomically.
//!
//! The sync keeps the state after a crash a prefix of the writes. The file must not need a sequence number: the log would lack
//! that number, and the replay of a recycled log would stop there. So RocksDB is told to refuse a file if a stored key, a deletion or
//! a running compaction overlaps it, or if a snapshot is held. The caller then writes the versions as an ordinary batch.

use super::{RocksEngine, handle};
use crate::engine::Cf;
use crate::hidden_part::HiddenPart;
use rocksdb::{IngestExternalFileOptions, Options, SstFileWriter};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

const PREFIX: &str = "ingest-";
/// Only RocksDB sees an overlapping range deletion, and a refused file is wasted work. So after each refusal in a row, a quarter of
/// a batch more is skipped, up to this many.
const SKIPPED_MAX: u64 = 16;
/// Writing a file takes processor time by the version. Each further thread needs so many to be worth its file.
const THREAD_VERSIONS_MIN: usize = 25_000;
const THREADS_MAX: usize = 4;

pub(super) struct Ingestion {
    /// Those of the versions' family, so that the files have its filters and compression.
    file_options: Options,
    threads_max: usize,
    next_file: AtomicU64,
    bytes: AtomicU64,
    /// Files that RocksDB has refused in a row, and batches since the last one.
    refusals: AtomicU64,
    since_refusal: AtomicU64,
    /// Small files may have been added since they were last counted.
    pub has_added_files: AtomicBool,
}

impl Ingestion {
    /// Removes the files that a crash has left in `dir`, which the caller has locked.
    pub fn new(dir: &Path, file_options: Options) -> Self {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                discard(&entry.path());
            }
        }
        let (next_file, bytes, refusals, since_refusal) = Default::default();
        let has_added_files = AtomicBool::new(true);
        let threads_max = thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
        Self {
            file_options,
            threads_max,
            next_file,
            bytes,
            refusals,
            since_refusal,
            has_added_files,
        }
    }

    /// Of all files that were ingested since the start.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Counts a batch, and returns whether it is to be skipped.
    fn backs_off(&self) -> bool {
        let skipped_max = SKIPPED_MAX.min(self.refusals.load(Ordering::Relaxed) / 4);
        self.since_refusal.fetch_add(1, Ordering::Relaxed) < skipped_max
    }

    /// Divides the versions among new names in `dir`.
    fn plan_files(&self, dir: &Path, versions: &HiddenPart) -> Vec<(PathBuf, HiddenPart)> {
        let count = (versions.writes.len() / THREAD_VERSIONS_MIN).clamp(1, self.threads_max);
        let path =
            || dir.join(format!("{PREFIX}{}.tmp", self.next_file.fetch_add(1, Ordering::Relaxed)));
        std::iter::repeat_with(path).zip(versions.divide(count)).collect()
    }

    /// Writes the first file on this thread and each other on its own. Returns their size.
    fn write_files(&self, files: &[(PathBuf, HiddenPart)]) -> io::Result<u64> {
        let Some(((path, versions), others)) = files.split_first() else { return Ok(0) };
        thread::scope(|scope| {
            let mut writers = Vec::new();
            for (path, versions) in others {
                let builder = thread::Builder::new().name("ingestion".into());
                writers.push(builder.spawn_scoped(scope, move || self.write_file(path, versions))?);
            }
            let mut bytes = self.write_file(path, versions)?;
            for writer in writers {
                bytes += writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            }
            Ok(bytes)
        })
    }

    /// Returns the size of the file.
    fn write_file(&self, path: &Path, versions: &HiddenPart) -> io::Result<u64> {
        // A leftover of this name may be a link to a live table file, which must not be overwritten.
        File::create_new(path)?;
        let mut writer = SstFileWriter::create(&self.file_options);
        writer.open(path).map_err(io::Error::other)?;
        versions.try_for_each(|key, stored| writer.put(key, stored)).map_err(io::Error::other)?;
        writer.finish().map_err(io::Error::other)?;
        // The writer evicts its file from the page cache, but an index build or ANALYZE usually reads the rows next.
        Ok(fs::read(path)?.len() as u64)
    }
}

impl RocksEngine {
    /// False if the versions are not stored yet. After any failure it is safe to write them again.
    pub(super) fn ingest_as_file(&self, versions: &HiddenPart) -> bool {
        let db = self.db();
        let snapshots = db.property_int_value("rocksdb.num-snapshots").ok().flatten();
        if snapshots != Some(0) || !versions.fills_a_gap(self) || self.ingestion.backs_off() {
            return false;
        }
        let files = self.ingestion.plan_files(&self.dir, versions);
        let paths = || files.iter().map(|(path, _)| path);
        let ingested = self.ingestion.write_files(&files).and_then(|bytes| {
            self.write_synced(&db, rocksdb::WriteBatch::default());
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            options.set_allow_global_seqno(false);
            options.set_allow_blocking_flush(false);
            db.ingest_external_file_cf_opts(handle(&db, Cf::Data), &options, paths().collect())
                .map_err(io::Error::other)?;
            Ok(bytes)
        });
        match &ingested {
            Ok(bytes) => {
                self.ingestion.bytes.fetch_add(*bytes, Ordering::Relaxed);
                self.ingestion.refusals.store(0, Ordering::Relaxed);
                self.ingestion.has_added_files.store(true, Ordering::Relaxed);
            }
            Err(error) => {
                tracing::debug!(%error, "a file was not ingested: writing its versions as a batch");
                self.ingestion.refusals.fetch_add(1, Ordering::Relaxed);
                self.ingestion.since_refusal.store(0, Ordering::Relaxed);
                paths().for_each(|path| discard(path));
            }
        }
        ingested.is_ok()
    }
}

fn discard(path: &Path) {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, path = %path.display(), "failed to remove a temporary file");
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hidden::Mark;
    use crate::keyspace::version_key;
    use crate::{CachedEngine, Engine, EngineReader, IterOptions, RocksOptions, WriteBatch};
    use core_domain::{LockMode, PackedRows, Timestamp, TxnId};
    use std::ops::Range;

    fn key(row: u32) -> Vec<u8> {
        version_key(&row.to_be_bytes(), Timestamp(7))
    }

    fn versions(rows: Range<u32>) -> HiddenPart {
        part(rows.map(|row| (row.to_be_bytes(), b"row")).collect())
    }

    fn part(rows: PackedRows) -> HiddenPart {
        let mark = Mark { start: TxnId(5), sequence: 1, mode: LockMode::Exclusive };
        HiddenPart { mark, at: Timestamp(7), writes: rows.into() }
    }

    fn stored(engine: &dyn EngineReader) -> usize {
        let (mut cursor, mut count) = (engine.iter(Cf::Data, IterOptions::default()), 0);
        cursor.seek_to_first();
        while cursor.valid() {
            cursor.next();
            count += 1;
        }
        count
    }

    fn open(dir: &Path) -> RocksEngine {
        RocksEngine::open(dir, &RocksOptions::default()).unwrap()
    }

    fn has_leftovers(dir: &Path) -> bool {
        let mut names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
        names.any(|name| name.to_string_lossy().starts_with(PREFIX))
    }

    #[test]
    fn versions_in_a_gap_become_a_file_of_the_last_level_without_a_sequence_number() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path());
        engine.write(versions(0..1).to_batch(), false).unwrap();
        engine.write(versions(900..901).to_batch(), false).unwrap();
        engine.flush().unwrap();
        let sequence = || engine.db().latest_sequence_number();
        let before = sequence();
        engine.sync_wal().unwrap();
        let of_a_sync = sequence() - before;

        engine.ingest(&versions(300..400)).unwrap();
        engine.ingest(&versions(100..200)).unwrap();
        assert_eq!(sequence() - before, 3 * of_a_sync);
        let files = engine.db().live_files().unwrap();
        assert_eq!(files.iter().filter(|file| file.level == 6).count(), 2, "{files:?}");
        assert_eq!(stored(&engine), 202);
        let mut cursor = engine.iter(Cf::Data, IterOptions { one_key: true, ..Default::default() });
        cursor.seek(&version_key(&150u32.to_be_bytes(), Timestamp::MAX));
        assert_eq!(cursor.position(), Some(&key(150)[..]));
        assert!(!has_leftovers(dir.path()));
    }

    #[test]
    fn many_versions_become_several_files_all_or_none() {
        let dir = tempfile::tempdir().unwrap();
        let mut engine = open(dir.path());
        engine.ingestion.threads_max = 3;
        let count = 3 * THREAD_VERSIONS_MIN as u32 + 1;
        engine.ingest(&versions(0..count)).unwrap();
        let files = engine.db().live_files().unwrap();
        assert_eq!(files.iter().filter(|file| file.level == 6).count(), 3, "{files:?}");
        assert_eq!(stored(&engine), count as usize);

        // Only the last of the next three files overlaps the deletion.
        let (mut erase, ingested) = (WriteBatch::new(), engine.ingestion.bytes());
        erase.delete_range(Cf::Data, key(2 * count - 9), key(2 * count));
        engine.write(erase, false).unwrap();
        engine.ingest(&versions(count..2 * count)).unwrap();
        assert_eq!((stored(&engine), engine.ingestion.bytes()), (2 * count as usize, ingested));
        assert!(!has_leftovers(dir.path()));
    }

    #[test]
    fn versions_that_overlap_anything_are_written_as_a_batch() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path());
        engine.write(versions(50..51).to_batch(), false).unwrap();
        engine.ingest(&versions(0..100)).unwrap();
        for (rows, is_flushed) in [(100..200, false), (200..300, true)] {
            let mut erase = WriteBatch::new();
            erase.delete_range(Cf::Data, key(rows.start), key(rows.end));
            engine.write(erase, false).unwrap();
            if is_flushed {
                engine.flush().unwrap();
            }
            engine.ingest(&versions(rows)).unwrap();
        }
        let snapshot = engine.snapshot();
        engine.ingest(&versions(400..500)).unwrap();
        assert_eq!((stored(&engine), stored(&*snapshot)), (400, 300));
        assert_eq!(engine.ingestion.bytes(), 0);
        assert!(!has_leftovers(dir.path()));
    }

    #[test]
    fn a_crash_keeps_an_ingested_file_together_with_all_writes_before_it() {
        let (dir, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let engine = open(dir.path());
        engine.write(versions(0..1).to_batch(), false).unwrap();
        engine.ingest(&versions(100..200)).unwrap();
        engine.write(versions(1..2).to_batch(), false).unwrap();
        for entry in fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), crashed.path().join(entry.file_name())).unwrap();
        }
        // The crash came before RocksDB removed the temporary name of a file.
        let live = engine.db().live_files().unwrap().remove(0).name;
        let live = crashed.path().join(live.trim_start_matches('/'));
        fs::hard_link(live, crashed.path().join("ingest-0.tmp")).unwrap();

        let engine = open(crashed.path());
        assert!(!has_leftovers(crashed.path()));
        engine.ingest(&versions(200..300)).unwrap();
        let has = |row| engine.get(Cf::Data, &key(row)).unwrap().is_some();
        assert_eq!([0, 1, 150, 250].map(has), [true, false, true, true]);
    }

    #[test]
    fn the_room_of_ingested_versions_that_were_removed_is_given_back() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path());
        let (mut load, mut removal, mut noise) = (PackedRows::default(), WriteBatch::new(), 1u64);
        for row in 0..600u32 {
            let words = std::iter::repeat_with(|| {
                noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                noise.to_be_bytes()
            });
            load.push(&row.to_be_bytes(), &words.take(8192).flatten().collect::<Vec<u8>>());
            removal.delete(Cf::Data, key(row));
        }
        engine.ingest(&part(load)).unwrap();
        engine.write(removal, false).unwrap();
        let bytes = || engine.approximate_bytes(Cf::Data, &key(0), &key(600)).unwrap();
        assert!(bytes() > 32 << 20);
        engine.garbage().note_removed(&key(300), &key(599));
        engine.garbage().note_removed(&key(0), &key(299));
        crate::gc::collect(&engine).unwrap();
        assert!(bytes() < 1 << 20, "{} bytes", bytes());
    }

    #[test]
    fn a_key_that_was_cached_as_absent_is_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        let row = 150u32.to_be_bytes();
        let is_cached =
            || engine.row_cache().unwrap().get(&crate::keyspace::encode_key(&row)).is_some();
        crate::mvcc::newest(&engine, &core_domain::Key::from(&row[..])).unwrap();
        assert!(is_cached());
        engine.ingest(&versions(100..200)).unwrap();
        assert!(engine.inner().ingestion.bytes() > 0 && !is_cached());
    }

    #[test]
    fn small_files_are_merged_once_they_take_half_of_the_descriptors() {
        let dir = tempfile::tempdir().unwrap();
        let options = RocksOptions { open_files_max: 40, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.path(), &options).unwrap();
        let files = || {
            let files = engine.db().live_files().unwrap();
            files.iter().filter(|file| file.column_family_name == Cf::Data.name()).count()
        };
        for part in 0..21 {
            engine.ingest(&versions(part * 10..part * 10 + 10)).unwrap();
            crate::gc::collect(&engine).unwrap();
            assert_eq!(files(), part as usize % 20 + 1);
        }
        assert_eq!(stored(&engine), 210);
    }
}
