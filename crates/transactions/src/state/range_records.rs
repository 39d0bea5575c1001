//! The records of large transactions, of fences and of the lock horizon, as a replica needs them when it applies its log.

use super::{hidden, merge};
use crate::lock_horizon;
use core_domain::{Key, KvResult, Timestamp, TxnId};
use replication::{EngineOp, RangeRecords};
use storage::{Cf, EngineReader, StorageError, WriteBatch};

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
        if let Some(horizon) = reader.get(Cf::Txn, &lock_horizon::record_key(left))? {
            batch.put(Cf::Txn, lock_horizon::record_key(right), horizon.to_vec());
        }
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
