//! Damaged and missing write-ahead logs, on one node and on three: no acknowledged commit vanishes
//! silently.

use crate::consistency::{has_three_replicas, until};
use crate::{binary, node};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, psql};

const TIMEOUT: Duration = Duration::from_secs(30);
const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY)";
const COUNT: &str = "SELECT count(*) FROM t";
const FLAG: &str = "--accept-data-loss";

/// One commit for each row. It is repeated while a leader moves.
fn insert(node: &NodeProcess, ids: std::ops::Range<u32>) {
    let mut client = BlockingClient::connect(&node.server(), TIMEOUT).unwrap();
    for id in ids {
        let insert = format!("INSERT INTO t VALUES ({id}) ON CONFLICT DO NOTHING");
        eventually(&insert, || client.query(&insert).unwrap()[0].starts_with("INSERT"));
    }
}

fn count(node: &NodeProcess) -> u32 {
    psql(&node.server(), COUNT).trim().parse().unwrap()
}

/// Oldest first; the last is the one being written.
fn logs(node: &NodeProcess) -> Vec<PathBuf> {
    let files = fs::read_dir(node.data_dir().join("engine")).unwrap();
    let mut logs: Vec<_> = files.map(|entry| entry.unwrap().path()).collect();
    logs.retain(|file| file.extension() == Some("log".as_ref()));
    logs.sort();
    logs
}

/// Changes the bytes of the newest log, and returns its name.
fn damage(node: &NodeProcess, change: impl FnOnce(&mut Vec<u8>)) -> String {
    let log = logs(node).pop().unwrap();
    let mut bytes = fs::read(&log).unwrap();
    change(&mut bytes);
    fs::write(&log, bytes).unwrap();
    log.display().to_string()
}

fn flip_a_bit(node: &NodeProcess) -> String {
    damage(node, |bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
    })
}

fn remove_logs(node: &NodeProcess) -> String {
    let logs = logs(node);
    logs.iter().for_each(|log| fs::remove_file(log).unwrap());
    logs.last().unwrap().display().to_string()
}

fn restart(node: &mut NodeProcess) {
    node.start();
    node.wait_ready();
}

fn killed_after_commits(commits: u32) -> NodeProcess {
    let mut node = node();
    psql(&node.server(), TABLE);
    insert(&node, 0..commits);
    node.kill9();
    node
}

fn assert_refuses(node: &mut NodeProcess, log: &str) {
    let before = node.log().len();
    node.start();
    assert_eq!(node.wait_for_exit(TIMEOUT).code(), Some(1));
    let said = node.log().split_off(before);
    assert!(said.contains(log) && said.contains(FLAG), "{said}");
}

fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "never: {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_lone_node_refuses_a_damaged_log_until_the_loss_is_accepted() {
    let mut node = killed_after_commits(600);
    let log = flip_a_bit(&node);
    assert_refuses(&mut node, &log);
    assert_refuses(&mut node, &log);
    node.start_with(&[], &[FLAG]);
    node.wait_ready();
    assert!(node.log().contains("data loss accepted"));
    let left = count(&node);
    assert!((1..600).contains(&left), "{left}");
    insert(&node, 1000..1020);
    node.kill9();
    restart(&mut node);
    assert_eq!(count(&node), left + 20);

    // The acceptance does not cover the next loss.
    insert(&node, 2000..2020);
    node.kill9();
    let log = damage(&node, |bytes| bytes.truncate(bytes.len() / 2));
    assert_refuses(&mut node, &log);
}

#[test]
fn a_lone_node_refuses_a_missing_log_until_it_is_put_back() {
    let mut node = killed_after_commits(20);
    let bytes = fs::read(logs(&node).pop().unwrap()).unwrap();
    let log = remove_logs(&node);
    assert_refuses(&mut node, &format!("{log} is missing"));
    fs::write(log, bytes).unwrap();
    restart(&mut node);
    assert_eq!(count(&node), 20);
}

#[test]
fn a_torn_last_record_needs_no_operator() {
    let mut node = killed_after_commits(50);
    damage(&node, |bytes| bytes.extend_from_within(..20));
    restart(&mut node);
    assert_eq!(count(&node), 50);
    insert(&node, 50..100);
    node.kill9();
    damage(&node, |bytes| bytes.truncate(bytes.len() - 7));
    restart(&mut node);
    assert_eq!(count(&node), 100);
}

#[test]
fn after_a_clean_stop_nothing_depends_on_the_log() {
    let mut node = node();
    psql(&node.server(), TABLE);
    insert(&node, 0..50);
    assert!(node.terminate(TIMEOUT).success());
    remove_logs(&node);
    restart(&mut node);
    assert_eq!(count(&node), 50);
}

