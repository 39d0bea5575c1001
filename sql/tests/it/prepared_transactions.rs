//! Prepared transactions across sessions and nodes. `tests/slt/prepared_transactions.slt` has what one session shows.

use crate::harness::{Client, Database};
use std::time::Duration;

const TIMED_OUT: &str = "ERROR 55P03: canceling statement due to lock timeout";

async fn succeed(client: &mut Client, statements: &[&str]) {
    for sql in statements {
        let answer = client.run(sql).await;
        assert!(!answer.contains("ERROR"), "{sql}: {answer}");
    }
}

/// Its insert locks no row, because the table has no key.
async fn prepare_insert(db: &Database) {
    let statements = [
        "create table t (v int) with (replication_factor = 3)",
        "begin",
        "insert into t values (7)",
        "prepare transaction 'p'",
    ];
    succeed(&mut db.connect().await, &statements).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_locks_outlive_a_restart() {
    let db = Database::new();
    prepare_insert(&db).await;
    let db = db.restart();
    let mut client = db.connect().await;
    client
        .expect(&[
            ("set lock_timeout = 200", "SET"),
            ("select count(*) from t", "0\nSELECT 1"),
            ("truncate t", TIMED_OUT),
            ("drop table t", TIMED_OUT),
            ("create index on t (v)", TIMED_OUT),
            ("commit prepared 'p'", "COMMIT PREPARED"),
            ("select v from t", "7\nSELECT 1"),
            ("drop table t", "DROP TABLE"),
        ])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_that_another_node_builds_has_the_prepared_row() {
    for create in ["create unique index on t (v)", "create unique index concurrently on t (v)"] {
        let [first, second, third] = Database::cluster();
        prepare_insert(&first).await;
        let mut builder = second.connect().await;
        let build = tokio::spawn(async move { builder.run(create).await });
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!build.is_finished(), "{create} has not waited");
        let mut client = third.connect().await;
        client.expect(&[("commit prepared 'p'", "COMMIT PREPARED")]).await;
        assert_eq!(build.await.unwrap(), "CREATE INDEX");
        let duplicate = client.run("insert into t values (7)").await;
        assert!(duplicate.starts_with("ERROR 23505"), "{create}: {duplicate}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_belongs_to_its_database() {
    let db = Database::new();
    let mut outside = db.connect().await;
    succeed(&mut outside, &["create database other"]).await;
    let mut inside = db.connect_with("other", "").await.unwrap();
    succeed(&mut inside, &["begin", "prepare transaction 'p'"]).await;
    let in_use = "ERROR 55006: database \"other\" is being accessed by other users \
        [There is 1 prepared transaction using the database.]";
    outside
        .expect(&[
            (
                "commit prepared 'p'",
                "ERROR 0A000: prepared transaction belongs to another database",
            ),
            ("drop database other with (force)", in_use),
        ])
        .await;
    inside.expect(&[("rollback prepared 'p'", "ROLLBACK PREPARED")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_kept_is_refused_and_rolled_back() {
    let db = Database::new();
    let mut client = db.connect().await;
    succeed(&mut client, &["create table t (v int)"]).await;
    for (sql, reason) in [
        ("set transaction isolation level serializable", "is SERIALIZABLE"),
        ("create table u (v int)", "has changed the schema"),
        ("lock t in share mode", "holds a table lock stronger than ROW EXCLUSIVE"),
        ("select pg_advisory_xact_lock(1)", "holds transaction-level advisory locks"),
    ] {
        succeed(&mut client, &["begin", sql, "insert into t values (1)"]).await;
        let refusal = format!("ERROR 0A000: cannot PREPARE a transaction that {reason}");
        assert_eq!(client.run("prepare transaction 'p'").await, refusal);
        client.expect(&[("select count(*) from t", "0\nSELECT 1")]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_prepares_no_write_that_one_lost_node_would_strand() {
    let [first, _second, _third] = Database::cluster();
    let mut client = first.connect().await;
    let create = "create table t (v int) with (replication_factor = 1)";
    succeed(&mut client, &[create, "begin", "insert into t values (1)"]).await;
    let refusal =
        "ERROR 0A000: cannot PREPARE a transaction that writes or locks rows with one replica";
    assert_eq!(client.run("prepare transaction 'p'").await, refusal);
    let reader = ["begin", "select * from t", "prepare transaction 'p'", "commit prepared 'p'"];
    succeed(&mut client, &reader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sequence_cannot_restart_under_a_prepared_transaction() {
    let mut client = Database::new().connect().await;
    let setup = [
        "create table t (id serial) with (replication_factor = 3)",
        "begin",
        "insert into t default values",
        "prepare transaction 'p'",
    ];
    succeed(&mut client, &setup).await;
    client.run("set lock_timeout = 200").await;
    let refused = client.run("alter sequence t_id_seq restart").await;
    assert!(refused.contains("ERROR"), "{refused}");
    client.expect(&[("select nextval('t_id_seq')", "2\nSELECT 1")]).await;
    succeed(&mut client, &["commit prepared 'p'", "alter sequence t_id_seq restart"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_can_be_lowered_to_zero() {
    let db = Database::new();
    prepare_insert(&db).await;
    let mut client = db.connect().await;
    for (limit, expected) in [(1, "ERROR 53200"), (2, "PREPARE TRANSACTION"), (0, "ERROR 55000")] {
        let set = format!("alter system set max_prepared_transactions = {limit}");
        succeed(&mut client, &[&set, "begin", "insert into t values (1)"]).await;
        let answer = client.run(&format!("prepare transaction 'at {limit}'")).await;
        assert!(answer.starts_with(expected), "{limit}: {answer}");
    }
    assert!(client.run("set max_prepared_transactions = 5").await.starts_with("ERROR 55P02"));
    succeed(&mut client, &["commit prepared 'p'", "rollback prepared 'at 2'"]).await;
    client.expect(&[("select v from t", "7\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_waits_until_every_node_obeys_it() {
    let db = Database::with(|options| options.cluster_version = 8);
    let answer = db.connect().await.run("alter system set max_prepared_transactions = 0").await;
    assert!(answer.starts_with("ERROR 55000"), "{answer}");
}
