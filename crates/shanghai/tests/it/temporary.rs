//! `shanghai start --temporary`: what it prints, what it leaves behind, and its faults.

use crate::binary;
use crate::consistency::{ask, until};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use testkit::node_process::send_signal;
use testkit::simple_client::BlockingClient;
use testkit::{Server, output_of, overtime, psql};

const EVENTUAL_COUNT: &str = "SET consistency = eventual\nSELECT count(*) FROM t";

struct Controlled {
    process: Child,
    answers: BufReader<ChildStdout>,
    nodes: Vec<Server>,
    directory: TempDir,
}

impl Controlled {
    fn start(nodes: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut command = temporary(directory.path());
        command.args(["--control", "--unavailable-timeout=10s", "--nodes", &nodes.to_string()]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        let mut cluster = Self { process, answers, nodes: Vec::new(), directory };
        let greeting = cluster.answer();
        let nodes = greeting["nodes"].as_array().unwrap().iter();
        cluster.nodes = nodes.map(|node| server_at(node["url"].as_str().unwrap())).collect();
        cluster
    }

    fn answer(&mut self) -> Value {
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    }

    fn ask(&mut self, request: impl std::fmt::Display) -> Value {
        writeln!(self.process.stdin.as_ref().unwrap(), "{request}").unwrap();
        self.answer()
    }

    #[track_caller]
    fn order(&mut self, request: Value) {
        assert_eq!(self.ask(request), json!({}));
    }
}

impl Drop for Controlled {
    fn drop(&mut self) {
        // It closes standard input first.
        self.process.wait().unwrap();
    }
}

fn temporary(directory: &Path) -> Command {
    let mut command = Command::new(binary());
    command.args(["start", "--temporary"]).env("TMPDIR", directory).current_dir(directory);
    command
}

fn server_at(url: &str) -> Server {
    let port = url.strip_prefix("postgresql://shanghai@127.0.0.1:").unwrap();
    let port = port.trim_end().strip_suffix("/shanghai").unwrap().parse().unwrap();
    Server { port, user: "shanghai".into(), database: "shanghai".into() }
}

fn first_server(process: &mut Child) -> Server {
    let mut url = String::new();
    BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut url).unwrap();
    server_at(&url)
}

fn is_empty(directory: &Path) -> bool {
    std::fs::read_dir(directory).unwrap().count() == 0
}

/// Each child has `directory` among its arguments.
fn has_processes(directory: &Path) -> bool {
    std::fs::read_dir("/proc").unwrap().flatten().any(|process| {
        let arguments = std::fs::read(process.path().join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&arguments).contains(directory.to_str().unwrap())
    })
}

#[test]
fn a_temporary_node_ignores_the_environment_and_says_that_it_is_not_durable() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = temporary(directory.path());
    command.env("SHANGHAI_DATA_DIR", "real").env("SHANGHAI_JOIN", "127.0.0.1:1");
    command.env("SHANGHAI_EXPECT_NODES", "many");
    command.args(["-c", "max_connections=17"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().unwrap();
    let server = first_server(&mut process);
    let shown = "SELECT current_setting('fsync'), current_setting('max_connections')";
    assert_eq!(psql(&server, shown).trim(), "off|17");
    psql(&server, "CREATE USER guest; CREATE TABLE t ()");
    let refusal = ask(&Server { user: "guest".into(), ..server }, "TABLE t").0.unwrap_err();
    assert!(refusal.contains("42501"), "{refusal}");

    send_signal(process.id(), libc::SIGTERM);
    let output = process.wait_with_output().unwrap();
    assert!(output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("not durable"));
    assert!(is_empty(directory.path()) && !has_processes(directory.path()));
}

#[test]
fn a_temporary_cluster_that_cannot_start_says_why_and_leaves_nothing() {
    let directory = tempfile::tempdir().unwrap();
    for (flag, reason) in [
        ("--data-dir=real", "--data-dir does not go with --temporary"),
        ("--join=127.0.0.1:1", "--join does not go with --temporary"),
        ("--set=no_such_thing=1", "no_such_thing"),
        ("--nodes=0", "--nodes"),
    ] {
        let refusal = output_of(temporary(directory.path()).arg(flag)).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
    let mut durable = Command::new(binary());
    let refusal = output_of(durable.args(["start", "--control"]).current_dir(&directory));
    assert!(refusal.unwrap_err().contains("--temporary"));
    assert!(is_empty(directory.path()));
}

#[test]
fn a_temporary_node_ends_with_its_parent() {
    let directory = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", "\"$0\" start --temporary & wait"]).arg(binary());
    let mut parent = shell.env("TMPDIR", directory.path()).stdout(Stdio::piped()).spawn().unwrap();
    first_server(&mut parent);
    assert!(has_processes(directory.path()));
    parent.kill().unwrap();
    parent.wait().unwrap();
    overtime::blocking_until(|| is_empty(directory.path()));
    assert!(is_empty(directory.path()) && !has_processes(directory.path()));
}

