//! ALTER SYSTEM on real nodes.

use crate::consistency::{ask, has_three_replicas, replica_lag, until};
use crate::{binary, node};
use std::time::{Duration, Instant};
use testkit::NodeProcess;
use testkit::simple_client::BlockingClient;

const BOTH: &str =
    "SELECT current_setting('gc_retention') || ' ' || current_setting('consistency')";
const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn a_change_reaches_every_node_within_a_second_and_survives_restarts() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    let connect = |node: &NodeProcess| BlockingClient::connect(&node.server(), TIMEOUT).unwrap();
    let mut sessions: Vec<_> = nodes.iter().map(connect).collect();
    for change in ["gc_retention = '2h'", "consistency = 'causal'"] {
        assert_eq!(
            sessions[0].query(&format!("ALTER SYSTEM SET {change}")).unwrap(),
            ["ALTER SYSTEM"]
        );
    }
    let changed = Instant::now();
    for session in &mut sessions {
        while session.query(BOTH).unwrap()[0] != "2h causal" {
            assert!(changed.elapsed() < Duration::from_secs(1), "an open session has not followed");
        }
    }
    for (change, sqlstate) in [
        ("gc_retention = 'long'", "22023"),
        ("consistency = 'weak'", "22023"),
        ("log_filter = 'a=b=c'", "22023"),
        ("no_such_thing = 1", "42704"),
        ("server_version = '1'", "55P02"),
    ] {
        let answer = sessions[1].query(&format!("ALTER SYSTEM SET {change}")).unwrap();
        assert!(answer[0].starts_with(&format!("ERROR {sqlstate}")), "{change}: {answer:?}");
    }
    let events = "SELECT string_agg(description, '; ') FROM shanghai.events WHERE kind = 'setting'";
    let expected =
        "role \"shanghai\" set gc_retention to '2h'; role \"shanghai\" set consistency to 'causal'";
    until("the changes are events", &nodes[2].server(), events, |found| found == expected);

    // A node logs clients in alone only once it has written down that its replica serves the catalog.
    while replica_lag(&nodes[2]) > 2.0 {
        std::thread::sleep(Duration::from_millis(100));
    }
    std::thread::sleep(Duration::from_secs(3));
    for node in &mut nodes {
        assert!(node.terminate(TIMEOUT).success());
    }
    // Alone, it has only its own copy.
    nodes[2].start();
    let shown = "SHOW gc_retention";
    until("a cut-off node has the settings", &nodes[2].server(), shown, |found| found == "2h");
    nodes[1].start_with(&[], &["--gc-retention", "5min"]);
    nodes[0].start();
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let source = "SELECT setting || ' ' || unit || ' ' || source FROM pg_settings WHERE name = 'gc_retention'";
    assert_eq!(ask(&nodes[0].server(), source).0.unwrap(), "7200000 ms cluster");
    assert_eq!(ask(&nodes[1].server(), source).0.unwrap(), "300000 ms command line");
    ask(&nodes[0].server(), "ALTER SYSTEM RESET ALL").0.unwrap();
    until("the defaults are back", &nodes[2].server(), BOTH, |found| found == "10min strong");
}

#[test]
fn the_components_of_a_node_obey_their_settings() {
    let node = node();
    let mut session = BlockingClient::connect(&node.server(), TIMEOUT).unwrap();
    let mut run = |sql: &str| session.query(sql).unwrap().join("\n");

    run("ALTER SYSTEM SET log_min_duration_statement = '200ms'");
    run("SELECT 'quick'");
    run("SELECT pg_sleep(0.25), E'two\\nlines'");
    let log = node.log();
    let slow = log
        .lines()
        .find(|line| line.contains("slow statement") && line.contains("pg_sleep"))
        .expect(&log);
    assert!(slow.contains("waited_ms=") && slow.contains("served=strong"), "{slow}");
    assert!(!log.contains("quick"), "{log}");

    run("ALTER SYSTEM SET max_connections = 1");
    let refused = ask(&node.server(), "SELECT 1").0.unwrap_err();
    assert!(refused.contains("too many clients"), "{refused}");
    run("ALTER SYSTEM RESET max_connections");

    run("CREATE TABLE t AS SELECT 1 AS n");
    run("ALTER SYSTEM SET query_memory = '1MB'");
    let large =
        "SELECT cardinality(array_agg(repeat('x', 1000) || n)) FROM generate_series(1, 20000) n";
    assert!(run(large).starts_with("ERROR 53200"));
    run("ALTER SYSTEM RESET query_memory");
    assert_eq!(run(large), "20000\nSELECT 1");

    run("ALTER SYSTEM SET log_filter = 'wire=debug'");
    let has_debug = |_: &str| node.log().contains("session begins");
    until("debug lines appear", &node.server(), "SELECT 1", has_debug);

    run("ALTER SYSTEM SET gc_retention = '1s'");
    let past = "SELECT count(*) FROM t AS OF SYSTEM TIME '-8s'";
    let deadline = Instant::now() + TIMEOUT;
    while !run(past).starts_with("ERROR 72000") {
        assert!(Instant::now() < deadline, "{}", run(past));
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn alter_system_needs_a_superuser_and_no_block() {
    let node = node();
    let refusal = |sql: &str| ask(&node.server(), sql).0.unwrap_err();
    assert!(refusal("BEGIN\nALTER SYSTEM SET tracing = on").contains("25001"));
    assert!(refusal("CREATE ROLE r\nSET ROLE r\nALTER SYSTEM SET tracing = on").contains("42501"));
    assert!(refusal("SET gc_retention = '1h'").contains("55P02"));
    assert_eq!(ask(&node.server(), "SELECT pg_reload_conf()\nSHOW tracing").0.unwrap(), "off");
}

#[test]
fn the_block_cache_follows_its_setting() {
    let mut node = node();
    ask(
        &node.server(),
        "CREATE TABLE t AS SELECT n, repeat('x', 4000) FROM generate_series(1, 5000) n",
    )
    .0
    .unwrap();
    ask(&node.server(), "ALTER SYSTEM SET cache_memory = '4MB'").0.unwrap();
    // Into files.
    assert!(node.terminate(TIMEOUT).success());
    node.start();
    node.wait_ready();
    let cached = || node.metric("shanghai_storage_block_cache_bytes");
    ask(&node.server(), "SELECT sum(n) FROM t").0.unwrap();
    assert!(cached() < 8e6, "{}", cached());
    ask(&node.server(), "ALTER SYSTEM SET cache_memory = '64MB'").0.unwrap();
    until("the table is cached", &node.server(), "SELECT sum(n) FROM t", |_| cached() > 15e6);
}

#[test]
fn an_open_session_follows_before_it_plans_but_not_within_a_transaction() {
    let node = node();
    let mut session = BlockingClient::connect(&node.server(), TIMEOUT).unwrap();
    let mut run = |sql: &str| session.query(sql).unwrap()[0].clone();
    let alter =
        |change: &str| ask(&node.server(), &format!("ALTER SYSTEM SET {change}")).0.unwrap();
    run("CREATE SCHEMA s CREATE TABLE t (day date)");
    alter("search_path = s");
    alter("datestyle = 'ISO, DMY'");
    assert_eq!(run("INSERT INTO t VALUES ('01/02/2020') RETURNING day"), "2020-02-01");
    run("BEGIN");
    alter("consistency = 'causal'");
    assert_eq!(run("SHOW consistency"), "strong");
    run("COMMIT");
    assert_eq!(run("SHOW consistency"), "causal");
}
