//! Frees keys that a lock request has taken, but cannot have yet.
//!
//! The request may be a late duplicate, and the coordinator may have been granted the same keys by another one. It would claim
//! them from the next leader, so this then counts as a lapse (rule 27).

use super::Locker;
use crate::lock_table::LockTable;
use crate::request::RangeError;
use crate::state::gate::Admission;
use core_domain::{Key, LockMode, Timestamp, TxnId};

/// What the lock table had when a request began.
#[derive(Clone, Copy)]
pub(super) struct Start {
    had_any_key: bool,
    marks: u64,
}

impl Start {
    pub fn of(table: &LockTable, txn: TxnId, keys: &[Key]) -> Self {
        let had_any_key = keys.iter().any(|key| table.holds(txn, key, LockMode::KeyShare));
        Self { had_any_key, marks: table.marks() }
    }
}

/// One attempt of a lock request.
#[derive(Clone, Copy)]
pub(super) struct GiveBack<'a> {
    pub admission: &'a Admission,
    pub txn: TxnId,
    pub stamp: Timestamp,
    pub start: Start,
}

impl Locker<'_> {
    /// Calls `release`, after recording a lapse if another request may have been granted the keys.
    pub(super) async fn give_back(
        &self,
        GiveBack { admission, txn, start, .. }: GiveBack<'_>,
        release: impl FnOnce(&mut LockTable) + Send,
    ) -> Result<(), RangeError> {
        {
            let (state, mut table) = (self.gate.state.lock(), self.node.locks.lock());
            let is_claimable = state.lock_stamp != Timestamp::ZERO
                && (start.had_any_key || table.is_marked_since(txn, start.marks));
            if !is_claimable {
                release(&mut table);
                return Ok(());
            }
        }
        let release = || release(&mut self.node.locks.lock());
        match Box::pin(self.record_lapses(admission, &[txn], release)).await? {
            true => Ok(()),
            false => {
                Err(RangeError::WrongRange { actual: Some((*self.group.descriptor()).clone()) })
            }
        }
    }

    /// The last step before `keys` are answered as granted. False if a duplicate of the request has given one back.
    pub(super) fn mark_granted<'k>(
        &self,
        GiveBack { txn, stamp, .. }: GiveBack<'_>,
        mut keys: impl Iterator<Item = &'k Key>,
        mode: LockMode,
    ) -> bool {
        if stamp == Timestamp::ZERO || mode == LockMode::Unchanged {
            return true;
        }
        let mut table = self.node.locks.lock();
        let holds_all = keys.all(|key| table.holds(txn, key, mode));
        if holds_all {
            table.mark_claimable(txn);
        }
        holds_all
    }
}

/// Gives up what was just taken of a key that a large transaction has written.
pub(super) fn let_go(
    table: &mut LockTable,
    txn: TxnId,
    key: &Key,
    mode: LockMode,
    held_before: &[Key],
) {
    match mode {
        LockMode::Unchanged => table.answered(txn, std::slice::from_ref(key)),
        // No other mode can be held beside a writer.
        _ if held_before.contains(key) => table.weaken(txn, key, LockMode::KeyShare),
        _ => table.release_keys(txn, [key]),
    }
}
