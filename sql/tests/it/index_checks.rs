//! `REINDEX (CHECK)`, and the switch to corrected function results, which must leave every index in agreement with its rows.

use crate::harness::{Client, Database, until};
use core_domain::record::FORMAT;
use core_domain::{KvStore, LockMode, Span, StatementMode, TxnOptions, WaitPolicy};

const CHECK: &str = "reindex (check) database";
const TINY_POWER: &str = "select 10::numeric ^ -18 > 0";

async fn expect_corrupted(client: &mut Client, detail: &str) {
    let answer = client.run(CHECK).await;
    assert!(answer.starts_with("ERROR XX002") && answer.contains(detail), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_entry_is_found_and_rebuilt() {
    let db = Database::new();
    let mut c = db.connect().await;
    c.run("create table t (id int primary key, a int unique, tags int[]); create index on t using gin (tags)").await;
    c.run("create index on t (a desc) include (tags) where id > 5").await;
    c.run("insert into t select i, nullif(i, 3), array[i, 0] from generate_series(1, 10) i").await;
    c.expect(&[("delete from t where id = 10", "DELETE 1"), (CHECK, "REINDEX")]).await;

    let mut keys = db.stored(Span::all()).await.into_iter().map(|(key, _)| key);
    let entry = keys.find(|key| key.index().is_some_and(|own| own != catalog::table::ROWS_INDEX));
    let entry = entry.unwrap();
    let txn = db.kv.begin(TxnOptions::default()).await.unwrap();
    txn.begin_statement(StatementMode::Strong).await.unwrap();
    let keys = std::slice::from_ref(&entry);
    txn.lock(keys, LockMode::Exclusive, WaitPolicy::Wait(None)).await.unwrap();
    txn.delete(entry).unwrap();
    txn.commit().await.unwrap();

    expect_corrupted(&mut c, "It has 8 entries, and the rows need 9.").await;
    c.expect(&[("reindex table t", "REINDEX"), (CHECK, "REINDEX")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_from_a_replaced_function_are_found() {
    let function = |body| {
        format!(
            "create or replace function f(n int) returns int immutable language plpgsql as 'begin return {body}; end'"
        )
    };
    let mut c = Database::new().connect().await;
    c.run(&function("n")).await;
    c.run("create table t as select 1 n; create index i on t (f(n))").await;
    c.run(&function("-n")).await;
    expect_corrupted(&mut c, "not those of the rows").await;
    c.expect(&[("reindex index i", "REINDEX"), (CHECK, "REINDEX")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_gets_corrected_results_once_no_key_holds_the_released_ones() {
    let db = Database::with(|options| options.cluster_version = FORMAT - 1);
    let mut plain = db.connect().await;
    plain
        .expect(&[("create database indexed", "CREATE DATABASE"), (TINY_POWER, "f\nSELECT 1")])
        .await;
    let released_hash = plain.run("select hashtext('a')").await;
    let mut indexed = db.connect_with("indexed", "").await.unwrap();
    indexed.run("create table t as select 10::numeric n; create index i on t ((n ^ -18))").await;

    plain.run("create temp table own as select 10::numeric n; create index own_power on own ((n ^ -18))").await;

    db.version.raise(FORMAT).unwrap();
    let is_corrected = async |name| {
        db.connect_with(name, "").await.unwrap().run(TINY_POWER).await == "t\nSELECT 1"
    };
    until("the database without such a key switches", async || is_corrected("shanghai").await)
        .await;
    let switched = "t\nSELECT 1\nWARNING: temporary relation \"own_power\" was dropped";
    plain.expect(&[(TINY_POWER, switched), ("select hashtext('a')", &released_hash)]).await;
    plain
        .expect(&[(
            "select n, to_regclass('own_power') is null from own where n ^ -18 > 0",
            "10|t\nSELECT 1",
        )])
        .await;
    indexed
        .expect(&[(TINY_POWER, "f\nSELECT 1"), (CHECK, "REINDEX"), ("drop index i", "DROP INDEX")])
        .await;
    until("the other follows", async || is_corrected("indexed").await).await;
}
