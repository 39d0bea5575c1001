//! Scans through the column cache give what scans of the rows give.

use crate::harness::{Client, Database, until};
use core_domain::limits::Limit;
use core_domain::planted::{PlantedBug, plant};
use core_domain::probes::CodeProbe;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::{Duration, Instant};

const SUM: &str = "select count(*), sum(v) from t";

/// With `t`, which has so many rows, and a session that scans it through the cache.
async fn with_rows(rows: u32) -> (Database, Client) {
    let db = Database::new();
    let mut c = db.connect().await;
    let table = format!(
        "create table t (id int primary key, v int, s text);
         insert into t select g, 1, md5(g::text) from generate_series(1, {rows}) g;
         set column_cache = on"
    );
    run(&mut c, &table).await;
    await_change_index(&db).await;
    (db, c)
}

/// A node lists changes from its first round of garbage collection on.
pub async fn await_change_index(db: &Database) {
    run(&mut db.connect().await, "create table probe (id int); insert into probe values (1)").await;
    until("the cache serves a scan", async || {
        let mut c = db.connect_with("shanghai", "-c column_cache=on").await.unwrap();
        reads(&mut c, "select sum(id) from probe").await.cached == 1
    })
    .await;
}

pub async fn run(c: &mut Client, sql: &str) -> String {
    let answer = c.run(sql).await;
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
    answer
}

/// Its first line.
async fn value(c: &mut Client, sql: &str) -> String {
    run(c, sql).await.lines().next().unwrap().to_owned()
}

#[derive(Debug, PartialEq)]
struct Reads {
    /// Rows from the cache, and from the store.
    cached: u64,
    stored: u64,
}

