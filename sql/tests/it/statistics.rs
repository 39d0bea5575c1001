//! ANALYZE among other transactions, automatic analysis, and statistics on several nodes.
//! `tests/slt/statistics.slt` compares the numbers themselves with PostgreSQL's.

use crate::harness::{Client, Database, Fault};
use catalog::statistics::stored;
use core_domain::{Key, KvStore, LockMode, Span, TxnOptions, WaitPolicy};
use std::time::{Duration, Instant};
use transactions::RangeRequest;

const TIMEOUT: Duration = Duration::from_secs(60);
const MANUAL: &str = "with (autovacuum_enabled = false)";

async fn reltuples(client: &mut Client, table: &str) -> String {
    let sql = format!("select reltuples from pg_class where relname = '{table}'");
    client.run(&sql).await.trim_end_matches("\nSELECT 1").to_owned()
}

async fn until_reltuples(client: &mut Client, table: &str, wanted: &str) {
    let started = Instant::now();
    loop {
        let found = reltuples(client, table).await;
        if found == wanted {
            return;
        }
        assert!(started.elapsed() < TIMEOUT, "{table} has {found} rows, not {wanted}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn succeed(client: &mut Client, sql: &str) {
    let answer = client.run(sql).await;
    assert!(!answer.contains("ERROR") && !answer.contains("WARNING"), "{sql}: {answer}");
}

/// A table of `rows` rows that is not analyzed automatically.
async fn manual_table(client: &mut Client, name: &str, rows: u32) {
    succeed(client, &format!("create table {name} (id int primary key, n int) {MANUAL}")).await;
    let fill = format!("insert into {name} select g, 0 from generate_series(1, {rows}) g");
    succeed(client, &fill).await;
}

/// Returns once the background analysis has had the chance to handle every earlier commit.
async fn let_background_catch_up(client: &mut Client) {
    succeed(client, "create table marker as select generate_series(1, 60)").await;
    until_reltuples(client, "marker", "60").await;
    succeed(client, "drop table marker").await;
}

fn statistics_keys() -> Span {
    Span::prefix(Key::system("statistics/"))
}

async fn stored_keys(db: &Database) -> Vec<Key> {
    db.stored(statistics_keys()).await.into_iter().map(|(key, _)| key).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn analyze_does_not_make_a_serializable_transaction_fail() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    manual_table(&mut a, "t", 10).await;
    succeed(&mut a, "begin isolation level serializable; insert into t values (11, 0)").await;
    succeed(&mut a, "analyze t").await;
    assert_eq!(reltuples(&mut a, "t").await, "11");
    succeed(&mut b, "update t set n = 1 where id = 1").await;
    a.expect(&[("commit", "COMMIT")]).await;
    assert_eq!(reltuples(&mut b, "t").await, "11");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_analyze_blocks_neither_writers_nor_another_analyze() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    manual_table(&mut a, "t", 10).await;
    succeed(&mut a, "begin isolation level repeatable read read only; analyze t").await;
    assert_eq!(reltuples(&mut b, "t").await, "-1", "it has not committed");
    succeed(&mut b, "set lock_timeout = 1000; delete from t where id > 4").await;
    succeed(&mut b, "analyze t").await;
    a.expect(&[("commit", "COMMIT")]).await;
    assert_eq!(reltuples(&mut a, "t").await, "4", "the later sample stays");
    until_reltuples(&mut db.another_node().connect().await, "t", "4").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_does_not_inherit_the_statistics_of_one_that_was_rolled_back() {
    let db = Database::new();
    let mut c = db.connect().await;
    succeed(&mut c, "begin").await;
    manual_table(&mut c, "gone", 10).await;
    succeed(&mut c, "analyze gone; rollback").await;
    manual_table(&mut c, "t", 3).await;
    assert_eq!(reltuples(&mut c, "t").await, "-1");
    assert_eq!(stored_keys(&db).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn analyze_obeys_the_statement_timeout_and_then_stores_nothing() {
    let mut c = Database::new().connect().await;
    manual_table(&mut c, "t", 1000).await;
    succeed(&mut c, "set statement_timeout = 20").await;
    let answer = c.run(&format!("analyze {}", ["t"; 2000].join(", "))).await;
    assert!(answer.starts_with("ERROR 57014"), "{answer}");
    c.run("reset statement_timeout").await;
    assert_eq!(reltuples(&mut c, "t").await, "-1");
}

#[tokio::test(flavor = "multi_thread")]
async fn analyze_reports_what_it_did_and_what_it_could_not_store() {
    let db = Database::new().another_node();
    let mut c = db.connect().await;
    manual_table(&mut c, "t", 10).await;
    db.inject(Fault::Refuse(|request| {
        matches!(request.innermost(), RangeRequest::Commit { primary, .. } if statistics_keys().contains(primary))
    }));
    let answer = c.run("analyze t").await;
    db.heal();
    assert!(answer.starts_with("ANALYZE\nWARNING: could not store statistics: "), "{answer}");
    let activity = "select n_live_tup, abs(extract(epoch from now() - last_analyze)) < 600, \
                    last_autoanalyze from pg_stat_user_tables";
    c.expect(&[
        ("analyze verbose t", "ANALYZE\nINFO: \"t\": 10 rows in sample, 10 total rows"),
        (activity, "10|t|NULL\nSELECT 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_write_leads_to_an_automatic_analysis() {
    let db = Database::for_fast_paths();
    let mut c = db.connect().await;
    for table in ["inserted", "copied", "one_by_one", "upserted"] {
        let key = if table == "one_by_one" { "" } else { "primary key" };
        succeed(&mut c, &format!("create table {table} (id int {key}, n int)")).await;
    }
    for table in ["updated", "deleted", "rewritten"] {
        manual_table(&mut c, table, 100).await;
        succeed(&mut c, &format!("analyze {table}")).await;
        succeed(&mut c, &format!("alter table {table} reset (autovacuum_enabled)")).await;
    }
    succeed(&mut c, "insert into inserted select generate_series(1, 70)").await;
    succeed(&mut c, "insert into upserted select generate_series(1, 71) on conflict do nothing")
        .await;
    let lines: String = (0..72).map(|n| format!("{n}\t0\n")).collect();
    assert_eq!(c.copy("copy copied from stdin", &lines, 100).await, "COPY 72");
    let insert = c.prepare("insert into one_by_one values (1, 1)").await;
    succeed(&mut c, "begin").await;
    c.execute(&insert, &[]).await;
    for _ in 0..72 {
        assert_eq!(c.session.try_execute(&insert, &[]).unwrap().tag, "INSERT 0 1");
    }
    succeed(&mut c, "commit").await;
    succeed(&mut c, "insert into updated values (101, 0); update updated set n = 1").await;
    succeed(&mut c, "delete from deleted where id > 30").await;
    succeed(&mut c, "alter table rewritten alter n type text").await;
    for (table, rows) in [
        ("inserted", "70"),
        ("upserted", "71"),
        ("copied", "72"),
        ("one_by_one", "73"),
        ("updated", "101"),
        ("deleted", "30"),
        ("rewritten", "100"),
    ] {
        until_reltuples(&mut c, table, rows).await;
    }
    let counts = "select count(last_analyze), count(last_autoanalyze) from pg_stat_user_tables";
    c.expect(&[(counts, "3|7\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewrite_gives_a_table_the_statistics_of_its_new_rows_at_once() {
    let db = Database::new();
    let mut c = db.connect().await;
    manual_table(&mut c, "never_analyzed", 100).await;
    succeed(&mut c, "alter table never_analyzed alter n type text").await;
    assert_eq!(reltuples(&mut c, "never_analyzed").await, "-1");

    manual_table(&mut c, "t", 100).await;
    succeed(&mut c, "analyze t; insert into t values (101, 0)").await;
    let rewrite = "alter table t alter n type text using 'n' || id / 90";
    succeed(&mut c, &format!("begin; {rewrite}; rollback")).await;
    assert_eq!(reltuples(&mut c, "t").await, "100");
    succeed(&mut c, rewrite).await;
    let common = "select most_common_vals from pg_stats where tablename = 't' and attname = 'n'";
    c.expect(&[(common, "{n0,n1}\nSELECT 1")]).await;
    until_reltuples(&mut db.another_node().connect().await, "t", "101").await;

    // As in a dump. No background analysis can see the rows before the commit.
    succeed(&mut c, "begin; create table loaded as select generate_series(1, 30000) id").await;
    succeed(&mut c, "alter table loaded add primary key (id)").await;
    assert_eq!(reltuples(&mut c, "loaded").await, "30000");
}

#[tokio::test(flavor = "multi_thread")]
async fn analyze_counts_each_row_of_a_large_table_once_also_those_of_its_transaction() {
    let db = Database::new();
    let mut c = db.connect().await;
    manual_table(&mut c, "t", 130_000).await;
    succeed(&mut c, "begin; delete from t where id between 120001 and 120010").await;
    succeed(&mut c, "insert into t select g, 1 from generate_series(130001, 160000) g").await;
    succeed(&mut c, "analyze t").await;
    assert_eq!(reltuples(&mut c, "t").await, "159990");
    let last_share = "select round(most_common_freqs[2]::numeric, 1) from pg_stats
        where tablename = 't' and attname = 'n'";
    c.expect(&[(last_share, "0.2\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_load_is_analyzed_after_it_commits() {
    let db = Database::new();
    let (mut loader, mut c) = (db.connect().await, db.connect().await);
    succeed(&mut c, "create table t (id int)").await;
    succeed(&mut loader, "begin; insert into t select generate_series(1, 200)").await;
    let_background_catch_up(&mut c).await;
    assert_eq!(reltuples(&mut c, "t").await, "-1");
    succeed(&mut loader, "commit").await;
    until_reltuples(&mut c, "t", "200").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_table_option_turns_automatic_analysis_off_and_on() {
    let db = Database::new();
    let mut c = db.connect().await;
    manual_table(&mut c, "t", 200).await;
    let_background_catch_up(&mut c).await;
    assert_eq!(reltuples(&mut c, "t").await, "-1");
    succeed(&mut c, "alter table t set (autovacuum_enabled = on)").await;
    until_reltuples(&mut c, "t", "200").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_without_statistics_is_analyzed_once_a_query_is_planned_for_it() {
    let db = Database::new();
    let mut c = db.connect().await;
    succeed(&mut c, "create table t (id int, n int); insert into t values (1, 1), (2, 2)").await;
    let_background_catch_up(&mut c).await;
    assert_eq!(reltuples(&mut c, "t").await, "-1");
    succeed(&mut c, "select * from t a join t b on a.id = b.n").await;
    until_reltuples(&mut c, "t", "2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_node_loads_statistics_when_it_hears_of_them() {
    let [one, two] = Database::cluster();
    let mut c = one.connect().await;
    manual_table(&mut c, "t", 10).await;
    succeed(&mut c, "analyze t").await;
    // No statement runs on the second node until then, so only the event can have told it.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(reltuples(&mut two.connect().await, "t").await, "10");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_node_loads_statistics_whose_event_was_lost() {
    let one = Database::new();
    one.inject(Fault::LoseEvents);
    let mut c = one.connect().await;
    manual_table(&mut c, "t", 10).await;
    succeed(&mut c, "analyze t").await;
    let two = one.another_node();
    let mut other = two.connect().await;
    until_reltuples(&mut other, "t", "10").await;
    succeed(&mut c, "delete from t where id > 7; analyze t").await;
    until_reltuples(&mut other, "t", "7").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn statistics_of_dropped_and_truncated_tables_are_deleted() {
    let db = Database::new();
    let mut c = db.connect().await;
    for table in ["dropped", "truncated", "kept"] {
        manual_table(&mut c, table, 10).await;
    }
    succeed(&mut c, "analyze").await;
    assert_eq!(stored_keys(&db).await.len(), 6);
    succeed(&mut c, "drop table dropped; truncate truncated").await;
    let started = Instant::now();
    while stored_keys(&db).await.len() != 2 {
        assert!(started.elapsed() < TIMEOUT, "{:?}", stored_keys(&db).await);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    until_reltuples(&mut db.another_node().connect().await, "kept", "10").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_record_costs_only_its_own_table_the_statistics() {
    let db = Database::new();
    let mut c = db.connect().await;
    manual_table(&mut c, "damaged", 10).await;
    manual_table(&mut c, "intact", 20).await;
    succeed(&mut c, "analyze").await;
    let keys = stored_keys(&db).await;
    let record = keys.into_iter().find(|key| !stored::stamps().contains(key)).unwrap();
    let txn = db.kv.begin(TxnOptions::default()).await.unwrap();
    txn.lock(std::slice::from_ref(&record), LockMode::Exclusive, WaitPolicy::NoWait).await.unwrap();
    txn.put(record, b"\x02nonsense".as_slice().into()).unwrap();
    txn.commit().await.unwrap();

    let restarted = db.restart();
    let mut c = restarted.connect().await;
    until_reltuples(&mut c, "intact", "20").await;
    assert_eq!(reltuples(&mut c, "damaged").await, "-1");
    succeed(&mut c, "analyze damaged").await;
    assert_eq!(reltuples(&mut c, "damaged").await, "10");
}

#[tokio::test(flavor = "multi_thread")]
async fn estimates_reveal_nothing_of_the_rows_behind_a_barrier() {
    let mut client = Database::new().connect().await;
    let setup = "create table t (id int, secret text, tags text[]); create table shown (id int);
        insert into t select g, 'yes', '{yes}' from generate_series(1, 1000) g;
        insert into shown select -g from generate_series(1, 1000) g;
        create view open as select t.* from t join shown using (id);
        create view guarded with (security_barrier) as table open;
        analyze";
    succeed(&mut client, setup).await;
    for condition in ["tags @> '{?}'", "secret like '%?%'"] {
        for (view, differs) in [("open", true), ("guarded", false)] {
            let mut estimates = Vec::new();
            for guess in ["yes", "not"] {
                let sql = format!("explain select id from {view} where {condition}");
                let plan = client.run(&sql.replace('?', guess)).await;
                estimates.push(plan.lines().next().unwrap().to_owned());
            }
            assert_eq!(estimates[0] != estimates[1], differs, "{view}, {condition}: {estimates:?}");
        }
    }
}
