//! Hands a long part of a large transaction to the engine as a sorted file.
//!
//! ```text
//! the batch of the entries before ─▶ the file ─▶ the batch with the part's record and the applied log id
//! ```
//!
//! The file is therefore not atomic with its applied log id. That is safe for uncommitted versions only: no reader sees them before a
//! later entry commits them, and applying their entry again writes the same keys.

use super::MachineState;
use crate::command::{Command, EngineOp};
use crate::error::{ReplicationError, Result, storage_error};
use crate::raft_types::Entry;
use bytes::Bytes;
use core_domain::blocking::spawn_blocking;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use openraft::EntryPayload;
use std::sync::Arc;
use storage::{Cf, HiddenPart};

/// For less, the syncs of a file cost more than the memtable does.
const BYTES_MIN: usize = 1 << 20;

/// Such an entry begins a batch.
pub(super) fn has_part(entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(proposal) if Command::has_part(&proposal.0))
}

pub(super) fn is_worth_a_file(versions: &HiddenPart) -> bool {
    let bytes_min = Limit::IngestedBytes.of(BYTES_MIN);
    versions.writes.bytes().len() >= bytes_min || versions.stored_bytes() >= bytes_min
}

/// The first and last key, if `ops` delete versions in key order, as they do after the rollback of a large transaction.
pub(super) fn removed_versions(ops: &[EngineOp]) -> Option<(Bytes, Bytes)> {
    let (first, last) = (ops.first()?, ops.last()?);
    let removes = |op: &EngineOp| op.cf == Cf::Data && op.value.is_none();
    (removes(first) && removes(last) && first.key <= last.key)
        .then(|| (first.key.clone(), last.key.clone()))
}

impl MachineState {
    pub(super) async fn ingest(self: &Arc<Self>, versions: Box<HiddenPart>) -> Result<()> {
        CodeProbe::PartIngested.reach();
        let machine = self.clone();
        let ingesting = spawn_blocking(move || {
            let retired = machine.retired.read();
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
