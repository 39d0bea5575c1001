//! Ends a transaction's statements, and chooses the protocol of its commit.
//!
//! ```text
//! provisional writes        a hint                         provisional.rs
//! no writes                 validate the reads, check the locks
//! over 1 MiB, or spilled    one record                     large.rs
//! one range                 one phase                      commit/phases.rs
//! several, all only here    one entry for all of them      commit/phases.rs
//! several                   asynchronous, or two phases    commit/async_commit.rs, commit/phases.rs
//! ```
//!
//! When keys move between ranges meanwhile, the choice is made again, unless a prewrite was sent (rule 10).

use super::{deferred_locks, facts, large, write_guard};
use crate::commit::checks::Checks;
use crate::commit::phases::{Commit, Failure, Part, spawn_commit};
use crate::commit::release::release;
use crate::txn::facts::TxnFact;
use crate::txn::large::large_bytes_min;
use crate::txn::state::{Locking, tracks_reads};
use crate::txn::transaction::Transaction;
use core_domain::hash::HashMap;
use core_domain::probes::CodeProbe;
use core_domain::{
    CommitReceipt, Key, KvError, KvResult, KvTransaction, LockMode, RangeId, ReadSpan, Span,
    Timestamp, TxnStatus, out_of_line,
};
use replication::RangeDescriptor;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use transactions::{LockedKey, Write};

/// After that the commit asks the oracle itself, under its session's limits.
const EARLY_FLOOR_WAIT_MAX: Duration = Duration::from_millis(250);

/// A commit of this transaction for which nothing has been sent yet.
pub(super) fn new_commit(
    transaction: &Transaction,
    primary: Key,
    writes: Vec<Write>,
    locked: Vec<LockedKey>,
    reads: Vec<ReadSpan>,
    checks: Arc<Checks>,
) -> Commit {
    facts::report(transaction, || TxnFact::Identified(transaction.id()));
    Commit {
        context: transaction.context.commit.clone(),
        txn: transaction.id(),
        primary,
        writes: Arc::new(writes),
        locked: Arc::new(locked),
        reads: reads.into(),
        sent: Arc::default(),
        asynchronous: Arc::default(),
        prewritten: Arc::default(),
        by_quorum: transaction.is_by_quorum(),
        fence_wait_limit: None,
        checks,
        late_locks: None,
        early_floor: None,
    }
}

/// The commit of every kind of transaction begins here.
pub(super) async fn commit_by_kind(transaction: &Transaction) -> KvResult<CommitReceipt> {
    if let Some(copies) = transaction.provisional.get() {
        return out_of_line(|| write_guard::commit_provisionally(transaction, *copies)).await;
    }
    let has_writes = transaction.has_writes();
    if has_writes {
        transaction.ensure_id().await?;
        write_guard::guard_buffer(transaction);
    }
    // Only the requests that carry writes can take locks, and a large transaction's cannot.
    if deferred_locks::defers_locks(transaction)
        && (!has_writes || transaction.state.lock().buffer.bytes() > large_bytes_min())
    {
        out_of_line(|| deferred_locks::take_deferred_locks(transaction)).await?;
    }
    let has_checks = !transaction.state.lock().checks.is_empty();
    match has_checks && !has_writes {
        true => out_of_line(|| commit_without_writes(transaction)).await,
        false => commit_buffer(transaction).await,
    }
}

