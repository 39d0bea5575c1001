//! A build that fails leaves nothing, and one that loses a node goes on.

use super::{BY_A, Client, LAST_JOB, Running, STATE, cluster, open_writer};

const CREATE: &str = "CREATE INDEX CONCURRENTLY i ON t (a)";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_build_leaves_no_index() {
    let (nodes, mut client) = cluster(300).await;
    client.run("UPDATE t SET u = 1 WHERE id = 300").await;
    for (sql, sqlstate) in [
        ("CREATE UNIQUE INDEX CONCURRENTLY i ON t (u)", "23505"),
        ("CREATE INDEX CONCURRENTLY i ON t ((1 / (id - 250)))", "22012"),
    ] {
        client.fails(sql, sqlstate).await;
        assert_eq!([client.run(STATE).await, client.run(LAST_JOB).await], ["", "failed"], "{sql}");
    }

    let mut writer = open_writer(&nodes[2]).await;
    client.run("SET lock_timeout = '200ms'").await;
    client.fails(CREATE, "55P03").await;
    client.run("RESET lock_timeout").await;
    assert_eq!(client.run(STATE).await, "");
    for (signal, error) in [("cancel", "ERROR 57014"), ("terminate", "FATAL 57P01")] {
        let build = Running::on(&nodes[0], CREATE).await;
        client.until(STATE, "f|f").await;
        client.run(&format!("SELECT pg_{signal}_backend({})", build.pid)).await;
        build.ends_with(error).await;
        client.until(LAST_JOB, "cancelled").await;
        assert_eq!(client.run(STATE).await, "");
    }

    let build = Running::on(&nodes[0], CREATE).await;
    client.until(STATE, "f|f").await;
    writer.run("DROP TABLE t").await;
    writer.run("COMMIT").await;
    build.ends_with("ERROR 42704").await;
    assert_eq!([client.run(STATE).await, client.run(LAST_JOB).await], ["", "failed"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_finishes_the_build_of_a_killed_one() {
    let (mut nodes, mut client) = cluster(2000).await;
    client.run("ALTER SYSTEM SET job_bytes_per_second = 10000").await;
    Client::of(&nodes[0])
        .await
        .until("SELECT current_setting('job_bytes_per_second')", "10000B")
        .await;
    let _build = Running::on(&nodes[0], CREATE).await;
    client.until("SELECT progress > 0.2 FROM shanghai.jobs", "t").await;
    let first = client.run("SELECT node_id FROM shanghai.jobs").await;
    nodes[0].kill9();
    // Also waits for the ranges that have lost their leader.
    client.until("SELECT count(*) FROM t", "2000").await;
    assert_eq!(client.run(STATE).await, "t|f");
    client.run("ALTER SYSTEM RESET job_bytes_per_second").await;
    client.run("UPDATE t SET a = a + 1 WHERE id % 100 = 0").await;
    client.until(LAST_JOB, "succeeded").await;
    assert_ne!(client.run("SELECT node_id FROM shanghai.jobs").await, first);
    client.agrees("t", "i", BY_A).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_of_a_silent_node_cannot_commit_without_its_entries() {
    let (nodes, mut client) = cluster(10).await;
    // An insert into a table without keys takes no lock that it could lose meanwhile.
    client.run("CREATE TABLE log AS SELECT * FROM t").await;
    let mut writer = Client::of(&nodes[2]).await;
    writer.run("BEGIN; INSERT INTO log VALUES (11, 11, 11)").await;
    nodes[2].pause();
    client.until("SELECT (SELECT count(*) FROM log), count(*) FROM t", "10|10").await;
    client.run("CREATE INDEX CONCURRENTLY i ON log (a)").await;
    nodes[2].resume();
    writer.fails("COMMIT", "40001").await;
    client.agrees("log", "i", BY_A).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_that_wants_the_advisory_lock_of_the_building_session_is_in_a_deadlock() {
    let (nodes, mut client) = cluster(10).await;
    let mut writer = open_writer(&nodes[2]).await;
    client.run("SELECT pg_advisory_lock(1)").await;
    let both = async {
        tokio::join!(client.run(CREATE), writer.fails("SELECT pg_advisory_lock(1)", "40P01"))
    };
    tokio::time::timeout(testkit::overtime::LIMIT, both).await.expect("the deadlock is found");
    assert_eq!(client.run(STATE).await, "t|t");
}
