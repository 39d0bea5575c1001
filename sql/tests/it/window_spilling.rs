//! Windows over partitions that do not fit in `query_memory`.
//!
//! The budget and the spill directory belong to the process, and each test has a process of its own.

use crate::harness::{Client, Database};
use sql::SpillSpace;
use std::path::Path;

/// A partition of 1,800 rows, then two small ones. The key gives the windows their order, because a sort needs more memory
/// than these tests allow.
const TABLE: &str = "
    create type mood as enum ('low', 'high');
    create table t (p int, k int, id int, x int, s text, m mood, primary key (p, k, id));
    insert into t select greatest(g - 1701, 0) / 100, g / 2 + g / 7, g, nullif(g * 37 % 101, 5),
        repeat('s', g % 9) || g, (array['low', 'high', null])[g % 3 + 1]::mood
    from generate_series(1, 2000) g";

async fn with_table(directory: &Path, spill_bytes_max: u64) -> (Database, Client) {
    let db = Database::with(|config| {
        config.spill = Some(SpillSpace {
            is_encrypted: true,
            directory: directory.to_owned(),
            bytes_max: spill_bytes_max,
            guard: None,
        });
    });
    let mut c = db.connect().await;
    succeeds(&mut c, TABLE).await;
    (db, c)
}

async fn succeeds(c: &mut Client, sql: &str) -> String {
    let answer = c.run(sql).await;
    assert_eq!(answer.lines().find(|line| line.starts_with("ERROR")), None, "{sql}");
    answer
}

/// Lowers the budget to 1 MB, and returns a session whose cursor holds over half of it. Then each list that a window
/// keeps spills at 32 kB.
async fn take_memory(db: &Database) -> Client {
    let mut holder = db.connect().await;
    succeeds(&mut holder, "alter system set query_memory = '1MB'").await;
    for sql in [
        "begin",
        "declare c scroll cursor for select repeat('x', 1000) || g from generate_series(1, 560) g",
        "fetch last from c",
    ] {
        succeeds(&mut holder, sql).await;
    }
    assert!(db.server.query_bytes() > 512 << 10, "{} bytes", db.server.query_bytes());
    holder
}

async fn assert_spilling_changes_no_answer(queries: &[String]) {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = with_table(directory.path(), 1 << 30).await;
    let mut in_memory = Vec::new();
    for sql in queries {
        in_memory.push(succeeds(&mut c, sql).await);
    }
    let _holder = take_memory(&db).await;
    let held = db.server.query_bytes();
    for (sql, expected) in queries.iter().zip(in_memory) {
        let spilled = succeeds(&mut c, sql).await;
        let difference = spilled.lines().zip(expected.lines()).find(|(a, b)| a != b);
        assert_eq!(difference, None, "{sql}");
        assert!(spilled.ends_with("SELECT 2000"), "{sql}");
        assert_eq!(db.server.query_bytes(), held, "{sql}");
    }
    for inner in std::fs::read_dir(directory.path()).unwrap() {
        let left = std::fs::read_dir(inner.unwrap().path()).unwrap().count();
        assert_eq!(left, 0, "spill files are removed");
    }
}

/// `calls` has `@` for each OVER clause.
fn query(calls: &str, window: &str) -> String {
    format!("select id, {} from t window w as ({window})", calls.replace('@', "over w"))
}

#[tokio::test(flavor = "multi_thread")]
async fn spilled_partitions_give_the_same_ranks_and_neighbors() {
    let ordered = "partition by p order by k";
    assert_spilling_changes_no_answer(&[
        query("m, sum(x) @, count(*) filter (where x > 50) @, max(s) @", ""),
        query("count(*) @, rank() @, row_number() @", "partition by p"),
        query("row_number() @, rank() @, dense_rank() @, percent_rank() @, cume_dist() @", ordered),
        query("ntile(7) @, lag(s) @, lead(m, 900) @, lag(x, id % 3, -id) @", ordered),
        query("lead(row(id, s, array[x]), 2) @, sum(x) @", ordered),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spilled_partitions_give_the_same_frames() {
    let calls = "sum(x) @, count(*) filter (where x > 50) @, first_value(s) @, last_value(x) @, nth_value(id, 3) @";
    let frames = [
        "rows between current row and unbounded following",
        "rows between 2 preceding and 1 following",
        "range between 700 preceding and 20 following",
        "groups between 3 following and 600 following",
    ];
    let queries = frames.map(|frame| query(calls, &format!("partition by p order by k {frame}")));
    assert_spilling_changes_no_answer(&queries).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spilled_partitions_give_the_same_recomputed_aggregates() {
    let frames = ["no others", "current row", "group", "ties"].map(|excluded| {
        format!("partition by p order by k groups between 1 preceding and 1 following exclude {excluded}")
    });
    assert_spilling_changes_no_answer(&frames.map(|frame| query("string_agg(s, ',') @", &frame)))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_may_be_many_times_the_budget() {
    let db = Database::with(|config| config.query_bytes_max = 1 << 20);
    let mut c = db.connect().await;
    succeeds(&mut c, "set executor = 'row'").await;
    let sql = "select count(*) from (
            select g, sum(g) over () as total, ntile(4) over () as quarter,
                lead(repeat('x', 1000) || g) over () as later,
                min(g) over (rows between current row and unbounded following) as lowest
            from generate_series(1, 10000) g) w
        where total = 50005000 and quarter = (g + 2499) / 2500 and lowest = g
            and later = repeat('x', 1000) || (g + 1)";
    c.expect(&[(sql, "9999\nSELECT 1")]).await;
    db.expect_no_query_memory("the last statement").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_obeys_the_limit_of_spill_files() {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = with_table(directory.path(), 1 << 10).await;
    succeeds(&mut c, "update t set s = repeat('s', 1000) || id").await;
    let sql =
        "select count(distinct n), sum(length(s)) from (select count(*) over () n, s from t) w";
    succeeds(&mut c, sql).await;
    let _holder = take_memory(&db).await;
    let refused = c.run(sql).await;
    assert!(refused.starts_with("ERROR 53100"), "{refused:.200}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_state_of_a_window_aggregate_must_fit_in_memory() {
    let db = Database::with(|config| config.query_bytes_max = 1 << 20);
    let mut c = db.connect().await;
    for frame in ["", "rows between unbounded preceding and unbounded following"] {
        let sql = format!(
            "select length(string_agg(repeat('x', 1000), '') over ({frame})) from generate_series(1, 2000)"
        );
        let refused = c.run(&sql).await;
        assert!(refused.starts_with("ERROR 53200"), "{frame}: {refused:.200}");
        db.expect_no_query_memory("the last statement").await;
    }
}
