//! Locks one row synchronously, without a future or a request.
//!
//! It makes the checks of an ordinary lock request (`checks.rs`), and gives up without the lock where that would wait,
//! retry or fail.

use super::checks::check_lockable;
use crate::context::checks::{admit_by_lease, check_durable, holds_lease};
use crate::group::Group;
use crate::lock_table::Acquired;
use crate::node_state::NodeState;
use crate::state::concluded::Concluded;
use crate::state::hidden::fates;
use core_domain::{Key, LockMode, LockedValue, Timestamp, TxnId};
use storage::mvcc::PointReader;

/// Locks `key`, which `txn` holds in the mode `held` or not at all, if its newest version is `acceptable`. Also returns
/// the stamp of the lock.
pub(crate) fn try_lock(
    node: &NodeState,
    group: &dyn Group,
    txn: TxnId,
    key: &Key,
    (mode, held): (LockMode, Option<LockMode>),
    acceptable: impl FnOnce(&LockedValue) -> bool,
) -> Option<(LockedValue, Timestamp)> {
    if key.is_advisory() || mode == LockMode::Unchanged {
        return None;
    }
    let admission = admit_by_lease(group, key)?;
    let _span = telemetry::trace::span("lock").with("shanghai.range", group.range().0);
    let gate = node.gates.get(group.range());
    gate.sampler.note_key(key);
    let (view, stamp) = {
        let mut state = gate.state.lock();
        if node.needs_horizon(state.lock_stamp, &admission.descriptor) {
            return None;
        }
        let (keys, concluded) = (std::iter::once(key), Concluded::default());
        check_lockable(&mut state, &admission, txn, keys, mode, &concluded, || ()).ok()?;
        let mut locks = node.locks.lock();
        // Otherwise the lock was lost, or an abandoned request has taken it.
        let is_as_expected =
            locks.holds(txn, key, held.unwrap_or(LockMode::KeyShare)) == held.is_some();
        if !is_as_expected
            || !matches!(locks.acquire(txn, key, mode, false, node.expiry()), Acquired::Granted)
        {
            return None;
        }
        locks.mark_claimable(txn);
        state.load.own += 1;
        (state.view(None), state.lock_stamp)
    };
    let reading = view.reading(Timestamp::MAX);
    let mut reader = PointReader::new(&*node.engine, 1).with(fates(&reading));
    let newest = reader.newest(key);
    let there_since = reader.there_since();
    let is_undecided = reading.as_ref().is_some_and(|reading| reading.take_met().is_some());
    if let Ok(newest) = newest
        && !is_undecided
        && (reading.is_none() || gate.state.lock().check_not_rolled_back(txn).is_ok())
        && check_durable(&gate, &admission, std::iter::once(key)).is_ok()
        && holds_lease(group, &admission)
    {
        let committed_at = newest.as_ref().map_or(Timestamp::ZERO, |version| version.commit);
        let value = newest.and_then(|version| version.value);
        let there_since = there_since.filter(|_| value.is_some()).unwrap_or(committed_at);
        let locked = LockedValue::Locked { value, committed_at, there_since };
        if acceptable(&locked) {
            return Some((locked, stamp));
        }
    }
    // If a leader transfer has copied the lock, it stays held until its transaction ends.
    let _ = gate.free(&node.locks, |locks| match held {
        Some(held) => locks.weaken(txn, key, held),
        None => locks.release_keys(txn, [key]),
    });
    None
}
