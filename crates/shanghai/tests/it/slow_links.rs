//! Large rows between nodes that have 10 Mbit/s each, with deep queues on the way.

use crate::binary;
use crate::consistency::has_three_replicas;
use std::time::Duration;
use testkit::simple_client::BlockingClient;
use testkit::{Link, Network, NodeProcess, psql};

/// The answer, after at most four refusals: while the link is full, a statement may be refused with 58030, which
/// says that nothing was done.
fn served(client: &mut BlockingClient, sql: &str) -> Vec<String> {
    for _ in 0..4 {
        let answer = client.query(sql).unwrap();
        if !answer[0].starts_with("ERROR 58030") {
            return answer;
        }
        std::thread::sleep(Duration::from_secs(2));
    }
    client.query(sql).unwrap()
}

#[test]
fn a_3_mb_row_is_written_and_read_at_any_node_while_small_writes_go_on() {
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
    });
    network.everywhere(Link::Narrow(10_000_000));
    // At least one of the two does not lead the rows' range.
    let (mut large, mut small) = ([session(0), session(1)], session(2));
    std::thread::scope(|scope| {
        let large = scope.spawn(move || {
            for id in [0, 1] {
                let insert = format!(
                    "INSERT INTO large VALUES ({id}, {})",
                    crate::incompressible(3_000_000)
                );
                assert_eq!(served(&mut large[id], &insert), ["INSERT 0 1"]);
                let read = format!("SELECT length(upper(body)) FROM large WHERE id = {id}");
                assert_eq!(served(&mut large[1 - id], &read), ["3000000", "SELECT 1"]);
            }
        });
        let mut written = 0;
        while !large.is_finished() {
            let insert = format!("INSERT INTO small VALUES ({written})");
            assert_eq!(served(&mut small, &insert), ["INSERT 0 1"]);
            written += 1;
            std::thread::sleep(Duration::from_millis(100));
        }
        assert!(written >= 10, "{written} small writes in several seconds");
    });
}
