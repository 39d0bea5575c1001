//! Commits that are under way, as other commits and `txid_status` meet them.

use crate::support::*;
use core_domain::fail_points::FailPoint;
use core_domain::{KvError, KvStore, RangeAdmin, TimestampOracle, TxnId, TxnStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use transactions::{AsyncPrewrite, RangeRequest, TXN_EXPIRY, Write};
use virtual_time::{apply, simulated};

fn blind_write(name: &str) -> Vec<Write> {
    vec![Write { key: key(name), value: Some(value("1")), seen: None }]
}

/// The first node leads both.
async fn two_ranges() -> Cluster {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    cluster.kv(1).split_at(&key("m")).await.unwrap();
    for name in ["c", "x"] {
        put(&cluster.kv(1), &[(name, "1")]).await.unwrap();
        cluster.transfer(cluster.range_of(name), 1).await;
    }
    cluster
}

/// Leaves an intent of `txn` on "z". Its primary is "a".
async fn prewrite_z(cluster: &Cluster, txn: TxnId) {
    let (primary, writes) = (key("a"), blind_write("z"));
    let prewrite = RangeRequest::Prewrite { txn, primary, writes, locked: vec![] };
    execute(cluster, &key("z"), prewrite).await.unwrap();
}

#[apply(simulated!)]
async fn a_commit_whose_answer_is_late_is_not_reported_as_in_progress() {
    let cluster = two_ranges().await;
    let txn = begin(&cluster.kv(2)).await;
    add(&txn, "a", 1).await.unwrap();
    FailPoint::decide_by(|point, request| {
        let is_hit = point == FailPoint::AnswerDelayed && request == "one-phase commit";
        is_hit.then_some(Duration::from_millis(600))
    });
    let ask = async {
        sleep(Duration::from_millis(200)).await;
        assert_eq!(get(&cluster.kv(1), "a").await.as_deref(), Some("1"));
        cluster.kv(1).txn_status(txn.id()).await.unwrap()
    };
    let (receipt, status) = tokio::join!(txn.commit(), ask);
    assert_eq!(status, TxnStatus::Committed(receipt.unwrap().timestamp));
}

#[apply(simulated!)]
async fn a_repeated_commit_that_meets_a_full_disk_has_a_certain_outcome() {
    static IS_FIRST: AtomicBool = AtomicBool::new(true);
    let cluster = Cluster::start(&[1]).await;
    let txn = begin(&cluster.kv(1)).await;
    txn.put(key("a"), value("1")).unwrap();
    cluster.engines[&1].set_nearly_full(true);
    sleep(Duration::from_secs(2)).await;
    FailPoint::decide_by(|point, request| {
        let is_hit = point == FailPoint::RequestOvertaken && request == "one-phase commit";
        (is_hit && IS_FIRST.swap(false, Ordering::Relaxed)).then_some(Duration::from_secs(1))
    });
    let refusal = txn.commit().await.unwrap_err();
    assert!(matches!(refusal, KvError::DiskFull(_)), "{refusal}");
    assert!(!IS_FIRST.load(Ordering::Relaxed));
    cluster.engines[&1].set_nearly_full(false);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(get(&cluster.kv(1), "a").await, None);
}

#[apply(simulated!)]
async fn an_asynchronous_commit_whose_coordinator_is_gone_is_not_reported_as_in_progress() {
    let cluster = two_ranges().await;
    let floor = cluster.kv(1).now().await.unwrap();
    let txn = TxnId(floor.0);
    for (name, secondaries) in [("a", vec![key("z")]), ("z", vec![])] {
        let (primary, writes, locked) = (key("a"), blind_write(name), vec![]);
        let prewrite = Box::new(AsyncPrewrite { txn, primary, floor, writes, locked, secondaries });
        execute(&cluster, &key(name), RangeRequest::PrewriteAsync(prewrite)).await.unwrap();
    }
    let status = cluster.kv(2).txn_status(txn).await.unwrap();
    assert!(matches!(status, TxnStatus::Committed(_)), "{status:?}");
}

/// The other transaction stands for one that waits for this one's intent.
#[apply(simulated!)]
async fn a_prewrite_does_not_wait_for_a_live_intent_for_ever() {
    let cluster = two_ranges().await;
    let (writer, other) = (begin(&cluster.kv(2)).await, begin(&cluster.kv(1)).await);
    add(&other, "a", 1).await.unwrap();
    prewrite_z(&cluster, other.id()).await;
    add(&writer, "b", 1).await.unwrap();
    writer.put(key("z"), value("2")).unwrap();
    let committed = timeout(3 * TXN_EXPIRY, writer.commit()).await.unwrap();
    assert_eq!(committed.err(), Some(KvError::Conflict { key: key("z"), other: other.id() }));
}

#[apply(simulated!)]
async fn a_prewrite_that_has_lost_its_lock_waits_for_no_intent() {
    let cluster = two_ranges().await;
    let (loser, other) = (begin(&cluster.kv(2)).await, begin(&cluster.kv(1)).await);
    add(&other, "a", 1).await.unwrap();
    add(&loser, "b", 1).await.unwrap();
    add(&loser, "z", 1).await.unwrap();
    let release = RangeRequest::ReleaseKeys { txn: loser.id(), keys: vec![key("z")] };
    execute(&cluster, &key("z"), release).await.unwrap();
    prewrite_z(&cluster, other.id()).await;
    let committed = timeout(Duration::from_secs(1), loser.commit()).await.unwrap();
    assert_eq!(committed.err(), Some(KvError::Conflict { key: key("z"), other: other.id() }));
}
