//! Routines on real nodes: waits, retries, notices and consistency levels.

use crate::consistency::{has_three_replicas, replica_lag, until};
use crate::{binary, node};
use std::time::Instant;
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, Server, overtime, psql};
use tokio::task::JoinHandle;

const SCHEMA: &str = "
    CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0); CREATE TABLE log (n int);
    CREATE FUNCTION bump(says bool) RETURNS int LANGUAGE plpgsql AS $$
    BEGIN
        IF says THEN RAISE NOTICE 'bumping'; END IF;
        INSERT INTO log VALUES (1);
        UPDATE t SET n = n + 1 WHERE id = 1;
        RETURN (SELECT n FROM t);
    END $$;
    CREATE FUNCTION peek() RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT n FROM t); END'";

/// Runs `statements` at once, each on a connection of its own, while a transaction that adds 10 holds the row.
/// `meanwhile` runs when all of them wait.
async fn behind_a_writer(
    server: &Server,
    statements: &[&str],
    meanwhile: impl FnOnce(),
) -> Vec<String> {
    let mut writer = SimpleClient::connect(server).await.unwrap();
    writer.query("BEGIN; UPDATE t SET n = n + 10").await.unwrap();
    let mut waiters: Vec<JoinHandle<String>> = Vec::new();
    for sql in statements {
        let (mut client, sql) = (SimpleClient::connect(server).await.unwrap(), sql.to_string());
        waiters.push(tokio::spawn(async move { client.query(&sql).await.unwrap().join("\n") }));
    }
    let waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted";
    until("all wait", server, waiting, |count| count == statements.len().to_string());
    meanwhile();
    writer.query("COMMIT").await.unwrap();
    let mut answers = Vec::new();
    for waiter in waiters {
        answers.push(waiter.await.unwrap());
    }
    answers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_function_holds_no_thread() {
    let node = node();
    psql(&node.server(), SCHEMA);
    let threads = || std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().count();
    let before = threads();
    let calls = [
        "SELECT bump(false)",
        "SELECT * FROM bump(false)",
        "DO 'BEGIN PERFORM 1 + bump(false); END'",
    ];
    behind_a_writer(&node.server(), &calls.repeat(40), || {
        assert!(threads() < before + 30, "{}", threads())
    })
    .await;
    assert_eq!(psql(&node.server(), "SELECT peek()").trim(), "130");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_volatile_function_sees_what_was_committed_during_its_statement() {
    let node = node();
    psql(&node.server(), SCHEMA);
    let answers = behind_a_writer(&node.server(), &["SELECT bump(false), peek()"], || ()).await;
    assert_eq!(answers, ["11|0\nSELECT 1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_is_not_retried_after_a_notice_or_a_commit() {
    let node = node();
    let server = node.server();
    psql(&server, SCHEMA);
    psql(&server, "ALTER SYSTEM SET default_transaction_isolation = 'repeatable read'");
    let commits = "DO 'BEGIN INSERT INTO log VALUES (100); COMMIT; PERFORM bump(false); END'";
    let answers =
        behind_a_writer(&server, &["SELECT bump(false)", "SELECT bump(true)", commits], || ())
            .await;
    assert_eq!(answers[0], "11\nSELECT 1");
    assert_eq!(answers[1].matches("bumping").count(), 1, "{answers:?}");
    assert!(answers[1..].iter().all(|answer| answer.contains("ERROR 40001")), "{answers:?}");
    assert_eq!(psql(&server, "SELECT sum(n) FROM log").trim(), "101");
}

#[test]
fn a_function_reads_at_its_callers_level_and_the_receipt_covers_it() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    psql(&nodes[0].server(), SCHEMA);
    let server = nodes[2].server();
    assert_eq!(psql(&server, "SET consistency = causal; SELECT bump(false)").trim(), "1");

    let weaker = "CREATE FUNCTION weaker() RETURNS int LANGUAGE sql SET consistency = eventual AS 'SELECT n FROM t'";
    psql(&server, weaker);
    until("the receipt is weaker", &server, "SELECT weaker(); SHOW last_guarantee", |said| {
        said.contains("asked=strong served=eventual")
    });

    let read = "SET consistency = eventual; SELECT peek()";
    // A routine needs a snapshot after the last schema change, and an answer alone may have come from the leaders.
    let changed = Instant::now();
    overtime::blocking_until(|| changed.elapsed().as_secs_f64() > replica_lag(&nodes[2]));
    nodes[..2].iter_mut().for_each(NodeProcess::kill9);
    until("it reads without a majority", &server, read, |n| n == "1");
    let receipt = psql(&server, &format!("{read}; SHOW last_guarantee"));
    assert!(receipt.contains("asked=eventual served=eventual"), "{receipt}");
}

#[test]
fn sql_functions_are_inlined_into_an_index_scan() {
    let node = node();
    psql(
        &node.server(),
        "CREATE TABLE t (id int PRIMARY KEY, n int);
         CREATE FUNCTION is_seven(k int) RETURNS bool IMMUTABLE RETURN k = 7;
         CREATE FUNCTION all_rows() RETURNS SETOF t LANGUAGE sql STABLE AS 'SELECT * FROM t'",
    );
    let plan = psql(&node.server(), "EXPLAIN SELECT n FROM all_rows() WHERE is_seven(id)");
    assert!(plan.contains("Index Cond: (id = 7)"), "{plan}");
}
