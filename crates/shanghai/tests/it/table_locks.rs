//! Table locks between the sessions of three nodes, also while nodes stop, die and join.

use crate::binary;
use crate::consistency::{has_three_replicas, until};
use std::time::{Duration, Instant};
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, overtime, psql};
use tokio::task::JoinHandle;

const MODES: [&str; 8] = [
    "ACCESS SHARE",
    "ROW SHARE",
    "ROW EXCLUSIVE",
    "SHARE UPDATE EXCLUSIVE",
    "SHARE",
    "SHARE ROW EXCLUSIVE",
    "EXCLUSIVE",
    "ACCESS EXCLUSIVE",
];
/// PostgreSQL's manual, table 13.2.
const CONFLICTS: [&str; 8] = [
    ".......X", "......XX", "....XXXX", "...XXXXX", "..XX.XXX", "..XXXXXX", ".XXXXXXX", "XXXXXXXX",
];

/// Three nodes that know each other, with the tables `t`, `u`, `child` and `heap`.
fn cluster() -> Vec<NodeProcess> {
    cluster_with(&[])
}

fn cluster_with(flags: &[&str]) -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, flags);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    psql(
        &nodes[0].server(),
        "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE u (id int PRIMARY KEY, n int);
         CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t); CREATE TABLE heap (n int);
         INSERT INTO t VALUES (1, 0); INSERT INTO u VALUES (1, 0)",
    );
    for node in &nodes {
        let live = "SELECT count(*) FROM shanghai.nodes, t WHERE state = 'live'";
        until("three live nodes", &node.server(), live, |count| count == "3");
    }
    nodes
}

async fn connect(node: &NodeProcess) -> SimpleClient {
    SimpleClient::connect(&node.server()).await.expect("a connection")
}

/// The last line of the answer: a tag, or an error.
async fn say(client: &mut SimpleClient, sql: &str) -> String {
    let answer = tokio::time::timeout(overtime::LIMIT, client.query(sql)).await;
    let lines = answer.unwrap_or_else(|_| panic!("no answer to {sql}"));
    lines.expect("the node lives").pop().unwrap_or_default()
}

async fn run(client: &mut SimpleClient, sql: &str) {
    let answer = say(client, sql).await;
    assert!(!answer.starts_with("ERROR"), "{sql}: {answer}");
}

async fn fails(client: &mut SimpleClient, sql: &str, sqlstate: &str) {
    let answer = say(client, sql).await;
    assert!(answer.starts_with(&format!("ERROR {sqlstate}")), "{sql}: {answer}");
}

async fn rows(client: &mut SimpleClient, sql: &str) -> Vec<String> {
    let mut lines = client.query(sql).await.expect("the node lives");
    let tag = lines.pop().unwrap_or_default();
    assert!(tag.starts_with("SELECT"), "{sql}: {tag}");
    lines.retain(|line| !line.starts_with("WARNING"));
    lines
}

fn start(mut client: SimpleClient, sql: &'static str) -> JoinHandle<(SimpleClient, String)> {
    tokio::spawn(async move {
        let answer = say(&mut client, sql).await;
        (client, answer)
    })
}

