//! Table files that fail their checksums: how they are noticed, and how the store gets rid of them.
//!
//! A read reports the file in its error. A compaction reports it only in RocksDB's log, which is therefore read here.
//! Compactions of a family with a damaged file are switched off: they would fail again and again, and then stall all writes.
//!
//! RocksDB can drop a file below level 0 without reading it. Any other file goes only with the whole database, which is then
//! replaced by a fresh one. The records to keep are first synced to the file `RESET`, so a crash repeats the replacement:
//!
//! ```text
//! RESET   for each record: family (1 byte, its place in `Cf::ALL`), key length and value length (u32 LE each), key, value
//!         then a crc32 of all that, u32 LE; the whole is sealed if the store is encrypted
//! ```
//!
//! A backlog of provisional writes may not fit into memory. So full pages of records go ahead, in the same form, to the files
//! `RESET-0`, `RESET-1` and so on. `RESET` then begins with the byte 0xff and their number, u32 LE. The previous release takes
//! that for an unknown family and refuses to start, instead of losing the pages.

use super::writes::{Writes, flush, stop_if_failed};
use super::{Db, Opener, RocksEngine, classify, handle};
use crate::engine::{BatchOp, Cf, DERIVED_PREFIX, DamagedFile, WriteBatch};
use crate::error::{StorageError, StorageResult};
use crate::fail_stop::{OrStop, replace_file, sync_directory};
use crate::space::Claim;
use bytes::{Buf, BufMut, Bytes};
use encryption::Keyring;
use parking_lot::Mutex;
use rocksdb::{Direction, InfoLogger, IteratorMode, LogLevel, Options};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const RESET_FILE: &str = "RESET";
const PAGE_PREFIX: &str = "RESET-";
const HAS_PAGES: u8 = 0xff;
const PAGE_BYTES: usize = if cfg!(test) { 4 << 10 } else { 32 << 20 };
/// How long a replacement waits for the database's cursors and snapshots to be dropped.
const READERS_TIMEOUT: Duration = Duration::from_secs(10);

/// What reads and compactions have found.
#[derive(Default)]
pub(super) struct Findings {
    is_any: AtomicBool,
    /// RocksDB's message by the file's name. The name is empty if the message has none.
    by_file: Mutex<BTreeMap<String, String>>,
    /// Families whose compactions are switched off.
    pub paused: Mutex<BTreeSet<String>>,
}

impl Findings {
    pub fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Acquire)
    }

    /// Classifies the error of a read, and notes it if it is damage.
    pub fn of_read(&self, error: rocksdb::Error) -> StorageError {
        match classify(error) {
            StorageError::Corruption(text) | StorageError::Io(text) if is_damage(&text) => {
                self.note(&text);
                StorageError::Corruption(text)
            }
            other => other,
        }
    }

    /// Passes RocksDB's errors on to the node's log, and notes the damage that compactions find. A failed write ends the process.
    pub fn logger(self: &Arc<Self>) -> InfoLogger {
        let findings = self.clone();
        InfoLogger::new_callback_logger(LogLevel::Warn, move |level, message| {
            stop_if_failed(message);
            if message.contains("background compaction error") && is_damage(message) {
                findings.note(message);
            }
            match level {
                LogLevel::Error | LogLevel::Fatal => tracing::warn!(target: "rocksdb", "{message}"),
                _ => tracing::debug!(target: "rocksdb", "{message}"),
            }
        })
    }

    /// A paranoid open refuses a table file that is missing or has a damaged index. That file is then noted like any other, and
    /// the database is opened without the checks. A gap that this lets into the log's replay is found by the sync numbers.
    pub fn open_despite_damage(
        &self,
        mut options: Options,
        is_paranoid: bool,
        open: impl Fn(&Options) -> Result<Db, rocksdb::Error>,
    ) -> Result<Db, rocksdb::Error> {
        options.set_paranoid_checks(is_paranoid);
        match open(&options) {
            Err(error)
                if is_paranoid && error.as_ref().contains(".sst") && is_damage(error.as_ref()) =>
            {
                self.note(error.as_ref());
                self.open_despite_damage(options, false, open)
            }
            opened => opened,
        }
    }

    pub fn note(&self, message: &str) {
        let file = message.split_once(".sst").and_then(|(path, _)| path.rsplit('/').next());
        let file = file.map_or_else(String::new, |number| format!("{number}.sst"));
        let mut by_file = self.by_file.lock();
        if by_file.insert(file.clone(), message.to_owned()).is_none() {
            tracing::error!(file, reason = message, "a table file is damaged: check the disk");
        }
        self.is_any.store(true, Ordering::Release);
    }
}

