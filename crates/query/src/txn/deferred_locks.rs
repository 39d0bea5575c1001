//! Optimistic locking (rule 25): a lock is only noted, and returns the row of the snapshot. The commit takes it.
//!
//! ```text
//! lock                        the snapshot's version    the commit fails if there is a newer one, or a holder
//! read of the newest rows     the snapshot's rows       the commit validates them, at any isolation level
//! ```
//!
//! The second line matters because a lock also guards other rows, such as the children of a parent. Whatever needs real locks
//! takes all of them at once, and the transaction goes on pessimistically.

use super::visible;
use crate::txn::state::Locking;
use crate::txn::transaction::Transaction;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{
    Key, KvError, KvResult, LockMode, LockedValue, ReadAt, Span, Timestamp, TxnId, WaitPolicy,
};

const KEYS_PER_REQUEST_MAX: usize = 1000;

pub(super) fn defer_locks(transaction: &Transaction) {
    let options = transaction.options;
    let is_possible = options.isolation.keeps_snapshot() && options.as_of.is_none();
    let mut state = transaction.state.lock();
    if is_possible && state.snapshot.is_none() && state.touched.is_empty() {
        state.locking = Locking::Deferred;
        state.constraint_reads.get_or_insert_default();
    }
}

pub(super) fn defers_locks(transaction: &Transaction) -> bool {
    transaction.state.lock().locking == Locking::Deferred
}

/// `None`: the transaction takes its locks from now on, these included.
pub(super) async fn note_deferred_locks(
    transaction: &Transaction,
    keys: &[Key],
    mode: LockMode,
    wait: WaitPolicy,
) -> KvResult<Option<Vec<LockedValue>>> {
    // Other transactions must find the catalog's keys and a queue's rows locked.
    let needs_lock = wait == WaitPolicy::SkipLocked
        || keys.iter().any(Key::is_system)
        || transaction.state.lock().hints.is_some();
    if needs_lock {
        return take_deferred_locks(transaction).await.map(|()| None);
    }
    let snapshot = transaction.timestamp(ReadAt::Snapshot).await?;
    let values = visible::read_keys(transaction, keys, ReadAt::Untracked).await?;
    transaction.state.lock().lock_calls += 1;
    transaction.note_steps(keys, mode);
    let locked = keys.iter().zip(values).map(|(key, value)| {
        let (committed_at, there_since) = (snapshot, snapshot);
        transaction.note_lock(key, mode, LockedValue::Locked { value, committed_at, there_since })
    });
    locked.collect::<KvResult<_>>().map(Some)
}

/// Takes the locks that are noted, and ends optimistic locking. After an error or a cancellation they are still only noted.
///
/// # Errors
/// `Conflict` if a key is locked, or has changed since the snapshot.
pub(super) async fn take_deferred_locks(transaction: &Transaction) -> KvResult<()> {
    let (mut left, snapshot): (Vec<(Key, LockMode)>, _) = {
        let state = transaction.state.lock();
        if state.locking != Locking::Deferred {
            return Ok(());
        }
        let locks = state.locked.iter().map(|(key, held)| (key.clone(), held.mode));
        (locks.collect(), state.snapshot)
    };
    left.sort_unstable_by(|(a, a_mode), (b, b_mode)| (*a_mode as u8, a).cmp(&(*b_mode as u8, b)));
    CodeProbe::DeferredLocksTaken.reach_if(!left.is_empty());
    let (mut left, mut granted) = (&left[..], Vec::new());
    while let Some((first, mode)) = left.first() {
        transaction.ensure_id().await?;
        let descriptor = transaction.context.sender.locate(first).await?;
        let alike =
            left.iter().take_while(|(key, own)| own == mode && descriptor.span.contains(key));
        let keys: Vec<Key> = alike.map(|(key, _)| key.clone()).take(KEYS_PER_REQUEST_MAX).collect();
        match transaction
            .lock_in_range(&descriptor, &keys, *mode, WaitPolicy::NoWait, snapshot)
            .await
        {
            Ok(Some(locked)) => {
                left = &left[keys.len()..];
                granted.extend(keys.into_iter().zip(locked.iter().map(version_of)));
            }
            Ok(None) => {}
            Err(KvError::LockNotAvailable { key }) => {
                return Err(KvError::Conflict { key, other: TxnId::default() });
            }
            Err(error) => return Err(error),
        }
    }
    let mut state = transaction.state.lock();
    for (key, version) in granted {
        state.locked.entry(key).and_modify(|held| held.seen = version);
    }
    state.locking = Locking::Immediate;
    Ok(())
}

/// While locks are deferred, a read of the newest rows becomes one at the snapshot. `first` is the first key that it reads.
pub(super) fn under_deferred_locks(transaction: &Transaction, at: ReadAt, first: &Key) -> ReadAt {
    if at != ReadAt::Latest || first.is_system() {
        return at;
    }
    let state = transaction.state.lock();
    state.snapshot.filter(|_| state.locking == Locking::Deferred).map_or(at, ReadAt::At)
}

/// Has the commit validate a read that stands for one of the newest rows.
pub(super) fn note_constraint_reads<I: IntoIterator<Item = Span>>(
    transaction: &Transaction,
    at: Timestamp,
    spans: impl FnOnce() -> I,
) {
    let state = &mut *transaction.state.lock();
    if let Some(reads) = state.constraint_reads.as_mut().filter(|_| state.snapshot == Some(at))
        && !is_planted(PlantedBug::ConstraintReadsAreNotValidated)
    {
        spans().into_iter().for_each(|span| reads.note(span, at));
    }
}

fn version_of(locked: &LockedValue) -> Timestamp {
    match locked {
        LockedValue::Locked { committed_at, .. } => *committed_at,
        LockedValue::Skipped => Timestamp::ZERO,
    }
}
