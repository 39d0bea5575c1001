//! pg_stat_statements, and the counters of databases, tables and indexes.

use crate::consistency::{ask, has_three_replicas};
use crate::{binary, node};
use std::time::Duration;
use testkit::NodeProcess;
use testkit::simple_client::BlockingClient;

fn connect(node: &NodeProcess) -> impl FnMut(&str) -> String + use<> {
    let mut session = BlockingClient::connect(&node.server(), Duration::from_secs(30)).unwrap();
    move |sql| session.query(sql).unwrap().join("\n")
}

#[test]
fn statements_are_summed_over_the_nodes_without_their_literals() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    let mut sessions: Vec<_> = nodes.iter().map(connect).collect();
    assert_eq!(
        sessions[0]("CREATE EXTENSION IF NOT EXISTS pg_stat_statements"),
        "CREATE EXTENSION"
    );
    sessions[0]("CREATE TABLE t (id int PRIMARY KEY, note text)");
    for (node, run) in sessions.iter_mut().enumerate() {
        for row in 0..4 {
            run(&format!("INSERT INTO t VALUES ({}, 'secret {row}')", 10 * node + row));
        }
        run("INSERT INTO t VALUES (0, 'duplicate') /* secret */");
    }
    let inserts = "SELECT query, calls, rows, errors, served_strong, \
                   min_exec_time <= mean_exec_time AND mean_exec_time <= p99_exec_time AND p99_exec_time <= max_exec_time \
                   FROM pg_stat_statements WHERE query LIKE 'INSERT%'";
    assert_eq!(sessions[1](inserts), "INSERT INTO t VALUES ($1, $2)|12|12|3|12|t\nSELECT 1");
    assert_eq!(
        sessions[2]("SELECT 1 FROM pg_stat_statements WHERE query LIKE '%secret%'"),
        "SELECT 0"
    );
    // As in PostgreSQL, a row counts when it is written. So a duplicate that fails at its commit counts, and a retry does.
    assert_eq!(
        sessions[2]("SELECT n_tup_ins BETWEEN 12 AND 18 FROM pg_stat_user_tables"),
        "t\nSELECT 1"
    );

    sessions[2]("SELECT pg_stat_statements_reset()");
    assert_eq!(sessions[0](inserts), "SELECT 0");
    let refused =
        ask(&nodes[0].server(), "CREATE ROLE r\nSET ROLE r\nSELECT pg_stat_statements_reset()");
    assert!(refused.0.unwrap_err().contains("42501"));

    nodes[2].kill9();
    let partial =
        sessions[0]("SET consistency = 'eventual'; SELECT count(*) > 0 FROM pg_stat_statements");
    assert!(
        partial.contains("WARNING 01000: the statistics of node") && partial.contains("\nt\n"),
        "{partial}"
    );
}

#[test]
fn scans_changes_and_transactions_are_counted() {
    let node = node();
    let mut run = connect(&node);
    run(
        "CREATE TABLE t (id int PRIMARY KEY, a int, b int); CREATE INDEX by_a ON t (a); CREATE INDEX unused ON t (b)",
    );
    run("INSERT INTO t SELECT n, n % 100, 0 FROM generate_series(1, 1000) n");
    run("ANALYZE t");
    run("SELECT pg_stat_reset()");
    for sql in [
        "SELECT * FROM t WHERE id = 1",
        "SELECT * FROM t WHERE id = 2",
        "SELECT * FROM t WHERE id = 5000",
        "SELECT * FROM t WHERE a = 7",
        "SELECT count(*) FROM t WHERE a + b = 7",
        "UPDATE t SET b = 1 WHERE id = 3",
        "BEGIN",
        "DELETE FROM t WHERE id = 4",
        "INSERT INTO t VALUES (2000, 0, 0)",
        "ROLLBACK",
        "SELECT 1; SELECT 2",
        "SELECT 1 / (id - 1) FROM t WHERE id = 1",
    ] {
        run(sql);
    }
    // The reset itself has committed too.
    let database = "SELECT xact_commit, xact_rollback, tup_inserted, tup_updated, tup_deleted \
                    FROM pg_stat_database WHERE datname = current_database()";
    assert_eq!(run(database), "8|2|1|1|1\nSELECT 1");
    let table = "SELECT seq_scan, seq_tup_read, idx_scan, idx_tup_fetch FROM pg_stat_user_tables";
    assert_eq!(run(table), "1|1000|7|15\nSELECT 1");
    let indexes =
        "SELECT indexrelname, idx_scan, idx_tup_read FROM pg_stat_user_indexes ORDER BY 1";
    assert_eq!(run(indexes), "by_a|1|10\nt_pkey|6|5\nunused|0|0\nSELECT 3");
}

#[tokio::test]
async fn a_portal_in_parts_is_one_call_and_passwords_are_not_shown() {
    let node = node();
    let (mut client, connection) =
        tokio_postgres::connect(&node.server().url(), tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let transaction = client.transaction().await.unwrap();
    transaction.batch_execute("SET log_min_duration_statement = 0").await.unwrap();
    let portal = transaction.bind("SELECT generate_series(1, $1)", &[&25i32]).await.unwrap();
    while !transaction.query_portal(&portal, 10).await.unwrap().is_empty() {
        transaction.batch_execute("ALTER ROLE shanghai PASSWORD 'secret'").await.unwrap();
        assert!(!node.request("GET /api/v1/sessions", &[], "").text().contains("secret"));
    }
    let log = node.log();
    assert!(log.matches("generate_series").count() == 4 && !log.contains("secret"), "{log}");
    let counted = "SELECT plans, calls, rows FROM pg_stat_statements \
                   WHERE query LIKE 'SELECT generate%' AND mean_exec_time = max_exec_time";
    let row = transaction.query_one(counted, &[]).await.unwrap();
    assert_eq!([0, 1, 2].map(|column| row.get::<_, i64>(column)), [1, 1, 25]);
}

#[test]
fn a_statement_that_always_times_out_is_the_heaviest() {
    let node = node();
    ask(&node.server(), "SET statement_timeout = '1s'\nSELECT pg_sleep(5)").0.unwrap_err();
    let failed = "SELECT calls, errors, total_error_time >= 1000 FROM pg_stat_statements WHERE query ~ 'pg_sleep'";
    assert_eq!(ask(&node.server(), failed).0.unwrap(), "0|1|t");
    let heaviest = node.request("GET /api/v1/statements?limit=1", &[], "").json();
    assert_eq!(heaviest["statements"][0]["query"], "SELECT pg_sleep($1)");
}
