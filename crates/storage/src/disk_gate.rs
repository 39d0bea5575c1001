//! The one place that decides whether a write may take room on the store's disk. `space.rs` has the limits.
//!
//! A writer that can be refused asks [`DiskGate::has_room`] first. The write-ahead log, flushes and the manifest cannot fail without
//! ending the process. When the file system refuses one of those, the gate gives it a piece of the ballast, or else makes it wait.

use crate::ballast::Ballast;
use crate::space::{Claim, Space, space_of};
use parking_lot::Mutex;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Followers ask for every append, which must not cost a system call each.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_millis(2);
/// The ballast goes in small pieces, because another program may take what the store does not use at once.
const RELEASED_BYTES_MIN: u64 = 1 << 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Guards the reserve of the disk that holds one engine.
#[derive(Debug)]
pub struct DiskGate {
    dir: PathBuf,
    ballast: Ballast,
    measured: Mutex<Option<(Instant, Option<Space>)>>,
    /// What the writes that the engine has accepted will still take.
    promised_bytes: AtomicU64,
    compaction_refused: Mutex<Option<Instant>>,
    warned: Mutex<Option<Instant>>,
}

impl DiskGate {
    /// `dir` is the engine's directory. All that [`Self::has_room`] decides by is on the disk, so several gates may exist for it.
    pub fn new(dir: &Path) -> Self {
        let (measured, promised_bytes, compaction_refused, warned) = Default::default();
        let ballast = Ballast::new(dir);
        Self { dir: dir.to_owned(), ballast, measured, promised_bytes, compaction_refused, warned }
    }

    /// Whether `claim` may take `bytes` more. A file system that does not report its space is trusted.
    pub fn has_room(&self, claim: Claim, bytes: u64) -> bool {
        self.space().is_none_or(|space| {
            space.admits(claim, bytes, 0) || space.admits(claim, bytes, self.ballast.bytes())
        })
    }

    /// The same for a file in `directory`. Another file system has no reserve to guard.
    pub fn has_room_in(&self, directory: &Path, claim: Claim, bytes: u64) -> bool {
        let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
        self.has_room(claim, bytes) || device(directory) != device(&self.dir)
    }

    /// Keeps `bytes` from compactions. RocksDB deletes no file while a write to its log waits, not even the output of a compaction
    /// that has failed. So a compaction that took the room of accepted writes would stop the node for good.
    pub(crate) fn promise(&self, bytes: u64) {
        self.promised_bytes.store(bytes, Ordering::Relaxed);
    }

    /// For each piece of a compaction's output. Its size cannot be known before, and the compactions that free most write least.
    pub(crate) fn admits_compaction(&self, bytes: u64) -> bool {
        // A compaction can write megabytes within the age of a measurement.
        *self.measured.lock() = None;
        let promised = self.promised_bytes.load(Ordering::Relaxed);
        self.note_compaction(self.has_room(Claim::Compaction, bytes + promised))
    }

    /// The file system has refused `bytes` of a compaction. Returns whether to write them again.
    pub(crate) fn make_room_for_compaction(&self, bytes: u64) -> bool {
        // Under a quota, the file system reports space that it does not give.
        let space = self.space().map(|space| Space { available: 0, ..space });
        let needed = bytes + self.promised_bytes.load(Ordering::Relaxed);
        let fits = |space: Space| space.admits(Claim::Compaction, needed, self.ballast.bytes());
        self.note_compaction(space.is_some_and(fits) && self.release(bytes))
    }

    pub(crate) fn has_refused_compaction_within(&self, period: Duration) -> bool {
        self.compaction_refused.lock().is_some_and(|at| at.elapsed() < period)
    }

    /// The file system has refused `bytes` of a write that must not fail. Returns when it is worth repeating.
    pub(crate) fn make_room(&self, bytes: u64) {
        if self.release(bytes) {
            return;
        }
        let mut warned = self.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::error!(target: "storage::ballast", "the disk is full and the ballast is used up: waiting for free space");
        }
        drop(warned);
        std::thread::sleep(RETRY_INTERVAL);
    }

    /// Repeats `write` for as long as it fails for lack of space.
    pub(crate) fn persist<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        loop {
            match write() {
                Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => {
                    self.make_room(0);
                }
                outcome => return outcome,
            }
        }
    }

    /// Frees enough for the small files that a starting node writes beside the database.
    pub(crate) fn make_room_to_start(&self) {
        if space_of(&self.dir).is_some_and(|space| space.available < RELEASED_BYTES_MIN) {
            self.release(0);
        }
    }

    /// Grows the ballast toward its full size, out of what is free beyond the reserve.
    pub(crate) fn restore_ballast(&self) {
        let Some(space) = space_of(&self.dir) else { return };
        let missing = space.reserve().saturating_sub(self.ballast.bytes());
        let bytes = missing.min(space.available.saturating_sub(space.reserve()));
        if bytes > 0
            && let Err(error) = self.ballast.grow(bytes)
        {
            tracing::debug!(target: "storage::ballast", %error, "failed to grow the ballast file");
        }
    }

    fn space(&self) -> Option<Space> {
        let known = *self.measured.lock();
        if let Some((_, space)) = known.filter(|(at, _)| at.elapsed() < MEASUREMENT_AGE_MAX) {
            return space;
        }
        let space = space_of(&self.dir);
        *self.measured.lock() = Some((Instant::now(), space));
        space
    }

    fn release(&self, bytes: u64) -> bool {
        self.ballast.shrink(bytes.max(RELEASED_BYTES_MIN))
    }

    fn note_compaction(&self, is_admitted: bool) -> bool {
        if !is_admitted {
            *self.compaction_refused.lock() = Some(Instant::now());
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_leaves_the_room_of_accepted_writes() {
        let dir = tempfile::tempdir().unwrap();
        let gate = DiskGate::new(dir.path());
        assert!(gate.admits_compaction(1));
        gate.promise(space_of(dir.path()).unwrap().total);
        assert!(!gate.admits_compaction(1));
        assert!(gate.has_room(Claim::LogEntry, 1));
    }
}
