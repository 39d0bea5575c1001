//! Puts the row cache, the span cache and the change index in front of any engine.
//!
//! ```text
//! write   change index ─▶ both caches: begin ─▶ engine ─▶ both caches: end
//! ```
//!
//! All three must see every write before a reader can, so nothing may write to the wrapped engine directly. Readers ask for the
//! caches through [`EngineReader`]. A snapshot has none, because they describe the present.

use crate::change_index::ChangeIndex;
use crate::engine::{
    BatchOp, Cf, DamagedFile, Engine, EngineIterator, EngineMetric, EngineReader, IterOptions,
    WriteBatch,
};
use crate::error::StorageResult;
use crate::gc::Garbage;
use crate::hidden_part::HiddenPart;
use crate::keyspace::behind_versions;
use crate::row_cache::RowCache;
use crate::space::Claim;
use crate::span_cache::SpanCache;
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;

/// The size of the row cache on a machine with ample memory.
pub const ROW_CACHE_BYTES_DEFAULT: usize = 256 << 20;

pub struct CachedEngine<E> {
    inner: E,
    rows: RowCache,
    spans: SpanCache,
    changes: ChangeIndex,
}

impl<E: Engine> CachedEngine<E> {
    pub fn new(inner: E) -> Self {
        Self::with_row_cache(inner, ROW_CACHE_BYTES_DEFAULT)
    }

    /// The span cache takes a quarter as much in addition.
    pub fn with_row_cache(inner: E, bytes_max: usize) -> Self {
        let (rows, spans) = (RowCache::new(bytes_max), SpanCache::new(bytes_max / 4));
        Self { inner, rows, spans, changes: ChangeIndex::default() }
    }

    /// For what only this kind of engine can do, such as closing or crashing. Never write through it.
    pub fn inner(&self) -> &E {
        &self.inner
    }
}

impl<E: Engine> EngineReader for CachedEngine<E> {
    fn get(&self, cf: Cf, key: &[u8]) -> StorageResult<Option<Bytes>> {
        self.inner.get(cf, key)
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Box<dyn EngineIterator + '_> {
        self.inner.iter(cf, options)
    }

    fn row_cache(&self) -> Option<&RowCache> {
        Some(&self.rows)
    }

    fn span_cache(&self) -> Option<&SpanCache> {
        Some(&self.spans)
    }
}

impl<E: Engine> Engine for CachedEngine<E> {
    fn write(&self, batch: WriteBatch, sync: bool) -> StorageResult<()> {
        self.write_borrowed(&batch, sync)
    }

    fn write_borrowed(&self, batch: &WriteBatch, sync: bool) -> StorageResult<()> {
        self.changes.note(batch.ops());
        let in_spans = self.spans.begin(batch.ops());
        let mut writing = self.rows.begin(batch.ops());
        let written = self.inner.write_borrowed(batch, sync);
        match written {
            Ok(()) => in_spans.succeed(),
            Err(_) => writing.cancel_refill(),
        }
        self.rows.end(writing, batch.ops());
        written
    }

    fn ingest(&self, versions: &HiddenPart) -> StorageResult<()> {
        let Some((first, last)) = versions.bounds() else { return Ok(()) };
        self.changes.note_span(&first, &last, versions.at);
        let (start, end) = (first.clone().into(), behind_versions(&last).into());
        let as_for_pages = [BatchOp::DeleteRange { cf: Cf::Data, start, end }];
        let in_spans = self.spans.begin(&as_for_pages);
        let writing = self.rows.begin_between(&first, &last, versions.row_keys());
        let written = self.inner.ingest(versions);
        self.rows.end(writing, &[]);
        in_spans.succeed();
        written
    }

    fn merge_small_files(&self) -> StorageResult<()> {
        self.inner.merge_small_files()
    }

    fn sync_wal(&self) -> StorageResult<()> {
        self.inner.sync_wal()
    }

    fn flush(&self) -> StorageResult<()> {
        self.inner.flush()
    }

