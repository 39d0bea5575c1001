//! A kept snapshot meets a newer schema: the statement gives the snapshot's answer, or fails.

use crate::harness::{Client, Database};
use core_domain::TimestampOracle;

const SETUP: &str = "
    create table ping (id int primary key);
    create type mood as enum ('sad', 'glad');
    create table t (id int primary key, n int, m mood);
    insert into t values (1, 7, 'sad'), (2, null, 'glad'), (3, 9, 'glad');
    create index t_n on t (n);
    create table spare (id int primary key, n int, m mood);
    create table keyless (n int, s text);
    insert into keyless values (null, 'a');
    create table p (id int primary key, n int) partition by range (id);
    create table p1 partition of p for values from (0) to (10);
    create table p2 partition of p for values from (10) to (20) partition by range (id);
    create table p21 partition of p2 for values from (10) to (20);
    insert into p values (1, 7), (11, 7), (12, 8);
    create table loose (id int primary key, n int);
    insert into loose values (21, 7);
    create table d (id int) partition by list (id);
    create table d_rest partition of d default;
    insert into d values (5);
    create view v as select id, n from p;
    create materialized view mv as select id from t;
    create schema early;
    create table early.shadow (id int);
    insert into early.shadow values (1);
    create table public.shadow (id int);
    create function total() returns bigint language sql stable as 'select count(*) from t';
    create function is_wanted(n int) returns bool language sql immutable as 'select n = 7';
    create table parent (id int primary key, code int);
    insert into parent values (1, 10);
    create table child (id int primary key, p int references parent on delete cascade, code int);
    insert into child values (1, 1, null)";

#[derive(Clone, Copy, PartialEq)]
enum Then {
    /// The statement gives the answer that it gave before the change.
    Reads,
    /// The same, but AS OF refuses the table.
    ReadsUnlessPast,
    Fails,
}
use Then::{Fails, Reads, ReadsUnlessPast};

const BY_N: &str = "select count(*) from p where n = 7";
const ALL_T: &str = "select count(*) from t";

