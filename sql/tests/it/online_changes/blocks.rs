//! When a transaction takes the locks that it has put off.

use super::{migrator_and_writer, says, succeeds};
use crate::harness::Database;

const TABLE: &str = "create table t (id serial primary key, a int); insert into t (a) select generate_series(1, 100);
    create table log (line text)";
const MODES: &str =
    "select string_agg(mode, ',' order by mode) from pg_locks where relation = 't'::regclass";

#[tokio::test(flavor = "multi_thread")]
async fn the_first_statement_that_uses_the_table_takes_its_lock_and_says_so() {
    let database = Database::new();
    let (mut migrator, mut writer) = migrator_and_writer(&database, TABLE).await;
    for statement in [
        "select a from t where id = 1",
        "update t set a = 1 where id = 1",
        "lock t in share mode",
        "select last_value from t_id_seq",
        "do $$ declare n bigint; begin n := nextval('t_id_seq'); end $$",
        "delete from log",
        "create table copy as table t",
    ] {
        succeeds(
            &mut migrator,
            "begin; alter table t add b int; create index on t (a); insert into log values ('x')",
        )
        .await;
        says(&mut writer, MODES, "ShareUpdateExclusiveLock\nSELECT").await;
        assert!(!writer.run(MODES).await.contains("AccessExclusive"));
        succeeds(&mut writer, "insert into t (a) values (-1)").await;
        says(
            &mut migrator,
            statement,
            "the schema change locks table \"t\" from now until the transaction ends",
        )
        .await;
        says(&mut writer, MODES, "AccessExclusiveLock").await;
        says(&mut migrator, "select count(*) from t where a = -1", "1\n").await;
        succeeds(&mut migrator, "rollback").await;
        succeeds(&mut writer, "delete from t where a = -1").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn small_tables_and_the_setting_keep_the_locks_of_postgresql() {
    let database = Database::new();
    let (mut migrator, mut writer) = migrator_and_writer(&database, TABLE).await;
    for setting in [
        "online_schema_changes = off",
        "online_schema_change_min_size = '1MB'",
        "transaction_isolation = 'repeatable read'",
    ] {
        succeeds(&mut migrator, &format!("begin; set local {setting}; alter table t add b int"))
            .await;
        says(&mut writer, MODES, "AccessExclusiveLock\nSELECT").await;
        succeeds(&mut migrator, "rollback").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_savepoint_takes_back_a_catch_up_and_its_locks() {
    let database = Database::new();
    let (mut migrator, mut writer) = migrator_and_writer(&database, TABLE).await;
    succeeds(&mut migrator, "begin; alter table t alter id type bigint; savepoint s").await;
    succeeds(&mut writer, "update t set a = 0 where id <= 10").await;
    says(&mut migrator, "select count(*) from t where a = 0", "10\n").await;
    succeeds(&mut migrator, "rollback to s").await;
    succeeds(&mut writer, "update t set a = 0 where id > 95").await;
    succeeds(&mut migrator, "commit").await;
    says(&mut writer, "select count(*), pg_typeof(min(id)) from t where a = 0", "15|bigint").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_allocate_numbers_while_their_sequence_is_altered() {
    let database = Database::new();
    let (mut migrator, mut writer) = migrator_and_writer(&database, TABLE).await;
    succeeds(&mut migrator, "begin; alter table t alter id type bigint using id::bigint; alter sequence t_id_seq as bigint").await;
    succeeds(&mut writer, "insert into t (a) select 0 from generate_series(1, 5000)").await;
    succeeds(&mut migrator, "commit; insert into t (a) values (0)").await;
    says(&mut writer, "select count(distinct id) from t", "5101").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lock_timeout_of_the_statement_limits_the_wait_at_commit() {
    let database = Database::new();
    let (mut migrator, mut reader) = migrator_and_writer(&database, TABLE).await;
    succeeds(&mut reader, "begin; select count(*) from t").await;
    succeeds(
        &mut migrator,
        "begin; set lock_timeout = 50; alter table t add b int; reset lock_timeout",
    )
    .await;
    says(&mut migrator, "commit", "55P03").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_of_a_change_see_what_they_would_see_in_postgresql() {
    let database = Database::new();
    let setup = format!("{TABLE};
        create function twice(int) returns int language plpgsql as 'begin return 2 * $1; end';
        create function through(int) returns int language plpgsql as 'begin return twice($1); end';
        create function largest() returns int language plpgsql as 'begin return (select max(a) from t); end'");
    let (mut migrator, mut writer) = migrator_and_writer(&database, &setup).await;
    succeeds(&mut migrator, "begin; alter table t alter a type bigint using through(a)").await;
    succeeds(&mut writer, "insert into t (a) values (500)").await;
    succeeds(
        &mut migrator,
        "drop function twice; commit; alter table t add b int default largest()",
    )
    .await;
    says(&mut writer, "select min(b), max(b), count(*) from t", "1000|1000|101").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_go_on_during_a_concurrent_refresh() {
    let database = Database::new();
    let setup = format!(
        "{TABLE}; create materialized view m as table t; create unique index on m (id); delete from t where id > 1"
    );
    let (mut migrator, mut reader) = migrator_and_writer(&database, &setup).await;
    succeeds(&mut migrator, "reset all; begin; refresh materialized view concurrently m").await;
    says(&mut reader, "select count(*) from m", "100\n").await;
    succeeds(&mut migrator, "commit").await;
    says(&mut reader, "select count(*) from m", "1\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_names_locks_and_work_and_changes_nothing() {
    let database = Database::new();
    let (mut c, _) =
        migrator_and_writer(&database, &format!("{TABLE}; create index by_a on t (a)")).await;
    let rewrite =
        succeeds(&mut c, "explain alter table t alter id type bigint, add check (a > 0)").await;
    for part in [
        "Mode: online",
        "Lock on t",
        "AccessExclusiveLock",
        "at the end",
        "Rewrite on t",
        "by_a",
        "CHECK on a",
    ] {
        assert!(rewrite.contains(part), "{part}: {rewrite}");
    }
    let widening = succeeds(&mut c, "explain alter table t alter a type bigint").await;
    assert!(widening.contains("Build Index on t") && !widening.contains("Rewrite"), "{widening}");
    says(&mut c, "explain (format json) drop table log", "\"Mode\": \"direct\"").await;
    says(&mut c, "explain analyze drop table log", "0A000").await;
    says(&mut c, "explain drop database postgres", "42601").await;
    says(
        &mut c,
        "select pg_typeof(max(id)), count(line) from t left join log on true",
        "integer|0",
    )
    .await;
}
