//! Cursors that wait for their next read.
//!
//! A cursor keeps memtables and table files from being freed, so a thread releases all idle ones several times a second. That thread
//! sleeps while there are none.

use super::cursors::{Cursor, Shape};
use crate::error::{StorageError, StorageResult};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

/// Each thread uses one shard.
const SHARDS: usize = 64;
/// Enough for the indexes of a large join.
const CURSORS_PER_SHARD_MAX: usize = 16;
const IDLE_MAX: Duration = Duration::from_millis(100);

pub(super) struct IdleCursors {
    shards: Arc<[Mutex<Shard>]>,
    /// Tells the thread that there are cursors. It ends when this is dropped.
    wake: SyncSender<()>,
}

#[derive(Default)]
struct Shard {
    /// The least recently used comes first.
    cursors: Vec<Cursor>,
    is_release_due: bool,
}

impl IdleCursors {
    pub fn new() -> StorageResult<Self> {
        let shards: Arc<[Mutex<Shard>]> = (0..SHARDS).map(|_| Mutex::default()).collect();
        let (wake, woken) = sync_channel(1);
        let watched = shards.clone();
        let release_when_woken = move || {
            while woken.recv().is_ok() {
                std::thread::sleep(IDLE_MAX);
                release(&watched);
            }
        };
        let thread = std::thread::Builder::new().name("idle-cursors".into());
        thread.spawn(release_when_woken).map_err(|error| StorageError::Io(error.to_string()))?;
        Ok(Self { shards, wake })
    }

    pub fn take(&self, shape: &Shape) -> Option<Cursor> {
        let mut shard = self.own_shard().try_lock()?;
        let at = shard.cursors.iter().rposition(|cursor| cursor.shape == *shape)?;
        Some(shard.cursors.remove(at))
    }

    pub fn keep(&self, cursor: Cursor) {
        let Some(mut shard) = self.own_shard().try_lock() else { return };
        if shard.cursors.len() == CURSORS_PER_SHARD_MAX {
            shard.cursors.remove(0);
        }
        shard.cursors.push(cursor);
        if !std::mem::replace(&mut shard.is_release_due, true) {
            // If the channel is full, the thread will make another round anyway.
            let _ = self.wake.try_send(());
        }
    }

    /// Afterwards none of them holds the database open.
    pub fn release_all(&self) {
        release(&self.shards);
    }

    fn own_shard(&self) -> &Mutex<Shard> {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static OWN: usize = THREADS.fetch_add(1, Ordering::Relaxed) % SHARDS);
        &self.shards[OWN.with(|own| *own)]
    }
}

impl Drop for IdleCursors {
    fn drop(&mut self) {
        self.release_all();
    }
}

/// Under the locks, so that a second caller waits for the first. Readers do not wait for them.
fn release(shards: &[Mutex<Shard>]) {
    for shard in shards {
        *shard.lock() = Shard::default();
    }
}

#[cfg(test)]
mod tests {
    use crate::{Cf, EngineReader, IterOptions, RocksEngine, RocksOptions};
    use std::sync::Arc;
    use std::time::{Duration, Instant};

    #[test]
    fn an_idle_cursor_is_released_by_itself_and_when_the_engine_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
            let (db, began) = (engine.db(), Instant::now());
            let holders = Arc::strong_count(&db);
            drop(engine.iter(Cf::Data, IterOptions::default()));
            while Arc::strong_count(&db) > holders {
                assert!(began.elapsed() < Duration::from_secs(60));
                std::thread::sleep(Duration::from_millis(10));
            }
            drop(engine.iter(Cf::Data, IterOptions::default()));
        }
    }
}
