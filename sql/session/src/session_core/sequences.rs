//! The values that a session has taken from sequences.
//!
//! Far from the oracle, a statement takes several ordered values with one request. A reserved value would be out of order if the
//! statement could have learned of a later one, so all reservations end when it calls a function that waits, runs a nested
//! statement or locks a newer version of a row, and when it ends itself.

use super::SessionCore;
use super::volatile::SequenceValue;
use catalog::{Oid, SequenceDescriptor};
use core_domain::{KvStore, KvTransaction};
use executor::sequence::ordered::{self, Reservation};
use executor::sequence::{Origin, Sequences, Source, Taken};
use std::collections::HashMap;
use std::sync::Arc;

/// Each reservation of a statement is so many times as large as the one before, up to a limit.
const RESERVATION_GROWTH: u64 = 4;
const RESERVATION_MAX: u64 = 16_384;

#[derive(Default)]
pub(crate) struct SessionSequences {
    /// What `currval` and `lastval` remember.
    pub current: HashMap<u32, i64>,
    pub last: Option<u32>,
    /// Values that a short path has taken before it gave up, in their order.
    pub unused: Vec<(u32, Taken)>,
    /// At most one for each sequence.
    reservations: Vec<Reservation>,
    /// A table without a primary key, and the ids that were reserved for the statement's rows.
    pub row_ids: Option<(Oid, std::ops::Range<i64>)>,
    /// For how many rows the statement is about to compute defaults.
    pub rows_expected: u64,
}

/// What a session's consistency level asks of sequences.
#[derive(Clone, Copy, Default)]
pub(crate) struct SequenceOrder {
    pub is_strong: bool,
    pub by_quorum: bool,
}

/// Ends the session's reservations when it is dropped.
pub(crate) struct Reserving(pub Arc<SessionCore>);

impl Drop for Reserving {
    fn drop(&mut self) {
        self.0.end_reservations();
    }
}

/// What the running transaction has to do with sequences.
#[derive(Default)]
pub(crate) struct SequenceUse {
    /// Of the first value that it took from each sequence's blocks.
    pub origins: Vec<(Oid, Origin)>,
    pub is_provisional: bool,
}

impl SequenceUse {
    pub(crate) fn sequences(&self) -> impl Iterator<Item = Oid> {
        self.origins.iter().map(|(oid, _)| *oid)
    }
}

impl SessionSequences {
    fn end_reservations(&mut self) {
        self.reservations.clear();
        (self.rows_expected, self.row_ids) = (0, None);
    }
}

impl SessionCore {
    /// The transaction has got this value from a committed sequence.
    pub(crate) fn note_taken(&self, sequence: Oid, taken: Taken) {
        self.note_origin(sequence, taken.origin);
        self.record_value(SequenceValue { sequence, value: taken.value, origin: taken.origin });
    }

    pub(crate) fn note_origin(&self, sequence: Oid, origin: Origin) {
        let origins = &mut self.sequence_use.lock().origins;
        if origins.iter().all(|(known, _)| *known != sequence) {
            origins.push((sequence, origin));
        }
    }

    pub(crate) fn note_own_setval(&self, sequence: Oid) {
        let origins = &mut self.sequence_use.lock().origins;
        if let Some((_, origin)) = origins.iter_mut().find(|(known, _)| *known == sequence) {
            origin.resets.all += 1;
        }
    }

    pub(crate) fn source_of(
        &self,
        sequence: &SequenceDescriptor,
        order: SequenceOrder,
        kv: &dyn KvStore,
        txn: &dyn KvTransaction,
    ) -> Source {
        // On a single node the order costs nothing, so all levels have it.
        let is_ordered = ordered::can_order(kv, sequence)
            && (order.is_strong && !self.sequence_use.lock().is_provisional
                || !txn.summary().is_distributed);
        if is_ordered { Source::Oracle { by_quorum: order.by_quorum } } else { Source::Node }
    }

    /// A node's own ids are in order for a table that no other node writes.
    pub(crate) fn row_id_source(
        &self,
        table: &catalog::TableDescriptor,
        order: SequenceOrder,
        kv: &dyn KvStore,
        txn: &dyn KvTransaction,
    ) -> Source {
        let is_ordered = order.is_strong
            && !catalog::temporary::is_temporary(table.oid)
            && txn.summary().is_distributed
            && kv.has_counters()
            && !self.sequence_use.lock().is_provisional;
        if is_ordered { Source::Oracle { by_quorum: order.by_quorum } } else { Source::Node }
    }

    /// The session's next value of a sequence, if that is in memory.
    pub(crate) fn take_value(
        &self,
        sequences: &Sequences,
        sequence: &Arc<SequenceDescriptor>,
        source: Source,
        txn: &dyn KvTransaction,
    ) -> Option<Taken> {
        let mut memory = self.sequences.lock();
        while let Some(at) = memory.unused.iter().position(|(oid, _)| *oid == sequence.oid) {
            let (_, taken) = memory.unused.remove(at);
            if sequences.is_current(sequence, taken)
                && taken.is_ordered() == (source != Source::Node)
            {
                return Some(taken);
            }
        }
        let Source::Oracle { by_quorum } = source else { return sequences.take(sequence) };
        match memory.reservations.iter_mut().find(|own| own.sequence() == sequence.oid) {
            Some(reservation) if txn.summary().newest_met <= reservation.taken_at => {
                reservation.take()
            }
            Some(_) => {
                memory.end_reservations();
                None
            }
            None if by_quorum => None,
            None => sequences.take_ordered(sequence),
        }
    }

    /// How many values the statement's next request should ask for.
    pub(crate) fn reservation_size(&self, sequence: Oid) -> u64 {
        let memory = self.sequences.lock();
        let last = memory.reservations.iter().find(|own| own.sequence() == sequence);
        let grown = last.map_or(1, |last| last.size * RESERVATION_GROWTH);
        grown.max(memory.rows_expected).min(RESERVATION_MAX)
    }

    pub(crate) fn keep_reservation(&self, reservation: Reservation, _: &Reserving) {
        let reservations = &mut self.sequences.lock().reservations;
        reservations.retain(|own| own.sequence() != reservation.sequence());
        reservations.push(reservation);
    }

    pub(crate) fn end_reservations(&self) {
        self.sequences.lock().end_reservations();
    }

    /// The client's statement has ended. A later one must not get its ordered values.
    pub(crate) fn drop_ordered_values(&self) {
        self.sequences.lock().unused.retain(|(_, taken)| !taken.is_ordered());
    }

    /// For `currval` and `lastval`.
    pub(crate) fn note_nextval(&self, sequence: Oid, value: i64) {
        let mut memory = self.sequences.lock();
        memory.current.insert(sequence, value);
        memory.last = Some(sequence);
    }
}
