//! One-phase commit: one Raft command writes the versions and the status record of a transaction within one range.

use super::Committer;
use super::checks::{Checked, holds_rows};
use crate::context::proposal::{Evaluated, Frees, Obstacle};
use crate::propose::flight::Flight;
use crate::record::{Outcome, outcome_op};
use crate::request::{LockedKey, RangeError, RangeResponse, Write, check_keys, check_span};
use crate::state::gate::Admission;
use core_domain::{Key, ReadSpan, Timestamp, TxnId, Value};
use replication::EngineOp;
use storage::mvcc::encode_version;
use storage::{Cf, keyspace};

enum Evaluation {
    /// The request is a retry, and the transaction has committed at this timestamp.
    Already(Timestamp),
    Now(Evaluated),
}

impl Committer<'_> {
    /// Commits at `floor` or above. `reads` are validated at the commit timestamp (rule 5).
    pub(crate) async fn commit(
        &self,
        txn: TxnId,
        primary: Key,
        floor: Timestamp,
        writes: Vec<Write>,
        locked: Vec<LockedKey>,
        reads: Option<&[ReadSpan]>,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            let keys = writes.iter().map(|w| &w.key).chain(locked.iter().map(|l| &l.key));
            check_keys(&admission.descriptor, keys.chain([&primary]))?;
            for read in reads.unwrap_or_default() {
                check_span(&admission.descriptor, &read.span)?;
            }
            let validates = reads.is_some();
            let evaluated = match self
                .evaluate_commit(&admission, txn, &primary, floor, &writes, &locked, validates)
            {
                Ok(Evaluation::Already(commit)) => {
                    self.node.locks.lock().release(txn);
                    return Ok(RangeResponse::Committed(commit));
                }
                Ok(Evaluation::Now(evaluated)) => evaluated,
                Err(Obstacle::Flight(flight)) => {
                    self.landed(&flight).await?;
                    continue;
                }
                Err(obstacle) => {
                    Box::pin(self.pass(obstacle)).await?;
                    continue;
                }
            };
            if let Some(reads) = reads {
                let (flight, keys) = (evaluated.flight.clone(), evaluated.keys.clone());
                if !Box::pin(self.validate_latched(&admission, flight, keys, reads)).await? {
                    continue;
                }
            }
            let commit = evaluated.flight.min_commit;
            self.propose(&admission, evaluated, Frees::All(txn)).await?;
            return Ok(RangeResponse::Committed(commit));
        }
    }

    /// Checks the commit, picks its timestamp and latches its keys. `validates`: the caller reads at that timestamp next.
    fn evaluate_commit(
        &self,
        admission: &Admission,
        txn: TxnId,
        primary: &Key,
        floor: Timestamp,
        writes: &[Write],
        locked: &[LockedKey],
        validates: bool,
    ) -> Result<Evaluation, Obstacle> {
        let mut state = self.gate.state.lock();
        let holds = holds_rows(writes, locked);
        let checked =
            self.check_commit(&state, admission, txn, Some(primary), floor, writes, locked, holds);
        let commit = match checked? {
            Checked::Already(commit) => return Ok(Evaluation::Already(commit)),
            Checked::From(lowest) => self.pick_commit(&state, txn, primary, lowest)?,
        };
        if validates {
            state.raise(commit);
            state.undrawn = if commit > floor { commit } else { Timestamp::ZERO };
        }
        self.note_commit(primary, commit);
        let flight = Flight::new(txn, commit);
        let mut keys: Vec<Key> = writes.iter().map(|write| write.key.clone()).collect();
        if self.late_locks.is_some() {
            // Rule 25: the latches stand for its locks.
            keys.extend(locked.iter().map(|held| held.key.clone()));
        }
        state.flights.take_off(&flight, keys.iter().chain([primary]));
        drop(state);
        let mut ops = Vec::with_capacity(writes.len() + 1);
        ops.extend(writes.iter().map(|write| version_op(txn, &write.key, commit, &write.value)));
        ops.push(outcome_op(primary, txn, Outcome::Committed(commit)));
        let keys = keys.into_iter().chain([primary.clone()]).collect();
        Ok(Evaluation::Now(Evaluated::new(flight, keys, ops)))
    }
}

/// The write that adds a version.
pub(super) fn version_op(
    txn: TxnId,
    key: &Key,
    commit: Timestamp,
    value: &Option<Value>,
) -> EngineOp {
    let stored = encode_version(txn, value.as_deref());
    EngineOp::put(Cf::Data, keyspace::version_key(key.as_ref(), commit), stored)
}
