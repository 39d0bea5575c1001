//! Commits over several ranges of a node that is alone are written as one batch.

use crate::support::*;
use core_domain::RangeAdmin;
use query::TxnCoordinator;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use testkit::overtime;

/// A counter in each of three ranges: these are equal whenever one looks.
#[derive(Clone, Default)]
struct Trio {
    number: usize,
    acknowledged: Arc<AtomicI64>,
}

impl Trio {
    fn names(&self) -> [String; 3] {
        ["c", "k", "t"].map(|range| format!("{range}{}", self.number))
    }

    async fn count(self, kv: Arc<TxnCoordinator>) {
        loop {
            let txn = begin(&kv).await;
            for name in self.names() {
                add(&txn, &name, 1).await.unwrap();
            }
            match txn.commit().await {
                Ok(_) => self.acknowledged.fetch_add(1, Ordering::SeqCst),
                Err(error) => panic!("not committed: {error}"),
            };
        }
    }

    async fn check(&self, kv: &TxnCoordinator) {
        let acknowledged = self.acknowledged.load(Ordering::SeqCst);
        let txn = begin(kv).await;
        let mut found = Vec::new();
        for name in self.names().iter().rev() {
            let value = txn.get(&key(name), core_domain::ReadAt::Snapshot).await.unwrap();
            found.push(number(&value));
        }
        assert!(found[0] >= acknowledged, "{found:?} of {acknowledged}");
        assert!(found.iter().all(|count| *count == found[0]), "{found:?}");
        // One may have been committed without an answer.
        self.acknowledged.store(found[0], Ordering::SeqCst);
    }
}

async fn three_ranges() -> Cluster {
    let cluster = Cluster::start(&[1]).await;
    for at in ["g", "p"] {
        cluster.kv(1).split_at(&key(at)).await.unwrap();
    }
    cluster
}

/// Whether more than `count` commits of each trio were acknowledged.
fn all_above(trios: &[Trio], count: i64) -> bool {
    trios.iter().all(|trio| trio.acknowledged.load(Ordering::SeqCst) > count)
}

fn trios() -> Vec<Trio> {
    (0..4).map(|number| Trio { number, ..Trio::default() }).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_range_needs_an_entry() {
    let cluster = three_ranges().await;
    let kv = cluster.kv(1);
    let entries = || {
        ["c", "k", "t"].map(|name| {
            let group = cluster.nodes[&1].store.group_at(&key(name)).unwrap();
            group.applied_index().0
        })
    };
    put(&kv, &[("c", "0"), ("k", "0"), ("t", "0")]).await.unwrap();
    let before = entries();
    for round in 1..=20 {
        let count = round.to_string();
        put(&kv, &[("c", &count), ("k", &count), ("t", &count)]).await.unwrap();
        assert_eq!(get(&kv, "t").await, Some(count));
    }
    assert_eq!(entries(), before);
}

/// What is applied of the last commits is lost with the node, their entries are not.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn after_a_crash_a_commit_is_there_in_all_ranges_or_in_none() {
    let mut cluster = three_ranges().await;
    let trios = trios();
    for seed in 0..12 {
        let kv = cluster.kv(1);
        let counting: Vec<_> =
            trios.iter().map(|trio| tokio::spawn(trio.clone().count(kv.clone()))).collect();
        tokio::time::sleep(Duration::from_millis(40)).await;
        overtime::until(|| all_above(&trios, seed as i64 + 1)).await;
        cluster.kill(1, seed).await;
        counting.iter().for_each(|task| task.abort());
        cluster.restart(1).await;
        for trio in &trios {
            trio.check(&cluster.kv(1)).await;
        }
    }
    assert!(all_above(&trios, 12));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn nothing_is_missing_on_nodes_that_join_under_load() {
    let mut cluster = three_ranges().await;
    let trios = trios();
    let kv = cluster.kv(1);
    let counting: Vec<_> =
        trios.iter().map(|trio| tokio::spawn(trio.clone().count(kv.clone()))).collect();
    tokio::time::sleep(Duration::from_millis(100)).await;
    for id in [2, 3] {
        cluster.ids.push(id);
        cluster.add(id).await;
    }
    let store = cluster.nodes[&1].store.clone();
    while store.groups().iter().any(|replica| replica.descriptor().voters().count() < 3) {
        for leader in store.led_here() {
            cluster.step_toward(&leader, &[1, 2, 3]).await;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    overtime::until(|| all_above(&trios, 10)).await;
    counting.iter().for_each(|task| task.abort());
    for replica in store.groups() {
        cluster.transfer(replica.range(), 2).await;
    }
    cluster.kill(1, 7).await;
    for trio in &trios {
        assert!(trio.acknowledged.load(Ordering::SeqCst) > 10);
        trio.check(&cluster.kv(2)).await;
    }
}
