//! RocksDB's options, for the database and for each column family.

use super::{RocksOptions, backlog};
use crate::engine::Cf;
use crate::keyspace;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, LogLevel,
    Options, SliceTransform,
};
use std::time::Duration;

/// Files with versions or status records are compacted at this age at the latest, which drops their garbage.
const FILE_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The size of level 1 of the versions. Each further level takes ten times as much.
pub(super) const FIRST_LEVEL_BYTES: u64 = 64 << 20;
/// The size of its files. It doubles with each level.
const FIRST_LEVEL_FILE_BYTES: u64 = 2 << 20;
/// RocksDB's defaults, which the other families have.
const BASE_LEVEL_BYTES: u64 = 256 << 20;
const FILE_BYTES: u64 = 64 << 20;
const MANIFEST_PREALLOCATION_BYTES: u64 = 4 << 20;

pub(super) fn database_options(options: &RocksOptions) -> Options {
    let mut db = Options::default();
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    db.set_manual_wal_flush(true);
    // Replay stops at the first unreadable record and reports success. Whether that was only the
    // torn end of a crash is for `sync_mark.rs` to tell.
    db.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    // Into a file that has its length already, a sync writes the data alone, not also the inode.
    // Safe as long as the log has every sequence number, so an ingested file must not take one.
    db.set_recycle_log_file_num(options.recycled_logs);
    // Each flush begins a new log file. If all families are flushed together, these become equally long: a short one
    // that is used again would soon grow.
    db.set_atomic_flush(true);
    db.set_max_total_wal_size(options.wal_bytes_max);
    db.set_db_write_buffer_size(options.memtable_bytes_max);
    db.set_max_open_files(options.open_files_max);
    db.set_max_background_jobs(options.background_jobs);
    // It may still grow to six times its live records. The default lets it take 1 GB of any disk.
    db.set_max_manifest_file_size(1 << 20);
    db.set_manifest_preallocation_size(options.scaled(MANIFEST_PREALLOCATION_BYTES) as usize);
    db.set_bytes_per_sync(1 << 20);
    db.set_log_level(LogLevel::Warn);
    db.enable_statistics();
    db.set_statistics_level(rocksdb::statistics::StatsLevel::ExceptHistogramOrTimers);
    db
}

pub(super) fn family_options(cf: Cf, cache: &Cache, options: &RocksOptions) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // In parts: a whole filter of a large file is larger than a shard of the cache, which then
    // never holds it, and each lookup would read it from the file.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(16 << 10);
    table.set_pin_top_level_index_and_filter(true);
    // A point read searches one block of versions or of provisional writes, and decompresses it if it is not cached.
    table.set_block_size(match cf {
        Cf::Local => 4 << 10,
        Cf::Data => 8 << 10,
        Cf::Lock | Cf::Txn | Cf::Raft => 16 << 10,
    });
    table.set_format_version(5);
    let mut family = named_options(cf);
    match cf {
        Cf::Data | Cf::Txn => {
            // Versions of one key share a prefix: a miss costs no block read.
            table.set_bloom_filter(10.0, false);
            // Each commit asks for its own status record, beside a key that may have many others.
            table.set_whole_key_filtering(cf == Cf::Txn);
            family.set_memtable_whole_key_filtering(cf == Cf::Txn);
            family.set_prefix_extractor(SliceTransform::create(
                "shanghai.user_key",
                without_suffix,
                Some(keyspace::has_suffix),
            ));
            family.set_memtable_prefix_bloom_ratio(0.05);
            family.set_compression_type(DBCompressionType::Lz4);
            family.set_periodic_compaction_seconds(FILE_AGE_MAX.as_secs());
        }
        // Most reads of either look for an intent or a provisional write that is not there.
        Cf::Lock | Cf::Local => {
            table.set_bloom_filter(10.0, false);
        }
        Cf::Raft => {
            // Entries are purged soon after they are written: mostly they die in the memory table, and
            // to compact or compress the others is mostly work for nothing. Also those of a COPY are gone
            // by the time that so many files are there.
            family.set_level_zero_file_num_compaction_trigger(16);
            family.set_level_zero_stop_writes_trigger(48);
            family.set_compression_type(DBCompressionType::None);
        }
    }
    if cf == Cf::Data {
        fill_levels_from_the_top(&mut family, options);
    } else {
        family.set_max_bytes_for_level_base(options.scaled(BASE_LEVEL_BYTES));
        family.set_target_file_size_base(options.scaled(FILE_BYTES));
    }
    family.set_level_zero_slowdown_writes_trigger(backlog::level_zero_files_max(cf));
    // Of one size: whichever is full has all of them flushed.
    family.set_write_buffer_size(options.memtable_bytes_max / 4);
    family.set_block_based_table_factory(&table);
    family
}

