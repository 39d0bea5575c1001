//! The leader state of every range with a replica on this node, and how it follows splits and merges.

use super::closed::Closing;
use super::closing_disk::ClosingDisk;
use super::gate::Gate;
use crate::group::Group;
use crate::lock_table::LockTable;
use core_domain::hash::HashMap;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{KvResult, LogSequenceNumber, RangeId, Timestamp};
use parking_lot::{Mutex, RwLock};
use replication::RangeDescriptor;
use std::sync::Arc;
use storage::Engine;

pub(crate) struct Gates {
    by_range: RwLock<HashMap<RangeId, Arc<Gate>>>,
    closings: ClosingDisk,
    /// Held while a span of locks passes from one gate to another.
    reshaping: Mutex<()>,
}

impl Gates {
    pub fn open(engine: Arc<dyn Engine>) -> Self {
        Self {
            by_range: RwLock::default(),
            closings: ClosingDisk::open(engine),
            reshaping: Mutex::default(),
        }
    }

    /// Creates the range's state on first use.
    pub fn get(&self, range: RangeId) -> Arc<Gate> {
        if let Some(gate) = self.by_range.read().get(&range) {
            return gate.clone();
        }
        let new = || Gate::new(range, self.closings.recalled(range));
        self.by_range.write().entry(range).or_insert_with(new).clone()
    }

    pub fn existing(&self, range: RangeId) -> Option<Arc<Gate>> {
        self.by_range.read().get(&range).cloned()
    }

    /// Calls `visit` with all gates, in the order of their ranges. No split or merge moves locks between them meanwhile.
    pub fn with_all<T>(&self, visit: impl FnOnce(&[Arc<Gate>]) -> T) -> T {
        let _still = self.reshaping.lock();
        let mut gates: Vec<Arc<Gate>> = self.by_range.read().values().cloned().collect();
        gates.sort_unstable_by_key(|gate| gate.range);
        visit(&gates)
    }

    /// The local replica of `range` has stopped leading.
    pub fn lose(&self, range: RangeId, locks: &Mutex<LockTable>) {
        if let Some(gate) = self.by_range.read().get(&range) {
            gate.lose(locks);
        }
    }

    /// The local replica of `range` was removed.
    pub fn remove(&self, range: RangeId, locks: &Mutex<LockTable>) {
        if let Some(gate) = self.by_range.write().remove(&range) {
            gate.lose(locks);
        }
    }

    /// Rule 9: the right half gets a copy of the range's state. Locks are kept by key and stay where they are.
    pub fn split(&self, left: &RangeDescriptor, right: &RangeDescriptor, led_in: Option<u64>) {
        // First: it may wait for the disk, and once the state in memory is split, requests wait too.
        if let Err(error) = self.closings.split(left.range, right.range) {
            tracing::warn!(range = %right.range, %error, "failed to persist closed timestamps");
        }
        let spans = [&left.span, &right.span];
        let _reshaping = self.reshaping.lock();
        let gate = self.get(right.range);
        gate.inherit(&self.get(left.range), left.generation, spans, led_in);
    }

    /// See [`replication::Observer::merging`].
    pub fn merge(
        &self,
        merged: &RangeDescriptor,
        right: &RangeDescriptor,
        index: LogSequenceNumber,
        led_in: Option<u64>,
        locks: &Mutex<LockTable>,
    ) {
        let (left_gate, right_gate) = (self.get(merged.range), self.get(right.range));
        let closed_right = right_gate.closed.lock().upto_generation(right.generation);
        let closed_left = left_gate.closed.lock().upto_generation(merged.generation);
        let closed = match is_planted(PlantedBug::MergeKeepsLeftClosed) {
            false => closed_left.min(closed_right),
            true => closed_left,
        };
        self.reset_closed(merged.range, index, closed);
        let _reshaping = self.reshaping.lock();
        left_gate.absorb(&right_gate, merged, &right.span, led_in, locks);
    }

    /// From the entry `index` on, `range` has keys that its earlier closed timestamps say nothing about. All its keys are
    /// closed up to `upto`.
    pub fn reset_closed(&self, range: RangeId, index: LogSequenceNumber, upto: Timestamp) {
        self.get(range).closed.lock().reset(index, Some(upto));
        if let Err(error) = self.closings.lower(range, upto) {
            tracing::warn!(%range, %error, "failed to persist closed timestamps");
        }
    }

    /// Up to where this replica answers reads by itself; zero: not at all.
    pub fn closed(&self, group: &dyn Group) -> Timestamp {
        let applied = match is_planted(PlantedBug::ServesBeforeApplied) {
            false => group.applied_index(),
            true => LogSequenceNumber(u64::MAX),
        };
        let at_rest = group.closed_at_rest();
        let gate = self.get(group.range());
        let mut closed = gate.closed.lock();
        closed.raise_as_of(applied, at_rest.unwrap_or_default());
        closed.upto(applied)
    }

    /// Writes down up to where `groups`, all that are here, answer by themselves: the node's next life
    /// begins with that. Waits for the disk.
    ///
    /// # Errors
    /// Of the disk.
    pub fn save_closed<'g>(&self, groups: impl Iterator<Item = &'g dyn Group>) -> KvResult<()> {
        self.closings.save(groups.filter_map(|group| {
            let at = self.closed(group);
            // Read after: what that depends on is among these.
            let index = group.applied_index();
            let (range, generation) = (group.range(), group.descriptor().generation);
            (at > Timestamp::ZERO).then_some(Closing { range, generation, index, at })
        }))
    }

    /// The highest closed timestamp that was read from disk at startup.
    pub fn closed_before_start(&self) -> Timestamp {
        self.closings.newest_recalled()
    }
}
