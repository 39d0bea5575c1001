//! Restarts that clients do not notice.

use crate::consistency::{has_three_replicas, until};
use crate::{binary, file, soak};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use testkit::node_process::{free_ports, send_signal};
use testkit::simple_client::BlockingClient;
use testkit::{Link, Network, NodeProcess, Server, overtime, psql};

const CLOSED: &str = "FATAL 57P01";
/// An election can outlast the default on a busy machine.
const PATIENCE: &[&str] = &["--unavailable-timeout=20s"];

#[test]
fn in_the_grace_period_only_ready_fails_and_a_second_signal_ends_it() {
    let mut node = node_with(&["shutdown_grace_period=1h"]);
    send_signal(node.pid(), libc::SIGTERM);
    await_answer(&node, "/ready", 503, "draining");
    let mut client = connect(&node.server());
    assert_eq!(say(&mut client, "SELECT 1"), "1");
    assert_eq!(say(&mut client, "BEGIN; CREATE TABLE t (n int)"), "BEGIN");
    assert!(node.terminate(overtime::LIMIT).success());
    assert!(say(&mut client, "COMMIT").starts_with(CLOSED));
    assert_no_errors(&node);
}

#[test]
fn connections_close_only_where_a_pool_replaces_them() {
    let checks = ["", ";", "-- ping", "/* ping */ SELECT 1", "select 1;"];
    let mut node = node_with(&["shutdown_connection_timeout=1h"]);
    let server = node.server();
    let open = || {
        let mut client = connect(&server);
        assert_eq!(say(&mut client, "BEGIN"), "BEGIN");
        client
    };
    let (checked, mut busy, mut idle) = (checks.map(|_| open()), open(), open());
    send_signal(node.pid(), libc::SIGTERM);
    await_closed_port(&node);

    for (mut client, check) in checked.into_iter().zip(checks) {
        assert_eq!(say(&mut client, "SELECT 1"), "1", "a transaction is open");
        assert_eq!(say(&mut client, "COMMIT"), "COMMIT");
        assert_eq!(say(&mut client, "SELECT 2"), "2");
        assert!(say(&mut client, check).starts_with(CLOSED), "{check:?}");
    }
    assert_eq!(say(&mut idle, "COMMIT"), "COMMIT");
    assert_eq!(say(&mut busy, "COMMIT"), "COMMIT");
    let sessions = "SELECT count(*) FROM pg_stat_activity";
    overtime::blocking_until(|| say(&mut busy, sessions) == "1");
    assert_eq!(say(&mut busy, sessions), "1", "only the idle connection is closed");
    drop(busy);
    assert!(node.wait_for_exit(overtime::LIMIT).success());
}

#[test]
fn an_open_transaction_commits_and_then_its_connection_closes() {
    let mut node = node_with(&["shutdown_transaction_timeout=1h"]);
    let (mut writer, mut idle) = (connect(&node.server()), connect(&node.server()));
    say(&mut writer, "CREATE TABLE t (n int)");
    say(&mut writer, "BEGIN; INSERT INTO t VALUES (1)");
    send_signal(node.pid(), libc::SIGTERM);
    overtime::blocking_until(|| node.metric("shanghai_sessions") < 2.0);
    assert!(say(&mut idle, "SELECT 2").starts_with(CLOSED));
    assert_eq!(say(&mut writer, "INSERT INTO t VALUES (2)"), "INSERT 0 1");
    assert_eq!(say(&mut writer, "COMMIT"), "COMMIT");
    assert!(node.wait_for_exit(overtime::LIMIT).success());
    node.start();
    node.wait_ready();
    assert_eq!(psql(&node.server(), "SELECT sum(n) FROM t").trim(), "3");
    assert_no_errors(&node);
}

#[test]
fn an_abandoned_transaction_ends_at_the_timeout_and_at_once_after_ctrl_c() {
    let periods = ["grace_period", "connection_timeout", "transaction_timeout"];
    for (signal, period) in [(libc::SIGTERM, "200ms"), (libc::SIGINT, "1h")] {
        let settings = periods.map(|name| format!("shutdown_{name}={period}"));
        let mut node = node_with(&settings.each_ref().map(String::as_str));
        let mut client = connect(&node.server());
        say(&mut client, "BEGIN; CREATE TABLE t (n int)");
        send_signal(node.pid(), signal);
        assert!(node.wait_for_exit(overtime::LIMIT).success());
        assert!(say(&mut client, "COMMIT").starts_with(CLOSED));
    }
}

