//! What is stored of provisional writes once they come into their tables.
//!
//! ```text
//! /system/handoff/written/<row key>                         who wrote the row that was drained there, and when: marks.rs
//! /system/handoff/progress/<node>/<incarnation>             which of its hints are in their tables: progress.rs
//! /system/handoff/conflict/<node>/<incarnation>/<counter>/<n>          what one row met: record.rs
//! /system/handoff/side/<node>/<incarnation>/<counter>/<n>/<side>       its rows, until it is resolved
//! /system/handoff/former/<storage id>                       the layout of a storage that has ended: catalog::conflict::former
//! ```
//!
//! Numbers in keys have twenty digits; values are a byte of format version and postcard, those of sides
//! as the table stores them. A side has the columns of the storage that its record's key names.
//!
//! `drain.rs` chooses batches of provisional writes, and `batch.rs` applies them through `merge.rs`. For an edge node its gateway
//! does that (`gateway.rs`). `resolve.rs` resolves open conflicts. Merges and resolutions have internal sessions.

mod backlog;
mod batch;
mod decide;
pub(crate) mod drain;
mod failures;
pub(crate) mod gateway;
mod grouping;
mod held_back;
mod locks;
mod mapping;
pub(crate) mod mark_expiry;
mod marks;
mod merge;
mod progress;
pub(crate) mod record;
pub(crate) mod resolve;
mod rows;
pub(crate) mod service;

use catalog::conflict::former::{FORMER_STORAGE, StorageEnd};
use core_domain::record::with_postcard;
use core_domain::time::cluster_micros;
use core_domain::token::Dot;
use core_domain::{
    IsolationLevel, Key, KvStore, LockMode, LockedValue, ScanOptions, Span, StatementMode, TableId,
    TxnOptions, Value, WaitPolicy,
};
use parking_lot::Mutex;
use record::{CONFLICTS, ConflictRecord, read_former};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, SqlResult};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const FORMAT: u8 = 1;

/// Beside a row that was drained, by the same transaction: who wrote it, and its writer's time, which is earlier
/// than the commit's. It counts as long as both are of one commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub written_ms: u64,
    /// Several have written the same. None in records of before there was this.
    pub dots: Vec<Dot>,
}

const MARK_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
const CONFLICT_AGE_MAX: Duration = Duration::from_secs(90 * 24 * 60 * 60);
const LOOKED_AT_AT_ONCE: usize = 1000;
const MARKS: &str = "handoff/written/";

impl Mark {
    pub fn key(row: &Key) -> Key {
        let mut key = Key::system(MARKS).as_slice().to_vec();
        key.extend_from_slice(row.as_slice());
        key.into()
    }

    pub fn encode(&self) -> Value {
        encode(self)
    }

    pub fn decode(stored: Option<&[u8]>) -> SqlResult<Option<Self>> {
        let of_before = |stored: &[u8]| {
            decode::<u64>(stored).map(|written_ms| Self { written_ms, dots: Vec::new() })
        };
        stored.map(|stored| decode(stored).or_else(|_| of_before(stored))).transpose()
    }
}

