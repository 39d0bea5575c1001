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
    Timestamp, TxnStatus,
};
use replication::RangeDescriptor;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use transactions::{LockedKey, Write};

/// After that the commit asks the oracle itself, under its session's limits.
const EARLY_FLOOR_WAIT_MAX: Duration = Duration::from_millis(250);

impl Transaction {
    /// A commit of this transaction for which nothing has been sent yet.
    pub(super) fn new_commit(
        &self,
        primary: Key,
        writes: Vec<Write>,
        locked: Vec<LockedKey>,
        reads: Vec<ReadSpan>,
        checks: Arc<Checks>,
    ) -> Commit {
        self.report(|| TxnFact::Identified(self.id()));
        Commit {
            context: self.context.commit.clone(),
            txn: self.id(),
            primary,
            writes: Arc::new(writes),
            locked: Arc::new(locked),
            reads: reads.into(),
            sent: Arc::default(),
            asynchronous: Arc::default(),
            prewritten: Arc::default(),
            by_quorum: self.is_by_quorum(),
            fence_wait_limit: None,
            checks,
            late_locks: None,
            early_floor: None,
        }
    }

    /// The commit of every kind of transaction begins here.
    pub(super) async fn commit_by_kind(&self) -> KvResult<CommitReceipt> {
        if let Some(copies) = self.provisional.get() {
            return Box::pin(self.commit_provisionally(*copies)).await;
        }
        let has_writes = self.has_writes();
        if has_writes {
            self.ensure_id().await?;
        }
        // Only the requests that carry writes can take locks, and a large transaction's cannot.
        if self.defers_locks()
            && (!has_writes || self.state.lock().buffer.bytes() > large_bytes_min())
        {
            Box::pin(self.take_deferred_locks()).await?;
        }
        let has_checks = !self.state.lock().checks.is_empty();
        match has_checks && !has_writes {
            true => Box::pin(self.commit_without_writes()).await,
            false => self.commit_buffer().await,
        }
    }

    pub(crate) async fn commit_buffer(&self) -> KvResult<CommitReceipt> {
        assert!(
            !self.is_provisional(),
            "rule 19: the provisional {} commits through Raft",
            self.id()
        );
        let large = self.state.lock().buffer.bytes() > large_bytes_min();
        if large {
            self.go_bulk();
        }
        if let Some(bulk) = self.bulk.get() {
            return Box::pin(self.commit_bulk(bulk)).await;
        }
        let (reads, late_locks) = (self.take_reads(), self.late_locks());
        let (writes, locked, snapshot) = self.take_writes()?;
        let Some(primary) = writes.first().map(|write| write.key.clone()) else {
            let validated = match reads.is_empty() {
                true => Ok(snapshot.unwrap_or_default()),
                false => Box::pin(self.validate_alone(reads, locked)).await,
            };
            let validated = match validated {
                Ok(at) => Box::pin(self.release_if_held()).await.map(|()| at),
                failed => failed,
            };
            self.release_except(&[]).await;
            let timestamp =
                validated.inspect_err(|_| self.remember_rollback())?.max(self.summary().newest_met);
            self.remember_end(TxnStatus::Committed(timestamp));
            return Ok(CommitReceipt::at(timestamp));
        };
        assert!(self.id.get().is_some(), "rule 4: {} writes without a start timestamp", self.id());
        let is_standalone = self.state.lock().is_standalone;
        let early_floor = if is_standalone { Box::pin(self.early_floor()).await } else { None };
        let mut commit = Commit {
            fence_wait_limit: self.fence_wait_limit.get().cloned(),
            late_locks,
            early_floor,
            ..self.new_commit(primary, writes, locked, reads, self.take_checks())
        };
        let receipt = self.commit_by_parts(&mut commit).await?;
        if is_standalone || commit.late_locks.is_some() {
            self.context.own_rows.note(&commit.writes, receipt.timestamp);
        }
        Ok(receipt)
    }

