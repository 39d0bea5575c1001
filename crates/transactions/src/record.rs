//! What a transaction leaves on disk beside its versions: status records, rollback markers, intents.
//!
//! ```text
//! txn family, key txn_key(primary key or rolled-back key, start)
//!   byte 0      format version, 1
//!   byte 1      1 committed, 2 rolled back
//!   bytes 2..10 commit timestamp, BE; zero if rolled back
//!
//! lock family, key encode_key(user key)
//!   byte 0      format version: 1, or 2 if the write is the primary of an asynchronous commit
//!   bytes 1..   postcard of Intents; in version 2 followed by that of the transaction's other keys
//! ```
//!
//! A rolled-back record beside a key that is not the primary is a marker: a prewrite of that
//! transaction on that key which arrives late is refused (protocol.md, rule 4).
//!
//! Status records expire with garbage collection: those of transactions that began and committed
//! before the mark `records`, which moves only once nothing of transactions older than it is left
//! anywhere (garbage.rs). What such a transaction would still ask is refused. A transaction that began
//! before, but commits after the search for leftovers, keeps its record until the next search.

use core_domain::prepared::recorded_at;
use core_domain::record::with_postcard;
use core_domain::{Key, KvError, LockMode, Timestamp, TxnId, TxnStatus, Value};
use replication::EngineOp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use storage::{Cf, ChangeIndex, Engine, Lookup, RecentWrites, keyspace};

const FORMAT: u8 = 1;
/// Intents whose write names the other keys of its transaction.
const FORMAT_ASYNC: u8 = 2;
/// Room for the timestamps and keys of an intent, so that its buffer seldom grows.
const INTENT_BYTES_USUAL: usize = 128;

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Committed(Timestamp),
    RolledBack,
}

impl Outcome {
    pub fn encode(self) -> Vec<u8> {
        let (kind, commit) = match self {
            Outcome::Committed(commit) => (1, commit),
            Outcome::RolledBack => (2, Timestamp::ZERO),
        };
        let mut out = vec![FORMAT, kind];
        out.extend_from_slice(&commit.0.to_be_bytes());
        out
    }

    pub fn decode(stored: &[u8]) -> Result<Self, KvError> {
        let timestamp = |raw: &[u8]| raw.try_into().ok().map(u64::from_be_bytes).map(Timestamp);
        let outcome = match stored {
            [FORMAT, 1, raw @ ..] => timestamp(raw).map(Outcome::Committed),
            [FORMAT, 2, ..] => Some(Outcome::RolledBack),
            _ => None,
        };
        outcome.ok_or_else(|| KvError::Corruption(format!("unknown status record {stored:?}")))
    }
}

/// The effect that records how `txn` ended, beside `key`.
pub(crate) fn outcome_op(key: &Key, txn: TxnId, outcome: Outcome) -> EngineOp {
    EngineOp::put(Cf::Txn, keyspace::txn_key(key.as_ref(), txn), outcome.encode())
}

/// Reads what is recorded about transactions beside keys.
pub(crate) struct Outcomes<'a> {
    lookup: Lookup<'a>,
    recent: Option<RecentWrites<'a>>,
}

impl<'a> Outcomes<'a> {
    /// `count`: how many keys will be asked for, best in ascending order.
    pub fn new(engine: &'a dyn Engine, count: usize) -> Self {
        let recent = engine.change_index().and_then(ChangeIndex::recent_writes);
        Self { lookup: Lookup::new(engine, Cf::Txn, count), recent }
    }

    /// What is recorded about `txn` beside `key`.
    pub fn beside(&mut self, key: &Key, txn: TxnId) -> Result<Option<Outcome>, KvError> {
        let key = keyspace::txn_key(key.as_ref(), txn);
        if self.recent.as_ref().is_some_and(|recent| recent.lacks_record(&key)) {
            return Ok(None);
        }
        let stored = self.lookup.get(&key)?;
        stored.map(|stored| Outcome::decode(&stored)).transpose()
    }
}

/// What is recorded about `txn` beside `key`.
pub(crate) fn outcome_beside(
    engine: &dyn Engine,
    key: &Key,
    txn: TxnId,
) -> Result<Option<Outcome>, KvError> {
    Outcomes::new(engine, 1).beside(key, txn)
}

