//! Table locks with real threads, signals and gRPC. The other tests of them run on simulated nodes.

use crate::binary;
use crate::consistency::{has_three_replicas, until};
use std::time::{Duration, Instant};
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, overtime, psql};

/// Three nodes that know each other, with the tables `t`, `u`, `child` and `heap`.
fn cluster() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    psql(
        &nodes[0].server(),
        "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE u (id int PRIMARY KEY, n int);
         CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t); CREATE TABLE heap (n int);
         INSERT INTO t VALUES (1, 0); INSERT INTO u VALUES (1, 0)",
    );
    for node in &nodes {
        let live = "SELECT count(*) FROM shanghai.nodes, t WHERE state = 'live'";
        until("three live nodes", &node.server(), live, |count| count == "3");
    }
    nodes
}

async fn connect(node: &NodeProcess) -> SimpleClient {
    SimpleClient::connect(&node.server()).await.expect("a connection")
}

/// The last line of the answer: a tag, or an error.
async fn say(client: &mut SimpleClient, sql: &str) -> String {
    let answer = tokio::time::timeout(overtime::LIMIT, client.query(sql)).await;
    let lines = answer.unwrap_or_else(|_| panic!("no answer to {sql}"));
    lines.expect("the node lives").pop().unwrap_or_default()
}

async fn run(client: &mut SimpleClient, sql: &str) {
    let answer = say(client, sql).await;
    assert!(!answer.starts_with("ERROR"), "{sql}: {answer}");
}

async fn rows(client: &mut SimpleClient, sql: &str) -> Vec<String> {
    let mut lines = client.query(sql).await.expect("the node lives");
    let tag = lines.pop().unwrap_or_default();
    assert!(tag.starts_with("SELECT"), "{sql}: {tag}");
    lines.retain(|line| !line.starts_with("WARNING"));
    lines
}

/// Returns when `pg_locks` shows so many requests that are not granted.
pub async fn await_waiters(client: &mut SimpleClient, count: usize) {
    let deadline = Instant::now() + overtime::LIMIT;
    loop {
        let waits = rows(client, "SELECT locktype, mode FROM pg_locks WHERE NOT granted").await;
        if waits.len() == count {
            return;
        }
        assert!(Instant::now() < deadline, "never {count} waiters: {waits:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Makes the first node lead every range, so that the loss of another costs no row lock.
fn lead_all_at_first(nodes: &[NodeProcess]) {
    let server = nodes[0].server();
    let own = psql(&server, "SELECT node_id FROM shanghai.nodes WHERE is_local");
    for range in psql(&server, "SELECT range_id FROM shanghai.ranges").lines() {
        let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO {}", own.trim());
        until("a leader transfer", &server, &transfer, |_| true);
    }
}

/// The counter is in another table, and is read without a row lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strong_locks_of_all_nodes_take_turns() {
    let nodes = cluster();
    psql(&nodes[0].server(), "ALTER TABLE u WITH (conflict_resolution = 'last_write_wins')");
    let mut counting = Vec::new();
    let levels = ["strong", "causal", "eventual", "eventual", "strong", "strong"];
    for (node, level) in nodes.iter().cycle().zip(levels) {
        let mut client = connect(node).await;
        run(&mut client, &format!("SET consistency = '{level}'")).await;
        counting.push(tokio::spawn(async move {
            for _ in 0..10 {
                run(&mut client, "BEGIN; LOCK t IN EXCLUSIVE MODE").await;
                let seen = rows(&mut client, "SELECT n FROM u").await.concat();
                run(&mut client, &format!("UPDATE u SET n = {seen} + 1; COMMIT")).await;
            }
        }));
    }
    futures::future::try_join_all(counting).await.expect("every transaction commits");
    assert_eq!(psql(&nodes[0].server(), "SELECT n FROM u").trim(), "60");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_holder_whose_lock_has_lapsed_cannot_commit() {
    let nodes = cluster();
    lead_all_at_first(&nodes);
    let (mut holder, mut other) = (connect(&nodes[2]).await, connect(&nodes[0]).await);
    run(&mut holder, "BEGIN; LOCK t").await;
    nodes[2].pause();
    run(&mut other, "SELECT * FROM t").await;
    nodes[2].resume();
    until("the node is back", &nodes[2].server(), "SELECT n FROM u", |n| n == "0");
    let answer = say(&mut holder, "INSERT INTO heap VALUES (1); COMMIT").await;
    assert_eq!(answer, "ERROR 40001: could not serialize access because a table lock was lost");
    assert_eq!(rows(&mut other, "SELECT count(*) FROM heap").await, ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordinary_statements_make_no_call_for_table_locks() {
    let nodes = cluster();
    let calls = || nodes[1].metric("shanghai_peer_call_duration_seconds_count{service=\"sql\"}");
    let mut client = connect(&nodes[1]).await;
    let before = calls();
    for id in 2..30 {
        run(&mut client, &format!("INSERT INTO t VALUES ({id}, 0)")).await;
        run(&mut client, "BEGIN; LOCK u IN ROW EXCLUSIVE MODE; SELECT * FROM t FOR UPDATE").await;
        run(&mut client, &format!("INSERT INTO child VALUES ({id}, {id}); COMMIT")).await;
    }
    assert_eq!(calls(), before);
    run(&mut client, "BEGIN; LOCK t; COMMIT").await;
    assert!(calls() > before);
}