#[test]
fn transactions_on_all_nodes_keep_their_locks_when_their_leader_drains() {
    drain_the_leader_of_open_transactions(cluster());
}

#[test]
fn a_draining_node_prefers_a_slow_successor_to_an_election() {
    let slow = [PATIENCE, &["--set", "probe_memory_free_min=1"]].concat();
    let mut nodes = Vec::from(
        [PATIENCE, &slow, &slow].map(|flags| NodeProcess::new(binary(), Vec::new(), flags)),
    );
    NodeProcess::start_together(&mut nodes);
    await_cluster(&mut nodes);
    for node in &nodes[1..] {
        await_answer(&nodes[0], "/api/v1/health", 200, &format!("node {} is slow", node_id(node)));
    }
    drain_the_leader_of_open_transactions(nodes);
}

fn drain_the_leader_of_open_transactions(mut nodes: Vec<NodeProcess>) {
    let staying = nodes[1].server();
    psql(&staying, "ALTER SYSTEM SET shutdown_grace_period = 0");
    psql(&staying, "CREATE TABLE t AS SELECT id, 0 AS n FROM generate_series(0, 2) id");
    let id = node_id(&nodes[0]);
    let led_elsewhere = format!("SELECT bool_and(leader_node <> {id}) FROM shanghai.ranges");
    for range in psql(&staying, "SELECT range_id FROM shanghai.ranges").lines() {
        psql(&staying, &format!("ALTER RANGE {range} TRANSFER LEADER TO {id}"));
    }
    let mut clients = Vec::from_iter(nodes.iter().map(|node| connect(&node.server())));
    for (row, client) in clients.iter_mut().enumerate() {
        say(client, &format!("BEGIN; SELECT pg_advisory_xact_lock({row})"));
        assert_eq!(say(client, &format!("UPDATE t SET n = 1 WHERE id = {row}")), "UPDATE 1");
    }

    send_signal(nodes[0].pid(), libc::SIGTERM);
    until("it leads nothing", &staying, &led_elsewhere, |all| all == "t");
    await_closed_port(&nodes[0]);
    assert_eq!(say(&mut clients[0], "COMMIT"), "COMMIT");
    assert!(nodes[0].wait_for_exit(overtime::LIMIT).success());
    for client in &mut clients[1..] {
        assert_eq!(say(client, "COMMIT"), "COMMIT");
    }
    assert_eq!(psql(&staying, "SELECT sum(n) FROM t").trim(), "3");
    nodes.iter().for_each(assert_no_errors);
}

#[test]
fn no_node_is_safe_to_stop_while_one_is_down_or_behind() {
    let network = Network::new(3);
    let patience = |_| Vec::from_iter(PATIENCE.iter().map(ToString::to_string));
    let mut nodes = NodeProcess::cluster_on_with(&network, binary(), patience);
    let [leader, _, late] = [0, 1, 2].map(|at| network.inside(at, || node_id(&nodes[at])));
    let server = nodes[1].server();
    network.inside(1, || {
        await_answer(&nodes[1], "/safe-to-stop", 200, "safe");
        psql(&server, &format!("ALTER RANGE 1 TRANSFER LEADER TO {leader}"));
    });

    // Node 2 gets timestamps by way of node 1, but no log entries.
    network.set(0, 2, Link::Cut);
    network.set(2, 0, Link::Cut);
    network.inside(1, || {
        psql(&server, "CREATE TABLE t (n int)");
        await_answer(&nodes[1], "/safe-to-stop", 503, " s behind");
    });
    network.inside(2, || {
        await_answer(&nodes[2], "/ready", 200, "ready");
        assert_eq!(nodes[2].http("/safe-to-stop").map(|(status, _)| status), Some(503));
    });

    network.everywhere(Link::Open);
    network.inside(1, || await_answer(&nodes[1], "/safe-to-stop", 200, "safe"));
    nodes[2].kill9();
    network.inside(1, || {
        await_answer(&nodes[1], "/safe-to-stop", 503, &format!("node {late} does not answer"));
        await_answer(&nodes[1], "/ready", 200, "ready");
        psql(&server, "INSERT INTO t VALUES (1)");
    });
}

