//! Single-row statements take the store's fast paths, and fall back when they would have to wait.

use crate::harness::{Client, Database};
use std::time::Instant;
use telemetry::trace::{self, Recorder};

const READ: &str = "select n from t where id = 1";
const UPDATE: &str = "update t set n = n + 1 where id = 1";

async fn with_one_row() -> (Database, Client) {
    let db = Database::for_fast_paths();
    let mut client = db.connect().await;
    client.run("create table t (id int primary key, n int)").await;
    client.run("insert into t values (1, 10)").await;
    (db, client)
}

/// Checks how the answer begins, and tells whether the statement did without ordinary execution.
async fn is_fast(client: &mut Client, sql: &str, expected: &str) -> bool {
    let before = client.executed;
    let answer = client.run(sql).await;
    assert!(answer.starts_with(expected), "{sql}: {answer}");
    client.executed == before
}

/// Checks the answer, and counts its spans with each of these names.
async fn count_spans<const N: usize>(
    statement: impl Future<Output = String>,
    expected: &str,
    names: [&str; N],
) -> [usize; N] {
    let recorder = Recorder::new("statement", 1, Instant::now(), 1000);
    assert_eq!(trace::within(Some(recorder.root().clone()), statement).await, expected);
    let spans = recorder.finish();
    names.map(|name| spans.iter().filter(|span| span.name == name).count())
}

#[tokio::test]
async fn read_by_key_needs_no_transaction() {
    let (_db, mut client) = with_one_row().await;
    assert!(is_fast(&mut client, READ, "10\nSELECT 1").await);

    // Ordinary execution, as after a read that would have had to wait. A function of the session takes it off the fast path.
    for (sql, commits) in [(READ, 0), (&format!("{READ} and pg_backend_pid() is not null"), 1)] {
        let prepared = client.prepare(sql).await;
        let executing = client.execute(&prepared, &[]);
        assert_eq!(count_spans(executing, "10\nSELECT 1", ["commit"]).await, [commits], "{sql}");
    }
}

#[tokio::test]
async fn read_by_key_obeys_its_limit() {
    let (_db, mut client) = with_one_row().await;
    assert!(is_fast(&mut client, &format!("{READ} limit 21"), "10\nSELECT 1").await);
    assert_eq!(client.run(&format!("{READ} limit 0")).await, "SELECT 0");
    assert_eq!(client.run(&format!("{READ} limit 1 offset 1")).await, "SELECT 0");
    let prepared = client.prepare(&format!("{READ} limit $1")).await;
    assert_eq!(client.execute(&prepared, &["1"]).await, "10\nSELECT 1");
    assert_eq!(client.execute(&prepared, &["0"]).await, "SELECT 0");
    assert!(client.execute(&prepared, &["-1"]).await.starts_with("ERROR 2201W"));
}