fn cluster() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    psql(&nodes[0].server(), TABLE);
    has_three_replicas(&nodes[0].server());
    nodes
}

/// Gives all ranges to the first node, so that its leaders know what the others have acknowledged.
fn lead_at_first(nodes: &[NodeProcess]) {
    let server = nodes[0].server();
    let id = psql(&server, "SELECT node_id FROM shanghai.nodes WHERE is_local");
    for range in psql(&server, "SELECT range_id FROM shanghai.ranges").lines() {
        let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO {}", id.trim());
        until("the leader moves", &server, &transfer, |_| true);
    }
}

/// The last node is rebuilt; then it and the second one are a majority with all `rows`.
fn assert_rebuilt(nodes: &mut [NodeProcess], rows: u32) {
    let ranges = nodes[0].metric("shanghai_ranges");
    eventually("all replicas are rebuilt", || {
        nodes[2].metric("shanghai_ranges") == ranges
            && nodes[2].metric("shanghai_replicas_rebuilt_total") >= 2.0
            && nodes[2].metric("shanghai_replicas_rebuilding") == 0.0
    });
    assert!(nodes[2].log().contains("replicas are rebuilt from the other nodes"));
    nodes[0].kill9();
    let write = "INSERT INTO t VALUES (-1), (9999) ON CONFLICT DO NOTHING";
    until("two of three take writes", &nodes[2].server(), write, |_| true);
    let all = (rows + 2).to_string();
    until("all rows are there", &nodes[2].server(), COUNT, |count| count == all);
}

#[test]
fn a_node_with_a_damaged_log_is_rebuilt_and_makes_a_majority_again() {
    let mut nodes = cluster();
    insert(&nodes[0], 0..100);
    nodes[2].kill9();
    let log = flip_a_bit(&nodes[2]);
    restart(&mut nodes[2]);
    assert!(nodes[2].log().contains(&log));
    assert_rebuilt(&mut nodes, 100);
}

#[test]
fn a_node_without_its_log_is_rebuilt_with_the_ranges_split_off_since() {
    let mut nodes = cluster();
    psql(&nodes[0].server(), "ALTER TABLE t SPLIT AT VALUES (20), (40)");
    insert(&nodes[0], 0..60);
    nodes[2].kill9();
    remove_logs(&nodes[2]);
    restart(&mut nodes[2]);
    assert_rebuilt(&mut nodes, 60);
}

#[test]
fn the_leader_notices_and_repairs_a_node_restored_from_an_older_copy() {
    let mut nodes = cluster();
    let (dir, copy) = (nodes[2].data_dir(), nodes[2].data_dir().with_file_name("copy"));
    assert!(nodes[2].terminate(TIMEOUT).success());
    fs::remove_file(dir.join("engine/BALLAST")).ok();
    assert!(Command::new("cp").arg("-a").args([&dir, &copy]).status().unwrap().success());
    restart(&mut nodes[2]);
    insert(&nodes[0], 0..60);
    lead_at_first(&nodes);
    insert(&nodes[0], 60..70);
    nodes[2].kill9();
    fs::remove_dir_all(&dir).unwrap();
    fs::rename(copy, dir).unwrap();
    restart(&mut nodes[2]);
    let noticed = |node: &NodeProcess| node.metric("shanghai_follower_reversions_total");
    eventually("a leader notices", || noticed(&nodes[0]) + noticed(&nodes[1]) == 1.0);
    assert_rebuilt(&mut nodes, 70);
}

#[test]
fn two_damaged_nodes_wait_for_the_operator_and_then_take_the_longest_log() {
    let mut nodes = cluster();
    insert(&nodes[0], 0..100);
    until("the intact node has all", &nodes[0].server(), COUNT, |count| count == "100");
    std::thread::sleep(Duration::from_millis(500));
    nodes.iter_mut().for_each(NodeProcess::kill9);
    let logs = [flip_a_bit(&nodes[1]), flip_a_bit(&nodes[2])];
    nodes.iter_mut().for_each(NodeProcess::start);
    for (node, log) in nodes[1..].iter().zip(logs) {
        eventually("it names the file and the way out", || {
            node.http("/ready").is_some_and(|(status, why)| {
                status == 503 && why.contains(&log) && why.contains(FLAG)
            })
        });
    }
    assert_eq!(nodes[0].metric("shanghai_ranges_led"), 0.0);
    assert!(nodes[2].terminate(TIMEOUT).success());
    nodes[2].start_with(&[], &[FLAG]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    assert!(nodes[2].log().contains("data loss accepted"));
    assert_rebuilt(&mut nodes, 100);
}