pub(crate) async fn commit_buffer(transaction: &Transaction) -> KvResult<CommitReceipt> {
    assert!(
        !transaction.is_provisional(),
        "rule 19: the provisional {} commits through Raft",
        transaction.id()
    );
    let large = transaction.state.lock().buffer.bytes() > large_bytes_min();
    if large {
        large::go_bulk(transaction);
    }
    if let Some(bulk) = transaction.bulk.get() {
        return out_of_line(|| large::commit_bulk(transaction, bulk)).await;
    }
    let (reads, late_locks) = (take_reads(transaction), late_locks(transaction));
    let (writes, locked, snapshot) = take_writes(transaction)?;
    let Some(primary) = writes.first().map(|write| write.key.clone()) else {
        let validated = match reads.is_empty() {
            true => Ok(snapshot.unwrap_or_default()),
            false => out_of_line(|| validate_alone(transaction, reads, locked)).await,
        };
        let holds_locks = !transaction.state.lock().locked.is_empty();
        let validated = match validated {
            Ok(at) if holds_locks => {
                out_of_line(|| transaction.release_if_held()).await.map(|()| at)
            }
            other => other,
        };
        release_except(transaction, &[]).await;
        let timestamp = validated
            .inspect_err(|_| transaction.remember_rollback())?
            .max(transaction.summary().newest_met);
        transaction.remember_end(TxnStatus::Committed(timestamp));
        return Ok(CommitReceipt::at(timestamp));
    };
    assert!(
        transaction.id.get().is_some(),
        "rule 4: {} writes without a start timestamp",
        transaction.id()
    );
    let is_standalone = transaction.state.lock().is_standalone;
    let early_floor = if is_standalone { Box::pin(early_floor(transaction)).await } else { None };
    let mut commit = Commit {
        fence_wait_limit: transaction.fence_wait_limit.get().cloned(),
        late_locks,
        early_floor,
        ..new_commit(transaction, primary, writes, locked, reads, take_checks(transaction))
    };
    let receipt = out_of_line(|| commit_by_parts(transaction, &mut commit)).await?;
    if is_standalone || commit.late_locks.is_some() {
        transaction.context.own_rows.note(&commit.writes, receipt.timestamp);
    }
    Ok(receipt)
}

pub(super) async fn commit_by_parts(
    transaction: &Transaction,
    commit: &mut Commit,
) -> KvResult<CommitReceipt> {
    let started = Instant::now();
    let mut admitted = None;
    loop {
        let mut parts = commit.parts().await;
        if let Ok(parts) = &mut parts {
            commit.place_primary(parts);
        }
        if parts.is_ok() && admitted.as_ref() != Some(&commit.primary) {
            let primary = admitted.insert(commit.primary.clone());
            parts = transaction.pass_commit_gate(Some(primary)).await.and(parts);
        }
        let outcome = match parts.as_deref() {
            Err(error) => Err(commit.failure(error.clone())),
            Ok(parts)
                if commit.prewritten.load(Ordering::Relaxed)
                    || commit.checks.need_two_phases()
                    // Rule 25: it must validate at a timestamp from after its locks.
                    || commit.late_locks.is_some() && !commit.reads.is_empty() =>
            {
                out_of_line(|| two_phases(transaction, commit, parts.to_vec(), started)).await
            }
            Ok([part]) if commit.reads_within(part) => {
                let outcome = commit.one_phase(part, started).await;
                if let Ok(timestamp) = outcome {
                    release_except(transaction, std::slice::from_ref(part)).await;
                    return Ok(CommitReceipt::at(timestamp));
                }
                outcome
            }
            Ok(parts) => match out_of_line(|| commit.one_log(parts)).await {
                Some(Ok(timestamp)) => {
                    CodeProbe::CommitInOneLog.reach();
                    release_except(transaction, parts).await;
                    return Ok(CommitReceipt::at(timestamp));
                }
                Some(failed) => failed,
                None => {
                    out_of_line(|| two_phases(transaction, commit, parts.to_vec(), started)).await
                }
            },
        };
        match outcome {
            Ok(timestamp) if commit.asynchronous.load(Ordering::Relaxed) => {
                // The locks are freed when the intents are gone.
                transaction.end();
                return Ok(CommitReceipt::at(timestamp));
            }
            Ok(timestamp) if commit.late_locks.is_some() => {
                // It holds no lock that the session's next transaction could meet.
                let (context, txn, left) = (commit.context.clone(), commit.txn, transaction.end());
                tokio::spawn(async move { release(&context, txn, left).await });
                return Ok(CommitReceipt::at(timestamp));
            }
            Ok(timestamp) => {
                release_except(transaction, &[]).await;
                return Ok(CommitReceipt::at(timestamp));
            }
            Err(Failure::Moved | Failure::Pushed { .. }) => CodeProbe::CommitPlannedAgain.reach(),
            Err(Failure::No(error)) => {
                transaction.remember_rollback();
                release_except(transaction, &[]).await;
                return Err(error);
            }
            Err(Failure::Unknown) => {
                CodeProbe::CommitOutcomeUnknown.reach();
                // Locks stay until they expire: the commit may yet be applied.
                transaction.end();
                transaction
                    .context
                    .registry
                    .remember_unresolved(transaction.id(), commit.primary.clone());
                transaction.context.registry.unregister(transaction.id());
                return Err(KvError::OutcomeUnknown { txn: transaction.id() });
            }
        }
    }
}

