//! What statements cost a node whose ranges are led by others. They ask one thing after the other, so each
//! request is a round trip.

use crate::support::*;
use core_domain::{
    Key, KvStore, LockMode, NodeId, RangeAdmin, ReadAt, ReadWish, StatementMode, Timestamp,
    TimestampOracle, TxnId, TxnOptions,
};
use query::{RANGE_SERVICE, ROWS_SERVICE, TxnCoordinator};
use replication::SYSTEM_RANGE;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::{RangeRequest, RangeResponse, Write};

const CLIENT: u64 = 3;

/// How many requests leave the client's node during `act`: the least of some attempts, since a leader
/// may change at any time.
async fn requests<F: Future<Output = ()>>(cluster: &Cluster, act: impl Fn() -> F) -> usize {
    let calls = |service| cluster.net.calls(&address(CLIENT), service);
    let count = || calls(RANGE_SERVICE) + calls(ROWS_SERVICE);
    let mut least = usize::MAX;
    for _ in 0..5 {
        let before = count();
        act().await;
        least = least.min(count() - before);
    }
    least
}

async fn lead(cluster: &Cluster, oracle: u64, rows: u64) {
    cluster.transfer(SYSTEM_RANGE, oracle).await;
    cluster.transfer(DATA_RANGE, rows).await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_row_is_read_in_one_round_trip_unless_two_others_lead_it_and_the_oracle() {
    let cluster = Cluster::start(&[1, 2, CLIENT]).await;
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    let kv = cluster.kv(CLIENT);
    for (oracle, row, expected) in [(1, 1, 1), (1, 2, 2), (1, 3, 1), (3, 3, 0), (3, 1, 1)] {
        lead(&cluster, oracle, row).await;
        let read = || async {
            let found = kv.get(&key("a"), &ReadWish::default()).await.unwrap().expect("strong");
            assert_eq!((found.value, found.node), (Some(value("1")), NodeId(row)));
            assert!(Timestamp::ZERO < found.seen && found.seen <= found.at);
        };
        let asked = requests(&cluster, read).await;
        assert_eq!(asked, expected, "the oracle is led by n{oracle}, the row by n{row}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_transaction_asks_for_its_id_only_to_write_and_not_by_itself() {
    let cluster = Cluster::start(&[1, 2, CLIENT]).await;
    lead(&cluster, 1, 1).await;
    let kv = &cluster.kv(CLIENT);
    let begin = |kv: Arc<TxnCoordinator>| async move {
        let txn = kv.begin(TxnOptions::default()).await.unwrap();
        let stands_for_it = txn.id();
        (txn, stands_for_it)
    };
    let reading = requests(&cluster, || async {
        let (txn, nickname) = begin(kv.clone()).await;
        txn.begin_statement(StatementMode::Strong).await.unwrap();
        txn.get(&key("a"), ReadAt::Snapshot).await.unwrap();
        txn.commit().await.unwrap();
        assert_eq!(txn.id(), nickname);
    });
    assert_eq!(reading.await, 2, "the snapshot, the row");
    let writing = requests(&cluster, || async {
        let (txn, nickname) = begin(kv.clone()).await;
        let snapshot = txn.begin_statement(StatementMode::Write).await.unwrap();
        let id = txn.id();
        assert!(id != nickname && id.0 < snapshot.0, "{id} at {snapshot}");
        txn.lock(&[key("a")], LockMode::Exclusive, WAIT).await.unwrap();
        txn.put(key("a"), value("2")).unwrap();
        assert!(txn.commit().await.unwrap().timestamp > snapshot);
        assert_eq!(txn.id(), id);
    });
    assert_eq!(writing.await, 3, "id and snapshot, the lock, the commit");
}

/// All ranges are led here; what takes time is to hear of the other replicas.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_commit_over_six_ranges_waits_for_one_round_of_consensus() {
    // Far above the commit's CPU time, and within the interval of heartbeats, so that leases hold.
    const LATE: Duration = Duration::from_millis(300);
    let cluster = Cluster::start_patient(&[1, 2, CLIENT], Default::default(), 2 * LATE).await;
    let kv = cluster.kv(CLIENT);
    let names = ["a", "b", "c", "d", "e", "f"];
    for name in &names[1..] {
        kv.split_at(&key(name)).await.unwrap();
    }
    lead(&cluster, CLIENT, CLIENT).await;
    for name in names {
        cluster.transfer(cluster.range_of(name), CLIENT).await;
    }
    [1, 2].into_iter().for_each(|node| cluster.net.slow_down(&address(node), LATE));
    let mut least = Duration::MAX;
    for _ in 0..3 {
        let txn = begin(&kv).await;
        for name in names {
            add(&txn, name, 1).await.unwrap();
        }
        let started = Instant::now();
        txn.commit().await.unwrap();
        least = least.min(started.elapsed());
        // What is done behind the client's back is not in the next one's way.
        tokio::time::sleep(3 * LATE).await;
    }
    assert!(LATE <= least && least < 2 * LATE, "{least:?}");
}

/// Whoever shares a question to the oracle gets numbers of his own.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_timestamp_is_drawn_twice() {
    let cluster = Cluster::start(&[1, 2, CLIENT]).await;
    lead(&cluster, 1, 1).await;
    let draws = (0..200).map(|number| {
        let kv = cluster.kv(CLIENT);
        tokio::spawn(async move {
            if number % 2 == 0 {
                return vec![kv.now().await.unwrap().0];
            }
            let txn = kv.begin(TxnOptions::default()).await.unwrap();
            let snapshot = txn.begin_statement(StatementMode::Write).await.unwrap();
            vec![txn.id().0, snapshot.0]
        })
    });
    let drawn = futures::future::join_all(draws).await.into_iter().flat_map(Result::unwrap);
    assert_eq!(drawn.collect::<BTreeSet<u64>>().len(), 300);
}

/// The commit of row a was under way before row z was written, which the reader of a may know of. Were a
/// then committed below z, a snapshot in between would have the later one alone.
#[tokio::test(flavor = "multi_thread")]
async fn what_a_read_lacks_is_committed_above_all_that_came_before_the_read() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    kv.split_at(&key("m")).await.unwrap();
    let a: Key = key("a");
    let commit = RangeRequest::Commit {
        txn: TxnId(kv.now().await.unwrap().0),
        primary: a.clone(),
        floor: kv.now().await.unwrap(),
        writes: vec![Write { key: a.clone(), value: Some(value("1")), seen: None }],
        locked: Vec::new(),
    };
    put(&kv, &[("z", "1")]).await.unwrap();
    let z = kv.get(&key("z"), &ReadWish::default()).await.unwrap().expect("strong");
    let read = RangeRequest::GetVersion { key: a.clone(), at: None };
    let read = execute(&cluster, &a, read).await;
    let Ok(RangeResponse::Version { at, version: None, .. }) = read else { panic!("{read:?}") };
    let committed = execute(&cluster, &a, commit).await;
    let Ok(RangeResponse::Committed(late)) = committed else { panic!("{committed:?}") };
    assert!(z.seen <= at && at < late, "z at {}, the read at {at}, a at {late}", z.seen);
}
