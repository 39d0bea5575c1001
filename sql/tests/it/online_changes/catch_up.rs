//! A change that follows writers ends as one that has come after them.

use super::{migrator_and_writer, says, succeeds};
use crate::harness::{Client, Database};
use core_domain::limits::Limit;
use std::time::Duration;

const TABLES: &str = "create table p (id int primary key); insert into p select generate_series(0, 3000);
    create table t (id int primary key, a int, u int, tags int[], body text);
    insert into t select i, i % 50, i, array[i % 7, i % 11], 'row ' || i from generate_series(1, 2500) i;
    update t set body = repeat(md5(id::text), 500) where id % 500 = 0;
    create table bare as select * from t;
    create index on t (a); create index on t using gin (tags); create index on bare (a)";

/// Every row changes, so that a round has several batches. Unique values and keys pass from one row to another.
const WRITES: [&str; 2] = [
    "update {t} set u = -u; update {t} set u = 2501 + u; delete from {t} where id % 9 = 0;
     insert into {t} (id, a, u, tags, body) values (9, 1, 2700, '{1}', repeat('large', 3000)), (2600, 2, 2600, '{}', 'new');
     update {t} set body = repeat('other', 3000) where id in (500, 7); update {t} set body = 'short' where id = 1000",
    "update {t} set id = id + 5000, tags = tags || 99 where id % 4 = 1; delete from {t} where id = 500;
     update {t} set a = 3 where id = 1500; insert into p values (3001); delete from p where id = 2999",
];

/// The second half of each comes after the first writes.
const CHANGES: &[(&str, [&str; 2])] = &[
    (
        "t",
        [
            "create unique index on t (u) include (a)",
            "create index on t (lower(left(body, 9))) where a < 9",
        ],
    ),
    (
        "t",
        ["reindex table t", "alter table t add exclude using gist (int4range(u, u + 1) with &&)"],
    ),
    (
        "t",
        [
            "alter table t alter id type bigint",
            "alter table t add unique (u), alter a type numeric",
        ],
    ),
    (
        "t",
        [
            "alter table t drop constraint t_pkey, add primary key (u)",
            "alter table t alter u type text",
        ],
    ),
    (
        "t",
        [
            "alter table t drop constraint t_pkey",
            "alter table t add primary key (u), add g int generated always as (a + 1) stored",
        ],
    ),
    (
        "t",
        [
            "alter table t alter a type bigint using a::bigint",
            "alter table t add foreign key (u) references p",
        ],
    ),
    ("t", ["alter table t add foreign key (a) references p", "alter table p alter id type bigint"]),
    (
        "t",
        [
            "alter table t add check (a < 50), alter u set not null",
            "alter table t drop body, alter a type numeric",
        ],
    ),
    (
        "t",
        [
            "alter table t alter id type bigint using id + 0 * floor(random())",
            "create unique index on t (u)",
        ],
    ),
    ("bare", ["alter table bare alter a type text", "alter table bare add primary key (u)"]),
];

