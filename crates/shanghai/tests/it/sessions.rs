//! Sessions of one node as the others show them, and end them.

use crate::consistency::{ask, until};
use crate::{binary, node};
use std::time::Duration;
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, Server};
use tokio::net::{TcpListener, TcpStream};
use tokio_postgres::NoTls;
use tokio_postgres::error::SqlState;

const PATIENCE: Duration = Duration::from_secs(20);

async fn run(client: &mut SimpleClient, sql: &str) -> Vec<String> {
    client.query(sql).await.expect("the node lives")
}

/// Sends every connection to another one of the nodes, in turn; its port.
pub async fn balance(nodes: &[Server]) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("it listens").port();
    let ports: Vec<u16> = nodes.iter().map(|node| node.port).collect();
    tokio::spawn(async move {
        for port in ports.into_iter().cycle() {
            let (mut client, _) = listener.accept().await.expect("a client");
            let mut node = TcpStream::connect(("127.0.0.1", port)).await.expect("a node");
            tokio::spawn(async move {
                // Either side may go when it likes.
                let _ = tokio::io::copy_bidirectional(&mut client, &mut node).await;
            });
        }
    });
    port
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocker_is_found_and_ended_and_a_query_cancelled_by_way_of_other_nodes() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<Server> = nodes.iter().map(NodeProcess::server).collect();
    let mut waiter = SimpleClient::connect(&servers[0]).await.expect("a connection");
    let mut blocker = SimpleClient::connect(&servers[1]).await.expect("a connection");
    let pid = "SELECT pg_backend_pid()";
    let waits = run(&mut waiter, pid).await.swap_remove(0);
    let holds = run(&mut blocker, pid).await.swap_remove(0);
    run(&mut blocker, "CREATE TABLE t (id int PRIMARY KEY, n int)").await;
    run(&mut blocker, "INSERT INTO t VALUES (1, 10)").await;
    run(&mut blocker, "BEGIN").await;
    assert_eq!(run(&mut blocker, "UPDATE t SET n = 20").await, ["UPDATE 1"]);
    let waiting =
        tokio::spawn(async move { run(&mut waiter, "UPDATE t SET n = n + 1 WHERE id = 1").await });

    let third = &servers[2];
    let blocking = format!("SELECT pg_blocking_pids({waits})");
    until("it is known who blocks", third, &blocking, |pids| pids == format!("{{{holds}}}"));
    let locks = format!(
        "SELECT bool_or(pid = {holds} AND granted), bool_or(pid = {waits} AND NOT granted) \
         FROM pg_locks WHERE locktype = 'transactionid'"
    );
    until("both are in pg_locks", third, &locks, |both| both == "t|t");
    assert!(!waiting.is_finished(), "nobody has ended the blocker yet");
    let ended = ask(third, &format!("SELECT pg_terminate_backend({holds})")).0;
    assert_eq!(ended.as_deref(), Ok("t"));
    let updated = tokio::time::timeout(PATIENCE, waiting).await.expect("goes on").unwrap();
    assert_eq!(updated, ["UPDATE 1"]);
    assert_eq!(ask(third, "SELECT n FROM t").0.as_deref(), Ok("11"), "rolled back, then updated");

    // The session is on the first node, its cancel request comes to the second.
    let port = balance(&servers[..2]).await;
    let balanced = Server { port, ..servers[0].clone() };
    let (client, connection) = tokio_postgres::connect(&balanced.url(), NoTls).await.unwrap();
    tokio::spawn(connection);
    let cancel = client.cancel_token();
    let running = tokio::spawn(async move { client.batch_execute("SELECT pg_sleep(60)").await });
    let runs = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%' \
                AND state = 'active'";
    until("the query runs", third, runs, |count| count == "1");
    cancel.cancel_query(NoTls).await.expect("sent");
    let cancelled = tokio::time::timeout(PATIENCE, running).await.expect("it ends").unwrap();
    let error = cancelled.expect_err("cancelled");
    assert_eq!(error.code(), Some(&SqlState::QUERY_CANCELED), "{error:?}");
}