#[test]
fn a_lone_node_is_never_safe_to_stop() {
    await_answer(&crate::node(), "/safe-to-stop", 503, "fewer than three replicas");
}

#[test]
fn the_last_connections_are_reserved_for_superusers() {
    for (settings, all, reserved) in [
        (&["max_connections=12"][..], 12, 3),
        (&["max_connections=4"], 4, 1),
        (&["max_connections=4", "superuser_reserved_connections=2"], 4, 2),
        (&["max_connections=4", "superuser_reserved_connections=9"], 4, 3),
        (&["max_connections=4", "superuser_reserved_connections=0"], 4, 0),
    ] {
        let mut node = node_with(&[]);
        psql(&node.server(), "CREATE USER ann");
        node.kill9();
        node.start_with(&[], &Vec::from_iter(settings.iter().flat_map(|one| ["--set", one])));
        node.wait_ready();
        let (admin, ann) = (node.server(), Server { user: "ann".into(), ..node.server() });
        let refusal = |server| BlockingClient::connect(server, overtime::LIMIT).err().unwrap();

        let mut clients = Vec::from_iter((reserved..all).map(|_| connect(&ann)));
        let shown = say(&mut clients[0], "SHOW superuser_reserved_connections");
        assert_eq!(shown, reserved.to_string(), "{settings:?}");
        let expected = match reserved {
            0 => "sorry, too many clients already",
            _ => {
                "remaining connection slots are reserved for non-replication superuser connections"
            }
        };
        assert_eq!(refusal(&ann).to_string(), format!("FATAL 53300: {expected}"));
        // The refused socket may still take its place.
        overtime::blocking_until(|| {
            clients.extend(BlockingClient::connect(&admin, overtime::LIMIT));
            clients.len() >= all
        });
        assert_eq!(clients.len(), all, "{settings:?}");
        assert_eq!(refusal(&admin).to_string(), "FATAL 53300: sorry, too many clients already");
    }
}

#[test]
fn a_rolling_restart_behind_haproxy_gives_a_pool_no_error() {
    let mut nodes = cluster();
    let server = nodes[0].server();
    psql(&server, manual("sql").trim());
    psql(&server, "CREATE TABLE counters (writer int PRIMARY KEY, n int)");
    psql(&server, "INSERT INTO counters SELECT generate_series(0, 5), 0");
    psql(&server, "CREATE TABLE entries (writer int, step int, PRIMARY KEY (writer, step))");
    psql(&server, "ALTER TABLE entries SPLIT APART");
    let directory = tempfile::tempdir().unwrap();
    let (_haproxy, balanced) = start_haproxy(&nodes, directory.path());
    let mut writers = Writers::start(&balanced, directory.path());

    for at in (0..3).cycle().take(if soak() { 12 } else { 3 }) {
        writers.await_progress();
        await_answer(&nodes[at], "/safe-to-stop", 200, "safe");
        assert!(nodes[at].terminate(overtime::LIMIT).success());
        nodes[at].start();
        nodes[at].wait_ready();
    }
    writers.await_progress();
    let commits = writers.finish();
    let stored = "SELECT sum(n), (SELECT count(*) FROM entries) FROM counters";
    assert_eq!(psql(&server, stored).trim(), format!("{commits}|{commits}"));
    nodes.iter().for_each(assert_no_errors);
}

/// The first code block in `language` of the manual's section on load balancers.
fn manual(language: &str) -> String {
    let page = fs::read_to_string(file("docs/guides/deployment.md")).unwrap();
    let (_, section) = page.split_once("## Behind a load balancer").unwrap();
    let (_, block) = section.split_once(&format!("```{language}\n")).unwrap();
    block.split_once("```").unwrap().0.to_owned()
}

