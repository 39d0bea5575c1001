//! Keeps the leader state in step with the local replicas.

use super::Evaluator;
use crate::state::range_records::TransactionRecords;
use core_domain::{LogSequenceNumber, RangeId, Timestamp};
use replication::{Observer, RangeDescriptor, RangeRecords};
use std::sync::atomic::Ordering;

impl Observer for Evaluator {
    fn records(&self) -> &'static dyn RangeRecords {
        &TransactionRecords
    }

    fn leadership_gained(&self, _: RangeId, _: u64) {
        self.elections.inc();
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    fn transfer_received(&self, range: RangeId, term: u64) {
        self.node.gates.get(range).accept_offer(term);
    }

    fn leadership_lost(&self, range: RangeId) {
        self.changes.fetch_add(1, Ordering::AcqRel);
        self.node.gates.lose(range, &self.node.locks);
    }

    fn split(&self, left: &RangeDescriptor, right: &RangeDescriptor, led_in: Option<u64>) {
        self.node.gates.split(left, right, led_in);
    }

    fn freezing(&self, frozen: &RangeDescriptor, led_in: Option<u64>) {
        self.node.gates.get(frozen.range).freeze(frozen.generation, led_in, &self.node.locks);
    }

    fn merging(
        &self,
        merged: &RangeDescriptor,
        right: &RangeDescriptor,
        index: LogSequenceNumber,
        led_in: Option<u64>,
    ) {
        self.node.gates.merge(merged, right, index, led_in, &self.node.locks);
    }

    fn installing(&self, range: RangeId, index: LogSequenceNumber, grows: bool) {
        // The snapshot may hide a split, so a copy of a leader's locks would keep a span that is no longer this range's.
        self.node.gates.lose(range, &self.node.locks);
        match grows {
            true => self.node.gates.reset_closed(range, index, Timestamp::ZERO),
            false => self.node.gates.get(range).closed.lock().reset(index, None),
        }
    }

    fn descriptor_changed(&self, _: &RangeDescriptor) {
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    fn rest_ended(
        &self,
        range: RangeId,
        index: LogSequenceNumber,
        closed: Timestamp,
        drawn: Timestamp,
    ) {
        let gate = self.node.gates.get(range);
        gate.closed.lock().raise_as_of(index, closed);
        gate.state.lock().raise(drawn);
    }

    fn removed(&self, range: RangeId) {
        self.changes.fetch_add(1, Ordering::AcqRel);
        self.node.gates.remove(range, &self.node.locks);
    }
}
