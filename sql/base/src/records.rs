//! Reads and writes the records that the SQL layer keeps in the system range.

use core_domain::{
    Key, KvLocks, KvReads, KvStore, KvTransaction, KvWrites, LockMode, LockedValue, ReadAt,
    ScanOptions, Span, StatementMode, TxnOptions, Value, WaitPolicy, record,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub async fn begin(kv: &dyn KvStore) -> SqlResult<Arc<dyn KvTransaction>> {
    let txn = kv.begin(TxnOptions::default()).await?;
    txn.begin_statement(StatementMode::Write).await?;
    Ok(txn)
}

pub async fn begin_reading(kv: &dyn KvStore) -> SqlResult<Arc<dyn KvTransaction>> {
    let txn = kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    txn.begin_statement(StatementMode::Strong).await?;
    Ok(txn)
}

/// Locks a key, and returns its newest value.
pub async fn lock_value(txn: &dyn KvLocks, key: &Key) -> SqlResult<Option<Value>> {
    match txn
        .lock(std::slice::from_ref(key), LockMode::Exclusive, WaitPolicy::Wait(None))
        .await?
        .pop()
    {
        Some(LockedValue::Locked { value, .. }) => Ok(value),
        Some(LockedValue::Skipped) | None => {
            Err(SqlError::internal(format!("{key} was not locked")))
        }
    }
}

pub async fn lock_record<T: DeserializeOwned>(
    txn: &dyn KvTransaction,
    key: &Key,
) -> SqlResult<Option<T>> {
    lock_value(txn, key).await?.map(|value| decode(key, &value)).transpose()
}

/// As [`lock_record`], but a change since the snapshot of `txn` is no conflict.
pub async fn claim_record<T: DeserializeOwned>(
    txn: &dyn KvLocks,
    key: &Key,
) -> SqlResult<Option<T>> {
    let keys = std::slice::from_ref(key);
    match txn.claim(keys, LockMode::Exclusive, WaitPolicy::Wait(None)).await?.pop() {
        Some(LockedValue::Locked { value, .. }) => value.map(|own| decode(key, &own)).transpose(),
        Some(LockedValue::Skipped) | None => {
            Err(SqlError::internal(format!("{key} was not locked")))
        }
    }
}

pub async fn read_record<T: DeserializeOwned>(
    txn: &dyn KvReads,
    key: &Key,
) -> SqlResult<Option<T>> {
    txn.get(key, ReadAt::Snapshot).await?.map(|value| decode(key, &value)).transpose()
}

pub async fn read_all<T: DeserializeOwned>(txn: &dyn KvReads, span: Span) -> SqlResult<Vec<T>> {
    scan(txn, span).await?.iter().map(|(key, value)| decode(key, value)).collect()
}

pub fn put_record(txn: &dyn KvWrites, key: Key, value: &impl Serialize) -> SqlResult<()> {
    Ok(txn.put(key, record::encode(value).into())?)
}

/// `None` deletes the key.
pub fn write(txn: &dyn KvWrites, writes: Vec<(Key, Option<Value>)>) -> SqlResult<()> {
    for (key, value) in writes {
        match value {
            Some(value) => txn.put(key, value)?,
            None => txn.delete(key)?,
        }
    }
    Ok(())
}

pub async fn scan(txn: &dyn KvReads, span: Span) -> SqlResult<Vec<(Key, Value)>> {
    let (mut rows, mut rest) = (Vec::new(), Some(span));
    while let Some(span) = rest {
        let page = txn.scan(&span, ScanOptions::default()).await?;
        rows.extend(page.rows);
        rest = page.rest;
    }
    Ok(rows)
}

fn decode<T: DeserializeOwned>(key: &Key, value: &[u8]) -> SqlResult<T> {
    record::decode(format_args!("value of {key}"), value)
        .map_err(|error| SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string()))
}