/// A failed checksum, an unreadable sector or a missing file. Running out of descriptors is none, nor is a failed write.
pub(super) fn is_damage(message: &str) -> bool {
    const READS: [&str; 4] = ["pread", "random read", "prefetching", "stat a file"];
    let is_read = READS.iter().any(|call| message.contains(call));
    let is_unreadable =
        (is_read && message.contains("Input/output error")) || message.contains("No such file");
    message.contains("Corruption") || (is_unreadable && message.contains(".sst"))
}

/// The local records that have a fixed name, such as the node's identity. They must survive damage to their own file.
#[derive(Default)]
pub(super) struct NamedRecords(Mutex<BTreeMap<Bytes, Bytes>>);

impl NamedRecords {
    pub fn load(db: &Db) -> StorageResult<Self> {
        let mut records = BTreeMap::new();
        // Names are ASCII. Damage to what lies beyond them must not prevent a start.
        let mut options = rocksdb::ReadOptions::default();
        options.set_iterate_upper_bound([0x80]);
        let mut cursor = db.raw_iterator_cf_opt(handle(db, Cf::Local), options);
        cursor.seek_to_first();
        while let Some((key, value)) = cursor.item() {
            // A seek skips all numbered records with one prefix, such as a backlog of provisional writes.
            if let Some(next) = next_possible_name(key) {
                cursor.seek(next);
            } else {
                records.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
                cursor.next();
            }
        }
        cursor.status().map_err(classify)?;
        Ok(Self(Mutex::new(records)))
    }

    pub fn follow(&self, batch: &WriteBatch) {
        for op in batch.ops() {
            match op {
                BatchOp::Put { cf: Cf::Local, key, value } if is_name(key) => {
                    self.0.lock().insert(key.clone(), value.clone());
                }
                BatchOp::Delete { cf: Cf::Local, key } => drop(self.0.lock().remove(key)),
                _ => {}
            }
        }
    }
}

fn is_name(key: &[u8]) -> bool {
    key.iter().all(u8::is_ascii_graphic)
}

/// A key above `key` with no name between the two. `None` if `key` is a name.
fn next_possible_name(key: &[u8]) -> Option<Vec<u8>> {
    let at = key.iter().position(|byte| !byte.is_ascii_graphic())?;
    let mut next = key[..at].to_vec();
    if key[at] < b'!' {
        next.push(b'!');
    } else if let Some(last) = next.last_mut() {
        *last += 1;
    } else {
        next.push(0x80);
    }
    Some(next)
}

impl RocksEngine {
    pub(super) fn damaged_files(&self) -> StorageResult<Vec<DamagedFile>> {
        if !self.findings.is_any() {
            return Ok(Vec::new());
        }
        let (db, mut paused) = (self.db(), self.findings.paused.lock());
        let live = db.live_files().map_err(classify)?;
        let live_file =
            |name: &str| live.iter().find(|file| file.name.trim_start_matches('/') == name);
        let found = {
            let mut by_file = self.findings.by_file.lock();
            by_file.retain(|name, _| name.is_empty() || live_file(name).is_some());
            self.findings.is_any.store(!by_file.is_empty(), Ordering::Release);
            by_file.clone()
        };
        let families: BTreeSet<String> = live
            .iter()
            .filter(|file| {
                found.contains_key("") || found.contains_key(file.name.trim_start_matches('/'))
            })
            .map(|file| file.column_family_name.clone())
            .collect();
        for name in families.symmetric_difference(&paused) {
            let option = [(
                "disable_auto_compactions",
                if families.contains(name) { "true" } else { "false" },
            )];
            db.cf_handle(name)
                .map_or(Ok(()), |family| db.set_options_cf(family, &option))
                .or_stop("the options file");
        }
        *paused = families;
        let describe = |(name, reason): (String, String)| {
            let keys = live_file(&name).filter(|file| file.level > 0).and_then(|file| {
                let cf =
                    Cf::REPLICATED.into_iter().find(|cf| cf.name() == file.column_family_name)?;
                Some((cf, file.start_key.clone()?, file.end_key.clone()?))
            });
            DamagedFile { name, reason, keys }
        };
        Ok(found.into_iter().map(describe).collect())
    }