/// Returns when `pg_locks` shows so many requests that are not granted.
pub async fn await_waiters(client: &mut SimpleClient, count: usize) {
    let deadline = Instant::now() + overtime::LIMIT;
    loop {
        let waits = rows(client, "SELECT locktype, mode FROM pg_locks WHERE NOT granted").await;
        if waits.len() == count {
            return;
        }
        assert!(Instant::now() < deadline, "never {count} waiters: {waits:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Makes the first node lead every range, so that the loss of another costs no row lock.
fn lead_all_at_first(nodes: &[NodeProcess]) {
    let server = nodes[0].server();
    let own = psql(&server, "SELECT node_id FROM shanghai.nodes WHERE is_local");
    for range in psql(&server, "SELECT range_id FROM shanghai.ranges").lines() {
        let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO {}", own.trim());
        until("a leader transfer", &server, &transfer, |_| true);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_pair_of_modes_conflicts_between_nodes_as_in_postgresql() {
    let nodes = cluster();
    let mut table = Vec::new();
    for (at, held) in MODES.into_iter().enumerate() {
        let mut holder = connect(&nodes[at % 3]).await;
        let mut other = connect(&nodes[(at + 1) % 3]).await;
        run(&mut holder, &format!("BEGIN; LOCK t IN {held} MODE NOWAIT")).await;
        let mut row = String::new();
        for wanted in MODES {
            let answer = say(&mut other, &format!("BEGIN; LOCK t IN {wanted} MODE NOWAIT")).await;
            row.push(match answer.as_str() {
                "LOCK TABLE" => '.',
                "ERROR 55P03: could not obtain lock on relation \"t\"" => 'X',
                _ => panic!("{wanted} beside {held}: {answer}"),
            });
            run(&mut other, "ROLLBACK").await;
        }
        assert_eq!(say(&mut holder, "COMMIT").await, "COMMIT");
        table.push(row);
    }
    assert_eq!(table, CONFLICTS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_change_waits_for_other_nodes_and_fails_no_transaction() {
    let nodes = cluster();
    let (mut writer, mut late) = (connect(&nodes[1]).await, connect(&nodes[2]).await);
    let (mut observer, mut idle) = (connect(&nodes[2]).await, connect(&nodes[1]).await);
    run(&mut writer, "BEGIN; UPDATE t SET n = 1; INSERT INTO heap VALUES (1)").await;
    // These two begin before the change, and come to its tables during and after it.
    run(&mut late, "BEGIN; UPDATE u SET n = 1").await;
    run(&mut idle, "BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO u VALUES (2, 0)").await;
    let changes = "CREATE INDEX by_n ON t (n); ALTER TABLE heap ADD COLUMN m int DEFAULT 7";
    let changing = start(connect(&nodes[0]).await, changes);
    await_waiters(&mut observer, 1).await;
    let locks = "SELECT granted, cardinality(pg_blocking_pids(pid)) FROM pg_locks
                 WHERE relation = 't'::regclass ORDER BY granted";
    assert_eq!(rows(&mut observer, locks).await, ["f|1", "t|0"]);
    let inserting = start(late, "INSERT INTO t VALUES (2, 2)");
    await_waiters(&mut observer, 2).await;
    assert_eq!(say(&mut writer, "COMMIT").await, "COMMIT");
    assert_eq!(changing.await.unwrap().1, "ALTER TABLE");
    let (mut late, inserted) = inserting.await.unwrap();
    assert_eq!(inserted, "INSERT 0 1");
    run(&mut late, "INSERT INTO heap VALUES (2); COMMIT").await;
    run(&mut idle, "INSERT INTO t VALUES (3, 3); COMMIT").await;
    let by_index = "SELECT count(*) FROM t WHERE n >= 0";
    assert!(
        observer.query(&format!("EXPLAIN {by_index}")).await.unwrap().concat().contains("by_n")
    );
    assert_eq!(rows(&mut observer, by_index).await, ["3"]);
    assert_eq!(rows(&mut observer, "SELECT n, m FROM heap ORDER BY n").await, ["1|7", "2|7"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timeouts_and_cancel_end_waits_for_the_tables_of_other_nodes() {
    let nodes = cluster();
    let (mut holder, mut observer) = (connect(&nodes[0]).await, connect(&nodes[2]).await);
    run(&mut holder, "BEGIN; ALTER TABLE t ADD COLUMN m int; SAVEPOINT s; LOCK heap").await;
    for sql in [
        "SELECT n FROM t WHERE id = 1",
        "UPDATE t SET n = 1",
        "INSERT INTO child VALUES (1, 1)",
        "INSERT INTO heap VALUES (1)",
        "SELECT 1; LOCK t IN SHARE MODE",
    ] {
        let mut waiter = connect(&nodes[1]).await;
        run(&mut waiter, "SET lock_timeout = 100").await;
        fails(&mut waiter, sql, "55P03").await;
        run(&mut waiter, "SET lock_timeout = 0; SET statement_timeout = 300").await;
        fails(&mut waiter, sql, "57014").await;
        let waiting = start(connect(&nodes[1]).await, sql);
        await_waiters(&mut observer, 1).await;
        run(&mut observer, "SELECT pg_cancel_backend(pid) FROM pg_locks WHERE NOT granted").await;
        assert!(waiting.await.unwrap().1.starts_with("ERROR 57014"), "{sql}");
    }
    run(&mut holder, "ROLLBACK TO s").await;
    run(&mut observer, "SET lock_timeout = 100; INSERT INTO heap VALUES (1)").await;
    run(&mut holder, "ROLLBACK; BEGIN; SELECT * FROM t").await;
    // A schema change that gives up leaves no place in the queues of other nodes.
    run(&mut observer, "SET lock_timeout = 1000").await;
    fails(&mut observer, "TRUNCATE t CASCADE", "55P03").await;
    run(&mut connect(&nodes[1]).await, "BEGIN; LOCK t IN ROW EXCLUSIVE MODE NOWAIT").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deadlock_across_nodes_fails_one_transaction() {
    let nodes = cluster();
    let mut observer = connect(&nodes[2]).await;
    // What each holds, and what each then asks for.
    for [first_has, second_has, first_wants, second_wants] in [
        ["SELECT * FROM t", "SELECT * FROM u", "LOCK u", "LOCK t"],
        ["LOCK t", "LOCK u", "SELECT * FROM u", "SELECT * FROM t"],
        ["SELECT * FROM t", "SELECT * FROM t", "LOCK t", "LOCK t"],
        ["UPDATE u SET n = 1", "SELECT * FROM t", "TRUNCATE t CASCADE", "UPDATE u SET n = 2"],
    ] {
        let (mut first, mut second) = (connect(&nodes[0]).await, connect(&nodes[1]).await);
        run(&mut first, &format!("BEGIN; {first_has}")).await;
        run(&mut second, &format!("BEGIN; {second_has}")).await;
        let waiting = start(first, first_wants);
        await_waiters(&mut observer, 1).await;
        fails(&mut second, second_wants, "40P01").await;
        let (mut first, answer) = waiting.await.unwrap();
        assert!(!answer.starts_with("ERROR"), "{first_wants}: {answer}");
        run(&mut first, "ROLLBACK").await;
    }
}

/// The counter is in another table, and is read without a row lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strong_locks_of_all_nodes_take_turns() {
    let nodes = cluster();
    psql(&nodes[0].server(), "ALTER TABLE u WITH (conflict_resolution = 'last_write_wins')");
    let mut counting = Vec::new();
    let levels = ["strong", "causal", "eventual", "eventual", "strong", "strong"];
    for (node, level) in nodes.iter().cycle().zip(levels) {
        let mut client = connect(node).await;
        run(&mut client, &format!("SET consistency = '{level}'")).await;
        counting.push(tokio::spawn(async move {
            for _ in 0..10 {
                run(&mut client, "BEGIN; LOCK t IN EXCLUSIVE MODE").await;
                let seen = rows(&mut client, "SELECT n FROM u").await.concat();
                run(&mut client, &format!("UPDATE u SET n = {seen} + 1; COMMIT")).await;
            }
        }));
    }
    futures::future::try_join_all(counting).await.expect("every transaction commits");
    assert_eq!(psql(&nodes[0].server(), "SELECT n FROM u").trim(), "60");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_locks_of_a_killed_node_go_away() {
    let mut nodes = cluster();
    lead_all_at_first(&nodes);
    let (mut holder, mut reader) = (connect(&nodes[2]).await, connect(&nodes[2]).await);
    run(&mut holder, "BEGIN; LOCK t").await;
    run(&mut reader, "BEGIN; SELECT * FROM u").await;
    let writing = start(connect(&nodes[1]).await, "UPDATE t SET n = 1");
    let changing = start(connect(&nodes[0]).await, "ALTER TABLE u ADD COLUMN m int");
    let mut survivor = connect(&nodes[1]).await;
    await_waiters(&mut survivor, 2).await;
    nodes[2].kill9();
    assert_eq!(writing.await.unwrap().1, "UPDATE 1");
    assert_eq!(changing.await.unwrap().1, "ALTER TABLE");
    run(&mut survivor, "BEGIN; LOCK t; UPDATE t SET n = 2").await;
    assert_eq!(say(&mut survivor, "COMMIT").await, "COMMIT");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_holder_whose_lock_has_lapsed_cannot_commit() {
    let nodes = cluster();
    lead_all_at_first(&nodes);
    let (mut holder, mut other) = (connect(&nodes[2]).await, connect(&nodes[0]).await);
    run(&mut holder, "BEGIN; LOCK t").await;
    nodes[2].pause();
    run(&mut other, "SELECT * FROM t").await;
    nodes[2].resume();
    until("the node is back", &nodes[2].server(), "SELECT n FROM u", |n| n == "0");
    let answer = say(&mut holder, "INSERT INTO heap VALUES (1); COMMIT").await;
    assert_eq!(answer, "ERROR 40001: could not serialize access because a table lock was lost");
    assert_eq!(rows(&mut other, "SELECT count(*) FROM heap").await, ["0"]);
}

/// The paused node misses the locks, and its transactions go on when it resumes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_that_a_lock_has_missed_wait_for_it_or_cannot_commit() {
    const LOST: &str = "ERROR 40001: could not serialize access because a table lock was lost";
    let nodes = cluster();
    lead_all_at_first(&nodes);
    let mut holder = connect(&nodes[0]).await;
    run(&mut holder, "CREATE TABLE log (n int)").await;
    let mut missed = Vec::new();
    for (statements, outcome) in [
        ("INSERT INTO heap VALUES (1)", LOST),
        ("LOCK heap IN ROW EXCLUSIVE MODE", LOST),
        ("SELECT * FROM u FOR KEY SHARE", LOST),
        ("SELECT * FROM u; INSERT INTO log VALUES (1)", LOST),
        ("SELECT * FROM heap; INSERT INTO log VALUES (2)", "COMMIT"),
        (
            "SAVEPOINT s; INSERT INTO heap VALUES (2); ROLLBACK TO s; INSERT INTO log VALUES (3)",
            "COMMIT",
        ),
        ("SELECT * FROM u", "COMMIT"),
    ] {
        let mut client = connect(&nodes[2]).await;
        run(&mut client, &format!("BEGIN; {statements}")).await;
        missed.push((client, statements, outcome));
    }
    let mut reader = connect(&nodes[2]).await;
    run(&mut reader, "BEGIN; SELECT * FROM u").await;
    nodes[2].pause();
    run(&mut holder, "BEGIN; LOCK u; UPDATE u SET n = 1 WHERE false; COMMIT").await;
    run(&mut holder, "BEGIN; LOCK heap IN SHARE MODE").await;
    nodes[2].resume();
    until("the node is back", &nodes[2].server(), "SELECT n FROM t", |n| n == "0");
    let mut late = connect(&nodes[2]).await;
    fails(&mut late, "SET lock_timeout = 300; INSERT INTO heap VALUES (3)", "55P03").await;
    run(&mut reader, "SELECT * FROM u").await;
    missed.push((reader, "two queries", LOST));
    for (mut client, statements, outcome) in missed {
        assert_eq!(say(&mut client, "COMMIT").await, outcome, "{statements}");
    }
    assert_eq!(rows(&mut holder, "SELECT count(*) FROM heap").await, ["0"]);
    assert_eq!(say(&mut holder, "COMMIT").await, "COMMIT");
    assert_eq!(rows(&mut holder, "SELECT n FROM log ORDER BY n").await, ["2", "3"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_restarts_or_joins_heeds_a_lock_and_does_not_fail_its_holder() {
    let mut nodes = cluster();
    lead_all_at_first(&nodes);
    let mut holder = connect(&nodes[0]).await;
    run(&mut holder, "BEGIN; LOCK t; UPDATE t SET n = 1").await;
    assert!(nodes[2].terminate(overtime::LIMIT).success());
    nodes[2].start();
    nodes.push(NodeProcess::new(binary(), vec![nodes[0].rpc_port], &[]));
    nodes[3].start();
    for node in &mut nodes[2..] {
        node.wait_ready();
        let mut client = connect(node).await;
        run(&mut client, "SET lock_timeout = 100").await;
        fails(&mut client, "INSERT INTO t VALUES (2, 2)", "55P03").await;
        assert_eq!(rows(&mut client, "SELECT n FROM u").await, ["0"]);
    }
    assert_eq!(say(&mut holder, "COMMIT").await, "COMMIT");
    assert_eq!(psql(&nodes[2].server(), "SELECT n FROM t").trim(), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordinary_statements_make_no_call_for_table_locks() {
    let nodes = cluster();
    let calls = || nodes[1].metric("shanghai_peer_call_duration_seconds_count{service=\"sql\"}");
    let mut client = connect(&nodes[1]).await;
    let before = calls();
    for id in 2..30 {
        run(&mut client, &format!("INSERT INTO t VALUES ({id}, 0)")).await;
        run(&mut client, "BEGIN; LOCK u IN ROW EXCLUSIVE MODE; SELECT * FROM t FOR UPDATE").await;
        run(&mut client, &format!("INSERT INTO child VALUES ({id}, {id}); COMMIT")).await;
    }
    assert_eq!(calls(), before);
    run(&mut client, "BEGIN; LOCK t; COMMIT").await;
    assert!(calls() > before);
}

/// Runs `statement` on a node that is paused while another one runs `change`, and returns its answer. The statement must stop at
/// advisory lock 1, and is not retried.
async fn answer_after_missed_change(setup: &str, statement: &'static str, change: &str) -> String {
    let nodes = cluster();
    lead_all_at_first(&nodes);
    let (mut changer, mut missed) = (connect(&nodes[0]).await, connect(&nodes[2]).await);
    run(&mut changer, setup).await;
    run(&mut changer, "SELECT pg_advisory_lock(1)").await;
    run(&mut missed, "BEGIN; SELECT * FROM u").await;
    let running = start(missed, statement);
    await_waiters(&mut changer, 1).await;
    nodes[2].pause();
    run(&mut changer, change).await;
    nodes[2].resume();
    until("the node is back", &nodes[2].server(), "SELECT n FROM u", |n| n == "0");
    run(&mut changer, "SELECT pg_advisory_unlock(1)").await;
    running.await.unwrap().1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trigger_gets_no_row_of_columns_that_have_changed() {
    let answer = answer_after_missed_change(
        "CREATE TABLE w (a int, b int); INSERT INTO w VALUES (1, 1);
         CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.a := 2; RETURN NEW; END';
         CREATE TRIGGER keeps BEFORE INSERT ON w FOR EACH ROW EXECUTE FUNCTION keep()",
        "INSERT INTO w VALUES ((pg_advisory_xact_lock(1) IS NULL)::int, 2)",
        "ALTER TABLE w DROP b",
    )
    .await;
    assert_eq!(answer, "ERROR 40001: could not serialize access because a table lock was lost");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trigger_returns_no_row_of_columns_that_have_changed() {
    let answer = answer_after_missed_change(
        "CREATE TABLE w (a int, b int);
         CREATE FUNCTION swap() RETURNS trigger LANGUAGE plpgsql
         AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN ROW(2)::w; END';
         CREATE TRIGGER swaps BEFORE INSERT ON w FOR EACH ROW EXECUTE FUNCTION swap()",
        "INSERT INTO w VALUES (1, 2)",
        "ALTER TABLE w DROP b",
    )
    .await;
    assert_eq!(answer, "ERROR 40001: could not serialize access because a table lock was lost");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_build_does_not_take_another_index_for_duplicates() {
    let answer = answer_after_missed_change(
        "CREATE TABLE w (a int); INSERT INTO w VALUES (1);
         CREATE FUNCTION gate(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql
         AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN true; END'",
        "CREATE INDEX late ON w (a) WHERE gate(a)",
        "CREATE INDEX early ON w (a)",
    )
    .await;
    assert_eq!(answer, "ERROR 40001: could not serialize access because a table lock was lost");
}
