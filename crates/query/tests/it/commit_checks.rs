//! A commit's checks hold at its timestamp on every path, also if the schema epoch advances while it runs.

use crate::support::*;
use async_trait::async_trait;
use core_domain::key::EPOCH_PATH;
use core_domain::{CommitCheck, Key, KvError, KvResult, RangeAdmin, Timestamp, Value};
use parking_lot::Mutex;
use query::TxnCoordinator;
use replication::SYSTEM_RANGE;
use std::sync::Arc;

/// Each of its first `changes` calls passes, and is then overtaken by a schema change and by a read of the keys.
struct Overtaken {
    other: Arc<TxnCoordinator>,
    changes: usize,
    fails_then: bool,
    /// The timestamps that were verified, and those of the changes.
    seen: Mutex<(Vec<Timestamp>, Vec<Timestamp>)>,
}

#[async_trait]
impl CommitCheck for Overtaken {
    async fn verify(&self, at: Timestamp) -> KvResult<()> {
        let calls = self.seen.lock().0.len();
        self.seen.lock().0.push(at);
        if calls >= self.changes {
            return if self.fails_then { Err(refusal()) } else { Ok(()) };
        }
        let change = begin(&self.other).await;
        change.put(Key::system(&format!("{EPOCH_PATH}test")), value("changed"))?;
        let changed = change.commit().await?.timestamp;
        self.seen.lock().1.push(changed);
        for unwritten in ["b", "y"] {
            get(&self.other, unwritten).await;
        }
        Ok(())
    }
}

fn refusal() -> KvError {
    KvError::Internal("the check has failed".into())
}

/// On three nodes, the data's leader hears of the epoch only from the reads.
async fn clusters() -> [(Cluster, u64); 2] {
    let (alone, three) = (Cluster::start(&[1]).await, Cluster::start(&[1, 2, 3]).await);
    three.transfer(SYSTEM_RANGE, 1).await;
    three.transfer(DATA_RANGE, 2).await;
    for cluster in [&alone, &three] {
        cluster.kv(1).split_at(&key("m")).await.unwrap();
    }
    [(alone, 1), (three, 3)]
}

async fn commit(
    (cluster, node): &(Cluster, u64),
    keys: &[String],
    bytes: usize,
    (changes, fails_then): (usize, bool),
) -> (KvResult<Timestamp>, Arc<Overtaken>) {
    let check = Overtaken { other: cluster.kv(1), changes, fails_then, seen: Mutex::default() };
    let (check, txn) = (Arc::new(check), begin(&cluster.kv(*node)).await);
    txn.assign_id().await.unwrap();
    for name in keys {
        txn.put(key(name), Value::from(vec![b'1'; bytes])).unwrap();
    }
    txn.check_at_commit(check.clone());
    (txn.commit().await.map(|receipt| receipt.timestamp), check)
}

/// One range, two ranges, and a large transaction.
fn shapes(round: usize) -> [(Vec<String>, usize); 3] {
    let named = |names: &[&str]| names.iter().map(|name| format!("{name}{round}")).collect();
    [(named(&["a"]), 1), (named(&["c", "z"]), 1), (named(&["d", "e", "f"]), 500_000)]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_is_refused_once_the_epoch_has_passed_its_floor() {
    for cluster in clusters().await {
        for (keys, bytes) in shapes(0) {
            let (committed, _) = commit(&cluster, &keys, bytes, (1, true)).await;
            assert_eq!(committed, Err(refusal()), "{keys:?}");
            for name in &keys {
                assert_eq!(get(&cluster.0.kv(1), name).await, None);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_change_lies_between_a_commit_and_its_last_check() {
    for cluster in clusters().await {
        for changes in [0, 1, 5] {
            for (keys, bytes) in shapes(changes) {
                let (committed, check) = commit(&cluster, &keys, bytes, (changes, false)).await;
                let (committed, (verified, changed)) =
                    (committed.unwrap(), check.seen.lock().clone());
                let last = *verified.last().unwrap();
                assert!(changed.iter().all(|at| *at <= last || committed <= *at), "{keys:?}");
                assert!(get(&cluster.0.kv(1), &keys[0]).await.is_some());
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_of_changes_does_not_starve_a_commit() {
    for cluster in clusters().await {
        let (committed, check) = commit(&cluster, &["a".into()], 1, (usize::MAX, true)).await;
        assert_eq!(committed.ok(), check.seen.lock().0.last().copied());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_without_writes_is_checked_too() {
    let cluster = (Cluster::start(&[1]).await, 1);
    assert_eq!(commit(&cluster, &[], 0, (0, true)).await.0, Err(refusal()));
}
