//! Hands a long part of a large transaction to the engine as a sorted file.
//!
//! ```text
//! the batch of the entries before ─▶ the file ─▶ the batch with the part's record and the applied log id
//! ```
//!
//! The file is therefore not atomic with its applied log id. That is safe for uncommitted versions only: no reader sees them before a
//! later entry commits them, and applying their entry again writes the same keys.

use super::MachineState;
use crate::command::EngineOp;
use crate::error::{ReplicationError, Result, storage_error};
use crate::raft_types::Entry;
use bytes::Bytes;
use core_domain::blocking::spawn_blocking;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use openraft::EntryPayload;
use std::sync::Arc;
use storage::hidden::is_hidden;
use storage::{Cf, WriteBatch};

/// For less, the syncs of a file cost more than the memtable does.
const BYTES_MIN: usize = 1 << 20;

/// Whether `entry` is so long that it may have versions to ingest. It then begins a batch.
pub(super) fn is_long(entry: &Entry) -> bool {
    let bytes_min = Limit::IngestedBytes.of(BYTES_MIN);
    matches!(&entry.payload, EntryPayload::Normal(proposal) if proposal.0.len() >= bytes_min)
}

/// Removes the ascending uncommitted versions that `ops` begin with, if they are enough for a file.
pub(super) fn take_versions(ops: &mut Vec<EngineOp>) -> Option<WriteBatch> {
    let (mut count, mut bytes, mut last) = (0, 0, None);
    for EngineOp { cf, key, value } in ops.iter() {
        match value {
            Some(value) if *cf == Cf::Data && is_hidden(value) && last < Some(key) => {
                (count, bytes, last) = (count + 1, bytes + key.len() + value.len(), Some(key));
            }
            _ => break,
        }
    }
    if bytes < Limit::IngestedBytes.of(BYTES_MIN) {
        return None;
    }
    let mut versions = WriteBatch::new();
    versions.reserve(count);
    ops.drain(..count).for_each(|op| op.stage(&mut versions));
    Some(versions)
}

/// The first and last key, if `ops` delete versions in key order, as they do after the rollback of a large transaction.
pub(super) fn removed_versions(ops: &[EngineOp]) -> Option<(Bytes, Bytes)> {
    let (first, last) = (ops.first()?, ops.last()?);
    let removes = |op: &EngineOp| op.cf == Cf::Data && op.value.is_none();
    (removes(first) && removes(last) && first.key <= last.key)
        .then(|| (first.key.clone(), last.key.clone()))
}

impl MachineState {
    pub(super) async fn ingest(self: &Arc<Self>, versions: WriteBatch) -> Result<()> {
        CodeProbe::PartIngested.reach();
        let machine = self.clone();
        let ingesting = spawn_blocking(move || {
            let retired = machine.retired.lock();
            match *retired {
                true => Err(machine.is_retired()),
                false => machine.engine.ingest(&versions).map_err(storage_error),
            }
        });
        ingesting.await.map_err(|error| ReplicationError::Stopped {
            range: self.range,
            reason: error.to_string(),
        })?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{LockMode, TxnId};
    use storage::hidden::{Mark, encode_hidden};
    use storage::mvcc::encode_version;

    #[test]
    fn only_a_long_ascending_beginning_of_uncommitted_versions_is_taken() {
        let value = vec![0; BYTES_MIN / 2];
        let mark = Mark { start: TxnId(1), sequence: 1, mode: LockMode::Exclusive };
        let hidden =
            |key: u8| EngineOp::put(Cf::Data, vec![key], encode_hidden(mark, Some(&value)));
        let committed = EngineOp::put(Cf::Data, vec![5], encode_version(TxnId(1), Some(&value)));
        let record = EngineOp::put(Cf::Txn, vec![9], vec![1, 3]);
        let split = |mut ops: Vec<EngineOp>| {
            (take_versions(&mut ops).map(|versions| versions.ops().len()), ops.len())
        };
        assert_eq!(split(vec![hidden(1), hidden(2), record, hidden(3)]), (Some(2), 2));
        assert_eq!(split(vec![hidden(1), hidden(2), hidden(2)]), (Some(2), 1));
        assert_eq!(split(vec![hidden(2), hidden(1), hidden(3)]), (None, 3));
        assert_eq!(split(vec![hidden(1), committed, hidden(6)]), (None, 3));
    }
}
