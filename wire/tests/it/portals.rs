//! What is bound FOR UPDATE and fetched in parts locks what was fetched.

use crate::harness::{Answer, Raw, Running, bind, execute, parse, query, start, sync};
use tokio::net::TcpStream;

/// By key, sorted, joined, with LIMIT, and through WITH: all answer the rows of `t` from the first.
const QUERIES: [&str; 6] = [
    "select id from t where n < 100 order by id for update",
    "select id from t where n < 100 order by id limit 5 for update",
    "select id from t where n < 100 order by id + 0 for update",
    "select id from t where n < 100 order by id + 0 limit 5 for update",
    "select a.id from t a join t b using (id) where a.n < 100 order by 1 for update of a",
    "with x as materialized (select id from t where n < 100 order by id for update) table x",
];

struct Client(Raw<TcpStream>);

impl Client {
    async fn run(&mut self, sql: &str) -> String {
        shown(&self.0.ask(&query(sql)).await)
    }

    /// Binds the portal `p`, and fetches its first part.
    async fn open(&mut self, sql: &str, rows: i32) -> String {
        let messages = [parse("", sql), bind("p", ""), execute("p", rows), sync()];
        shown(&self.0.ask(&messages.concat()).await)
    }

    async fn fetch(&mut self, rows: i32) -> String {
        shown(&self.0.ask(&[execute("p", rows), sync()].concat()).await)
    }

    async fn free_rows(&mut self) -> String {
        self.run("select id from t order by id for update skip locked").await
    }
}

/// The values of rows with one column, and the codes of errors.
fn shown(answers: &[Answer]) -> String {
    let words = answers.iter().filter_map(|answer| match answer.tag {
        b'D' => Some(String::from_utf8_lossy(&answer.body[6..]).into_owned()),
        b'E' => Some(answer.error().1),
        _ => None,
    });
    words.collect::<Vec<_>>().join(" ")
}

async fn two_clients() -> (Running, Client, Client) {
    let server = start().await;
    let (mut a, b) = (Client(server.raw().await), Client(server.raw().await));
    assert_eq!(a.run("create table t (id int primary key, n int)").await, "");
    assert_eq!(a.run("insert into t select g, g from generate_series(1, 6) g").await, "");
    (server, a, b)
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_locked_as_they_are_fetched_whatever_comes_between() {
    for sql in QUERIES {
        let (_server, mut a, mut b) = two_clients().await;
        a.run("begin").await;
        assert_eq!(a.open(sql, 1).await, "1", "{sql}");
        assert_eq!(b.free_rows().await, "2 3 4 5 6", "{sql}");
        assert_eq!(a.run("fetch 1 from p").await, "2", "{sql}");
        assert_eq!(a.run("select count(*) from t").await, "6", "{sql}");
        assert_eq!(b.free_rows().await, "3 4 5 6", "{sql}");
        // What no longer matches does not come, nor what the transaction has changed itself, nor what is new.
        assert_eq!(b.run("update t set n = 100 where id = 3").await, "", "{sql}");
        assert_eq!(b.run("insert into t values (7, 7)").await, "", "{sql}");
        assert_eq!(a.run("update t set n = 0 where id = 4").await, "", "{sql}");
        assert_eq!(a.run("insert into t values (8, 8)").await, "", "{sql}");
        assert_eq!(a.fetch(1).await, "5", "{sql}");
        assert_eq!(b.free_rows().await, "6 7", "{sql}");
        assert_eq!(a.fetch(0).await, "6", "{sql}");
        assert_eq!(b.free_rows().await, "7", "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_is_waited_for_who_has_a_row_that_is_not_fetched() {
    for sql in QUERIES {
        let (_server, mut a, mut b) = two_clients().await;
        b.run("begin; delete from t where id = 3").await;
        // Outside a block the portal ends with its first part.
        assert_eq!(a.open(sql, 2).await, "1 2", "{sql}");
        a.run("begin").await;
        a.0.ask(&[parse("", sql), bind("p", ""), sync()].concat()).await;
        assert_eq!(a.run("fetch 2 from p").await, "1 2", "{sql}");
        a.run("set lock_timeout = '100ms'").await;
        assert_eq!(a.fetch(1).await, "55P03", "{sql}");
        assert_eq!(b.free_rows().await, "1 2 4 5 6", "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_block_fetches_nothing_and_holds_nothing() {
    let (_server, mut a, mut b) = two_clients().await;
    a.run("begin").await;
    assert_eq!(a.open(QUERIES[0], 1).await, "1");
    assert_eq!(a.run("nonsense").await, "42601");
    assert_eq!(b.run("set lock_timeout = '5s'; delete from t where id = 1").await, "");
    assert_eq!(a.fetch(1).await, "25P02");
}

/// More rows drop out than were found ahead for the LIMIT.
#[tokio::test(flavor = "multi_thread")]
async fn a_limit_is_filled_from_the_snapshot_of_the_portal() {
    let (_server, mut a, mut b) = two_clients().await;
    a.run("insert into t select g, 0 from generate_series(7, 3000) g").await;
    a.run("begin").await;
    assert_eq!(
        a.open("select id from t where n < 100 order by id limit 4 for update", 1).await,
        "1"
    );
    assert_eq!(a.run("insert into t values (3001, 0)").await, "");
    let others = "insert into t values (3002, 0); delete from t where id between 2 and 2999";
    assert_eq!(b.run(&format!("set lock_timeout = '5s'; {others}")).await, "");
    assert_eq!(a.run("select count(*) from t").await, "4");
    assert_eq!(a.fetch(0).await, "3000");
}
