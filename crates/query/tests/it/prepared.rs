//! A prepared transaction keeps its writes and locks through any failure, until one other transaction finishes it.

use crate::support::*;
use core_domain::prepared::{Verdict, name_key};
use core_domain::{
    KvError, KvResult, KvStore, LockMode, LockedValue, RangeAdmin, Timestamp, TimestampOracle,
    TxnId, TxnStatus, WaitPolicy,
};
use placement::GcTuning;
use query::TxnCoordinator;
use std::time::Duration;
use virtual_time::{apply, simulated};

/// Adds one to `a` and `z`, and shares `parent`.
async fn prepare(kv: &TxnCoordinator) -> TxnId {
    put(kv, &[("a", "1"), ("parent", "1"), ("z", "1")]).await.unwrap();
    let txn = begin(kv).await;
    add(&txn, "a", 1).await.unwrap();
    add(&txn, "z", 1).await.unwrap();
    txn.lock(&[key("parent")], LockMode::KeyShare, WAIT).await.unwrap();
    txn.prepare(name_key("p"), value("description")).await.unwrap();
    txn.id()
}

async fn finish(kv: &TxnCoordinator, prepared: TxnId, verdict: Verdict) -> KvResult<()> {
    let txn = begin(kv).await;
    let finished = txn.finish_prepared(prepared, name_key("p"), verdict).await;
    txn.rollback().await;
    finished.map(drop)
}

async fn lock(
    kv: &TxnCoordinator,
    name: &str,
    mode: LockMode,
    wait: WaitPolicy,
) -> KvResult<Vec<LockedValue>> {
    let txn = begin(kv).await;
    let locked = txn.lock(&[key(name)], mode, wait).await;
    txn.rollback().await;
    locked
}

async fn assert_pending(kv: &TxnCoordinator, prepared: TxnId) {
    for name in ["a", "parent", "z"] {
        assert_eq!(get(kv, name).await.as_deref(), Some("1"));
        let lock_with = |wait| lock(kv, name, LockMode::Exclusive, wait);
        let refused = lock_with(WaitPolicy::NoWait).await;
        assert_eq!(refused, Err(KvError::LockNotAvailable { key: key(name) }));
        assert_eq!(lock_with(WaitPolicy::SkipLocked).await, Ok(vec![LockedValue::Skipped]));
        let late = lock_with(WaitPolicy::Wait(Some(Duration::from_millis(100)))).await;
        assert_eq!(late, Err(KvError::LockTimeout { key: key(name) }));
        lock(kv, name, LockMode::KeyShare, WaitPolicy::NoWait).await.unwrap();
    }
    assert_eq!(kv.txn_status(prepared).await, Ok(TxnStatus::InProgress));
}

async fn assert_finished(kv: &TxnCoordinator, expected: &str) {
    for (name, expected) in [("a", expected), ("parent", "1"), ("z", expected)] {
        lock(kv, name, LockMode::Exclusive, WAIT).await.unwrap();
        assert_eq!(get(kv, name).await.as_deref(), Some(expected));
    }
}

#[apply(simulated!)]
async fn a_prepared_transaction_outlives_a_restart_and_garbage_collection() {
    for (verdict, expected) in [(Verdict::Commit, "2"), (Verdict::Rollback, "1")] {
        let mut cluster = Cluster::start(&[1]).await;
        let prepared = prepare(&cluster.kv(1)).await;
        cluster.kill(1, 1).await;
        cluster.restart(1).await;
        let kv = cluster.kv(1);
        let silence_max = Duration::from_millis(300);
        let tuning =
            GcTuning { retention: Duration::ZERO.into(), silence_max, ..GcTuning::default() };
        let mut records = Timestamp::ZERO;
        for _ in 0..4 {
            tokio::time::sleep(Duration::from_secs(6)).await;
            kv.now().await.unwrap();
            records = kv.placement().gc.collect_garbage_once(&tuning).await.unwrap().records;
        }
        assert!(records > Timestamp(prepared.0), "{prepared} holds status records at {records}");
        assert_pending(&kv, prepared).await;
        finish(&kv, prepared, verdict).await.unwrap();
        assert_finished(&kv, expected).await;
    }
}

#[apply(simulated!)]
async fn a_prepared_transaction_outlives_its_node_and_is_finished_once() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    let prepared = prepare(&cluster.kv(1)).await;
    cluster.kv(2).split_at(&key("m")).await.unwrap();
    cluster.transfer(DATA_RANGE, 1).await;
    cluster.kill(1, 1).await;
    tokio::time::sleep(Duration::from_secs(12)).await;
    let (second, third) = (cluster.kv(2), cluster.kv(3));
    assert_pending(&second, prepared).await;
    cluster.transfer(DATA_RANGE, 3).await;
    assert_pending(&third, prepared).await;
    let (commit, rollback) = tokio::join!(
        finish(&second, prepared, Verdict::Commit),
        finish(&third, prepared, Verdict::Rollback)
    );
    assert_ne!(commit.is_ok(), rollback.is_ok(), "{commit:?}, {rollback:?}");
    assert_finished(&second, if commit.is_ok() { "2" } else { "1" }).await;
}

#[apply(simulated!)]
async fn a_waiter_from_before_the_prepare_sees_the_commit() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let kv = cluster.kv(1);
    let (txn, waiter) = (begin(&kv).await, begin(&cluster.kv(2)).await);
    add(&txn, "a", 1).await.unwrap();
    let finished = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        txn.prepare(name_key("p"), value("description")).await.unwrap();
        tokio::time::sleep(Duration::from_secs(8)).await;
        finish(&cluster.kv(3), txn.id(), Verdict::Commit).await.unwrap();
    };
    let (sum, ()) = tokio::join!(add(&waiter, "a", 10), finished);
    assert_eq!(sum, Ok(11));
    waiter.commit().await.unwrap();
}

#[apply(simulated!)]
async fn a_nearly_full_disk_refuses_to_prepare_but_not_to_finish() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    let prepared = prepare(&kv).await;
    cluster.engines[&1].set_nearly_full(true);
    tokio::time::sleep(Duration::from_secs(2)).await;
    let txn = begin(&kv).await;
    add(&txn, "b", 1).await.unwrap();
    let refused = txn.prepare(name_key("q"), value("description")).await.unwrap_err();
    assert_eq!(refused.sqlstate(), "53100", "{refused}");
    finish(&kv, prepared, Verdict::Commit).await.unwrap();
    assert_finished(&kv, "2").await;
}