/// A change, a query, and what the query does at a snapshot from before the change.
const CASES: &[(&str, &str, Then)] = &[
    ("create index on p21 (n)", BY_N, Reads),
    ("create index on p21 (n)", "select count(*) from v where n = 7", Reads),
    ("create index on p (n)", BY_N, ReadsUnlessPast),
    ("truncate p21", BY_N, Fails),
    ("truncate p1", "select count(*) from v", Fails),
    ("truncate p1", "select count(*) from p2", Reads),
    ("drop view v; alter table p alter n type bigint using n + 0", "select count(*) from p2", Fails),
    ("alter table p detach partition p1", BY_N, Fails),
    ("alter table p detach partition p1", "select count(*) from p1", ReadsUnlessPast),
    ("drop table p21", BY_N, Fails),
    ("alter table p attach partition loose for values from (20) to (30)", BY_N, Fails),
    (
        "delete from p1; alter table p detach partition p1;
         alter table p attach partition p1 for values from (5) to (10)",
        "select count(*) from p where id = 1",
        Fails,
    ),
    ("create table p3 partition of p for values from (20) to (30); insert into p values (25, 7)", BY_N, Reads),
    (
        "delete from d; create table d5 partition of d for values in (5); insert into d values (5)",
        "select count(*) from d where id = 5",
        Fails,
    ),
    ("create table t2 as table t; drop table t cascade; alter table t2 rename to t", ALL_T, Fails),
    (
        "insert into spare table t; alter table t rename to gone; alter table spare rename to t",
        ALL_T,
        Fails,
    ),
    ("insert into public.shadow values (1); drop table early.shadow", "select count(*) from shadow", Fails),
    (
        "insert into public.shadow values (1); alter schema early rename to late",
        "select count(*) from shadow",
        Fails,
    ),
    ("refresh materialized view mv", "select count(*) from mv", Fails),
    (
        "insert into spare select id, n from p; create or replace view v as select id, n from spare",
        "select count(*) from v",
        Fails,
    ),
    (
        "insert into spare table t;
         create or replace function total() returns bigint language sql stable as 'select count(*) from spare'",
        "select total()",
        Fails,
    ),
    ("truncate t", "select total()", Fails),
    (
        "update t set n = n + 1;
         create or replace function is_wanted(n int) returns bool language sql immutable as 'select n = 8'",
        "select count(*) from t where is_wanted(n)",
        Fails,
    ),
    (
        "alter table t add n2 int; update t set n2 = n; alter table t drop n; alter table t rename n2 to n",
        "select sum(n) from t",
        Fails,
    ),
    (
        "alter type mood rename value 'sad' to 'x'; alter type mood rename value 'glad' to 'sad'",
        "select count(*) from t where m = 'sad'",
        Fails,
    ),
    ("alter type mood add value 'calm'", "select count(*) from t where m = 'sad'", Reads),
    ("alter table t add extra int; update t set extra = 1", "select sum(n) from t", ReadsUnlessPast),
    (
        "alter table t add extra int; update t set extra = 1; alter table t alter extra set not null",
        ALL_T,
        ReadsUnlessPast,
    ),
    (
        "update t set n = 0 where n is null; alter table t alter n set not null",
        "select id from t order by n nulls first limit 1",
        ReadsUnlessPast,
    ),
    (
        "update keyless set n = 0; alter table keyless alter n set not null",
        "select k from t left join keyless k on true where t.id = 1",
        ReadsUnlessPast,
    ),
    ("update t set n = id; create unique index on t (n)", "select id from t where n = 7", ReadsUnlessPast),
    ("alter table t rename column m to feeling", "select sum(n) from t", ReadsUnlessPast),
    ("create table fresh (id int)", "select count(*) from pg_class", Reads),
    ("alter table t add extra int", "select count(*) from information_schema.columns", Reads),
    ("drop index t_n", "select id from t where n = 7", Reads),
    ("create table other (id int); truncate spare; drop view v; create role r", ALL_T, Reads),
];

async fn start() -> (Database, Client) {
    let db = Database::new();
    let mut changer = connect(&db).await;
    succeed(&mut changer, SETUP).await;
    (db, changer)
}

async fn connect(db: &Database) -> Client {
    let mut client = db.connect().await;
    succeed(&mut client, "set search_path = public").await;
    client
}

async fn reader(db: &Database, begin: &str) -> Client {
    let mut client = db.connect().await;
    succeed(&mut client, "set search_path = early, public").await;
    for sql in begin.split(';') {
        succeed(&mut client, sql).await;
    }
    client
}

