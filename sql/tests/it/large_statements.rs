//! Generated SQL: long statements are answered in time that follows their length, and past the limits they are refused.

use crate::harness::{Client, Database};
use std::time::{Duration, Instant};

fn list(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(separator)
}

/// `seed`, wrapped `depth` times.
fn nested(depth: usize, seed: &str, wrap: impl Fn(String) -> String) -> String {
    (0..depth).fold(seed.to_owned(), |inner, _| wrap(inner))
}

async fn with_table() -> Client {
    let mut c = Database::new().connect().await;
    c.expect(&[
        ("create table t (id int primary key, v int, s text)", "CREATE TABLE"),
        ("insert into t select g, g * 1000, 'é' from generate_series(1, 20) g", "INSERT 0 20"),
        // A quadratic statement ends here, instead of holding up the tests.
        ("set statement_timeout = '60s'", "SET"),
    ])
    .await;
    c
}

async fn answers(c: &mut Client, sql: &str, wanted: &str) {
    let got = c.run(sql).await;
    assert!(got.starts_with(wanted), "{sql:.100}\nwanted {wanted}\ngot {got:.200}");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_chains_of_or_and_and_are_answered() {
    let mut c = with_table().await;
    for (separator, term, rows) in [
        (" or ", "v = #", "9\n"),
        (" and ", "v <> #", "11\n"),
        (" or ", "(v = # and id > 2)", "7\n"),
        (" and ", "v > #", "11\n"),
    ] {
        let chain = list(10_000, separator, |i| term.replace('#', &i.to_string()));
        answers(&mut c, &format!("select count(*) from t where {chain}"), rows).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_insert_is_bound_in_linear_time_and_errors_keep_their_position() {
    let mut c = with_table().await;
    let padding = "é".repeat(100);
    let rows = list(30_000, ",", |i| format!("({}, {i}, '{padding}')", i + 100));
    answers(&mut c, &format!("insert into t values {rows}"), "INSERT 0 30000").await;

    let sql = format!("insert into t values {rows}, (1, missing, '')");
    let Err(error) = c.session.prepare(&sql, &[]).await else { panic!("a column is missing") };
    let before = sql[..sql.find("missing").unwrap()].chars().count();
    assert_eq!(error.position, Some(before as u32 + 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn many_rows_of_values_may_have_subqueries() {
    let mut c = with_table().await;
    let rows = list(4500, ",", |i| format!("({}, (select v from t where id = 2))", i + 100));
    answers(&mut c, &format!("insert into t values {rows}"), "INSERT 0 4500").await;
    answers(&mut c, "select count(*) from t where v = 2000", "4501\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_columns_are_refused() {
    let mut c = with_table().await;
    let ones = |count| list(count, ",", |_| "1".to_owned());
    answers(&mut c, &format!("select {}", ones(1664)), "1|1|").await;
    for sql in [
        format!("select {}", ones(1665)),
        format!("select {}", ones(70_000)),
        format!("select {} from t", list(600, ",", |_| "*".to_owned())),
        format!("values ({})", ones(1665)),
        format!("select row({})", ones(1665)),
        format!("delete from t returning {}", ones(1665)),
        format!("select 1 from t group by rollup ({})", ones(1665)),
        format!("select 1 from t order by {}", ones(1665)),
    ] {
        answers(&mut c, &sql, "ERROR 54011").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_that_double_with_each_level_are_refused() {
    let mut c = with_table().await;
    let with = list(40, ",", |i| {
        format!("c{} as not materialized (select * from c{i} union all select * from c{i})", i + 1)
    });
    // A long definition, so that few levels reach the limit.
    let first = format!("create view v0 as select id from t where s <> '{}'", "x".repeat(200_000));
    c.expect(&[(&first, "CREATE VIEW")]).await;
    let mut refused = String::new();
    for level in 0..8 {
        let both = format!("select id from v{level} union all select id from v{level}");
        refused = c.run(&format!("create view v{} as {both}", level + 1)).await;
        if refused != "CREATE VIEW" {
            break;
        }
    }
    assert!(refused.starts_with("ERROR 54001"), "{refused}");
    for sql in [
        format!("with c0 as (select 1), {with} select count(*) from c40"),
        format!("select {}", nested(60, "true", |e| format!("({e} between false and true)"))),
        format!(
            "select {}",
            nested(60, "1", |e| format!("case {e} when 1 then 1 when 2 then 2 end"))
        ),
    ] {
        answers(&mut c, &sql, "ERROR 54001").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_past_the_limits_of_length_and_depth_are_refused() {
    let mut c = with_table().await;
    for (sql, refusal) in [
        (format!("select 1 in ({}1)", "1,".repeat(1_000_000)), "ERROR 54000: lists"),
        (";".repeat(5_000_001), "ERROR 54000: a query string"),
        (format!("select 1 from t{}", " cross join t".repeat(100_000)), "ERROR 54001"),
        (format!("select array[{}1]", "(select 1),".repeat(2000)), "ERROR 54001: a clause"),
    ] {
        answers(&mut c, &sql, refusal).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_computations_hear_the_statement_timeout() {
    let mut c = with_table().await;
    let slow = "repeat('a', 1000000) like '%' || repeat('a_', 50000) || 'b'";
    c.expect(&[
        ("prepare p (bool) as select $1", "PREPARE"),
        ("create table flag (id int primary key, b bool)", "CREATE TABLE"),
        ("insert into flag values (1, true)", "INSERT 0 1"),
        ("set statement_timeout = '200ms'", "SET"),
    ])
    .await;
    let numbers = "(select jsonb_agg(g) from generate_series(1, 30000) g)";
    for sql in [
        format!("select {slow}"),
        format!("execute p({slow})"),
        format!("update flag set b = {slow} where id = 1"),
        format!("select {numbers} @> {numbers}"),
        // A sum of floats depends on the order of its terms, so every frame is added up anew.
        // `max` holds back the first rows, which a fast machine has before the timeout.
        "select max(s) from (select sum(g::float8) over (order by g rows unbounded preceding exclude current row) s \
         from generate_series(1, 40000) g) sums"
            .to_owned(),
        format!("select 1 in ({}1)", "1 + 1,".repeat(900_000)),
    ] {
        let began = Instant::now();
        answers(&mut c, &sql, "ERROR 57014").await;
        assert!(began.elapsed() < Duration::from_secs(15), "{sql:.100}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_may_have_any_number_of_keys() {
    let mut c = with_table().await;
    let keys = list(3000, " and ", |i| format!("a.id / {0} = b.id / {0}", 3000 - i));
    answers(&mut c, &format!("select count(*) from t a join t b on {keys}"), "20\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn binding_hears_a_cancel_request() {
    let db = Database::new();
    let mut c = db.connect().await;
    let (pid, secret) = c.session.backend_key();
    let sql = format!("select 1 in ({}1)", "1 + 1,".repeat(400_000));
    let began = Instant::now();
    let statement = c.session.split(&sql).unwrap().remove(0);
    // A request from before the binder starts is ignored. At any CPU speed, the binder starts much sooner than this,
    // and runs much longer.
    let delay = began.elapsed() / 2;
    let cancelling = tokio::spawn(async move {
        tokio::time::sleep(delay).await;
        db.server.cancel(pid, secret).await;
    });
    let bound = c.session.plan(&statement).await.map(drop);
    cancelling.await.unwrap();
    assert_eq!(bound.unwrap_err().sqlstate, "57014");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_literal_after_a_percent_sign_is_found_in_linear_time() {
    let mut c = with_table().await;
    for (end, answer) in [("b", "f\n"), ("b%", "f\n"), ("%a", "t\n")] {
        let sql = format!("select repeat('a', 1000000) like '%' || repeat('a', 100000) || '{end}'");
        answers(&mut c, &sql, answer).await;
    }
}
