//! Commits over several ranges that have no replica on another node: one write, through one of them.
//!
//! ```text
//! history     ─┐                                  ┌─▶ versions
//! accounts     ├─ checked together ─▶ one command ─┼─▶ versions of the other ranges
//! tellers     ─┘  at one timestamp                └─▶ the status record
//! ```
//!
//! All these ranges are in one engine, so it does not matter which of them writes. The command usually skips the log
//! (`replica/unlogged.rs`). What keeps it safe, also as an entry of the primary's log:
//!
//! - The other ranges admit it as a guest (`replica.rs`). Until it has landed they do not split, get no replicas,
//!   and serve in no new term, which would not know of it.
//! - A new replica begins with a snapshot, never with earlier entries (`membership.rs`).
//! - After a crash every log is applied before any range is served (`store.rs`).

use super::Committer;
use super::checks::{Checked, holds_rows};
use super::one_phase::version_op;
use crate::context::RangeContext;
use crate::context::proposal::{Elsewhere, Evaluated, Frees, Obstacle};
use crate::group::Group;
use crate::node_state::NodeState;
use crate::propose::flight::Flight;
use crate::record::{Outcome, outcome_op};
use crate::request::{LockedKey, RangeError, Write, check_keys};
use crate::state::gate::Admission;
use core_domain::{Key, Timestamp, TxnId};
use replication::Guest;
use std::sync::Arc;

/// What a transaction has in one range.
pub struct Share {
    pub group: Arc<dyn Group>,
    pub writes: Vec<Write>,
    pub locked: Vec<LockedKey>,
}

impl Share {
    fn keys(&self) -> impl Iterator<Item = &Key> {
        self.writes.iter().map(|write| &write.key).chain(self.locked.iter().map(|l| &l.key))
    }
}

/// Commits `shares`, in the order of their ranges; one of them writes `primary`. `None`: a range has other replicas or
/// is about to change, or something is prewritten already; nothing was done.
///
/// # Errors
/// As of a commit in one range.
pub(crate) async fn commit_in_one_log(
    node: &Arc<NodeState>,
    txn: TxnId,
    primary: &Key,
    floor: Timestamp,
    shares: &[Share],
) -> Result<Option<Timestamp>, RangeError> {
    // Their memories are locked in this order.
    assert!(shares.is_sorted_by_key(|share| share.group.range()));
    let writes_primary = |share: &Share| share.writes.iter().any(|write| write.key == *primary);
    let Some(log) = shares.iter().position(writes_primary) else { return Ok(None) };
    let gates: Vec<_> = shares.iter().map(|share| node.gates.get(share.group.range())).collect();
    let mut places = Vec::with_capacity(shares.len());
    for (share, gate) in shares.iter().zip(&gates) {
        places.push(RangeContext::new(node, &share.group, gate));
    }
    loop {
        let mut admissions = Vec::with_capacity(shares.len());
        for (place, share) in places.iter().zip(shares) {
            let admission = place.admit_effects().await?;
            check_keys(&admission.descriptor, share.keys())?;
            admissions.push(admission);
        }
        let guests: Option<Vec<Guest>> =
            shares.iter().map(|share| share.group.admit_guest()).collect();
        let Some(guests) = guests else { return Ok(None) };
        let is_as_admitted = |(share, admission): (&Share, &Admission)| {
            share.group.descriptor().generation == admission.descriptor.generation
        };
        if !shares.iter().zip(&admissions).all(is_as_admitted) {
            continue;
        }
        let together = Together { txn, primary, floor, places: &places, shares, log };
        match together.evaluate(&admissions, guests) {
            Ok(Evaluation::Already(commit)) => {
                node.locks.lock().release(txn);
                return Ok(Some(commit));
            }
            Ok(Evaluation::Prewritten) => return Ok(None),
            Ok(Evaluation::Now(evaluated)) => {
                let commit = evaluated.flight.min_commit;
                places[log].propose(&admissions[log], evaluated, Frees::All(txn)).await?;
                return Ok(Some(commit));
            }
            Err((at, obstacle)) => Box::pin(places[at].pass(obstacle)).await?,
        }
    }
}

struct Together<'a> {
    txn: TxnId,
    primary: &'a Key,
    floor: Timestamp,
    places: &'a [RangeContext<'a>],
    shares: &'a [Share],
    /// Which of them has the primary.
    log: usize,
}

enum Evaluation {
    /// A retry: the first try was applied.
    Already(Timestamp),
    Prewritten,
    Now(Evaluated),
}

impl Together<'_> {
    /// An error names the range that it is of.
    fn evaluate(
        &self,
        admissions: &[Admission],
        guests: Vec<Guest>,
    ) -> Result<Evaluation, (usize, Obstacle)> {
        let mut states: Vec<_> = self.places.iter().map(|place| place.gate.state.lock()).collect();
        let holds = self.shares.iter().any(|share| holds_rows(&share.writes, &share.locked));
        let mut commit = self.floor;
        // First where the record is: after that, the transaction's own versions would look like others'.
        let others = (0..self.shares.len()).filter(|at| *at != self.log);
        for at in std::iter::once(self.log).chain(others) {
            let Share { writes, locked, .. } = &self.shares[at];
            let primary = (at == self.log).then_some(self.primary);
            let (place, admission) = (&self.places[at], &admissions[at]);
            let state = &states[at];
            let (txn, floor) = (self.txn, self.floor);
            let checked = Committer(place)
                .check_commit(state, admission, txn, primary, floor, writes, locked, holds);
            match checked.map_err(|obstacle| (at, obstacle))? {
                Checked::Already(commit) => return Ok(Evaluation::Already(commit)),
                Checked::From(lowest) => commit = commit.max(lowest),
            }
            let is_own = |key| state.intents.on(key).is_some_and(|on| on.are_of(self.txn));
            if self.shares[at].keys().any(is_own) {
                return Ok(Evaluation::Prewritten);
            }
        }
        let decider = Committer(&self.places[self.log]);
        let commit = decider.pick_commit(&states[self.log], self.txn, self.primary, commit);
        let commit = commit.map_err(|obstacle| (self.log, obstacle))?;
        decider.note_commit(self.primary, commit);
        let mut flights = Vec::with_capacity(self.shares.len());
        for ((share, place), state) in self.shares.iter().zip(self.places).zip(&mut states) {
            let keys: Vec<Key> = share.writes.iter().map(|write| write.key.clone()).collect();
            state.assert_above_reads(self.txn, commit);
            let flight = Flight::new(self.txn, commit);
            state.flights.take_off(&flight, keys.iter());
            flights.push((place.gate.clone(), flight, keys));
        }
        drop(states);
        let (_, flight, keys) = flights.swap_remove(self.log);
        let writes = self.shares.iter().flat_map(|share| &share.writes);
        let mut ops: Vec<_> =
            writes.map(|write| version_op(self.txn, &write.key, commit, &write.value)).collect();
        ops.push(outcome_op(self.primary, self.txn, Outcome::Committed(commit)));
        let elsewhere = Elsewhere { flights, guests };
        let evaluated = Evaluated { elsewhere, ..Evaluated::new(flight, keys, ops) };
        Ok(Evaluation::Now(evaluated))
    }
}