/// Forgets marks after a day, and after three months closed conflicts and the layouts that no open one needs.
///
/// # Errors
/// Of the store; the rest is left to the next time.
async fn forget_old(kv: &dyn KvStore) -> SqlResult<()> {
    let mark_ms = |value: &Value| Ok(Mark::decode(Some(&value[..]))?.map(|mark| mark.written_ms));
    let needed = Mutex::new(BTreeSet::<TableId>::new());
    let record_ms = |value: &Value| {
        let record = decode::<ConflictRecord>(value)?;
        needed.lock().extend(record.key.table().filter(|_| record.is_open));
        Ok((!record.is_open).then_some(record.written_ms))
    };
    let successors = Mutex::new(BTreeMap::<TableId, TableId>::new());
    let note_successor = |value: &Value| {
        if let Some(former) = read_former(Some(&value[..]))?
            && let StorageEnd::Rewritten(next) | StorageEnd::Truncated(next) = former.end
        {
            successors.lock().insert(former.id, next);
        }
        Ok(None)
    };
    let former_ms = |value: &Value| {
        let former = read_former(Some(&value[..]))?;
        Ok(former.filter(|own| !needed.lock().contains(&own.id)).map(|own| own.ended_ms))
    };
    forget(kv, MARKS, MARK_AGE_MAX, mark_ms).await?;
    forget(kv, CONFLICTS, CONFLICT_AGE_MAX, record_ms).await?;
    forget(kv, FORMER_STORAGE, CONFLICT_AGE_MAX, note_successor).await?;
    add_successors(&mut needed.lock(), &successors.lock());
    forget(kv, FORMER_STORAGE, CONFLICT_AGE_MAX, former_ms).await
}

/// A conflict's row is converted through every storage that its table has had since.
fn add_successors(needed: &mut BTreeSet<TableId>, successors: &BTreeMap<TableId, TableId>) {
    let mut unfollowed: Vec<TableId> = needed.iter().copied().collect();
    while let Some(id) = unfollowed.pop() {
        if let Some(next) = successors.get(&id)
            && needed.insert(*next)
        {
            unfollowed.push(*next);
        }
    }
}

/// Page by page, each in a transaction of its own. `written_ms` answers `None` for what has to stay.
async fn forget(
    kv: &dyn KvStore,
    prefix: &str,
    age_max: Duration,
    written_ms: impl Fn(&Value) -> SqlResult<Option<u64>>,
) -> SqlResult<()> {
    let before =
        (cluster_micros().cast_unsigned() / 1000).saturating_sub(age_max.as_millis() as u64);
    let mut rest = Some(Span::prefix(Key::system(prefix)));
    while let Some(span) = rest {
        // What is written again meanwhile is refused, and looked at the next time.
        let isolation = IsolationLevel::RepeatableRead;
        let txn = kv.begin(TxnOptions { isolation, ..TxnOptions::default() }).await?;
        let snapshot = txn.begin_statement(StatementMode::Strong).await?;
        let options = ScanOptions { rows_max: LOOKED_AT_AT_ONCE, ..ScanOptions::default() };
        let page = txn.scan(&span, options).await?;
        let mut old = Vec::new();
        for (key, value) in page.rows {
            if written_ms(&value)?.is_some_and(|written| written < before) {
                old.push(key);
            }
        }
        let locked = txn.lock(&old, LockMode::Exclusive, WaitPolicy::NoWait).await?;
        for (key, locked) in old.into_iter().zip(locked) {
            // The marks of an old backlog bear old times, and its next hints still need them.
            if let LockedValue::Locked { committed_at, .. } = locked
                && snapshot.micros() - committed_at.micros() >= age_max.as_micros() as i64
            {
                txn.delete(key)?;
            }
        }
        txn.commit().await?;
        rest = page.rest;
    }
    Ok(())
}

fn encode<T: Serialize>(record: &T) -> Value {
    with_postcard(vec![FORMAT], record).into()
}

fn decode<T: serde::de::DeserializeOwned>(stored: &[u8]) -> SqlResult<T> {
    let decoded = match stored.split_first() {
        Some((&FORMAT, rest)) => postcard::from_bytes(rest).ok(),
        _ => None,
    };
    decoded.ok_or_else(|| SqlError::new("XX001", "an unknown record of the hand-off"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_conflict_needs_every_later_storage_of_its_table() {
        let id = |number| TableId::new(1, number);
        let successors = [(1, 2), (2, 9), (9, 4), (5, 6)].map(|(from, to)| (id(from), id(to)));
        let mut needed = BTreeSet::from([id(2)]);
        add_successors(&mut needed, &BTreeMap::from(successors));
        assert_eq!(needed, BTreeSet::from([2, 4, 9].map(id)));
    }
}
