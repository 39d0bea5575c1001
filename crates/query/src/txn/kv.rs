//! `KvTransaction`, the interface that SQL uses. The work is done in the other files of this folder.

use crate::txn::held_locks::HeldLock;
use crate::txn::transaction::Transaction;
use async_trait::async_trait;
use core_domain::{
    CommitReceipt, Guarantee, Key, KvResult, KvTransaction, LeftHint, LockMode, LockedValue,
    PointRead, Pushdown, ReadAt, ReadSpan, ReadWish, ReplicationMode, SavepointId, ScanOptions,
    ScanPage, Span, SpansPage, StatementState, Timestamp, TxnId, TxnOptions, Value, WaitLimit,
    WaitPolicy,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use transactions::RangeRequest;

#[async_trait]
impl KvTransaction for Transaction {
    fn id(&self) -> TxnId {
        Transaction::id(self)
    }

    fn options(&self) -> TxnOptions {
        self.options
    }

    async fn assign_id(&self) -> KvResult<TxnId> {
        self.ensure_id().await?;
        self.context.registry.register(self.id(), self.me.clone());
        Ok(self.id())
    }

    fn write_provisionally(&self, copies: usize) -> ReplicationMode {
        let alone = self.context.closed.is_alone();
        if alone || self.context.hand_off.get().is_none() || self.has_writes() {
            return ReplicationMode::Quorum;
        }
        self.provisional.get_or_init(|| copies);
        ReplicationMode::Provisional
    }

    fn sees_hints(&self) -> bool {
        self.state.lock().hints.is_some()
    }

    fn left_hint(&self) -> Option<LeftHint> {
        self.left_hint.get().copied()
    }

    async fn begin_reading(&self, wish: &ReadWish, spans: &[Span]) -> KvResult<Timestamp> {
        self.start_reading(wish, spans).await
    }

    async fn begin_statement(&self) -> KvResult<Timestamp> {
        self.start_strong().await
    }

    async fn begin_writing(&self) -> KvResult<Timestamp> {
        self.start_writing().await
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

    async fn get(&self, key: &Key, at: ReadAt) -> KvResult<Option<Value>> {
        self.read_key(key, at).await
    }

    async fn multi_get(&self, keys: &[Key], at: ReadAt) -> KvResult<Vec<Option<Value>>> {
        self.read_keys(keys, at).await
    }

    async fn peek(&self, keys: &[Key]) -> KvResult<Vec<Option<Value>>> {
        self.peek_keys(keys).await
    }

    fn mark(&self) -> u64 {
        self.state.lock().buffer.mark()
    }

    fn has_written(&self, key: &Key, since: u64) -> bool {
        self.state.lock().buffer.has_written(key, since)
    }

    fn watch_writes(&self, key: &Key) {
        self.state.lock().buffer.watch(key.clone());
    }

    fn has_sent_ahead(&self) -> bool {
        self.bulk.get().is_some()
    }

    fn has_read(&self, key: &Key) -> bool {
        self.state.lock().reads.as_ref().is_some_and(|reads| reads.covers(key))
    }

    fn holds_for_update(&self, key: &Key) -> bool {
        self.state.lock().locked.get(key).is_some_and(HeldLock::is_for_update)
    }

    fn may_have_written(&self, span: &Span) -> bool {
        self.state.lock().buffer.may_have(span)
    }

    async fn changed_by(&self, key: &Key) -> Option<TxnId> {
        let snapshot = self.state.lock().snapshot?;
        self.writer_since(key, snapshot).await
    }

    async fn scan_spans(
        &self,
        spans: &[Span],
        options: ScanOptions,
        pushdown: Option<&dyn Pushdown>,
    ) -> KvResult<SpansPage> {
        self.read_spans(spans, options, pushdown).await
    }

    fn remote_calls(&self) -> u64 {
        self.state.lock().remote_calls
    }

    async fn peek_page(&self, span: &Span, options: ScanOptions) -> KvResult<ScanPage> {
        self.peek_span(span, options).await
    }

    async fn lock(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        let snapshot = match self.options.isolation.keeps_snapshot() {
            true => self.state.lock().snapshot,
            false => None,
        };
        self.lock_all(keys, mode, wait, snapshot).await
    }

    async fn claim(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        self.lock_all(keys, mode, wait, None).await
    }

    async fn unlock(&self, keys: &[Key]) -> KvResult<()> {
        self.unlock_unwritten(keys).await
    }

    async fn prove_advisory_locks(&self) -> KvResult<()> {
        self.renew_if_outdated().await
    }

    async fn give_up(&self, keys: &[Key]) -> KvResult<()> {
        self.running()?;
        if self.is_provisional() {
            return Ok(());
        }
        let (freed, weakened) = self.state.lock().undo_call(keys);
        self.release_keys(freed).await?;
        self.weaken_keys(weakened).await
    }

    async fn only_hold(&self, keys: &[Key]) -> KvResult<()> {
        self.running()?;
        let weakened = self.state.lock().only_hold(keys);
        self.weaken_keys(weakened).await
    }

    fn put(&self, key: Key, value: Value) -> KvResult<()> {
        self.write(key, Some(value))
    }

    fn delete(&self, key: Key) -> KvResult<()> {
        self.write(key, None)
    }

    fn savepoint(&self) -> SavepointId {
        let mut state = self.state.lock();
        let savepoint = state.buffer.savepoint();
        *state.may_return_to.insert(savepoint)
    }

    fn savepoint_of_locks(&self) -> SavepointId {
        self.state.lock().buffer.savepoint()
    }

    fn rollback_to(&self, savepoint: SavepointId) -> KvResult<()> {
        self.undo_writes_since(savepoint)
    }

    async fn release_since(&self, savepoint: SavepointId) -> KvResult<()> {
        self.undo_locks_since(savepoint).await
    }

    async fn fence(&self, span: &Span, decided_by: &Key) -> KvResult<()> {
        self.running()?;
        self.put_up_fence(span, decided_by).await
    }

    async fn pass_fences(&self, span: &Span, schema_at: Timestamp) -> KvResult<()> {
        // An id that is allocated later is above those fences anyway.
        let Some(&txn) = self.id.get() else { return Ok(()) };
        self.context
            .resolver
            .ask_along(span, |span| RangeRequest::PassFences { txn, span, schema_at })
            .await
    }

    fn limit_fence_waits(&self, limit: Arc<dyn WaitLimit>) {
        self.fence_wait_limit.get_or_init(|| limit);
    }

    fn require_unchanged(&self, rows: ReadSpan) {
        self.state.lock().unchanged.push(rows);
    }

    fn check_at_commit(&self, check: Arc<dyn core_domain::CommitCheck>) {
        self.state.lock().checks.add(check);
    }

    async fn is_alone(&self) -> KvResult<bool> {
        self.is_only_node().await
    }

    async fn reach_leaders(&self) -> KvResult<()> {
        self.ask_leaders().await
    }

    fn buffered_bytes(&self) -> u64 {
        self.state.lock().buffer.bytes()
    }

    fn has_writes(&self) -> bool {
        self.bulk.get().is_some() || !self.state.lock().buffer.is_empty()
    }

    async fn insert(&self, rows: Vec<(Key, Value)>, wait: WaitPolicy) -> KvResult<Option<Key>> {
        self.insert_new(rows, wait).await
    }

    async fn relieve(&self) -> KvResult<()> {
        self.spill_if_large().await
    }

    fn limit_memory(&self, bytes_max: u64) {
        self.memory_bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    fn read_by_quorum(&self, by_quorum: bool) {
        self.by_quorum.store(by_quorum, Ordering::Relaxed);
    }

    fn guarantee(&self) -> Guarantee {
        self.state.lock().guarantee.clone()
    }

    fn note_wait(&self, waited: Duration) {
        self.state.lock().guarantee.waited += waited;
    }

    fn newest_met(&self) -> Timestamp {
        self.state.lock().newest_met
    }

    async fn commit(&self) -> KvResult<CommitReceipt> {
        self.commit_by_kind().await
    }

    async fn rollback(&self) {
        self.roll_back().await
    }
}
