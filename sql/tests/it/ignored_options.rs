//! What has no effect here says so, and what cannot be answered is refused.

use crate::harness::Database;

#[tokio::test(flavor = "multi_thread")]
async fn an_option_without_effect_is_named_in_one_warning() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key, s text)").await;
    for (sql, what) in [
        ("create database d1 lc_collate 'Klingon'", "LC_COLLATE \"Klingon\""),
        ("create database d2 collation_version '2.36'", "COLLATION_VERSION \"2.36\""),
        ("create database d5 tablespace fast", "TABLESPACE \"fast\""),
        ("create unlogged table u1 (id int)", "UNLOGGED"),
        ("select 1 as id into unlogged u2", "UNLOGGED"),
        ("create table u3 (id int) with (fillfactor = 70)", "storage parameter \"fillfactor\""),
        ("create table u4 (id int) tablespace fast", "TABLESPACE \"fast\""),
        ("create table u5 (s text compression lz4)", "COMPRESSION"),
        ("create table u8 (id int unique using index tablespace fast)", "TABLESPACE \"fast\""),
        ("create schema s create unlogged table u (id int)", "UNLOGGED"),
        ("create index on t (s) with (fillfactor = 70)", "storage parameter \"fillfactor\""),
        ("alter table t set unlogged", "UNLOGGED"),
        ("alter table t set tablespace fast", "TABLESPACE \"fast\""),
        ("alter table t set (parallel_workers = 2)", "storage parameter \"parallel_workers\""),
        ("alter table t cluster on t_pkey", "CLUSTER ON"),
        ("alter table t alter s set statistics 500", "SET STATISTICS"),
        ("alter table t alter s set storage external", "STORAGE"),
        ("alter table t alter s set (n_distinct = 5)", "column option \"n_distinct\""),
        ("vacuum full t", "VACUUM FULL"),
        ("cluster t using t_pkey", "CLUSTER"),
        ("explain (buffers) select 1", "EXPLAIN option \"buffers\""),
        ("set work_mem = '1GB'", "parameter \"work_mem\""),
        ("set maintenance_work_mem = '1GB'", "parameter \"maintenance_work_mem\""),
        ("set synchronous_commit = off", "parameter \"synchronous_commit\""),
        ("alter role shanghai set work_mem = '1GB'", "parameter \"work_mem\""),
        (
            "alter database shanghai set synchronous_commit = off",
            "parameter \"synchronous_commit\"",
        ),
        (
            "create function f() returns int language sql set work_mem = '1GB' as 'select 1'",
            "parameter \"work_mem\"",
        ),
        ("set lc_time = 'de_DE.UTF-8'", "parameter \"lc_time\""),
        (
            "select set_config('quote_all_identifiers', 'on', false)",
            "parameter \"quote_all_identifiers\"",
        ),
    ] {
        let answer = c.run(sql).await;
        assert!(answer.contains(&format!("WARNING: {what} is ignored: ")), "{sql}: {answer}");
        assert_eq!(answer.matches("WARNING").count(), 1, "{sql}: {answer}");
        assert!(!answer.contains("ERROR"), "{sql}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_option_that_holds_anyway_gets_no_warning() {
    let mut c = Database::new().connect().await;
    c.expect(&[
        (
            "create database d template template0 encoding 'UTF8' locale_provider libc locale 'C.UTF-8'",
            "CREATE DATABASE",
        ),
        (
            "create table t (id int) using heap with (fillfactor = 100) tablespace pg_default",
            "CREATE TABLE",
        ),
        ("alter table t set logged, replica identity default, set without cluster", "ALTER TABLE"),
        ("set lc_messages = 'C'", "SET"),
        ("set synchronous_commit = on", "SET"),
        ("set work_mem = '4MB'", "SET"),
        ("set enable_seqscan = off", "SET"),
        // pg_dump sends these.
        ("set synchronize_seqscans = off", "SET"),
        ("set escape_string_warning = off", "SET"),
        ("set xmloption = content", "SET"),
        ("vacuum t", "VACUUM"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_catalog_that_is_not_filled_in_warns() {
    let mut c = Database::new().connect().await;
    c.expect(&[
        (
            "select count(*) from pg_amproc a, pg_amproc b",
            "0\nSELECT 1\nWARNING: pg_amproc is not filled in: it shows no rows",
        ),
        ("select count(*) from pg_trigger", "0\nSELECT 1"),
        ("show wal_level", "logical\nSHOW"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_answered_is_refused() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int)").await;
    for sql in [
        "select pg_stat_get_mod_since_analyze('t'::regclass)",
        "select pg_get_functiondef(oid) from pg_proc where proname = 'lower'",
        "select current_setting('last_guarantee')",
        "select 'a' ~ '(?b)a+'",
    ] {
        let answer = c.run(sql).await;
        assert!(answer.starts_with("ERROR 0A000"), "{sql}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pg_terminate_backend_waits_for_as_long_as_it_is_told() {
    let db = Database::new();
    let (mut c, other) = (db.connect().await, db.connect().await);
    let pid = other.session.backend_key().0;
    // No connection serves that session, so it stays until it is closed here.
    let answer = c.run(&format!("select pg_terminate_backend({pid}, 100)")).await;
    assert!(
        answer.starts_with("f\n") && answer.contains("did not terminate within 100"),
        "{answer}"
    );
    tokio::spawn(async move {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        other.session.close().await;
    });
    assert_eq!(c.run(&format!("select pg_terminate_backend({pid}, 30000)")).await, "t\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_merge_cannot_enforce_is_refused_with_conflict_resolution() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key, r int4range) with (conflict_resolution = 'last_write_wins')").await;
    c.run("create trigger g before update on t for each row execute function suppress_redundant_updates_trigger()").await;
    for (sql, feature) in [
        ("alter table t enable always trigger g", "ENABLE ALWAYS"),
        ("alter table t enable replica trigger g", "ENABLE REPLICA"),
        ("create table child () inherits (t)", "inheritance"),
        ("alter table t add exclude using gist (r with &&)", "exclusion constraints"),
    ] {
        let answer = c.run(sql).await;
        let error = answer.split_once("ERROR 0A000");
        assert!(error.is_some_and(|(_, message)| message.contains(feature)), "{sql}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn memberships_warn_of_what_they_do_not_record_or_show() {
    let mut c = Database::new().connect_with("shanghai", "-c postgresql_version=15").await.unwrap();
    c.run("create role team; create role ann").await;
    let granted = c.run("grant team to ann with set false granted by absent").await;
    assert!(granted.starts_with("GRANT ROLE") && granted.contains("GRANTED BY"), "{granted}");
    let listed = c.run("select count(*) from pg_auth_members").await;
    assert!(listed.contains("a dump loses them"), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_only_tunes_is_skipped_with_a_warning() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int unique)").await;
    for sql in [
        "create statistics s on (id is null), (id + 1) from t",
        "update pg_index set indisready = false",
    ] {
        let answer = c.run(sql).await;
        assert!(answer.contains(" is ignored: "), "{sql}: {answer}");
    }
    assert!(c.run("insert into t values (1), (1)").await.contains("23505"));
}
