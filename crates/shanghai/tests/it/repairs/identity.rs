//! Nodes that lose their disks, their addresses or their cluster, and what health says meanwhile.

use crate::backups::assert_has;
use crate::binary;
use crate::consistency::{has_three_replicas, until};
use crate::deployment::Site;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::{NodeProcess, output_of, overtime};

/// This machine's disk and load are not the subject.
const FLAGS: [&str; 4] = ["--set", "health_disk_free_min=0", "--set", "probe_stalled_share_max=1"];
const HEALTHY: &str = r#""status":"healthy""#;
const CLASH: &str = "cluster id clash";

/// Three founders that all have a table `t` with one row.
fn cluster() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &FLAGS);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    until("a table", &server, "CREATE TABLE IF NOT EXISTS t AS SELECT 1 AS a", |_| true);
    let consistent = "SELECT bool_and(status = 'consistent') FROM shanghai.check_ranges()";
    until("all replicas have it", &server, consistent, |all| all == "t");
    nodes
}

fn restart(node: &mut NodeProcess) {
    node.kill9();
    node.start();
    node.wait_ready();
}

fn lose_disk(node: &mut NodeProcess) {
    node.kill9();
    fs::remove_dir_all(node.data_dir()).unwrap();
}

fn copy(from: &Path, to: &Path) {
    output_of(Command::new("cp").arg("-a").arg(from).arg(to)).unwrap();
}

fn recover(survivor: &NodeProcess) {
    let address = format!("127.0.0.1:{}", survivor.rpc_port);
    let recover =
        || output_of(Command::new(binary()).args(["recover", "--yes", "--rpc-addr", &address]));
    let mut said = Err(String::new());
    overtime::blocking_until(|| {
        said = recover();
        said.is_ok()
    });
    assert_has(&said.unwrap(), &["the cluster works again"]);
}

