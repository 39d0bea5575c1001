//! Leaders that nobody attracts are spread, and a slow node has none.

use crate::support::*;
use cluster::Probe;
use core_domain::RangeAdmin;
use placement::Attraction;
use query::SendTuning;
use replication::{Leadership, SYSTEM_RANGE};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use virtual_time::{apply, simulated};

const INTERVAL: Duration = Duration::from_millis(50);
const ATTRACTION: Attraction = Attraction { interval: INTERVAL, rounds: 2, requests_min: 5 };

/// Six ranges of tables and the system's, all led by the first node.
async fn seven_ranges() -> Cluster {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    for range in [SYSTEM_RANGE, DATA_RANGE] {
        cluster.transfer(range, 1).await;
    }
    for at in ["b", "c", "d", "e", "f"] {
        cluster.kv(1).split_at(&key(at)).await.unwrap();
    }
    for range in ["a", "b", "c", "d", "e", "f"].map(|name| cluster.range_of(name)) {
        cluster.transfer(range, 1).await;
    }
    cluster.close_timestamps(INTERVAL / 2);
    cluster
}

/// How many ranges each node leads.
fn led(cluster: &Cluster) -> Vec<usize> {
    let leads = |replica: &Arc<replication::Replica>| replica.leadership() != Leadership::Follower;
    let nodes = cluster.nodes.values();
    nodes.map(|node| node.store.groups().iter().filter(|replica| leads(replica)).count()).collect()
}

/// An ordinary election may move a leader at any time: what has to last is looked for until it does.
const LASTING: Duration = INTERVAL.saturating_mul(20);

async fn until(what: &str, cluster: &Cluster, mut is_so: impl FnMut(&[usize]) -> bool) {
    let started = Instant::now();
    while !is_so(&led(cluster)) {
        assert!(started.elapsed() < Duration::from_secs(30), "never: {what}: {:?}", led(cluster));
        tokio::time::sleep(INTERVAL).await;
    }
}

#[apply(simulated!)]
async fn leaders_that_nobody_attracts_are_spread_and_then_stay() {
    let cluster = seven_ranges().await;
    cluster
        .nodes
        .values()
        .for_each(|node| node.kv.placement().leaders.place_leaders(ATTRACTION, Vec::new()));
    let is_even = |led: &[usize]| led.iter().sum::<usize>() == 7 && led.iter().all(|n| *n >= 2);
    until("each node leads two or three ranges", &cluster, is_even).await;
    let (mut before, mut since) = (led(&cluster), Instant::now());
    let rests = |led: &[usize]| {
        if led != before || !is_even(led) {
            (before, since) = (led.to_vec(), Instant::now());
        }
        since.elapsed() >= LASTING
    };
    until("they stay where they are", &cluster, rests).await;
}

#[apply(simulated!)]
async fn a_silent_leader_is_succeeded_when_its_lease_lapses() {
    let ids = [1, 2, 3];
    let (lease, timeout_min) = (Duration::from_secs(2), Duration::from_millis(1900));
    let mut cluster =
        Cluster::start_electing(&ids, &ids, SendTuning::default(), timeout_min, lease).await;
    cluster.close_timestamps(INTERVAL);
    // All have answered each other.
    tokio::time::sleep(INTERVAL * 4).await;
    let old = cluster.leader_of(DATA_RANGE).await;
    cluster.kill(old, 1).await;
    let silent = Instant::now();
    cluster.leader_of(DATA_RANGE).await;
    let took = silent.elapsed();
    assert!(took < lease + timeout_min, "its followers waited until they campaigned: {took:?}");
}

struct Strained(Arc<AtomicBool>);

impl Probe for Strained {
    fn name(&self) -> &'static str {
        "a test"
    }

    fn strain(&self) -> f64 {
        if self.0.load(Ordering::Relaxed) { 2.0 } else { 0.0 }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_slow_node_gives_its_leaderships_away_and_gets_none_until_it_is_well() {
    let cluster = seven_ranges().await;
    let strained = Arc::new(AtomicBool::new(true));
    for (id, node) in &cluster.nodes {
        let probes: Vec<Box<dyn Probe>> = match id {
            1 => vec![Box::new(Strained(strained.clone()))],
            _ => Vec::new(),
        };
        node.kv.placement().leaders.place_leaders(ATTRACTION, probes);
    }
    until("the slow node leads nothing", &cluster, |led| led[0] == 0).await;

    // It alone asks, which would attract them.
    let kv = cluster.kv(1);
    let count = async || {
        let txn = begin(&kv).await;
        add(&txn, "a", 1).await.unwrap();
        txn.commit().await.unwrap();
    };
    let started = Instant::now();
    let mut since = started;
    while since.elapsed() < LASTING {
        assert!(started.elapsed() < Duration::from_secs(30), "leaders come again and again");
        count().await;
        if led(&cluster)[0] > 0 {
            since = Instant::now();
        }
    }
    strained.store(false, Ordering::Relaxed);
    let started = Instant::now();
    while led(&cluster)[0] == 0 {
        assert!(started.elapsed() < Duration::from_secs(30), "none came back");
        count().await;
    }
}

#[apply(simulated!)]
async fn a_request_outlasts_a_long_election_while_a_disk_is_full() {
    let cluster = seven_ranges().await;
    put(&cluster.kv(2), &[("a", "1")]).await.unwrap();
    for node in cluster.nodes.values() {
        node.kv.placement().leaders.place_leaders(ATTRACTION, Vec::new());
    }
    cluster.engines[&1].set_nearly_full(true);
    until("the full node leads no range", &cluster, |led| led[0] == 0).await;
    let delay_raft = |by| {
        for node in 1..=3 {
            cluster.net.slow_down_service(&address(node), replication::RAFT_SERVICE, by);
        }
    };
    delay_raft(Duration::from_secs(60));
    tokio::time::sleep(Duration::from_secs(6)).await;
    let healed = async {
        tokio::time::sleep(Duration::from_secs(8)).await;
        delay_raft(Duration::ZERO);
    };
    let kv = cluster.kv(2);
    assert_eq!(tokio::join!(get(&kv, "a"), healed).0.as_deref(), Some("1"));
}