/// A child process that is killed when this is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The manual's configuration, with every address replaced by one on loopback.
fn start_haproxy(nodes: &[NodeProcess], directory: &Path) -> (Process, Server) {
    let [port] = free_ports();
    let mut config = manual("haproxy");
    let mut replace = |address: &str, local: String| {
        assert!(config.contains(address), "the manual has no {address}");
        config = config.replace(address, &local);
    };
    replace("bind :5432", format!("bind 127.0.0.1:{port}"));
    for (number, node) in (1..).zip(nodes) {
        let local = format!("127.0.0.1:{} port {}", node.sql_port, node.http_port);
        replace(&format!("db{number}:5433 port 5480"), local);
    }
    let path = directory.join("haproxy.cfg");
    fs::write(&path, config).unwrap();
    let haproxy = Command::new("/usr/sbin/haproxy").arg("-db").arg("-f").arg(path).spawn();
    let haproxy = Process(haproxy.expect("make setup-tests installs HAProxy"));
    let balanced = Server { port, ..nodes[0].server() };
    until("HAProxy forwards", &balanced, "SELECT 2", |two| two == "2");
    (haproxy, balanced)
}

/// `tests/clients/pooled_writers.py`, with the manual's pool.
struct Writers(Process);

impl Writers {
    fn start(server: &Server, directory: &Path) -> Self {
        let setup = directory.join("setup.py");
        fs::write(&setup, manual("python")).unwrap();
        let home = std::env::var("HOME").unwrap();
        let mut python =
            server.command(&format!("{home}/.cache/shanghai/python-clients/bin/python"));
        python.arg(file("tests/clients/pooled_writers.py")).arg(setup);
        Self(Process(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()))
    }

    fn await_progress(&mut self) {
        let enough = self.commits() + 30;
        overtime::blocking_until(|| self.commits() >= enough);
        assert!(self.commits() >= enough, "the writers are stuck");
    }

    fn commits(&mut self) -> u64 {
        writeln!(self.0.0.stdin.as_mut().unwrap()).unwrap();
        self.read_count()
    }

    /// Returns the number of commits.
    fn finish(mut self) -> u64 {
        drop(self.0.0.stdin.take());
        let commits = self.read_count();
        assert!(self.0.0.wait().unwrap().success(), "the writers had errors");
        commits
    }

    fn read_count(&mut self) -> u64 {
        let mut line = String::new();
        BufReader::new(self.0.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        line.trim().parse().unwrap()
    }
}

fn node_with(settings: &[&str]) -> NodeProcess {
    let flags = Vec::from_iter(settings.iter().flat_map(|setting| ["--set", setting]));
    let mut node = NodeProcess::new(binary(), Vec::new(), &flags);
    node.start();
    node.wait_ready();
    node
}

fn cluster() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, PATIENCE);
    await_cluster(&mut nodes);
    nodes
}

fn await_cluster(nodes: &mut [NodeProcess]) {
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    let live = "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'";
    for node in nodes {
        until("it sees all nodes", &node.server(), live, |count| count == "3");
    }
}

fn node_id(node: &NodeProcess) -> String {
    psql(&node.server(), "SELECT node_id FROM shanghai.nodes WHERE is_local").trim().to_owned()
}

fn connect(server: &Server) -> BlockingClient {
    BlockingClient::connect(server, overtime::LIMIT).unwrap()
}

/// The first line of the answer.
fn say(client: &mut BlockingClient, sql: &str) -> String {
    client.query(sql).expect(sql).into_iter().next().unwrap_or_default()
}

fn await_answer(node: &NodeProcess, route: &str, status: u16, part: &str) {
    let deadline = Instant::now() + overtime::LIMIT;
    loop {
        let answer = node.http(route);
        if answer.as_ref().is_some_and(|answer| answer.0 == status && answer.1.contains(part)) {
            return;
        }
        assert!(Instant::now() < deadline, "{route} never says {status} {part}: {answer:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn await_closed_port(node: &NodeProcess) {
    let is_closed = || TcpStream::connect(("127.0.0.1", node.sql_port)).is_err();
    overtime::blocking_until(is_closed);
    assert!(is_closed());
}

fn assert_no_errors(node: &NodeProcess) {
    let log = node.log();
    let errors = Vec::from_iter(log.lines().filter(|line| line.contains(" ERROR ")));
    assert!(errors.is_empty(), "{errors:#?}");
}
