//! How close each column family is to the point at which RocksDB slows all writes.

use super::{RocksEngine, handle};
use crate::engine::Cf;

/// RocksDB's default of `soft_pending_compaction_bytes_limit`.
const PENDING_BYTES_MAX: f64 = (64u64 << 30) as f64;

/// The number of files in level 0 from which RocksDB slows writes.
pub(super) fn level_zero_files_max(cf: Cf) -> i32 {
    match cf {
        Cf::Raft => 32,
        Cf::Data | Cf::Txn | Cf::Lock | Cf::Local => 20,
    }
}

/// See [`Engine::compaction_backlog`](crate::Engine::compaction_backlog).
pub(super) fn of(engine: &RocksEngine) -> f64 {
    if engine.low_space.are_compactions_paused() {
        // RocksDB slows no write then.
        return 0.0;
    }
    let db = engine.db();
    let of_family = |cf| {
        let property = |name: &str| {
            db.property_int_value_cf(handle(&db, cf), name).ok().flatten().unwrap_or(0) as f64
        };
        let files = property("rocksdb.num-files-at-level0") / f64::from(level_zero_files_max(cf));
        files.max(property("rocksdb.estimate-pending-compaction-bytes") / PENDING_BYTES_MAX)
    };
    Cf::ALL.into_iter().map(of_family).fold(0.0, f64::max)
}
