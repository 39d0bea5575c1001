//! Spans whose schema changes: nobody else writes there until that is decided.
//!
//! Schema changes raise fences only below cluster version 8, whose commits do not check their table locks. Cutoffs
//! (`fence/cutoff.rs`) are used at every version.
//!
//! A writer follows the schema that it was planned by. One that was planned before an index was made would
//! leave it without its row; the lock on the table does not hold it back on a node that is cut off.
//!
//! ```text
//! D  CREATE INDEX                                       W  INSERT, planned by the schema of before
//! Fence ─▶ nobody else commits in the table from now on      asks for locks: waits for D, without them
//!                                                            holds some already: is refused
//!       ─▶ what is in flight or prepared is waited for       committed before: D will read it
//! reads every row, writes its entry
//! COMMIT ─▶ draws S ─▶ who began before S is refused         begins again, and hears with its id that the
//!                                                            catalog has changed (oracle.rs)
//! ```
//!
//! S is drawn after the commit was noted at the oracle: W may have drawn its id above the commit's timestamp and
//! heard nothing, but not above S.
//!
//! What W has written ahead of its commit in the span (`bulk.rs`) is rolled back: D would not see it, and its commit
//! names no keys.
//!
//! One record for each such D lies on disk in the family `txn`, beside the second key after the range's start (the first
//! is that of `hidden.rs`), so that a new leader finds it and a split can copy it:
//!
//! ```text
//! byte 0    format version, 1
//! byte 1    7
//! bytes 2.. postcard of `Fence`; for a cutoff (`fence/cutoff.rs`), then postcard of `exempt` and `abandoned`
//! ```
//!
//! It goes when D is rolled back; or, with the next fence in the range, once everybody who began before S is refused
//! anyway (garbage.rs).

mod cutoff;

use crate::state::intents::refuse;
use crate::state::record::Outcome;
use crate::{Admission, ForeignIntent, Place, RangeError, RangeResponse, check_span};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvError, Span, Timestamp, TxnId};
use replication::{Applied, Command, EngineOp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};
use storage::hidden::{decode_hidden, is_hidden};
use storage::{Cf, EngineReader, IterOptions, StorageError, keyspace};

const FORMAT: u8 = 1;
/// Told apart from other records by `storage::hidden::is_record`.
const KIND: u8 = 7;

/// Where a transaction changes the schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fence {
    /// Beside it the transaction is decided.
    primary: Key,
    /// Who began before follows the old schema; `None`: undecided.
    changed: Option<Timestamp>,
    spans: Vec<Span>,
    /// `Some` for a cutoff.
    #[serde(skip)]
    exempt: Option<Vec<TxnId>>,
    /// As in the cutoff.
    #[serde(skip)]
    abandoned: Option<Span>,
    /// Transactions that began before `changed`, but follow the new schema in these spans. Only in the
    /// leader's memory: without it they are refused.
    #[serde(skip)]
    passed: Vec<(TxnId, Span)>,
}

/// All of one range.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fences(BTreeMap<TxnId, Fence>);

impl Fence {
    fn covers(&self, key: &Key) -> bool {
        self.spans.iter().any(|span| span.contains(key))
    }

    fn is_passed_by(&self, txn: TxnId, key: &Key) -> bool {
        self.passed.iter().any(|(passed, span)| *passed == txn && span.contains(key))
    }

    fn op(&self, start: &Key, txn: TxnId) -> EngineOp {
        let mut record = postcard::to_extend(self, vec![FORMAT, KIND]);
        if let Some(exempt) = &self.exempt {
            record =
                record.and_then(|record| postcard::to_extend(&(exempt, &self.abandoned), record));
        }
        let record = record.expect("plain data encodes into memory");
        EngineOp::put(Cf::Txn, record_key(start, txn), record)
    }

    fn decode(stored: &[u8]) -> Option<Self> {
        let [FORMAT, KIND, rest @ ..] = stored else { return None };
        let (mut fence, rest) = postcard::take_from_bytes::<Self>(rest).ok()?;
        if !rest.is_empty() {
            let (exempt, abandoned) = postcard::from_bytes(rest).ok()?;
            (fence.exempt, fence.abandoned) = (Some(exempt), abandoned);
        }
        Some(fence)
    }