/// The modes of the written keys, if the commit is to take the locks.
fn late_locks(transaction: &Transaction) -> Option<Arc<HashMap<Key, LockMode>>> {
    let state = transaction.state.lock();
    let modes = || state.locked.iter().map(|(key, held)| (key.clone(), held.mode)).collect();
    (state.locking != Locking::Immediate).then(|| Arc::new(modes()))
}

/// A standalone statement is about to ask that range for locks. If its commit would then have to wait for the oracle, the
/// request goes out now.
pub(super) fn allocate_floor_beside(transaction: &Transaction, descriptor: &RangeDescriptor) {
    let (sender, mut state) = (&transaction.context.sender, transaction.state.lock());
    if state.is_standalone
        && state.early_floor.is_none()
        && sender.is_led_elsewhere(descriptor.range)
        && !sender.is_led_by_oracle(descriptor.range)
    {
        let oracle = transaction.context.oracle.clone();
        let allocate = telemetry::trace::inherit(async move { oracle.draw().await });
        state.early_floor = Some(tokio::spawn(allocate));
    }
}

/// A timestamp from after the statement's beginning, and above everything that it has seen.
async fn early_floor(transaction: &Transaction) -> Option<Timestamp> {
    let allocating = transaction.state.lock().early_floor.take()?;
    tokio::time::timeout(EARLY_FLOOR_WAIT_MAX, allocating).await.ok()?.ok()?.ok()?;
    let (floor, state) = (transaction.context.oracle.latest(), transaction.state.lock());
    (floor >= state.newest_met.max(state.snapshot?)).then_some(floor)
}

/// Ends the statements; what there is to commit, in key order.
fn take_writes(
    transaction: &Transaction,
) -> KvResult<(Vec<Write>, Vec<LockedKey>, Option<Timestamp>)> {
    let mut state = transaction.state.lock();
    if std::mem::replace(&mut state.ended, true) {
        return Err(KvError::Aborted { txn: transaction.id() });
    }
    let buffer = std::mem::take(&mut state.buffer);
    let mut locked = std::mem::take(&mut state.locked);
    let mut writes = Vec::with_capacity(buffer.len());
    for (key, value) in buffer.into_writes() {
        let seen = locked.remove(&key).map(|held| held.seen);
        writes.push(Write { key, value, seen });
    }
    let mut listed = Vec::new();
    if !writes.is_empty() || tracks_reads(transaction.options) {
        // Advisory locks have a proof of their own.
        let rows = locked.iter().filter(|(key, _)| !key.is_advisory());
        listed.extend(rows.map(|(key, held)| LockedKey {
            key: key.clone(),
            mode: held.mode,
            seen: held.seen,
        }));
    }
    if writes.is_empty() {
        // For `release_if_held`.
        state.locked = locked;
    }
    Ok((writes, listed, state.snapshot))
}

/// Frees the locks in every range but those where the commit freed them.
pub(crate) async fn release_except(transaction: &Transaction, done: &[Part]) {
    let is_done = |range: &RangeId| done.iter().any(|part| part.descriptor.range == *range);
    transaction.state.lock().touched.retain(|range, _| !is_done(range));
    let left = transaction.end();
    release(&transaction.context.commit, transaction.id(), left).await;
}

