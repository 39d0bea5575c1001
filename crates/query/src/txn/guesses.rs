//! A standalone statement on one row commits with its only request: it takes the row from a follower on this node, and the
//! leader checks that version as it takes the lock (rule 25).
//!
//! A follower learns of a commit a little after its coordinator does. So the node also remembers the rows that its own standalone
//! statements have written last, or a client that updates one row again and again would always guess wrong.

use crate::routing::sender::Served;
use crate::txn::state::Locking;
use crate::txn::transaction::Transaction;
use core_domain::probes::CodeProbe;
use core_domain::{Key, KvResult, LockMode, LockedValue, Timestamp, Value};
use parking_lot::Mutex;
use replication::Replica;
use std::collections::VecDeque;
use transactions::Write;

const OWN_ROWS_MAX: usize = 64;
const OWN_ROW_BYTES_MAX: usize = 16 << 10;

/// A key, when it was committed, and its value; the latest last.
#[derive(Default)]
pub(crate) struct OwnRows(Mutex<VecDeque<(Key, Timestamp, Option<Value>)>>);

impl OwnRows {
    /// The first of `writes` that needed a lock is the row. The others are its index entries.
    pub(super) fn note(&self, writes: &[Write], commit: Timestamp) {
        let Some(Write { key, value, .. }) = writes.iter().find(|write| write.seen.is_some())
        else {
            return;
        };
        if value.as_ref().is_none_or(|value| value.len() <= OWN_ROW_BYTES_MAX) {
            let mut rows = self.0.lock();
            if rows.len() == OWN_ROWS_MAX {
                rows.pop_front();
            }
            rows.push_back((key.clone(), commit, value.clone()));
        }
    }

    fn get(&self, key: &Key) -> Option<(Timestamp, Option<Value>)> {
        let rows = self.0.lock();
        let (_, commit, value) = rows.iter().rfind(|(own, ..)| own == key)?;
        Some((*commit, value.clone()))
    }
}

pub(super) fn start_guessing(transaction: &Transaction) {
    let is_possible = transaction.is_plain();
    let mut state = transaction.state.lock();
    if is_possible && state.locked.is_empty() && state.buffer.is_empty() {
        state.locking = Locking::Guessed(Vec::new());
    }
}

pub(super) fn stop_guessing(transaction: &Transaction) -> bool {
    let state = &mut *transaction.state.lock();
    let Locking::Guessed(guessed) = &state.locking else { return false };
    let commits_guess = !guessed.is_empty() && !state.buffer.is_empty();
    if !commits_guess {
        for key in guessed {
            state.locked.remove(key);
        }
        state.locking = Locking::Immediate;
    }
    CodeProbe::RowGuessed.reach_if(commits_guess);
    commits_guess
}

/// What a lock of `key` is likely to return, if that is `acceptable`.
pub(super) fn guess_lock(
    transaction: &Transaction,
    follower: &Replica,
    key: &Key,
    mode: LockMode,
    acceptable: impl FnOnce(&LockedValue) -> bool,
) -> Option<KvResult<LockedValue>> {
    if !matches!(transaction.state.lock().locking, Locking::Guessed(_)) {
        return None;
    }
    let (sender, leader) = (&transaction.context.sender, follower.leader()?);
    // A commit without an answer has an unknown outcome, while a lock without one merely fails.
    if sender.liveness.is_silent(leader.node) {
        return None;
    }
    let applied = sender.evaluator().try_get_applied(follower, key)?;
    let applied = applied.map(|version| (version.commit, version.value));
    let known = applied.into_iter().chain(transaction.context.own_rows.get(key));
    let (committed_at, value) = known.max_by_key(|(commit, _)| *commit).unwrap_or_default();
    // The statement acts on the newest version, as if it had begun after that.
    let locked = LockedValue::Locked { value, committed_at, there_since: Timestamp::ZERO };
    if !acceptable(&locked) {
        return None;
    }
    if let Locking::Guessed(guessed) = &mut transaction.state.lock().locking {
        guessed.push(key.clone());
    }
    transaction.served(Served { node: leader.node, ..Served::default() });
    Some(transaction.note_lock(key, mode, locked))
}
