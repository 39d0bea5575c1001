//! Temporary relations between sessions and nodes. `tests/slt/temporary.slt` covers one session.

use crate::harness::{Client, Database, Fault, until};
use catalog::temporary::FIRST_TEMPORARY_GROUP;
use core_domain::{Key, Span};
use transactions::RangeRequest;

async fn ok(client: &mut Client, sql: &str) {
    let answer = client.run(sql).await;
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
}

fn temporary_keys() -> Span {
    Span::new(Key::group_start(FIRST_TEMPORARY_GROUP), Key::group_start(u32::MAX))
}

/// Waits until the store, once it has erased what was dropped, holds so many temporary keys.
async fn await_keys(db: &Database, count: usize) {
    until("the keys go", async || {
        db.erase_dropped().await;
        db.stored(temporary_keys()).await.len() == count
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_session_has_its_own_and_shares_no_plan() {
    let nodes = Database::cluster::<2>();
    let mut plain = nodes[0].connect().await;
    ok(
        &mut plain,
        "create table t (k int primary key, v text); insert into t values (1, 'shared')",
    )
    .await;
    let query = "select v from t where k = 1";
    let mut sessions = Vec::new();
    for (node, value) in [(0, "a"), (0, "b"), (1, "c")] {
        let mut c = nodes[node].connect().await;
        let prepared = c.prepare(query).await;
        ok(&mut c, &format!("create temp table t (k serial primary key, v text); insert into t (v) values ('{value}')")).await;
        sessions.push((c, prepared, format!("{value}\nSELECT 1")));
    }
    for (c, prepared, expected) in &mut sessions {
        assert_eq!(c.execute(prepared, &[]).await, *expected);
        assert_eq!(plain.run(query).await, "shared\nSELECT 1");
        assert_eq!(c.run(query).await, *expected);
    }
    assert_eq!(plain.run("select from pg_class where relpersistence = 't'").await, "SELECT 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn they_neither_wait_for_the_schema_lock_nor_hold_it() {
    let db = Database::new();
    let (mut own, mut other) = (db.connect().await, db.connect().await);
    ok(&mut own, "set lock_timeout = '2s'").await;
    ok(&mut other, "set lock_timeout = '2s'; begin; create table first (a int)").await;
    ok(&mut own, "begin; drop table if exists t; create temp table t as select 1 a; create index on t (a); alter table t add b int").await;
    ok(&mut other, "commit; create table second (a int)").await;
    ok(&mut own, "create table third as table t; commit").await;
    assert_eq!(other.run("select a from third").await, "1\nSELECT 1");
    assert!(other.run("table t").await.starts_with("ERROR 42P01"));
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_erased_after_a_drop_a_disconnect_and_a_crash() {
    let db = Database::new();
    let (mut leaving, mut crashing) = (db.connect().await, db.connect().await);
    ok(
        &mut leaving,
        "create temp table a as select 1; create temp table b as select 1; create temp sequence s",
    )
    .await;
    ok(&mut crashing, "create temp table c as select 1").await;
    await_keys(&db, 4).await;
    ok(&mut leaving, "drop table a").await;
    await_keys(&db, 3).await;
    drop(leaving);
    await_keys(&db, 1).await;

    let restarted = db.restart();
    let mut c = restarted.connect().await;
    ok(&mut c, "create temp table c as values (1), (2)").await;
    await_keys(&restarted, 2).await;
    assert_eq!(c.run("select count(*) from c").await, "2\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn they_follow_the_types_that_other_sessions_change() {
    let db = Database::new();
    let (mut own, mut other) = (db.connect().await, db.connect().await);
    ok(&mut other, "create type mood as enum ('sad'); create type pair as (a int, b int)").await;
    ok(&mut own, "create temp table moods as select 'sad'::mood m; create temp table pairs as select (1, 2)::pair p").await;
    ok(&mut other, "alter type mood add value 'glad'; alter type pair add attribute c int").await;
    ok(&mut own, "insert into moods values ('glad')").await;
    assert_eq!(own.run("select max(m), (table pairs) from moods").await, "glad|(1,2,)\nSELECT 1");
    ok(&mut own, "alter table moods add check (m <> 'sad') not valid; create temp view firsts as select (p).a from pairs").await;
    ok(
        &mut other,
        "alter type mood rename value 'sad' to 'blue'; alter type pair rename attribute a to z",
    )
    .await;
    assert!(own.run("insert into moods values ('blue')").await.starts_with("ERROR 23514"));
    assert_eq!(own.run("table firsts").await, "1\nSELECT 1");
    ok(&mut other, "alter type pair drop attribute z").await;
    let answer = own.run("table pairs").await;
    assert!(
        answer.starts_with("WARNING: temporary relation \"pairs\" was dropped\nERROR 42P01"),
        "{answer}"
    );
    assert_eq!(own.run("select count(*) from moods").await, "2\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_unknown_outcome_drops_them_and_says_so() {
    let db = Database::new().another_node();
    let mut c = db.connect().await;
    ok(&mut c, "create temp table t as select 1").await;
    ok(&mut c, "begin; truncate t; insert into t values (2)").await;
    db.inject(Fault::CutOffAfter(|request| {
        matches!(request.innermost(), RangeRequest::Commit { primary, .. } if temporary_keys().contains(primary))
    }));
    let answer = c.run("commit").await;
    db.heal();
    assert!(answer.contains("all temporary relations") && answer.contains("40003"), "{answer}");
    assert!(c.run("table t").await.starts_with("ERROR 42P01"));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_permanent_object_depends_on_one() {
    let db = Database::new();
    let mut c = db.connect().await;
    ok(&mut c, "create temp table t (a int); create temp sequence s; create view v as select 1 a")
        .await;
    for sql in [
        "create table p (a t)",
        "create table p (a int default nextval('s'))",
        "create type pg_temp.mood as enum ()",
        "create domain d as t",
        "alter table t set (conflict_resolution = 'last_write_wins')",
        "select * from t as of system time '-1ms'",
    ] {
        let answer = c.run(sql).await;
        assert!(answer.contains("ERROR 0A000"), "{sql}: {answer}");
    }
}