    pub(super) async fn commit_by_parts(&self, commit: &mut Commit) -> KvResult<CommitReceipt> {
        let started = Instant::now();
        loop {
            let mut parts = commit.parts().await;
            if let Ok(parts) = &mut parts {
                commit.place_primary(parts);
            }
            let outcome = match parts.as_deref() {
                Err(error) => Err(commit.failure(error.clone())),
                Ok(parts)
                    if commit.prewritten.load(Ordering::Relaxed)
                        || commit.checks.need_two_phases()
                        // Rule 25: it must validate at a timestamp from after its locks.
                        || commit.late_locks.is_some() && !commit.reads.is_empty() =>
                {
                    self.two_phases(commit, parts.to_vec(), started).await
                }
                Ok([part]) if commit.reads_within(part) => {
                    let outcome = commit.one_phase(part, started).await;
                    if let Ok(timestamp) = outcome {
                        self.release_except(std::slice::from_ref(part)).await;
                        return Ok(CommitReceipt::at(timestamp));
                    }
                    outcome
                }
                Ok(parts) => match Box::pin(commit.one_log(parts)).await {
                    Some(Ok(timestamp)) => {
                        CodeProbe::CommitInOneLog.reach();
                        self.release_except(parts).await;
                        return Ok(CommitReceipt::at(timestamp));
                    }
                    Some(failed) => failed,
                    None => self.two_phases(commit, parts.to_vec(), started).await,
                },
            };
            match outcome {
                Ok(timestamp) if commit.asynchronous.load(Ordering::Relaxed) => {
                    // The locks are freed when the intents are gone.
                    self.end();
                    return Ok(CommitReceipt::at(timestamp));
                }
                Ok(timestamp) if commit.late_locks.is_some() => {
                    // It holds no lock that the session's next transaction could meet.
                    let (context, txn, left) = (commit.context.clone(), commit.txn, self.end());
                    tokio::spawn(async move { release(&context, txn, left).await });
                    return Ok(CommitReceipt::at(timestamp));
                }
                Ok(timestamp) => {
                    self.release_except(&[]).await;
                    return Ok(CommitReceipt::at(timestamp));
                }
                Err(Failure::Moved | Failure::Pushed { .. }) => {
                    CodeProbe::CommitPlannedAgain.reach()
                }
                Err(Failure::No(error)) => {
                    self.remember_rollback();
                    self.release_except(&[]).await;
                    return Err(error);
                }
                Err(Failure::Unknown) => {
                    CodeProbe::CommitOutcomeUnknown.reach();
                    // Locks stay until they expire: the commit may yet be applied.
                    self.end();
                    self.context.registry.remember_unresolved(self.id(), commit.primary.clone());
                    self.context.registry.unregister(self.id());
                    return Err(KvError::OutcomeUnknown { txn: self.id() });
                }
            }
        }
    }

    /// The modes of the written keys, if the commit is to take the locks.
    fn late_locks(&self) -> Option<Arc<HashMap<Key, LockMode>>> {
        let state = self.state.lock();
        let modes = || state.locked.iter().map(|(key, held)| (key.clone(), held.mode)).collect();
        (state.locking != Locking::Immediate).then(|| Arc::new(modes()))
    }

    /// A standalone statement is about to ask that range for locks. If its commit would then have to wait for the oracle, the
    /// request goes out now.
    pub(super) fn allocate_floor_beside(&self, descriptor: &RangeDescriptor) {
        let (sender, mut state) = (&self.context.sender, self.state.lock());
        if state.is_standalone
            && state.early_floor.is_none()
            && sender.is_led_elsewhere(descriptor.range)
            && !sender.is_led_by_oracle(descriptor.range)
        {
            let oracle = self.context.oracle.clone();
            let allocate = telemetry::trace::inherit(async move { oracle.draw().await });
            state.early_floor = Some(tokio::spawn(allocate));
        }
    }

    /// A timestamp from after the statement's beginning, and above everything that it has seen.
    async fn early_floor(&self) -> Option<Timestamp> {
        let allocating = self.state.lock().early_floor.take()?;
        tokio::time::timeout(EARLY_FLOOR_WAIT_MAX, allocating).await.ok()?.ok()?.ok()?;
        let (floor, state) = (self.context.oracle.latest(), self.state.lock());
        (floor >= state.newest_met.max(state.snapshot?)).then_some(floor)
    }