#[tokio::test]
async fn read_by_unique_index_follows_the_writes_of_its_block() {
    let (db, mut client) = with_one_row().await;
    client.run("create table users (id int primary key, email text unique, n int)").await;
    client.run("insert into users values (1, 'a', 10), (2, 'b', 20)").await;
    let read = |email: &str| format!("select n from users where email = '{email}'");
    assert!(is_fast(&mut client, &read("b"), "20\nSELECT 1").await);
    assert!(is_fast(&mut client, &read("c"), "SELECT 0").await);

    client.run("begin").await;
    client.run("update users set email = 'c' where id = 1").await;
    client.run("update users set n = 21 where id = 2").await;
    assert!(is_fast(&mut client, &read("a"), "SELECT 0").await);
    assert!(is_fast(&mut client, &read("b"), "21\nSELECT 1").await);
    assert!(is_fast(&mut client, &read("c"), "10\nSELECT 1").await);
    assert_eq!(db.connect().await.run(&read("a")).await, "10\nSELECT 1");
    client.run("commit").await;

    client.run("set consistency = 'causal'").await;
    assert!(!is_fast(&mut client, &read("c"), "10\nSELECT 1").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn read_by_unique_index_finds_a_value_that_moves_between_rows() {
    const SWAPS: usize = 100;
    let (db, mut reader) = with_one_row().await;
    reader.run("create table users (id int primary key, email text unique)").await;
    reader.run("insert into users values (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')").await;
    let read = |email: &str| format!("select email from users where email = '{email}'");
    assert!(is_fast(&mut reader, &read("a"), "a\nSELECT 1").await);

    let mut writers = Vec::new();
    for (mut ids, [first, second]) in [([1, 2], ["a", "b"]), ([3, 4], ["c", "d"])] {
        let mut writer = db.connect().await;
        writers.push(tokio::spawn(async move {
            for _ in 0..SWAPS {
                ids.reverse();
                let [one, other] = ids;
                let swap = format!(
                    "update users set email = null where id = {other};
                     update users set email = '{first}' where id = {one};
                     update users set email = '{second}' where id = {other}"
                );
                assert_eq!(writer.run(&swap).await, "UPDATE 1\nUPDATE 1\nUPDATE 1");
            }
        }));
    }
    let mut is_last_round = false;
    while !is_last_round {
        is_last_round = writers.iter().all(tokio::task::JoinHandle::is_finished);
        for email in ["a", "b", "c", "d"] {
            assert_eq!(reader.run(&read(email)).await, format!("{email}\nSELECT 1"));
        }
        tokio::task::yield_now().await;
    }
    for writer in writers {
        writer.await.unwrap();
    }
}

#[tokio::test]
async fn row_of_constants_needs_no_transaction() {
    let (_db, mut client) = with_one_row().await;
    assert!(is_fast(&mut client, "select 7", "7\nSELECT 1").await);
    assert_eq!(client.run("select 7 where false").await, "SELECT 0");
    client.run("begin isolation level repeatable read").await;
    assert!(!is_fast(&mut client, "select 7", "7\nSELECT 1").await);
}

#[tokio::test]
async fn block_updates_and_reads_its_row_on_the_fast_paths() {
    let (db, mut client) = with_one_row().await;
    client.run("begin").await;
    assert!(is_fast(&mut client, UPDATE, "UPDATE 1").await);
    assert!(is_fast(&mut client, READ, "11\nSELECT 1").await);
    assert_eq!(db.connect().await.run(READ).await, "10\nSELECT 1");
    client.run("commit").await;
    assert_eq!(db.connect().await.run(READ).await, "11\nSELECT 1");
}

#[tokio::test]
async fn row_locked_on_the_fast_path_makes_the_next_writer_wait() {
    let (db, mut holder) = with_one_row().await;
    holder.run("begin").await;
    assert!(is_fast(&mut holder, UPDATE, "UPDATE 1").await);
    let mut waiter = db.connect().await;
    waiter.run("set lock_timeout = '20ms'").await;
    waiter.run("begin").await;
    assert!(!is_fast(&mut waiter, UPDATE, "ERROR 55P03").await);
}

#[tokio::test]
async fn repeatable_read_takes_no_fast_path() {
    let (_db, mut client) = with_one_row().await;
    client.run("begin isolation level repeatable read").await;
    assert!(!is_fast(&mut client, UPDATE, "UPDATE 1").await);
    assert!(!is_fast(&mut client, READ, "11\nSELECT 1").await);
}

const SCHEMA: &str = "
    create table parent (id int primary key);
    create table t (
        id int primary key, u text unique, k int, n int not null check (n < 100), note text, at timestamp);
    create index on t (k);
    create index on t (n) where note is null;
    create table child (id int primary key, parent int references parent, n int);
    create table log (id serial primary key, u int unique, tag uuid default gen_random_uuid(), about regclass);
    insert into log (u, about) values (0, 'parent');
    insert into parent values (1), (2);
    insert into child values (1, 1, 0);
    insert into t values (1, 'a', 10, 1, 'x'), (2, 'b', 20, 2, null);
    alter table t add late int default 7;
    insert into t values (3, 'c', 30, 3, null), (4, null, null, 4, 'y')";

/// Each with whether it can do without ordinary execution.
const STATEMENTS: [(&str, bool); 43] = [
    ("select n, note from t where id = 3 for update", true),
    ("update t set n = n + 1, note = 'z' where id = 3 returning n, upper(u), late", true),
    ("update t set k = k + 1, note = null where id = 3", true),
    ("update t set k = 5 where id = 4 returning *", true),
    ("select n::text || u from t where id = 3 and k > 30", true),
    ("select n from t where id = 3 and k > 31", true),
    ("delete from t where id = 3 returning u, k", true),
    ("insert into t values (3, 'c', 33, 5) returning late", true),
    ("insert into t (id, n, at) values (5, 6, localtimestamp) returning at = localtimestamp", true),
    ("select id from t where id = 5 for share", true),
    ("update t set n = 7 where id = 5", true),
    ("delete from t where id = 2", true),
    ("update child set n = 1 where id = 1", true),
    ("delete from child where id = 1", true),
    // The row is older than its last column.
    ("update t set n = 9 where id = 1 returning late", false),
    ("update t set u = 'q' where id = 4", false),
    ("update t set n = 100 where id = 4", false),
    ("update t set n = null where id = 4", false),
    ("update t set k = 6 where id = 4 returning 1 / (k - 6)", false),
    ("update t set n = 1 where id = 2", false),
    ("select 1 from t where id = 9 for update", false),
    ("select 1 / (n - 4) from t where id = 4", false),
    ("insert into t values (4, 'd', 1, 1)", false),
    ("insert into t values (6, 'a', 1, 1)", false),
    ("insert into t values (6, 'b', 1, 1)", true),
    ("insert into child values (2, 3, 0)", false),
    ("delete from parent where id = 2", false),
    ("select n from t where id = 4 + (now() < '2000-01-01Z')::int", true),
    ("update t set n = 8 where id = 4 + (now() < '2000-01-01Z')::int returning id", true),
    ("select n from t where id = 4 / (now() < '2000-01-01Z')::int", false),
    ("insert into log (u) values (1) returning id, tag is null", true),
    ("select currval('log_id_seq'), lastval()", false),
    // An attempt that gives up uses no additional value of the sequence.
    ("insert into log (u) values (1)", false),
    ("insert into log (u) values (2) returning id", true),
    ("select setval('log_id_seq', 100)", false),
    ("insert into log (u) values (3) returning id", false),
    ("insert into log (u) values (4) returning id", true),
    ("select to_jsonb(k), concat(n, note) from t where id = 4", true),
    // Only ordinary execution knows the names of objects.
    ("select to_jsonb(about) from log where id = 1", false),
    ("select to_jsonb(log) -> 'about' from log where id = 1", false),
    ("update log set u = u where id = 1 returning concat(about)", false),
    ("alter sequence log_id_seq restart 50", false),
    ("insert into log (u) values (5) returning id", false),
];

/// REPEATABLE READ takes no fast path, and with one session gives the same answers.
#[tokio::test(flavor = "multi_thread")]
async fn fast_paths_answer_and_write_as_ordinary_execution_does() {
    let (mut fast, mut ordinary) =
        (Database::for_fast_paths().connect().await, Database::for_fast_paths().connect().await);
    for (client, isolation) in [(&mut fast, "read committed"), (&mut ordinary, "repeatable read")] {
        for statement in SCHEMA.split(';') {
            assert!(!client.run(statement).await.contains("ERROR"), "{statement}");
        }
        client.run(&format!("begin isolation level {isolation}; select count(*) from t")).await;
    }
    for (statement, is_fast) in STATEMENTS {
        ordinary.run("savepoint s").await;
        let expected = ordinary.run(statement).await;
        fast.run("savepoint s").await;
        let before = fast.executed;
        assert_eq!(fast.run(statement).await, expected, "{statement}");
        assert_eq!(fast.executed == before, is_fast, "{statement}");
        if expected.contains("ERROR") {
            fast.run("rollback to s").await;
            ordinary.run("rollback to s").await;
        }
    }
    for query in [
        "commit",
        "select id, u, k, n, note, late from t order by id",
        "select id, u from t where u > '' order by u",
        "select id, k from t where k > 0 order by k",
        "select id, n from t where note is null and n > 0 order by n",
        "select * from child",
    ] {
        assert_eq!(fast.run(query).await, ordinary.run(query).await, "{query}");
    }
}

#[tokio::test]
async fn key_claimed_on_the_fast_path_makes_the_next_insert_wait() {
    let (db, mut holder) = with_one_row().await;
    holder.run("begin").await;
    assert!(is_fast(&mut holder, "insert into t values (2, 0)", "INSERT 0 1").await);
    let mut waiter = db.connect().await;
    waiter.run("set lock_timeout = '20ms'").await;
    waiter.run("begin").await;
    assert!(!is_fast(&mut waiter, "insert into t values (2, 1)", "ERROR 55P03").await);
}

#[tokio::test]
async fn statements_of_a_loop_take_the_fast_paths() {
    let (_db, mut client) = with_one_row().await;
    let block = "do $$ declare v int; begin for i in 1..5 loop
        select n into v from t where id = i / i;
        update t set n = v + i where id = i / i;
        end loop; end $$";
    let [writes, requests] = count_spans(client.run(block), "DO", ["single-row path", "get"]).await;
    assert!(writes == 5 && requests <= 1, "{writes} fast writes, {requests} ordinary reads");
    assert_eq!(client.run(READ).await, "25\nSELECT 1");
}

#[tokio::test]
async fn insert_outside_a_block_claims_its_key_on_the_fast_path() {
    let (db, mut client) = with_one_row().await;
    let inserting = client.run("insert into t values (2, 20) returning n");
    assert_eq!(count_spans(inserting, "20\nINSERT 0 1", ["single-row path"]).await, [1]);
    let answer = db.connect().await.run("insert into t values (2, 21)").await;
    assert!(answer.starts_with("ERROR 23505"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_statement_on_one_key_brings_its_neighbors_into_the_row_cache() {
    let db = Database::new();
    let table = "create table t (id int primary key, code int unique, note text);
        insert into t select g, g, 'marked' from generate_series(1, 1000) g";
    assert!(!db.connect().await.run(table).await.contains("ERROR"));
    let db = db.restart();
    let mut c = db.connect().await;
    let rows = db.stored(core_domain::Span::all()).await;
    let cached = || {
        let own = rows.iter().filter(|(_, value)| value.windows(6).any(|part| part == b"marked"));
        // The table's first rows are neighbors of the system keys, which background work reads.
        own.skip(200).filter(|(key, _)| db.is_in_row_cache(key)).count()
    };
    c.expect(&[("select note from t where code in (500, 5000)", "marked\nSELECT 1")]).await;
    assert_eq!(cached(), 1);
    c.expect(&[("select note from t where id = 700", "marked\nSELECT 1")]).await;
    assert!(cached() > 100, "{}", cached());
}
