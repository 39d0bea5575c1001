//! The state machines of one node, by range.
//!
//! All replicas share one engine, and a merge gives the data of one replica to another. The registry's lock decides
//! between that and everything else that opens, replaces or deletes the same data. It is taken before a machine's
//! `retired`, and that before the node's `spans`.

use super::{Machine, MachineState};
use crate::boundary::{Boundary, Freeze};
use crate::descriptor::RangeDescriptor;
use crate::error::Result;
use crate::log::format::{self, Tag};
use crate::log::group::read_record;
use core_domain::{RangeId, ReplicaId};
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Weak;
use storage::{Cf, EngineReader, WriteBatch};

#[derive(Default)]
pub struct Registry(Mutex<Slots>);

#[derive(Default)]
pub struct Slots(HashMap<RangeId, Slot>);

pub(super) enum Slot {
    Open(Weak<MachineState>),
    /// The store is deleting the replica's data, or has.
    Deleted,
    /// Another replica has taken over the data. The range never comes back.
    Merged,
}

impl Registry {
    pub fn lock(&self) -> MutexGuard<'_, Slots> {
        self.0.lock()
    }
}

impl Slots {
    /// Call it before deleting a replica's data. False: they belong to another replica by now.
    pub fn begin_deletion(&mut self, range: RangeId) -> bool {
        if self.is_merged(range) {
            return false;
        }
        self.set(range, Slot::Deleted);
        true
    }

    /// Whether `range` was merged away since this process started.
    pub fn is_merged(&self, range: RangeId) -> bool {
        matches!(self.0.get(&range), Some(Slot::Merged))
    }

    /// Whether the left replica on this node may yet apply the merge, and then needs the frozen replica's data.
    pub fn awaits_merge(&self, freeze: &Freeze) -> bool {
        let left = self.machine(freeze.left);
        left.is_some_and(|left| left.descriptor().generation <= freeze.left_generation)
    }

    /// The descriptor of the replica of `range` on this node, if a snapshot of `snapshot` may replace that replica.
    pub fn replaceable(
        &self,
        engine: &dyn EngineReader,
        range: RangeId,
        snapshot: &RangeDescriptor,
    ) -> Result<Option<RangeDescriptor>> {
        let stored: Option<RangeDescriptor> = read_record(engine, range, Tag::Descriptor)?;
        let Some(old) = stored.filter(|old| snapshot.supersedes(old) && !self.is_deleted(range))
        else {
            return Ok(None);
        };
        let freeze = Boundary::read(engine, &old.span.start)?.freeze;
        let is_needed = freeze
            .is_some_and(|freeze| freeze.left != snapshot.range && self.awaits_merge(&freeze));
        Ok((!is_needed).then_some(old))
    }

    pub(super) fn is_deleted(&self, range: RangeId) -> bool {
        matches!(self.0.get(&range), Some(Slot::Deleted))
    }

    pub(super) fn set(&mut self, range: RangeId, slot: Slot) {
        self.0.insert(range, slot);
    }

    /// Waits for the write in progress of the range's machine, and allows it no other.
    pub(super) fn retire(&self, range: RangeId) {
        if let Some(machine) = self.machine(range) {
            machine.retire();
        }
    }

    fn machine(&self, range: RangeId) -> Option<Machine> {
        match self.0.get(&range)? {
            Slot::Open(machine) => machine.upgrade().map(Machine),
            Slot::Deleted | Slot::Merged => None,
        }
    }
}

/// The tombstone of a range that was merged away: no replica of it is ever created again.
pub const MERGED_TOMBSTONE: ReplicaId = ReplicaId(u64::MAX);

/// Replaces the Raft state of a range that was merged away by its tombstone.
pub fn write_tombstone(batch: &mut WriteBatch, range: RangeId) {
    let next = RangeId(range.0 + 1);
    batch.delete_range(Cf::Raft, format::range_start(range), format::range_start(next));
    batch.put(Cf::Raft, format::key(range, Tag::Tombstone), format::seal(&MERGED_TOMBSTONE));
}