#[tokio::test(flavor = "multi_thread")]
async fn every_change_ends_as_if_the_writers_had_come_first() {
    let database = Database::new();
    for (number, (table, changes)) in CHANGES.iter().enumerate() {
        let (mut migrator, mut writer) =
            migrator_and_writer(&database, &schema("online", number)).await;
        let writes = WRITES.map(|sql| sql.replace("{t}", table));
        succeeds(&mut migrator, &format!("set search_path = online{number}; begin")).await;
        for (change, writes) in changes.iter().zip(&writes) {
            succeeds(&mut migrator, change).await;
            succeeds(&mut writer, writes).await;
        }
        succeeds(&mut migrator, "commit").await;
        assert_as_direct(&mut migrator, number).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn so_does_every_job_with_checkpoints() {
    Limit::CheckpointBytes.shrink();
    let database = Database::new();
    for (number, (table, changes)) in CHANGES.iter().enumerate() {
        let (mut migrator, mut writer) =
            migrator_and_writer(&database, &schema("online", number)).await;
        let (mut watcher, level) =
            (database.connect().await, ["read committed", "serializable"][number % 2]);
        let settings = format!(
            "set search_path = online{number}; set default_transaction_isolation = '{level}'"
        );
        succeeds(&mut migrator, &settings).await;
        for (change, writes) in changes.iter().zip(WRITES) {
            succeeds(&mut writer, &format!("begin; {}", writes.replace("{t}", table))).await;
            let commit_late = async {
                let waits = "select 'waits' from pg_stat_activity where wait_event_type = 'Lock'
                    union select 'waits' from pg_stat_progress_cluster where phase = 'waiting for locks'
                    union select 'waits' from pg_stat_progress_create_index where phase = 'waiting for locks'";
                while !watcher.run(waits).await.contains("waits") {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                succeeds(&mut writer, "commit").await;
            };
            tokio::join!(succeeds(&mut migrator, change), commit_late);
        }
        assert_as_direct(&mut migrator, number).await;
    }
}

fn schema(name: &str, number: usize) -> String {
    format!("create schema {name}{number}; set search_path = {name}{number}; {TABLES}")
}

/// Compares the table of a case in [`CHANGES`] with one that gets all writes first, and then the changes.
async fn assert_as_direct(client: &mut Client, number: usize) {
    let (table, changes) = CHANGES[number];
    succeeds(client, &format!("reindex (check) table {table}")).await;
    let digest =
        format!("select count(*), md5(string_agg(r::text, ',' order by r::text)) from {table} r");
    let online = succeeds(client, &digest).await;
    let direct =
        [schema("direct", number), WRITES.join(";").replace("{t}", table), changes.join(";")];
    succeeds(client, &format!("set online_schema_changes = off; {}", direct.join(";"))).await;
    assert_eq!(online, client.run(&digest).await, "{changes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_widened_column_keeps_its_rows_unless_a_generated_one_reads_it() {
    let database = Database::new();
    let setup = "create table w (id int primary key, a int, b int, g bigint generated always as (b << 33) stored);
        insert into w values (1, -5, 1); alter table w add c smallint default -7; create index on w (a)";
    let (mut c, _) = migrator_and_writer(&database, setup).await;
    succeeds(&mut c, "alter table w alter a type bigint, alter c type bigint; insert into w values (2, 5000000000, 1)").await;
    says(
        &mut c,
        "select sum(a), sum(c) from w where a between -5 and 6000000000",
        "4999999995|-14",
    )
    .await;
    succeeds(&mut c, "alter table w alter b type bigint; reindex (check) table w").await;
    says(&mut c, "select min(g) from w", "8589934592").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volatile_default_is_computed_once_for_each_row() {
    let database = Database::new();
    let (mut migrator, mut writer) = migrator_and_writer(&database, TABLES).await;
    succeeds(&mut migrator, "begin; alter table bare add n serial primary key").await;
    succeeds(&mut writer, "update bare set a = 0; insert into bare (id) values (9000)").await;
    succeeds(&mut migrator, "commit").await;
    says(
        &mut writer,
        "select count(*), max(n), sum(a), bool_and(n = least(id, 2501)) from bare",
        "2501|2501|0|t",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_breaks_the_new_rule_fails_the_change_with_its_row() {
    let database = Database::new();
    let setup = format!("{TABLES}; create table parts (like t) partition by range (id)");
    let (mut migrator, mut writer) = migrator_and_writer(&database, &setup).await;
    for (change, write, error) in [
        (
            "alter table t add check (a < 50)",
            "update t set a = 50 where id = 1",
            "23514: check constraint \"t_a_check\" of relation \"t\" is violated by some row [Failing row contains (1, 50, 1, {1,1}, row 1).]",
        ),
        (
            "alter table t alter u set not null",
            "update t set u = null where id = 2",
            "[Failing row contains (2, 2, null,",
        ),
        (
            "alter table t add unique (u)",
            "update t set u = 4 where id = 3",
            "[Key (u)=(4) is duplicated.]",
        ),
        (
            "alter table t alter a type smallint",
            "update t set a = 40000 where id = 5",
            "22003: smallint out of range [Failing row contains (5, 40000,",
        ),
        (
            "alter table bare add primary key (id)",
            "insert into bare (id) values (6)",
            "[Key (id)=(6) is duplicated.]",
        ),
        (
            "alter table bare add foreign key (u) references p",
            "delete from p where id = 7",
            "Key (u)=(7) is not present",
        ),
        (
            "alter table bare add foreign key (a) references t",
            "select 1",
            "Key (a)=(0) is not present",
        ),
        (
            "alter table t add foreign key (id) references p not valid; insert into p values (7)",
            "select 1",
            "COMMIT",
        ),
        (
            "alter table bare add foreign key (a) references p",
            "update bare set a = -1 where id = 8",
            "Key (a)=(-1) is not present",
        ),
        ("alter table bare add exclude (u with =)", "update bare set u = 9 where id = 10", "23P01"),
        (
            "alter table parts attach partition bare for values from (0) to (3000)",
            "insert into bare (id) values (3000)",
            "[Failing row contains (3000,",
        ),
    ] {
        if change.contains("attach") {
            succeeds(&mut writer, "alter table bare alter id set not null").await;
        }
        let begun = migrator.run(&format!("begin; {change}")).await;
        succeeds(&mut writer, write).await;
        let answer = begun + &migrator.run("commit").await;
        assert!(answer.contains(error), "{change}: {answer}");
    }
    says(
        &mut writer,
        "select count(*) from pg_constraint where conrelid = 'bare'::regclass and contype <> 'n'",
        "0",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vector_index_finds_the_rows_that_were_written_during_its_build() {
    let database = Database::new();
    let setup = "create extension vector; create table v (id int primary key, e vector(2));
        insert into v select i, array[i, 0] from generate_series(1, 500) i";
    let (mut migrator, mut writer) = migrator_and_writer(&database, setup).await;
    succeeds(&mut migrator, "begin; create index near on v using hnsw (e vector_l2_ops)").await;
    succeeds(&mut writer, "delete from v where id = 1; update v set e = '[0,0]' where id = 400; insert into v values (501, '[1,0]')").await;
    succeeds(&mut migrator, "commit; set enable_seqscan = off").await;
    let nearest = "select id from v order by e <-> '[0,0]' limit 3";
    says(&mut migrator, &format!("explain {nearest}"), "near").await;
    says(&mut migrator, nearest, "400\n501\n2\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_trigger_with_a_kept_snapshot_sees_the_rewritten_rows() {
    let database = Database::new();
    let setup = "create table t (id int primary key); insert into t select generate_series(1, 50);
        create table seen (n bigint);
        create function note() returns event_trigger language plpgsql as $$ begin insert into seen select count(*) from t; end $$;
        create event trigger note on ddl_command_end execute function note()";
    let (mut c, _) = migrator_and_writer(&database, setup).await;
    succeeds(&mut c, "set default_transaction_isolation = 'repeatable read'").await;
    succeeds(&mut c, "alter table t alter id type bigint").await;
    says(&mut c, "select 'rows: ' || n from seen", "rows: 50").await;
}
