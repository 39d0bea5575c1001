//! The transaction between two Syncs. `fragmented.rs` expects the same answers when each message arrives alone.

use super::harness::{Answer, Raw, bind, execute, message, parse, query, start, sync};
use tokio::net::TcpStream;

const TABLES: &str = "create table t (id int primary key, a int); \
    create table child (id int references t deferrable initially deferred)";

fn statement(sql: &str) -> Vec<u8> {
    [parse("", sql), bind("", ""), execute("", 0)].concat()
}

/// Command tags, the first value of each row, and the SQLSTATEs of errors and notices.
fn summary(answers: &[Answer]) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end_matches('\0').to_owned();
    let parts = answers.iter().filter_map(|answer| match answer.tag {
        b'C' => Some(text(&answer.body)),
        b'D' => Some(text(&answer.body[6..])),
        b'E' | b'N' => Some(format!("{} {}", answer.field(b'V'), answer.field(b'C'))),
        _ => None,
    });
    parts.collect::<Vec<_>>().join(", ")
}

async fn pipeline(raw: &mut Raw<TcpStream>, statements: &[&str]) -> String {
    let messages: Vec<u8> =
        statements.iter().flat_map(|sql| statement(sql)).chain(sync()).collect();
    summary(&raw.ask(&messages).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_statement_is_in_no_transaction_block() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&query(TABLES)).await;
    for (sql, expected) in [
        ("create index concurrently i on t (a)", "CREATE INDEX"),
        ("drop index concurrently i", "DROP INDEX"),
        ("vacuum t", "VACUUM"),
        ("create database other", "CREATE DATABASE"),
        ("drop database other", "DROP DATABASE"),
        ("alter system set gc_retention = '1h'", "ALTER SYSTEM"),
        ("alter table t split at values (5)", "ALTER TABLE"),
        ("discard all", "DISCARD ALL"),
        ("cancel job 99", "ERROR 42704"),
        ("select resolve_conflict('none', 'current')", "ERROR 22P02"),
        ("lock table t", "ERROR 25P01"),
        ("declare c cursor for select 1", "ERROR 25P01"),
        ("savepoint s", "ERROR 25P01"),
        ("set local search_path = public", "WARNING 25P01, SET"),
        ("set local role shanghai", "WARNING 25P01, SET"),
        ("set transaction read only", "WARNING 25P01, SET"),
        ("set constraints all deferred", "WARNING 25P01, SET CONSTRAINTS"),
        ("commit", "WARNING 25P01, COMMIT"),
        ("do $$begin insert into t values (1); commit; end$$", "DO"),
        ("insert into child values (7) returning id", "ERROR 23503"),
        ("insert into child values (1) returning id", "1, INSERT 0 1"),
    ] {
        assert_eq!(pipeline(&mut raw, &[sql]).await, expected, "{sql}");
    }
    let flushed = [statement("vacuum"), message(b'H', &[]), sync()].concat();
    assert_eq!(summary(&raw.ask(&flushed).await), "VACUUM");
}

#[tokio::test(flavor = "multi_thread")]
async fn later_statements_share_the_first_ones_transaction() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&query(TABLES)).await;
    for (statements, expected) in [
        (&["insert into t values (1)", "vacuum"][..], "INSERT 0 1, ERROR 25001"),
        (&["select 1", "select resolve_conflict('none', 'current')"], "1, SELECT 1, ERROR 25001"),
        (&["select count(*) from t"], "0, SELECT 1"),
        (
            &["vacuum", "create index concurrently i on t (a)", "select 1/0"],
            "VACUUM, CREATE INDEX, ERROR 22012",
        ),
        (&["drop index i", "commit", "vacuum"], "DROP INDEX, WARNING 25P01, COMMIT, VACUUM"),
        (&["set local search_path = x", "show search_path"], "WARNING 25P01, SET, x, SHOW"),
        (&["insert into child values (2)", "insert into t values (2)"], "INSERT 0 1, INSERT 0 1"),
        (&["select 1", "insert into child values (3)"], "1, SELECT 1, INSERT 0 1, ERROR 23503"),
    ] {
        assert_eq!(pipeline(&mut raw, statements).await, expected, "{statements:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_simple_query_ends_the_pipeline_before_it() {
    let server = start().await;
    let (mut raw, mut other) = (server.raw().await, server.raw().await);
    raw.ask(&query(TABLES)).await;
    let answers =
        raw.ask(&[statement("insert into t values (1)"), query("select 2")].concat()).await;
    assert_eq!(summary(&answers), "INSERT 0 1, 2, SELECT 1");
    assert_eq!(pipeline(&mut other, &["select count(*) from t"]).await, "1, SELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_commits_at_the_sync_after_its_data() {
    let server = start().await;
    let mut raw = server.raw().await;
    raw.ask(&query(TABLES)).await;
    let copy = |table: &str, then: &[u8]| {
        let begin = statement(&format!("copy {table} (id) from stdin"));
        [begin, sync(), message(b'd', &[b"1\n"]), message(b'c', &[]), then.to_vec(), sync()]
            .concat()
    };
    assert_eq!(summary(&raw.ask(&copy("child", &[])).await), "ERROR 23503");
    assert_eq!(
        summary(&raw.ask(&copy("t", &statement("select 1/0"))).await),
        "COPY 1, ERROR 22012"
    );
    assert_eq!(summary(&raw.ask(&copy("t", &[])).await), "COPY 1");
}

/// The statement reads `t`, and another session changes that before the Sync.
#[tokio::test(flavor = "multi_thread")]
async fn a_single_statement_runs_again_if_its_commit_loses_a_race() {
    let server = start().await;
    let (mut raw, other) = (server.raw().await, server.client().await);
    other
        .batch_execute("create table t (a int); create table sums (a int8); create sequence runs")
        .await
        .unwrap();
    raw.ask(&query("set default_transaction_isolation = serializable")).await;
    let sql = "insert into sums select count(*) + 0 * nextval('runs') from t returning a";
    raw.send(&statement(sql)).await;
    let has_run = async || {
        other.query_one("select is_called from runs", &[]).await.unwrap().get::<_, bool>(0)
    };
    while !has_run().await {
        tokio::task::yield_now().await;
    }
    other.batch_execute("insert into t values (1)").await.unwrap();
    assert_eq!(summary(&raw.ask(&sync()).await), "1, INSERT 0 1");
}