    /// Ends the statements; what there is to commit, in key order.
    fn take_writes(&self) -> KvResult<(Vec<Write>, Vec<LockedKey>, Option<Timestamp>)> {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.ended, true) {
            return Err(KvError::Aborted { txn: self.id() });
        }
        let buffer = std::mem::take(&mut state.buffer);
        let mut locked = std::mem::take(&mut state.locked);
        let mut writes = Vec::with_capacity(buffer.len());
        for (key, value) in buffer.iter() {
            let seen = locked.remove(key).map(|held| held.seen);
            writes.push(Write { key: key.clone(), value: value.clone(), seen });
        }
        let mut listed = Vec::new();
        if !writes.is_empty() || tracks_reads(self.options) {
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
    pub(crate) async fn release_except(&self, done: &[Part]) {
        let is_done = |range: &RangeId| done.iter().any(|part| part.descriptor.range == *range);
        self.state.lock().touched.retain(|range, _| !is_done(range));
        let left = self.end();
        release(&self.context.commit, self.id(), left).await;
    }

    async fn two_phases(
        &self,
        commit: &Commit,
        parts: Vec<Part>,
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        // From now on the primary's leader must know that the transaction lives.
        let at_primary = parts.iter().find(|part| part.descriptor.span.contains(&commit.primary));
        if let Some(part) = at_primary {
            self.touch(&part.descriptor, &commit.primary);
        }
        let commit = commit.clone();
        let touched = self.touched();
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

    pub(crate) fn take_checks(&self) -> Arc<Checks> {
        Arc::new(std::mem::take(&mut self.state.lock().checks))
    }

    /// A transaction without writes has nothing to undo, so it releases its locks while its checks run.
    pub(crate) async fn commit_without_writes(&self) -> KvResult<CommitReceipt> {
        let checks = self.take_checks();
        let verified =
            async { checks.verify(self.context.oracle.draw_by(self.is_by_quorum()).await?).await };
        let (verified, committed) = futures::join!(verified, self.commit_buffer());
        if verified.is_err() {
            self.remember_rollback();
        }
        verified.and(committed)
    }

    /// What the commit has to look at again.
    pub(crate) fn take_reads(&self) -> Vec<ReadSpan> {
        let mut reads = self.take_serializable_reads();
        let mut state = self.state.lock();
        reads.append(&mut state.unchanged);
        // A transaction without writes has broken no constraint.
        let has_writes = self.has_spilled() || !state.buffer.is_empty();
        let of_constraints = state.constraint_reads.take().filter(|_| has_writes);
        reads.extend(of_constraints.into_iter().flat_map(|reads| reads.into_spans()));
        reads
    }

    fn take_serializable_reads(&self) -> Vec<ReadSpan> {
        if !tracks_reads(self.options) {
            return Vec::new();
        }
        let mut state = self.state.lock();
        let Some(reads) = state.reads.take() else { return Vec::new() };
        let snapshot = state.snapshot.unwrap_or_default();
        let newest_locked = state.locked.values().map(|held| held.seen).max().unwrap_or_default();
        let only_snapshot = reads.latest() <= snapshot && newest_locked <= snapshot;
        match state.buffer.is_empty() && !self.has_spilled() && only_snapshot {
            true => Vec::new(),
            false => reads.into_spans(),
        }
    }

    /// A transaction that wrote nothing, but has seen more than its snapshot.
    pub(crate) async fn validate_alone(
        &self,
        mut reads: Vec<ReadSpan>,
        locked: Vec<LockedKey>,
    ) -> KvResult<Timestamp> {
        self.ensure_id().await?;
        // Who wrote such a key after it was locked committed above what was seen, and above the
        // beginning: whoever was let past a lost lock did.
        let since = |seen: Timestamp| seen.max(Timestamp(self.id().0));
        reads.extend(
            locked
                .into_iter()
                .map(|held| ReadSpan { span: Span::point(held.key), since: since(held.seen) }),
        );
        let commit = self.new_commit(Key::MIN, Vec::new(), Vec::new(), reads, Arc::default());
        let at = commit.draw().await?;
        match commit.validate(at, 0).await {
            Ok(()) => Ok(at),
            Err(Failure::No(error)) => Err(error),
            Err(Failure::Moved | Failure::Pushed { .. } | Failure::Unknown) => {
                Err(KvError::Internal("a validation moved".into()))
            }
        }
    }
}
