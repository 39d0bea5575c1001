//! `KvTransaction`, the interface that SQL uses. The work is done in the other files of this folder.

use super::{
    advisory, commit, deferred_locks, facts, guesses, large, log_entry, prepared, recent, visible,
};
use crate::txn::facts::{CommitKind, TxnFact};
use crate::txn::held_locks::HeldLock;
use crate::txn::state::Locking;
use crate::txn::transaction::Transaction;
use async_trait::async_trait;
use core_domain::prepared::Verdict;
use core_domain::{
    CommitPoint, CommitReceipt, Key, KvCommitConditions, KvCommitted, KvLocks, KvNoWait, KvReads,
    KvResult, KvSavepoints, KvStatements, KvTransaction, KvWrites, LockMode, LockedValue,
    PointRead, Pushdown, ReadAt, ReadSpan, RecentStatement, RecentUse, ReplicationMode,
    SavepointId, SavepointKind, ScanOptions, Span, SpansPage, StatementMode, StatementState,
    Timestamp, TxnId, TxnOptions, TxnSettings, TxnSummary, Unlock, Value, WaitPolicy,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;

#[async_trait]
impl KvTransaction for Transaction {
    fn id(&self) -> TxnId {
        Transaction::id(self)
    }

    async fn assign_id(&self) -> KvResult<TxnId> {
        self.ensure_id().await?;
        self.context.registry.register(self.id(), self.me.clone());
        Ok(self.id())
    }

    fn options(&self) -> TxnOptions {
        self.options
    }

    fn configure(&self, settings: TxnSettings) {
        let TxnSettings {
            memory_bytes_max,
            read_by_quorum,
            fence_wait_limit,
            defers_locks,
            commit_gate,
        } = settings;
        if defers_locks {
            deferred_locks::defer_locks(self);
        }
        if let Some(bytes_max) = memory_bytes_max {
            self.memory_bytes_max.store(bytes_max, Ordering::Relaxed);
        }
        if let Some(by_quorum) = read_by_quorum {
            self.by_quorum.store(by_quorum, Ordering::Relaxed);
        }
        if let Some(gate) = commit_gate {
            self.commit_gate.get_or_init(|| gate);
        }
        if let Some(limit) = fence_wait_limit {
            self.fence_wait_limit.get_or_init(|| limit);
        }
    }

    fn summary(&self) -> TxnSummary {
        let has_spilled = self.has_spilled();
        let is_sending = has_spilled && large::is_sending(self);
        let state = self.state.lock();
        TxnSummary {
            has_writes: has_spilled || !state.buffer.is_empty(),
            buffered_bytes: state.buffer.bytes(),
            has_spilled,
            is_sending,
            remote_calls: state.remote_calls,
            newest_met: state.newest_met,
            sees_hints: state.hints.is_some(),
            defers_locks: state.locking == Locking::Deferred && state.snapshot.is_some(),
            is_distributed: !self.context.closed.is_alone(),
        }
    }

    async fn commit(&self) -> KvResult<CommitReceipt> {
        facts::report_commit(self, CommitKind::Plain);
        facts::report_end(self, commit::commit_by_kind(self).await)
    }

    async fn rollback(&self) {
        self.roll_back().await
    }

    async fn prepare(&self, name: Key, description: Value) -> KvResult<CommitReceipt> {
        facts::report_commit(self, CommitKind::Prepare);
        facts::report_end(self, prepared::commit_as_prepared(self, name, description).await)
    }

    async fn finish_prepared(
        &self,
        prepared: TxnId,
        name: Key,
        verdict: Verdict,
    ) -> KvResult<CommitReceipt> {
        facts::report_commit(self, CommitKind::Finish(prepared, verdict));
        facts::report_end(self, prepared::commit_as_finisher(self, prepared, name, verdict).await)
    }
}

#[async_trait]
impl KvStatements for Transaction {
    async fn begin_statement(&self, mode: StatementMode<'_>) -> KvResult<Timestamp> {
        let asked = facts::expect_new_snapshot(self, &mode);
        let at = match mode {
            StatementMode::Strong => self.start_strong().await,
            StatementMode::Write => self.start_writing().await,
            StatementMode::Read(options, spans) => self.start_reading(options, spans).await,
        }?;
        if let Some(asked) = asked {
            facts::report(self, || TxnFact::Snapshot { asked, at });
        }
        Ok(at)
    }

    fn try_begin_recent(&self, statement: RecentStatement) -> Option<Timestamp> {
        let snapshot = recent::begin_recent(self, statement)?;
        if statement.is_standalone {
            facts::report(self, || TxnFact::Standalone);
        }
        Some(snapshot)
    }

    fn end_recent(&self) -> RecentUse {
        self.state.lock().recent.take().map_or(RecentUse::None, |recent| recent.usage)
    }

    fn pin_statement(&self) {
        self.state.lock().pin_statement();
    }

    fn statement(&self) -> StatementState {
        self.state.lock().statement()
    }

    fn resume_statement(&self, state: StatementState) {
        self.state.lock().resume_statement(state);
    }

    fn release_snapshots(&self, now: Timestamp) {
        self.advance_hold(now);
    }
}

#[async_trait]
impl KvReads for Transaction {
    async fn get(&self, key: &Key, at: ReadAt) -> KvResult<Option<Value>> {
        visible::read_key(self, key, at)
            .await
            .inspect(|_| facts::report_keys_read(self, at, std::slice::from_ref(key)))
    }

    async fn multi_get(&self, keys: &[Key], at: ReadAt) -> KvResult<Vec<Option<Value>>> {
        visible::read_keys(self, keys, at)
            .await
            .inspect(|_| facts::report_keys_read(self, at, keys))
    }

    async fn scan_spans(
        &self,
        spans: &[Span],
        options: ScanOptions,
        pushdown: Option<&dyn Pushdown>,
    ) -> KvResult<SpansPage> {
        let page = visible::read_spans(self, spans, options, pushdown).await?;
        facts::report_spans_read(self, options.read_at, || page.covered(spans, options.reverse));
        Ok(page)
    }

    fn committed(&self) -> Option<&dyn KvCommitted> {
        Some(self)
    }

    fn has_read(&self, key: &Key) -> bool {
        self.state.lock().reads.as_ref().is_some_and(|reads| reads.covers(key))
    }

    async fn changed_by(&self, key: &Key) -> Option<TxnId> {
        let snapshot = self.state.lock().snapshot?;
        self.writer_since(key, snapshot).await
    }
}

#[async_trait]
impl KvLocks for Transaction {
    async fn lock(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        self.lock_all(keys, mode, wait, self.conflict_snapshot()).await
    }

    async fn claim(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        self.lock_all(keys, mode, wait, None).await
    }

    fn expect_key_shares(&self, keys: Vec<Key>) {
        self.state.lock().expected.get_or_insert_default().unsent = keys;
    }

    async fn unlock(&self, keys: &[Key], what: Unlock) -> KvResult<()> {
        match what {
            Unlock::All => self.unlock_unwritten(keys).await,
            Unlock::LastRequest => {
                self.running()?;
                if self.is_provisional() {
                    return Ok(());
                }
                self.undo_last_request(keys).await
            }
            Unlock::WriteAccess => {
                self.running()?;
                let weakened = self.state.lock().only_hold(keys);
                self.weaken_keys(weakened).await
            }
        }
    }

    fn holds_for_update(&self, key: &Key) -> bool {
        self.state.lock().locked.get(key).is_some_and(HeldLock::is_for_update)
    }

    async fn prove_advisory_locks(&self) -> KvResult<()> {
        advisory::renew_if_outdated(self).await
    }
}

#[async_trait]
impl KvWrites for Transaction {
    fn append(&self, log: core_domain::TableId, bytes: &[u8]) -> KvResult<()> {
        log_entry::append_to_log(self, log, bytes)
    }

    fn append_heading(
        &self,
        log: core_domain::TableId,
        subject: u32,
        bytes: &[u8],
    ) -> KvResult<()> {
        log_entry::append_heading_to_log(self, log, subject, bytes)
    }

    fn put(&self, key: Key, value: Value) -> KvResult<()> {
        self.write(key, Some(value))
    }

    fn delete(&self, key: Key) -> KvResult<()> {
        self.write(key, None)
    }

    async fn insert(
        &self,
        rows: core_domain::PackedRows,
        wait: WaitPolicy,
    ) -> KvResult<Option<Key>> {
        self.insert_new(rows, wait).await
    }

    async fn spill(&self) -> KvResult<()> {
        self.spill_if_large().await
    }

    fn may_have_written(&self, span: &Span) -> bool {
        self.state.lock().buffer.may_have(span)
    }

    fn replace_seen(&self, key: &Key, value: Value) {
        if let Some(seen) = self.state.lock().looked.get_mut(key) {
            seen.value = Some(value);
        }
    }

    fn write_provisionally(&self, copies: usize) -> ReplicationMode {
        let alone = self.context.closed.is_alone();
        if alone || self.context.hand_off.get().is_none() || self.has_writes() {
            return ReplicationMode::Quorum;
        }
        self.provisional.get_or_init(|| copies);
        ReplicationMode::Provisional
    }
}

#[async_trait]
impl KvSavepoints for Transaction {
    fn savepoint(&self, kind: SavepointKind) -> SavepointId {
        let mut state = self.state.lock();
        match kind {
            SavepointKind::Position => SavepointId(state.buffer.mark()),
            SavepointKind::Locks => state.buffer.savepoint(),
            SavepointKind::Writes => {
                let savepoint = state.buffer.savepoint();
                *state.may_return_to.insert(savepoint)
            }
        }
    }

    fn rollback_to(&self, savepoint: SavepointId) -> KvResult<()> {
        self.undo_writes_since(savepoint)
    }

    async fn release_since(&self, savepoint: SavepointId) -> KvResult<()> {
        self.undo_locks_since(savepoint).await
    }

    fn has_written(&self, key: &Key, since: u64) -> bool {
        self.state.lock().buffer.has_written(key, since)
    }

    fn watch_writes(&self, key: &Key) {
        self.state.lock().buffer.watch(key.clone());
    }
}

#[async_trait]
impl KvCommitConditions for Transaction {
    fn check_at_commit(&self, check: Arc<dyn core_domain::CommitCheck>) {
        self.state.lock().checks.add(facts::reporting(self, check));
    }

    fn require_unchanged(&self, rows: ReadSpan) {
        facts::report(self, || TxnFact::Read { span: rows.span.clone(), at: Some(rows.since) });
        self.state.lock().unchanged.push(rows);
    }

    fn expected_commit_point(&self) -> Option<CommitPoint> {
        let primary = self.state.lock().buffer.iter().next()?.0.clone();
        Some(CommitPoint { txn: *self.id.get()?, primary })
    }

    async fn is_alone(&self) -> KvResult<bool> {
        self.is_only_node().await
    }

    async fn reach_leaders(&self) -> KvResult<()> {
        self.ask_leaders().await
    }
}

impl KvNoWait for Transaction {
    fn try_get(&self, key: &Key) -> Option<PointRead> {
        self.get_at_once(key)
    }

    fn try_begin_writing(&self) -> Option<Timestamp> {
        self.begin_writing_at_once()
    }

    fn try_lock(&self, key: &Key, mode: LockMode) -> Option<Value> {
        self.lock_row_at_once(key, mode)
    }

    fn try_claim(&self, key: &Key) -> Option<Timestamp> {
        self.claim_at_once(key)
    }

    fn begin_guessing(&self) {
        guesses::start_guessing(self);
    }

    fn end_guessing(&self) -> bool {
        guesses::stop_guessing(self)
    }

    fn is_present_nearby(&self, key: &Key) -> bool {
        self.find_at_follower(key).is_some()
    }
}
