//! Counts how often a sequence was set or restarted, so that a node can tell that its block of values is void.
//!
//! ```text
//! /system/epoch/sequence/<oid, ten digits>    CBOR of Resets; from cluster version 8 on
//! ```
//!
//! The key is locked together with the sequence's state. A commit that writes it advances the schema epoch, so a node
//! reads it again only after the epoch has moved.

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
        let resets = decode(values.next().flatten())?;
        Ok(Self { txn, oid, key, state: state.transpose()?, resets })
    }

    /// Stores the state after some values were taken.
    pub fn advance(self, state: SequenceState) -> KvResult<()> {
        self.txn.put(self.key, state.encode())
    }

    /// Stores a state that voids all blocks.
    pub fn reset(self, state: SequenceState, reset: Reset) -> KvResult<()> {
        if !is_temporary(self.oid) {
            let restarts = self.resets.restarts + u64::from(reset == Reset::Restart);
            let resets = Resets { all: self.resets.all + 1, restarts };
            self.txn.put(resets_key(self.oid), record::encode(&resets).into())?;
        }
        self.advance(state)
    }

    pub fn remove(self) -> KvResult<()> {
        if self.resets != Resets::default() {
            self.txn.delete(resets_key(self.oid))?;
        }
        self.txn.delete(self.key)
    }
}

/// The committed counts, as of now.
pub async fn read(kv: &dyn KvStore, oid: u32) -> KvResult<Resets> {
    let key = resets_key(oid);
    if let Some(read) = kv.get(&key, &ReadWish::default()).await? {
        return decode(read.value);
    }
    let txn = kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    decode(txn.get(&key, ReadAt::Latest).await?)
}

/// As [`read`], if that takes no waiting and succeeds.
pub(crate) fn try_read(kv: &dyn KvStore, oid: u32) -> Option<Resets> {
    decode(kv.try_get(&resets_key(oid), &ReadWish::default())?.value).ok()
}

fn resets_key(oid: u32) -> Key {
    Key::system(&format!("{EPOCH_PATH}sequence/{oid:010}"))
}

fn decode(value: Option<Value>) -> KvResult<Resets> {
    let Some(value) = value else { return Ok(Resets::default()) };
    record::decode("the resets of a sequence", &value)
        .map_err(|error| KvError::Corruption(error.to_string()))
}
