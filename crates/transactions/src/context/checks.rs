//! Checks that reads, locks and commits share. None of them waits, so the synchronous paths call them too.

use super::proposal::Obstacle;
use crate::group::Group;
use crate::request::RangeError;
use crate::state::gate::{Admission, Gate, GateState};
use core_domain::{Key, KvError, Timestamp};
use replication::Leadership;
use storage::Engine;

impl GateState {
    /// Rule 2: this state belongs to the term and generation in which the request was admitted.
    pub fn check_admission(&self, admission: &Admission) -> Result<(), Obstacle> {
        if self.serves(admission) { Ok(()) } else { Err(Obstacle::Moved) }
    }

    /// As `check_admission`, and no proposal is in flight on `keys` (rule 1).
    pub fn check_latches<'k>(
        &self,
        admission: &Admission,
        keys: impl Iterator<Item = &'k Key>,
    ) -> Result<(), Obstacle> {
        self.check_admission(admission)?;
        self.latched(keys).map_or(Ok(()), |flight| Err(Obstacle::Flight(flight)))
    }
}

/// Rule 13, after the newest versions or the status records of `keys` were read without the gate's lock: they are durable. A range's
/// only replica writes them before it syncs. Its flight may have begun after the check of the latches.
pub(crate) fn check_durable<'k>(
    gate: &Gate,
    admission: &Admission,
    keys: impl Iterator<Item = &'k Key>,
) -> Result<(), Obstacle> {
    if admission.descriptor.replicas.len() > 1 {
        return Ok(());
    }
    let state = gate.state.lock();
    // The outcome that a lingering flight writes follows from durable intents.
    let unsynced = keys.filter_map(|key| state.flights.on(key)).find(|flight| !flight.lingers());
    unsynced.map_or(Ok(()), |flight| Err(Obstacle::Flight(flight.clone())))
}

/// Admits a request for `key` if this replica holds the lease of its range.
pub(crate) fn admit_by_lease(group: &dyn Group, key: &Key) -> Option<Admission> {
    let Leadership::Serving { term } = group.leadership() else { return None };
    let descriptor = group.descriptor();
    descriptor.span.contains(key).then_some(Admission { term, descriptor })
}

/// Rule 1, after reading: the lease and the generation are still those of `admission`.
pub(crate) fn holds_lease(group: &dyn Group, admission: &Admission) -> bool {
    group.leadership() == (Leadership::Serving { term: admission.term })
        && keeps_generation(group, admission)
}

pub(super) fn keeps_generation(group: &dyn Group, admission: &Admission) -> bool {
    group.descriptor().generation == admission.descriptor.generation
}

/// Rule 16: refuses a read below the garbage collection threshold. Call it after the read has pinned its iterator.
pub(crate) fn check_threshold(engine: &dyn Engine, at: Timestamp) -> Result<(), RangeError> {
    if at < engine.garbage().threshold() {
        return Err(KvError::SnapshotTooOld { at }.into());
    }
    Ok(())
}