    pub(super) fn replace_database(&self, keep: &WriteBatch) -> StorageResult<()> {
        let began = Instant::now();
        let mut slot = loop {
            let slot = self.db.write();
            self.idle_cursors.release_all();
            if slot.as_ref().is_some_and(|db| Arc::strong_count(db) == 1) {
                break slot;
            }
            // A reader may need the lock once more before it is done.
            drop(slot);
            if began.elapsed() > READERS_TIMEOUT {
                return Err(StorageError::Io("the database is still being read".into()));
            }
            std::thread::sleep(Duration::from_millis(1));
        };
        let (pages, mut records) = match &*slot {
            Some(db) => self.save_local_records(db).inspect_err(|_| remove_pages(&self.dir))?,
            None => (0, WriteBatch::new()),
        };
        self.named
            .0
            .lock()
            .iter()
            .for_each(|(key, value)| records.put(Cf::Local, key.clone(), value.clone()));
        records.append(keep.clone());
        write_reset_file(&self.dir, RESET_FILE, pages, &records, &self.opener.keyring());
        self.replacements.fetch_add(1, Ordering::AcqRel);
        *slot = None;
        let number = *self.last_sync.lock();
        let fresh = finish_reset(&self.dir, number, &self.opener)
            .and_then(|()| self.opener.open(&self.dir, false));
        *slot = Some(Arc::new(fresh.or_stop("the replacement of the damaged database")));
        self.findings.by_file.lock().clear();
        self.findings.is_any.store(false, Ordering::Release);
        drop(slot);
        self.findings.paused.lock().clear();
        Ok(())
    }

    /// Writes the readable local records to page files. Returns the number of files, and the records that did not fill one.
    ///
    /// A cursor cannot pass a damaged block. So each first byte of a key has its own, and the records of other owners survive.
    fn save_local_records(&self, db: &Db) -> StorageResult<(u32, WriteBatch)> {
        let (mut pages, mut records, mut damage) = (0, WriteBatch::new(), None);
        for first in (0..=u8::MAX).filter(|first| *first != DERIVED_PREFIX) {
            let (start, mut options) = ([first], rocksdb::ReadOptions::default());
            if let Some(next) = first.checked_add(1) {
                options.set_iterate_upper_bound([next]);
            }
            let mode = IteratorMode::From(&start, Direction::Forward);
            for entry in db.iterator_cf_opt(handle(db, Cf::Local), options, mode) {
                match entry {
                    Ok((key, value)) => records.put(Cf::Local, key, value),
                    Err(error) if is_damage(error.as_ref()) => {
                        damage = Some(error);
                        break;
                    }
                    // A later attempt may read these records.
                    Err(error) => return Err(classify(error)),
                }
                if records.bytes() < PAGE_BYTES {
                    continue;
                }
                // Waiting for room would stop every reader, because the caller holds the database's lock.
                if !self.opener.gate.has_room(Claim::Deletion, records.bytes() as u64) {
                    return Err(StorageError::DiskFull("no room to copy the local records".into()));
                }
                let page = std::mem::take(&mut records);
                write_reset_file(&self.dir, &page_name(pages), 0, &page, &self.opener.keyring());
                pages += 1;
            }
        }
        if let Some(error) = damage {
            tracing::error!(%error, "dropping damaged local records: provisional writes may be among them");
        }
        Ok((pages, records))
    }
}

/// If there is a `RESET` file, replaces the closed database by one with that file's records and the sync `number`.
pub(super) fn finish_reset(dir: &Path, number: u64, opener: &Opener) -> StorageResult<()> {
    if let Some((pages, records)) = read_reset_file(dir, RESET_FILE, opener)? {
        Db::destroy(&Options::default(), dir).map_err(classify)?;
        let db = opener.open(dir, false)?;
        for name in (0..pages).map(page_name) {
            let (_, page) = read_reset_file(dir, &name, opener)?
                .ok_or_else(|| StorageError::Corruption(format!("{name} is missing")))?;
            Writes::default().write(&db, super::translate(&db, &page), false);
            flush(&db);
        }
        let mut batch = super::translate(&db, &records);
        batch.put_cf(super::syncs(&db), number.to_be_bytes(), []);
        Writes::default().write(&db, batch, false);
        flush(&db);
        let path = dir.join(RESET_FILE);
        fs::remove_file(&path).or_stop(path.display());
        sync_directory(dir);
    }
    // A crash may also have left pages without a `RESET` file.
    remove_pages(dir);
    Ok(())
}

fn page_name(number: u32) -> String {
    format!("{PAGE_PREFIX}{number}")
}