/// FETCH and EXECUTE have the columns of what they name.
#[tokio::test(flavor = "multi_thread")]
async fn rows_of_cursors_and_prepared_statements_are_described() {
    let node = node();
    let (client, connection) = tokio_postgres::connect(&node.server().url(), NoTls).await.unwrap();
    tokio::spawn(connection);
    client
        .batch_execute(
            "PREPARE p AS SELECT 2 AS a, 'y'::text AS b;
             BEGIN; DECLARE c CURSOR FOR SELECT 1 AS a, 'x'::text AS b",
        )
        .await
        .unwrap();
    for (statement, a, b) in [("FETCH c", 1, "x"), ("EXECUTE p", 2, "y")] {
        let row = client.query_one(statement, &[]).await.unwrap();
        assert_eq!((row.get::<_, i32>("a"), row.get::<_, &str>("b")), (a, b), "{statement}");
    }
}

/// Running its statement again would give nothing back.
#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_through_a_lock_of_the_session_is_told_at_once() {
    let node = node();
    let mut a = SimpleClient::connect(&node.server()).await.expect("a connection");
    let mut b = SimpleClient::connect(&node.server()).await.expect("a connection");
    run(&mut a, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)").await;
    run(&mut a, "SELECT pg_advisory_lock(1)").await;
    run(&mut b, "BEGIN; UPDATE t SET n = 1").await;
    let waiting = tokio::spawn(async move { run(&mut b, "SELECT pg_advisory_lock(1)").await });
    let waiters = "SELECT count(*) FROM pg_locks WHERE NOT granted";
    until("it waits", &node.server(), waiters, |count| count == "1");
    let told =
        tokio::time::timeout(Duration::from_secs(3), run(&mut a, "UPDATE t SET n = 2")).await;
    assert_eq!(told.expect("in time"), ["ERROR 40P01: deadlock detected"]);
    waiting.abort();
}

/// Also where SQL finds the conflict and not a leader, and where rows have been sent before it.
#[tokio::test(flavor = "multi_thread")]
async fn a_serialization_failure_names_the_table_the_key_and_the_other() {
    let node = node();
    let mut other = SimpleClient::connect(&node.server()).await.expect("a connection");
    run(&mut other, "CREATE TABLE t (id int PRIMARY KEY, n int)").await;
    run(&mut other, "INSERT INTO t SELECT generate_series(1, 3000), 0").await;
    let (client, connection) = tokio_postgres::connect(&node.server().url(), NoTls).await.unwrap();
    tokio::spawn(connection);
    for (id, change, refused) in [
        (0, "INSERT INTO t VALUES (0, 1)", "INSERT INTO t VALUES (0, 2)"),
        (1, "UPDATE t SET n = 1 WHERE id = 1", "DELETE FROM t WHERE id = 1"),
        (2500, "UPDATE t SET n = 1 WHERE id = 2500", "SELECT * FROM t WHERE id > 1 FOR UPDATE"),
    ] {
        let look = "ROLLBACK; BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT FROM t WHERE id = 0";
        client.batch_execute(look).await.unwrap();
        let by = run(&mut other, &format!("SELECT txid_current(); {change}")).await.swap_remove(0);
        let error = client.batch_execute(refused).await.expect_err(refused);
        let said = format!("Key (id)=({id}) of table \"t\" was changed by transaction {by}.");
        assert_eq!(error.as_db_error().and_then(|error| error.detail()), Some(said.as_str()));
    }
}

/// No conversation: PostgreSQL 15 commits both.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_read_while_read_only_counts_against_write_skew() {
    let node = node();
    let mut a = SimpleClient::connect(&node.server()).await.expect("a connection");
    let mut b = SimpleClient::connect(&node.server()).await.expect("a connection");
    run(&mut a, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 1)")
        .await;
    let look = "SAVEPOINT s; SET TRANSACTION READ ONLY; SELECT sum(n) FROM t; RELEASE s";
    for (client, id) in [(&mut a, 1), (&mut b, 2)] {
        run(client, &format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {look}")).await;
        assert_eq!(run(client, &format!("UPDATE t SET n = 0 WHERE id = {id}")).await, ["UPDATE 1"]);
    }
    assert_eq!(run(&mut a, "COMMIT").await, ["COMMIT"]);
    let refused = run(&mut b, "COMMIT").await;
    assert!(refused[0].starts_with("ERROR 40001"), "{refused:?}");
}
