//! A client that stops reading or sending does not keep its locks against the operator's will.

use crate::harness::{PATIENCE, Raw, Running, bind, execute, parse, query, start, sync, tags};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use wire::Stage;

/// Far more than the sockets' buffers hold.
const LARGE: &str = "select repeat('x', 100000) from generate_series(1, 400)";
const TAKE_LOCK: &str = "update t set n = n + 1";

async fn server_with_table() -> (Running, tokio_postgres::Client) {
    let server = start().await;
    let other = server.client().await;
    let table = "create table t (id int primary key, n int); insert into t values (1, 0)";
    other.batch_execute(table).await.expect("created");
    (server, other)
}

/// A session that has run `before`, and has stopped reading after the first `tag` of `messages`.
async fn stall(server: &Running, before: &str, messages: &[u8], tag: u8) -> Raw<TcpStream> {
    let mut raw = server.raw().await;
    let answers = raw.ask(&query(&format!("set application_name = 'stalled'; {before}"))).await;
    assert!(!tags(&answers).contains('E'), "{answers:?}");
    raw.send(messages).await;
    assert!(tags(&raw.until(tag).await).ends_with(tag as char));
    sleep(Duration::from_millis(300)).await;
    raw
}

/// What a client may be in the middle of, and the message that shows it has begun.
fn activities() -> [(Vec<u8>, u8); 4] {
    [
        (query(LARGE), b'D'),
        ([parse("", LARGE), bind("", ""), execute("", 0), sync()].concat(), b'D'),
        (query(&format!("copy ({LARGE}) to stdout")), b'd'),
        (query("copy t from stdin"), b'G'),
    ]
}

async fn lock_comes_free(other: &tokio_postgres::Client) {
    let taken = timeout(PATIENCE, other.batch_execute("select * from t for update")).await;
    taken.expect("the stalled session still holds its lock").expect("locked");
    let row = other.query_one("select n from t", &[]).await.expect("read");
    assert_eq!(row.get::<_, i32>(0), 0, "the stalled session's update is rolled back");
}

async fn terminate(other: &tokio_postgres::Client) {
    let sql = "select pg_terminate_backend(pid) from pg_stat_activity \
               where application_name = 'stalled'";
    assert!(other.query_one(sql, &[]).await.expect("one session").get::<_, bool>(0));
}

async fn sessions_become(server: &Running, count: usize) {
    let began = Instant::now();
    while server.sql.session_count() != count {
        assert!(began.elapsed() < PATIENCE, "the stalled session goes on");
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pg_terminate_backend_ends_a_stalled_client() {
    let (server, other) = server_with_table().await;
    for (messages, tag) in activities() {
        let _stalled = stall(&server, &format!("begin; {TAKE_LOCK}"), &messages, tag).await;
        terminate(&other).await;
        lock_comes_free(&other).await;
        sessions_become(&server, 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn statement_timeout_frees_the_locks_of_a_stalled_client() {
    let (server, other) = server_with_table().await;
    let before = format!("set statement_timeout = 1500; begin; {TAKE_LOCK}");
    for (messages, tag) in activities() {
        let mut stalled = stall(&server, &before, &messages, tag).await;
        lock_comes_free(&other).await;
        // When it reads again, it finds whole messages, the error and a usable session.
        let error = stalled.until(b'E').await.pop().expect("an error");
        assert_eq!(error.error(), ("ERROR".into(), "57014".into()));
        assert_eq!(tags(&stalled.until(b'Z').await), "Z");
        assert!(tags(&stalled.ask(&query("rollback")).await).ends_with('Z'));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn statement_timeout_frees_the_locks_of_a_stalled_pipeline() {
    let (server, other) = server_with_table().await;
    let run = |sql| [parse("", sql), bind("", ""), execute("", 0)].concat();
    let messages = [run(TAKE_LOCK), run(LARGE)].concat();
    let _stalled = stall(&server, "set statement_timeout = 1500", &messages, b'D').await;
    lock_comes_free(&other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn statement_timeout_does_not_fail_a_committed_write() {
    let (server, other) = server_with_table().await;
    let rows = "insert into t select g, 0 from generate_series(2, 201) g \
                returning repeat('x', 100000 + n)";
    let mut slow = stall(&server, "set statement_timeout = 2000", &query(rows), b'D').await;
    sleep(Duration::from_millis(2000)).await;
    assert!(tags(&slow.until(b'Z').await).ends_with("DCZ"));
    assert_eq!(other.query("select 1 from t", &[]).await.expect("read").len(), 201);
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_timeout_ends_a_stalled_client() {
    let (server, other) = server_with_table().await;
    let before = format!("set transaction_timeout = 2000; begin; {TAKE_LOCK}");
    for (messages, tag) in activities() {
        let _stalled = stall(&server, &before, &messages, tag).await;
        lock_comes_free(&other).await;
        sessions_become(&server, 1).await;
    }
}

/// The answers that it leaves unread belong to no statement: each describes a wide row.
#[tokio::test(flavor = "multi_thread")]
async fn idle_timeout_ends_a_client_that_stalls_between_statements() {
    let (server, other) = server_with_table().await;
    let wide = format!("select {}", vec![format!("1 as {}", "c".repeat(60)); 500].join(", "));
    let describe = crate::harness::message(b'D', &[b"Swide\0"]);
    let messages = [parse("wide", &wide), describe.repeat(1000)].concat();
    let before = format!("set idle_in_transaction_session_timeout = 1000; begin; {TAKE_LOCK}");
    let _stalled = stall(&server, &before, &messages, b'T').await;
    lock_comes_free(&other).await;
    sessions_become(&server, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pg_terminate_backend_ends_a_client_that_stalls_on_notifications_at_commit() {
    let (server, other) = server_with_table().await;
    let mut stalled = stall(&server, "listen a; commit; begin", &sync(), b'Z').await;
    let much = "select pg_notify('a', rpad(n::text, 7999, 'x')) from generate_series(1, 900) n";
    for _ in 0..2 {
        other.batch_execute(much).await.expect("sent");
    }
    stalled.send(&query("commit")).await;
    stalled.until(b'A').await;
    sleep(Duration::from_millis(300)).await;
    terminate(&other).await;
    sessions_become(&server, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_ends_stalled_clients_and_waits_for_a_slow_reader() {
    let server = start().await;
    server.client().await.batch_execute("create table t (n int)").await.expect("created");
    let mut stalled = Vec::new();
    for (messages, tag) in activities() {
        stalled.push(stall(&server, "begin", &messages, tag).await);
    }
    let mut slow = stall(&server, "begin", &query(LARGE), b'D').await;
    server.drain.enter(Stage::AwaitStatements);
    // For longer than a stalled client is given.
    for _ in 1..400 {
        assert_eq!(slow.next().await.expect("a row").tag, b'D');
        sleep(Duration::from_millis(12)).await;
    }
    assert_eq!(tags(&slow.until(b'Z').await), "CZ");
    let ended = timeout(PATIENCE, server.task).await.expect("the drain waits for stalled clients");
    ended.expect("no panic").expect("an orderly end");
}
