//! Detects a write-ahead log that has lost synced writes.
//!
//! RocksDB replays its log up to the first record that it cannot read, and reports success: it
//! cannot tell a crash's torn end from damage. So the engine numbers its syncs in two places.
//!
//! ```text
//! in the log    … writes │ put 41, delete 40 │ fsync │ writes │ put 42, delete 41 │ fsync │ torn
//! in SYNCED                                          41                                   42
//! ```
//!
//! The file is written after the sync and is never waited for, so it cannot be ahead of an intact
//! log and adds no fsync to a commit. After replay an intact log leaves exactly one number, at least
//! as high as the file's. A lower one means a lost end; two numbers mean a gap. The file is exact
//! after the process is killed, and up to a second old after a power failure.
//!
//! ```text
//! SYNCED   bytes 0..4     crc32 of the rest, u32 LE
//!                4..68    eight u64 LE: version 1; the sync's number; RocksDB's sequence number of
//!                         the last write that it covered; bytes written since the sync before;
//!                         the numbers of the four newest log files, or zeros
//! ```
//!
//! A directory without the file opens unchecked, and has one from then on.

use crate::error::{StorageError, StorageResult};
use crate::fail_stop::{OrStop, sync_directory};
use parking_lot::Mutex;
use std::fmt;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

const FILE: &str = "SYNCED";
const VERSION: u64 = 1;
const RECORD_BYTES: usize = 4 + 8 * 8;
const LOGS_NAMED: usize = 4;
/// How often the file itself is synced, if it has changed.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// A disk rewrites the log's last page to append to it, and a power failure can tear that page.
const TORN_BYTES_MAX: u64 = 4096;

/// Synced writes that the write-ahead log no longer has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLoss {
    /// The log files that are missing or, if none is, those that were replayed.
    pub files: Vec<PathBuf>,
    pub kind: LossKind,
    /// Syncs that were lost; each covered one or more commits.
    pub syncs: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossKind {
    Missing,
    Damaged,
    /// Only the last record is unreadable, and it is no more than a crash can tear.
    TornEnd,
}

impl fmt::Display for LogLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files: Vec<_> = self.files.iter().map(|file| file.display().to_string()).collect();
        let state = match self.kind {
            LossKind::Missing => "is missing",
            LossKind::Damaged => "is damaged or cut short",
            LossKind::TornEnd => "ends in a torn record",
        };
        let (files, syncs) = (files.join(" or "), self.syncs);
        write!(f, "the write-ahead log {files} {state} (synced groups of writes lost: {syncs})")
    }
}

/// One sync of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Synced {
    pub number: u64,
    /// RocksDB's sequence number of the last write that it covered.
    pub sequence: u64,
    /// Written since the sync before.
    pub bytes: u64,
}

/// What the file holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub synced: Synced,
    logs: [u64; LOGS_NAMED],
}

/// What a replay of the log has brought back.
pub(crate) struct Replayed {
    /// Of syncs, ascending.
    pub numbers: Vec<u64>,
    pub sequence: u64,
    /// Log files with lower numbers hold nothing that is needed.
    pub oldest_log: u64,
}

impl Mark {
    /// Compares the replayed log in `dir` with this mark.
    pub fn loss(&self, replayed: &Replayed, dir: &Path) -> Option<LogLoss> {
        let last = replayed.numbers.last().copied().unwrap_or(0);
        let first = replayed.numbers.first().copied().unwrap_or(0);
        let has_gap = replayed.has_gap();
        if last >= self.synced.number && !has_gap {
            return None;
        }
        let is_needed = |log: &u64| *log >= replayed.oldest_log.max(1);
        let present: Vec<u64> = logs_in(dir).into_iter().filter(is_needed).collect();
        let known = self.logs.into_iter().filter(is_needed);
        let mut missing: Vec<u64> = known.filter(|log| !present.contains(log)).collect();
        if missing.is_empty() && present.is_empty() {
            missing.push(replayed.oldest_log);
        }
        // For a gap this is an upper bound.
        let syncs = self.synced.number.max(last) - first;
        let is_small =
            self.synced.bytes <= TORN_BYTES_MAX || replayed.sequence >= self.synced.sequence;
        let (kind, logs) = if !missing.is_empty() {
            (LossKind::Missing, missing)
        } else if syncs == 1 && !has_gap && is_small {
            (LossKind::TornEnd, present)
        } else {
            (LossKind::Damaged, present)
        };
        let files = logs.into_iter().map(|log| dir.join(format!("{log:06}.log"))).collect();
        Some(LogLoss { files, kind, syncs })
    }

