//! A transaction's entry in a change log. Its chunks are ordinary buffered writes.
//!
//! Their size is counted apart, so that a replication slot does not decide whether a transaction can be prepared.

use crate::txn::transaction::Transaction;
use core_domain::change_log::chunk_key;
use core_domain::{Feature, Key, KvError, KvResult, SavepointId, TableId};
use std::collections::BTreeMap;

/// The largest entry of a prepared transaction.
pub(super) const PREPARED_LOG_BYTES_MAX: u64 = 64 << 20;
const CHUNK_BYTES_MAX: usize = 128 << 10;
/// Extending a chunk copies it, and each savepoint keeps a copy.
const EXTENDED_BYTES_MAX: usize = 1 << 10;

#[derive(Default)]
pub(crate) struct LogEntry {
    log: Option<TableId>,
    /// It never falls.
    last_chunk: u64,
    /// The last of each subject, if it is certain to be in the entry.
    headings: BTreeMap<(TableId, u32), Vec<u8>>,
    /// The entry's bytes in the buffer, after the appends that followed each savepoint. Not kept once the transaction spills.
    sizes: Vec<(u64, u64)>,
}

impl LogEntry {
    pub fn has(&self, key: &Key) -> bool {
        self.log.is_some() && key.table() == self.log
    }

    pub fn rollback_to(&mut self, savepoint: SavepointId) {
        self.headings.clear();
        self.sizes.truncate(self.sizes.partition_point(|(after, _)| *after < savepoint.0));
    }

    fn bytes(&self) -> u64 {
        self.sizes.last().map_or(0, |(_, bytes)| *bytes)
    }

    fn grow(&mut self, last_savepoint: Option<SavepointId>, bytes: u64) {
        let (after, total) = (last_savepoint.map_or(0, |own| own.0), self.bytes() + bytes);
        self.sizes.pop_if(|(own, _)| *own == after);
        self.sizes.push((after, total));
    }
}

/// Extends the last chunk while that is small and still in the buffer, so that a small transaction writes one key.
pub(super) fn append_to_log(transaction: &Transaction, log: TableId, bytes: &[u8]) -> KvResult<()> {
    let id = transaction.id.get().filter(|_| !transaction.is_provisional());
    let id = *id.ok_or_else(|| {
        KvError::Internal(format!("{} cannot write a change log", transaction.id()))
    })?;
    for piece in bytes.chunks(CHUNK_BYTES_MAX) {
        let mut state = transaction.state.lock();
        let (key, before) = (chunk_key(log, id, state.log_entry.last_chunk), state.buffer.bytes());
        let (key, value) = match state.buffer.get(&key) {
            Some(Some(last)) if last.len() + piece.len() <= EXTENDED_BYTES_MAX => {
                (key, [last, piece].concat())
            }
            _ => {
                state.log_entry.last_chunk += 1;
                (chunk_key(log, id, state.log_entry.last_chunk), piece.to_vec())
            }
        };
        state.log_entry.log = Some(log);
        drop(state);
        transaction.write(key, Some(value.into()))?;
        if !transaction.has_spilled() {
            let state = &mut *transaction.state.lock();
            let added = state.buffer.bytes().saturating_sub(before);
            state.log_entry.grow(state.buffer.last_savepoint(), added);
        }
    }
    Ok(())
}

pub(super) fn append_heading_to_log(
    transaction: &Transaction,
    log: TableId,
    subject: u32,
    bytes: &[u8],
) -> KvResult<()> {
    let is_known = transaction
        .state
        .lock()
        .log_entry
        .headings
        .get(&(log, subject))
        .is_some_and(|last| last == bytes);
    if !is_known && has_extended_logs(transaction) {
        append_to_log(transaction, log, bytes)?;
        transaction.state.lock().log_entry.headings.insert((log, subject), bytes.to_vec());
    }
    Ok(())
}

/// How much later the transaction first spills because of its entry. After that it could not be prepared.
pub(super) fn log_allowance(transaction: &Transaction) -> u64 {
    match transaction.has_spilled() {
        true => 0,
        false => transaction.state.lock().log_entry.bytes().min(PREPARED_LOG_BYTES_MAX),
    }
}

pub(super) fn has_extended_logs(transaction: &Transaction) -> bool {
    transaction.context.sender.transport.cluster_version().allows(Feature::ExtendedChangeLogs)
}
