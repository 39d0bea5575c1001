//! The values that a session has taken from sequences.

use super::SessionCore;
use catalog::{Oid, SequenceDescriptor};
use executor::sequence::{Origin, Sequences, Taken};
use std::sync::Arc;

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

impl SessionCore {
    pub(crate) fn note_origin(&self, sequence: Oid, taken: Taken) {
        let origins = &mut self.sequence_use.lock().origins;
        if origins.iter().all(|(known, _)| *known != sequence) {
            origins.push((sequence, taken.origin));
        }
    }

    pub(crate) fn note_own_setval(&self, sequence: Oid) {
        let origins = &mut self.sequence_use.lock().origins;
        if let Some((_, origin)) = origins.iter_mut().find(|(known, _)| *known == sequence) {
            origin.resets.all += 1;
        }
    }

    /// The session's next value of a sequence, if that is in memory.
    pub(crate) fn take_value(
        &self,
        sequences: &Sequences,
        sequence: &Arc<SequenceDescriptor>,
    ) -> Option<Taken> {
        let mut memory = self.sequences.lock();
        while let Some(at) = memory.unused.iter().position(|(oid, _)| *oid == sequence.oid) {
            let (_, taken) = memory.unused.remove(at);
            if sequences.is_current(sequence, taken) {
                return Some(taken);
            }
        }
        sequences.take(sequence)
    }

    /// For `currval` and `lastval`.
    pub(crate) fn note_nextval(&self, sequence: Oid, value: i64) {
        let mut memory = self.sequences.lock();
        memory.current.insert(sequence, value);
        memory.last = Some(sequence);
    }
}
