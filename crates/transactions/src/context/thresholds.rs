//! Checks against the garbage collection threshold (rule 16).

use super::RangeContext;
use super::checks::check_threshold;
use crate::request::RangeError;
use core_domain::version::Feature;
use core_domain::{KvError, Timestamp, TxnId};

impl RangeContext<'_> {
    /// Refuses a read below the threshold. To be asked after its cursor was pinned.
    pub(crate) fn refuse_old(&self, at: Timestamp) -> Result<(), RangeError> {
        check_threshold(self.engine(), at)
    }

    /// Fences before this stop no writer, even after the cluster version has risen.
    pub(crate) fn fence_expiry(&self) -> Timestamp {
        self.oldest_writer().min(self.engine().garbage().marks().records)
    }

    /// Transactions that began before this can no longer write.
    fn oldest_writer(&self) -> Timestamp {
        let marks = self.engine().garbage().marks();
        // The previous release drops fences by the threshold.
        if self.group.allows(Feature::IdleWriters) { marks.records } else { marks.threshold }
    }

    /// Refuses writes of a transaction whose status record may have expired. Call it after looking for that record.
    pub(crate) fn refuse_forgotten(&self, txn: TxnId) -> Result<(), KvError> {
        let began = Timestamp(txn.0);
        if began < self.engine().garbage().threshold() && began < self.oldest_writer() {
            return Err(KvError::SnapshotTooOld { at: began });
        }
        Ok(())
    }

    /// A timestamp that the versions of `txn` must lie above, or zero if its start ensures that. Tombstones up to the threshold
    /// may be gone here, and still be on other replicas. Call it after reading the keys.
    pub(crate) fn collected_since(&self, txn: TxnId) -> Timestamp {
        let threshold = self.engine().garbage().threshold();
        if Timestamp(txn.0) < threshold { threshold } else { Timestamp::ZERO }
    }

    /// Whether a key that was locked at the version `seen`, and has no version now, may have lost only its tombstone. The lock,
    /// which the caller checks too, proves that it was not written meanwhile (rule 3).
    pub(crate) fn was_collected(&self, seen: Timestamp) -> bool {
        seen <= self.engine().garbage().threshold()
    }
}
