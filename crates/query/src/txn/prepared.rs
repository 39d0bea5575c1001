//! A prepared transaction takes two ordinary two-phase commits. The primary key of both is its record.
//!
//! ```text
//!            system range                          the ranges of its rows
//! prepare    writes the record, with all writes    a lock intent on each key, which stays when it is resolved
//! finish     removes the record                    the writes, if it commits; resolving them removes those locks
//! ```
//!
//! Between the two there is no version and no write intent, so readers, closed timestamps and garbage collection meet nothing.
//! The record's row lock lets only one transaction finish it.

use super::{commit, deferred_locks, log_entry, write_guard};
use crate::commit::parts::VALUE_BYTES_MAX;
use crate::commit::phases::{Commit, PART_BYTES_MAX};
use crate::txn::log_entry::PREPARED_LOG_BYTES_MAX;
use crate::txn::transaction::Transaction;
use crate::txn::writes::check_size;
use core_domain::prepared::{Verdict, overflow_key, record_key};
use core_domain::{
    CommitReceipt, Key, KvError, KvResult, LockMode, LockedValue, ReadSpan, Timestamp, TxnId,
    Value, WaitPolicy, record,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use transactions::{LockedKey, TXN_EXPIRY, Write};

/// Other transactions hold the keys that are locked here only while they commit, or until they expire.
const LOCK_WAIT_MAX: Duration = TXN_EXPIRY.saturating_mul(3);

/// Stored as CBOR. Both lists are in key order.
#[derive(Default, Serialize, Deserialize)]
struct PreparedRecord {
    /// A write without a value deletes its key.
    writes: Vec<(Key, Option<Value>)>,
    /// Including those of the written keys.
    locks: Vec<(Key, LockMode)>,
    /// So many more records, under [`overflow_key`], have its entry in a change log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    overflow: Option<u32>,
}

impl PreparedRecord {
    fn decode(stored: &[u8]) -> KvResult<Self> {
        record::decode("a prepared transaction", stored)
            .map_err(|error| KvError::Corruption(error.to_string()))
    }
}

pub(super) async fn commit_as_prepared(
    transaction: &Transaction,
    name: Key,
    description: Value,
) -> KvResult<CommitReceipt> {
    if transaction.has_spilled() || transaction.is_provisional() {
        return Err(KvError::Internal(format!("{} cannot be prepared", transaction.id())));
    }
    transaction.ensure_id().await?;
    write_guard::guard_commit(transaction);
    deferred_locks::take_deferred_locks(transaction).await?;
    lock_written_keys(transaction).await?;
    let (taken, seen) = lock_record(transaction, &name).await?;
    if taken.is_some() {
        return Err(KvError::Conflict { key: name, other: TxnId::default() });
    }
    let (prepared, locked) = describe(transaction);
    let (primary, mut writes) =
        (record_key(transaction.id()), rows_of_record(transaction, prepared)?);
    writes.push(Write { key: name, value: Some(description), seen: Some(seen) });
    commit_at_record(transaction, primary, writes, locked, commit::take_reads(transaction)).await
}

pub(super) async fn commit_as_finisher(
    transaction: &Transaction,
    prepared: TxnId,
    name: Key,
    verdict: Verdict,
) -> KvResult<CommitReceipt> {
    let primary = record_key(prepared);
    let (_, name_seen) = lock_record(transaction, &name).await?;
    let (stored, seen) = lock_record(transaction, &primary).await?;
    let Some(stored) = stored.filter(|stored| !stored.is_empty()) else {
        // Another transaction has finished it.
        return Err(KvError::Conflict { key: primary, other: TxnId::default() });
    };
    let (mut stored, mut overflow) = (PreparedRecord::decode(&stored)?, Vec::new());
    for number in 0..stored.overflow.unwrap_or(0) {
        let key = overflow_key(prepared, number);
        let (Some(part), seen) = lock_record(transaction, &key).await? else {
            // The lock on the record was lost, and another transaction has finished it.
            return Err(KvError::Conflict { key, other: TxnId::default() });
        };
        let part = PreparedRecord::decode(&part)?;
        stored.writes.extend(part.writes);
        stored.locks.extend(part.locks);
        overflow.push(Write { key, value: None, seen: Some(seen) });
    }
    stored.writes.sort_by(|a, b| a.0.cmp(&b.0));
    if matches!(verdict, Verdict::Commit) {
        write_guard::guard_commit(transaction);
    }
    let (remainder, rows) = match verdict {
        Verdict::Commit => (None, stored.writes),
        // For `txid_status`: the transaction's status record is that of the commit that prepared it.
        Verdict::Rollback => (Some(Value::new()), Vec::new()),
    };
    let mut locks: BTreeMap<Key, LockMode> = stored.locks.into_iter().collect();
    let mut writes = vec![Write { key: primary.clone(), value: remainder, seen: Some(seen) }];
    writes.append(&mut overflow);
    writes.push(Write { key: name, value: None, seen: Some(name_seen) });
    for (key, value) in rows {
        locks.remove(&key);
        writes.push(Write { key, value, seen: None });
    }
    let locked =
        locks.into_iter().map(|(key, mode)| LockedKey { key, mode, seen: Timestamp::ZERO });
    commit_at_record(transaction, primary, writes, locked.collect(), Vec::new()).await
}

/// In key order.
///
/// # Errors
/// `TooLarge`.
fn rows_of_record(transaction: &Transaction, mut prepared: PreparedRecord) -> KvResult<Vec<Write>> {
    let row = |key, value: Vec<u8>| Write { key, value: Some(value.into()), seen: None };
    let (mut encoded, mut overflow) = (record::encode(&prepared), Vec::new());
    if encoded.len() as u64 > VALUE_BYTES_MAX && log_entry::has_extended_logs(transaction) {
        overflow = split_off_log(transaction, &mut prepared)?;
        encoded = record::encode(&prepared);
    }
    check_size("a prepared transaction", encoded.len() as u64, VALUE_BYTES_MAX)?;
    let overflow = (0..)
        .zip(overflow)
        .map(|(number, part)| row(overflow_key(transaction.id(), number), record::encode(&part)));
    Ok([row(record_key(transaction.id()), encoded)].into_iter().chain(overflow).collect())
}

/// Moves the chunks of the change log, and their locks, into further records.
fn split_off_log(
    transaction: &Transaction,
    prepared: &mut PreparedRecord,
) -> KvResult<Vec<PreparedRecord>> {
    let state = transaction.state.lock();
    prepared.locks.retain(|(key, _)| !state.log_entry.has(key));
    let (mut parts, mut bytes) = (Vec::new(), 0);
    for (key, value) in prepared.writes.extract_if(.., |(key, _)| state.log_entry.has(key)) {
        let number = bytes / PART_BYTES_MAX;
        bytes += key.len() + value.as_ref().map_or(0, Value::len);
        parts.resize_with(number + 1, PreparedRecord::default);
        parts[number].locks.push((key.clone(), LockMode::NoKeyExclusive));
        parts[number].writes.push((key, value));
    }
    check_size("the change log of a prepared transaction", bytes as u64, PREPARED_LOG_BYTES_MAX)?;
    prepared.overflow = Some(parts.len() as u32);
    Ok(parts)
}

/// Index entries and new row ids are written without a lock. With one, the cutoff of an index build meets the transaction
/// in every range that it will write.
async fn lock_written_keys(transaction: &Transaction) -> KvResult<()> {
    let mode = LockMode::NoKeyExclusive;
    let unlocked: Vec<Key> = {
        let state = transaction.state.lock();
        let is_held = |key: &Key| state.locked.get(key).is_some_and(|held| held.mode.covers(mode));
        state.buffer.iter().map(|(key, _)| key).filter(|key| !is_held(key)).cloned().collect()
    };
    if !unlocked.is_empty() {
        transaction.lock_all(&unlocked, mode, WaitPolicy::Wait(Some(LOCK_WAIT_MAX)), None).await?;
    }
    Ok(())
}

/// Returns the key's value, and the version that the commit must find unchanged.
async fn lock_record(transaction: &Transaction, key: &Key) -> KvResult<(Option<Value>, Timestamp)> {
    let (keys, wait) = (std::slice::from_ref(key), WaitPolicy::Wait(Some(LOCK_WAIT_MAX)));
    let locked = transaction.lock_all(keys, LockMode::Exclusive, wait, None).await?.pop();
    let seen = transaction.state.lock().locked.get(key).map(|held| held.seen);
    match (locked, seen) {
        (Some(LockedValue::Locked { value, .. }), Some(seen)) => Ok((value, seen)),
        _ => Err(KvError::Internal(format!("{key} was not locked"))),
    }
}

/// The record, and the row locks that the commit proves (rule 3) and leaves behind.
fn describe(transaction: &Transaction) -> (PreparedRecord, Vec<LockedKey>) {
    let state = transaction.state.lock();
    let rows = state.locked.iter().filter(|(key, _)| !key.is_system() && !key.is_advisory());
    let mut locked: Vec<LockedKey> = rows
        .map(|(key, held)| LockedKey { key: key.clone(), mode: held.mode, seen: held.seen })
        .collect();
    locked.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    let prepared = PreparedRecord {
        writes: state.buffer.iter().map(|(key, value)| (key.clone(), value.clone())).collect(),
        locks: locked.iter().map(|held| (held.key.clone(), held.mode)).collect(),
        overflow: None,
    };
    (prepared, locked)
}

/// `writes` must begin with `primary`.
async fn commit_at_record(
    transaction: &Transaction,
    primary: Key,
    writes: Vec<Write>,
    locked: Vec<LockedKey>,
    reads: Vec<ReadSpan>,
) -> KvResult<CommitReceipt> {
    let has_ended = std::mem::replace(&mut transaction.state.lock().ended, true);
    if has_ended {
        return Err(KvError::Aborted { txn: transaction.id() });
    }
    let mut commit = Commit {
        // This rules out the protocols that leave no intents.
        prewritten: Arc::new(AtomicBool::new(true)),
        ..commit::new_commit(
            transaction,
            primary,
            writes,
            locked,
            reads,
            commit::take_checks(transaction),
        )
    };
    commit::commit_by_parts(transaction, &mut commit).await
}
