//! Simple queries that differ only in their strings share a plan, and answer as if each had its own.

use crate::harness::start;
use std::time::Duration;
use tokio_postgres::error::{ErrorPosition, SqlState};
use tokio_postgres::{Client, SimpleQueryMessage};

async fn column(client: &Client, sql: &str) -> Vec<String> {
    let messages = client.simple_query(sql).await.expect(sql);
    let value = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap_or("NULL").to_owned()),
        _ => None,
    };
    messages.iter().filter_map(value).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn strings_keep_their_meaning_in_a_shared_plan() {
    let server = start().await;
    let client = server.client().await;
    let create = "create table t (k text primary key, c char(3), n numeric(4, 1), at timestamp);
        create table spans (years interval year)";
    client.batch_execute(create).await.unwrap();
    let insert =
        |row: &str| format!("insert into t values ({row}) returning concat_ws('|', k, c, n, at)");
    for (row, stored) in [
        ("'a', 'x', '1.25', '2020-01-02 03:00'", "a|x  |1.3|2020-01-02 03:00:00"),
        ("'it''s', 'xyz  ', '2', '2020-01-02T04:00'", "it's|xyz|2.0|2020-01-02 04:00:00"),
        ("'', '', '-3', 'epoch'", "|   |-3.0|1970-01-01 00:00:00"),
    ] {
        assert_eq!(column(&client, &insert(row)).await, [stored]);
    }
    let error = client.simple_query(&insert("'b', 'x', 'one', '2020-01-02'")).await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::INVALID_TEXT_REPRESENTATION));
    assert_eq!(error.as_db_error().unwrap().position(), Some(&ErrorPosition::Original(33)));
    let error = client.simple_query(&insert("'b', 'long', '1', '2020-01-02'")).await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::STRING_DATA_RIGHT_TRUNCATION));
    for (key, found) in [("a", &["1.3"][..]), ("it''s", &["2.0"]), ("b", &[])] {
        assert_eq!(column(&client, &format!("select n from t where k = '{key}'")).await, found);
    }
    // Also where no row gets the value.
    for (set, fitting, excessive, code) in [
        ("c = '#'", "x", "long", SqlState::STRING_DATA_RIGHT_TRUNCATION),
        ("c = '#'::char(9)", "x", "long", SqlState::STRING_DATA_RIGHT_TRUNCATION),
        ("n = '#'", "1", "100000", SqlState::NUMERIC_VALUE_OUT_OF_RANGE),
    ] {
        let update = |value| format!("update t set {} where k = 'none'", set.replace('#', value));
        client.batch_execute(&update(fitting)).await.unwrap();
        let error = client.batch_execute(&update(excessive)).await.unwrap_err();
        assert_eq!(error.code(), Some(&code), "{set}");
    }
    for years in ["2", "3"] {
        let insert = format!("insert into spans values ('{years}') returning years");
        assert_eq!(column(&client, &insert).await, [format!("{years} years")]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn texts_with_other_strings_are_not_planned_again() {
    let server = start().await;
    let client = server.client().await;
    let create = "create table t (k int primary key, name text, state text);
        create table jobs (k int primary key, state text);
        create index on jobs (k) where state = 'open';
        create table posts (k int primary key, doc jsonb, at timestamptz, price numeric, is_new bool);
        create index on posts ((doc ->> 'kind')); create index on posts (at) where is_new";
    client.batch_execute(create).await.unwrap();
    let (user, database) = ("shanghai".into(), "shanghai".into());
    let params = sql::ConnectParams { user, database, ..sql::ConnectParams::default() };
    let mut session = server.sql.connect(params).await.unwrap();
    for (sql, is_shared) in [
        ("insert into t values (#, 'name #', 'open')", true),
        ("insert into t values (1#, 'a#', ''), (2#, 'b#', '')", true),
        ("update t set name = 'other #' where k = #", true),
        ("delete from t where name = 'name #'", true),
        ("insert into jobs values (#, 'state #')", true),
        ("select k from jobs where state = 'state #'", false),
        ("select k from jobs where state = 'done' and k > #", true),
        ("select * from t a join t b using (state) where a.name = 'name #'", true),
        ("with w as (select k from t where k in (#, 1#) and name in ('#', '')) table w", true),
        ("select k from posts where doc ->> 'kind' = '#' and price between 0.# and 2", true),
        ("update posts set at = '2020-01-0# 10:00+02'::timestamptz where at > '2020-01-0#'", true),
        ("update t set name = '#' where k * interval '1 hour' > '1 day'", true),
        ("select k from posts where is_new = 't' and at > '2020-01-0#'", false),
    ] {
        client.batch_execute(&sql.replace('#', "3")).await.unwrap();
        client.batch_execute(&sql.replace('#', "1")).await.unwrap();
        let template = session.plan_lifted(&sql.replace('#', "2")).await.unwrap();
        assert_eq!(template.is_some(), is_shared, "{sql}");
    }
    session.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_string_gets_the_type_that_its_column_has_after_a_wait() {
    let server = start().await;
    let (client, other) = (server.client().await, server.client().await);
    client.batch_execute("create table t (k int primary key, v int)").await.unwrap();
    client.batch_execute("insert into t values (1, '001')").await.unwrap();
    other.batch_execute("begin; lock table t").await.unwrap();
    let change = async {
        let waiting = "select count(*) from pg_locks where not granted";
        while column(&other, waiting).await != ["1"] {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        other.batch_execute("alter table t alter v type text; commit").await.unwrap();
    };
    let (inserted, ()) =
        tokio::join!(client.batch_execute("insert into t values (2, '007')"), change);
    inserted.unwrap();
    assert_eq!(column(&client, "select v from t order by k").await, ["1", "007"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_plan_reads_a_time_in_each_sessions_zone() {
    let server = start().await;
    let (client, other) = (server.client().await, server.client().await);
    client
        .batch_execute("create table t (k int primary key, at timestamptz); set timezone = 'UTC'")
        .await
        .unwrap();
    other.batch_execute("set timezone = 'Asia/Tokyo'; set datestyle = 'ISO, DMY'").await.unwrap();
    for (k, session, at) in [
        (1, &client, "02/03/2020 10:00"),
        (2, &other, "02/03/2020 10:00"),
        (3, &other, "2020-01-01T00:00Z"),
    ] {
        session.batch_execute(&format!("insert into t values ({k}, '{at}')")).await.unwrap();
    }
    let stored = ["2020-02-03 10:00:00+00", "2020-03-02 01:00:00+00", "2020-01-01 00:00:00+00"];
    assert_eq!(column(&client, "select at from t order by k").await, stored);
}

#[tokio::test(flavor = "multi_thread")]
async fn numbers_keep_their_type_in_a_shared_plan() {
    let server = start().await;
    let client = server.client().await;
    client
        .batch_execute(
            "create table t (k int primary key, n numeric(3, 1)); insert into t values (2, 0)",
        )
        .await
        .unwrap();
    for (number, product) in [("1.5", "3.0"), ("1.250", "2.500"), ("3", "6"), ("0.0", "0.0")] {
        assert_eq!(
            column(&client, &format!("select k * {number} from t where k = 2")).await,
            [product]
        );
    }
    for (list, count) in
        [("1, 2", "1"), ("3, 4", "0"), ("2.5, 3", "0"), ("2.0, 3", "1"), ("3000000000, 2", "1")]
    {
        assert_eq!(
            column(&client, &format!("select count(*) from t where k in ({list})")).await,
            [count]
        );
    }
    client.batch_execute("update t set n = 1.5 where k = 0").await.unwrap();
    let error = client.batch_execute("update t set n = 100.5 where k = 0").await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::NUMERIC_VALUE_OUT_OF_RANGE));
}
