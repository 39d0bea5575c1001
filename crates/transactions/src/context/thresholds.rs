//! Checks against the garbage collection threshold (rule 16).

use super::RangeContext;
use super::checks::check_threshold;
use crate::request::RangeError;
use core_domain::{KvError, Timestamp, TxnId};

impl RangeContext<'_> {
    /// Refuses a read below the threshold. To be asked after its cursor was pinned.
    pub(crate) fn refuse_old(&self, at: Timestamp) -> Result<(), RangeError> {
        check_threshold(self.engine(), at)
    }

    /// Refuses writes of a transaction that nobody protects any more. Its status record may have
    /// expired; and as every commit is above its transaction's beginning, none is ever below the
    /// threshold, where tombstones that it would have to be above are gone. To be asked after the
    /// record was looked for.
    pub(crate) fn refuse_forgotten(&self, txn: TxnId) -> Result<(), KvError> {
        let began = Timestamp(txn.0);
        match began >= self.engine().garbage().threshold() {
            true => Ok(()),
            false => Err(KvError::SnapshotTooOld { at: began }),
        }
    }

    /// Whether a key that was at `seen` when `txn` locked it, and has no version now, lost only its
    /// tombstone since. Whatever else was written after `txn` began is above the threshold.
    pub(crate) fn was_collected(&self, txn: TxnId, seen: Timestamp) -> bool {
        let threshold = self.engine().garbage().threshold();
        seen <= threshold && Timestamp(txn.0) >= threshold
    }
}
