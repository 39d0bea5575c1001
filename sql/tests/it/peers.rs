//! Sessions of other nodes: seen, cancelled and ended from each.

use crate::harness::{Database, until};
use crate::locks::waiting;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread")]
async fn who_blocks_whom_is_seen_and_ended_from_any_node() {
    let nodes = Database::cluster::<3>();
    let mut blocker = nodes[0].connect().await;
    let waiter = nodes[1].connect().await;
    let mut watch = nodes[2].connect().await;
    let (holds, waits) = (blocker.session.backend_key().0, waiter.session.backend_key().0);
    blocker.run("create table t (id int primary key); insert into t values (1)").await;
    blocker.expect(&[("begin", "BEGIN"), ("delete from t", "DELETE 1")]).await;
    let waiter = waiting(&nodes[2], waiter, "delete from t").await;
    let blocked = "select pid, pid >> 22, pg_blocking_pids(pid) from pg_stat_activity \
                   where wait_event_type = 'Lock'";
    assert_eq!(watch.run(blocked).await, format!("{waits}|2|{{{holds}}}\nSELECT 1"));
    let locks = "select pid, granted from pg_locks where locktype = 'transactionid' order by pid";
    assert_eq!(watch.run(locks).await, format!("{holds}|t\n{waits}|f\nSELECT 2"));

    let end = format!("select pg_terminate_backend({holds})");
    assert_eq!(watch.run(&end).await, "t\nSELECT 1");
    // The wire closes a session that is told to end.
    let told = tokio::time::timeout(PATIENCE, blocker.session.core().called(false)).await;
    told.expect("the blocker is told");
    blocker.session.close().await;
    assert_eq!(waiter.await.unwrap().1, "DELETE 1");
}

#[tokio::test]
async fn locks_on_many_tables_take_few_calls_and_still_wait_for_other_nodes() {
    const PARTITIONS: usize = 100;
    let nodes = Database::cluster::<2>();
    let (mut changer, mut writer) = (nodes[0].connect().await, nodes[1].connect().await);
    changer.run("begin; create table t (id int, v int) partition by list (id)").await;
    for id in 0..PARTITIONS {
        let create = format!("create table p{id} partition of t for values in ({id})");
        changer
            .expect(&[
                (&create, "CREATE TABLE"),
                (&format!("create index on p{id} (id)"), "CREATE INDEX"),
            ])
            .await;
    }
    changer.expect(&[("commit", "COMMIT"), ("create index on t (v)", "CREATE INDEX")]).await;
    let count = nodes[0].calls("sql") + nodes[1].calls("sql");
    println!("{count} calls");
    assert!((1..PARTITIONS).contains(&count), "{count} calls");

    writer.expect(&[("begin", "BEGIN"), ("insert into p50 values (50, 0)", "INSERT 0 1")]).await;
    let check = waiting(&nodes[0], changer, "alter table t add check (v > 0)").await;
    // The change holds no partition after the one that it waits for.
    writer.expect(&[("insert into p70 values (70, 1)", "INSERT 0 1"), ("commit", "COMMIT")]).await;
    let answer = check.await.unwrap().1;
    assert!(answer.starts_with("ERROR 23514") && answer.contains("p50"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_request_may_come_to_any_node() {
    let nodes = Database::cluster::<2>();
    let mut client = nodes[1].connect().await;
    let (pid, secret) = client.session.backend_key();
    let running = tokio::spawn(async move { client.run("select pg_sleep(30)").await });
    // A request that arrives before the statement cancels nothing.
    let mut observer = nodes[0].connect().await;
    let state = format!("select state from pg_stat_activity where pid = {pid}");
    while !observer.run(&state).await.starts_with("active") {
        assert!(!running.is_finished(), "the statement is never shown as active");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    nodes[0].server.cancel(pid, secret ^ 1).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(!running.is_finished(), "a stranger cancelled it");
    nodes[0].server.cancel(pid, secret).await;
    assert_eq!(running.await.unwrap(), "ERROR 57014: canceling statement due to user request");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_does_not_answer_is_named_once_a_statement() {
    let nodes = Database::cluster::<2>();
    nodes[1].kill();
    let mut c = nodes[0].connect().await;
    c.expect(&[
        (
            "select pid = pg_backend_pid(), pg_blocking_pids(pid) from pg_stat_activity",
            "t|{}\nSELECT 1\nWARNING: the sessions of node 2 are not shown: 127.0.0.1:2 is unreachable: cut off",
        ),
        (
            "select pg_cancel_backend((2 << 22) + 1)",
            "f\nSELECT 1\nWARNING: could not send signal to process 8388609: 127.0.0.1:2 is unreachable: cut off",
        ),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_are_shown_wherever_their_replicas_are() {
    let nodes = Database::cluster::<4>();
    nodes[3].kill();
    let mut c = nodes[1].connect().await;
    c.expect(&[
        (
            "select range_id, leader_node from shanghai.ranges where range_id < 3 order by 1",
            "1|1\n2|1\nSELECT 2",
        ),
        ("select node_id, ranges = leaders from shanghai.nodes where ranges > 0", "1|t\nSELECT 1"),
        ("alter system set rebalance_replicas = on", "ALTER SYSTEM"),
        (
            "create table t (id int primary key) with (replica_localities = 'node=3')",
            "CREATE TABLE",
        ),
    ])
    .await;
    let of_table = "select leader_node, voters from shanghai.ranges where table_name = 't'";
    let of_node = "select from shanghai.nodes where node_id = 3 and ranges > 0 and leaders > 0";
    for node in &nodes[..3] {
        until("the table's range is shown on node 3", async || {
            let mut c = node.connect().await;
            c.run(of_table).await == "3|{3}\nSELECT 1" && c.run(of_node).await == "\nSELECT 1"
        })
        .await;
    }
}
