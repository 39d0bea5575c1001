//! What was dropped goes from every node's disk, once nobody reads it any more.

use crate::garbage::{at, count, read, repeatable};
use crate::support::{Cluster, DATA_RANGE, begin, get, key, put};
use core_domain::dropped::dropped_rows;
use core_domain::{
    KvStore, RangeAdmin, ScanOptions, Span, StatementMode, Timestamp, TimestampOracle, TxnOptions,
    next_node_key,
};
use placement::GcTuning;
use query::TxnCoordinator;
use replication::SYSTEM_RANGE;
use std::time::{Duration, Instant};
use storage::Cf;
use virtual_time::{apply, simulated};

/// Long beside what a busy machine takes for a report.
const SILENCE_MAX: Duration = Duration::from_millis(1500);
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(50);

fn keeping(retention: Duration) -> GcTuning {
    GcTuning { retention: retention.into(), silence_max: SILENCE_MAX, ..GcTuning::default() }
}

/// Two versions of `k`, one of `l` in another range, and neighbours on both sides.
async fn fill(kv: &TxnCoordinator) {
    put(kv, &[("a", "1"), ("k", "1"), ("l", "1"), ("z", "1")]).await.unwrap();
    put(kv, &[("k", "2")]).await.unwrap();
    kv.split_at(&key("l")).await.unwrap();
}

/// Drops `k` and `l`.
async fn drop_both(kv: &TxnCoordinator) -> Timestamp {
    let txn = begin(kv).await;
    txn.drop_span(&Span::new(key("k"), key("m"))).unwrap();
    txn.commit().await.unwrap().timestamp
}

/// Versions of both on each node that lives.
fn left(cluster: &Cluster) -> Vec<usize> {
    let engines = cluster.nodes.keys().map(|id| &*cluster.engines[id]);
    let left = engines
        .map(|engine| count(engine, Cf::Data, &key("k")) + count(engine, Cf::Data, &key("l")));
    left.collect()
}

/// Whether nothing is on record any more, as far as anybody can tell.
async fn is_done(kv: &TxnCoordinator) -> bool {
    let listed = async {
        let txn = kv.begin(TxnOptions::default()).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        txn.scan(&dropped_rows(), ScanOptions::default()).await
    };
    listed.await.is_ok_and(|page| page.rows.is_empty())
}

async fn collect(cluster: &Cluster, tuning: &GcTuning) {
    for node in cluster.nodes.values() {
        // Refused while leaders change.
        let _ = node.kv.placement().gc.collect_garbage_once(tuning).await;
    }
    tokio::time::sleep(PAUSE).await;
}

async fn until_gone(cluster: &Cluster, tuning: &GcTuning) {
    let started = Instant::now();
    let kv = cluster.nodes.values().next().expect("somebody lives").kv.clone();
    while left(cluster).iter().any(|versions| *versions > 0) || !is_done(&kv).await {
        assert!(started.elapsed() < PATIENCE, "{:?} versions are left", left(cluster));
        collect(cluster, tuning).await;
    }
    assert_eq!(get(&kv, "a").await.as_deref(), Some("1"));
    assert_eq!(get(&kv, "z").await.as_deref(), Some("1"));
}

#[apply(simulated!)]
async fn what_was_dropped_stays_for_a_reader_elsewhere_and_then_goes_from_all_nodes() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    cluster.transfer(SYSTEM_RANGE, 1).await;
    fill(&cluster.kv(1)).await;
    let tuning = keeping(Duration::ZERO);
    // The epoch that counts for the reader begins here.
    collect(&cluster, &tuning).await;
    let reader = repeatable(&cluster.kv(2)).await;
    drop_both(&cluster.kv(1)).await;
    let dropped = Instant::now();
    // Without the reader it would be gone by then.
    while dropped.elapsed() < 3 * SILENCE_MAX {
        collect(&cluster, &tuning).await;
    }
    assert_eq!(left(&cluster), [3, 3, 3]);
    assert_eq!(read(&reader, "k").await.unwrap().as_deref(), Some("2"));
    reader.rollback().await;
    drop(reader);
    until_gone(&cluster, &tuning).await;
    // Had the node died before it took the record away, the next one would find it again.
    drop_both(&cluster.kv(3)).await;
    until_gone(&cluster, &tuning).await;
}

#[apply(simulated!)]
async fn another_node_erases_what_the_one_that_died_has_left() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    cluster.transfer(SYSTEM_RANGE, 1).await;
    fill(&cluster.kv(1)).await;
    drop_both(&cluster.kv(1)).await;
    cluster.kill(1, 7).await;
    let tuning = keeping(Duration::ZERO);
    until_gone(&cluster, &tuning).await;
    cluster.restart(1).await;
    until_gone(&cluster, &tuning).await;
}

/// Its readers would take the table for empty.
#[apply(simulated!)]
async fn a_node_that_has_not_heard_refuses_old_snapshots_once_the_rows_are_gone() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    let kv = cluster.kv(1);
    fill(&kv).await;
    let dropped = drop_both(&kv).await;
    let started = Instant::now();
    while left(&cluster).iter().any(|versions| *versions > 0) {
        assert!(started.elapsed() < PATIENCE, "{:?} versions are left", left(&cluster));
        // The others take no part.
        let _ = kv.placement().gc.collect_garbage_once(&keeping(Duration::ZERO)).await;
        tokio::time::sleep(PAUSE).await;
    }
    for (id, node) in &cluster.nodes {
        let threshold = node.evaluator.marks().threshold;
        assert!(
            threshold > dropped,
            "n{id} reads from {threshold} on, what is gone since {dropped}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_alone_waits_for_its_readers_and_not_for_the_retention() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    let tuning = keeping(Duration::from_secs(3600));
    // As the register of nodes says it.
    let txn = begin(&kv).await;
    txn.put(next_node_key(), postcard::to_vec(&2u64).unwrap().into()).unwrap();
    txn.commit().await.unwrap();
    fill(&kv).await;
    let then = kv.now().await.unwrap();
    let reader = repeatable(&kv).await;
    drop_both(&kv).await;
    for _ in 0..3 {
        collect(&cluster, &tuning).await;
    }
    assert_eq!(left(&cluster), [3]);
    assert_eq!(read(&reader, "l").await.unwrap().as_deref(), Some("1"));
    reader.rollback().await;
    drop(reader);
    until_gone(&cluster, &tuning).await;
    let past = at(&kv, then, "a").await.unwrap();
    assert_eq!(past.as_deref(), Some("1"), "what was not dropped keeps its past");
}
