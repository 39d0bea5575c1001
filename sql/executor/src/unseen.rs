//! WITH queries that write: the rest of their statement does not see what they wrote.
//!
//! The statement is pinned, so its reads at the snapshot see the transaction as it was at the start. Locks and reads of
//! the newest versions see everything. Foreign keys and AFTER triggers wait until all its writes are done.

use async_trait::async_trait;
use core_domain::hash::HashSet;
use core_domain::kv::insert_by_locks;
use core_domain::prepared::Verdict;
use core_domain::{
    CommitReceipt, Key, KvCommitConditions, KvCommitted, KvLocks, KvNoWait, KvReads, KvResult,
    KvSavepoints, KvStatements, KvTransaction, KvWrites, LockMode, LockedValue, PointRead,
    Pushdown, ReadAt, RecentStatement, RecentUse, ReplicationMode, SavepointId, SavepointKind,
    ScanOptions, Span, SpansPage, StatementMode, StatementState, Timestamp, TxnId, TxnOptions,
    TxnSettings, TxnSummary, Unlock, Value, WaitPolicy,
};
use parking_lot::Mutex;
use std::sync::Arc;

/// A transaction as one statement with writing WITH queries sees it.
pub struct Unseen {
    inner: Arc<dyn KvTransaction>,
    /// What its own parts have written, but not its routines.
    keys: Mutex<HashSet<Key>>,
}

impl Unseen {
    pub fn new(inner: Arc<dyn KvTransaction>) -> Self {
        inner.pin_statement();
        Self { inner, keys: Mutex::default() }
    }

    /// Whether the statement has written this key already.
    pub fn wrote(&self, key: &Key) -> bool {
        self.keys.lock().contains(key)
    }
}

#[async_trait]
impl KvTransaction for Unseen {
    fn id(&self) -> TxnId {
        self.inner.id()
    }

    async fn assign_id(&self) -> KvResult<TxnId> {
        self.inner.assign_id().await
    }

    fn options(&self) -> TxnOptions {
        self.inner.options()
    }

    fn configure(&self, settings: TxnSettings) {
        self.inner.configure(settings);
    }

    fn summary(&self) -> TxnSummary {
        self.inner.summary()
    }

    async fn commit(&self) -> KvResult<CommitReceipt> {
        self.inner.commit().await
    }

    async fn rollback(&self) {
        self.inner.rollback().await;
    }

    async fn prepare(&self, name: Key, description: Value) -> KvResult<CommitReceipt> {
        self.inner.prepare(name, description).await
    }

    async fn finish_prepared(
        &self,
        prepared: TxnId,
        name: Key,
        verdict: Verdict,
    ) -> KvResult<CommitReceipt> {
        self.inner.finish_prepared(prepared, name, verdict).await
    }
}

#[async_trait]
impl KvStatements for Unseen {
    async fn begin_statement(&self, mode: StatementMode<'_>) -> KvResult<Timestamp> {
        self.inner.begin_statement(mode).await
    }

    fn try_begin_recent(&self, _statement: RecentStatement) -> Option<Timestamp> {
        None
    }

    fn end_recent(&self) -> RecentUse {
        self.inner.end_recent()
    }

    fn pin_statement(&self) {
        self.inner.pin_statement();
    }

    fn statement(&self) -> StatementState {
        self.inner.statement()
    }

    fn resume_statement(&self, state: StatementState) {
        self.inner.resume_statement(state);
    }

    fn release_snapshots(&self, now: Timestamp) {
        self.inner.release_snapshots(now);
    }
}

#[async_trait]
impl KvReads for Unseen {
    async fn get(&self, key: &Key, at: ReadAt) -> KvResult<Option<Value>> {
        self.inner.get(key, at).await
    }

    async fn multi_get(&self, keys: &[Key], at: ReadAt) -> KvResult<Vec<Option<Value>>> {
        self.inner.multi_get(keys, at).await
    }

    async fn scan_spans(
        &self,
        spans: &[Span],
        options: ScanOptions,
        pushdown: Option<&dyn Pushdown>,
    ) -> KvResult<SpansPage> {
        self.inner.scan_spans(spans, options, pushdown).await
    }

    fn committed(&self) -> Option<&dyn KvCommitted> {
        None
    }

    fn has_read(&self, key: &Key) -> bool {
        self.inner.has_read(key)
    }

    async fn changed_by(&self, key: &Key) -> Option<TxnId> {
        self.inner.changed_by(key).await
    }
}

#[async_trait]
impl KvLocks for Unseen {
    async fn lock(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        self.inner.lock(keys, mode, wait).await
    }

    async fn claim(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
    ) -> KvResult<Vec<LockedValue>> {
        self.inner.claim(keys, mode, wait).await
    }

    fn expect_key_shares(&self, keys: Vec<Key>) {
        self.inner.expect_key_shares(keys);
    }

    async fn unlock(&self, keys: &[Key], what: Unlock) -> KvResult<()> {
        self.inner.unlock(keys, what).await
    }