async fn reads(c: &mut Client, sql: &str) -> Reads {
    let plan = run(c, &format!("explain (analyze) {sql}")).await;
    let sum = |label: &str| {
        let rests = plan.lines().filter_map(|line| Some(line.split_once(label)?.1));
        rests.map(|rest| rest.split(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    };
    Reads { cached: sum("Column Cache: rows="), stored: sum("Store: keys=") }
}

/// The session must keep its snapshot.
async fn assert_same(c: &mut Client, sql: &str) {
    run(c, "set column_cache = off").await;
    let expected = run(c, sql).await;
    run(c, "set column_cache = on").await;
    assert_eq!(run(c, sql).await, expected, "{sql}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_reads_only_the_rows_that_have_changed() {
    let (db, mut c) = with_rows(20_000).await;
    run(&mut c, "set max_parallel_workers_per_gather = 0").await;
    assert_eq!(reads(&mut c, SUM).await, Reads { cached: 0, stored: 20_000 });
    assert_eq!(reads(&mut c, SUM).await, Reads { cached: 20_000, stored: 0 });
    assert!(db.server.column_cache_bytes() < 100_000, "{}", db.server.column_cache_bytes());

    run(&mut c, "update t set v = 11 where id in (1, 9000, 20000)").await;
    run(&mut c, "delete from t where id = 5; insert into t values (-1, 100), (20001, null)").await;
    assert_eq!(reads(&mut c, SUM).await, Reads { cached: 20_001, stored: 5 });
    assert_eq!(value(&mut c, SUM).await, "20001|20129");

    // Only the first segment, of 8,192 rows and one more, is built again.
    run(&mut c, "update t set v = v + 1 where id <= 1000").await;
    let Reads { cached, stored } = reads(&mut c, SUM).await;
    assert!(cached == 20_001 - 8192 && (8192..9000).contains(&stored), "{cached} {stored}");
    assert_eq!(value(&mut c, SUM).await, "20001|21129");

    db.forget_the_past().await;
    assert_eq!(reads(&mut c, SUM).await, Reads { cached: 0, stored: 20_001 });
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_it_serves_large_tables_but_no_plain_copies() {
    let (db, mut c) = with_rows(2000).await;
    run(&mut c, "reset column_cache; analyze").await;
    let copy = "select * from t order by s";
    for (sql, cached) in [(copy, 0), ("select sum(id) from probe", 0), (SUM, 2000)] {
        run(&mut c, sql).await;
        assert_eq!(reads(&mut c, sql).await.cached, cached, "{sql}");
    }
    run(&mut c, "set strong_reads = quorum").await;
    assert_eq!(reads(&mut c, SUM).await.cached, 0);

    let without_replica = db.another_node();
    let mut c = without_replica.connect_with("shanghai", "-c column_cache=on").await.unwrap();
    assert_eq!(value(&mut c, SUM).await, "2000|2000");
    assert_eq!(without_replica.server.column_cache_bytes(), 0);
}

const QUERIES: [&str; 12] = [
    "select count(*) from m",
    "select count(*), sum(a), min(b), sum(n), max(s), count(u) from m where a between 3 and 70",
    "select string_agg(concat_ws(':', id, a, b, n, s, u, f, flag, j), ',') from m",
    "select s, count(*), sum(n) from m where s like 'a%' or a in (1, 2, 3) group by s order by s",
    "select count(*), sum(b) from m where a <> 5 and n > 2.5 and s not in ('a1', 'b2')",
    "select count(*) from m where a < b or s is null or (flag and c = 'x')",
    "select count(*) from m where not flag and u > '80000000-0000-0000-0000-000000000000'",
    "select count(*), max(id) from m where s = id or f is not null and a not in (7, 8)",
    "select string_agg(id, ',') from m where length(s) + a > 40 and b is not null",
    "select x.id, y.id from m x join m y on x.a = y.b + 1 where x.flag order by 1, 2",
    "select sum((select count(*) from m y where y.a % 7 = x)) from generate_series(0, 3) x",
    "select count(distinct j), max(c) from m where j->>'k' <> '1'",
];

fn random_change(random: &mut StdRng) -> String {
    let (id, count) = (random.random_range(0..260), [1, 1, 3, 40][random.random_range(0..4)]);
    let (from, seed) = (format!("'k{id}'"), random.random_range(0..1000));
    match random.random_range(0..4) {
        0 => format!("delete from m where id in (select id from m where id >= {from} order by id limit {count})"),
        1 => format!("update m set a = {seed} % 90, s = nullif('a{seed}', 'a7') where id like 'k{id}%'"),
        2 => format!("update m set id = id || '{seed}' || a where id = {from} and a is not null"),
        _ => format!(
            "insert into m select {from} || repeat('.', g), nullif(h % 90, 4), h % 77 * power(9, h % 3)::int, h / 8.0,
                nullif(chr(97 + h % 3) || h % 4, 'c1'), md5(h::text)::uuid, nullif(h % 5, 0) / 3.0, h % 3 = 0,
                json_build_object('k', h % 4), chr(119 + h % 3)
             from generate_series(0, {count} - 1) g, lateral (select g * 31 + {seed}) x (h) on conflict do nothing"
        ),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_equal_those_of_the_rows_through_random_changes() {
    Limit::SegmentRows.shrink();
    let (db, mut writer) = with_rows(0).await;
    let table =
        "create table m (id text primary key, a smallint, b bigint, n numeric, s text, u uuid,
        f float8, flag bool, j jsonb, c char(3))";
    run(&mut writer, table).await;
    let mut readers = [db.connect().await, db.connect().await, db.connect().await];
    let executors = ["row", "vectorized", "vectorized; set parallel_setup_cost = 0"];
    for (reader, executor) in readers.iter_mut().zip(executors) {
        run(reader, &format!("set executor = {executor}; set enable_indexscan = off")).await;
        run(reader, "begin isolation level repeatable read").await;
    }
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..150 {
        for _ in 0..random.random_range(0..3) {
            // A changed key may be a duplicate.
            let answer = writer.run(&random_change(&mut random)).await;
            assert!(!answer.contains("ERROR") || answer.contains("23505"), "{answer}");
        }
        if round % 50 == 40 {
            run(&mut writer, &format!("alter table m split at values ('k{}')", round + 60)).await;
        }
        // The others keep their snapshots, which get older than the cache.
        let reader = &mut readers[random.random_range(0..3)];
        if random.random_bool(0.6) {
            run(reader, "commit").await;
            run(reader, "begin isolation level repeatable read").await;
        }
        for _ in 0..2 {
            assert_same(reader, QUERIES[random.random_range(0..QUERIES.len())]).await;
        }
    }
    for probe in [CodeProbe::SegmentPatched, CodeProbe::SegmentReadInThePast] {
        assert!(probe.count() > 10, "{probe:?}");
    }
    assert!(CodeProbe::SegmentFolded.count() > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn steady_changes_are_folded_and_never_make_a_scan_read_a_whole_segment() {
    let (_db, mut c) = with_rows(8000).await;
    run(&mut c, "set max_parallel_workers_per_gather = 0; set enable_indexscan = off").await;
    let all = "select md5(string_agg(concat_ws(':', id, v, s), ',')) from t";
    run(&mut c, all).await;
    let mut rows = 8000;
    for round in 0..16 {
        let mut changes = format!("update t set v = nullif({round}, 3) where id % 80 = {round}");
        // The first folds keep the keys. The later ones make the segment outgrow its size.
        if round >= 4 {
            let first = 8001 + (round - 4) * 200;
            changes += &format!(
                "; delete from t where id between {round} * 10 and {round} * 10 + 9;
                 insert into t select g, g, 'new' from generate_series({first}, {first} + 199) g"
            );
            rows += 190;
        }
        run(&mut c, &changes).await;
        let Reads { cached, stored } = reads(&mut c, SUM).await;
        assert!(cached == rows && stored < 500, "round {round}: {cached} {stored}");
        for sql in
            [all, "select count(*), max(s) from t", "select id from t order by v desc, id limit 3"]
        {
            assert_same(&mut c, sql).await;
        }
    }
    // The segment has been split, so this change leaves its second half cached.
    run(&mut c, "update t set v = 0 where id <= 2000").await;
    assert!(reads(&mut c, SUM).await.cached > 4000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_after_a_background_fold_sees_the_changes_and_can_add_a_column() {
    let (_db, mut c) = with_rows(1000).await;
    run(&mut c, "alter table t add w int default 1").await;
    run(&mut c, "select sum(v), sum(w) from t").await;
    run(&mut c, "alter table t drop w, add w text default 'x'").await;
    run(&mut c, SUM).await;
    // Too few rows for a scan to fold them.
    run(&mut c, "update t set v = 3 where id % 25 = 0; delete from t where id = 1").await;
    assert_eq!(value(&mut c, SUM).await, "999|1079");
    until("the delta is folded", async || CodeProbe::SegmentFolded.count() > 0).await;
    assert_eq!(reads(&mut c, SUM).await, Reads { cached: 999, stored: 0 });
    assert_eq!(value(&mut c, SUM).await, "999|1079");
    assert_same(&mut c, "select sum(id * v), max(s), max(w) from t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_heavily_changed_span_is_rebuilt_in_the_background_once_no_older_snapshot_scans_it() {
    let (db, mut c) = with_rows(3000).await;
    run(&mut c, "set max_parallel_workers_per_gather = 0").await;
    run(&mut c, "begin isolation level repeatable read").await;
    run(&mut c, SUM).await;
    run(&mut db.connect().await, "update t set v = 2 where id <= 1000").await;
    // More than two rounds of the background task.
    let end = Instant::now() + Duration::from_secs(5);
    while Instant::now() < end {
        assert_eq!(reads(&mut c, SUM).await, Reads { cached: 3000, stored: 0 });
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    run(&mut c, "commit").await;

    let rebuilt = CodeProbe::SegmentRebuiltInBackground;
    until("the segment is rebuilt", async || rebuilt.count() > 0).await;
    assert_eq!(reads(&mut c, SUM).await, Reads { cached: 3000, stored: 0 });
    assert_eq!(value(&mut c, SUM).await, "3000|4000");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_sees_its_own_writes_and_no_other_does() {
    Limit::SegmentRows.shrink();
    let (db, mut c) = with_rows(100).await;
    let mut other = db.connect_with("shanghai", "-c column_cache=on").await.unwrap();
    for is_cached in [false, true] {
        run(&mut c, "begin; update t set v = 7 where id = 50; savepoint s").await;
        run(&mut c, "delete from t where id = 2").await;
        assert_eq!(value(&mut c, SUM).await, "99|105");
        assert_eq!(reads(&mut c, SUM).await.cached, if is_cached { 92 } else { 0 });
        assert_eq!(value(&mut other, SUM).await, "100|100");
        run(&mut c, "rollback to s").await;
        assert_eq!(value(&mut c, SUM).await, "100|106");
        run(&mut c, "rollback").await;
        assert_eq!(value(&mut c, SUM).await, "100|100");
    }
}

/// What a scan finds after a transaction has written its parts before the cache was filled, and committed afterwards.
async fn sum_after_large_commit() -> String {
    let (db, mut c) = with_rows(10).await;
    let mut loader = db.connect().await;
    run(&mut loader, "begin").await;
    let lines = Vec::from_iter((11..=500).map(|id| format!("{id}\t1\t{}\n", "x".repeat(4000))));
    assert_eq!(loader.copy("copy t from stdin", &lines.concat(), 1 << 16).await, "COPY 490");
    assert_eq!(value(&mut loader, SUM).await, "500|500");
    assert_eq!(value(&mut c, SUM).await, "10|10");
    run(&mut loader, "commit").await;
    value(&mut c, SUM).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_transaction_counts_from_its_commit() {
    assert_eq!(sum_after_large_commit().await, "500|500");
    plant(PlantedBug::ChangesIgnoreLargeCommits);
    assert_ne!(sum_after_large_commit().await, "500|500");
}

#[tokio::test(flavor = "multi_thread")]
async fn serializable_validates_what_the_cache_has_served() {
    let (db, mut c) = with_rows(100).await;
    run(&mut c, SUM).await;
    run(&mut c, "begin isolation level serializable").await;
    assert_eq!(reads(&mut c, SUM).await, Reads { cached: 100, stored: 0 });
    run(&mut db.connect().await, "insert into t values (500, 1)").await;
    let answer = c.run("insert into probe values (2); commit").await;
    assert!(answer.contains("ERROR 40001"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn schema_changes_are_seen() {
    let (_db, mut c) = with_rows(100).await;
    let (added, long) = ("select max(w::text) from t", "x".repeat(300));
    run(&mut c, "begin; alter table t add w int default 1").await;
    assert_eq!(value(&mut c, added).await, "1");
    run(&mut c, "rollback").await;
    for (change, sql, expected) in [
        ("alter table t add w int default 2", added, "2"),
        ("alter table t alter w type bigint using w + 1", added, "3"),
        (&format!("alter table t drop w, add w text default '{long}'"), added, &long),
        ("alter table t drop v, add v int default 5", SUM, "100|500"),
        ("truncate t", SUM, "0|"),
    ] {
        run(&mut c, change).await;
        assert_eq!(value(&mut c, sql).await.trim_end_matches("NULL"), expected, "{change}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_hold_and_a_limit_ends_the_scan_before_a_failing_row() {
    let (_db, mut c) = with_rows(3000).await;
    let limited = "select count(*) from (select id from t where 9 / (2900 - id) < 9 limit 1100) x";
    assert_eq!(value(&mut c, limited).await, "1100");
    assert!(c.run(&limited.replace("1100", "2999")).await.starts_with("ERROR 22012"));
    let policy =
        "alter table t enable row level security; create policy odd on t using (id % 2 = 1);
        create role reader; grant select on t to reader; set role reader";
    run(&mut c, "alter system set privileges = enforced").await;
    run(&mut c, policy).await;
    let sql = "select count(*) from t where 1 / (id % 2) = 1";
    assert_eq!(value(&mut c, sql).await, "1500");
    assert_eq!(reads(&mut c, sql).await.cached, 3000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_beyond_the_budget_keeps_its_cached_part() {
    let (db, mut c) = with_rows(30_000).await;
    run(&mut c, "set max_parallel_workers_per_gather = 0").await;
    let (wide, bytes) = ("select count(distinct s) from t", || db.server.column_cache_bytes());
    assert_eq!(value(&mut c, wide).await, "30000");
    assert!(bytes() > 1 << 20, "{}", bytes());
    run(&mut c, "alter system set column_memory = '700kB'").await;
    until("the cache has shrunk", async || bytes() <= 700 << 10).await;
    assert_eq!(value(&mut c, wide).await, "30000");
    for _ in 0..2 {
        assert_eq!(reads(&mut c, wide).await.cached, 2 * 8192);
        assert!(bytes() <= 700 << 10, "{}", bytes());
    }
    run(&mut c, "alter system set column_memory = 0").await;
    until("the cache is empty", async || bytes() == 0).await;
    assert_eq!(reads(&mut c, wide).await, Reads { cached: 0, stored: 30_000 });
}
