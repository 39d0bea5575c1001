//! Times the calls that `track_functions` asks for.

use super::frame::Body;
use catalog::Oid;
use catalog::routine::{Language, RoutineDescriptor};
use std::time::Instant;
use system_tables::FunctionUsage;

pub(super) struct Tracking {
    function: Oid,
    started: Instant,
    /// The session's tracked time before the call.
    nanos_before: u64,
}

impl Body<'_> {
    pub(super) fn start_tracking(&self, routine: &RoutineDescriptor) -> Option<Tracking> {
        let effective = &self.session.effective;
        let is_tracked = if routine.language == Language::Plpgsql {
            effective.tracks_plpgsql
        } else {
            effective.tracks_sql
        };
        // Sessions use the same OIDs for their temporary functions.
        (is_tracked && !catalog::temporary::is_temporary(routine.oid)).then(|| Tracking {
            function: routine.oid,
            started: Instant::now(),
            nanos_before: self.session.routines.tracked_nanos,
        })
    }

    pub(super) fn count_call(&mut self, tracking: Option<Tracking>) {
        let Some(Tracking { function, started, nanos_before }) = tracking else { return };
        let elapsed = started.elapsed().as_nanos() as u64;
        let routines = &mut self.session.routines;
        let own_nanos = elapsed.saturating_sub(routines.tracked_nanos - nanos_before);
        routines.tracked_nanos += own_nanos;
        // The outermost call of a recursion covers the others.
        let is_recursive =
            routines.frames.iter().rev().skip(1).any(|frame| frame.routine == Some(function));
        let total_nanos = if is_recursive { 0 } else { elapsed };
        self.facts
            .server
            .monitor
            .functions
            .count(function, FunctionUsage { calls: 1, total_nanos, own_nanos });
    }
}
