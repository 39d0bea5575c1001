//! Background work that stalls shows in health, with what blocks it.

use crate::binary;
use crate::consistency::has_three_replicas;
use crate::health::until_status;
use testkit::browser::Browser;
use testkit::{NodeProcess, Server, output_of, overtime};

fn start(count: usize) -> Vec<NodeProcess> {
    let flags = ["--set", "health_disk_free_min=0", "--set", "health_stall_max=2s"];
    let mut nodes = NodeProcess::cluster(binary(), count, &flags);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    nodes
}

fn psql(server: &Server, sql: &str) -> String {
    testkit::psql(server, sql).trim_end().to_owned()
}

#[track_caller]
fn until(server: &Server, sql: &str, expected: &str) {
    overtime::blocking_until(|| psql(server, sql) == expected);
    assert_eq!(psql(server, sql), expected, "{sql}");
}

/// Returns how health names the transaction.
fn prepare(server: &Server, sql: &str) -> String {
    psql(server, &format!("BEGIN; {sql}; PREPARE TRANSACTION 'p'"));
    psql(server, "SELECT 'prepared transaction ' || transaction FROM pg_prepared_xacts")
}

#[track_caller]
fn until_stalled(node: &NodeProcess, service: &str, blocker: &str) {
    let (mut last, mut is_shown) = (String::new(), false);
    overtime::blocking_until(|| {
        let health = node.request("GET /health/cluster", &[], "").json();
        let mut services = health["services"].as_array().unwrap().iter();
        is_shown = health["status"] == "degraded"
            && services.any(|own| {
                own["service"] == service && own["is_stalled"] == true && own["blocker"] == blocker
            });
        last = health.to_string();
        is_shown
    });
    assert!(is_shown, "{service} is not blocked by {blocker}: {last}");
}

/// In one session, each in a transaction of its own.
fn eventually(server: &Server, statements: &[&str]) -> String {
    let mut command = server.psql();
    command.args(["-XAtq", "-v", "ON_ERROR_STOP=1", "-c", "SET consistency = eventual"]);
    output_of(command.args(statements.iter().flat_map(|sql| ["-c", *sql]))).unwrap()
}

