//! Statements that compute for minutes take nothing from the node but processor time.

use crate::consistency::{ask, has_three_replicas, until};
use crate::{binary, node};
use std::process::{Child, Stdio};
use std::time::Duration;
use testkit::{NodeProcess, psql};

/// Takes time with the product of both lengths, within one call of one function.
const ENDLESS: &str = "SELECT repeat('a', 10000000) LIKE '%' || repeat('a_', 500000) || 'b'";

/// More such statements than the node has workers; returns once all are running.
fn keep_busy(node: &NodeProcess) -> Vec<Child> {
    let count = std::thread::available_parallelism().unwrap().get() + 1;
    let server = node.server();
    let start = |_| {
        let mut command = server.command("psql");
        command.args(["-X", "-v", "VERBOSITY=verbose", "-c", ENDLESS]);
        command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let clients = (0..count).map(start).collect();
    let running = "SELECT count(*) FROM pg_stat_activity \
                   WHERE state = 'active' AND query LIKE 'SELECT repeat%'";
    until("all are running", &server, running, |found| found == count.to_string());
    clients
}

fn assert_all_ended_with(clients: Vec<Child>, sqlstate: &str) {
    for client in clients {
        let errors = String::from_utf8(client.wait_with_output().unwrap().stderr).unwrap();
        assert!(errors.contains(sqlstate), "{errors}");
    }
}

#[test]
fn a_busy_node_serves_http_clients_and_raft_and_hears_cancel_requests() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    psql(&nodes[0].server(), "CREATE TABLE t (id int PRIMARY KEY)");
    has_three_replicas(&nodes[0].server());
    let clients = keep_busy(&nodes[0]);
    // Without the third node, each commit needs the busy one.
    nodes[2].pause();
    let insert = "INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE SET id = 1 RETURNING id";
    until("a commit goes through", &nodes[1].server(), insert, |row| row == "1");
    nodes[2].resume();
    assert_eq!(nodes[0].http("/health").map(|(status, _)| status), Some(200));
    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity \
                  WHERE query LIKE 'SELECT repeat%'";
    psql(&nodes[0].server(), cancel);
    assert_all_ended_with(clients, "57014");
}

#[test]
fn sigterm_ends_a_busy_node_after_the_drain() {
    let mut node = node();
    let clients = keep_busy(&node);
    assert!(node.terminate(Duration::from_secs(60)).success(), "{}", node.log_tail());
    assert_all_ended_with(clients, "connection");
}

#[test]
fn spill_files_of_a_crashed_node_are_removed_at_its_start() {
    let mut node = node();
    node.kill9();
    let left = node.data_dir().join("spill/run");
    std::fs::write(&left, "rows").unwrap();
    node.start();
    node.wait_ready();
    assert!(!left.exists());
    let sort = "SET executor = 'vectorized'; SELECT g FROM generate_series(1, 3) g ORDER BY -g";
    psql(&node.server(), sort);
    let directories = std::fs::read_dir(node.data_dir().join("spill")).unwrap().count();
    assert_eq!(directories, 1, "the query engine has made its directory there");
}

#[test]
fn functions_do_not_nest_jsonb_beyond_what_the_parser_takes() {
    let node = node();
    let deep = "(repeat('[', 1000) || repeat(']', 1000))::jsonb";
    for sql in [
        format!("SELECT jsonb_build_array(jsonb_build_array({deep})) IS NULL"),
        format!("SELECT jsonb_set('[[[0]]]', '{{0,0,0}}', {deep}) IS NULL"),
    ] {
        let (answer, _) = ask(&node.server(), &sql);
        assert!(answer.as_ref().is_err_and(|error| error.contains("54001")), "{answer:?}");
    }
}
