//! Prometheus's own tools against a node: promtool and postgres_exporter.

use crate::consistency::{ask, has_three_replicas};
use crate::{binary, file, node};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::node_process::free_ports;
use testkit::{NodeProcess, http, overtime};

fn shanghai_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("shanghai_") || word.starts_with("process_")).collect()
}

#[test]
fn metrics_count_the_work_pass_promtool_and_cover_the_examples() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (node, server) = (&nodes[0], nodes[0].server());
    has_three_replicas(&server);
    ask(&server, "CREATE TABLE t (n int)\nINSERT INTO t VALUES (1), (2), (3)").0.unwrap();
    ask(&server, "SELECT * FROM missing").0.unwrap_err();
    assert_eq!(
        node.metric(
            "shanghai_statement_duration_seconds_count{consistency=\"strong\",kind=\"insert\"}"
        ),
        1.0
    );
    assert_eq!(node.metric("shanghai_errors_total{class=\"42\"}"), 1.0);
    assert_eq!(node.metric("shanghai_rows_changed_total"), 3.0);
    for name in [
        "shanghai_commit_duration_seconds_count",
        "shanghai_log_fsync_duration_seconds_count",
        "shanghai_raft_round_duration_seconds_count",
        "shanghai_peer_call_duration_seconds_count{service=\"gossip\"}",
        "shanghai_elections_total",
        "shanghai_sql_sent_bytes_total",
        "process_open_fds",
    ] {
        assert!(nodes.iter().map(|node| node.metric(name)).sum::<f64>() > 0.0, "{name}");
    }

    // Only a feed has the metrics of feeds.
    ask(&server, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").0.unwrap();
    let deadline = Instant::now() + overtime::LIMIT;
    while !node.http("/metrics").unwrap().1.contains("shanghai_feed_lag_seconds") {
        assert!(Instant::now() < deadline, "the slot has no lag");
        std::thread::sleep(Duration::from_millis(100));
    }

    let metrics = node.http("/metrics").unwrap().1;
    let scrape = tempfile::NamedTempFile::new().unwrap();
    fs::write(&scrape, &metrics).unwrap();
    let check = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(File::open(&scrape).unwrap())
        .output();
    // The first release has this name, so it stays.
    let remark =
        "shanghai_storage_gc_threshold_ms metric names should not contain abbreviated units\n";
    assert_eq!(String::from_utf8_lossy(&check.expect("promtool is installed").stderr), remark);

    let exported = shanghai_names(&metrics);
    for example in ["examples/monitoring/alerts.yml", "examples/monitoring/grafana.json"] {
        let text = fs::read_to_string(file(example)).unwrap();
        let unknown: Vec<_> = shanghai_names(&text).difference(&exported).copied().collect();
        assert!(unknown.is_empty(), "{example} uses {unknown:?}");
    }
}

#[test]
fn the_alert_rules_pass_their_tests() {
    let tests = file("examples/monitoring/alerts_test.yml");
    let output = Command::new("promtool")
        .args(["test", "rules"])
        .arg(tests)
        .output()
        .expect("promtool is installed");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
}

#[test]
fn postgres_exporter_scrapes_without_an_error() {
    let node = node();
    ask(&node.server(), "CREATE TABLE t AS SELECT 1 AS n").0.unwrap();
    let ([port], log) = (free_ports(), tempfile::NamedTempFile::new().unwrap());
    let mut exporter = Command::new("prometheus-postgres-exporter")
        .arg(format!("--web.listen-address=127.0.0.1:{port}"))
        .env(
            "DATA_SOURCE_NAME",
            format!("postgresql://shanghai@127.0.0.1:{}/shanghai?sslmode=disable", node.sql_port),
        )
        .stderr(log.reopen().unwrap())
        .spawn()
        .expect("prometheus-postgres-exporter is installed");
    let deadline = Instant::now() + overtime::LIMIT;
    let metrics = loop {
        match http::get(port, "/metrics") {
            None if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(100)),
            answer => break answer.unwrap_or_default().1,
        }
    };
    exporter.kill().unwrap();
    exporter.wait().unwrap();
    let log = fs::read_to_string(&log).unwrap();
    assert!(!log.contains("err=") && !log.contains("level=error"), "{log}");
    for line in [
        "pg_up 1",
        "pg_exporter_last_scrape_error 0",
        "pg_stat_database_xact_commit{",
        "pg_settings_max_connections{",
    ] {
        assert!(metrics.contains(&format!("\n{line}")), "no {line} in:\n{metrics}");
    }
}
