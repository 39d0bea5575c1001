//! Single-row statements take the store's fast paths, and fall back when they would have to wait.

use crate::harness::{Client, Database};
use testkit::FastPaths;

const READ: &str = "select n from t where id = 1";
const UPDATE: &str = "update t set n = n + 1 where id = 1";

async fn with_one_row() -> (Database, Client) {
    let db = Database::new();
    let mut client = db.connect().await;
    client.run("create table t (id int primary key, n int)").await;
    client.run("insert into t values (1, 10)").await;
    db.kv.take_fast_paths();
    (db, client)
}

#[tokio::test]
async fn read_by_key_needs_no_transaction() {
    let (db, mut client) = with_one_row().await;
    assert_eq!(client.run(READ).await, "10\nSELECT 1");
    assert_eq!(db.kv.take_fast_paths(), FastPaths { store_try_get: 1, ..FastPaths::default() });

    // Ordinary execution, as after a `try_get` that would have had to wait.
    let prepared = client.session.prepare(READ, &[]).await.unwrap();
    client.session.execute_simple(&prepared, Vec::new()).await.unwrap();
    assert_eq!(db.kv.take_fast_paths(), FastPaths { store_get: 1, ..FastPaths::default() });
}

#[tokio::test]
async fn block_updates_and_reads_its_row_on_the_fast_paths() {
    let (db, mut client) = with_one_row().await;
    client.run("begin").await;
    assert_eq!(client.run(UPDATE).await, "UPDATE 1");
    assert_eq!(client.run(READ).await, "11\nSELECT 1");
    let expected =
        FastPaths { try_begin_writing: 1, try_lock: 1, try_get: 1, ..FastPaths::default() };
    assert_eq!(db.kv.take_fast_paths(), expected);
    assert_eq!(db.connect().await.run(READ).await, "10\nSELECT 1");
    client.run("commit").await;
    assert_eq!(db.connect().await.run(READ).await, "11\nSELECT 1");
}

#[tokio::test]
async fn row_locked_on_the_fast_path_makes_the_next_writer_wait() {
    let (db, mut holder) = with_one_row().await;
    holder.run("begin").await;
    holder.run(UPDATE).await;
    let mut waiter = db.connect().await;
    waiter.run("set lock_timeout = '20ms'").await;
    waiter.run("begin").await;
    let answer = waiter.run(UPDATE).await;
    assert!(answer.starts_with("ERROR 55P03"), "{answer}");
    assert_eq!(db.kv.take_fast_paths().try_lock, 1, "only the holder's");
}

#[tokio::test]
async fn repeatable_read_takes_no_fast_path() {
    let (db, mut client) = with_one_row().await;
    client.run("begin isolation level repeatable read").await;
    assert_eq!(client.run(UPDATE).await, "UPDATE 1");
    assert_eq!(client.run(READ).await, "11\nSELECT 1");
    assert_eq!(db.kv.take_fast_paths(), FastPaths::default());
}
