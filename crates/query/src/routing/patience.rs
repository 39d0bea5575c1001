//! How long a request waits. A busy leader is waited for, and a range that has lost its majority is not.
//!
//! ```text
//! a call is unanswered      while its node answers heartbeats, the call stays open
//! the range has no leader   `unavailable_timeout`, counted from the last sign of a leader and without this node's own stalls
//! ... on starved machines   up to `ELECTION_WAIT_MAX`, while a majority of its voters answers heartbeats
//! ... after a voter's loss  the same: the election may need several rounds
//! ... during a load         the same: its parts delay votes, and what a new leader must apply
//! ```
//!
//! A leader that is alive but has no majority says so itself, with `NoQuorum` or `OutcomeUnknown`. After `unavailable_timeout`, a
//! cancel request or `statement_timeout` ends any of these waits.

use crate::routing::request_kinds::{wait_left, written_bytes};
use crate::routing::sender::{Attempt, RangeSender};
use admission::wait_limit::{self, Interrupt};
use core_domain::NodeId;
use placement::SILENCE;
use replication::RangeDescriptor;
use std::time::{Duration, Instant};
use transactions::{RangeError, RangeRequest};

/// What an attempt gets that begins when the time is nearly over.
pub(crate) const ATTEMPT_MIN: Duration = Duration::from_millis(100);
/// Bounded, because the replicas on live nodes may be unable to elect a leader, as after lost writes.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(30);
/// A log write that takes so long is a sign of starvation, as are a stall and a late heartbeat.
const SLOW_LOG_WRITE: Duration = Duration::from_millis(500);
/// For how long such a sign counts.
const STARVATION_MEMORY: Duration = Duration::from_secs(5);

impl RangeSender {
    /// What remains of `unavailable_timeout` after `started`.
    pub(crate) fn time_left(&self, started: Instant) -> Duration {
        let waited = admission::controller().running_time_since(started);
        self.tuning.unavailable_timeout.get().saturating_sub(waited)
    }

    /// Whether the session wants a request that it made at `asked` to give up.
    pub(crate) fn interrupt(&self, asked: Instant) -> Option<Interrupt> {
        let waited = asked.elapsed();
        (waited >= self.tuning.unavailable_timeout.get()).then(|| wait_limit::reached(waited))?
    }

    /// Whether a call to `address` that has timed out stays open. Its request was made at `asked`.
    pub(crate) fn keeps_waiting(&self, address: &str, asked: Instant) -> bool {
        self.liveness.hears_from(address) && self.interrupt(asked).is_none()
    }

    /// Whether the range counts as unavailable, given no sign of a leader since `started`.
    pub(crate) fn is_unavailable(&self, descriptor: &RangeDescriptor, started: Instant) -> bool {
        let has_lost_voter =
            || descriptor.voters().any(|place| self.liveness.is_silent(place.node));
        let awaits_election = || {
            started.elapsed() < ELECTION_WAIT_MAX
                && (self.is_starved() || self.was_loading_at(started) || has_lost_voter())
                && self.hears_majority(descriptor)
        };
        self.time_left(started).is_zero() && !awaits_election()
    }

    /// This node sends or takes a part of a large transaction.
    pub(crate) fn note_load(&self) {
        *self.loaded_at.lock() = Some(Instant::now());
    }

    /// The load itself stands still from then on, if it waits for the same leader.
    fn was_loading_at(&self, leader_lost: Instant) -> bool {
        self.loaded_at.lock().is_some_and(|at| at + STARVATION_MEMORY >= leader_lost)
    }

    /// Whether a majority of the voters is on nodes that have answered within `unavailable_timeout`.
    pub(crate) fn hears_majority(&self, descriptor: &RangeDescriptor) -> bool {
        let (here, heard) = (self.node(), self.liveness.heard());
        let is_heard = |node: &NodeId| {
            *node == here
                || heard.get(node).is_some_and(|heard| !self.time_left(heard.at).is_zero())
        };
        let voters = descriptor.voters().map(|place| place.node);
        2 * voters.filter(is_heard).count() > descriptor.voters().count()
    }

    /// Whether this node or another one has lately been short of processor time, or has had a slow or full disk.
    /// A full node transfers its leaderships, and a transfer that fails costs an election.
    fn is_starved(&self) -> bool {
        let (controller, now) = (admission::controller(), Instant::now());
        if controller.is_overloaded(now) || self.store.present_log_delay() >= SLOW_LOG_WRITE {
            self.liveness.note_starvation(now);
        }
        let since = now.checked_sub(STARVATION_MEMORY).unwrap_or(self.liveness.started());
        self.liveness.was_starved_since(since) || !controller.stalled_since(since).is_zero()
    }

    /// Until when a long attempt at `node` that failed had waited for a leader, rather than for lack of one.
    /// `had_no_quorum`: the attempt before it ended with `NoQuorum`.
    pub(crate) fn last_sign_of_leader(
        &self,
        descriptor: &RangeDescriptor,
        (request, asked): (&RangeRequest, Instant),
        (node, begun): (NodeId, Instant),
        attempt: &Attempt,
        had_no_quorum: bool,
    ) -> Option<Instant> {
        let took = begun.elapsed();
        if took <= SILENCE {
            return None;
        }
        let is_in_queue = wait_left(request, asked).is_some();
        let was_led = match attempt {
            Ok(Ok(_)) => false,
            // A leader takes a second to find that out.
            Ok(Err(RangeError::NoQuorum { .. })) => {
                !had_no_quorum
                    && (is_in_queue || took > self.tuning.unavailable_timeout.get() + SILENCE)
            }
            Ok(Err(RangeError::OutcomeUnknown { .. })) => {
                is_in_queue || self.hears_majority(descriptor)
            }
            Ok(Err(_)) => {
                is_in_queue || took > SILENCE + replication::transfer_time(written_bytes(request))
            }
            Err(_) => {
                let heard_at = self.liveness.heard().get(&node).map(|heard| heard.at);
                return heard_at.or(is_in_queue.then_some(begun));
            }
        };
        was_led.then(Instant::now)
    }
}
