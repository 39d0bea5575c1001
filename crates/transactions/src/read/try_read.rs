//! A read of one key that has nothing to wait for: no future, no request.
//!
//! The same steps as in `read.rs`, in the same order. Whatever would make that one wait or look
//! twice (a lease to confirm, a flight, an intent, keys that moved), or refuse
//! to answer (a snapshot too old), makes this one give up.

use crate::group::Group;
use crate::node_state::NodeState;
use crate::state::gate::Admission;
use crate::state::hidden::fates;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, Timestamp};
use replication::Leadership;
use storage::mvcc::{PointReader, Version};

/// The version of `key` at `at`; `None`: ask in the ordinary way.
pub(crate) fn try_get(
    node: &NodeState,
    group: &dyn Group,
    key: &Key,
    at: Timestamp,
) -> Option<Option<Version>> {
    let leadership = group.leadership();
    let Leadership::Serving { term } = leadership else { return None };
    let admission = Admission { term, descriptor: group.descriptor() };
    if !admission.descriptor.span.contains(key) {
        return None;
    }
    let _span = telemetry::trace::span("get").with("shanghai.range", group.range().0);
    let gate = node.gates.get(group.range());
    gate.sampler.note_key(key);
    let view = {
        let mut state = gate.state.lock();
        let in_flight = state.flights.on(key).is_some_and(|flight| flight.min_commit <= at);
        let undecided = state.intents.write_on(key).is_some_and(|write| write.min_commit <= at);
        if !state.serves(&admission) || in_flight || undecided {
            return None;
        }
        if !is_planted(PlantedBug::ReadsRaiseNothing) {
            state.max_ts = state.max_ts.max(at);
        }
        state.load.own += 1;
        state.view(None)
    };
    let reading = view.reading(at);
    let mut reader = PointReader::new(&*node.engine, 1).with(fates(&reading));
    let version = reader.at(key, at).ok()?;
    if reading.as_ref().is_some_and(|reading| reading.take_met().is_some()) {
        return None;
    }
    let kept = at >= node.engine.garbage().threshold();
    let still = kept
        && group.leadership() == leadership
        && group.descriptor().generation == admission.descriptor.generation;
    still.then_some(version)
}
