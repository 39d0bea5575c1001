//! A range's *lock horizon*: the replicated record of which row locks a new leader may restore (rule 27).
//!
//! Each grant carries a *stamp*, the horizon at that time. A lock has been held without a gap if its stamp is not below the
//! horizon of its key, and its transaction is not listed as lapsed.
//!
//! It is stored in the txn family beside the key after the range's start, as transaction 0: the bytes 1, 9, then a CBOR record. A
//! range without the record gives no stamps.

use core_domain::{Key, KvError, KvResult, Timestamp, TxnId, record};
use replication::EngineOp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use storage::{Cf, EngineReader, keyspace};

const HEADER: [u8; 2] = [1, 9];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockHorizon {
    /// In ascending order of their keys. Each holds up to the next. Only a merge makes more than one.
    parts: Vec<(Key, Timestamp)>,
    /// A leader has freed locks of these transactions because they seemed dead.
    pub(crate) lapsed: BTreeSet<TxnId>,
}

impl LockHorizon {
    pub(crate) fn new(start: &Key, at: Timestamp) -> Self {
        Self { parts: vec![(start.clone(), at)], lapsed: BTreeSet::new() }
    }

    /// What grants are stamped with. Zero if there is no record.
    pub(crate) fn stamp(&self) -> Timestamp {
        self.parts.iter().map(|(_, at)| *at).max().unwrap_or_default()
    }

    /// Whether no leader can have granted `key` to another transaction since `txn` got it with `stamp`.
    pub fn admits(&self, txn: TxnId, key: &Key, stamp: Timestamp) -> bool {
        self.at(key).is_some_and(|horizon| horizon <= stamp) && !self.lapsed.contains(&txn)
    }

    fn at(&self, key: &Key) -> Option<Timestamp> {
        let begun = self.parts.partition_point(|(start, _)| start <= key);
        self.parts[..begun].last().map(|(_, at)| *at)
    }

    /// That of the range that begins at `start`.
    pub(crate) fn load(reader: &dyn EngineReader, start: &Key) -> KvResult<Self> {
        let Some(stored) = reader.get(Cf::Txn, &record_key(start))? else {
            return Ok(Self::default());
        };
        let damaged = |why: String| KvError::Corruption(format!("unknown lock horizon: {why}"));
        let body = stored.strip_prefix(&HEADER).ok_or_else(|| damaged(format!("{stored:?}")))?;
        record::decode("a lock horizon", body).map_err(|error| damaged(error.to_string()))
    }

    pub(crate) fn op(&self, start: &Key) -> EngineOp {
        EngineOp::put(Cf::Txn, record_key(start), [&HEADER[..], &record::encode(self)].concat())
    }

    /// The writes that merge the record of the range at `right` into that of the range at `left`.
    pub(crate) fn merge(
        reader: &dyn EngineReader,
        left: &Key,
        right: &Key,
    ) -> KvResult<Vec<EngineOp>> {
        let (mut merged, of_right) = (Self::load(reader, left)?, Self::load(reader, right)?);
        if merged.parts.is_empty() && of_right.parts.is_empty() {
            return Ok(Vec::new());
        }
        // Where there was no record there are no stamps, so any horizon is right.
        let first = (left.clone(), merged.at(left).unwrap_or_default());
        let boundary = (right.clone(), of_right.at(right).unwrap_or_default());
        let within_left = merged.parts.iter().filter(|(start, _)| left < start && start < right);
        let within_right = of_right.parts.iter().filter(|(start, _)| right < start);
        let parts = [&first].into_iter().chain(within_left).chain([&boundary]).chain(within_right);
        merged.parts = parts.cloned().collect();
        merged.parts.dedup_by_key(|(_, at)| *at);
        merged.lapsed.extend(of_right.lapsed);
        Ok(vec![EngineOp::delete(Cf::Txn, record_key(right)), merged.op(left)])
    }
}

/// A split copies the value under this key to the right half.
pub(crate) fn record_key(start: &Key) -> Vec<u8> {
    keyspace::txn_key(start.next().as_ref(), TxnId(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::{CrashEngine, Engine, WriteBatch};

    fn key(text: &str) -> Key {
        Key::from(text.as_bytes())
    }

    fn write(engine: &CrashEngine, ops: Vec<EngineOp>) {
        let mut batch = WriteBatch::new();
        ops.into_iter().for_each(|op| op.stage(&mut batch));
        engine.write(batch, false).unwrap();
    }

    #[test]
    fn a_merged_range_judges_each_key_as_its_half_did() {
        let engine = CrashEngine::new();
        let (left, right) = (key("a"), key("m"));
        // A split has copied the right one, so it begins before its range.
        let mut of_right = LockHorizon::new(&left, Timestamp(20));
        of_right.lapsed.insert(TxnId(2));
        write(&engine, vec![LockHorizon::new(&left, Timestamp(10)).op(&left), of_right.op(&right)]);
        write(&engine, LockHorizon::merge(&engine, &left, &right).unwrap());

        let merged = LockHorizon::load(&engine, &left).unwrap();
        let admits = |txn, name, stamp| merged.admits(TxnId(txn), &key(name), Timestamp(stamp));
        assert!(admits(1, "l", 10) && !admits(1, "l", 9));
        assert!(admits(1, "m", 20) && !admits(1, "m", 10));
        assert!(!admits(2, "m", 20));
        assert_eq!(merged.stamp(), Timestamp(20));
        assert_eq!(LockHorizon::load(&engine, &right).unwrap(), LockHorizon::default());
    }

    #[test]
    fn it_is_not_taken_for_the_record_of_a_large_transaction() {
        let stored = LockHorizon::new(&key("a"), Timestamp(1)).op(&key("a")).value.unwrap();
        assert!(!storage::hidden::is_record(&stored));
    }
}
