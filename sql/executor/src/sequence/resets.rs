//! Counts how often a sequence was set or restarted, so that a node can tell that its block of values is void.
//!
//! ```text
//! /system/epoch/sequence/<oid, ten digits>    CBOR of Record; from cluster version 8 on
//! ```
//!
//! The key is locked together with the sequence's state. A commit that writes it advances the schema epoch, so a node
//! reads it again only after the epoch has moved.
//!
//! The record also says how far the nodes' reserves reach. A node that is cut off cannot learn of a reset, so a reset must not
//! move the sequence back to values that such a node may give out.

use catalog::SequenceDescriptor;
use catalog::keys::SequenceState;
use catalog::temporary::is_temporary;
use core_domain::key::EPOCH_PATH;
use core_domain::{
    Key, KvError, KvResult, KvStore, KvTransaction, LockMode, LockedValue, ReadAt, ReadWish,
    TxnOptions, Value, WaitPolicy, record,
};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, SqlResult};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resets {
    /// Restarts, and calls of `setval`.
    pub all: u64,
    pub restarts: u64,
}

/// [`Resets`] with one more field, from cluster version 9 on.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Record {
    all: u64,
    restarts: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved: Option<Reserved>,
}

/// How far the reserves of all nodes reach.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Reserved {
    /// The transaction that took the first of them. It tells this sequence from an earlier one with the same OID.
    pub series: u64,
    last: i64,
    ascends: bool,
}

impl Record {
    fn new(resets: Resets, reserved: Option<Reserved>) -> Self {
        Self { all: resets.all, restarts: resets.restarts, reserved }
    }

    pub fn resets(self) -> Resets {
        Resets { all: self.all, restarts: self.restarts }
    }
}

impl Reserved {
    pub fn covers(self, value: i64) -> bool {
        if self.ascends { value <= self.last } else { value >= self.last }
    }

    /// `state`, moved on by whole increments until its next value is in no reserve.
    fn skip(self, sequence: &SequenceDescriptor, state: SequenceState) -> SequenceState {
        let applies = !sequence.cycle
            && self.ascends == (sequence.increment > 0)
            && (sequence.min..=sequence.max).contains(&self.last);
        if !applies || !self.covers(state.last_value) {
            return state;
        }
        let distance = i128::from(self.last) - i128::from(state.last_value);
        let last_value = i128::from(self.last) - distance % i128::from(sequence.increment);
        let last_value = i64::try_from(last_value).expect("it lies between two bigints");
        SequenceState { last_value, is_called: true }
    }
}

/// What to tell a client that has `asked` for a state, if [`LockedSequence::reset`] has `stored` another.
pub fn warning(
    sequence: &SequenceDescriptor,
    asked: SequenceState,
    stored: SequenceState,
) -> Option<String> {
    let (name, last) = (&sequence.name, stored.last_value);
    (asked != stored).then(|| {
        format!("sequence \"{name}\" goes on after {last}, because nodes have reserved the values up to there")
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reset {
    /// Transactions that have taken values may still commit.
    Setval,
    /// Part of a schema change, for which PostgreSQL waits until they have ended.
    Restart,
}

/// A sequence whose stored state a transaction has locked.
pub struct LockedSequence<'t> {
    txn: &'t dyn KvTransaction,
    oid: u32,
    key: Key,
    pub state: Option<SequenceState>,
    pub resets: Resets,
    reserved: Option<Reserved>,
}

impl<'t> LockedSequence<'t> {
    /// `key` is that of the state. A sequence advances outside transactions, so a value newer than the snapshot is no
    /// conflict.
    pub async fn lock(
        txn: &'t dyn KvTransaction,
        oid: u32,
        key: Key,
        wait: WaitPolicy,
    ) -> SqlResult<Self> {
        let mut keys = vec![key.clone()];
        keys.extend((!is_temporary(oid)).then(|| resets_key(oid)));
        let mut values = Vec::with_capacity(keys.len());
        for locked in txn.claim(&keys, LockMode::Exclusive, wait).await? {
            let LockedValue::Locked { value, .. } = locked else {
                return Err(SqlError::internal("a lock was neither taken nor refused"));
            };
            values.push(value);
        }
        let mut values = values.into_iter();
        let state = values.next().flatten().map(|value| SequenceState::decode(&value));
        let stored = decode(values.next().flatten())?;
        let (resets, reserved) = (stored.resets(), stored.reserved);
        Ok(Self { txn, oid, key, state: state.transpose()?, resets, reserved })
    }

    /// Stores the state after some values were taken.
    pub fn advance(self, state: SequenceState) -> KvResult<()> {
        self.txn.put(self.key, state.encode())
    }

    /// As `advance`, for values that go into a node's reserve. Returns the [series](Reserved::series).
    pub(super) fn reserve(self, state: SequenceState, ascends: bool) -> KvResult<u64> {
        let earlier = self.reserved.filter(|reserved| reserved.ascends == ascends);
        let series = earlier.map_or_else(|| self.txn.id().0, |reserved| reserved.series);
        let reserved = Reserved { series, last: state.last_value, ascends };
        self.put_record(Record::new(self.resets, Some(reserved)))?;
        self.advance(state)?;
        Ok(series)
    }

    /// Stores a state that voids all blocks and reserves, and returns it. It is beyond `state` if nodes have reserved the next
    /// values. Only a restart at the start value gives those out again.
    pub fn reset(
        self,
        sequence: &SequenceDescriptor,
        state: SequenceState,
        reset: Reset,
    ) -> KvResult<SequenceState> {
        let starts_over = reset == Reset::Restart && state == SequenceState::initial(sequence);
        let reserved = self.reserved.filter(|_| !starts_over);
        let state = reserved.map_or(state, |reserved| reserved.skip(sequence, state));
        if !is_temporary(self.oid) {
            let restarts = self.resets.restarts + u64::from(reset == Reset::Restart);
            self.put_record(Record::new(Resets { all: self.resets.all + 1, restarts }, reserved))?;
        }
        self.advance(state)?;
        Ok(state)
    }

    fn put_record(&self, stored: Record) -> KvResult<()> {
        self.txn.put(resets_key(self.oid), record::encode(&stored).into())
    }

    pub fn remove(self) -> KvResult<()> {
        if self.resets != Resets::default() || self.reserved.is_some() {
            self.txn.delete(resets_key(self.oid))?;
        }
        self.txn.delete(self.key)
    }
}

/// The committed counts, as of now.
pub async fn read(kv: &dyn KvStore, oid: u32) -> KvResult<Resets> {
    read_record(kv, oid).await.map(Record::resets)
}

pub(super) async fn read_record(kv: &dyn KvStore, oid: u32) -> KvResult<Record> {
    let key = resets_key(oid);
    if let Some(read) = kv.get(&key, &ReadWish::default()).await? {
        return decode(read.value);
    }
    let txn = kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    decode(txn.get(&key, ReadAt::Latest).await?)
}

/// As [`read`], if that takes no waiting and succeeds.
pub(crate) fn try_read(kv: &dyn KvStore, oid: u32) -> Option<Resets> {
    decode(kv.try_get(&resets_key(oid), &ReadWish::default())?.value).ok().map(Record::resets)
}

fn resets_key(oid: u32) -> Key {
    Key::system(&format!("{EPOCH_PATH}sequence/{oid:010}"))
}

fn decode(value: Option<Value>) -> KvResult<Record> {
    let Some(value) = value else { return Ok(Record::default()) };
    record::decode("the resets of a sequence", &value)
        .map_err(|error| KvError::Corruption(error.to_string()))
}
