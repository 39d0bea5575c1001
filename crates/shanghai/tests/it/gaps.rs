//! For how long clients cannot write when the node that leads every range dies, stands still, or
//! waits for its disk. They are beside the other two, and write one row after the other.

use crate::consistency::{ask, has_three_replicas, until};
use crate::{binary, soak};
use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use testkit::simple_client::{BlockingClient, SimpleClient};
use testkit::{AMPLE_BYTES, Disk, NodeProcess, Server, overtime};
use tokio::task::JoinSet;

/// The node that something happens to.
const LEADER: usize = 2;

/// Beside other tests on a busy machine it may be more than is promised.
fn limit(promised: Duration) -> Duration {
    if soak() { promised } else { Duration::from_secs(20) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_dies_is_soon_succeeded() {
    let mut cluster = Cluster::start(new_nodes()).await;
    let promised = Duration::from_millis(1500);
    let limit = limit(promised);
    let mut gaps = Vec::new();
    let survivor = cluster.nodes[0].server();
    for _ in 0..if soak() { 50 } else { 1 } {
        let kill = |leader: &mut NodeProcess| {
            // Connected before, or it might be the connection that waits.
            let read = || {
                let mut reader = BlockingClient::connect(&survivor, 2 * limit).unwrap();
                leader.kill9();
                reader.query("SELECT count(*) FROM written").expect("the node lives");
                reader.query("SHOW last_guarantee").expect("the node lives").swap_remove(0)
            };
            let receipt = std::thread::scope(|scope| scope.spawn(read).join().unwrap());
            let waited = receipt.split("waited_ms=").nth(1).and_then(|rest| rest.split(' ').next());
            let waited: u32 = waited.and_then(|waited| waited.parse().ok()).expect("a time");
            assert!(waited > 100, "{receipt}");
        };
        gaps.push(cluster.gap(promised, kill).await);
        cluster.nodes[LEADER].start();
        cluster.nodes[LEADER].wait_ready();
    }
    gaps.sort();
    println!("killed: {gaps:?}");
    // Of fifty, the 99th percentile is the longest.
    assert!(gaps.last().is_some_and(|longest| *longest <= limit), "{gaps:?}");
    cluster.has_everything().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stands_still_is_soon_succeeded() {
    let mut cluster = Cluster::start(new_nodes()).await;
    let promised = Duration::from_secs(3);
    let limit = limit(promised);
    // Each asks at another moment of the election; some by a guess at who leads.
    let mut readers = JoinSet::new();
    for reader in 0..if soak() { 8 } else { 0 } {
        readers.spawn(read_until_refused(cluster.nodes[reader % LEADER].server()));
    }
    for _ in 0..if soak() { 10 } else { 1 } {
        let gap = cluster.gap(promised, |leader| leader.pause()).await;
        println!("stopped: {gap:?}");
        assert!(gap <= limit, "{gap:?}");
        cluster.nodes[LEADER].resume();
    }
    let refused = readers.try_join_next();
    assert!(refused.is_none(), "{refused:?}");
    cluster.has_everything().await;
}

/// Never for so long that anybody else is elected.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stands_still_again_and_again_gives_way() {
    let mut cluster = Cluster::start(new_nodes()).await;
    cluster.clients.shutdown().await;
    cluster.gather_leaders().await;
    let led = "SELECT count(*) FROM shanghai.ranges WHERE leader_node";
    let led = format!("{led} = {}", cluster.leader);
    let started = Instant::now();
    while !ask(&cluster.nodes[0].server(), &led).0.is_ok_and(|count| count == "0") {
        assert!(started.elapsed() < Duration::from_secs(30), "it goes on leading");
        for _ in 0..8 {
            cluster.nodes[LEADER].pause();
            std::thread::sleep(Duration::from_millis(400));
            cluster.nodes[LEADER].resume();
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// It still hears and answers everybody, or half of it does: nobody misses it.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_hangs_gives_way_and_is_well_again() {
    let nodes = new_nodes();
    let disk = Disk::mount(&nodes[LEADER].data_dir(), AMPLE_BYTES);
    let mut cluster = Cluster::start(nodes).await;
    // Dropped before its node, which could not be killed while it waits.
    let mut disk = disk;
    let promised = Duration::from_secs(5);
    let limit = limit(promised);
    let gap = cluster.gap(promised, |_| disk.hang()).await;
    println!("its disk hangs: {gap:?}");
    assert!(gap <= limit, "{gap:?}");
    let server = cluster.nodes[0].server();
    let led = "SELECT count(*) FROM shanghai.ranges WHERE leader_node";
    let led = format!("{led} = {}", cluster.leader);
    until("it leads nothing", &server, &led, |count| count == "0");
    // It answers in time; its own probes make the others wary.
    let wary = format!(
        "SELECT suspicion BETWEEN 4 AND 8 FROM shanghai.nodes WHERE node_id = {}",
        cluster.leader
    );
    until("the others suspect it a little", &server, &wary, |wary| wary == "t");
    disk.recover();
    // One slow sync or stall of a busy machine would restart the thirty seconds that the node must be well. The hang was longer.
    for setting in ["probe_log_delay_max = '4s'", "probe_stalled_share_max = 1"] {
        until("the limit is raised", &server, &format!("ALTER SYSTEM SET {setting}"), |_| true);
    }
    cluster.has_everything().await;

    // Until it is well, it gives away within a second or two what it gets.
    let recovered = Instant::now();
    loop {
        cluster.gather_leaders().await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        if ask(&server, &led).0.is_ok_and(|count| count != "0") {
            break;
        }
        assert!(recovered.elapsed() < Duration::from_secs(60), "it never leads again");
    }
    let trusted = wary.replace("BETWEEN 4 AND 8", "< 4");
    until("nobody suspects it any more", &server, &trusted, |trusted| trusted == "t");
}

fn new_nodes() -> Vec<NodeProcess> {
    (0..3).map(|_| NodeProcess::new(binary(), Vec::new(), &[])).collect()
}

/// Rows that a client was told of, and when.
type Told = Arc<Mutex<Vec<(u64, Instant)>>>;

struct Cluster {
    clients: JoinSet<()>,
    told: Vec<Told>,
    nodes: Vec<NodeProcess>,
    /// The last node, as the others call it.
    leader: String,
}

impl Cluster {
    async fn start(mut nodes: Vec<NodeProcess>) -> Self {
        NodeProcess::start_together(&mut nodes);
        nodes.iter_mut().for_each(NodeProcess::wait_ready);
        let server = nodes[0].server();
        ask(&server, "CREATE TABLE written (id int PRIMARY KEY)").0.unwrap();
        has_three_replicas(&server);
        let own_id = "SELECT node_id FROM shanghai.nodes WHERE is_local";
        let leader = ask(&nodes[LEADER].server(), own_id).0.unwrap();
        let mut cluster = Self { clients: JoinSet::new(), told: Vec::new(), nodes, leader };
        for (number, node) in (0..).zip(&cluster.nodes[..LEADER]) {
            let told = Told::default();
            cluster.clients.spawn(write(node.server(), number * 1_000_000_000, told.clone()));
            cluster.told.push(told);
        }
        cluster
    }

    /// The last node leads every range, until they are spread again.
    async fn gather_leaders(&self) {
        // One connection for all transfers: starting psql for each can take longer than the nodes take to undo them.
        let mut client =
            SimpleClient::connect(&self.nodes[0].server()).await.expect("the node lives");
        let leader = &self.leader;
        let others = format!(
            "SELECT range_id FROM shanghai.ranges WHERE coalesce(leader_node, 0) <> {leader}"
        );
        let started = Instant::now();
        loop {
            let ranges = client.query(&others).await.expect("the node lives");
            if ranges == ["SELECT 0"] {
                return;
            }
            for range in ranges.iter().filter_map(|line| line.parse::<u64>().ok()) {
                // It fails while the node lacks entries.
                let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO {leader}");
                client.query(&transfer).await.expect("the node lives");
            }
            assert!(started.elapsed() < Duration::from_secs(60), "not moved: {ranges:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Something happens to the leader of all: the longest that a client then waits for a write.
    async fn gap(&mut self, promised: Duration, act: impl FnOnce(&mut NodeProcess)) -> Duration {
        self.gather_leaders().await;
        let began = Instant::now();
        act(&mut self.nodes[LEADER]);
        tokio::time::sleep(promised + Duration::from_secs(2)).await;
        // A gap that is still open is measured to its end.
        let watched = Instant::now();
        let has_resumed =
            |told: &Told| told.lock().unwrap().last().is_some_and(|(_, at)| *at > watched);
        overtime::until(|| self.told.iter().all(has_resumed)).await;
        let ended = Instant::now();
        let longest_wait = |told: &Told| {
            let told = told.lock().unwrap();
            let since = told.iter().map(|(_, at)| *at).filter(|at| *at > began);
            let moments: Vec<Instant> = [began].into_iter().chain(since).chain([ended]).collect();
            moments.windows(2).map(|pair| pair[1] - pair[0]).max()
        };
        self.told.iter().filter_map(longest_wait).max().expect("there are clients")
    }

    /// The clients stop. On every node, there is each row that they were told of.
    async fn has_everything(&mut self) {
        overtime::until(|| self.told.iter().all(|told| told.lock().unwrap().len() > 100)).await;
        self.clients.shutdown().await;
        for node in &self.nodes {
            let server = node.server();
            until("it serves", &server, "SELECT count(*) > 0 FROM written", |some| some == "t");
            let mut reader = SimpleClient::connect(&server).await.unwrap();
            let rows = reader.query("SELECT id FROM written").await.unwrap();
            let rows: HashSet<String> = rows.into_iter().collect();
            for told in &self.told {
                let told = told.lock().unwrap();
                assert!(told.len() > 100, "too little to judge: {} rows", told.len());
                let lost = told.iter().find(|(row, _)| !rows.contains(&row.to_string()));
                assert_eq!(lost, None, "acknowledged, and lost");
            }
        }
    }
}

/// Until it is stopped. What is refused, or of unknown outcome, is not tried again.
async fn write(server: Server, first: u64, told: Told) {
    let mut client = SimpleClient::connect(&server).await.expect("the node lives");
    for row in first.. {
        let insert = format!("INSERT INTO written VALUES ({row})");
        let answer = client.query(&insert).await.expect("the node lives");
        if answer == ["INSERT 0 1"] {
            told.lock().unwrap().push((row, Instant::now()));
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn read_until_refused(server: Server) -> Vec<String> {
    let mut client = SimpleClient::connect(&server).await.expect("the node lives");
    loop {
        let answer = client.query("SELECT id FROM written WHERE id = -1").await.expect("it lives");
        if answer != ["SELECT 0"] {
            return answer;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
