//! Buffers a transaction's writes within its memory budget, and returns to savepoints.

use super::large;
use crate::commit::parts::{LOADED_ROW_BYTES_MAX, VALUE_BYTES_MAX};
use crate::handoff::log::HINT_BYTES_MAX;
use crate::txn::large::check_savepoint;
use crate::txn::transaction::Transaction;
use core_domain::kv::insert_by_locks;
use core_domain::{Key, KvError, KvResult, PackedRows, SavepointId, Value, WaitPolicy};

const SYSTEM_SLACK_BYTES: u64 = 4096;
/// A transaction with no more than this never spills.
const LIGHT_BYTES: u64 = 64 << 10;

impl Transaction {
    pub(super) fn has_writes(&self) -> bool {
        self.has_spilled() || !self.state.lock().buffer.is_empty()
    }

    pub(super) fn has_spilled(&self) -> bool {
        self.bulk.get().is_some()
    }

    /// Buffers a write. `None` deletes the key.
    pub(super) fn write(&self, key: Key, value: Option<Value>) -> KvResult<()> {
        self.refuse_past("write")?;
        let size = (key.len() + value.as_ref().map_or(0, |value| value.len())) as u64;
        // Rows are kept under longer keys there, too.
        let slack = if key.is_system() { SYSTEM_SLACK_BYTES } else { 0 };
        check_size("a row", size, VALUE_BYTES_MAX + slack)?;
        let mut state = self.state.lock();
        if state.ended {
            return Err(KvError::Aborted { txn: self.id() });
        }
        state.end_checks()?;
        // It spills only between two chunks of rows.
        let bytes_max = self.memory_bytes_max().saturating_mul(2);
        if state.buffer.bytes() + size > bytes_max {
            return Err(KvError::OverBudget { bytes: state.buffer.bytes() + size, bytes_max });
        }
        match value {
            Some(value) => state.buffer.put(key, value),
            None => state.buffer.delete(key),
        }
        Ok(())
    }

    /// Inserts rows whose keys must hold nothing. Returns a key that holds something.
    pub(super) async fn insert_new(
        &self,
        rows: PackedRows,
        wait: WaitPolicy,
    ) -> KvResult<Option<Key>> {
        self.running()?;
        if self.is_provisional() {
            return insert_by_locks(self, rows, wait).await;
        }
        let size = |(key, value): (&[u8], &[u8])| key.len() + value.len();
        if let Some(size) = rows.iter().map(size).find(|size| *size > LOADED_ROW_BYTES_MAX) {
            check_size("a row", size as u64, VALUE_BYTES_MAX)?;
        }
        self.ensure_id().await?;
        large::insert_rows(self, rows, wait).await
    }

    /// Keeps the transaction within its memory budget.
    pub(super) async fn spill_if_large(&self) -> KvResult<()> {
        self.running()?;
        if self.is_provisional() {
            let bytes = self.state.lock().buffer.bytes();
            return check_size("a provisional transaction", bytes, HINT_BYTES_MAX);
        }
        if self.bulk.get().is_none()
            && large::memory(self) <= self.memory_bytes_max().min(LIGHT_BYTES)
        {
            return Ok(());
        }
        if self.has_writes() {
            self.ensure_id().await?;
        }
        Box::pin(large::spill_to_leaders(self)).await
    }

    pub(super) fn undo_writes_since(&self, savepoint: SavepointId) -> KvResult<()> {
        self.running()?;
        let mut state = self.state.lock();
        check_savepoint(state.sent_upto, savepoint.0)?;
        state.buffer.rollback_to(savepoint);
        state.log_entry.rollback_to(savepoint);
        state.may_return_to = Some(savepoint);
        Ok(())
    }

    /// Releases or weakens the locks taken since `savepoint`.
    pub(super) async fn undo_locks_since(&self, savepoint: SavepointId) -> KvResult<()> {
        self.running()?;
        let (freed, weakened) = {
            let mut state = self.state.lock();
            state.expected = None;
            state.undo_locks(savepoint)
        };
        if !freed.is_empty() {
            self.unlock_unwritten(&freed).await?;
        }
        self.weaken_keys(weakened).await
    }

    /// SQL does not come so far: who reads the past only reads.
    pub(crate) fn refuse_past(&self, what: &str) -> KvResult<()> {
        match self.options.as_of {
            None => Ok(()),
            Some(at) => Err(KvError::Internal(format!("{what} in a transaction as of {at}"))),
        }
    }
}

pub(crate) fn check_size(what: &str, bytes: u64, bytes_max: u64) -> KvResult<()> {
    match bytes <= bytes_max {
        true => Ok(()),
        false => Err(KvError::TooLarge { what: what.into(), bytes, bytes_max }),
    }
}
