//! The horizon of advisory locks: a schema epoch above every lapse of such a lock. `lock/advisory.rs` describes the protocol.
//!
//! It is stored in the txn family under `/system/advisory`, transaction 0, from cluster version 8 on:
//! `byte 0: format version, 1; bytes 1..9: horizon, BE`.

use core_domain::{Key, KvError, KvResult, Timestamp, TxnId};
use replication::EngineOp;
use std::sync::atomic::AtomicU64;
use storage::{Cf, EngineReader, keyspace};

const FORMAT: u8 = 1;

/// What the leader knows of the horizon besides the stored value.
#[derive(Default)]
pub(crate) struct Horizon {
    /// Set before it is stored.
    pub newest: AtomicU64,
    /// The term, and the lock table's count of lapses, that the stored value covers.
    pub covered: tokio::sync::Mutex<(u64, u64)>,
    /// The last term in which all nodes have renewed their locks on request.
    pub renewed_in: tokio::sync::Mutex<u64>,
}

fn horizon_key() -> Vec<u8> {
    keyspace::txn_key(Key::system("advisory").as_ref(), TxnId(0))
}

pub(crate) fn read_horizon(reader: &dyn EngineReader) -> KvResult<Timestamp> {
    let Some(stored) = reader.get(Cf::Txn, &horizon_key())? else { return Ok(Timestamp::ZERO) };
    let raw = stored.strip_prefix(&[FORMAT]).and_then(|raw| raw.try_into().ok());
    raw.map(|raw| Timestamp(u64::from_be_bytes(raw)))
        .ok_or_else(|| KvError::Corruption(format!("unknown advisory lock horizon {stored:?}")))
}

pub(crate) fn put_horizon(epoch: Timestamp) -> EngineOp {
    EngineOp::put(Cf::Txn, horizon_key(), [&[FORMAT][..], &epoch.0.to_be_bytes()].concat())
}