/// Everything prewritten on one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intents {
    pub write: Option<WriteIntent>,
    /// Locks that take part in a two-phase commit without writing. Several may share.
    pub locks: Vec<LockIntent>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteIntent {
    pub txn: TxnId,
    pub primary: Key,
    /// The statement that wrote it, for rolling back by sequence.
    pub sequence: u32,
    pub min_commit: Timestamp,
    /// `None` deletes.
    pub value: Option<Value>,
    /// On the primary of an asynchronous commit: its other keys.
    #[serde(skip)]
    pub secondaries: Option<Arc<[Key]>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockIntent {
    pub txn: TxnId,
    pub primary: Key,
    pub mode: LockMode,
    /// [`Timestamp::MAX`] once it is the lock of a prepared transaction.
    pub min_commit: Timestamp,
}

impl LockIntent {
    /// Whether it stays until its prepared transaction is finished. No timer and no status record ends it.
    pub(crate) fn is_prepared(&self) -> bool {
        self.min_commit == Timestamp::MAX
    }
}

/// What [`Intents::resolve`] has done.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Resolved {
    Unchanged,
    Changed,
    /// It has also removed the lock of this prepared transaction.
    Finished(TxnId),
}

/// The prepared transaction that `txn` finishes, if it commits with this primary key.
pub(crate) fn finished_by(txn: TxnId, primary: &Key) -> Option<TxnId> {
    recorded_at(primary).filter(|prepared| *prepared != txn)
}

impl Intents {
    pub fn encode(&self) -> Vec<u8> {
        let secondaries = self.write.as_ref().and_then(|write| write.secondaries.as_deref());
        let value = self.write.as_ref().and_then(|write| write.value.as_ref());
        let mut header = Vec::with_capacity(INTENT_BYTES_USUAL + value.map_or(0, |it| it.len()));
        header.push(if secondaries.is_some() { FORMAT_ASYNC } else { FORMAT });
        match secondaries {
            None => with_postcard(header, self),
            Some(keys) => with_postcard(header, &(self, keys)),
        }
    }

