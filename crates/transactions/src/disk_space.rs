//! Refuses new rows while the disk is nearly full.

use core_domain::{KvError, KvResult, RangeId, WriteRef};
use parking_lot::RwLock;
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::Engine;
use tokio::sync::Notify;

/// How often the free space is checked while rows are written or the disk is nearly full.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How often it is checked otherwise.
const CHECK_INTERVAL_IDLE: Duration = Duration::from_secs(1);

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
        mut writes: impl Iterator<Item = WriteRef<'w>>,
    ) -> KvResult<()> {
        let grows = |write: WriteRef<'_>| write.value.is_some() && !write.is_system();
        let room =
            self.refuse_more().and_then(|()| match self.short_of_room.read().contains(&range) {
                true => Err(KvError::DiskFull(format!(
                    "range {} needs a replica on a node that has no space left on its device",
                    range.0
                ))),
                false => Ok(()),
            });
        room.or_else(|full| match writes.any(grows) {
            true => Err(full),
            false => Ok(()),
        })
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
