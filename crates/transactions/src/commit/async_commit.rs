//! Asynchronous commit: the client waits for one round (protocol.md, rule 5: only where nothing has
//! to be validated).
//!
//! ```text
//! PrewriteAsync ──▶ primary's intent, naming all other keys    ─┐ each answers its min_commit
//! PrewriteAsync ──▶ intents of the other ranges                ─┴▶ all there: committed at the highest
//! ConcludeAsync ──▶ behind the client's back, each range by itself: versions, and a status record
//!                   beside every key; the entry lingers until there is another one (pipeline.rs)
//! ```
//!
//! Such a transaction is decided by what its prewrites left, before any status record. Whoever
//! finds it abandoned asks for each key that the primary's intent names (`SettleSecondaries`): one
//! record says that it was committed, and when; a key that has neither intent nor record gets a
//! rollback marker, so that the answer is final; then the primary's record is written.
//!
//! What follows from that: the intents keep the `min_commit` they got first, also when their
//! prewrite is repeated; a push (validate.rs) can only be taken before the primary's intent is
//! there, and raises its `min_commit`.

use super::Committer;
use super::two_phase::own_min_commit;
use crate::context::proposal::{Evaluated, Frees, Obstacle, Step};
use crate::propose::flight::Flight;
use crate::record::{Intents, Outcome, Outcomes, outcome_op};
use crate::request::{AsyncPrewrite, RangeError, RangeResponse};
use crate::state::gate::Admission;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, Timestamp, TxnId, TxnStatus};
use std::sync::Arc;
use storage::mvcc::PointReader;

/// The most keys that an asynchronous commit writes or locks. The primary's intent names them all.
pub const ASYNC_KEYS_MAX: usize = 256;

/// What a prewrite of an asynchronous commit knows beyond any other.
pub(crate) struct AsyncPart {
    /// No version that the transaction writes is older.
    pub floor: Timestamp,
    /// All keys but the primary: for the primary's intent.
    pub secondaries: Arc<[Key]>,
}

impl Committer<'_> {
    pub(crate) async fn prewrite_async(
        &self,
        prewrite: AsyncPrewrite,
    ) -> Result<RangeResponse, RangeError> {
        let AsyncPrewrite { txn, primary, floor, writes, locked, secondaries } = prewrite;
        let part = AsyncPart { floor, secondaries: secondaries.into() };
        self.prewrite_as(txn, primary, writes, locked, Some(&part), || ()).await
    }

    /// One part of a transaction that is committed at `commit`, since all its prewrites are applied.
    /// Parts are concluded in any order, hence the record beside each key: a range where nothing is
    /// left of the transaction must not look like one that its prewrite never reached.
    pub(crate) async fn conclude_async(
        &self,
        txn: TxnId,
        commit: Timestamp,
        keys: Vec<Key>,
    ) -> Result<RangeResponse, RangeError> {
        self.step(&keys, |admission| {
            let outcome = Outcome::Committed(commit);
            let mut evaluated = self.finish(admission, txn, outcome, &keys, usize::MAX, true)?;
            evaluated.ops.extend(keys.iter().map(|key| outcome_op(key, txn, outcome)));
            let frees = Frees::Within(txn, admission.descriptor.span.clone());
            Ok(Step::Propose(evaluated, frees, RangeResponse::Done))
        })
        .await
    }

    /// Whether every intent is there. Those that are not never will be.
    pub(crate) async fn settle_secondaries(
        &self,
        txn: TxnId,
        keys: Vec<Key>,
    ) -> Result<RangeResponse, RangeError> {
        self.step(&keys, |admission| self.evaluate_settling(admission, txn, &keys)).await
    }

    fn evaluate_settling(
        &self,
        admission: &Admission,
        txn: TxnId,
        keys: &[Key],
    ) -> Result<Step, Obstacle> {
        let mut state = self.gate.state.lock();
        state.check_latches(admission, keys.iter())?;
        let mut outcomes = Outcomes::new(self.engine(), keys.len());
        let mut versions = PointReader::new(self.engine(), keys.len());
        let mut found: Vec<Intents> = Vec::with_capacity(keys.len());
        let mut missing = Vec::new();
        for key in keys {
            if let Some(outcome) = outcomes.beside(key, txn)? {
                return Ok(Step::Answer(RangeResponse::Status(outcome.into())));
            }
            if let Some(own) = state.intents.on(key).filter(|intents| intents.are_of(txn)) {
                found.push(own.clone());
                continue;
            }
            // Resolved already: the record is there by now.
            if let Some(own) = versions.newest(key)?.filter(|version| version.start == txn) {
                let status = TxnStatus::Committed(own.commit);
                return Ok(Step::Answer(RangeResponse::Status(status)));
            }
            missing.push(key);
        }
        if missing.is_empty() {
            let min_commit = own_min_commit(&found, txn);
            return Ok(Step::Answer(RangeResponse::Prewritten { min_commit }));
        }
        let mut ops = Vec::with_capacity(missing.len());
        if !is_planted(PlantedBug::RollbackLeavesNoMarker) {
            ops.extend(missing.into_iter().map(|key| outcome_op(key, txn, Outcome::RolledBack)));
        }
        // Nothing becomes visible: no reader has to wait.
        let flight = Flight::new(txn, Timestamp::MAX);
        state.flights.take_off(&flight, keys.iter());
        let evaluated = Evaluated::new(flight, keys.to_vec(), ops);
        let answer = RangeResponse::Status(TxnStatus::RolledBack);
        Ok(Step::Propose(evaluated, Frees::Nothing, answer))
    }
}
