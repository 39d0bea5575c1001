//! A node finds a range in a few calls, however many nodes there are.

use crate::support::*;
use core_domain::{KvStore, ReadWish};
use query::{DIRECTORY_SERVICE, RANGE_SERVICE, SendTuning};
use std::time::Duration;
use virtual_time::{apply, simulated};

/// The table's replicas are on the last nodes, which a search through all nodes would ask last.
#[apply(simulated!)]
async fn a_node_among_twenty_finds_a_range_in_a_few_calls() {
    let tuning =
        SendTuning { unavailable_timeout: Duration::from_secs(30).into(), ..Default::default() };
    let mut cluster = Cluster::start_apart(&[1, 2, 3], &[101, 102, 103], tuning).await;
    for id in 4..18 {
        cluster.add(id).await;
    }
    cluster.close_timestamps(Duration::from_millis(500));
    put(&cluster.kv(101), &[("a", "1")]).await.unwrap();
    // A node looks once. The first ones may come before the leader's report, and background calls count, too.
    let mut counts = Vec::new();
    for id in 4..18 {
        let calls =
            || [RANGE_SERVICE, DIRECTORY_SERVICE].map(|s| cluster.net.calls(&address(id), s));
        let before: usize = calls().iter().sum();
        let read = cluster.kv(id).get(&key("a"), &ReadWish::default()).await.unwrap();
        assert_eq!(read.and_then(|read| read.value), Some(value("1")));
        let count = calls().iter().sum::<usize>() - before;
        if count <= 8 {
            return;
        }
        counts.push(count);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    panic!("every lookup took many calls: {counts:?}");
}
