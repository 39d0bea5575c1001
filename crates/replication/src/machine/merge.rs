//! Applying the commands about boundaries, and taking over the data of a replica whose range was merged away.
//!
//! A merge copies no rows: the frozen right replica has them in the same engine. One batch widens the left
//! descriptor and replaces the right replica's Raft state by a tombstone, so a crash leaves both replicas or one.
//! `store/merge.rs` describes the protocol.

use super::registry::{Slot, Slots, write_tombstone};
use super::spans::SpanMap;
use super::{HostEvent, MachineState, Staged};
use crate::boundary::{self, Boundary, BoundaryCommand, Freeze};
use crate::command::{Applied, Body};
use crate::descriptor::RangeDescriptor;
use crate::error::{ReplicationError, Result, storage_error};
use crate::log::format::Tag;
use crate::log::group::read_record;
use crate::raft_types::LogId;
use crate::snapshot;
use core_domain::probes::CodeProbe;
use core_domain::{Generation, LogSequenceNumber, RangeId, Span};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::WriteBatch;

/// A step of a merge that needs more than its batch. It is alone in that batch.
pub(super) enum MergeStep {
    Freeze,
    Merge { right: RangeDescriptor, freeze: Freeze },
}

/// Whether a frozen range applies `body`: only what changes neither its data nor its span.
pub(super) fn passes_freeze(body: &Body) -> bool {
    match body {
        Body::Noop | Body::Checksum(_) => true,
        Body::Boundary(command) => **command == BoundaryCommand::Thaw,
        Body::Write { .. }
        | Body::Part { .. }
        | Body::Split { .. }
        | Body::UpdateDescriptor(_)
        | Body::Erase { .. } => false,
    }
}

impl MachineState {
    /// All earlier entries are written.
    pub(super) fn stage_boundary(
        &self,
        staged: &mut Staged,
        id: LogId,
        command: BoundaryCommand,
    ) -> Result<Applied> {
        let before = staged.state.descriptor.clone();
        let refused = Ok(Applied::StaleGeneration { current: before.generation });
        let next = Generation(before.generation.0 + 1);
        let start = &before.span.start;
        let mut boundary = Boundary::read(&*self.engine, start)?;
        let after = match command {
            BoundaryCommand::Split { at, right, owners } => {
                let Some((left, right)) = before.split(&at, right) else { return refused };
                Boundary { owners, freeze: None }.write(&mut staged.batch, &at);
                staged.right = Some((right, id.leader_id.term, id.leader_id.node_id));
                Some(left)
            }
            BoundaryCommand::ChangeOwners(change) => {
                boundary.change_owners(&change);
                boundary.write(&mut staged.batch, start);
                None
            }
            BoundaryCommand::Freeze(freeze) => {
                if !boundary.owners.is_empty() || freeze.generation != next {
                    return refused;
                }
                boundary.freeze = Some(freeze.clone());
                boundary.write(&mut staged.batch, start);
                staged.state.freeze = Some(Arc::new(freeze));
                staged.merge = Some(MergeStep::Freeze);
                CodeProbe::RangeFrozen.reach();
                Some(RangeDescriptor { generation: next, ..(*before).clone() })
            }
            BoundaryCommand::Thaw => {
                CodeProbe::RangeThawed.reach();
                boundary.freeze = None;
                boundary.write(&mut staged.batch, start);
                staged.state.freeze = None;
                None
            }
            BoundaryCommand::Merge { right, freeze } => {
                let Some(merged) = before.merge(&right) else { return refused };
                staged.merge = Some(MergeStep::Merge { right, freeze });
                Some(merged)
            }
            BoundaryCommand::AbandonMerge => {
                Some(RangeDescriptor { generation: next, ..(*before).clone() })
            }
        };
        if let Some(after) = after {
            staged.state.descriptor = Arc::new(after);
            staged.descriptor_changed = true;
        }
        Ok(Applied::Ok)
    }

