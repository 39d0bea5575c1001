//! When a large transaction spills its writes to the leaders ahead of its commit, and how it then reads and commits.
//!
//! `commit/bulk.rs` has the protocol.

use super::{commit, deferred_locks, log_entry};
use crate::commit::bulk::{Bulk, ranges_of, roll_back_bulk};
use crate::commit::parts::{Part, PartCutter};
use crate::commit::phases::{Commit, Failure, spawn_commit};
use crate::commit::primary::{Redundancy, first_replicated};
use crate::txn::state::TxnState;
use crate::txn::transaction::Transaction;
use core_domain::kv::insert_by_locks;
use core_domain::limits::Limit;
use core_domain::{
    CommitReceipt, Key, KvError, KvResult, LockMode, PackedRows, PackedWrites, ReadAt, Span,
    Timestamp, TxnId, WaitPolicy, WritePacker, WriteRef,
};
use std::sync::Arc;
use std::time::Instant;
use transactions::{BulkPart, LockedKey};

/// From so many bytes on, a commit writes ahead: it fits into no single entry.
const BULK_BYTES_MIN: usize = 1 << 20;
/// A statement that holds as much in buffer and locks goes on ahead: the disk works meanwhile.
const EARLY_BYTES: u64 = 16 << 20;
/// Once parts are sent, the buffer is sent whenever it holds as much.
const SPILL_BYTES: usize = 4 << 20;
/// Beside its bytes, what a buffered write or a lock costs in memory.
const ENTRY_BYTES: u64 = 160;

pub(super) fn large_bytes_min() -> u64 {
    Limit::LargeTransactionBytes.of(BULK_BYTES_MIN) as u64
}

/// From how many bytes on it writes ahead: not before it must, while somebody may want to go back to
/// a savepoint.
fn bulk_from(transaction: &Transaction, bytes_min: u64) -> u64 {
    let (bytes_min, bytes_max) =
        (bytes_min + log_entry::log_allowance(transaction), transaction.memory_bytes_max());
    match transaction.state.lock().may_return_to {
        Some(_) => bytes_max,
        None => bytes_min.min(bytes_max),
    }
}

/// Whether it writes ahead, and has no savepoint since the last part that somebody could still go back to.
pub(super) fn is_sending(transaction: &Transaction) -> bool {
    let state = transaction.state.lock();
    transaction.bulk.get().is_some()
        && state.may_return_to.is_none_or(|last| last.0 < state.sent_upto)
}

/// What was sent ahead is seen by every read, also by one that is to see what an earlier statement saw.
///
/// # Errors
/// `Overwritten` if that may make a difference in one of the `spans`.
pub(crate) fn check_earlier<S: IntoIterator<Item = Span>>(
    transaction: &Transaction,
    at: ReadAt,
    spans: impl FnOnce() -> S,
) -> KvResult<()> {
    let ReadAt::Earlier { mark, .. } = at else { return Ok(()) };
    let state = transaction.state.lock();
    match spans().into_iter().any(|span| state.buffer.has_lost(&span, mark)) {
        true => Err(KvError::Overwritten),
        false => Ok(()),
    }
}

/// What the buffer and the locks take.
pub(crate) fn memory(transaction: &Transaction) -> u64 {
    let state = transaction.state.lock();
    let entries = (state.buffer.len() + state.locked.len()) as u64;
    state.buffer.bytes() + ENTRY_BYTES * entries + state.grants.bytes()
}

/// Keeps the transaction within its memory.
pub(crate) async fn spill_to_leaders(transaction: &Transaction) -> KvResult<()> {
    let bytes_max = transaction.memory_bytes_max();
    if is_sending(transaction) {
        let bytes = transaction.state.lock().buffer.bytes();
        if bytes >= (Limit::SpillBytes.of(SPILL_BYTES) as u64).min(bytes_max) {
            spill(transaction).await?;
        }
        return Ok(());
    }
    match memory(transaction) <= bulk_from(transaction, EARLY_BYTES) {
        true => Ok(()),
        false => spill(transaction).await,
    }
}

