//! Every write to RocksDB, and every failure of one that RocksDB reports, passes through here to [`fail_stop`].
//!
//! The database runs without `paranoid_checks`, so that it survives a damaged table file (`damage.rs`). In that mode RocksDB
//! forgets a failed write to its log and lets other threads append behind the hole, with the same sequence numbers again.
//! Ending the process is therefore not enough: between the failure and the end, nothing may be appended and no sync may return.
//!
//! ```text
//! what fails                       what stops the other threads
//! a write to the log               the writer still holds `Writes::turn`, which each write and sync waits for
//! a flush or sync of the log       RocksDB logs the error before it forgets it, and the logger does not return
//! a memtable flush, a compaction   the log is intact; the logger ends the process
//! ```

use super::damage::is_damage;
use super::{Db, handle, is_disk_full, syncs};
use crate::engine::Cf;
use crate::fail_stop::{OrStop, fail_stop};
use parking_lot::Mutex;
use rocksdb::{FlushOptions, WriteBatch, WriteOptions};

const LOG: &str = "the write-ahead log";
pub(super) const TABLE_FILES: &str = "the table files";
/// How the message of a background error ends if it is a compaction's: `BackgroundErrorReason::kCompaction`.
const OF_COMPACTION: &str = "reason 1";

/// The writes to one database's log.
#[derive(Default)]
pub(super) struct Writes {
    /// Held from the start of a write until it is known to have succeeded. RocksDB appends for one thread at a time anyway.
    turn: Mutex<()>,
}

impl Writes {
    /// With `sync`, the batch is not visible before it is durable.
    pub fn write(&self, db: &Db, batch: WriteBatch, sync: bool) {
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        let _turn = self.turn.lock();
        db.write_opt(batch, &options).or_stop(LOG);
    }

    /// Other threads write meanwhile.
    pub fn sync(&self, db: &Db) {
        db.flush_wal(true).or_stop(LOG);
        // A write that has just failed may have dropped the buffer that was to be synced.
        drop(self.turn.lock());
    }
}

/// Writes all memtables to table files.
pub(super) fn flush(db: &Db) {
    let mut families = Cf::ALL.map(|cf| handle(db, cf)).to_vec();
    families.push(syncs(db));
    db.flush_cfs_opt(&families, &FlushOptions::default()).or_stop(TABLE_FILES);
}

/// Ends the process if this line of RocksDB's own log reports a failed write.
pub(super) fn stop_if_failed(message: &str) {
    if let Some(what) = failed_write(message) {
        fail_stop(what, message);
    }
}

/// What could not be written, according to `message`.
fn failed_write(message: &str) -> Option<&'static str> {
    if message.contains("WAL flush error") || message.contains("WAL Sync error") {
        return Some(LOG);
    }
    let (_, error) = message.split_once("Background IO error")?;
    // Closing the database abandons a running flush. Its rows are still in the log.
    if error.trim_start().starts_with("Shutdown in progress") {
        return None;
    }
    // A compaction that cannot read its input, or gets no room or descriptor for its output, changes nothing and is tried
    // again. Stopping would leave no way to repair the node or to delete from it.
    let is_harmless = error.trim_end().ends_with(OF_COMPACTION)
        && (is_damage(error) || is_disk_full(error) || error.contains("Too many open files"));
    (!is_harmless).then_some("the database")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_that_closing_interrupts_is_no_failure() {
        let message = "Background IO error Shutdown in progress: Database shutdown, reason 5";
        assert_eq!(failed_write(message), None);
    }

    #[test]
    fn only_a_compaction_may_fail_and_only_for_damage_or_a_lack_of_resources() {
        let stops = |error: &str, reason: u8| {
            failed_write(&format!("Background IO error {error}, reason {reason}")).is_some()
        };
        for error in [
            "Corruption: block checksum mismatch in /d/000012.sst",
            "IO error: While pread offset 0 len 9: /d/000012.sst: Input/output error",
            "IO error: No space left on device: While appending to file: /d/000013.sst",
            "IO error: While open a file for appending: /d/000013.sst: Too many open files",
        ] {
            assert!(!stops(error, 1) && stops(error, 0) && stops(error, 4), "{error}");
        }
        for error in [
            "IO error: While appending to file: /d/000013.sst: Input/output error",
            "IO error: While fdatasync: /d/000013.sst: Input/output error",
            "IO error: While open a file for appending: /d/000013.sst: Read-only file system",
        ] {
            assert!(stops(error, 1), "{error}");
        }
    }
}