fn remove_pages(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PAGE_PREFIX) {
            let path = entry.path();
            fs::remove_file(&path).or_stop(path.display());
        }
    }
}

/// The number of pages that go ahead of the file, and its records. `None` if it does not exist.
fn read_reset_file(
    dir: &Path,
    name: &str,
    opener: &Opener,
) -> StorageResult<Option<(u32, WriteBatch)>> {
    let path = dir.join(name);
    let stored = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| StorageError::Io(format!("{}: {error}", path.display())))?,
    };
    let content = opener.keyring().with_plain().unseal(name, stored).ok();
    content
        .and_then(|content| decode(content.into()))
        .map(Some)
        .ok_or_else(|| StorageError::Corruption(format!("{} is unreadable", path.display())))
}

fn write_reset_file(dir: &Path, name: &str, pages: u32, records: &WriteBatch, keyring: &Keyring) {
    let mut bytes = Vec::new();
    if pages > 0 {
        bytes.put_u8(HAS_PAGES);
        bytes.put_u32_le(pages);
    }
    for op in records.ops() {
        if let BatchOp::Put { cf, key, value } = op {
            bytes.put_u8(*cf as u8);
            bytes.put_u32_le(key.len() as u32);
            bytes.put_u32_le(value.len() as u32);
            bytes.put_slice(key);
            bytes.put_slice(value);
        }
    }
    bytes.put_u32_le(crc32fast::hash(&bytes));
    replace_file(dir, name, &keyring.seal(name, bytes));
}

