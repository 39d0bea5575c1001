//! Large rows between nodes that have 10 Mbit/s each, with deep queues on the way.

use crate::binary;
use crate::consistency::{has_three_replicas, until};
use std::time::Duration;
use testkit::simple_client::BlockingClient;
use testkit::{Link, Network, NodeProcess, psql};

#[test]
fn a_3_mb_row_is_written_and_read_through_a_follower_while_small_writes_go_on() {
    let network = Network::new(3);
    let nodes = NodeProcess::cluster_on(&network, binary());
    let session = |node: usize| {
        let connect = || BlockingClient::connect(&nodes[node].server(), Duration::from_secs(60));
        network.inside(node, connect).unwrap()
    };
    network.inside(0, || {
        let server = nodes[0].server();
        psql(&server, "CREATE TABLE large (id int PRIMARY KEY, body text)");
        psql(&server, "CREATE TABLE small (id int PRIMARY KEY)");
        psql(&server, "ALTER TABLE small SPLIT APART");
        has_three_replicas(&server);
        let id = psql(&server, "SELECT node_id FROM shanghai.nodes WHERE is_local");
        for range in psql(&server, "SELECT range_id FROM shanghai.ranges").lines() {
            let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO {}", id.trim());
            until("the leader moves", &server, &transfer, |_| true);
        }
    });
    network.everywhere(Link::Narrow(10_000_000));
    let (mut large, mut small) = (session(1), session(2));
    std::thread::scope(|scope| {
        let large = scope.spawn(move || {
            let insert = "INSERT INTO large VALUES (1, repeat('x', 3000000))";
            assert_eq!(large.query(insert).unwrap(), ["INSERT 0 1"]);
            for read in ["WHERE id = 1", ""] {
                let read = format!("SELECT length(body) FROM large {read}");
                assert_eq!(large.query(&read).unwrap(), ["3000000", "SELECT 1"]);
            }
        });
        let mut written = 0;
        while !large.is_finished() {
            let insert = format!("INSERT INTO small VALUES ({written})");
            assert_eq!(small.query(&insert).unwrap(), ["INSERT 0 1"]);
            written += 1;
            std::thread::sleep(Duration::from_millis(100));
        }
        assert!(written >= 10, "{written} small writes in several seconds");
    });
}
