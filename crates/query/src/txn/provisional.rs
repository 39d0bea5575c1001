//! A transaction that asks no leader: it looks instead of locking, and leaves a hint when it commits.

use crate::handoff::log::HINT_BYTES_MAX;
use crate::txn::transaction::Transaction;
use crate::txn::writes::check_size;
use core_domain::token::Dot;
use core_domain::{
    CommitReceipt, HandOff, HintChange, Key, KvError, KvReads, KvResult, LockedValue, ReadAt, Seen,
    Timestamp, Value,
};

/// Of each life of a node the latest.
fn note(known: &mut Vec<Dot>, dot: Dot) {
    let life = |dot: &Dot| (dot.node, dot.incarnation);
    match known.iter_mut().find(|known| life(known) == life(&dot)) {
        Some(known) => *known = dot.max(*known),
        None => known.push(dot),
    }
}

/// Whatever is laid over a snapshot after this call, its writer knows these hints.
pub(crate) fn note_known_hints(transaction: &Transaction) {
    let latest = transaction.context.hand_off.get().map(|log| log.latest()).unwrap_or_default();
    let known = &mut transaction.state.lock().known_hints;
    latest.into_iter().for_each(|dot| note(known, dot));
}

/// In place of locking: what is here.
pub(crate) async fn look(transaction: &Transaction, keys: &[Key]) -> KvResult<Vec<LockedValue>> {
    let values = transaction.multi_get(keys, ReadAt::Snapshot).await?;
    let mut state = transaction.state.lock();
    let at = state.snapshot.unwrap_or_default();
    for (key, value) in keys.iter().zip(&values) {
        if state.buffer.get(key).is_none() {
            state.looked.insert(key.clone(), Seen { value: value.clone(), at });
        }
    }
    // Conditions are asked again: others may have written here since the statement's snapshot.
    let (committed_at, there_since) = (Timestamp::MAX, Timestamp::MAX);
    let looked = |value| LockedValue::Locked { value, committed_at, there_since };
    Ok(values.into_iter().map(looked).collect())
}

pub(crate) async fn commit_provisionally(
    transaction: &Transaction,
    copies: usize,
) -> KvResult<CommitReceipt> {
    assert!(
        transaction.bulk.get().is_none(),
        "rule 19: {} has also written through Raft",
        transaction.id()
    );
    let (changes, after, snapshot): (Vec<HintChange>, _, _) = {
        let mut state = transaction.state.lock();
        if std::mem::replace(&mut state.ended, true) {
            return Err(KvError::Aborted { txn: transaction.id() });
        }
        let mut looked = std::mem::take(&mut state.looked);
        let change = |(key, value): (Key, Option<Value>)| {
            let seen = looked.remove(&key);
            HintChange { key, value, seen }
        };
        // What it made and removed again was never anybody's: another's row may be there by now.
        let is_nothing = |change: &HintChange| {
            let found = change.seen.as_ref().is_none_or(|seen| seen.value.is_some());
            change.value.is_none() && !found
        };
        let changes = state.buffer.take_writes().map(change);
        let changes = changes.filter(|change| !is_nothing(change)).collect();
        state.held = None;
        state.hints = None;
        let after = std::mem::take(&mut state.known_hints);
        (changes, after, state.snapshot.unwrap_or_default())
    };
    if let (Some(log), false) = (transaction.context.hand_off.get(), changes.is_empty()) {
        check_size("a provisional transaction", HintChange::bytes(&changes), HINT_BYTES_MAX)?;
        transaction.pass_commit_gate(None).await?;
        let left = log.append(changes, after, copies).await?;
        if !log.may_acknowledge(left.dot).await {
            return Err(KvError::OutcomeUnknown { txn: transaction.id() });
        }
        return Ok(CommitReceipt { timestamp: snapshot, hint: Some(left) });
    }
    Ok(CommitReceipt::at(snapshot))
}