    fn snapshot(&self) -> Arc<dyn EngineReader> {
        self.inner.snapshot()
    }

    fn checkpoint(&self, dir: &Path) -> StorageResult<()> {
        self.inner.checkpoint(dir)
    }

    fn approximate_bytes(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<u64> {
        self.inner.approximate_bytes(cf, start, end)
    }

    fn unflushed_bytes(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<u64> {
        self.inner.unflushed_bytes(cf, start, end)
    }

    fn is_nearly_full(&self) -> bool {
        self.inner.is_nearly_full()
    }

    fn has_room(&self, claim: Claim, bytes: u64) -> bool {
        self.inner.has_room(claim, bytes)
    }

    fn guard_reserve(&self) {
        self.inner.guard_reserve();
    }

    fn reclaim(&self) -> StorageResult<()> {
        self.inner.reclaim()
    }

    fn compaction_backlog(&self) -> f64 {
        self.inner.compaction_backlog()
    }

    fn resize_block_cache(&self, bytes: usize) {
        self.inner.resize_block_cache(bytes);
    }

    fn garbage(&self) -> &Garbage {
        self.inner.garbage()
    }

    fn compact(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<()> {
        self.inner.compact(cf, start, end)
    }

    fn drop_files(&self, cf: Cf, start: &[u8], end: &[u8]) -> StorageResult<()> {
        self.inner.drop_files(cf, start, end)
    }

    fn change_index(&self) -> Option<&ChangeIndex> {
        Some(&self.changes)
    }

    fn is_damaged(&self) -> bool {
        self.inner.is_damaged()
    }

    fn damage(&self) -> StorageResult<Vec<DamagedFile>> {
        self.inner.damage()
    }

    fn replace(&self, keep: &WriteBatch) -> StorageResult<()> {
        self.inner.replace(keep)
    }

    fn replacements(&self) -> u64 {
        self.inner.replacements()
    }

    fn metrics(&self) -> Vec<EngineMetric> {
        let (row_bytes, row_hits) = self.rows.metrics();
        let own = [
            ("shanghai_storage_row_cache_bytes", "Bytes in the cache of rows.", row_bytes as f64),
            (
                "shanghai_storage_row_cache_hits",
                "Reads that the cache of rows has answered.",
                row_hits as f64,
            ),
            (
                "shanghai_storage_key_cache_bytes",
                "Bytes in the cache of spans.",
                self.spans.bytes() as f64,
            ),
        ];
        let own = own.into_iter().map(|(name, help, value)| EngineMetric { name, help, value });
        own.chain(self.inner.metrics()).collect()
    }
}

#[cfg(test)]
impl CachedEngine<crate::RocksEngine> {
    pub(crate) fn open(dir: &Path) -> Self {
        Self::new(crate::RocksEngine::open(dir, &crate::RocksOptions::default()).unwrap())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CrashEngine;
    use crate::keyspace::{encode_key, version_key};
    use crate::mvcc::{encode_version, newest};
    use core_domain::{Key, Timestamp, TxnId};

    #[test]
    fn the_in_memory_engine_caches_rows_but_not_failed_writes() {
        let engine = CachedEngine::new(CrashEngine::new());
        let write = |commit| {
            let mut batch = WriteBatch::new();
            let stored = encode_version(TxnId(1), Some(b"value"));
            batch.put(Cf::Data, version_key(b"a", Timestamp(commit)), stored);
            engine.write(batch, false)
        };
        let read = || newest(&engine, &Key::from(&b"a"[..])).unwrap().map(|found| found.commit);
        let cached = || engine.rows.get(&encode_key(b"a")).map(|(version, _)| version.commit);

        write(10).unwrap();
        assert_eq!([read(), read(), cached()], [Some(Timestamp(10)); 3]);
        write(20).unwrap();
        assert_eq!(cached(), Some(Timestamp(20)));

        engine.inner().crash(0);
        write(30).unwrap_err();
        assert_eq!((cached(), read()), (None, Some(Timestamp(20))));
    }
}
