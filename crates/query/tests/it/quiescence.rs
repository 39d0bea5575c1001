//! A range that nobody uses costs nothing, and is there when it is asked for, whatever has become of its leader.

use crate::support::nodes::impatient;
use crate::support::*;
use core_domain::{
    ConsistencyLevel, Guarantee, Key, KvError, KvStore, ReadAt, ReadWish, Span, StatementMode,
    TimestampOracle, TxnOptions,
};
use query::{SendTuning, TxnCoordinator};
use replication::SYSTEM_RANGE;
use std::time::{Duration, Instant};
use virtual_time::{apply, simulated};

const INTERVAL: Duration = Duration::from_millis(20);
/// Longer than the lease and the heartbeats of these clusters.
const QUIET: Duration = Duration::from_millis(800);

/// The system range is led by the first node, that of the tables by the second one, at rest.
async fn at_rest() -> Cluster {
    let tuning = SendTuning { rest_after: Duration::from_millis(300), ..impatient() };
    let mut cluster = Cluster::start_tuned(&[1, 2, 3], tuning).await;
    put(&cluster.kv(1), &[("a", "1")]).await.unwrap();
    cluster.transfer(SYSTEM_RANGE, 1).await;
    cluster.transfer(DATA_RANGE, 2).await;
    cluster.close_timestamps(INTERVAL);
    until("the range rests", || rests(&cluster)).await;
    cluster
}

fn rests(cluster: &Cluster) -> bool {
    let mut replicas = cluster.nodes.values().map(|node| node.store.group(DATA_RANGE));
    replicas.all(|replica| replica.is_some_and(|replica| replica.is_at_rest()))
}

async fn until(what: &str, is_so: impl Fn() -> bool) {
    let started = Instant::now();
    while !is_so() {
        assert!(started.elapsed() < Duration::from_secs(20), "never: {what}");
        tokio::time::sleep(INTERVAL).await;
    }
}

/// What an eventual statement sees, and its receipt.
async fn look(kv: &TxnCoordinator) -> (String, Guarantee) {
    let txn = kv.begin(TxnOptions::default()).await.unwrap();
    let level = ConsistencyLevel::Eventual;
    let wish = ReadWish { level, wait_max: Duration::from_millis(500), ..ReadWish::default() };
    txn.begin_statement(StatementMode::Read(&wish, &[Span::new(key(""), Key::MIN)])).await.unwrap();
    let found = txn.get(&key("a"), ReadAt::Snapshot).await.unwrap().expect("a row");
    (String::from_utf8(found.to_vec()).unwrap(), txn.statement().guarantee)
}

#[apply(simulated!)]
async fn a_range_at_rest_sends_nothing_and_followers_read_what_is_new() {
    let cluster = at_rest().await;
    // Its leader leads nothing else.
    let (started, mut sent) = (Instant::now(), usize::MAX);
    loop {
        let now = cluster.net.calls(&address(2), "raft");
        if std::mem::replace(&mut sent, now) == now {
            break;
        }
        assert!(started.elapsed() < Duration::from_secs(20), "heartbeats go on and on");
        tokio::time::sleep(QUIET).await;
    }
    let (_, before) = look(&cluster.kv(3)).await;
    assert_eq!(before.served, ConsistencyLevel::Eventual);
    let drawn = cluster.kv(1).now().await.unwrap();
    let started = Instant::now();
    while look(&cluster.kv(3)).await.1.read_timestamp < drawn {
        assert!(started.elapsed() < Duration::from_secs(5), "time stands still at rest");
        tokio::time::sleep(INTERVAL).await;
    }
    assert!(rests(&cluster), "such a read asks no leader");

    // A majority is asked, and answers, at once.
    let started = Instant::now();
    put(&cluster.kv(3), &[("a", "2")]).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(1), "{:?}", started.elapsed());
    assert_eq!(cluster.leader_of(DATA_RANGE).await, 2, "nobody had to be elected");
    assert_eq!(get(&cluster.kv(1), "a").await.as_deref(), Some("2"));
    until("it rests again", || rests(&cluster)).await;
}

/// How long it takes until somebody can write.
async fn resumes(kv: &TxnCoordinator) -> Duration {
    let started = Instant::now();
    loop {
        match put(kv, &[("a", "2")]).await {
            Ok(()) => return started.elapsed(),
            Err(KvError::Unavailable { .. } | KvError::OutcomeUnknown { .. })
                if started.elapsed() < Duration::from_secs(15) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

#[apply(simulated!)]
async fn a_range_whose_leader_dies_at_rest_has_another_soon() {
    let mut cluster = at_rest().await;
    tokio::time::sleep(QUIET).await;
    cluster.kill(2, 0).await;
    // Nobody asks for it: the others notice by themselves.
    let leads = |node: &u64| {
        let replica = cluster.nodes[node].store.group(DATA_RANGE).expect("a replica");
        replica.leadership() != replication::Leadership::Follower
    };
    let started = Instant::now();
    until("another leader", || [1, 3].iter().any(leads)).await;
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    resumes(&cluster.kv(3)).await;
    until("the two that are left let it rest", || rests(&cluster)).await;

    cluster.restart(2).await;
    until("the third one has caught up, and rests, too", || rests(&cluster)).await;
    assert_eq!(get(&cluster.kv(2), "a").await.as_deref(), Some("2"));
}

#[apply(simulated!)]
async fn a_leader_that_is_restarted_at_once_leaves_nobody_asleep() {
    let mut cluster = at_rest().await;
    tokio::time::sleep(QUIET).await;
    cluster.kill(2, 0).await;
    cluster.restart(2).await;
    let took = resumes(&cluster.kv(3)).await;
    assert!(took < Duration::from_secs(6), "{took:?}");
    until("it rests again", || rests(&cluster)).await;
}

/// It does not know that it is deposed, and nobody tells it.
#[apply(simulated!)]
async fn a_leader_that_is_cut_off_at_rest_closes_nothing_above_its_successor() {
    let cluster = at_rest().await;
    cluster.net_cut(2);
    resumes(&cluster.kv(3)).await;
    let written = cluster.kv(1).now().await.unwrap();
    let (found, guarantee) = look(&cluster.kv(2)).await;
    assert!(found == "1" && guarantee.read_timestamp < written, "{found} {guarantee}");
    cluster.net.heal(&address(2));
    let started = Instant::now();
    loop {
        let (found, guarantee) = look(&cluster.kv(2)).await;
        if guarantee.read_timestamp >= written {
            assert_eq!(found, "2", "{guarantee}");
            break;
        }
        assert!(started.elapsed() < Duration::from_secs(10), "it stays behind: {guarantee}");
        tokio::time::sleep(INTERVAL).await;
    }
}
