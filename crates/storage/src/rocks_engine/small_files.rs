//! Merges the small files that ingestion leaves in the last levels, where no compaction would pick them.
//!
//! They cost little but a file descriptor each, and merging rewrites their rows. So they stay until they take half of the descriptors.

use super::{RocksEngine, classify};
use crate::engine::{Cf, Engine};
use crate::error::StorageResult;
use rocksdb::LiveFile;
use std::sync::atomic::Ordering;

const SMALL_BYTES_MAX: usize = 4 << 20;
/// Compactions keep the levels above this one small, and write small files there.
const FIRST_LEVEL: i32 = 3;
/// Neighbors that are merged at once.
const MERGED_FILES_MIN: usize = 4;
const MERGED_BYTES_MAX: usize = 64 << 20;

/// See [`Engine::merge_small_files`].
pub(super) fn merge_some(engine: &RocksEngine) -> StorageResult<()> {
    let has_added_files = &engine.ingestion.has_added_files;
    if engine.is_damaged() || !has_added_files.swap(false, Ordering::Relaxed) {
        return Ok(());
    }
    let mut files = engine.db().live_files().map_err(classify)?;
    files.retain(|file| file.column_family_name == Cf::Data.name() && file.level >= FIRST_LEVEL);
    let small_max = usize::try_from(engine.opener.limits.open_files_max / 2).unwrap_or(usize::MAX);
    if files.iter().filter(|file| is_small(file)).count() <= small_max {
        return Ok(());
    }
    files.sort_by(|a, b| (a.level, &a.start_key).cmp(&(b.level, &b.start_key)));
    let Some((start, end)) = bounds_to_merge(&files) else { return Ok(()) };
    has_added_files.store(true, Ordering::Relaxed);
    engine.compact(Cf::Data, start, end)
}

/// The first and last key of the longest run of small neighbors, or of its beginning. `files` are sorted by level and key.
fn bounds_to_merge(files: &[LiveFile]) -> Option<(&[u8], &[u8])> {
    let runs = files.chunk_by(|a, b| a.level == b.level && is_small(a) && is_small(b));
    let run = runs.filter(|run| run.len() >= MERGED_FILES_MIN).max_by_key(|run| run.len())?;
    let mut bytes = 0;
    let fitting = run.iter().take_while(|file| {
        bytes += file.size;
        bytes <= MERGED_BYTES_MAX
    });
    Some((run[0].start_key.as_deref()?, fitting.last()?.end_key.as_deref()?))
}

fn is_small(file: &LiveFile) -> bool {
    file.size <= SMALL_BYTES_MAX
}
