//! Nodes that leave, or run out of space.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use crate::placement::{STEADY, join, node_id, until_health};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use testkit::disk::Disk;
use testkit::{NodeProcess, Server, overtime, psql};

/// Three nodes that are not started yet.
fn founders() -> Vec<NodeProcess> {
    (0..3).map(|_| NodeProcess::new(binary(), Vec::new(), &STEADY)).collect()
}

fn started(mut nodes: Vec<NodeProcess>) -> Vec<NodeProcess> {
    NodeProcess::start_together(&mut nodes);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    nodes
}

/// Repeats a statement that may meet an election.
fn run(server: &Server, sql: &str) {
    until(sql, server, sql, |_| true);
}

fn until_live(server: &Server, count: &str) {
    let states = "SELECT count(*), bool_and(state = 'live') FROM shanghai.nodes";
    until("all nodes are live", server, states, |states| states == format!("{count}|t"));
}

fn until_healthy(node: &NodeProcess) {
    until_health(node, |health| health.contains("\"healthy\""));
}

/// Returns the file that takes the room.
fn fill_disk(node: &NodeProcess) -> PathBuf {
    let filler = testkit::disk::fill(&node.data_dir());
    node.wait_for_log("the disk is nearly full");
    filler
}

/// Starts `shanghai decommission` against `node`.
fn order(node: &NodeProcess, flags: &[&str]) -> Child {
    let address = format!("127.0.0.1:{}", node.rpc_port);
    let mut command = Command::new("timeout");
    command.arg("120").arg(binary()).args(["decommission", "--rpc-addr", &address]).args(flags);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// What the command has printed, as an error if it has failed.
fn outcome(order: Child) -> Result<String, String> {
    let output = order.wait_with_output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

#[test]
fn one_of_two_decommissions_is_refused_and_a_blocked_one_can_be_called_off() {
    let mut nodes = started(founders());
    let server = nodes[0].server();
    run(&server, "ALTER SYSTEM SET rebalance_replicas = off");
    let rows = "SELECT g, repeat('x', 1024) FROM generate_series(1, 8192) g";
    run(&server, &format!("CREATE TABLE IF NOT EXISTS fish AS {rows}"));
    // The accepted decommission would take minutes.
    run(&server, "ALTER SYSTEM SET snapshot_bytes_per_second = '64kB'");
    nodes.push(join(&nodes[0], &[]));
    nodes.iter().for_each(|node| until_live(&node.server(), "4"));

    let mut orders = vec![order(&nodes[1], &[]), order(&nodes[2], &[])];
    let mut has_ended = || orders.iter_mut().position(|one| one.try_wait().unwrap().is_some());
    overtime::blocking_until(|| has_ended().is_some());
    let refused = has_ended().expect("both orders were accepted");
    let leaving = if refused == 0 { 2 } else { 1 };
    let (refusal, id) = (outcome(orders.remove(refused)).unwrap_err(), node_id(&nodes[leaving]));
    assert!(refusal.contains(&format!("while node {id} is being decommissioned")), "{refusal}");

    let dead = node_id(&nodes[3]);
    nodes[3].kill9();
    let blocked = format!("the decommission of node {id} cannot finish");
    until_health(&nodes[0], |health| health.contains(&blocked));
    let cancelled = outcome(order(&nodes[0], &["--node", &id, "--cancel"])).unwrap();
    assert!(cancelled.contains("the node stays"), "{cancelled}");
    let interrupted = outcome(orders.remove(0)).unwrap_err();
    assert!(interrupted.contains("called off"), "{interrupted}");
    let state = format!("SELECT state FROM shanghai.nodes WHERE node_id = {id}");
    until("the node stays", &server, &state, |state| state == "live");
    until_health(&nodes[0], |health| !health.contains("decommission_blocked"));
    let unknown = outcome(order(&nodes[0], &["--node", "77"])).unwrap_err();
    assert!(unknown.contains("no node 77"), "{unknown}");

    run(&server, "ALTER SYSTEM RESET snapshot_bytes_per_second");
    let advice = outcome(order(&nodes[0], &["--node", &dead])).unwrap();
    assert!(advice.contains("may hold the only copy of provisional writes"), "{advice}");
}

#[test]
fn a_node_whose_disk_is_filled_gives_up_its_leaderships_until_there_is_room() {
    let nodes = founders();
    let _disk = Disk::mount(&nodes[0].data_dir(), 1 << 30);
    let mut nodes = started(nodes);
    let (server, id) = (nodes[1].server(), node_id(&nodes[0]));
    run(&server, "CREATE TABLE IF NOT EXISTS fish (filler text)");
    let led = format!("SELECT count(*) FROM shanghai.ranges WHERE leader_node = {id}");
    let take_all = || {
        for range in psql(&server, "SELECT range_id FROM shanghai.ranges").lines() {
            run(&server, &format!("ALTER RANGE {range} TRANSFER LEADER TO {id}"));
        }
    };
    take_all();

    let filler = fill_disk(&nodes[0]);
    let insert = |node: &NodeProcess| {
        let answer = ask(&node.server(), "INSERT INTO fish VALUES (repeat('x', 1000))").0;
        assert!(!answer.as_ref().is_err_and(|error| error.contains("53100")), "{answer:?}");
        answer.is_ok()
    };
    for node in nodes.iter().cycle().take(12) {
        assert!((0..20).any(|_| insert(node)));
    }
    until("it leads nothing", &server, &led, |count| count == "0");
    until_health(&nodes[1], |health| health.contains(&format!("node {id} has a full disk")));

    // Its replica takes no rows either, and has to catch up later.
    nodes[0].wait_for_log("pausing the replicas");
    for _ in 0..4 {
        run(&server, &format!("INSERT INTO fish VALUES ({})", crate::incompressible(500_000)));
    }
    assert!(nodes[0].is_running());

    std::fs::remove_file(filler).unwrap();
    until_healthy(&nodes[1]);
    take_all();
    let count = ask(&server, "SELECT count(*) FROM fish").0.unwrap();
    nodes[2].kill9();
    until("it has every row", &nodes[0].server(), "SELECT count(*) FROM fish", |rows| {
        rows == count
    });
}

#[test]
fn a_range_that_needs_a_full_node_refuses_rows_and_takes_deletes() {
    let nodes = founders();
    let _disk = Disk::mount(&nodes[0].data_dir(), 1 << 30);
    let mut nodes = started(nodes);
    let (server, id) = (nodes[1].server(), node_id(&nodes[0]));
    run(&server, "CREATE TABLE IF NOT EXISTS fish (id int PRIMARY KEY)");
    let filler = fill_disk(&nodes[0]);
    nodes[0].wait_for_log("pausing the replicas");
    let led = format!("SELECT count(*) FROM shanghai.ranges WHERE leader_node = {id}");
    until("it leads nothing", &server, &led, |count| count == "0");
    // The paused replica misses these, and so cannot be elected.
    run(&server, "INSERT INTO fish SELECT generate_series(1, 100) ON CONFLICT DO NOTHING");

    nodes[2].kill9();
    let insert = "INSERT INTO fish SELECT max(id) + 1 FROM fish";
    let mut answer = Ok(String::new());
    overtime::blocking_until(|| {
        answer = ask(&server, insert).0;
        answer.as_ref().is_err_and(|error| error.contains("53100"))
    });
    let refusal = answer.unwrap_err();
    assert!(refusal.contains("53100"), "{refusal}");
    run(&server, "DELETE FROM fish WHERE id > 10");
    assert!(nodes[0].is_running());

    std::fs::remove_file(filler).unwrap();
    run(&server, "INSERT INTO fish VALUES (0) ON CONFLICT DO NOTHING");
    let count = "SELECT count(*) FROM fish";
    until("it has every row", &nodes[0].server(), count, |rows| rows == "11");
}
