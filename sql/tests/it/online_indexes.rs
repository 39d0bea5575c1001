//! CREATE and DROP INDEX CONCURRENTLY on one node. The binary's tests have three.

use crate::harness::{Client, Database};
use core_domain::{Key, Span};
use std::time::Duration;

const TABLE: &str = "create table t (id int primary key, a int); insert into t select i, i from generate_series(1, 500) i";
const IN_BLOCK: &str = "INDEX CONCURRENTLY cannot run inside a transaction block";

/// How many entries of secondary indexes are stored, once garbage collection has caught up.
async fn stored_entries(database: &Database) -> usize {
    database.erase_dropped().await;
    let is_entry = |key: &Key| key.index().is_some_and(|index| index != catalog::table::ROWS_INDEX);
    database.stored(Span::all()).await.iter().filter(|(key, _)| is_entry(key)).count()
}

async fn refuses(client: &mut Client, sql: &str, error: &str) {
    let answer = client.run(sql).await;
    assert!(answer.contains(error), "{sql}: {answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_build_and_a_drop_leave_no_entries() {
    let database = Database::new();
    let mut c = database.connect().await;
    c.run(TABLE).await;
    c.run("update t set a = 1 where id = 500").await;
    let duplicate = "ERROR 23505: could not create unique index \"i\" [Key (a)=(1) is duplicated.]";
    c.expect(&[("create unique index concurrently i on t (a)", duplicate)]).await;
    assert_eq!(stored_entries(&database).await, 0);
    c.expect(&[("create unique index concurrently i on t (a) where id < 500", "CREATE INDEX")])
        .await;
    assert_eq!(stored_entries(&database).await, 499);
    c.expect(&[("drop index concurrently i", "DROP INDEX")]).await;
    assert_eq!(stored_entries(&database).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_statements_refuse_what_postgresql_refuses() {
    let mut c = Database::new().connect().await;
    c.run(TABLE).await;
    c.run("create unique index i on t (a); create table child (a int references t (a))").await;
    for (sql, error) in [
        ("select 1; create index concurrently on t (a)", IN_BLOCK),
        ("select 1; drop index concurrently i", IN_BLOCK),
        ("drop index concurrently i, t_pkey", "0A000"),
        ("drop index concurrently i cascade", "0A000"),
        ("drop index concurrently i", "2BP01"),
        ("drop index concurrently t_pkey", "2BP01"),
        ("create index concurrently i on t (a)", "42P07"),
        ("create index concurrently if not exists i on t (a)", "already exists, skipping"),
        ("drop index concurrently if exists j", "does not exist, skipping"),
    ] {
        refuses(&mut c, sql, error).await;
    }
    c.run("create temp table own (a int); create materialized view v as select a from t").await;
    c.expect(&[
        ("create index concurrently on own (a)", "CREATE INDEX"),
        ("create index concurrently on v (a)", "CREATE INDEX"),
        ("select count(*) from shanghai.jobs", "0\nSELECT 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_can_depend_on_an_index_that_is_being_built() {
    let database = Database::new();
    let (mut c, mut writer) = (database.connect().await, database.connect().await);
    c.run(TABLE).await;
    writer.run("begin; insert into t values (501, 501)").await;
    let mut builder = database.connect().await;
    let build = tokio::spawn(async move {
        builder.run("create unique index concurrently i on t ((1000 / (a - 7)))").await
    });
    let mut builder = database.connect().await;
    let plain =
        tokio::spawn(
            async move { builder.run("create unique index concurrently j on t (a)").await },
        );
    while c.run("select count(*) from pg_index where not indisvalid").await != "2\nSELECT 1" {
        assert!(!build.is_finished() && !plain.is_finished());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for (sql, error) in [
        ("create table child (a int references t (a))", "42830"),
        ("alter table t add unique using index j", "55000"),
        ("truncate t", "55006"),
        ("alter table t alter a type bigint", "55006"),
    ] {
        refuses(&mut writer, &format!("savepoint s; {sql}"), error).await;
        writer.run("rollback to s").await;
    }
    // The index cannot take this row.
    c.expect(&[("delete from t where a = 7", "DELETE 1")]).await;
    writer.run("delete from t where a > 20; commit").await;
    assert_eq!([build.await.unwrap(), plain.await.unwrap()], ["CREATE INDEX"; 2]);
    assert_eq!(stored_entries(&database).await, 2 * 19);
}
