//! Reads go to the nearest replica, and do not wait for one that is slow.

use crate::support::*;
use core_domain::{
    ConsistencyLevel, Guarantee, Key, KvStore, NodeId, ReadAt, ReadWish, ScanOptions, Span,
    StatementMode, TimestampOracle, TxnOptions,
};
use query::{CLOSE_INTERVAL, TxnCoordinator};
use replication::{RAFT_SERVICE, SYSTEM_RANGE};
use std::time::{Duration, Instant};

async fn look(kv: &TxnCoordinator) -> Guarantee {
    let wish = ReadWish {
        level: ConsistencyLevel::Eventual,
        wait_max: Duration::from_millis(500),
        ..ReadWish::default()
    };
    let txn = kv.begin(TxnOptions::default()).await.unwrap();
    txn.begin_statement(StatementMode::Read(&wish, &[Span::new(key(""), Key::MIN)])).await.unwrap();
    assert_eq!(txn.get(&key("a"), ReadAt::Snapshot).await.unwrap(), Some(value("1")));
    let page = txn.scan(&Span::prefix(key("a")), ScanOptions::default()).await.unwrap();
    assert_eq!(page.rows, [(key("a"), value("1"))]);
    txn.statement().guarantee
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_own_zone_answers_and_another_node_if_that_takes_too_long() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    cluster.add(4).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    for (id, locality) in [
        (1, "region=eu,zone=b"),
        (2, "region=eu,zone=a"),
        (3, "region=us,zone=a"),
        (4, "region=eu,zone=a"),
    ] {
        let mut members = cluster.members.lock();
        members.get_mut(&id).expect("it was started").locality = locality.parse().unwrap();
    }
    // Farther by the clock, but in the same zone.
    cluster.net.slow_down(&address(2), Duration::from_millis(5));
    cluster.close_timestamps(Duration::from_millis(20));
    let reader = cluster.kv(4);
    let started = Instant::now();
    while look(&reader).await.replicas != [NodeId(2)] {
        assert!(started.elapsed() < Duration::from_secs(20), "never answered by its zone");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    cluster.net.slow_down(&address(2), Duration::from_millis(900));
    // Up to where it answers has to be asked anew, too.
    tokio::time::sleep(CLOSE_INTERVAL).await;
    let started = Instant::now();
    let guarantee = look(&reader).await;
    assert!(started.elapsed() < Duration::from_millis(900), "it waited: {guarantee}");
    assert_eq!(guarantee.replicas, [NodeId(1)], "the region's other node");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_leader_answers_a_causal_read_that_the_own_replica_is_slow_to() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    cluster.close_timestamps(Duration::from_millis(20));
    let reader = cluster.kv(3);
    let started = Instant::now();
    while look(&reader).await.replicas != [NodeId(3)] {
        assert!(started.elapsed() < Duration::from_secs(20), "never answered by its own replica");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    let wait_max = Duration::from_secs(10);
    cluster.net.slow_down_service(&address(3), RAFT_SERVICE, 2 * wait_max);
    put(&cluster.kv(1), &[("a", "2")]).await.unwrap();
    let after = cluster.kv(1).now().await.unwrap();
    let wish = ReadWish { level: ConsistencyLevel::Causal, after, wait_max, ..ReadWish::default() };
    let started = Instant::now();
    let txn = reader.begin(TxnOptions::default()).await.unwrap();
    txn.begin_statement(StatementMode::Read(&wish, &[Span::prefix(key("a"))])).await.unwrap();
    assert_eq!(txn.get(&key("a"), ReadAt::Snapshot).await.unwrap(), Some(value("2")));
    let guarantee = txn.statement().guarantee;
    assert!(started.elapsed() < Duration::from_secs(2), "it waited: {guarantee}");
    assert_eq!((guarantee.asked, guarantee.served), (wish.level, ConsistencyLevel::Strong));
    assert!(guarantee.waited >= CLOSE_INTERVAL, "the receipt tells of the wait: {guarantee}");
}
