//! The relational engine as a session meets it: rows that come as they are asked for, and memory that
//! is counted, limited and given back.

use crate::harness::{Client, Database};
use sql::{Outcome, RowStream};
use tokio::sync::{Mutex, MutexGuard};

/// One test at a time, where they are threads of one process: they look at the memory they share.
static ALONE: Mutex<()> = Mutex::const_new(());

/// A database with little memory, less than DataFusion sets aside for a sort.
async fn small() -> (Database, MutexGuard<'static, ()>) {
    let alone = ALONE.lock().await;
    (Database::with(|config| config.query_bytes_max = 8 << 20), alone)
}

async fn stream(c: &mut Client, sql: &str) -> RowStream {
    let query = c.prepare(sql).await;
    match c.session.execute(&query, Vec::new()).await {
        Ok(Outcome::Rows { rows, .. }) => rows,
        Ok(_) => panic!("{sql} answers no rows"),
        Err(error) => panic!("{sql}: {error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_does_not_fit_into_memory_is_refused_and_given_back() {
    let (db, _alone) = small().await;
    let mut c = db.connect().await;
    for (what, sql) in [
        (
            "hash table of one key",
            "select a from generate_series(1, 1000000) a join generate_series(1, 1000000) b on a * 0 = b * 0 + 1",
        ),
        (
            "materialized",
            "with k as materialized (select * from generate_series(1, 200000) g) select count(*) from k",
        ),
        ("set of rows", "select generate_series(1, 200000), generate_series(1, 2)"),
    ] {
        let got = c.run(sql).await;
        assert!(got.starts_with("ERROR 53200: out of memory"), "{what}: {got:.200}");
        db.expect_no_query_memory(what).await;
    }
    // The session and the pool are as before, in a block as well.
    c.expect(&[
        ("select count(*) from generate_series(1, 100)", "100\nSELECT 1"),
        ("begin", "BEGIN"),
    ])
    .await;
    let got = c.run("select generate_series(1, 200000), generate_series(1, 2)").await;
    assert!(got.starts_with("ERROR 53200"), "{got:.200}");
    db.expect_no_query_memory("the last statement").await;
    c.expect(&[("rollback", "ROLLBACK")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_counted_as_long_as_their_stream_is_there() {
    let (db, _alone) = small().await;
    let mut c = db.connect().await;
    let sql = "select row_number() over (order by g) from generate_series(1, 10000) g";
    let mut rows = stream(&mut c, sql).await;
    assert_eq!(rows.next(10).await.unwrap().unwrap().len(), 10);
    let kept = db.server.query_bytes();
    assert!(kept > 10_000 * 16, "{kept} bytes");
    drop(rows);
    assert_eq!(db.server.query_bytes(), 0, "a client that asks for no more");
    let mut rows = stream(&mut c, sql).await;
    assert_eq!(rows.collect().await.unwrap().len(), 10_000);
    drop(rows);
    assert_eq!(db.server.query_bytes(), 0, "a client that has everything");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_query_gives_its_memory_back() {
    let (db, _alone) = small().await;
    let mut c = db.connect().await;
    let (pid, secret) = c.session.backend_key();
    let running = tokio::spawn(async move {
        let endless = "with k as materialized (select * from generate_series(1, 10000)) \
                       select pg_sleep(30) from k";
        let got = c.run(endless).await;
        (c, got)
    });
    while db.server.query_bytes() == 0 && !running.is_finished() {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    db.server.cancel(pid, secret).await;
    let (mut c, got) = running.await.unwrap();
    assert_eq!(got, "ERROR 57014: canceling statement due to user request");
    db.expect_no_query_memory("the last statement").await;
    c.expect(&[("select 1", "1\nSELECT 1")]).await;
}

/// PostgreSQL would make all of them first.
#[tokio::test(flavor = "multi_thread")]
async fn a_series_makes_the_numbers_that_are_asked_for() {
    let (db, _alone) = small().await;
    let mut c = db.connect().await;
    c.expect(&[
        ("select * from generate_series(1, 10000000000) limit 3", "1\n2\n3\nSELECT 3"),
        (
            "select g from generate_series(1, 10000000000) g where g % 9000 = 0 limit 2 offset 1",
            "18000\n27000\nSELECT 2",
        ),
        ("select count(*) from generate_series(1, 3000000)", "3000000\nSELECT 1"),
    ])
    .await;
    let mut rows =
        stream(&mut c, "select * from generate_series(9223372036854775807, 0, -1)").await;
    assert_eq!(rows.next(5).await.unwrap().unwrap().len(), 5);
}

/// Each is several times what the node's statements may keep.
#[tokio::test(flavor = "multi_thread")]
async fn rows_are_written_while_more_are_found() {
    let (db, _alone) = small().await;
    let mut c = db.connect().await;
    let numbers = "select g, repeat('x', 50) from generate_series(1, 200000) g";
    c.expect(&[
        ("create table t (id int primary key, name text)", "CREATE TABLE"),
        (&format!("insert into t {numbers}"), "INSERT 0 200000"),
        ("update t set name = name || id % 10", "UPDATE 200000"),
        ("create table copy as select * from t", "SELECT 200000"),
        ("delete from t where id > 1", "DELETE 199999"),
        ("select count(*), max(length(name)) from copy", "200000|51\nSELECT 1"),
    ])
    .await;
    // These would come across their own rows.
    c.expect(&[
        ("insert into t select * from copy where id between 2 and 3000", "INSERT 0 2999"),
        ("insert into t select id + 3000, name from t", "INSERT 0 3000"),
        ("update t set id = id + 10000", "UPDATE 6000"),
        ("create index on t (name)", "CREATE INDEX"),
        ("update t set name = name || 'y' where name between 'a' and 'z'", "UPDATE 6000"),
        ("select min(id), max(id), max(length(name)) from t", "10001|16000|52\nSELECT 1"),
    ])
    .await;
    let refused = c.run("insert into copy select * from copy").await;
    assert!(refused.starts_with("ERROR 53200"), "{refused}");
}

#[tokio::test]
async fn rewound_subquery_keeps_nothing_of_its_last_run() {
    let (db, _alone) = small().await;
    let mut c = db.connect().await;
    c.run("create table t (id int primary key, n int)").await;
    c.run("insert into t select i, i * 10 from generate_series(1, 4) i").await;
    for (subquery, expected) in [
        ("select count(*) from t where n > o.i * 10", "3,2,1"),
        ("select n from t where id >= o.i and n <> 20 order by id limit 1", "10,30,30"),
        ("select n from t order by -n limit 1 offset o.i", "30,20,10"),
        ("select sum(b.n) from t a join t b on b.id = a.id + 1 where a.id >= o.i", "90,70,40"),
        ("select sum((select max(n) from t b where b.id < a.id + o.i)) from t a", "100,130,150"),
    ] {
        let sql = format!(
            "select string_agg(({subquery})::text, ',' order by i) from generate_series(1, 3) o(i)"
        );
        assert_eq!(c.run(&sql).await, format!("{expected}\nSELECT 1"), "{subquery}");
    }
}
