//! Tells that a key has no new version, or that a transaction has no status record, without reading.
//!
//! Keys share slots by their hashes, and a slot has the highest timestamp of any of its keys. So "unwritten" is certain, and the
//! opposite only likely.

use crate::keyspace::{append_key, txn_timestamp};
use core_domain::hash::FastState;
use core_domain::{Key, Timestamp};
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};

/// Far more than the keys that a node writes during a short transaction, and few enough for a core's own cache.
const SLOTS: usize = 1 << 14;

pub(super) struct WriteFilter {
    slots: Box<[AtomicU64]>,
    hasher: FastState,
}

/// It knows the versions that were written before it was made.
pub struct RecentWrites<'a> {
    filter: &'a WriteFilter,
    /// Whatever is older may have been written before the engine was opened.
    opened_at: Timestamp,
    /// Of the versions of large transactions, which the filter lacks.
    newest_part: Timestamp,
    /// Of all versions that were written since the engine was opened.
    newest: Timestamp,
    groups: Vec<u8>,
}

impl Default for WriteFilter {
    fn default() -> Self {
        let slots = (0..SLOTS).map(|_| AtomicU64::new(0)).collect();
        Self { slots, hasher: FastState::default() }
    }
}

impl WriteFilter {
    /// Writers must take turns. A status record counts with its whole key, and the start of its transaction.
    pub fn note(&self, groups: &[u8], at: Timestamp) {
        let slot = self.slot(groups);
        slot.store(slot.load(Ordering::Relaxed).max(at.0), Ordering::Relaxed);
    }

    pub fn reader(
        &self,
        opened_at: Timestamp,
        newest_part: Timestamp,
        newest: Timestamp,
    ) -> RecentWrites<'_> {
        RecentWrites { filter: self, opened_at, newest_part, newest, groups: Vec::new() }
    }

    fn slot(&self, groups: &[u8]) -> &AtomicU64 {
        &self.slots[self.hasher.hash_one(groups) as usize % SLOTS]
    }
}

impl RecentWrites<'_> {
    /// Whether `key` is known to have no version above `at`, committed or not.
    pub fn is_unwritten_since(&mut self, key: &Key, at: Timestamp) -> bool {
        if at < self.opened_at.max(self.newest_part) {
            return false;
        }
        if self.newest <= at {
            return true;
        }
        self.groups.clear();
        append_key(&mut self.groups, key.as_slice());
        self.filter.slot(&self.groups).load(Ordering::Relaxed) <= at.0
    }

    /// Whether this key of [`Cf::Txn`](crate::Cf::Txn) is known to have no record.
    pub fn lacks_record(&self, txn_key: &[u8]) -> bool {
        let start = txn_timestamp(txn_key);
        self.opened_at < start && self.filter.slot(txn_key).load(Ordering::Relaxed) < start.0
    }
}
