//! Three nodes as real processes: they form one cluster, and each can be lost in turn.

use crate::binary;
use crate::consistency::has_three_replicas;
use std::time::{Duration, Instant};
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, Server};

/// psql's answer, or its error.
fn ask(server: &Server, sql: &str) -> Result<String, String> {
    let output = server
        .psql()
        .args(["-X", "-A", "-t", "-q", "-v", "ON_ERROR_STOP=1", "-c", sql])
        .output()
        .expect("psql is installed");
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

fn until(what: &str, limit: Duration, mut condition: impl FnMut() -> Result<bool, String>) {
    let deadline = Instant::now() + limit;
    loop {
        match condition() {
            Ok(true) => return,
            last if Instant::now() > deadline => panic!("never: {what}; last: {last:?}"),
            _ => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}

#[test]
fn three_nodes_form_one_cluster_and_survive_each_ones_loss() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    for node in &mut nodes {
        node.wait_ready();
    }
    for node in &nodes {
        until("each node sees three live nodes", Duration::from_secs(20), || {
            ask(&node.server(), "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'")
                .map(|count| count == "3")
        });
    }
    ask(&nodes[0].server(), "CREATE TABLE notes (id int PRIMARY KEY, body text)").unwrap();
    has_three_replicas(&nodes[0].server());
    let mut written = 0;
    for lost in 0..3 {
        let survivor = (lost + 1) % 3;
        nodes[lost].kill9();
        until("writes resume through a survivor", Duration::from_secs(15), || {
            let sql = format!("INSERT INTO notes VALUES ({written}, 'while {lost} is away')");
            ask(&nodes[survivor].server(), &sql).map(|_| true)
        });
        written += 1;
        for (index, node) in nodes.iter().enumerate() {
            if index != lost {
                let count = ask(&node.server(), "SELECT count(*) FROM notes").unwrap();
                assert_eq!(count, written.to_string(), "as node {index} sees it");
            }
        }
        nodes[lost].start();
        nodes[lost].wait_ready();
        until("the node that came back serves what was written", Duration::from_secs(20), || {
            ask(&nodes[lost].server(), "SELECT count(*) FROM notes")
                .map(|count| count == written.to_string())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_comes_late_costs_nobody_a_lock() {
    let mut nodes = [(); 3].map(|()| NodeProcess::new(binary(), Vec::new(), &[]));
    // Within a term, Raft ranks candidates by their places on the list: the last would depose the others.
    nodes.sort_by_key(|node| node.rpc_port.to_string());
    NodeProcess::introduce(&mut nodes);
    let [early @ .., late] = &mut nodes;
    early.iter_mut().for_each(NodeProcess::start);
    early.iter_mut().for_each(NodeProcess::wait_ready);
    let mut client = SimpleClient::connect(&early[0].server()).await.unwrap();
    client.query("BEGIN; CREATE TABLE t (id int); INSERT INTO t VALUES (1)").await.unwrap();
    late.start();
    late.wait_ready();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(client.query("COMMIT").await.unwrap(), ["COMMIT"]);

    // It takes part all the same.
    has_three_replicas(&late.server());
    early[0].kill9();
    until("it makes a majority", Duration::from_secs(30), || {
        ask(&late.server(), "UPDATE t SET id = 2 RETURNING id").map(|id| id == "2")
    });
}
