//! A row lock that nobody is in the way of: no future, no request.
//!
//! The same steps as in `lock.rs`. Whatever would make that one wait, look twice or refuse makes this one give up,
//! without the lock.

use crate::group::Group;
use crate::lock_table::Acquired;
use crate::node_state::NodeState;
use crate::state::gate::Admission;
use crate::state::hidden::fates;
use core_domain::{Key, LockMode, LockedValue, Timestamp, TxnId};
use replication::Leadership;
use storage::mvcc::PointReader;

/// Locks `key`, which `txn` holds in the mode `held` or not at all, if its newest version is `acceptable`.
pub(crate) fn try_lock(
    node: &NodeState,
    group: &dyn Group,
    txn: TxnId,
    key: &Key,
    (mode, held): (LockMode, Option<LockMode>),
    acceptable: impl FnOnce(&LockedValue) -> bool,
) -> Option<LockedValue> {
    let leadership = group.leadership();
    let Leadership::Serving { term } = leadership else { return None };
    let admission = Admission { term, descriptor: group.descriptor() };
    if key.is_advisory() || mode == LockMode::Unchanged || !admission.descriptor.span.contains(key)
    {
        return None;
    }
    let _span = telemetry::trace::span("lock").with("shanghai.range", group.range().0);
    let gate = node.gates.get(group.range());
    gate.sampler.note_key(key);
    let view = {
        let mut state = gate.state.lock();
        let is_taken = state.flights.on(key).is_some() || state.intents.on(key).is_some();
        if !state.serves(&admission)
            || is_taken
            || state.fences.admit(txn, [key].into_iter()).is_err()
        {
            return None;
        }
        let mut locks = node.locks.lock();
        // Otherwise the lock was lost, or an abandoned request has taken it.
        let is_as_expected =
            locks.holds(txn, key, held.unwrap_or(LockMode::KeyShare)) == held.is_some();
        if !is_as_expected
            || !matches!(locks.acquire(txn, key, mode, false, node.expiry()), Acquired::Granted)
        {
            return None;
        }
        state.raise(Timestamp(txn.0));
        state.load.own += 1;
        state.view(None)
    };
    let reading = view.reading(Timestamp::MAX);
    let mut reader = PointReader::new(&*node.engine, 1).with(fates(&reading));
    let newest = reader.newest(key);
    let there_since = reader.there_since();
    let is_undecided = reading.as_ref().is_some_and(|reading| reading.take_met().is_some());
    let still = group.leadership() == leadership
        && group.descriptor().generation == admission.descriptor.generation;
    if let (Ok(newest), true, false) = (newest, still, is_undecided) {
        let committed_at = newest.as_ref().map_or(Timestamp::ZERO, |version| version.commit);
        let value = newest.and_then(|version| version.value);
        let there_since = there_since.filter(|_| value.is_some()).unwrap_or(committed_at);
        let locked = LockedValue::Locked { value, committed_at, there_since };
        if acceptable(&locked) {
            return Some(locked);
        }
    }
    // If it has gone along to another leader, it goes with its transaction.
    let _ = gate.free(&node.locks, |locks| match held {
        Some(held) => locks.weaken(txn, key, held),
        None => locks.release_keys(txn, [key]),
    });
    None
}