async fn succeed(client: &mut Client, sql: &str) -> String {
    let answer = client.run(sql).await;
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kept_snapshot_reads_what_it_had_or_fails() {
    let mut wrong = Vec::new();
    for (change, query, then) in CASES {
        let (db, mut changer) = start().await;
        let right = succeed(&mut reader(&db, "select 1").await, query).await;
        let before = db.kv.now().await.unwrap().0;
        let repeatable = "begin isolation level repeatable read";
        let beginnings = [
            (format!("{repeatable}; table ping"), false),
            ("begin isolation level serializable; table ping".to_owned(), false),
            (format!("begin as of system time '{before}'"), true),
            (format!("{repeatable}; set transaction snapshot '{before}'"), true),
        ];
        let (elsewhere, mut readers) = (db.another_node(), Vec::new());
        let mut early_readers = Vec::new();
        for (begin, is_past) in beginnings {
            readers.push((reader(&db, &begin).await, begin.clone(), is_past));
            readers.push((
                reader(&elsewhere, &begin).await,
                format!("elsewhere, {begin}"),
                is_past,
            ));
            if !is_past {
                early_readers.push((reader(&elsewhere, &begin).await, begin));
            }
        }
        succeed(&mut changer, change).await;
        // The other node may not have heard of the change yet. Then it uses the snapshot's own schema.
        for (mut reader, begin) in early_readers {
            let answer = reader.run(query).await;
            if answer != right && !(matches!(then, Fails) && answer.starts_with("ERROR 40001")) {
                wrong
                    .push(format!("early, {begin}; {query} after {change}: {answer}, not {right}"));
            }
        }
        succeed(&mut elsewhere.connect().await, "table ping").await;
        for (mut reader, begin, is_past) in readers {
            let expected = match (then, is_past) {
                (Reads, _) | (ReadsUnlessPast, false) => right.as_str(),
                (Fails, false) => "ERROR 40001",
                (Fails | ReadsUnlessPast, true) => "ERROR 0A000",
            };
            let answer = reader.run(query).await;
            if !answer.starts_with(expected) {
                wrong.push(format!("{begin}; {query} after {change}: {answer}, not {expected}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_statement_is_compared_with_its_snapshot() {
    let refused = "ERROR 40001";
    let filled = "alter table t add v int; update t set v = 1; alter table t alter v set not null";
    let new_key = "alter table parent add unique (code);
                   alter table child add foreign key (code) references parent (code)";
    let mut wrong = Vec::new();
    for (change, statements, expected) in [
        ("truncate p1", "update p set n = 0 where n = 7", refused),
        ("create index on p1 (n)", "update p set n = 0 where n = 7", "UPDATE 2"),
        ("create index on p1 (n)", "delete from v where n = 7", "DELETE 2"),
        ("truncate p1", "declare c cursor for table p", refused),
        (
            "create index on p1 (n)",
            "declare c cursor for select id from p1 where n = 7; fetch c",
            "1\nFETCH 1",
        ),
        ("truncate p1", "copy (table p) to stdout", refused),
        ("truncate p1", "do $$ begin perform from p; end $$", refused),
        ("truncate p1", "create temp table copied as table p", refused),
        ("truncate p1", "create table copied as table p", refused),
        ("create index on p1 (n)", "create table copied as select from p where n = 7", "SELECT 2"),
        ("truncate t", "refresh materialized view mv", refused),
        ("alter table parent alter code type numeric", "insert into child values (2, 1)", refused),
        ("alter table child alter code type numeric", "delete from parent", refused),
        (
            "alter table parent alter code type bigint",
            "insert into child values (2, 1)",
            "INSERT 0 1",
        ),
        (new_key, "insert into child values (2, null, 10)", refused),
        ("create index on parent (code)", "insert into child values (2, 1)", "INSERT 0 1"),
        ("create table fresh as table t", "select count(*) from fresh", refused),
        ("alter table t rename to renamed", "select count(*) from renamed", "3\nSELECT 1"),
        ("create view fresh as table t", "select count(*) from fresh", "3\nSELECT 1"),
        ("alter table t add v int", "select count(v) from t", "0\nSELECT 1"),
        ("alter table t add v int not null default 2", "select sum(v) from t", "6\nSELECT 1"),
        (filled, "select sum(v) from t", refused),
        ("create policy few on t using (n > 7)", ALL_T, refused),
        (
            "delete from t where n is null; alter table t alter n set not null",
            "insert into t values (4)",
            "ERROR 23502",
        ),
        // A change of its own neither fails the transaction nor hides the change of another.
        ("truncate p1", "create table own (id int); select count(*) from p", refused),
        ("truncate p1", "alter table p1 add check (n > 0); select count(*) from p1", refused),
        ("truncate p1", "truncate p; select count(*) from p", "0\nSELECT 1"),
        (
            "update t set n = 8",
            "create index on t (n, id); select id from t where n = 7 and id > 0",
            "1\nSELECT 1",
        ),
        ("table ping", "alter table p detach partition p1; select count(*) from p", "2\nSELECT 1"),
        (
            "table ping",
            "drop table t cascade; alter table loose rename to t; table t",
            "21|7\nSELECT 1",
        ),
        ("table ping", &format!("{filled}; select sum(v) from t"), "3\nSELECT 1"),
        (
            "table ping",
            "create or replace view v as select id, n from t; select count(*) from v",
            "3\nSELECT 1",
        ),
    ] {
        let (db, mut changer) = start().await;
        let mut client = reader(&db, "begin isolation level repeatable read; table ping").await;
        succeed(&mut changer, change).await;
        let (first, last) = match statements.starts_with("do ") {
            true => ("", statements),
            false => statements.rsplit_once(';').unwrap_or(("", statements)),
        };
        let answers = [client.run(first).await, client.run(last).await];
        if answers[0].contains("ERROR") || !answers[1].starts_with(expected) {
            wrong.push(format!("{statements} after {change}: {answers:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stable_function_does_not_lose_the_rows_of_a_partition() {
    for (change, expected) in
        [("create index on p1 (n)", "2\nSELECT 1"), ("truncate p1", "ERROR 40001")]
    {
        let (db, mut changer) = start().await;
        let function = format!(
            "create function later() returns bigint language plpgsql stable as
             $$ begin perform pg_advisory_lock(1); return ({BY_N}); end $$"
        );
        succeed(&mut changer, &function).await;
        succeed(&mut changer, "select pg_advisory_lock(1)").await;
        let mut client = reader(&db, "begin; table ping").await;
        let answer = tokio::spawn(async move { client.run("select later()").await });
        let waits = "select count(*) from pg_locks where not granted";
        while changer.run(waits).await != "1\nSELECT 1" {
            assert!(!answer.is_finished(), "{}", answer.await.unwrap());
            tokio::task::yield_now().await;
        }
        succeed(&mut changer, change).await;
        succeed(&mut changer, "select pg_advisory_unlock(1)").await;
        let answer = answer.await.unwrap();
        assert!(answer.starts_with(expected), "{change}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unrelated_change_does_not_fail_the_first_query_after_lock_table() {
    let (db, mut changer) = start().await;
    let mut client =
        reader(&db.another_node(), "begin isolation level repeatable read; lock t in share mode")
            .await;
    succeed(&mut changer, "create table fresh as select 1").await;
    client.expect(&[(ALL_T, "3\nSELECT 1"), ("table fresh", "1\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_a_failed_schema_change_has_taken_is_compared_too() {
    let (db, mut changer) = start().await;
    let mut client = reader(&db, "begin isolation level repeatable read; savepoint s").await;
    assert!(client.run("create index on t (missing)").await.starts_with("ERROR 42703"));
    succeed(&mut client, "rollback to s").await;
    succeed(&mut changer, "create index on p1 (n)").await;
    client.expect(&[(BY_N, "2\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_temporary_table_uncovers_a_permanent_one() {
    let (db, mut changer) = start().await;
    let begin = "create temp table t (id int); begin isolation level repeatable read; table ping; drop table t";
    let mut client = reader(&db, begin).await;
    succeed(&mut changer, "create table fresh (id int)").await;
    client.expect(&[(ALL_T, "3\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_is_reused_within_a_type_fails_the_statement() {
    let fields = "alter type pair rename attribute a to z; alter type pair rename attribute b to a";
    let labels =
        "alter type mood rename value 'sad' to 'x'; alter type mood rename value 'glad' to 'sad'";
    for (ty, change, expected) in [
        ("pair", fields, "ERROR 40001"),
        ("pair[]", fields, "ERROR 40001"),
        ("pair", labels, "ERROR 40001"),
        ("temper", labels, "ERROR 40001"),
        (
            "keyless",
            "alter table keyless rename n to z; alter table keyless rename s to n",
            "ERROR 40001",
        ),
        ("pair", "alter type pair rename attribute a to z", "SELECT 0"),
    ] {
        let (db, mut changer) = start().await;
        let types = "create type pair as (a int, b int, m mood); create domain temper as mood";
        succeed(&mut changer, &format!("{types}; create table typed (x {ty})")).await;
        let mut client = reader(&db, "begin isolation level repeatable read; table ping").await;
        succeed(&mut changer, change).await;
        let answer = client.run("select x from typed").await;
        assert!(answer.starts_with(expected), "{ty} after {change}: {answer}");
    }
}
