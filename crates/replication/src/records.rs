//! The records that the layer above stores per range, at keys derived from the range's first key.
//!
//! Everything else in a range is stored by key and needs no attention when a boundary moves. These records must be
//! copied in a split and combined in a merge, in the same batch. They also say which versions with deferred visibility
//! (`storage::hidden`) are visible, which garbage collection and checksums need. Their format is unknown here.

use crate::command::EngineOp;
use core_domain::{Key, KvResult, Timestamp, TxnId};
use storage::{EngineReader, StorageError, WriteBatch};

/// Every replica calls these methods while it applies its log, so their results must depend only on their arguments.
/// A range is identified by its first key.
pub trait RangeRecords: Sync {
    /// The writers whose deferred versions are visible in the range at `start`, each with its commit timestamp.
    fn committed(
        &self,
        reader: &dyn EngineReader,
        start: &Key,
    ) -> KvResult<Vec<(TxnId, Timestamp)>>;

    /// The entry that `op` adds to [`committed`](Self::committed), if any.
    fn committed_by(&self, op: &EngineOp) -> Option<(TxnId, Timestamp)>;

    /// Adds to `batch` the records of the range at `right`, which splits off the range at `left`.
    fn split(
        &self,
        reader: &dyn EngineReader,
        batch: &mut WriteBatch,
        left: &Key,
        right: &Key,
    ) -> Result<(), StorageError>;

    /// Adds to `batch` the move of the records of the range at `right` into the range at `left`.
    fn merge(
        &self,
        reader: &dyn EngineReader,
        batch: &mut WriteBatch,
        left: &Key,
        right: &Key,
    ) -> KvResult<()>;
}

/// For a store that runs without a layer above it.
#[derive(Debug)]
pub struct NoRecords;

impl RangeRecords for NoRecords {
    fn committed(&self, _: &dyn EngineReader, _: &Key) -> KvResult<Vec<(TxnId, Timestamp)>> {
        Ok(Vec::new())
    }

    fn committed_by(&self, _: &EngineOp) -> Option<(TxnId, Timestamp)> {
        None
    }

    fn split(
        &self,
        _: &dyn EngineReader,
        _: &mut WriteBatch,
        _: &Key,
        _: &Key,
    ) -> Result<(), StorageError> {
        Ok(())
    }

    fn merge(&self, _: &dyn EngineReader, _: &mut WriteBatch, _: &Key, _: &Key) -> KvResult<()> {
        Ok(())
    }
}