/// The options that RocksDB's C interface takes only by name.
fn named_options(cf: Cf) -> Options {
    // The blocks of a deleted file leave the cache. Otherwise a small table that is often compacted would fill it.
    let mut named = "uncache_aggressiveness=300".to_owned();
    let bytes = insert_hint_bytes(cf);
    named += &format!(";memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.{bytes}");
    Options::default().get_options_from_string(named).expect("RocksDB has these options")
}

/// The memtable remembers where each prefix of this length was written last. A key near that place then needs no search from the top.
fn insert_hint_bytes(cf: Cf) -> usize {
    match cf {
        Cf::Data | Cf::Lock | Cf::Txn => size_of::<keyspace::IndexPrefix>(),
        // The range's id and the kind of record. Entries ascend, and the other records are overwritten.
        Cf::Raft => size_of::<u64>() + 1,
        // The ascending numbers of syncs have these options too.
        Cf::Local => 1,
    }
}

/// With dynamic sizes, recent writes are merged into the last levels, and each compaction rewrites the loaded rows around them.
/// With fixed sizes, they stay in the first levels, and ingested files lie undisturbed in the empty ones below.
fn fill_levels_from_the_top(family: &mut Options, options: &RocksOptions) {
    family.set_level_compaction_dynamic_level_bytes(false);
    family.set_max_bytes_for_level_base(options.scaled(FIRST_LEVEL_BYTES));
    // Nothing can be ingested between the bounds of a running compaction, and small files keep those narrow.
    family.set_target_file_size_base(options.scaled(FIRST_LEVEL_FILE_BYTES));
    family.set_target_file_size_multiplier(2);
    // Older files move down to the last level, where their versions meet those that they have replaced.
    family.set_ttl(FILE_AGE_MAX.as_secs());
}

fn without_suffix(key: &[u8]) -> &[u8] {
    &key[..key.len() - keyspace::SUFFIX]
}

#[cfg(test)]
mod tests {
    use crate::engine::{Cf, Engine, EngineReader, WriteBatch};
    use crate::rocks_engine::{RocksEngine, RocksOptions};

    #[test]
    fn blocks_of_deleted_files_leave_the_cache() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap();
        let keys: Vec<Vec<u8>> = (0..1000_u32).map(|row| row.to_be_bytes().to_vec()).collect();
        let mut cached = Vec::new();
        for round in 0..10 {
            let mut batch = WriteBatch::new();
            keys.iter().for_each(|key| batch.put(Cf::Local, key.clone(), vec![round; 1000]));
            engine.write(batch, false).unwrap();
            engine.flush().unwrap();
            engine.compact(Cf::Local, &[0], &[0xff]).unwrap();
            assert!(keys.iter().all(|key| engine.get(Cf::Local, key).unwrap().is_some()));
            let metrics = engine.metrics();
            cached.push(
                metrics
                    .iter()
                    .find(|metric| metric.name.ends_with("block_cache_bytes"))
                    .unwrap()
                    .value,
            );
        }
        assert!(cached[9] < 3.0 * cached[0], "{cached:?}");
    }
}
