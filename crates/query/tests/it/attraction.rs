//! Leaders follow those who ask.

use crate::support::*;
use placement::Attraction;
use replication::SYSTEM_RANGE;
use std::time::{Duration, Instant};
use virtual_time::{apply, simulated};

#[apply(simulated!)]
async fn the_leaders_come_to_the_node_that_asks_and_no_update_fails() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    for node in cluster.nodes.values() {
        let interval = Duration::from_millis(100);
        let attraction = Attraction { interval, rounds: 3, requests_min: 10 };
        node.kv.placement().leaders.place_leaders(attraction, Vec::new());
    }
    let kv = cluster.kv(2);
    let started = Instant::now();
    let mut added = 0;
    loop {
        let txn = begin(&kv).await;
        assert_eq!(add(&txn, "counter", 1).await.unwrap(), added + 1);
        txn.commit().await.unwrap();
        added += 1;
        let leaders = [cluster.leader_of(SYSTEM_RANGE).await, cluster.leader_of(DATA_RANGE).await];
        if leaders == [2, 2] {
            return;
        }
        assert!(started.elapsed() < Duration::from_secs(20), "led by {leaders:?} after {added}");
    }
}
