//! Calls within calls stay within the stack and `query_memory`, however they end.
//!
//! The memory budget belongs to the process, and each test has a process of its own.

use crate::harness::{Client, Database};
use std::time::Duration;

/// `seed`, put `depth` times in the place of `#` in `around`.
fn nested(depth: usize, around: &str, seed: &str) -> String {
    (0..depth).fold(seed.to_owned(), |inner, _| around.replace('#', &inner))
}

async fn define(c: &mut Client, head: &str, body: &str) {
    let sql =
        format!("create or replace function {head} returns int language plpgsql as $${body}$$");
    assert_eq!(c.run(&sql).await, "CREATE FUNCTION", "{body:.200}");
}

/// At the bottom, `deep` takes advisory lock 1, and waits for a row that the returned session has locked.
async fn define_deep_function(db: &Database) -> Client {
    let mut holder = db.connect().await;
    holder.run("create table t (id int primary key); insert into t values (1)").await;
    let body = format!(
        "begin if n = 0 then perform pg_advisory_lock(1); delete from t; end if; return {}; end",
        nested(60, "(select #)", "deep(n - 1)")
    );
    define(&mut holder, "deep(n int)", &body).await;
    holder.expect(&[("begin", "BEGIN"), ("delete from t", "DELETE 1")]).await;
    holder
}

/// A time-out does this if it passes after the innermost statement has been polled, and before an outer one is.
#[tokio::test(flavor = "multi_thread")]
async fn a_deep_recursion_can_be_dropped() {
    let db = Database::new();
    let _holder = define_deep_function(&db).await;
    let (mut c, mut observer) = (db.connect().await, db.connect().await);
    let is_at_bottom = async {
        let locks = "select count(*) from pg_locks where locktype = 'advisory'";
        while observer.run(locks).await != "1\nSELECT 1" {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        ended = c.run("select deep(200)") => panic!("{ended:.200}"),
        () = is_at_bottom => {}
    }
    assert_eq!(db.server.query_bytes(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deep_recursion_ends_with_the_error_of_its_time_out() {
    let db = Database::new();
    let _holder = define_deep_function(&db).await;
    for timeout_ms in [100, 300, 900] {
        let mut c = db.connect().await;
        c.run(&format!("set transaction_timeout = {timeout_ms}")).await;
        let ended = c.run("select deep(300)").await;
        assert!(ended.starts_with("FATAL 25P04"), "{ended:.200}");
    }
}

async fn with_small_budget() -> (Database, Client) {
    let db = Database::with(|config| config.query_bytes_max = 16 << 20);
    let c = db.connect().await;
    (db, c)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_each_call_holds_counts_against_the_budget() {
    let (db, mut c) = with_small_budget().await;
    let (large, deeper) = ("(repeat('x', 1000000) || n)", "f(n - 1, '')");
    for rest in [
        format!("v := {large}; return {deeper};"),
        format!("a[1] := {large}; return {deeper};"),
        format!("select {large} as s into r; return {deeper};"),
        format!("return f(n - 1, {large});"),
        format!("return length({large} || {deeper});"),
        format!("foreach n in array array[n::text, {large}] loop return {deeper}; end loop;"),
        format!("execute 'select f($1, '''')' into n using n - 1, {large}; return n;"),
        format!("raise '%', {large}; exception when raise_exception then return {deeper};"),
    ] {
        let body = format!(
            "declare v text; a text[]; r record; begin if n = 0 then return 0; end if; {rest} end"
        );
        define(&mut c, "f(n int, s text)", &body).await;
        let few = c.run("select f(3, '') >= 0").await;
        assert_eq!(few, "t\nSELECT 1", "{rest}");
        let refused = c.run("select f(60, '')").await;
        assert!(refused.starts_with("ERROR 53200"), "{rest}: {refused:.200}");
        assert_eq!(db.server.query_bytes(), 0, "{rest}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_counts_once_and_only_while_a_variable_has_it() {
    let (_db, mut c) = with_small_budget().await;
    let passes =
        "declare v text := s; begin return case n when 0 then length(v) else f(n - 1, v) end; end";
    define(&mut c, "f(n int, s text)", passes).await;
    let replaces = "declare v text; a text[]; begin
        for i in 1..60 loop v := repeat('x', 1000000) || i; a[1] := v; end loop; return length(a[1]); end";
    define(&mut c, "g()", replaces).await;
    c.expect(&[
        ("select f(60, repeat('x', 1000000))", "1000000\nSELECT 1"),
        ("select g()", "1000002\nSELECT 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_calls_in_one_expression_take_linear_time_and_count_against_the_budget() {
    let (db, mut c) = with_small_budget().await;
    let calls = nested(400, "abs(#)", "f(n - 1) + 1");
    define(
        &mut c,
        "f(n int)",
        &format!("begin if n = 0 then return 0; end if; return {calls}; end"),
    )
    .await;
    c.expect(&[("set statement_timeout = '60s'", "SET"), ("select f(200)", "200\nSELECT 1")]).await;
    let refused = c.run("select f(990)").await;
    assert!(refused.starts_with("ERROR 53200"), "{refused:.200}");
    assert_eq!(db.server.query_bytes(), 0);
}
