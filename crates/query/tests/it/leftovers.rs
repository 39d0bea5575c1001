//! The versions of large transactions that will never commit are removed, although no request meets them.

use crate::support::reshaping::until;
use crate::support::{Cluster, DATA_RANGE, WAIT, begin, execute, get, key, value};
use core_domain::{
    Key, KvTransaction, LockMode, PackedRows, RangeAdmin, Span, TimestampOracle, TxnId,
    TxnSettings, TxnStatus, WriteRef,
};
use replication::SYSTEM_RANGE;
use std::sync::Arc;
use std::time::Duration;
use storage::{Cf, EngineReader, IterOptions, keyspace};
use transactions::{BulkPart, BulkScope, Leftovers, Outcome, RangeRequest, RangeResponse};
use virtual_time::{apply, simulated};

const ROWS: usize = 100;

fn rows(prefix: &str) -> Vec<Key> {
    (0..ROWS).map(|n| key(&format!("{prefix}{n:03}"))).collect()
}

/// The stored versions under `prefix`, on all nodes together.
fn versions(cluster: &Cluster, prefix: &str) -> usize {
    let mut count = 0;
    for engine in cluster.engines.values() {
        let (lower, upper) = keyspace::span_bounds(&Span::prefix(key(prefix)));
        let options = IterOptions { lower: Some(lower), upper, ..IterOptions::default() };
        let mut cursor = engine.iter(Cf::Data, options);
        cursor.seek_to_first();
        while cursor.valid() {
            count += 1;
            cursor.next();
        }
    }
    count
}

async fn await_sweeps(cluster: &Cluster) {
    until("all records are swept", || {
        cluster.nodes.values().all(|node| {
            node.store.groups().iter().all(|replica| {
                let start = &replica.descriptor().span.start;
                Leftovers::read(&**node.store.engine(), start).unwrap().is_empty()
            })
        })
    })
    .await;
}

async fn load(cluster: &Cluster, node: u64, prefix: &str) -> Arc<dyn KvTransaction> {
    let txn = begin(&cluster.kv(node)).await;
    txn.configure(TxnSettings { memory_bytes_max: Some(300), ..TxnSettings::default() });
    let new = rows(prefix).into_iter().map(|key| (key, value("new"))).collect();
    for rows in [new, PackedRows::default()] {
        assert_eq!(txn.insert(rows, WAIT).await, Ok(None));
    }
    txn
}

/// A transaction without a coordinator, which has written `keys` to the only node.
async fn orphan(cluster: &Cluster, keys: &[Key]) -> TxnId {
    let floor = cluster.kv(1).now().await.unwrap();
    let (txn, mode) = (TxnId(floor.0), LockMode::Exclusive);
    for (keys, sequence) in keys.chunks(ROWS).zip(1..) {
        let writes = keys
            .iter()
            .map(|key| WriteRef { key: key.as_slice(), value: Some(b"new"), seen: None })
            .collect();
        let part = BulkPart { txn, floor, sequence, absent: true, mode, wait: WAIT, writes };
        execute(cluster, &keys[0], RangeRequest::BulkWrite(part)).await.unwrap();
    }
    txn
}

async fn prepare(cluster: &Cluster, txn: TxnId, primary: &str, at: &str) {
    let generation = cluster.nodes[&1].store.group_at(&key(at)).unwrap().descriptor().generation;
    let request = RangeRequest::BulkPrepare { txn, primary: key(primary), generation };
    execute(cluster, &key(at), request).await.unwrap();
}

#[apply(simulated!)]
async fn a_killed_writers_versions_go_and_a_live_writers_stay() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    cluster.transfer(SYSTEM_RANGE, 1).await;
    cluster.transfer(DATA_RANGE, 3).await;
    let live = load(&cluster, 2, "live").await;
    let dead = load(&cluster, 3, "dead").await;
    cluster.kv(1).split_at(&key("dead050")).await.unwrap();
    until("all replicas have the rows", || versions(&cluster, "dead") == 3 * ROWS).await;
    cluster.kill(3, 1).await;
    // It reaches no leader, and ends the heartbeats.
    dead.rollback().await;
    drop(dead);
    cluster.restart(3).await;
    assert!(versions(&cluster, "dead") >= 2 * ROWS);
    until("the dead writer's versions go", || versions(&cluster, "dead") == 0).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    // The left half has had only a copy of its record so far, and no heartbeat.
    live.put(key("a"), value("new")).unwrap();
    live.commit().await.unwrap();
    await_sweeps(&cluster).await;
    assert_eq!(versions(&cluster, "live"), 3 * ROWS);
    assert_eq!(get(&cluster.kv(3), "live099").await.as_deref(), Some("new"));
}

/// Its keys together are larger than a command may be.
#[apply(simulated!)]
async fn a_rollback_that_has_removed_nothing_is_finished_after_a_restart() {
    let mut cluster = Cluster::start(&[1]).await;
    let keys: Vec<Key> = (0..2500).map(|n| key(&format!("long{n:02000}"))).collect();
    let txn = orphan(&cluster, &keys).await;
    let resolve = RangeRequest::Resolve { txn, outcome: Outcome::RolledBack, keys: Vec::new() };
    execute(&cluster, &keys[0], resolve).await.unwrap();
    assert_eq!(versions(&cluster, "long"), keys.len());
    cluster.kill(1, 1).await;
    cluster.restart(1).await;
    await_sweeps(&cluster).await;
    assert_eq!(versions(&cluster, "long"), 0);
}

#[apply(simulated!)]
async fn a_writer_that_dies_in_its_commit_ends_as_its_primary_says() {
    let cluster = Cluster::start(&[1]).await;
    let kv = cluster.kv(1);
    let committed = orphan(&cluster, &[rows("a"), rows("n")].concat()).await;
    let undecided = orphan(&cluster, &[rows("b"), rows("o")].concat()).await;
    // The last range gets open records, and no version.
    for at in ["m", "z"] {
        kv.split_at(&key(at)).await.unwrap();
    }
    for at in ["a", "n"] {
        prepare(&cluster, committed, "a000", at).await;
        prepare(&cluster, undecided, "b000", at).await;
    }
    tokio::time::sleep(Duration::from_millis(10)).await;
    let at = kv.now().await.unwrap();
    let (primary, scope) = (key("a000"), BulkScope::Prepared(at));
    let commit =
        RangeRequest::BulkCommit { txn: committed, primary, floor: at, scope, locked: Vec::new() };
    execute(&cluster, &key("a"), commit).await.unwrap();
    await_sweeps(&cluster).await;
    let copy = execute(&cluster, &key("z"), RangeRequest::FindTxn { txn: committed }).await;
    assert_eq!(copy, Ok(RangeResponse::Status(TxnStatus::Unknown)), "it is not rolled back");
    assert_eq!(["a", "n", "b", "o"].map(|prefix| versions(&cluster, prefix)), [ROWS, ROWS, 0, 0]);
    assert_eq!(get(&kv, "n099").await.as_deref(), Some("new"));
}