fn decode(mut bytes: Bytes) -> Option<(u32, WriteBatch)> {
    let checksum = bytes.split_off(bytes.len().checked_sub(4)?).get_u32_le();
    if checksum != crc32fast::hash(&bytes) {
        return None;
    }
    let mut pages = 0;
    if bytes.first() == Some(&HAS_PAGES) {
        bytes.advance(1);
        pages = bytes.try_get_u32_le().ok()?;
    }
    let mut records = WriteBatch::new();
    while let Ok(family) = bytes.try_get_u8() {
        let (key, value) =
            (bytes.try_get_u32_le().ok()? as usize, bytes.try_get_u32_le().ok()? as usize);
        if bytes.len() < key + value {
            return None;
        }
        records.put(*Cf::ALL.get(usize::from(family))?, bytes.split_to(key), bytes.split_to(value));
    }
    Some((pages, records))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::version_key;
    use crate::{Engine, EngineReader, RocksOptions};
    use core_domain::Timestamp;

    fn row(number: u32) -> Vec<u8> {
        version_key(&number.to_be_bytes(), Timestamp(1))
    }

    fn fill(engine: &RocksEngine, rows: std::ops::Range<u32>) {
        let mut batch = WriteBatch::new();
        rows.for_each(|number| batch.put(Cf::Data, row(number), number.to_string()));
        engine.write(batch, true).unwrap();
        engine.flush().unwrap();
    }

    fn damage_first_block(engine: &RocksEngine, cf: Cf) -> String {
        let files = engine.db().live_files().unwrap();
        let file = files
            .iter()
            .filter(|file| file.column_family_name == cf.name())
            .min_by_key(|file| &file.start_key)
            .unwrap();
        let name = file.name.trim_start_matches('/');
        let file = fs::File::options().write(true).open(engine.dir.join(name)).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, b"damage", 3).unwrap();
        name.to_owned()
    }

    #[test]
    fn a_file_below_level_0_is_dropped_alone() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        fill(&engine, 0..5000);
        engine.compact(Cf::Data, &row(0), &row(5000)).unwrap();
        fill(&engine, 6000..7000);
        let name = damage_first_block(&engine, Cf::Data);
        assert!(matches!(engine.get(Cf::Data, &row(0)), Err(StorageError::Corruption(_))));
        let [DamagedFile { name: found, keys: Some((cf, first, last)), .. }] =
            &engine.damage().unwrap()[..]
        else {
            panic!("{:?}", engine.damage());
        };
        assert_eq!((found, first, last), (&name, &row(0), &row(4999)));
        engine.drop_files(*cf, first, last).unwrap();
        assert!(engine.damage().unwrap().is_empty() && !engine.is_damaged());
        assert!(engine.get(Cf::Data, &row(6000)).unwrap().is_some());
    }

    #[test]
    fn damage_that_a_compaction_finds_stops_no_write_and_goes_with_a_replacement() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        let mut identity = WriteBatch::new();
        identity.put(Cf::Local, "identity", "node 1");
        engine.write(identity, true).unwrap();
        fill(&engine, 0..5000);
        damage_first_block(&engine, Cf::Local);
        let name = damage_first_block(&engine, Cf::Data);
        engine.compact(Cf::Data, &row(0), &row(5000)).unwrap();
        // RocksDB logs the error after it has woken the caller.
        let deadline = Instant::now() + Duration::from_secs(30);
        while !engine.is_damaged() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        let found = engine.damage().unwrap();
        assert!(
            matches!(&found[..], [file] if file.name == name && file.keys.is_none()),
            "{found:?}"
        );
        // More files than level 0 may have while compactions are on.
        (0..40).for_each(|_| fill(&engine, 0..1));

        let mut keep = WriteBatch::new();
        keep.put(Cf::Raft, "replica", "3");
        engine.replace(&keep).unwrap();
        assert!(!engine.is_damaged());
        fill(&engine, 1..2);
        drop(engine);
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        assert_eq!(engine.get(Cf::Local, b"identity").unwrap().unwrap(), "node 1");
        assert_eq!(engine.get(Cf::Raft, b"replica").unwrap().unwrap(), "3");
        assert_eq!(
            [0, 1].map(|number| engine.get(Cf::Data, &row(number)).unwrap().is_some()),
            [false, true]
        );
    }

    #[test]
    fn a_replacement_keeps_many_pages_of_local_records_and_drops_derived_ones() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        let numbered = |number: u32| [&b"log/"[..], &number.to_be_bytes()].concat();
        let mut batch = WriteBatch::new();
        (0..100).for_each(|number| batch.put(Cf::Local, numbered(number), vec![7; 150]));
        batch.put(Cf::Local, vec![DERIVED_PREFIX, 1], "derived");
        batch.put(Cf::Local, vec![DERIVED_PREFIX + 1, 1], "kept");
        engine.write(batch, true).unwrap();

        engine.replace(&WriteBatch::new()).unwrap();
        let has = |key: &[u8]| engine.get(Cf::Local, key).unwrap().is_some();
        assert!((0..100).all(|number| has(&numbered(number))));
        assert!(!has(&[DERIVED_PREFIX, 1]) && has(&[DERIVED_PREFIX + 1, 1]));
        assert_eq!(engine.replacements(), 1);
        assert!(!dir.path().join(page_name(0)).exists());
    }

    #[test]
    fn a_damaged_local_block_spares_the_records_of_other_owners() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        let mut batch = WriteBatch::new();
        // Many blocks, so that the damaged one has no key with another first byte.
        for number in 0..200u8 {
            batch.put(Cf::Local, vec![b'a', 0, number], vec![number; 1000]);
        }
        batch.put(Cf::Local, vec![b'h', 0], "kept");
        engine.write(batch, true).unwrap();
        engine.flush().unwrap();
        damage_first_block(&engine, Cf::Local);

        engine.replace(&WriteBatch::new()).unwrap();
        assert_eq!(engine.get(Cf::Local, b"a\0\0").unwrap(), None);
        assert_eq!(engine.get(Cf::Local, b"h\0").unwrap().unwrap(), "kept");
    }

    #[test]
    fn names_are_found_among_numbered_records() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        let names = ["a", "a/!", "a/b", "a0", "~"];
        let others: [&[u8]; 6] = [b"\0", b"a/\0\x01", b"a/\0\x02", b"a/\x90", b"~\x7f", b"\x7f"];
        let mut batch = WriteBatch::new();
        for key in names.map(str::as_bytes).into_iter().chain(others) {
            batch.put(Cf::Local, key.to_vec(), "value");
        }
        engine.write(batch, true).unwrap();
        let found = NamedRecords::load(&engine.db()).unwrap().0.into_inner();
        assert_eq!(found.into_keys().collect::<Vec<_>>(), names.map(Bytes::from));
    }

    #[test]
    fn a_replacement_that_a_crash_interrupted_is_finished_at_the_next_start() {
        let dir = tempfile::tempdir().unwrap();
        fill(&RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap(), 0..10);
        let mut keep = WriteBatch::new();
        keep.put(Cf::Local, "identity", "node 1");
        write_reset_file(dir.path(), RESET_FILE, 0, &keep, &Keyring::default());
        fs::remove_file(dir.path().join("CURRENT")).unwrap();
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        assert_eq!(engine.get(Cf::Local, b"identity").unwrap().unwrap(), "node 1");
        assert_eq!(engine.get(Cf::Data, &row(0)).unwrap(), None);
    }
}