/// Waits until the answer to `path` has `text`, and returns its status.
fn until_answer(node: &NodeProcess, path: &str, text: &str) -> u16 {
    let deadline = Instant::now() + overtime::LIMIT;
    loop {
        match node.http(path) {
            Some((status, body)) if body.contains(text) => return status,
            last => assert!(Instant::now() < deadline, "{path} never has {text}: {last:?}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits for "healthy" from each node. As soon as one says so, all ranges must be on exactly `voters`.
fn until_healthy_on(nodes: &[NodeProcess], voters: &str) {
    let placed = format!(
        "SELECT bool_and(voters @> '{voters}' AND voters <@ '{voters}') FROM shanghai.ranges"
    );
    for node in nodes {
        until_answer(node, "/health/cluster", HEALTHY);
        until("the ranges are listed", &node.server(), &placed, |all| {
            assert_eq!(all, "t", "healthy, but not all ranges are on {voters}");
            true
        });
    }
}

fn until_rows(node: &NodeProcess, count: &str) {
    until("the rows", &node.server(), "SELECT count(*) FROM t", |found| found == count);
}

#[test]
fn a_second_cluster_of_two_empty_founders_is_named_on_both_sides() {
    let mut nodes = cluster();
    let [new @ .., old] = &mut nodes[..] else { unreachable!("there are three") };
    old.kill9();
    new.iter_mut().for_each(lose_disk);
    new.iter_mut().for_each(NodeProcess::start);
    until_answer(&new[0], "/health/cluster", "founder_absent");

    old.start();
    for node in &nodes {
        node.wait_for_log(CLASH);
        until_answer(node, "/health/cluster", "cluster_id_clash");
    }
    for node in &nodes[..2] {
        assert_eq!(until_answer(node, "/ready", "may be the original"), 503);
    }
    until_answer(&nodes[2], "/health/cluster", "after that node lost its data");
    // It waits for a quorum first.
    assert_has(&nodes[2].request("GET /ready", &[], "").text(), &["not ready", CLASH]);

    // An operator who keeps the new cluster can have it ignore the other one.
    let log = nodes[0].log();
    let (_, rival) = log.split_once("another cluster, with id ").expect("the other cluster's id");
    nodes[0].kill9();
    let logged = nodes[0].log().matches(CLASH).count();
    nodes[0].start_with(&[], &["--ignore-cluster", &rival[..32]]);
    nodes[0].wait_ready();
    std::thread::sleep(Duration::from_secs(3));
    nodes[0].wait_ready();
    assert_eq!(nodes[0].log().matches(CLASH).count(), logged);

    // As the runbook says.
    nodes[..2].iter_mut().for_each(lose_disk);
    recover(&nodes[2]);
    // A node that has just started knows from the registry that it is not meant to be alone.
    restart(&mut nodes[2]);
    let health = nodes[2].request("GET /health/cluster", &[], "").text();
    assert!(!health.contains(HEALTHY), "{health}");
    nodes[..2].iter_mut().for_each(NodeProcess::start);
    until_answer(&nodes[2], "/health/cluster", HEALTHY);
    has_three_replicas(&nodes[2].server());
    until_rows(&nodes[0], "1");
}

#[test]
fn empty_founders_found_no_cluster_while_a_member_calls_them() {
    let mut nodes = cluster();
    nodes[2].kill9();
    nodes[2].listen_elsewhere();
    nodes[2].start();
    nodes[2].wait_ready();
    until_answer(&nodes[2], "/health/cluster", HEALTHY);
    nodes[..2].iter_mut().for_each(lose_disk);
    nodes[..2].iter_mut().for_each(NodeProcess::start);
    for node in &nodes[..2] {
        node.wait_for_log("Add that member to --join");
        assert_eq!(until_answer(node, "/ready", "waiting for a cluster"), 503);
    }
}

#[test]
fn nodes_that_restart_on_each_others_addresses_follow_their_names() {
    let site = Site::new(3);
    let mut nodes = site.cluster();
    site.psql("db1", "CREATE TABLE t AS SELECT 1 AS a").unwrap();
    nodes.iter_mut().for_each(NodeProcess::kill9);
    for (node, place) in nodes.iter_mut().zip([1, 2, 0]) {
        site.start(node, place, &[]);
    }
    // Each node now reaches itself by one name and the wrong peer by the other.
    for node in &nodes {
        overtime::blocking_until(|| node.log().matches("ready").count() > 1);
    }
    std::thread::sleep(Duration::from_secs(3));
    site.name(&[("db1", 1), ("db2", 2), ("db3", 0)]);
    for host in ["db1", "db3"] {
        site.until(host, "UPDATE t SET a = 2 RETURNING a", "2");
        site.until(host, "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'", "3");
    }
    assert_has(&nodes[0].log(), &["a connection has reached the wrong node"]);
}

#[test]
fn a_copy_of_a_directory_does_not_run_beside_its_node_and_catches_up_in_its_place() {
    let mut nodes = cluster();
    let mut twin = NodeProcess::new(binary(), vec![nodes[0].rpc_port], &FLAGS);
    until_answer(&nodes[2], "/health/cluster", HEALTHY);
    assert!(nodes[2].terminate(overtime::LIMIT).success());
    copy(&nodes[2].data_dir(), &twin.data_dir());
    nodes[2].start();
    nodes[2].wait_ready();
    until("a write", &nodes[2].server(), "INSERT INTO t SELECT 2 WHERE 2 NOT IN (TABLE t)", |_| {
        true
    });

    twin.start();
    assert!(!twin.wait_for_exit(overtime::LIMIT).success());
    assert_has(&twin.log(), &["is already running at"]);

    // The original does not know where to look when the copy has started first.
    nodes[2].kill9();
    twin.start();
    twin.wait_ready();
    std::thread::sleep(Duration::from_secs(2));
    nodes[2].start();
    assert!(!nodes[2].wait_for_exit(overtime::LIMIT).success());
    assert_has(&nodes[2].log(), &["is already running at"]);
    nodes[2] = twin;
    until_healthy_on(&nodes, "{1,2,3}");
    nodes[0].kill9();
    until_rows(&nodes[2], "2");
}
