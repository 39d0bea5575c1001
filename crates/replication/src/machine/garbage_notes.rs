//! What garbage collection must learn about a batch, once it is written.

use super::ingestion::removed_versions;
use crate::command::EngineOp;
use crate::records::RangeRecords;
use bytes::Bytes;
use core_domain::{Span, Timestamp, TxnId};
use storage::Garbage;

#[derive(Default)]
pub(super) struct GarbageNotes {
    pub erased: Vec<Span>,
    /// The first and last version of each command that removes what a large transaction has rolled back.
    removed: Vec<(Bytes, Bytes)>,
    /// Large transactions, and their commit timestamps.
    committed: Vec<(TxnId, Timestamp)>,
}

impl GarbageNotes {
    /// `ops` are those of one command.
    pub fn add(&mut self, ops: &[EngineOp], records: &dyn RangeRecords) {
        self.removed.extend(removed_versions(ops));
        self.committed.extend(ops.iter().filter_map(|op| records.committed_by(op)));
    }

    pub fn tell(&self, garbage: &Garbage) {
        self.erased.iter().for_each(|span| garbage.note_erased(span));
        self.removed.iter().for_each(|(first, last)| garbage.note_removed(first, last));
        self.committed.iter().for_each(|(txn, at)| garbage.note_committed(*txn, *at));
    }
}