#[test]
fn a_killed_supervisor_leaves_no_process_and_the_next_run_removes_its_files() {
    let mut cluster = Controlled::start(3);
    cluster.order(json!({"command": "pause", "node": 2}));
    cluster.process.kill().unwrap();
    cluster.process.wait().unwrap();
    let directory = cluster.directory.path();
    overtime::blocking_until(|| !has_processes(directory));
    assert!(!has_processes(directory) && !is_empty(directory));
    output_of(temporary(directory).arg("--control")).unwrap();
    assert!(is_empty(directory));
}

#[test]
fn each_fault_of_a_temporary_cluster_acts_and_heals() {
    let mut cluster = Controlled::start(3);
    let [first, second, third] = <[Server; 3]>::try_from(cluster.nodes.clone()).ok().unwrap();
    let ports = "SELECT string_agg(split_part(sql_address, ':', 2), ' ' ORDER BY node_id) FROM shanghai.nodes";
    let expected = format!("{} {} {}", first.port, second.port, third.port);
    until("the nodes have their ids", &first, ports, |ports| ports == expected);
    psql(&first, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (0)");
    let insert = |server: &Server, id: u32| {
        let sql = format!("INSERT INTO t VALUES ({id}) ON CONFLICT DO NOTHING");
        until("the majority commits", server, &sql, |_| true);
    };

    cluster.order(json!({"command": "catch_up"}));
    cluster.order(json!({"command": "partition", "nodes": [3]}));
    insert(&first, 1);
    cluster.order(json!({"command": "catch_up"}));
    assert_eq!(ask(&second, EVENTUAL_COUNT).0.unwrap(), "2");
    assert_eq!(ask(&third, EVENTUAL_COUNT).0.unwrap(), "1");
    cluster.order(json!({"command": "heal"}));
    assert_eq!(ask(&third, EVENTUAL_COUNT).0.unwrap(), "2");

    cluster.order(json!({"command": "pause", "node": 2}));
    assert!(BlockingClient::connect(&second, Duration::from_millis(300)).is_err());
    cluster.order(json!({"command": "heal"}));

    cluster.order(json!({"command": "delay", "milliseconds": 150}));
    let (answer, took) = ask(&second, "INSERT INTO t VALUES (2)");
    assert!(took >= Duration::from_millis(300), "{answer:?} after {took:?}");
    cluster.order(json!({"command": "heal"}));
    insert(&second, 2);

    // Without syncs, too, acknowledged commits outlive all processes.
    for node in 1..=3 {
        cluster.order(json!({"command": "kill", "node": node}));
    }
    assert!(TcpStream::connect(("127.0.0.1", first.port)).is_err());
    let refusal = cluster.ask(json!({"command": "create_database"}));
    assert!(refusal["error"].as_str().unwrap().contains("no majority"), "{refusal}");
    cluster.order(json!({"command": "heal"}));
    assert_eq!(ask(&first, EVENTUAL_COUNT).0.unwrap(), "3");
}

#[test]
fn each_test_gets_a_copy_of_its_template_and_a_bad_request_gets_an_error() {
    let mut cluster = Controlled::start(1);
    let node = cluster.nodes[0].clone();
    psql(&node, "CREATE DATABASE test_1");
    let mut create = |template: Option<&str>| {
        let answer = cluster.ask(json!({"command": "create_database", "template": template}));
        node.with_database(answer["database"].as_str().unwrap())
    };
    let template = create(None);
    psql(&template, "CREATE TABLE t (id serial); INSERT INTO t DEFAULT VALUES");
    let [one, other] = [(); 2].map(|()| create(Some(&template.database)));
    psql(&one, "DELETE FROM t");
    assert_eq!(psql(&other, "TABLE t").trim(), "1");

    let mut forgotten = BlockingClient::connect(&one, Duration::from_secs(60)).unwrap();
    forgotten.query("BEGIN; INSERT INTO t DEFAULT VALUES").unwrap();
    cluster.order(json!({"command": "drop_database", "database": one.database}));
    assert!(ask(&one, "SELECT").0.is_err());

    for (request, reason) in [
        (r#"{"command":"create_database","template":"a\"; SELECT"}"#, "does not exist"),
        (r#"{"command":"kill","node":0}"#, "the nodes are 1 to 1"),
        (r#"{"command":"partition","nodes":[1]}"#, "both sides"),
        (r#"{"command":"delay","milliseconds":60001}"#, "at most"),
        (r#"{"command":"heal","node":1}"#, "unknown field"),
        ("kill 1", "expected"),
    ] {
        let answer = cluster.ask(request);
        assert!(answer["error"].as_str().unwrap().contains(reason), "{request}: {answer}");
    }
}