    fn encode(&self) -> [u8; RECORD_BYTES] {
        let Synced { number, sequence, bytes } = self.synced;
        let words = [VERSION, number, sequence, bytes].into_iter().chain(self.logs);
        let mut record = [0; RECORD_BYTES];
        for (place, word) in record[4..].as_chunks_mut().0.iter_mut().zip(words) {
            *place = word.to_le_bytes();
        }
        let checksum = crc32fast::hash(&record[4..]);
        record[..4].copy_from_slice(&checksum.to_le_bytes());
        record
    }

    fn decode(record: &[u8]) -> Option<Self> {
        let (checksum, content) = record.split_first_chunk()?;
        let words: Vec<u64> =
            content.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect();
        let &[VERSION, number, sequence, bytes, ref logs @ ..] = words.as_slice() else {
            return None;
        };
        let mark = Self { synced: Synced { number, sequence, bytes }, logs: logs.try_into().ok()? };
        (u32::from_le_bytes(*checksum) == crc32fast::hash(content)).then_some(mark)
    }
}

impl Replayed {
    /// Whether the replay went on beyond writes that are lost.
    pub fn has_gap(&self) -> bool {
        self.numbers.len() > 1
    }
}

/// Renames the log files to `*.log.damaged`, newest first, so that the store opens as of its last flush.
pub(crate) fn set_logs_aside(dir: &Path) {
    for log in logs_in(dir).into_iter().rev() {
        let path = dir.join(format!("{log:06}.log"));
        fs::rename(&path, path.with_extension("log.damaged")).or_stop(path.display());
    }
    sync_directory(dir);
}

/// The numbers of the log files in `dir`, ascending.
fn logs_in(dir: &Path) -> Vec<u64> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let number =
        |entry: fs::DirEntry| entry.file_name().to_str()?.strip_suffix(".log")?.parse().ok();
    let mut logs: Vec<u64> = entries.filter_map(number).collect();
    logs.sort_unstable();
    logs
}

/// The open file. Its lock keeps other processes out of the directory.
pub(crate) struct MarkFile {
    shared: Arc<Shared>,
    /// Dropping the sender ends the thread.
    syncer: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

struct Shared {
    dir: PathBuf,
    file: File,
    mark: Mutex<Mark>,
}

impl MarkFile {
    /// Also returns the mark that the last process left, if there is one.
    ///
    /// # Errors
    /// `Io` if another process holds the directory.
    pub fn open(dir: &Path) -> StorageResult<(Self, Option<Mark>)> {
        let path = dir.join(FILE);
        let failed = |error: io::Error| StorageError::Io(format!("{}: {error}", path.display()));
        fs::create_dir_all(dir).map_err(failed)?;
        let file = File::options().write(true).create(true).truncate(false).open(&path);
        let file = file.map_err(failed)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                StorageError::Io("another process is using this directory".into())
            }
            TryLockError::Error(error) => failed(error),
        })?;
        let record = fs::read(&path).map_err(failed)?;
        let found = Mark::decode(&record);
        if found.is_none() && !record.is_empty() {
            let path = path.display();
            tracing::warn!("{path} is unreadable: the write-ahead log is not checked this time");
            file.set_len(0).map_err(failed)?;
        }
        let mark = Mutex::new(found.unwrap_or_default());
        let shared = Arc::new(Shared { dir: dir.to_owned(), file, mark });
        let (stop, stopped) = mpsc::channel();
        let syncing = shared.clone();
        let thread = std::thread::Builder::new().name("sync-mark".into());
        let thread = thread.spawn(move || syncing.sync_until(&stopped)).map_err(failed)?;
        Ok((Self { shared, syncer: Some((stop, thread)) }, found))
    }

    /// Records a sync that has completed. Does not wait for the disk.
    pub fn advance(&self, synced: Synced) {
        let mut mark = self.shared.mark.lock();
        if synced.number > mark.synced.number {
            mark.synced = synced;
            self.shared.file.write_all_at(&mark.encode(), 0).or_stop(FILE);
        }
    }

    /// Makes the mark durable, with the present log files.
    pub fn sync(&self) {
        self.shared.sync();
    }
}

impl Shared {
    fn sync_until(&self, stopped: &mpsc::Receiver<()>) {
        let mut durable = self.mark.lock().synced.number;
        while stopped.recv_timeout(SYNC_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
            let number = self.mark.lock().synced.number;
            if std::mem::replace(&mut durable, number) != number {
                self.sync();
            }
        }
    }

    fn sync(&self) {
        let mut newest = logs_in(&self.dir).into_iter().rev();
        let written = {
            let mut mark = self.mark.lock();
            mark.logs = std::array::from_fn(|_| newest.next().unwrap_or(0));
            self.file.write_all_at(&mark.encode(), 0)
        };
        written.and_then(|()| self.file.sync_data()).or_stop(FILE);
    }
}

impl Drop for MarkFile {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.syncer.take() {
            drop(stop);
            let _ = thread.join(); // It has no result.
        }
        // Closing is not enough while a child process that is being started shares the descriptor.
        let _ = self.shared.file.unlock();
    }
}
