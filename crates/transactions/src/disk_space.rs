//! Refuses new rows while the disk is nearly full, and deletions once they would leave no room for compactions.

use core_domain::key::{MARKS_INDEX, TABLE_KEY_HEADER};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{KvError, KvResult, RangeId, TxnId, WriteRef};
use parking_lot::RwLock;
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{Claim, Engine};
use tokio::sync::Notify;

/// How often the free space is checked while rows are written or the disk is nearly full.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How often it is checked otherwise.
const CHECK_INTERVAL_IDLE: Duration = Duration::from_secs(1);
/// What a DROP or TRUNCATE may put into a range when deletions are refused too.
const SCHEMA_CHANGE_BYTES_MAX: usize = 256 << 10;

pub(crate) struct DiskSpace {
    engine: Arc<dyn Engine>,
    /// As of the last check.
    is_nearly_full: AtomicBool,
    /// Ranges whose majorities need another node whose disk is nearly full.
    short_of_room: RwLock<HashSet<RangeId>>,
    /// Notified when rows are written.
    grows: Arc<Notify>,
}

impl DiskSpace {
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Self {
            engine,
            is_nearly_full: AtomicBool::new(false),
            short_of_room: RwLock::default(),
            grows: Arc::default(),
        }
    }

    pub fn is_nearly_full(&self) -> bool {
        self.is_nearly_full.load(Ordering::Relaxed)
    }

    /// Deletes and changes of the catalog, DROP and TRUNCATE among them, may use the reserve: they free space.
    pub fn refuse_growth<'w>(
        &self,
        range: RangeId,
        txn: TxnId,
        writes: impl Iterator<Item = WriteRef<'w>>,
    ) -> KvResult<()> {
        let room =
            self.refuse_more().and_then(|()| match self.short_of_room.read().contains(&range) {
                true => Err(KvError::DiskFull(format!(
                    "range {} needs a replica on a node that has no space left on its device",
                    range.0
                ))),
                false => Ok(()),
            });
        let Err(full) = room else { return Ok(()) };
        let (mut deletes_rows, mut is_system, mut put_bytes) = (false, true, 0);
        for write in writes {
            is_system &= write.is_system();
            match write.value {
                None => deletes_rows |= !write.is_system(),
                Some(_) if write.is_system() || is_change_record(write, txn) => {
                    put_bytes += write.bytes();
                }
                Some(_) => return Err(full),
            }
        }
        let fits = match deletes_rows || put_bytes > SCHEMA_CHANGE_BYTES_MAX {
            true => self.engine.has_room(Claim::Deletion, put_bytes as u64),
            false => is_system || self.engine.has_room(Claim::LogEntry, put_bytes as u64),
        };
        fits.then_some(()).ok_or_else(|| {
            KvError::DiskFull(
                "no space left on device, even for deletions: delete fewer rows at a time, or use TRUNCATE or DROP".into(),
            )
        })
    }

    /// Call it before each batch that removes rolled-back versions. The removal takes room until a compaction follows.
    pub async fn wait_for_cleanup(&self) {
        while !self.engine.has_room(Claim::Cleanup, 0) {
            tokio::time::sleep(CHECK_INTERVAL_IDLE).await;
        }
    }

    pub fn set_short_of_room(&self, ranges: HashSet<RangeId>) {
        *self.short_of_room.write() = ranges;
    }

    /// Call it before any write that needs more space.
    pub fn refuse_more(&self) -> KvResult<()> {
        self.grows.notify_one();
        match self.is_nearly_full() {
            true => Err(KvError::DiskFull(
                "could not extend the data directory: no space left on device".into(),
            )),
            false => Ok(()),
        }
    }

    /// Checks the free space until `disk` is dropped.
    pub async fn watch(disk: Weak<Self>) {
        while let Some(disk) = disk.upgrade() {
            let full = disk.engine.is_nearly_full();
            if disk.is_nearly_full.swap(full, Ordering::Relaxed) != full {
                match full {
                    true => tracing::error!(
                        "the disk is nearly full: refusing new rows until space is freed"
                    ),
                    false => tracing::info!("the disk has space again: accepting new rows"),
                }
            }
            let grows = disk.grows.clone();
            drop(disk);
            tokio::time::sleep(CHECK_INTERVAL).await;
            if !full {
                // A timeout only means that no rows were written.
                let _ = tokio::time::timeout(CHECK_INTERVAL_IDLE, grows.notified()).await;
            }
        }
    }
}

/// Whether `write` only describes another change of `txn`, as a chunk of a change log or an entry in the queue of a vector index
/// does. Both have their writer's id at the start of the key. A row's mark is known by its index id. If that
/// other change adds a row, its own range refuses it.
fn is_change_record(write: WriteRef<'_>, txn: TxnId) -> bool {
    let (columns, id) =
        (write.key.get(TABLE_KEY_HEADER..).unwrap_or_default(), txn.0.to_be_bytes());
    let is_queued = columns.strip_prefix(&[0]).is_some_and(|rest| rest.starts_with(&id));
    let header = write.key.get(..TABLE_KEY_HEADER).unwrap_or_default();
    let is_mark = header.ends_with(&MARKS_INDEX.to_be_bytes());
    (columns.starts_with(&id) || is_queued || is_mark) && !is_planted(PlantedBug::DeletesNeedRoom)
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{Key, TableId};

    #[test]
    fn a_mark_is_part_of_its_deletion_and_a_row_is_not() {
        for (index, expected) in [(MARKS_INDEX, true), (1, false)] {
            let key = Key::index_prefix(TableId::new(6, 100), index).next();
            let write = WriteRef { key: key.as_slice(), value: Some(&[1]), seen: None };
            assert_eq!(is_change_record(write, TxnId(7)), expected);
        }
    }
}