#[test]
fn a_locked_row_stalls_the_provisional_writes_of_its_node() {
    let mut nodes = start(3);
    let [first, second, third] = [0, 1, 2].map(|at| nodes[at].server());
    has_three_replicas(&first);
    psql(&first, "CREATE TABLE t (id int PRIMARY KEY, n int) WITH (conflict_resolution = merge_columns, merge.n = sum);
        INSERT INTO t SELECT generate_series(1, 5), 0");
    for server in [&second, &third] {
        until(server, "SELECT count(*) FROM t", "5");
        overtime::blocking_until(|| {
            let seen = eventually(server, &["SELECT count(*) FROM t", "SHOW last_guarantee"]);
            seen.starts_with('5') && seen.contains("served=eventual")
        });
    }
    let holder = prepare(&first, "UPDATE t SET n = n + 10 WHERE id IN (1, 5)");
    let add = |id: u32| format!("UPDATE t SET n = n + 1 WHERE id = {id}");
    eventually(&third, &[&add(1), &add(2)]);
    eventually(&third, &[&add(3)]);
    let values = "SELECT array_agg(n ORDER BY id) FROM t";
    let pending = "SELECT count(*) FROM shanghai.provisional_writes";
    until(&first, pending, "3");
    until_stalled(&nodes[0], "provisional_merges", &holder);
    until_status(&nodes[0], 1, &format!("blocked by {holder}. Find it in pg_prepared_xacts"));
    assert_eq!(nodes[2].metric("shanghai_service_stalled{service=\"provisional_merges\"}"), 1.0);
    assert!(
        nodes[2].metric("shanghai_service_waiting_seconds{service=\"provisional_merges\"}") > 1.0
    );

    // The writes to other rows are merged ahead.
    until(&first, values, "{0,1,1,0,0}");
    nodes[2].kill9();
    nodes[2].start();
    nodes[2].wait_ready();
    until_status(&nodes[2], 1, "provisional_merges");
    psql(&first, "COMMIT PREPARED 'p'");
    for server in [&first, &second, &third] {
        until(server, pending, "0");
    }
    assert_eq!(psql(&first, values), "{11,1,1,0,10}");
    until_status(&nodes[0], 0, "healthy");
}

#[test]
fn a_prepared_transaction_stalls_a_subscription_an_index_build_and_expiry() {
    let (publisher, node) = (crate::node(), start(1).remove(0));
    let (from, to) = (publisher.server(), node.server());
    let table = "CREATE TABLE t (id int PRIMARY KEY, n int)";
    psql(&from, &format!("{table}; INSERT INTO t VALUES (1, 0); CREATE PUBLICATION p FOR TABLE t"));
    psql(&to, "ALTER SYSTEM SET ttl_interval = 0");
    psql(&to, &format!("{table}; CREATE TABLE e (at timestamptz PRIMARY KEY) WITH (ttl_expiration_expression = 'at');
        INSERT INTO e VALUES ('2000-01-01')"));
    psql(&to, &format!("CREATE SUBSCRIPTION s CONNECTION '{}' PUBLICATION p", from.url()));
    until(&to, "SELECT n FROM t", "0");

    let holder = prepare(&to, "UPDATE t SET n = 5; DELETE FROM e");
    psql(&from, "UPDATE t SET n = 1");
    psql(&to, "ALTER SYSTEM SET online_schema_change_min_size = 0");
    psql(&to, "ALTER SYSTEM SET ttl_interval = '1s'");
    let builder = node.server();
    let building =
        std::thread::spawn(move || psql(&builder, "CREATE INDEX CONCURRENTLY ON e (at)"));
    until_stalled(&node, "subscriptions", &holder);
    until_stalled(&node, "index_builds", &holder);
    until_stalled(&node, "expiry", "a lock");

    psql(&to, "ROLLBACK PREPARED 'p'");
    building.join().unwrap();
    until(&to, "SELECT n, (SELECT count(*) FROM e) FROM t", "1|0");
    until_status(&node, 0, "healthy");
}

#[test]
fn failed_expiry_is_a_stall_until_a_job_succeeds_and_a_slow_job_is_none() {
    let mut node = start(1).remove(0);
    let server = node.server();
    psql(
        &server,
        "CREATE TABLE e (at timestamptz PRIMARY KEY) WITH (ttl_expiration_expression = 'at');
        CREATE TABLE secret (at timestamptz REFERENCES e);
        INSERT INTO e VALUES ('2000-01-01'); INSERT INTO secret TABLE e",
    );
    until_stalled(&node, "expiry", "error 55000");
    assert!(!node.http("/health/cluster").unwrap().1.contains("secret"));
    let browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/", node.http_port));
    browser.click("nav a[data-page=jobs]");
    browser.wait_for("main", "error 55000");
    drop(browser);
    node.kill9();
    node.start();
    node.wait_ready();
    until_stalled(&node, "expiry", "error 55000");
    psql(&server, "DELETE FROM secret; CREATE TABLE big AS SELECT generate_series(1, 2000) n");
    psql(&server, "ALTER SYSTEM SET ttl_interval = '1s'");
    until_status(&node, 0, "healthy");

    psql(&server, "ALTER SYSTEM SET online_schema_change_min_size = 0");
    psql(&server, "ALTER SYSTEM SET job_bytes_per_second = 1");
    let mut builder = server
        .command("psql")
        .args(["-Xqc", "CREATE INDEX CONCURRENTLY ON big (n)"])
        .spawn()
        .unwrap();
    let age = || node.metric("shanghai_service_waiting_seconds{service=\"index_builds\"}");
    overtime::blocking_until(|| age() > 3.0);
    until_status(&node, 0, "healthy");
    assert!(age() > 3.0, "the job has ended");
    builder.kill().unwrap();
    builder.wait().unwrap();
}

#[test]
fn the_manual_describes_every_service() {
    let manual = std::fs::read_to_string(crate::file("docs/guides/monitoring.md")).unwrap();
    for service in core_domain::services::Service::ALL {
        assert!(manual.contains(&format!("`{}`", service.name())), "{service:?}");
    }
}