async fn two_phases(
    transaction: &Transaction,
    commit: &Commit,
    parts: Vec<Part>,
    started: Instant,
) -> Result<Timestamp, Failure> {
    // From now on the primary's leader must know that the transaction lives.
    let at_primary = parts.iter().find(|part| part.descriptor.span.contains(&commit.primary));
    if let Some(part) = at_primary {
        transaction.touch(&part.descriptor, &commit.primary);
    }
    let commit = commit.clone();
    let touched = transaction.touched();
    let task = spawn_commit(async move {
        let goes_async = commit.goes_async(&parts);
        commit.prewritten.store(true, Ordering::Relaxed);
        match goes_async {
            true => commit.commit_async(parts, touched, started).await,
            false => commit.two_phases(parts, started).await,
        }
    });
    task.await.unwrap_or(Err(Failure::Unknown))
}

pub(crate) fn take_checks(transaction: &Transaction) -> Arc<Checks> {
    Arc::new(std::mem::take(&mut transaction.state.lock().checks))
}

/// A transaction without writes has nothing to undo, so it releases its locks while its checks run.
pub(crate) async fn commit_without_writes(transaction: &Transaction) -> KvResult<CommitReceipt> {
    let checks = take_checks(transaction);
    let verified = async {
        checks.verify(transaction.context.oracle.draw_by(transaction.is_by_quorum()).await?).await
    };
    let (verified, committed) = futures::join!(verified, commit_buffer(transaction));
    if verified.is_err() {
        transaction.remember_rollback();
    }
    verified.and(committed)
}

/// What the commit has to look at again.
pub(crate) fn take_reads(transaction: &Transaction) -> Vec<ReadSpan> {
    let mut reads = take_serializable_reads(transaction);
    let mut state = transaction.state.lock();
    reads.append(&mut state.unchanged);
    // A transaction without writes has broken no constraint.
    let has_writes = transaction.has_spilled() || !state.buffer.is_empty();
    let of_constraints = state.constraint_reads.take().filter(|_| has_writes);
    reads.extend(of_constraints.into_iter().flat_map(|reads| reads.into_spans()));
    reads
}

fn take_serializable_reads(transaction: &Transaction) -> Vec<ReadSpan> {
    if !tracks_reads(transaction.options) {
        return Vec::new();
    }
    let mut state = transaction.state.lock();
    let Some(reads) = state.reads.take() else { return Vec::new() };
    let snapshot = state.snapshot.unwrap_or_default();
    let newest_locked = state.locked.values().map(|held| held.seen).max().unwrap_or_default();
    let only_snapshot = reads.latest() <= snapshot && newest_locked <= snapshot;
    match state.buffer.is_empty() && !transaction.has_spilled() && only_snapshot {
        true => Vec::new(),
        false => reads.into_spans(),
    }
}

/// A transaction that wrote nothing, but has seen more than its snapshot.
pub(crate) async fn validate_alone(
    transaction: &Transaction,
    mut reads: Vec<ReadSpan>,
    locked: Vec<LockedKey>,
) -> KvResult<Timestamp> {
    transaction.ensure_id().await?;
    // Who wrote such a key after it was locked committed above what was seen, and above the
    // beginning: whoever was let past a lost lock did.
    let since = |seen: Timestamp| seen.max(Timestamp(transaction.id().0));
    reads.extend(
        locked
            .into_iter()
            .map(|held| ReadSpan { span: Span::point(held.key), since: since(held.seen) }),
    );
    let commit = new_commit(transaction, Key::MIN, Vec::new(), Vec::new(), reads, Arc::default());
    let at = commit.draw().await?;
    match commit.validate(at, 0).await {
        Ok(()) => Ok(at),
        Err(Failure::No(error)) => Err(error),
        Err(Failure::Moved | Failure::Pushed { .. } | Failure::Unknown) => {
            Err(KvError::Internal("a validation moved".into()))
        }
    }
}