    fn holds_for_update(&self, key: &Key) -> bool {
        self.inner.holds_for_update(key)
    }

    async fn prove_advisory_locks(&self) -> KvResult<()> {
        self.inner.prove_advisory_locks().await
    }
}

#[async_trait]
impl KvWrites for Unseen {
    fn put(&self, key: Key, value: Value) -> KvResult<()> {
        self.keys.lock().insert(key.clone());
        self.inner.put(key, value)
    }

    fn delete(&self, key: Key) -> KvResult<()> {
        self.keys.lock().insert(key.clone());
        self.inner.delete(key)
    }

    fn append_heading(
        &self,
        log: core_domain::TableId,
        subject: u32,
        bytes: &[u8],
    ) -> KvResult<()> {
        self.inner.append_heading(log, subject, bytes)
    }

    fn append(&self, log: core_domain::TableId, bytes: &[u8]) -> KvResult<()> {
        self.inner.append(log, bytes)
    }
    /// Not forwarded: the rows must go through `put`, so that they can be hidden.
    async fn insert(
        &self,
        rows: core_domain::PackedRows,
        wait: WaitPolicy,
    ) -> KvResult<Option<Key>> {
        insert_by_locks(self, rows, wait).await
    }

    /// Not forwarded: writes that were spilled to the leaders could not be hidden again. The statement's
    /// writes therefore stay in memory until it ends.
    async fn spill(&self) -> KvResult<()> {
        Ok(())
    }

    fn may_have_written(&self, span: &Span) -> bool {
        self.inner.may_have_written(span)
    }

    fn replace_seen(&self, key: &Key, value: Value) {
        self.inner.replace_seen(key, value);
    }

    fn write_provisionally(&self, copies: usize) -> ReplicationMode {
        self.inner.write_provisionally(copies)
    }
}

#[async_trait]
impl KvSavepoints for Unseen {
    fn savepoint(&self, kind: SavepointKind) -> SavepointId {
        self.inner.savepoint(kind)
    }

    fn rollback_to(&self, savepoint: SavepointId) -> KvResult<()> {
        self.inner.rollback_to(savepoint)
    }

    async fn release_since(&self, savepoint: SavepointId) -> KvResult<()> {
        self.inner.release_since(savepoint).await
    }

    fn has_written(&self, key: &Key, since: u64) -> bool {
        self.inner.has_written(key, since)
    }

    fn watch_writes(&self, key: &Key) {
        self.inner.watch_writes(key);
    }
}

#[async_trait]
impl KvCommitConditions for Unseen {
    fn check_at_commit(&self, check: Arc<dyn core_domain::CommitCheck>) {
        self.inner.check_at_commit(check);
    }

    fn require_unchanged(&self, rows: core_domain::ReadSpan) {
        self.inner.require_unchanged(rows);
    }

    fn expected_commit_point(&self) -> Option<core_domain::CommitPoint> {
        self.inner.expected_commit_point()
    }

    async fn is_alone(&self) -> KvResult<bool> {
        self.inner.is_alone().await
    }

    async fn reach_leaders(&self) -> KvResult<()> {
        self.inner.reach_leaders().await
    }
}

/// The fast paths serve whole single-row statements, never a part of this one.
impl KvNoWait for Unseen {
    fn try_get(&self, _key: &Key) -> Option<PointRead> {
        None
    }

    fn try_begin_writing(&self) -> Option<Timestamp> {
        None
    }

    fn try_lock(&self, _key: &Key, _mode: LockMode) -> Option<Value> {
        None
    }

    fn try_claim(&self, _key: &Key) -> Option<Timestamp> {
        None
    }

    fn begin_guessing(&self) {}

    fn end_guessing(&self) -> bool {
        false
    }

