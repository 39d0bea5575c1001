//! Rolling upgrades, with nodes that act as two neighbouring releases.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use crate::pgbench::assert_balanced;
use core_domain::record::FORMAT;
use core_domain::version::PREVIOUS;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use testkit::{NodeProcess, Server, overtime, pgbench};

const OLD: &[&str] = &["--act-as-previous-release"];
const NEW: &[&str] = &[];

fn old_cluster() -> Vec<NodeProcess> {
    let mut nodes: Vec<_> = (0..3).map(|_| NodeProcess::new(binary(), Vec::new(), &[])).collect();
    NodeProcess::introduce(&mut nodes);
    nodes.iter_mut().for_each(|node| node.start_with(&[], OLD));
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    nodes
}

fn restart(node: &mut NodeProcess, release: &[&str]) {
    assert!(node.terminate(overtime::LIMIT).success());
    node.start_with(&[], release);
    node.wait_ready();
    let live = "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'";
    until("it sees all nodes", &node.server(), live, |count| count == "3");
}

fn await_versions(server: &Server, binaries: [u32; 3], cluster: u32) {
    let sql = "SELECT string_agg(binary_version || '/' || cluster_version, ' ' ORDER BY binary_version) \
               FROM shanghai.versions";
    let expected = binaries.map(|binary| format!("{binary}/{cluster}")).join(" ");
    until(&expected, server, sql, |all| all == expected);
}

/// Runs pgbench on `servers` until `step` is over, and fails if a transaction does.
fn under_load(servers: &[Server], step: impl FnOnce()) {
    struct Over<'a>(&'a AtomicBool);

    impl Drop for Over<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for server in servers {
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    let report = pgbench(server, &["-n", "-c", "2", "-T", "2"]);
                    assert!(report.contains("number of failed transactions: 0 "), "{report}");
                }
            });
        }
        let _over = Over(is_over);
        std::thread::sleep(Duration::from_millis(500));
        step();
    });
}

#[test]
fn a_rolling_upgrade_and_the_way_back_fail_no_transaction() {
    let mut nodes = old_cluster();
    let servers: Vec<Server> = nodes.iter().map(NodeProcess::server).collect();
    pgbench(&servers[0], &["-i", "-q"]);
    let mut roll = |at: usize, release: &[&str]| {
        let staying = [1, 2].map(|next| servers[(at + next) % 3].clone());
        under_load(&staying, || restart(&mut nodes[at], release));
    };
    roll(0, NEW);
    await_versions(&servers[0], [PREVIOUS, PREVIOUS, FORMAT], PREVIOUS);
    ask(&servers[0], "ALTER SYSTEM SET hold_cluster_version = on").0.unwrap();
    roll(1, NEW);
    roll(2, NEW);
    under_load(&servers, || std::thread::sleep(Duration::from_secs(2)));
    await_versions(&servers[0], [FORMAT; 3], PREVIOUS);
    roll(1, OLD);
    ask(&servers[0], "ALTER SYSTEM RESET hold_cluster_version").0.unwrap();
    roll(1, NEW);
    under_load(&servers, || await_versions(&servers[0], [FORMAT; 3], FORMAT));
    assert_balanced(&servers[2]);

    assert!(nodes[2].terminate(overtime::LIMIT).success());
    nodes[2].start_with(&[], OLD);
    assert_eq!(nodes[2].wait_for_exit(overtime::LIMIT).code(), Some(1));
    assert!(nodes[2].log().contains(&format!("it has format {FORMAT}, and this release reads")));
}

#[test]
fn a_node_that_is_down_holds_the_version_back_until_it_counts_as_dead() {
    let mut nodes = old_cluster();
    let server = nodes[0].server();
    ask(&server, "CREATE TABLE t AS SELECT 7 AS n").0.unwrap();
    restart(&mut nodes[0], NEW);
    restart(&mut nodes[1], NEW);
    nodes[2].kill9();
    let versions = "SELECT max(cluster_version) FROM shanghai.versions";
    until("a quorum", &server, "TABLE t", |n| n == "7");
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(ask(&server, versions).0, Ok(PREVIOUS.to_string()));
    let of_this_format = [
        "ALTER SYSTEM SET max_prepared_transactions = 5",
        "CREATE SUBSCRIPTION s CONNECTION 'hostaddr=127.0.0.1' PUBLICATION p WITH (connect = false, slot_name = none)",
    ];
    ask(&server, "CREATE TABLE of_the_previous_format (at point, id uuid DEFAULT uuidv7())")
        .0
        .unwrap();
    for sql in of_this_format {
        assert!(ask(&server, sql).0.is_err_and(|error| error.contains("55000")), "{sql}");
    }
    ask(&server, "ALTER SYSTEM SET dead_node_timeout = '10s'").0.unwrap();
    let all = versions.replace("max", "min");
    until("the version rises", &server, &all, |version| version == FORMAT.to_string());

    nodes[2].start_with(&[], OLD);
    nodes[0]
        .wait_for_log(&format!("has format {FORMAT} and the calling node has format {PREVIOUS}"));
    nodes[2].kill9();
    nodes[2].start();
    nodes[2].wait_ready();
    await_versions(&nodes[2].server(), [FORMAT; 3], FORMAT);
    until("it serves", &nodes[2].server(), "TABLE t", |n| n == "7");
    for sql in of_this_format {
        ask(&nodes[2].server(), sql).0.unwrap();
    }
}
