//! Asks for a statement's locks in one round trip.
//!
//! ```text
//! keys in several ranges    all at once, without waiting ─▶ one is busy: give them back, and ask in order
//! a foreign key's parents   beside the claim of the new row; the answers are kept for the call that needs them
//! ```
//!
//! A transaction never waits for a lock while it holds a later one, so deadlocks stay those of PostgreSQL.

use crate::txn::transaction::Transaction;
use core_domain::hash::{HashMap, HashSet};
use core_domain::probes::CodeProbe;
use core_domain::{Key, KvError, KvResult, LockMode, LockedValue, Timestamp, WaitPolicy};
use futures::future::join_all;

/// Key shares that the running statement is about to ask for.
#[derive(Default)]
pub(crate) struct ExpectedLocks {
    pub unsent: Vec<Key>,
    /// Held at their leaders, but not yet among the transaction's locks.
    pub granted: HashMap<Key, LockedValue>,
}

/// `None`: the caller asks one range after the other.
pub(super) async fn lock_in_parallel(
    transaction: &Transaction,
    keys: &[Key],
    mode: LockMode,
    wait: WaitPolicy,
    snapshot: Option<Timestamp>,
) -> KvResult<Option<Vec<LockedValue>>> {
    let sender = &transaction.context.sender;
    if mode == LockMode::Unchanged || keys.first().is_none_or(Key::is_system) {
        return Ok(None);
    }
    if mode == LockMode::KeyShare
        && let Some(granted) = take_granted(transaction, keys)
    {
        CodeProbe::KeyShareGrantedAhead.reach();
        return Ok(Some(granted));
    }
    let mut positions: Vec<usize> = (0..keys.len()).collect();
    let shares = sender.take_by_range(&mut positions, |at| &keys[at]).await?;
    let expected = match wait {
        WaitPolicy::NoWait => take_unsent(transaction, keys),
        WaitPolicy::Wait(_) | WaitPolicy::SkipLocked => Vec::new(),
    };
    let is_remote = shares.iter().any(|(range, _)| sender.is_led_elsewhere(range.range));
    let saves_trip = shares.len() > 1 && is_remote || !expected.is_empty();
    let is_judged_alike =
        |at| transaction.state.lock().judged_alike(keys, at) == (keys.len(), snapshot);
    if !saves_trip || !positions.is_empty() || !snapshot.is_none_or(is_judged_alike) {
        return Ok(None);
    }
    transaction.note_steps(keys, mode);
    let at_once = if wait == WaitPolicy::SkipLocked { wait } else { WaitPolicy::NoWait };
    let requests = shares.iter().map(|(descriptor, positions)| async move {
        let keys: Vec<Key> = positions.iter().map(|at| keys[*at].clone()).collect();
        transaction.lock_in_range(descriptor, &keys, mode, at_once, snapshot).await
    });
    let (answers, ()) =
        futures::join!(join_all(requests), request_expected(transaction, &expected));
    let mut locked = vec![LockedValue::Skipped; keys.len()];
    for ((_, positions), answer) in shares.iter().zip(answers) {
        match answer {
            Ok(Some(values)) => {
                positions.iter().zip(values).for_each(|(at, value)| locked[*at] = value);
            }
            Ok(None) | Err(KvError::LockNotAvailable { .. } | KvError::Conflict { .. })
                if at_once != wait =>
            {
                CodeProbe::ParallelLocksUndone.reach();
                return transaction.undo_last_request(keys).await.map(|()| None);
            }
            Ok(None) => return Ok(None),
            // The caller may go on to wait for that key.
            Err(error @ (KvError::LockNotAvailable { .. } | KvError::Conflict { .. })) => {
                return transaction.undo_last_request(keys).await.and(Err(error));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Some(locked))
}

/// The answers for `keys`, if all were granted ahead.
fn take_granted(transaction: &Transaction, keys: &[Key]) -> Option<Vec<LockedValue>> {
    let mut state = transaction.state.lock();
    let granted = &mut state.expected.as_mut()?.granted;
    let answers = keys.iter().map(|key| granted.get(key).cloned()).collect();
    // Also if only some were: the request that follows takes those over.
    keys.iter().for_each(|key| drop(granted.remove(key)));
    answers
}

/// Those of the expected keys that are not among `asked`.
fn take_unsent(transaction: &Transaction, asked: &[Key]) -> Vec<Key> {
    let unsent =
        transaction.state.lock().expected.as_mut().map(|all| std::mem::take(&mut all.unsent));
    let mut unsent = unsent.unwrap_or_default();
    if !unsent.is_empty() {
        let asked: HashSet<&Key> = asked.iter().collect();
        unsent.retain(|key| !asked.contains(key));
    }
    unsent
}

/// Whatever fails here is asked for again when it is needed.
async fn request_expected(transaction: &Transaction, keys: &[Key]) {
    let (sender, mut positions) = (&transaction.context.sender, (0..keys.len()).collect());
    let Ok(mut shares) = sender.take_by_range(&mut positions, |at| &keys[at]).await else {
        return;
    };
    shares.retain(|(descriptor, _)| sender.is_led_elsewhere(descriptor.range));
    let (mode, snapshot) = (LockMode::KeyShare, transaction.conflict_snapshot());
    let requests = shares.into_iter().map(|(descriptor, positions)| async move {
        let keys: Vec<Key> = positions.into_iter().map(|at| keys[at].clone()).collect();
        transaction.note_steps(&keys, mode);
        let answer =
            transaction.lock_in_range(&descriptor, &keys, mode, WaitPolicy::SkipLocked, snapshot);
        let granted = keys.iter().cloned().zip(answer.await.ok().flatten().unwrap_or_default());
        let granted = granted.filter(|(_, locked)| *locked != LockedValue::Skipped);
        transaction.state.lock().expected.get_or_insert_default().granted.extend(granted);
    });
    join_all(requests).await;
}

/// Before the transaction waits, or gives up any lock: what was granted ahead is free again.
pub(super) async fn release_expected(transaction: &Transaction) -> KvResult<()> {
    let unheld = {
        let mut state = transaction.state.lock();
        let Some(expected) = state.expected.take() else { return Ok(()) };
        expected.granted.into_keys().filter(|key| !state.locked.contains_key(key)).collect()
    };
    Box::pin(transaction.release_keys(unheld)).await
}
