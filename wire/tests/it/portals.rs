//! What is bound FOR UPDATE and fetched in parts locks what was fetched.

use super::harness::{Answer, Raw, Running, bind, execute, parse, query, start, sync};
use std::time::Duration;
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

/// Rows drop out that were found for the LIMIT.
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

/// Rows may have been sent before the error.
#[tokio::test(flavor = "multi_thread")]
async fn a_wait_far_down_a_large_part_can_be_cancelled() {
    let (server, mut a, mut b) = two_clients().await;
    a.run("insert into t select g, g from generate_series(7, 1100) g").await;
    let cancel = format!("select pg_cancel_backend({})", a.run("select pg_backend_pid()").await);
    b.run("begin; update t set n = 0 where id = 1050").await;
    let cancelling = async {
        let mut c = Client(server.raw().await);
        while c.run("select 1 from t where id = 1049 for update skip locked").await == "1" {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(b.run(&cancel).await, "t");
    };
    let waiting = a.open("select id from t order by id + 0 for update", 2000);
    let both = async { tokio::join!(waiting, cancelling).0 };
    let answer = tokio::time::timeout(Duration::from_secs(20), both).await.unwrap();
    assert_eq!(answer.rsplit(' ').next(), Some("57014"));
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_beyond_a_limit_are_not_read() {
    let (_server, mut a, mut b) = two_clients().await;
    a.run("begin isolation level serializable").await;
    let first = "declare c cursor for select id from t order by id limit 1 for update; fetch c";
    assert_eq!(a.run(first).await, "1");
    assert_eq!(b.run("update t set n = 0 where id = 5").await, "");
    assert_eq!(a.run("update t set n = 0 where id = 1; commit").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_fails_only_for_a_row_that_is_fetched() {
    let (_server, mut a, _) = two_clients().await;
    let declare = "begin; declare c cursor for select id from t where 9 / (3 - n) > 0 order by id";
    assert_eq!(a.run(&format!("{declare} limit 1 for update; fetch all c; end")).await, "1");
    assert_eq!(a.run(&format!("{declare} limit 4 for update; fetch 2 c")).await, "1 2");
    assert_eq!(a.run("fetch c").await, "22012");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_return_to_a_savepoint_ends_the_portals_that_were_bound_since() {
    let (_server, mut a, _) = two_clients().await;
    a.run("begin").await;
    assert_eq!(a.open(QUERIES[0], 1).await, "1");
    a.run("savepoint s").await;
    for name in ["later", ""] {
        a.run("insert into t values (7, 7)").await;
        let messages = [
            [parse("", QUERIES[0]), bind(name, ""), execute(name, 1)].concat(),
            [parse("", "rollback to s"), bind("back", ""), execute("back", 0)].concat(),
            [execute(name, 0), sync()].concat(),
        ];
        assert_eq!(shown(&a.0.ask(&messages.concat()).await), "1 34000", "{name:?}");
        a.run("rollback to s").await;
    }
    assert_eq!(a.fetch(1).await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_fetched_of_a_table_that_the_transaction_has_changed_since() {
    let (_server, mut a, _) = two_clients().await;
    for change in ["truncate t", "drop table t", "alter table t alter n type text"] {
        for sql in QUERIES {
            for way in ["Execute", "portal", "cursor"] {
                a.run("begin").await;
                let first = match way {
                    "cursor" => a.run(&format!("declare p cursor for {sql}; fetch p")).await,
                    _ => a.open(sql, 1).await,
                };
                assert_eq!(first, "1", "{sql}");
                assert_eq!(a.run("create table other (id int); fetch p").await, "2", "{sql}");
                assert_eq!(a.run(change).await, "", "{sql}");
                let next = match way {
                    "Execute" => a.fetch(1).await,
                    _ => a.run("fetch p").await,
                };
                assert_eq!(next, "55006", "{way} after {change}: {sql}");
                assert_eq!(a.run("select 1").await, "25P02", "{way} after {change}: {sql}");
                a.run("rollback").await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn volatile_functions_are_called_for_the_rows_that_are_fetched() {
    for sql in [
        "select n + 0 * nextval('s') from t order by id",
        "select n from t where f() > 0 order by id",
        "select a.n + 0 * f() from t a join t b using (id) order by a.id + 0",
    ] {
        let (_server, mut a, _) = two_clients().await;
        let setup = "create sequence s; create function f() returns bigint language plpgsql \
                     as $$ begin return nextval('s'); end $$";
        assert_eq!(a.run(setup).await, "");
        a.run("begin").await;
        assert_eq!(a.open(sql, 2).await, "1 2", "{sql}");
        assert_eq!(a.run("update t set n = 0; select currval('s')").await, "2", "{sql}");
        assert_eq!(a.fetch(1).await, "3", "{sql}");
        assert_eq!(a.run("fetch 1 from p").await, "4", "{sql}");
        assert_eq!(a.run("select currval('s')").await, "4", "{sql}");
        assert_eq!(a.fetch(0).await, "5 6", "{sql}");
        assert_eq!(a.run("rollback").await, "", "{sql}");
        // Outside a block, Sync ends the portal.
        assert_eq!(a.open(sql, 1).await, "1", "{sql}");
        assert_eq!(a.run("select currval('s')").await, "7", "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn portals_stay_in_a_failed_transaction() {
    let (_server, mut a, _) = two_clients().await;
    a.run("begin").await;
    assert_eq!(a.open("select 1 / (n - 1) from t order by id", 1).await, "22012");
    assert_eq!(a.fetch(1).await, "25P02");
    assert_eq!(a.fetch(1).await, "25P02");
    a.run("rollback").await;
    assert_eq!(a.fetch(1).await, "34000");

    a.run("begin").await;
    assert_eq!(a.open("select generate_series(1, 3)", 1).await, "1");
    a.run("savepoint s").await;
    assert_eq!(a.run("select 1 / 0").await, "22012");
    assert_eq!(a.fetch(1).await, "25P02");
    a.run("rollback to s").await;
    assert_eq!(a.fetch(1).await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bound_query_does_not_see_later_writes_of_its_transaction() {
    let queries = [
        "select n from t where id < 3 order by id",
        "select n from t where id < 3 and random() < 2 order by id",
        "select a.n from t a join t b using (id) where id < 3 order by id",
    ];
    let writes = [
        "update t set n = 0 where id = 1",
        "delete from t where n < 4",
        "do $$begin update t set n = 0; end$$",
    ];
    let (_server, mut a, _) = two_clients().await;
    for sql in queries {
        for write in writes {
            a.run("begin").await;
            let messages = [parse("", sql), bind("p", ""), bind("q", ""), sync()];
            assert_eq!(shown(&a.0.ask(&messages.concat()).await), "");
            assert_eq!(a.run(write).await, "", "{sql}; {write}");
            assert_eq!(a.fetch(0).await, "1 2", "{sql}; {write}");
            assert_eq!(a.run("fetch all from q").await, "1 2", "{sql}; {write}");
            a.run("rollback").await;
        }
    }
}