    /// Writes the batch of the entry `id`, after which the range has `descriptor`.
    pub(super) fn write_merge_step(
        &self,
        step: MergeStep,
        mut batch: WriteBatch,
        descriptor: &RangeDescriptor,
        id: LogId,
    ) -> Result<()> {
        let led_in = (id.leader_id.node_id == self.replica).then_some(id.leader_id.term);
        let MergeStep::Merge { right, freeze } = step else {
            self.observer.freezing(descriptor, led_in);
            // Synced: once the range is merged elsewhere, no leader is left to send this entry again.
            return self.write(batch, true);
        };
        let mut slots = self.registry.lock();
        let retired = self.retired.write();
        if *retired {
            return Err(self.is_retired());
        }
        slots.retire(right.range);
        if slots.is_deleted(right.range) || !self.has_frozen(&right, &freeze)? {
            return Err(self.give_up_merge(right.range));
        }
        let start = &descriptor.span.start;
        self.records
            .merge(&*self.engine, &mut batch, start, &right.span.start)
            .map_err(|error| ReplicationError::Storage(error.to_string()))?;
        boundary::record_merge(&mut batch, start, &right);
        write_tombstone(&mut batch, right.range);
        self.observer.merging(descriptor, &right, LogSequenceNumber(id.index), led_in);
        self.engine.write(batch, false).map_err(storage_error)?;
        slots.set(right.range, Slot::Merged);
        {
            let mut spans = self.spans.lock();
            spans.remove(right.range);
            spans.insert(self.range, descriptor.span.clone());
        }
        self.tell(HostEvent::Merged { range: right.range });
        Ok(())
    }

    /// Whether this node has the data of `right` as of `freeze`.
    fn has_frozen(&self, right: &RangeDescriptor, freeze: &Freeze) -> Result<bool> {
        // At startup the right replica may not be open yet.
        snapshot::finish_interrupted(&*self.engine, right.range)?;
        let stored: Option<RangeDescriptor> =
            read_record(&*self.engine, right.range, Tag::Descriptor)?;
        Ok(stored.is_some_and(|stored| stored.span == right.span)
            && Boundary::read(&*self.engine, &right.span.start)?.freeze.as_ref() == Some(freeze))
    }

    /// The right replica has lost its data since it confirmed the freeze, or it is a non-voter that has missed the freeze. Only a
    /// snapshot can replace them.
    fn give_up_merge(&self, right: RangeId) -> ReplicationError {
        let error = ReplicationError::Damaged(format!(
            "{} has absorbed {right}, whose data this node lacks",
            self.range
        ));
        self.needs_snapshot.store(true, Ordering::Release);
        self.tell(HostEvent::Damaged { range: self.range, error: error.clone() });
        error
    }

    /// Reserves the span of `snapshot`. Returns the replicas in it that were merged away: they are retired, and the
    /// installation must delete them.
    ///
    /// # Errors
    /// `Refused` if any other replica overlaps.
    pub(super) fn claim_span(
        &self,
        slots: &mut Slots,
        snapshot: &RangeDescriptor,
    ) -> Result<Vec<RangeDescriptor>> {
        let overlapping = |spans: &SpanMap| -> Vec<(RangeId, Span)> {
            let others = spans.iter().filter(|(range, span)| {
                **range != self.range && !span.is_empty() && span.overlaps(&snapshot.span)
            });
            others.map(|(range, span)| (*range, span.clone())).collect()
        };
        let refuse = |other: RangeId| {
            ReplicationError::Refused(format!(
                "the snapshot of {} overlaps {other}, which has yet to split or to go",
                self.range
            ))
        };
        let others = overlapping(&self.spans.lock());
        let mut replaced = Vec::new();
        for (other, span) in &others {
            slots.replaceable(&*self.engine, *other, snapshot)?.ok_or_else(|| refuse(*other))?;
            slots.retire(*other);
            // Again: it may have applied a split in between.
            let old = slots.replaceable(&*self.engine, *other, snapshot)?;
            replaced.push(old.filter(|old| old.span == *span).ok_or_else(|| refuse(*other))?);
        }
        let mut spans = self.spans.lock();
        if let Some((new, _)) = overlapping(&spans).into_iter().find(|now| !others.contains(now)) {
            return Err(refuse(new));
        }
        for old in &replaced {
            slots.set(old.range, Slot::Merged);
            spans.remove(old.range);
        }
        spans.insert(self.range, snapshot.span.clone());
        Ok(replaced)
    }
}

/// Deletes the replicas that [`MachineState::claim_span`] has returned.
pub(super) fn deletion_of(replaced: &[RangeDescriptor]) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for old in replaced {
        snapshot::delete_span(&mut batch, &old.span);
        write_tombstone(&mut batch, old.range);
    }
    batch
}
