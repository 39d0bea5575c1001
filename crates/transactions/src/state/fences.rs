//! The schema fences and cutoffs of one range (rule 22). `lock/fence.rs` describes the protocol.
//!
//! Each is a record in the family `txn`, beside the second key after the range's start (the first is that of `hidden.rs`), so
//! that a new leader finds it and a split can copy it:
//!
//! ```text
//! byte 0    format version, 1
//! byte 1    7
//! bytes 2.. postcard of `Fence`; for a cutoff, then postcard of `exempt` and `abandoned`
//! ```
//!
//! The record is deleted when its transaction rolls back. After a commit, the range's next fence deletes it once garbage
//! collection refuses the same transactions.

use crate::request::{ForeignIntent, RangeError};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::record::with_postcard;
use core_domain::{Cutoff, Key, KvError, ReadSpan, Span, Timestamp, TxnId};
use replication::EngineOp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use storage::{Cf, EngineReader, IterOptions, keyspace};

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
    /// A cutoff is decided from the start.
    pub fn of_cutoff(cutoff: &Cutoff) -> Self {
        Self {
            primary: Key::MIN,
            changed: Some(cutoff.before),
            spans: cutoff.spans.clone(),
            exempt: Some(cutoff.exempt.clone()),
            abandoned: cutoff.abandoned.clone(),
            passed: Vec::new(),
        }
    }

    /// This fence after its transaction has committed: transactions that began before `changed` are refused.
    pub fn committed(self, changed: Timestamp) -> Self {
        Self { changed: Some(changed), ..self }
    }

    fn covers(&self, key: &Key) -> bool {
        self.spans.iter().any(|span| span.contains(key))
    }

    fn is_passed_by(&self, txn: TxnId, key: &Key) -> bool {
        self.passed.iter().any(|(passed, span)| *passed == txn && span.contains(key))
    }

    pub fn op(&self, start: &Key, txn: TxnId) -> EngineOp {
        let mut record = with_postcard(vec![FORMAT, KIND], self);
        if let Some(exempt) = &self.exempt {
            record = with_postcard(record, &(exempt, &self.abandoned));
        }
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

pub(crate) fn record_key(start: &Key, txn: TxnId) -> Vec<u8> {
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

    /// False if [`admit`](Self::admit) would let `txn` write any key of `span`.
    pub fn may_refuse(&self, txn: TxnId, span: &Span) -> bool {
        let is_own =
            self.0.get(&txn).is_some_and(|own| own.spans.iter().any(|own| own.contains_span(span)));
        self.0.values().any(|fence| {
            fence.changed.is_none_or(|at| Timestamp(txn.0) < at)
                && fence.exempt.as_ref().map_or(!is_own, |ids| !ids.contains(&txn))
                && fence.spans.iter().any(|fenced| fenced.overlaps(span))
        })
    }

    /// Fences that are undecided, of transactions that began before `before`. `key`: one of the range.
    pub fn undecided_before(&self, before: Timestamp, key: &Key) -> Vec<ForeignIntent> {
        let undecided = self.0.iter().filter(|(_, fence)| fence.changed.is_none());
        let old = undecided.filter(|(txn, _)| Timestamp(txn.0) < before);
        old.map(|(txn, fence)| fence.as_intent(*txn, key)).collect()
    }

    pub fn is_raised(&self, txn: TxnId, span: &Span) -> bool {
        self.0.get(&txn).is_some_and(|fence| fence.spans.contains(span))
    }

    /// The fence of `txn` with `span` in it.
    pub fn raise(&mut self, txn: TxnId, primary: &Key, span: &Span) -> Result<&Fence, RangeError> {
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
    pub fn forget(&mut self, oldest_writer: Timestamp) -> Vec<TxnId> {
        let void =
            |_: &TxnId, fence: &mut Fence| fence.changed.is_some_and(|at| at <= oldest_writer);
        self.0.extract_if(.., void).map(|(txn, _)| txn).collect()
    }

    /// # Errors
    /// `Conflict` if one of `reads` was of an index that may not show later writes to its table.
    pub fn refuse_abandoned(&self, reads: &[ReadSpan]) -> Result<(), KvError> {
        for (other, fence) in &self.0 {
            let Some((index, before)) = fence.abandoned.as_ref().zip(fence.changed) else {
                continue;
            };
            if reads.iter().any(|read| read.since < before && read.span.overlaps(index)) {
                return Err(KvError::Conflict { key: index.start.clone(), other: *other });
            }
        }
        Ok(())
    }

    /// Lets `txn`, which follows the schema of `schema_at` in `span`, past the fences of earlier changes.
    pub fn pass(&mut self, txn: TxnId, span: &Span, schema_at: Timestamp) {
        for fence in self.0.values_mut().filter(|fence| fence.exempt.is_none()) {
            if fence.changed.is_some_and(|at| Timestamp(txn.0) < at && at <= schema_at) {
                fence.passed.push((txn, span.clone()));
            }
        }
    }

    /// The fence of `txn`, unless that is decided.
    pub fn undecided(&self, txn: TxnId) -> Option<&Fence> {
        self.0.get(&txn).filter(|fence| fence.changed.is_none())
    }

    /// Replaces or removes the fence of `txn`.
    pub fn set(&mut self, txn: TxnId, fence: Option<Fence>) {
        match fence {
            Some(fence) => self.0.insert(txn, fence),
            None => self.0.remove(&txn),
        };
    }
}