    pub fn decode(stored: &[u8]) -> Result<Self, KvError> {
        let damaged = || KvError::Corruption("unknown intent format".into());
        match stored.split_first().ok_or_else(damaged)? {
            (&FORMAT, rest) => postcard::from_bytes(rest).map_err(|_| damaged()),
            (&FORMAT_ASYNC, rest) => {
                let (mut intents, keys): (Self, Vec<Key>) =
                    postcard::from_bytes(rest).map_err(|_| damaged())?;
                intents.write.as_mut().ok_or_else(damaged)?.secondaries = Some(keys.into());
                Ok(intents)
            }
            _ => Err(damaged()),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.write.is_none() && self.locks.is_empty()
    }

    /// Whether any is of `txn`.
    pub(crate) fn are_of(&self, txn: TxnId) -> bool {
        self.write.as_ref().is_some_and(|intent| intent.txn == txn)
            || self.locks.iter().any(|intent| intent.txn == txn)
    }

    /// Takes out what `txn` left here; whether there was anything.
    pub fn remove(&mut self, txn: TxnId) -> bool {
        let before = (self.write.is_some(), self.locks.len());
        self.write.take_if(|intent| intent.txn == txn);
        self.locks.retain(|intent| intent.txn != txn);
        before != (self.write.is_some(), self.locks.len())
    }

    /// Takes out what the decided `txn` left here. If its commit has prepared it, its lock stays. If its commit has finished a
    /// prepared transaction, that one's lock goes too.
    pub(crate) fn resolve(&mut self, txn: TxnId, outcome: Outcome) -> Resolved {
        let is_committed = matches!(outcome, Outcome::Committed(_));
        if let Some(lock) = self.locks.iter_mut().find(|lock| lock.txn == txn) {
            if lock.is_prepared() {
                return Resolved::Unchanged;
            }
            if is_committed && recorded_at(&lock.primary) == Some(txn) {
                lock.min_commit = Timestamp::MAX;
                return Resolved::Changed;
            }
        }
        let own = self.primaries().find(|(owner, _)| *owner == txn);
        let finished = own.and_then(|(_, primary)| finished_by(txn, primary));
        if !self.remove(txn) {
            return Resolved::Unchanged;
        }
        if let Some(prepared) = finished.filter(|_| is_committed)
            && self.remove(prepared)
        {
            return Resolved::Finished(prepared);
        }
        Resolved::Changed
    }

    /// Whether a prepared transaction holds the key against `mode`, and no commit that would finish it has an intent here.
    pub(crate) fn is_prepared_against(&self, mode: LockMode) -> bool {
        self.prepared_against(mode).next().is_some()
    }

    /// Those transactions.
    pub(crate) fn prepared_against(&self, mode: LockMode) -> impl Iterator<Item = TxnId> {
        let is_finishing = move |lock: &LockIntent| {
            self.primaries().any(|(txn, primary)| txn != lock.txn && *primary == lock.primary)
        };
        self.locks
            .iter()
            .filter(move |lock| {
                lock.is_prepared() && lock.mode.conflicts_with(mode) && !is_finishing(lock)
            })
            .map(|lock| lock.txn)
    }

    /// The transaction and the primary key of each intent.
    fn primaries(&self) -> impl Iterator<Item = (TxnId, &Key)> {
        let write = self.write.iter().map(|write| (write.txn, &write.primary));
        write.chain(self.locks.iter().map(|lock| (lock.txn, &lock.primary)))
    }

    /// The effect that stores this under `key`.
    pub(crate) fn op(&self, key: &Key) -> EngineOp {
        let key = keyspace::encode_key(key.as_ref());
        match self.is_empty() {
            true => EngineOp::delete(Cf::Lock, key),
            false => EngineOp::put(Cf::Lock, key, self.encode()),
        }
    }
}

impl From<Outcome> for TxnStatus {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Committed(at) => TxnStatus::Committed(at),
            Outcome::RolledBack => TxnStatus::RolledBack,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_records_have_their_documented_bytes() {
        let committed = Outcome::Committed(Timestamp(0x0102));
        assert_eq!(committed.encode(), [1, 1, 0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(Outcome::RolledBack.encode(), [1, 2, 0, 0, 0, 0, 0, 0, 0, 0]);
        for outcome in [committed, Outcome::RolledBack] {
            assert_eq!(Outcome::decode(&outcome.encode()).unwrap(), outcome);
        }
        assert!(Outcome::decode(&[2, 1]).is_err());
    }

    #[test]
    fn a_prepared_lock_goes_only_with_the_commit_that_finishes_it() {
        let (prepared, committed) = (TxnId(5), Outcome::Committed(Timestamp(20)));
        let lock = |txn| LockIntent {
            txn,
            primary: core_domain::prepared::record_key(prepared),
            mode: LockMode::Share,
            min_commit: Timestamp(9),
        };
        let mut intents = Intents { write: None, locks: vec![lock(prepared)] };
        assert!(!intents.is_prepared_against(LockMode::Exclusive));
        assert_eq!(intents.resolve(prepared, committed), Resolved::Changed);
        assert_eq!(intents.resolve(prepared, Outcome::RolledBack), Resolved::Unchanged);
        assert!(!intents.is_prepared_against(LockMode::Share));
        intents.locks.push(lock(TxnId(6)));
        assert!(!intents.is_prepared_against(LockMode::Exclusive));
        assert_eq!(intents.resolve(TxnId(6), Outcome::RolledBack), Resolved::Changed);
        assert!(intents.is_prepared_against(LockMode::Exclusive));
        intents.locks.push(lock(TxnId(7)));
        assert_eq!(intents.resolve(TxnId(7), committed), Resolved::Finished(prepared));
        assert!(intents.is_empty());
    }

    #[test]
    fn intents_have_their_documented_bytes() {
        let intents = Intents {
            write: Some(WriteIntent {
                txn: TxnId(5),
                primary: Key::from(&b"p"[..]),
                sequence: 2,
                min_commit: Timestamp(9),
                value: Some(Value::from_static(b"v")),
                secondaries: None,
            }),
            locks: vec![LockIntent {
                txn: TxnId(6),
                primary: Key::from(&b"q"[..]),
                mode: LockMode::KeyShare,
                min_commit: Timestamp(9),
            }],
        };
        let bytes = intents.encode();
        assert_eq!(
            bytes,
            [1, 1, 5, 1, b'p', 2, 9, 1, 1, b'v', 1, 6, 1, b'q', 0, 9],
            "version, write present, …"
        );
        assert_eq!(Intents::decode(&bytes).unwrap(), intents);
        assert!(Intents::decode(&[9]).is_err());
        let mut primary = intents.clone();
        let others = [Key::from(&b"s"[..]), Key::from(&b"tt"[..])];
        primary.write.as_mut().unwrap().secondaries = Some(others.into());
        let named = primary.encode();
        assert_eq!(named[0], 2);
        assert_eq!(named[1..bytes.len()], bytes[1..]);
        assert_eq!(named[bytes.len()..], [2, 1, b's', 2, b't', b't']);
        assert_eq!(Intents::decode(&named).unwrap(), primary);
    }
}
