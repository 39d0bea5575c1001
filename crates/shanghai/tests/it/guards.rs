//! What one role's errors and databases may do to other roles, to the log and to the metrics.

use crate::binary;
use crate::consistency::{ask, until};
use std::time::Duration;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, psql};

fn node_and_user() -> (NodeProcess, Server) {
    let mut node = NodeProcess::new(binary(), Vec::new(), &["-c", "privileges=enforced"]);
    node.start();
    node.wait_ready();
    psql(&node.server(), "CREATE USER ann CREATEDB");
    let ann = Server { user: "ann".into(), ..node.server() };
    (node, ann)
}

fn connect(server: &Server) -> BlockingClient {
    BlockingClient::connect(server, Duration::from_secs(120)).unwrap()
}

#[test]
fn the_error_of_a_job_is_hidden_from_other_roles_and_stays_on_its_log_line() {
    let (node, ann) = node_and_user();
    let superuser = node.server();
    psql(
        &superuser,
        r"CREATE TABLE t (note text); INSERT INTO t VALUES (E'salary 4711\nforged line')",
    );
    psql(&superuser, "ALTER SYSTEM SET online_schema_change_min_size = 0");
    ask(&superuser, "CREATE INDEX CONCURRENTLY ON t ((note::int))").0.unwrap_err();
    let events =
        "SELECT string_agg(e::text, ' ') LIKE '%4711%' FROM shanghai.events e WHERE kind = 'job'";
    until("the event", &superuser, events, |shows| shows == "t");
    assert_eq!(ask(&ann, events).0.unwrap(), "f");
    psql(&superuser, "GRANT pg_read_all_stats TO ann");
    assert_eq!(ask(&ann, events).0.unwrap(), "t");
    node.wait_for_log("forged line");
    assert!(!node.log().lines().any(|line| line.starts_with("forged")), "{}", node.log_tail());
}

#[test]
fn raised_codes_add_no_metric_labels() {
    let (node, ann) = node_and_user();
    for code in ["ZQ001", "Y7001", "22012"] {
        ask(&ann, &format!("DO $$ BEGIN RAISE SQLSTATE '{code}'; END $$")).0.unwrap_err();
    }
    let (_, metrics) = node.http("/metrics").unwrap();
    let counted = metrics
        .lines()
        .filter(|line| line.starts_with("shanghai_errors_total{") && !line.ends_with(" 0"));
    let mut counted: Vec<&str> = counted.collect();
    counted.sort_unstable();
    assert_eq!(
        counted,
        [r#"shanghai_errors_total{class="22"} 1"#, r#"shanghai_errors_total{class="P0"} 2"#]
    );
}

#[test]
fn drop_database_force_ends_only_sessions_that_the_role_may_end() {
    let (node, _) = node_and_user();
    assert_force_checks_rights(&node.server(), &node.server());
}

#[test]
fn drop_database_force_reaches_the_sessions_of_other_nodes() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &["-c", "privileges=enforced"]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let live = "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'";
    until("all nodes are known", &nodes[0].server(), live, |count| count == "3");
    psql(&nodes[0].server(), "CREATE USER ann CREATEDB");
    assert_force_checks_rights(&nodes[0].server(), &nodes[1].server());
}

/// The database is dropped on the node `here`, and has sessions on the node `there`.
fn assert_force_checks_rights(here: &Server, there: &Server) {
    let ann = Server { user: "ann".into(), ..here.clone() };
    psql(&ann, "CREATE DATABASE own");
    let there = there.with_database("own");
    let mut own = connect(&Server { user: "ann".into(), ..there.clone() });
    let mut superusers = connect(&there);
    let refusal = ask(&ann, "DROP DATABASE own WITH (FORCE)").0.unwrap_err();
    assert!(refusal.contains("42501"), "{refusal}");
    for session in [&mut own, &mut superusers] {
        assert!(session.query("SELECT 4711").unwrap().iter().any(|line| line.contains("4711")));
    }
    drop(superusers);
    until("the superuser has left", &ann, "DROP DATABASE own WITH (FORCE)", |_| true);
    assert!(
        !own.query("SELECT 4711").is_ok_and(|lines| lines.iter().any(|line| line.contains("4711")))
    );
}

#[test]
fn drop_database_waits_for_a_session_that_is_leaving() {
    let (_node, ann) = node_and_user();
    psql(&ann, "CREATE DATABASE own");
    let leaving = connect(&ann.with_database("own"));
    let refusal = ask(&ann, "DROP DATABASE own").0.unwrap_err();
    assert!(refusal.contains("55006"), "{refusal}");
    let mut dropper = connect(&ann);
    std::thread::scope(|scope| {
        let dropped = scope.spawn(move || dropper.query("DROP DATABASE own").unwrap());
        std::thread::sleep(Duration::from_millis(300));
        drop(leaving);
        assert_eq!(dropped.join().unwrap(), ["DROP DATABASE"]);
    });
}
