//! The records of large transactions and of fences, as a replica needs them when it applies its log.

use super::{hidden, merge};
use core_domain::{Key, KvResult, Timestamp, TxnId};
use replication::{EngineOp, RangeRecords};
use storage::{EngineReader, StorageError, WriteBatch};

pub(crate) struct TransactionRecords;

impl RangeRecords for TransactionRecords {
    fn committed(
        &self,
        reader: &dyn EngineReader,
        start: &Key,
    ) -> KvResult<Vec<(TxnId, Timestamp)>> {
        hidden::committed(reader, start)
    }

    fn committed_by(&self, op: &EngineOp) -> Option<(TxnId, Timestamp)> {
        hidden::committed_by(op)
    }

    fn split(
        &self,
        reader: &dyn EngineReader,
        batch: &mut WriteBatch,
        left: &Key,
        right: &Key,
    ) -> Result<(), StorageError> {
        hidden::copy_records(reader, batch, left, right)
    }

    fn merge(
        &self,
        reader: &dyn EngineReader,
        batch: &mut WriteBatch,
        left: &Key,
        right: &Key,
    ) -> KvResult<()> {
        merge::merge_records(reader, batch, left, right)
    }
}