    fn is_present_nearby(&self, key: &Key) -> bool {
        self.inner.is_present_nearby(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_process_cluster::Cluster;
    use core_domain::KvStore;

    fn key(name: &str) -> Key {
        Key::from(name.as_bytes())
    }

    fn value(text: &'static str) -> Value {
        Value::from_static(text.as_bytes())
    }

    /// A transaction on a=1, b=2 that wrote c=3 in an earlier statement; now another one begins.
    async fn begun(store: &dyn KvStore) -> Unseen {
        for (name, text) in [("a", "1"), ("b", "2")] {
            let before = store.begin(TxnOptions::default()).await.unwrap();
            before.put(key(name), value(text)).unwrap();
            before.commit().await.unwrap();
        }
        let txn = store.begin(TxnOptions::default()).await.unwrap();
        txn.begin_statement(StatementMode::Strong).await.unwrap();
        txn.put(key("c"), value("3")).unwrap();
        txn.begin_statement(StatementMode::Strong).await.unwrap();
        Unseen::new(txn)
    }

    /// What a scan shows, as `a=1 b=2`.
    async fn scanned(txn: &dyn KvTransaction, read_at: ReadAt) -> String {
        let options = ScanOptions { read_at, ..ScanOptions::default() };
        let page = txn.scan(&Span::all(), options).await.unwrap();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let rows = page
            .rows
            .iter()
            .map(|(key, value)| format!("{}={}", text(key.as_slice()), text(value)));
        rows.collect::<Vec<_>>().join(" ")
    }

    #[tokio::test]
    async fn reads_at_the_snapshot_see_earlier_statements_and_nothing_of_this_one() {
        let txn = begun(&*Cluster::start(&[1]).await.kv(1)).await;
        txn.put(key("a"), value("10")).unwrap();
        txn.delete(key("b")).unwrap();
        txn.put(key("d"), value("40")).unwrap();
        assert_eq!(txn.get(&key("a"), ReadAt::Snapshot).await.unwrap(), Some(value("1")));
        txn.put(key("c"), value("30")).unwrap();
        let keys = ["a", "b", "c", "d"].map(key);
        let values = txn.multi_get(&keys, ReadAt::Snapshot).await.unwrap();
        assert_eq!(values, [Some(value("1")), Some(value("2")), Some(value("3")), None]);
        txn.put(key("e"), value("50")).unwrap();
        assert_eq!(scanned(&txn, ReadAt::Snapshot).await, "a=1 b=2 c=3");
    }

    /// Constraints and foreign keys are checked against what is there now.
    #[tokio::test]
    async fn reads_of_the_newest_see_everything_also_after_one_at_the_snapshot() {
        let txn = begun(&*Cluster::start(&[1]).await.kv(1)).await;
        txn.put(key("a"), value("10")).unwrap();
        txn.delete(key("b")).unwrap();
        for _ in 0..2 {
            assert_eq!(scanned(&txn, ReadAt::Snapshot).await, "a=1 b=2 c=3");
            assert_eq!(scanned(&txn, ReadAt::Latest).await, "a=10 c=3");
        }
        assert_eq!(scanned(&txn, ReadAt::Snapshot).await, "a=1 b=2 c=3");
        assert_eq!(txn.get(&key("b"), ReadAt::Latest).await.unwrap(), None);
        assert_eq!(scanned(&txn, ReadAt::Snapshot).await, "a=1 b=2 c=3");
        let values = txn.multi_get(&[key("a")], ReadAt::Latest).await.unwrap();
        assert_eq!(values, [Some(value("10"))]);
    }

    #[tokio::test]
    async fn a_lock_answers_what_the_statement_wrote() {
        let txn = begun(&*Cluster::start(&[1]).await.kv(1)).await;
        txn.put(key("a"), value("10")).unwrap();
        assert_eq!(scanned(&txn, ReadAt::Snapshot).await, "a=1 b=2 c=3");
        let wait = WaitPolicy::Wait(None);
        let locked = txn.lock(&[key("a")], LockMode::Exclusive, wait).await.unwrap();
        let [LockedValue::Locked { value: seen, .. }] = locked.as_slice() else {
            panic!("{locked:?}")
        };
        assert_eq!(*seen, Some(value("10")));
    }

    #[tokio::test]
    async fn the_next_statement_sees_the_last_write_of_each_key() {
        let store = Cluster::start(&[1]).await.kv(1);
        let txn = begun(&*store).await;
        txn.put(key("a"), value("10")).unwrap();
        txn.put(key("d"), value("40")).unwrap();
        scanned(&txn, ReadAt::Snapshot).await;
        txn.delete(key("a")).unwrap();
        scanned(&txn, ReadAt::Snapshot).await;
        txn.put(key("d"), value("41")).unwrap();
        txn.delete(key("b")).unwrap();
        txn.put(key("b"), value("20")).unwrap();
        scanned(&txn, ReadAt::Snapshot).await;
        txn.begin_statement(StatementMode::Strong).await.unwrap();
        assert_eq!(scanned(&*txn.inner, ReadAt::Snapshot).await, "b=20 c=3 d=41");
    }

    #[tokio::test]
    async fn a_commit_takes_what_is_hidden_at_the_moment() {
        let store = Cluster::start(&[1]).await.kv(1);
        let txn = begun(&*store).await;
        txn.put(key("a"), value("10")).unwrap();
        scanned(&txn, ReadAt::Snapshot).await;
        txn.commit().await.unwrap();
        let later = store.begin(TxnOptions::default()).await.unwrap();
        later.begin_statement(StatementMode::Strong).await.unwrap();
        assert_eq!(scanned(&*later, ReadAt::Snapshot).await, "a=10 b=2 c=3");
    }

    /// So that another part of the statement leaves the row alone.
    #[tokio::test]
    async fn it_knows_the_keys_of_this_statement_only() {
        let txn = begun(&*Cluster::start(&[1]).await.kv(1)).await;
        txn.put(key("a"), value("10")).unwrap();
        txn.delete(key("b")).unwrap();
        scanned(&txn, ReadAt::Snapshot).await;
        assert_eq!(
            ["a", "b", "c", "d"].map(|name| txn.wrote(&key(name))),
            [true, true, false, false]
        );
    }
}
