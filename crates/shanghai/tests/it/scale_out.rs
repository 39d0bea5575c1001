//! A cluster grows and shrinks under load.

use crate::consistency::{ask, has_three_replicas, until};
use crate::placement::{STEADY, decommission, join, node_id, until_health};
use crate::{binary, soak};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use testkit::random::Random;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, overtime, psql};

const KEYS: u64 = 1_000_000_000;
const BALANCE_TIMEOUT: Duration = Duration::from_secs(120);
/// Several rounds of every mechanism that moves something.
const STILLNESS: Duration = Duration::from_secs(8);

/// The least share of the mean that one of the five live nodes has, of replicas and of leaders.
const LEAST_SHARES: &str = "SELECT count(*) = 5 AND min(replicas) >= 0.8 * avg(replicas) AND min(leaders) >= 0.8 * avg(leaders), \
     array_agg(replicas), array_agg(leaders) FROM (SELECT count(*) FILTER (WHERE node_id = ANY (voters)) AS replicas, \
     count(*) FILTER (WHERE node_id = leader_node) AS leaders FROM shanghai.nodes, shanghai.ranges WHERE state = 'live' GROUP BY node_id) n";
const LAYOUT: &str = "SELECT array_agg(format('%s %s %s', range_id, generation, leader_node) ORDER BY range_id) FROM shanghai.ranges";

/// Inserts rows through each of `servers` in turn, and returns the keys that were acknowledged.
fn write_until(is_over: &AtomicBool, written: &AtomicUsize, servers: &[Server]) -> BTreeSet<u64> {
    let (mut random, mut acknowledged) = (Random::new(1), BTreeSet::new());
    let mut clients: Vec<Option<BlockingClient>> = servers.iter().map(|_| None).collect();
    while !is_over.load(Ordering::Relaxed) {
        for (client, server) in clients.iter_mut().zip(servers) {
            if client.is_none() {
                *client = BlockingClient::connect(server, Duration::from_secs(20)).ok();
            }
            let key = random.below(KEYS);
            match client
                .as_mut()
                .map(|client| client.query(&format!("INSERT INTO fish VALUES ({key})")))
            {
                Some(Ok(answer)) if answer == ["INSERT 0 1"] => {
                    acknowledged.insert(key);
                    written.fetch_add(1, Ordering::Relaxed);
                }
                Some(Ok(_)) => {}
                Some(Err(_)) | None => *client = None,
            }
            std::thread::sleep(Duration::from_millis(if soak() { 2 } else { 30 }));
        }
    }
    acknowledged
}

fn split(server: &Server, table: &str, parts: u64, keys: u64) {
    for part in 1..parts {
        until(
            "a split",
            server,
            &format!("ALTER TABLE {table} SPLIT AT VALUES ({})", part * keys / parts),
            |_| true,
        );
    }
}

/// Waits until the nodes are even, and then have stayed exactly as they are for a while.
fn until_even_and_still(server: &Server) {
    let began = Instant::now();
    let (mut layout, mut since) = (None, began);
    loop {
        let (shares, now) = (ask(server, LEAST_SHARES).0, ask(server, LAYOUT).0.ok());
        if !shares.as_ref().is_ok_and(|shares| shares.starts_with('t'))
            || now.is_none()
            || now != layout
        {
            (layout, since) = (now, Instant::now());
            assert!(began.elapsed() < BALANCE_TIMEOUT, "uneven or still moving: {shares:?}");
        } else if since.elapsed() >= STILLNESS {
            return println!("even after {:?}: {shares:?}", since - began);
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn until_gone(server: &Server, node: &str) {
    let gone = format!(
        "SELECT bool_and(cardinality(voters) >= 3 AND NOT {node} = ANY (voters)) FROM shanghai.ranges"
    );
    until("other nodes hold everything", server, &gone, |all| all == "t");
}

/// Ends the load also when an assertion fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn three_nodes_grow_to_five_lose_one_and_give_one_up_under_load() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &STEADY);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<Server> = nodes.iter().map(NodeProcess::server).collect();
    let server = &servers[0];
    has_three_replicas(server);
    psql(
        server,
        "CREATE TABLE fish (id bigint PRIMARY KEY); CREATE TABLE large (id int PRIMARY KEY, filler text)",
    );
    psql(
        server,
        "INSERT INTO large SELECT g, repeat(md5(g::text), 10) FROM generate_series(1, 4000) g",
    );
    split(server, "fish", if soak() { 100 } else { 18 }, KEYS);
    split(server, "large", 8, 4000);

    let (is_over, written) = (AtomicBool::new(false), AtomicUsize::new(0));
    let acknowledged = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(&is_over, &written, &servers));
        let stop = Stop(&is_over);
        let goes_on = || {
            let before = written.load(Ordering::Relaxed);
            overtime::blocking_until(|| written.load(Ordering::Relaxed) >= before + 10);
            assert!(written.load(Ordering::Relaxed) >= before + 10, "writes have stopped");
        };
        for _ in 0..2 {
            nodes.push(join(&nodes[0], &[]));
        }
        until_even_and_still(server);
        assert_eq!(
            psql(server, "SELECT cardinality(voters) FROM shanghai.ranges WHERE range_id = 1")
                .trim(),
            "5"
        );
        goes_on();

        let killed = node_id(&nodes[1]);
        psql(server, "ALTER SYSTEM SET dead_node_timeout = '3s'");
        nodes[1].kill9();
        nodes.push(join(&nodes[0], &[]));
        until_gone(server, &killed);
        goes_on();

        let leaving = node_id(&nodes[2]);
        decommission(&nodes[2]).unwrap();
        until_gone(server, &leaving);
        assert!(nodes[2].terminate(overtime::LIMIT).success());
        goes_on();

        until("no row is lost", server, "SELECT count(*) FROM large", |count| count == "4000");
        let of_large = "SELECT array_agg(range_id) FROM shanghai.ranges WHERE table_name = 'large'";
        let ranges = psql(server, of_large).trim().to_owned();
        assert!(ranges.split(',').count() >= 7, "{ranges}");
        psql(server, "ALTER SYSTEM SET gc_retention = '1s'");
        until("the table is dropped", server, "DROP TABLE IF EXISTS large", |_| true);
        let left =
            format!("SELECT count(*) FROM shanghai.ranges WHERE range_id = ANY ('{ranges}')");
        until("its ranges are merged", server, &left, |count| count == "0");
        goes_on();
        drop(stop);
        writer.join().unwrap()
    });

    let newest = nodes[5].server();
    let stored: BTreeSet<u64> =
        psql(&newest, "SELECT id FROM fish").lines().map(|id| id.parse().unwrap()).collect();
    assert_eq!(acknowledged.difference(&stored).collect::<Vec<_>>(), [&0; 0], "lost rows");
    // The killed node's last report names ranges that are merged by now.
    let health = |body: &str| !body.contains("under_replicated") && !body.contains("no_quorum");
    until_health(&nodes[0], health);
}
