//! Replication factors, locality rules, the timeout for dead nodes, and the pace of snapshots.

use crate::consistency::{ask, has_three_replicas, until};
use crate::{binary, node};
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::{NodeProcess, Server, output_of, overtime, psql};

/// On a busy machine, nodes would take themselves for slow and give their leaderships away. The logins of a test that polls
/// would fill the end of their logs.
pub const STEADY: [&str; 6] = [
    "-c",
    "probe_stalled_share_max=1",
    "-c",
    "probe_log_delay_max=1min",
    "--log",
    "info,openraft=error,audit=warn",
];

/// A new node in the cluster of `member`, ready.
pub fn join(member: &NodeProcess, flags: &[&str]) -> NodeProcess {
    let mut node =
        NodeProcess::new(binary(), vec![member.rpc_port], &[&STEADY[..], flags].concat());
    node.start();
    node.wait_ready();
    node
}

pub fn node_id(node: &NodeProcess) -> String {
    psql(&node.server(), "SELECT node_id FROM shanghai.nodes WHERE is_local").trim().to_owned()
}

/// What the command prints, or its complaint.
pub fn decommission(node: &NodeProcess) -> Result<String, String> {
    let address = format!("127.0.0.1:{}", node.rpc_port);
    let mut command = Command::new("timeout");
    command.arg("90").arg(binary()).args(["decommission", "--rpc-addr", &address]);
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

/// Waits until `/health/cluster` says something that `is_so` accepts.
pub fn until_health(node: &NodeProcess, is_so: impl Fn(&str) -> bool) {
    let mut last = String::new();
    overtime::blocking_until(|| {
        std::thread::sleep(Duration::from_millis(200));
        last = node.http("/health/cluster").map(|(_, body)| body).unwrap_or_default();
        !last.is_empty() && is_so(&last)
    });
    assert!(is_so(&last), "{last}");
}

/// Nodes 1 to `regions.len()`.
pub fn cluster(regions: &[&str]) -> Vec<NodeProcess> {
    let locality = |region: &str| format!("region={region}");
    let mut first = NodeProcess::new(
        binary(),
        Vec::new(),
        &[&STEADY[..], &["--locality", &locality(regions[0])]].concat(),
    );
    first.start();
    first.wait_ready();
    let others: Vec<_> = regions[1..]
        .iter()
        .map(|region| join(&first, &["--locality", &locality(region)]))
        .collect();
    [first].into_iter().chain(others).collect()
}

/// Waits until `condition` holds for all ranges that start in `table`, of which there is one at least.
pub fn until_ranges(server: &Server, table: &str, condition: &str) {
    let sql = format!(
        "SELECT bool_and({condition}), array_agg(voters::text) FROM shanghai.ranges WHERE table_name = '{table}'"
    );
    until(condition, server, &sql, |answer| answer.starts_with('t'));
}

fn until_system_has(server: &Server, voters: &str) {
    let sql = "SELECT cardinality(voters) FROM shanghai.ranges WHERE range_id = 1";
    until("the system range has its voters", server, sql, |count| count == voters);
}

#[test]
fn rules_are_checked_dumped_and_reported_when_they_cannot_be_met() {
    let node = node();
    let server = node.server();
    for (sql, sqlstate) in [
        ("ALTER SYSTEM SET replication_factor = 2", "22023"),
        ("ALTER DATABASE shanghai SET replication_factor = 4", "22023"),
        ("ALTER DATABASE shanghai SET leader_localities = 'eu'", "22023"),
        ("ALTER ROLE shanghai SET replication_factor = 5", "55P02"),
        ("SET replication_factor = 5", "55P02"),
        ("CREATE TABLE t (a int) WITH (replica_localities = 'region=eu;')", "22023"),
        ("CREATE TEMP TABLE t (a int) WITH (replication_factor = 1)", "0A000"),
    ] {
        let error = ask(&server, sql).0.unwrap_err();
        assert!(error.contains(sqlstate), "{sql}: {error}");
    }
    psql(&server, "ALTER DATABASE shanghai SET replication_factor = 5");
    psql(
        &server,
        "CREATE TABLE t (a int) WITH (replica_localities = 'region=eu; region=us,zone=a', leader_localities = 'region=eu')",
    );
    let dump =
        output_of(server.command_of(testkit::Major::V18, "pg_dump").arg("--create")).unwrap();
    for part in [
        "SET replication_factor TO '5'",
        "replica_localities='region=eu; region=us,zone=a'",
        "leader_localities='region=eu'",
    ] {
        assert!(dump.contains(part), "{part} is not in:\n{dump}");
    }
    let causes =
        ["replication_factor_unmet", "replica_localities_unmet", "leader_localities_unmet"];
    until_health(&node, |health| causes.iter().all(|cause| health.contains(cause)));
    psql(&server, "ALTER DATABASE shanghai RESET replication_factor");
    psql(&server, "ALTER TABLE t RESET (replica_localities, leader_localities)");
    until_health(&node, |health| health.contains("\"healthy\""));
}

#[test]
fn replicas_and_leaders_follow_the_rules_of_their_table_database_and_cluster() {
    let nodes = cluster(&["us", "us", "eu", "eu", "eu"]);
    let server = nodes[0].server();
    until_system_has(&server, "5");
    psql(&server, "CREATE TABLE plain (id int PRIMARY KEY)");
    psql(&server, "CREATE TABLE tied (id int PRIMARY KEY) WITH (replica_localities = 'region=eu')");
    psql(&server, "CREATE TABLE led (id int PRIMARY KEY) WITH (leader_localities = 'region=us')");
    psql(
        &server,
        "CREATE TABLE scratch (id int PRIMARY KEY) WITH (replication_factor = 1, replica_localities = 'region=us')",
    );
    let tables = ["plain", "tied", "led", "scratch"];
    for table in tables {
        until(
            "a row is written",
            &server,
            &format!("INSERT INTO {table} VALUES (1) ON CONFLICT DO NOTHING"),
            |_| true,
        );
    }
    until("a split", &server, "ALTER TABLE plain SPLIT APART", |_| true);
    until_ranges(&server, "tied", "voters @> '{3,4,5}' AND cardinality(voters) = 3");
    until_ranges(&server, "led", "leader_node <= 2");
    until_ranges(&server, "scratch", "voters <@ '{1,2}' AND cardinality(voters) = 1");
    until_health(&nodes[4], |health| health.contains("\"healthy\""));
    let refusal = decommission(&nodes[2]).unwrap_err();
    assert!(refusal.contains("3 replicas in region=eu"), "{refusal}");

    psql(&server, "ALTER TABLE scratch SET (replica_localities = 'region=eu')");
    psql(&server, "ALTER TABLE led SET (leader_localities = 'region=eu')");
    psql(&server, "ALTER DATABASE shanghai SET replication_factor = 5");
    until_ranges(&server, "scratch", "voters <@ '{3,4,5}' AND cardinality(voters) = 1");
    until_ranges(&server, "led", "leader_node >= 3 AND cardinality(voters) = 5");
    until_ranges(&server, "plain", "cardinality(voters) = 5");
    until_health(&nodes[0], |health| health.contains("replication_factor_unmet"));

    psql(&server, "ALTER SYSTEM SET replication_factor = 1");
    psql(&server, "ALTER DATABASE shanghai RESET replication_factor");
    until_ranges(&server, "plain", "cardinality(voters) = 1");
    until_ranges(&server, "tied", "voters <@ '{3,4,5}' AND cardinality(voters) = 1");
    until_system_has(&server, "5");
    for node in &nodes {
        for level in ["strong", "eventual"] {
            let counts = tables.map(|table| format!("(SELECT count(*) FROM {table})")).join(" + ");
            until(
                "every node reads every table",
                &node.server(),
                &format!("SET consistency = {level}\nSELECT {counts}"),
                |sum| sum == "4",
            );
        }
    }
}

#[test]
fn a_dead_node_keeps_its_replicas_until_the_timeout() {
    let mut nodes = cluster(&["a", "b", "c", "a"]);
    let server = nodes[0].server();
    has_three_replicas(&server);
    let held = "SELECT bool_and(3 = ANY (voters)), bool_or(3 = ANY (voters)) FROM shanghai.ranges";
    until("the only node of its region holds everything", &server, held, |held| held == "t|t");
    assert_eq!(psql(&server, "SHOW dead_node_timeout").trim(), "5min");
    nodes[2].kill9();
    until("it is dead", &server, "SELECT state FROM shanghai.nodes WHERE node_id = 3", |state| {
        state == "dead"
    });
    let dead = Instant::now();
    while dead.elapsed() < Duration::from_secs(5) {
        until("its replicas are counted", &server, held, |held| {
            assert_eq!(held, "t|t", "replaced too early");
            true
        });
        std::thread::sleep(Duration::from_millis(500));
    }
    until("the setting is stored", &server, "ALTER SYSTEM SET dead_node_timeout = '1s'", |_| true);
    until("its replicas are replaced", &server, held, |held| held == "f|f");
}

#[test]
fn snapshots_keep_to_their_pace() {
    let first = node();
    let server = first.server();
    psql(&server, "ALTER SYSTEM SET snapshot_bytes_per_second = '256kB'");
    psql(
        &server,
        "CREATE TABLE fish AS SELECT g AS id, repeat('x', 1024) AS filler FROM generate_series(1, 1024) g",
    );
    let second = join(&first, &[]);
    let began = Instant::now();
    let _third = join(&second, &[]);
    has_three_replicas(&server);
    // The only voter sends two copies of a megabyte.
    assert!(began.elapsed() >= Duration::from_secs(8), "{:?}", began.elapsed());
}