pub(crate) async fn insert_rows(
    transaction: &Transaction,
    rows: PackedRows,
    wait: WaitPolicy,
) -> KvResult<Option<Key>> {
    let buffered = transaction.state.lock().buffer.bytes();
    if !is_sending(transaction) {
        if rows.is_empty() {
            return Ok(None);
        }
        let small = buffered + (rows.bytes() as u64) < bulk_from(transaction, large_bytes_min());
        if small {
            return insert_by_locks(transaction, rows, wait).await;
        }
    }
    deferred_locks::take_deferred_locks(transaction).await?;
    let deleted_before = {
        let buffer = &transaction.state.lock().buffer;
        let touches = |(first, last): (&[u8], &[u8])| buffer.touches(&first.into(), &last.into());
        !buffer.is_empty()
            && rows.keys().min().zip(rows.keys().max()).is_some_and(touches)
            && rows.keys().any(|key| buffer.get(&key.into()).is_some())
    };
    // The first rows have only locks so far, which a leader change during a long load would lose.
    let flushes = deleted_before || rows.is_empty() || transaction.bulk.get().is_none();
    if flushes {
        spill(transaction).await?;
    }
    let bulk = go_bulk(transaction);
    if rows.is_empty() {
        send_open(transaction, &bulk).await?;
    }
    // New rows must not overtake the buffered writes to their keys.
    if flushes {
        bulk.drain().await?;
    }
    bulk.check()?;
    {
        let mut state = transaction.state.lock();
        state.buffer.pass_by(rows.keys());
        state.mark_sent();
    }
    match bulk.add_new_rows(&rows, wait) {
        Ok(true) => send_open(transaction, &bulk).await?,
        Ok(false) => {}
        Err(present) => return Ok(Some(present)),
    }
    Ok(None)
}

/// From now on this is a transaction that writes ahead, though all of it is still here.
pub(crate) fn go_bulk(transaction: &Transaction) -> Arc<Bulk> {
    let cutter = || PartCutter::new(transaction.memory_bytes_max());
    transaction.bulk.get_or_init(|| Bulk::new(cutter())).clone()
}

/// Sends the rows that are not part of a full part yet.
async fn send_open(transaction: &Transaction, bulk: &Arc<Bulk>) -> KvResult<()> {
    let (writes, wait) = bulk.take_open();
    let mut writes = mark_held(transaction, writes);
    while let Some(part) = bulk.cut(&mut writes) {
        send_part(transaction, bulk, part, |floor, sequence, writes| BulkPart {
            txn: transaction.id(),
            floor,
            sequence,
            absent: true,
            mode: LockMode::Exclusive,
            wait,
            writes,
        })
        .await?;
    }
    Ok(())
}

/// Marks the new rows whose keys are locked already. A leader that waits for such a key must not restore a lost lock.
fn mark_held(transaction: &Transaction, writes: PackedWrites) -> PackedWrites {
    let locked = &transaction.state.lock().locked;
    let may_be_held = locked.len() > writes.len()
        || locked.keys().any(|key| writes.find(key.as_slice()).is_some());
    if !may_be_held {
        return writes;
    }
    let seen = |key: &[u8]| locked.contains_key(&Key::from(key)).then_some(Timestamp::ZERO);
    writes.iter().map(|write| WriteRef { seen: seen(write.key), ..write }).collect()
}

/// Sends everything that is buffered; its locks stand for themselves from then on.
pub(crate) async fn spill(transaction: &Transaction) -> KvResult<()> {
    deferred_locks::take_deferred_locks(transaction).await?;
    let mut granted = Vec::new();
    let (mut writes, mode) = {
        let mut state = transaction.state.lock();
        if state.ended {
            return Err(KvError::Aborted { txn: transaction.id() });
        }
        if state.buffer.is_empty() {
            return Ok(());
        }
        state.mark_sent();
        let state = &mut *state;
        let mut writes = WritePacker::default();
        let mut mode = LockMode::NoKeyExclusive;
        for (key, value) in state.buffer.take_writes() {
            let held = state.locked.remove(&key);
            mode = mode.and(held.map_or(mode, |held| held.mode));
            let seen = held.map(|held| held.seen);
            writes.push(WriteRef { key: key.as_slice(), value: value.as_deref(), seen });
            granted.extend(state.grants.has(&key).then_some(key));
        }
        (writes.finish(), mode)
    };
    let bulk = go_bulk(transaction);
    // What is overwritten must have arrived.
    send_open(transaction, &bulk).await?;
    bulk.drain().await?;
    {
        let TxnState { grants, locked, .. } = &mut *transaction.state.lock();
        grants.spill(granted, |key| {
            locked.contains_key(key) || writes.find(key.as_slice()).is_some()
        });
    }
    while let Some(part) = bulk.cut(&mut writes) {
        send_part(transaction, &bulk, part, |floor, sequence, writes| BulkPart {
            txn: transaction.id(),
            floor,
            sequence,
            absent: false,
            mode,
            wait: WaitPolicy::Wait(None),
            writes,
        })
        .await?;
    }
    Ok(())
}

/// Waits until one more part may be under way, and sets it off.
async fn send_part(
    transaction: &Transaction,
    bulk: &Arc<Bulk>,
    Part { writes, is_long }: Part,
    make: impl FnOnce(Timestamp, u32, PackedWrites) -> BulkPart,
) -> KvResult<()> {
    let Some(span) = writes.span() else { return Ok(()) };
    let permit = bulk.reserve(is_long).await?;
    let floor = transaction.context.oracle.draw_by(transaction.is_by_quorum()).await?;
    // The leaders must hear that the transaction lives, and of its end.
    for descriptor in ranges_of(&transaction.context.commit, std::slice::from_ref(&span)).await? {
        let here = span.intersect(&descriptor.span).map_or(span.start.clone(), |s| s.start);
        transaction.touch(&descriptor, &here);
    }
    bulk.send(&transaction.context.commit, permit, span, |sequence| make(floor, sequence, writes));
    Ok(())
}

