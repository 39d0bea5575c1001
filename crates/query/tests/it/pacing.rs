//! Loads whose followers apply more slowly than their leader.

use crate::support::reshaping::PATIENCE;
use crate::support::{Cluster, DATA_RANGE, WAIT, begin, get, key};
use core_domain::{KvTransaction, NodeId, PackedRows, RangeAdmin, Value};
use query::SendTuning;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Each row is a part, and is ingested as a file.
const ROW_BYTES: usize = 1 << 20;
const PARTS: u32 = 20;
/// Two windows of two parts, and four parts in flight.
const BACKLOG_MAX: u64 = 8;

async fn cluster_with_slow(followers: &[u64], delay: Duration) -> Cluster {
    // No election on a busy machine.
    let (all, min, max) = ([1, 2, 3], Duration::from_secs(3), Duration::from_secs(4));
    let mut cluster = Cluster::start_electing(&all, &all, SendTuning::default(), min, max).await;
    cluster.close_timestamps(Duration::from_millis(250));
    cluster.transfer(DATA_RANGE, 1).await;
    for node in followers {
        cluster.engines[node].set_ingest_delay(delay);
    }
    cluster
}

async fn load(txn: &Arc<dyn KvTransaction>, rows: Range<u32>) {
    for n in rows {
        let row = (key(&format!("row{n:03}")), Value::from(vec![b'x'; ROW_BYTES]));
        for rows in [PackedRows::from_iter([row]), PackedRows::default()] {
            assert_eq!(txn.insert(rows, WAIT).await, Ok(None));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_waits_for_slow_followers_and_survives_its_split() {
    let cluster = cluster_with_slow(&[2, 3], Duration::from_millis(400)).await;
    let (kv, applied) = (cluster.kv(1), |node: u64| {
        cluster.nodes[&node].store.group(DATA_RANGE).unwrap().applied_index().0
    });
    let txn = begin(&kv).await;
    load(&txn, 0..PARTS).await;
    let backlog = applied(1).saturating_sub(applied(2).max(applied(3)));
    kv.split_at(&key("row010")).await.unwrap();
    load(&txn, PARTS..PARTS + 1).await;
    txn.commit().await.unwrap();
    assert!(backlog <= BACKLOG_MAX, "a majority was {backlog} entries behind");
    assert_eq!(get(&kv, "row020").await.map(|row| row.len()), Some(ROW_BYTES));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_gets_the_leadership_only_when_it_has_applied_the_load() {
    let cluster = cluster_with_slow(&[3], Duration::from_secs(1)).await;
    let (kv, applied) = (cluster.kv(1), |node: u64| {
        cluster.nodes[&node].store.group(DATA_RANGE).unwrap().applied_index()
    });
    let txn = begin(&kv).await;
    load(&txn, 0..6).await;
    let loaded = applied(1);
    let transferred =
        async { while kv.transfer_leader(DATA_RANGE, NodeId(3)).await != Ok(true) {} };
    tokio::time::timeout(PATIENCE, transferred).await.unwrap();
    let at_transfer = applied(3);
    txn.commit().await.unwrap();
    assert!(at_transfer >= loaded, "it took over at {at_transfer:?} of {loaded:?}");
}
