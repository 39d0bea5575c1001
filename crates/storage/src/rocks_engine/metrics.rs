//! The engine's samples for `/metrics`.

use super::RocksEngine;
use crate::EngineMetric;
use rocksdb::statistics::Ticker;

pub(super) fn of(engine: &RocksEngine) -> Vec<EngineMetric> {
    let property = |name| engine.of_all(name) as f64;
    let ticker = |ticker| engine.opener.options.get_ticker_count(ticker) as f64;
    let metrics = [
        (
            "shanghai_storage_block_cache_bytes",
            "Bytes in RocksDB's block cache.",
            engine.opener.cache.get_usage() as f64,
        ),
        (
            "shanghai_storage_block_cache_hits_total",
            "Blocks found in the block cache.",
            ticker(Ticker::BlockCacheHit),
        ),
        (
            "shanghai_storage_block_cache_misses_total",
            "Blocks read from files.",
            ticker(Ticker::BlockCacheMiss),
        ),
        (
            "shanghai_storage_memtable_bytes",
            "Bytes in memtables.",
            property("rocksdb.cur-size-all-mem-tables"),
        ),
        (
            "shanghai_storage_sst_bytes",
            "Bytes in live table files.",
            property("rocksdb.live-sst-files-size"),
        ),
        (
            "shanghai_storage_pending_compaction_bytes",
            "Estimated bytes that compactions have yet to rewrite.",
            property("rocksdb.estimate-pending-compaction-bytes"),
        ),
        (
            "shanghai_storage_compaction_written_bytes_total",
            "Bytes that compactions have written.",
            ticker(Ticker::CompactWriteBytes),
        ),
        (
            "shanghai_storage_ingested_bytes_total",
            "Bytes of table files that were added without passing a memtable.",
            engine.ingestion.bytes() as f64,
        ),
        (
            "shanghai_storage_write_stall_seconds_total",
            "Time that writes have waited for flushes and compactions.",
            ticker(Ticker::StallMicros) / 1e6,
        ),
        (
            "shanghai_storage_garbage_dropped",
            "Versions and records that garbage collection has dropped.",
            engine.opener.garbage.dropped() as f64,
        ),
        (
            "shanghai_storage_versions_stepped_over",
            "Old versions that scans have stepped over.",
            engine.opener.garbage.stepped() as f64,
        ),
        (
            "shanghai_storage_gc_threshold_ms",
            "The garbage collection threshold, in milliseconds since 1970.",
            engine.opener.garbage.threshold().physical_ms() as f64,
        ),
        (
            "shanghai_storage_keys_estimated",
            "Estimated number of keys, old versions included.",
            property("rocksdb.estimate-num-keys"),
        ),
    ];
    metrics.into_iter().map(|(name, help, value)| EngineMetric { name, help, value }).collect()
}
