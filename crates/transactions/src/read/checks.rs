//! The checks of a read of keys at a leader, before and after it reads the engine.
//!
//! `leader.rs` waits for an obstacle and tries again. `try_read.rs` gives up.

use crate::context::checks::check_threshold;
use crate::context::proposal::Obstacle;
use crate::state::concluded::Concluded;
use crate::state::gate::{Admission, GateState};
use crate::state::hidden::Reading;
use crate::state::intents::{foreign_write, refuse};
use core_domain::{Key, Timestamp};
use storage::Engine;

/// Rule 1: raises `max_ts` to `at`, and checks that no undecided write of `keys` may commit at or below it. The caller
/// takes the values of the keys in `concluded` from there, so those are no obstacle.
pub(super) fn check_before_read(
    state: &mut GateState,
    admission: &Admission,
    keys: &[Key],
    at: Timestamp,
    concluded: &Concluded,
) -> Result<(), Obstacle> {
    state.check_admission(admission)?;
    state.raise(at);
    let in_flight = keys
        .iter()
        .filter(|key| !concluded.covers(key))
        .filter_map(|key| state.flights.on(key))
        .find(|flight| flight.min_commit <= at);
    if let Some(flight) = in_flight {
        return Err(Obstacle::Flight(flight.clone()));
    }
    let mut intents: Vec<_> = keys
        .iter()
        .filter_map(|key| Some((key, state.intents.write_on(key)?)))
        .filter(|(_, write)| write.min_commit <= at)
        .map(|(key, write)| foreign_write(key, write))
        .collect();
    concluded.forgive(&mut intents);
    Ok(refuse(intents)?)
}

/// Checks that the read of `keys` met no version of a large transaction that may commit at or below `at`, and that
/// garbage collection has not passed `at` (rule 16).
pub(super) fn check_after_read(
    engine: &dyn Engine,
    reading: Option<&Reading<'_>>,
    keys: &[Key],
    at: Timestamp,
) -> Result<(), Obstacle> {
    let committing = match reading.zip(keys.first()) {
        Some((reading, key)) => reading.check(key)?,
        None => None,
    };
    check_threshold(engine, at)?;
    committing.map_or(Ok(()), |flight| Err(Obstacle::Flight(flight)))
}