    /// For whoever meets it on `key`: to be found out at the primary.
    fn as_intent(&self, txn: TxnId, key: &Key) -> ForeignIntent {
        let (key, primary) = (key.clone(), self.primary.clone());
        ForeignIntent { key, txn, primary, min_commit: Timestamp(txn.0), is_fence: true }
    }
}

/// Beside which key the fences of the range that begins at `start` are.
pub(crate) fn place(start: &Key) -> Key {
    start.next().next()
}

fn record_key(start: &Key, txn: TxnId) -> Vec<u8> {
    keyspace::txn_key(place(start).as_ref(), txn)
}

impl Fences {
    /// Those of the range that begins at `start`.
    pub fn load(reader: &dyn EngineReader, start: &Key) -> Result<Self, KvError> {
        let (lower, upper) = keyspace::span_bounds(&Span::point(place(start)));
        let options = IterOptions { lower: Some(lower), upper, ..IterOptions::default() };
        let mut cursor = reader.iter(Cf::Txn, options);
        let mut fences = Self::default();
        cursor.seek_to_first();
        while cursor.valid() {
            // A status record may lie beside the same key.
            if let Some(fence) = Fence::decode(cursor.value()) {
                let (_, txn) = keyspace::decode_txn_key(cursor.key())?;
                fences.0.insert(txn, fence);
            }
            cursor.next();
        }
        cursor.status()?;
        Ok(fences)
    }

    /// The effects that move the fences of the range at `right` to the range at `left`. A transaction with one in each
    /// gets one over all their spans, which is decided if either was.
    pub fn merge(
        reader: &dyn EngineReader,
        left: &Key,
        right: &Key,
    ) -> Result<Vec<EngineOp>, KvError> {
        let mut of_left = Self::load(reader, left)?.0;
        let mut ops = Vec::new();
        for (txn, mut fence) in Self::load(reader, right)?.0 {
            if let Some(other) = of_left.remove(&txn) {
                fence.changed = fence.changed.max(other.changed);
                fence.spans.retain(|span| !other.spans.contains(span));
                fence.spans.extend(other.spans);
            }
            ops.extend([EngineOp::delete(Cf::Txn, record_key(right, txn)), fence.op(left, txn)]);
        }
        Ok(ops)
    }

