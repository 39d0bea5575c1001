//! A row lock that nobody is in the way of: no future, no request.
//!
//! The same steps as in `lock.rs`. Whatever would make that one wait, look twice or refuse makes this one give up,
//! without the lock.

use super::lock_table::Acquired;
use crate::evaluate::group::Group;
use crate::evaluate::state::hidden::fates;
use crate::evaluate::{Admission, Evaluator};
use crate::range::replica::Leadership;
use core_domain::{Key, LockMode, LockedValue, Timestamp, TxnId};
use storage::mvcc::{PointReader, Version};

impl Evaluator {
    /// The newest version of a row that is there since `shown_at` at the latest. `txn` does not hold it yet.
    pub fn try_lock(
        &self,
        group: &dyn Group,
        txn: TxnId,
        key: &Key,
        mode: LockMode,
        shown_at: Timestamp,
    ) -> Option<LockedValue> {
        let leadership = group.leadership();
        let Leadership::Serving { term } = leadership else { return None };
        let admission = Admission { term, descriptor: group.descriptor() };
        if key.is_advisory() || !admission.descriptor.span.contains(key) {
            return None;
        }
        let gate = self.gate(group.range());
        let view = {
            let mut state = gate.state.lock();
            let is_taken = state.flights.on(key).is_some() || state.intents.on(key).is_some();
            if !state.serves(&admission)
                || is_taken
                || state.fences.admit(txn, [key].into_iter()).is_err()
            {
                return None;
            }
            let mut locks = self.locks.lock();
            if locks.holds(txn, key, LockMode::KeyShare)
                || !matches!(locks.acquire(txn, key, mode, false, self.expiry()), Acquired::Granted)
            {
                return None;
            }
            state.raise(Timestamp(txn.0));
            state.load.own += 1;
            state.view(None)
        };
        let reading = view.reading(Timestamp::MAX);
        let mut reader = PointReader::new(&*self.engine, 1).with(fates(&reading));
        let newest = reader.newest(key).ok().flatten();
        let there_since = reader.there_since();
        let is_undecided = reading.as_ref().is_some_and(|reading| reading.take_met().is_some());
        let still = group.leadership() == leadership
            && group.descriptor().generation == admission.descriptor.generation;
        if let Some(Version { value: Some(value), commit: committed_at, .. }) = newest
            && let there_since = there_since.unwrap_or(committed_at)
            && there_since <= shown_at
            && still
            && !is_undecided
        {
            return Some(LockedValue::Locked { value: Some(value), committed_at, there_since });
        }
        // If it has gone along to another leader, it goes with its transaction.
        let _ = gate.free(&self.locks, |locks| locks.release_keys(txn, [key]));
        None
    }
}