/// Before a read or a lock: whether it may meet what was sent, which has arrived then.
pub(crate) async fn settle_for(transaction: &Transaction, span: &Span) -> KvResult<bool> {
    let Some(bulk) = transaction.bulk.get() else { return Ok(false) };
    if !bulk.touches(span) {
        return Ok(false);
    }
    send_open(transaction, bulk).await?;
    bulk.drain().await?;
    Ok(true)
}

pub(crate) async fn settle_keys(transaction: &Transaction, keys: &[Key]) -> KvResult<bool> {
    match (keys.iter().min(), keys.iter().max()) {
        (Some(first), Some(last)) => {
            settle_for(transaction, &Span::new(first.clone(), last.next())).await
        }
        _ => Ok(false),
    }
}

pub(crate) async fn commit_bulk(
    transaction: &Transaction,
    bulk: &Arc<Bulk>,
) -> KvResult<CommitReceipt> {
    let mut primary = Key::MIN;
    let outcome = decide_bulk(transaction, bulk, &mut primary).await;
    match outcome {
        Ok(timestamp) => {
            commit::release_except(transaction, &[]).await;
            Ok(CommitReceipt::at(timestamp))
        }
        Err(Failure::Unknown) => {
            transaction.end();
            transaction.context.registry.remember_unresolved(transaction.id(), primary);
            transaction.context.registry.unregister(transaction.id());
            Err(KvError::OutcomeUnknown { txn: transaction.id() })
        }
        Err(Failure::Moved | Failure::Pushed { .. }) => {
            Err(KvError::Internal("a commit gave up too early".into()))
        }
        Err(Failure::No(error)) => {
            roll_back_bulk(&transaction.context.commit, transaction.id(), bulk).await;
            commit::release_except(transaction, &[]).await;
            Err(error)
        }
    }
}

/// Beside which key it is decided, now that everything is sent.
async fn primary_of_bulk(transaction: &Transaction, bulk: &Bulk) -> KvResult<Key> {
    let spans = bulk.spans();
    let ranges = ranges_of(&transaction.context.commit, &spans).await?;
    let rules = transaction.context.commit.pool.rules();
    Ok(first_replicated(&spans, |key| {
        let range = ranges.iter().find(|range| range.span.contains(key));
        range.map(|range| Redundancy::of(key, range, rules.as_deref()))
    }))
}

async fn decide_bulk(
    transaction: &Transaction,
    bulk: &Arc<Bulk>,
    primary: &mut Key,
) -> Result<Timestamp, Failure> {
    let started = Instant::now();
    spill(transaction).await.map_err(Failure::No)?;
    send_open(transaction, bulk).await.map_err(Failure::No)?;
    bulk.drain().await.map_err(Failure::No)?;
    if let Some(key) = bulk.take_present() {
        return Err(Failure::No(KvError::Conflict { key, other: TxnId::default() }));
    }
    *primary = primary_of_bulk(transaction, bulk).await.map_err(Failure::No)?;
    transaction.pass_commit_gate(Some(primary)).await.map_err(Failure::No)?;
    let locked: Vec<LockedKey> = {
        let mut state = transaction.state.lock();
        if std::mem::replace(&mut state.ended, true) {
            return Err(Failure::No(KvError::Aborted { txn: transaction.id() }));
        }
        let locked = std::mem::take(&mut state.locked).into_iter();
        locked
            .filter(|(key, _)| !key.is_advisory())
            .map(|(key, held)| LockedKey { key, mode: held.mode, seen: held.seen })
            .collect()
    };
    let commit = Commit {
        fence_wait_limit: transaction.fence_wait_limit.get().cloned(),
        ..commit::new_commit(
            transaction,
            primary.clone(),
            Vec::new(),
            locked,
            commit::take_reads(transaction),
            commit::take_checks(transaction),
        )
    };
    let bulk = bulk.clone();
    // A client that goes away does not leave a commit half done.
    let task = spawn_commit(async move { commit.bulk(&bulk, started).await });
    task.await.unwrap_or(Err(Failure::Unknown))
}

impl TxnState {
    /// What is written until now can no longer be taken back by itself.
    fn mark_sent(&mut self) {
        self.sent_upto = self.buffer.mark();
        self.lock_steps.clear();
    }
}

/// Refuses to go back behind what was sent.
pub(crate) fn check_savepoint(sent_upto: u64, savepoint: u64) -> KvResult<()> {
    match savepoint < sent_upto {
        true => Err(KvError::Unsaved),
        false => Ok(()),
    }
}