    /// Whether `txn` may lock or write `keys`.
    ///
    /// # Errors
    /// `Intents` while another transaction changes their schema; `Conflict` if one has since `txn` began.
    pub fn admit<'k>(
        &self,
        txn: TxnId,
        mut keys: impl Iterator<Item = &'k Key>,
    ) -> Result<(), RangeError> {
        let is_over = |fence: &Fence| fence.changed.is_some_and(|at| at <= Timestamp(txn.0));
        if self.0.values().all(is_over) || is_planted(PlantedBug::FencesAreOpen) {
            return Ok(());
        }
        keys.try_for_each(|key| self.admit_to(txn, key))
    }

    fn admit_to(&self, txn: TxnId, key: &Key) -> Result<(), RangeError> {
        let is_own = self.0.get(&txn).is_some_and(|own| own.covers(key));
        // A fence of its own does not get it past a cutoff: it may have written rows before it raised that.
        let applies =
            |fence: &Fence| fence.exempt.as_ref().map_or(!is_own, |ids| !ids.contains(&txn));
        let others = self.0.iter().filter(|(_, fence)| fence.covers(key) && applies(fence));
        for (other, fence) in others {
            match fence.changed {
                None => return Err(RangeError::Intents(vec![fence.as_intent(*other, key)])),
                Some(changed) if Timestamp(txn.0) < changed && !fence.is_passed_by(txn, key) => {
                    return Err(KvError::Conflict { key: key.clone(), other: *other }.into());
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// As [`admit`](Self::admit), for somebody whom the other transaction may be waiting for: always `Conflict`.
    pub fn admit_or_refuse<'k>(
        &self,
        txn: TxnId,
        keys: impl Iterator<Item = &'k Key>,
    ) -> Result<(), RangeError> {
        match self.admit(txn, keys) {
            Err(RangeError::Intents(mut met)) => match met.pop() {
                Some(ForeignIntent { key, txn: other, .. }) => {
                    Err(KvError::Conflict { key, other }.into())
                }
                None => Ok(()),
            },
            answer => answer,
        }
    }

    /// Fences that are undecided, of transactions that began before `before`. `key`: one of the range.
    pub fn undecided_before(&self, before: Timestamp, key: &Key) -> Vec<ForeignIntent> {
        let undecided = self.0.iter().filter(|(_, fence)| fence.changed.is_none());
        let old = undecided.filter(|(txn, _)| Timestamp(txn.0) < before);
        old.map(|(txn, fence)| fence.as_intent(*txn, key)).collect()
    }

    fn is_raised(&self, txn: TxnId, span: &Span) -> bool {
        self.0.get(&txn).is_some_and(|fence| fence.spans.contains(span))
    }

    /// The fence of `txn` with `span` in it.
    fn raise(&mut self, txn: TxnId, primary: &Key, span: &Span) -> Result<&Fence, RangeError> {
        let is_in_the_way = |(other, fence): &(&TxnId, &Fence)| {
            **other != txn
                && fence.changed.is_none()
                && fence.spans.iter().any(|theirs| theirs.overlaps(span))
        };
        if let Some((other, fence)) = self.0.iter().find(is_in_the_way) {
            return Err(RangeError::Intents(vec![fence.as_intent(*other, &span.start)]));
        }
        let fence = self.0.entry(txn).or_insert_with(|| Fence {
            primary: primary.clone(),
            changed: None,
            spans: Vec::new(),
            passed: Vec::new(),
            exempt: None,
            abandoned: None,
        });
        if !fence.spans.contains(span) {
            fence.spans.push(span.clone());
        }
        Ok(fence)
    }

    /// Takes out those that no transaction is refused by any more that would not be refused anyway.
    fn forget(&mut self, threshold: Timestamp) -> Vec<TxnId> {
        let void = |_: &TxnId, fence: &mut Fence| fence.changed.is_some_and(|at| at <= threshold);
        self.0.extract_if(.., void).map(|(txn, _)| txn).collect()
    }
}

impl Place<'_> {
    /// From now on nobody but `txn` commits in `span`, until it is decided; and all that others have committed
    /// there is seen by who reads later.
    pub(crate) async fn fence(
        &self,
        txn: TxnId,
        primary: Key,
        span: Span,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            check_span(&admission.descriptor, &span)?;
            let start = &admission.descriptor.span.start;
            let (flight, ops) = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                let raised = state.fences.raise(txn, &primary, &span)?.op(start, txn);
                let void = state.fences.forget(self.engine().garbage().threshold());
                let void =
                    void.iter().map(|old| EngineOp::delete(Cf::Txn, record_key(start, *old)));
                (state.flights.touching(&span), void.chain([raised]).collect())
            };
            if let Some(flight) = flight {
                self.landed(&flight).await?;
                continue;
            }
            self.record(&admission, ops).await?;
            let (is_raised, mut undecided) = {
                let state = self.gate.state.lock();
                let mut undecided = state.prepared_before(Timestamp::MAX, start);
                undecided.extend(state.intents.before(&span, Timestamp::MAX));
                (state.serves(&admission) && state.fences.is_raised(txn, &span), undecided)
            };
            undecided.retain(|met| met.txn != txn);
            refuse(undecided)?;
            let ended = self.end_writers(txn, &span).await?;
            if is_raised && !ended && self.still(&admission).await? {
                return Ok(RangeResponse::Done);
            }
        }
    }

    /// `txn` has written nothing in `span`, and follows the schema of `schema_at` there.
    pub(crate) async fn pass_fences(
        &self,
        txn: TxnId,
        span: Span,
        schema_at: Timestamp,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            check_span(&admission.descriptor, &span)?;
            let mut state = self.gate.state.lock();
            if !state.serves(&admission) {
                continue;
            }
            for fence in state.fences.0.values_mut().filter(|fence| fence.exempt.is_none()) {
                if fence.changed.is_some_and(|at| Timestamp(txn.0) < at && at <= schema_at) {
                    fence.passed.push((txn, span.clone()));
                }
            }
            return Ok(RangeResponse::Done);
        }
    }

    /// Rolls back what other large transactions have written in `span` ahead of their commit; whether there was any.
    async fn end_writers(&self, txn: TxnId, span: &Span) -> Result<bool, RangeError> {
        let open: HashSet<TxnId> = {
            let state = self.gate.state.lock();
            state.open_transactions().filter(|other| *other != txn).collect()
        };
        self.end_among(open, txn, span).await
    }

    /// The same for the transactions in `open`.
    async fn end_among(
        &self,
        open: HashSet<TxnId>,
        txn: TxnId,
        span: &Span,
    ) -> Result<bool, RangeError> {
        if open.is_empty() {
            return Ok(false);
        }
        let (engine, here) = (self.evaluator.engine.clone(), span.clone());
        let found = tokio::task::spawn_blocking(move || writers(&*engine, &here, open)).await;
        let found = found.map_err(|error| KvError::Internal(error.to_string()))??;
        for other in &found {
            tracing::info!(%txn, %other, "aborting a large transaction that blocks a schema change");
            self.end_open(*other, span.clone()).await?;
        }
        Ok(!found.is_empty())
    }

    /// `txn` is decided; nothing happens if it has no fence here.
    pub(crate) async fn settle_fence(
        &self,
        txn: TxnId,
        outcome: Outcome,
    ) -> Result<(), RangeError> {
        loop {
            let admission = self.admit_effects().await?;
            let mut fence = {
                let state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                match state.fences.0.get(&txn).filter(|fence| fence.changed.is_none()) {
                    Some(fence) => fence.clone(),
                    None => return Ok(()),
                }
            };
            let start = &admission.descriptor.span.start;
            let settled = match outcome {
                Outcome::Committed(at) => {
                    let drawn = self.evaluator.source()?.draw().await?;
                    fence.changed = Some(drawn.max(at));
                    Some(fence)
                }
                Outcome::RolledBack => None,
            };
            let op = match &settled {
                Some(fence) => fence.op(start, txn),
                None => EngineOp::delete(Cf::Txn, record_key(start, txn)),
            };
            self.record(&admission, vec![op]).await?;
            let mut state = self.gate.state.lock();
            // After a merge the fence may have more spans.
            if !state.serves(&admission) {
                continue;
            }
            match settled {
                Some(fence) => drop(state.fences.0.insert(txn, fence)),
                None => drop(state.fences.0.remove(&txn)),
            }
            return Ok(());
        }
    }

    async fn record(&self, admission: &Admission, ops: Vec<EngineOp>) -> Result<(), RangeError> {
        let generation = admission.descriptor.generation;
        let command = Command::write(self.group.range(), generation, admission.term, ops);
        match self.group.propose(command).await? {
            Applied::Ok => Ok(()),
            Applied::StaleGeneration { .. } | Applied::StaleTerm => {
                let actual = Some((*self.group.descriptor()).clone());
                Err(RangeError::WrongRange { actual })
            }
        }
    }
}

/// Those of `open` that have hidden versions in `span`.
fn writers(
    engine: &dyn storage::Engine,
    span: &Span,
    open: HashSet<TxnId>,
) -> Result<HashSet<TxnId>, StorageError> {
    let (lower, upper) = keyspace::span_bounds(span);
    let options = IterOptions { lower: Some(lower), upper, bulk: true, ..IterOptions::default() };
    let mut cursor = engine.iter(Cf::Data, options);
    let mut found = HashSet::new();
    cursor.seek_to_first();
    while cursor.valid() && found.len() < open.len() {
        if is_hidden(cursor.value()) {
            let (mark, _) = decode_hidden(cursor.value())?;
            found.extend(open.contains(&mark.start).then_some(mark.start));
        }
        cursor.next();
    }
    cursor.status()?;
    Ok(found)
}
