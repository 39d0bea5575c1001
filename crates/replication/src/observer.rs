//! What the layer above hears of its ranges: it keeps locks, reads' marks and entries in flight
//! per range, and those follow leadership and splits.

use crate::descriptor::RangeDescriptor;
use crate::records::{NoRecords, RangeRecords};
use core_domain::{LogSequenceNumber, RangeId, Timestamp};

/// Called from the replica's own tasks: answer quickly, never block, never call back into the
/// replica and wait.
pub trait Observer: Send + Sync + 'static {
    /// How to split, merge and read the records that this layer stores per range.
    fn records(&self) -> &'static dyn RangeRecords;

    /// The replica here began to lead in `term`. It serves once its first entry of that term is
    /// applied ([`crate::Replica::leadership`]).
    fn leadership_gained(&self, range: RangeId, term: u64) {
        let _ = (range, term);
    }

    /// The replica here no longer leads: its locks and entries in flight are void.
    fn leadership_lost(&self, range: RangeId) {
        let _ = range;
    }

    /// The leader of `term` has stopped serving, and asks the replica here to campaign.
    fn transfer_received(&self, range: RangeId, term: u64) {
        let _ = (range, term);
    }

    /// The replica here rested at entry `index`, and has everything up to `closed`. If it leads, nothing may commit at or below
    /// `drawn` any more: others may come to hear that so much is closed.
    fn rest_ended(
        &self,
        range: RangeId,
        index: LogSequenceNumber,
        closed: Timestamp,
        drawn: Timestamp,
    ) {
        let _ = (range, index, closed, drawn);
    }

    /// Called while a split is being applied, before either half serves again: divide what is kept
    /// per range (protocol.md, rule 9). `led_in` is the term of the split, if the replica here led it.
    fn split(&self, left: &RangeDescriptor, right: &RangeDescriptor, led_in: Option<u64>) {
        let _ = (left, right, led_in);
    }

    /// Called before a freeze is written: the range evaluates nothing until it is thawed. `led_in` is as for a split.
    fn freezing(&self, frozen: &RangeDescriptor, led_in: Option<u64>) {
        let _ = (frozen, led_in);
    }

    /// Called before the merge in entry `index` is written: combine what is kept per range (rule 10).
    fn merging(
        &self,
        merged: &RangeDescriptor,
        right: &RangeDescriptor,
        index: LogSequenceNumber,
        led_in: Option<u64>,
    ) {
        let _ = (merged, right, index, led_in);
    }

    /// Called before a snapshot up to entry `index` is installed, which may skip merges. `grows`: it has keys that the
    /// replica did not have.
    fn installing(&self, range: RangeId, index: LogSequenceNumber, grows: bool) {
        let _ = (range, index, grows);
    }

    /// The applied descriptor changed: membership or span.
    fn descriptor_changed(&self, descriptor: &RangeDescriptor) {
        let _ = descriptor;
    }

    /// The replica of this range was removed from this node.
    fn removed(&self, range: RangeId) {
        let _ = range;
    }
}

/// Hears nothing: for tools and tests.
#[derive(Debug, Default)]
pub struct Deaf;

impl Observer for Deaf {
    fn records(&self) -> &'static dyn RangeRecords {
        &NoRecords
    }
}
