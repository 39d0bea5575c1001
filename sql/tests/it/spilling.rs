//! Aggregates within a small memory budget: they spill and answer, or are refused.
//!
//! The budget and the spill directory belong to the process, and each test has a process of its own.

use crate::harness::{Client, Database};
use sql::SpillSpace;
use std::path::Path;

async fn connect(directory: &Path, spill_bytes_max: u64) -> (Database, Client) {
    let db = Database::with(|config| {
        config.query_bytes_max = 48 << 20;
        config.spill = Some(SpillSpace {
            is_encrypted: true,
            directory: directory.to_owned(),
            bytes_max: spill_bytes_max,
            guard: None,
        });
    });
    let client = db.connect().await;
    (db, client)
}

/// Group `k` has the rows `k`, `k + 60000` and `k + 120000`, so each run that is spilled has a part of it.
const EVERY_KIND: &str = "
    select count(*), count(*) filter (where
        a = k + 60000 and an = k + 60000.5 and af = k + 60000 and i = interval '1s' * (k + 60000)
        and sd = 60000 and vf = 3.6e9 and round(slope::numeric, 6) = 2 and lo = k + 0.5 and is_all
        and d = 3 and joined = concat_ws(',', k, k + 60000, k + 120000)
        and items = array[k, k + 60000, k + 120000] and falling = array[k + 120000, k + 60000, k]
        and doc = jsonb_build_object(k, k, k + 60000, k + 60000, k + 120000, k + 120000)
        and median = k + 60000)
    from (
        select g % 60000 as k, avg(g) a, avg(g + 0.5) an, avg(g::float8) af,
            avg(interval '1s' * g) i, stddev(g) sd, variance(g::float8) vf,
            regr_slope(2 * g, g) slope, min(g + 0.5) lo, bool_and(g >= 0) is_all,
            count(distinct g) d, string_agg(g::text, ',') joined, array_agg(g) items,
            array_agg(g order by g desc) falling, jsonb_object_agg(g, g) doc,
            percentile_disc(0.5) within group (order by g) median
        from generate_series(0, 179999) g group by 1) groups";

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_aggregate_survives_spilling_in_the_order_of_its_rows() {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = connect(directory.path(), 1 << 30).await;
    c.expect(&[(EVERY_KIND, "60000|60000\nSELECT 1")]).await;
    db.expect_no_query_memory("the last statement").await;
    for inner in std::fs::read_dir(directory.path()).unwrap() {
        let left = std::fs::read_dir(inner.unwrap().path()).unwrap().count();
        assert_eq!(left, 0, "spill files are removed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spill_files_are_bounded() {
    let directory = tempfile::tempdir().unwrap();
    let (_db, mut c) = connect(directory.path(), 1 << 20).await;
    let refused = c.run(EVERY_KIND).await;
    assert!(refused.starts_with("ERROR 53100"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_aggregates_and_expressions_compute_counts_against_the_budget() {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = connect(directory.path(), 1 << 30).await;
    let numbers = "from generate_series(1, 200000) g";
    for sql in [
        format!("select length(string_agg(repeat('x', 1000), ',')) {numbers} group by g % 100"),
        format!("select length(string_agg(repeat('x', 1000), ',')) {numbers}"),
        format!("select cardinality(array_agg(repeat('x', 1000))) {numbers} group by g % 2"),
        format!("select count(repeat('x', 100000) || g) {numbers}"),
        format!(
            "with w as materialized (select repeat('x', 100000) || g {numbers}) select 1 from w"
        ),
        format!("select length(string_agg(repeat('x', 1000), '') over ()) {numbers}"),
    ] {
        let refused = c.run(&sql).await;
        assert!(refused.starts_with("ERROR 53200"), "{sql}: {refused:.200}");
        db.expect_no_query_memory(&sql).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn distinct_keeps_no_more_than_twice_its_distinct_values() {
    let directory = tempfile::tempdir().unwrap();
    let (_db, mut c) = connect(directory.path(), 0).await;
    c.expect(&[
        ("select count(distinct g % 10) from generate_series(1, 1500000) g", "10\nSELECT 1"),
        ("select count(distinct g) from generate_series(1, 500000) g", "500000\nSELECT 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sort_that_outgrows_its_estimate_spills_and_leaves_memory_to_its_input() {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = connect(directory.path(), 1 << 30).await;
    // The optimizer cannot tell how long the series is, and the subquery remembers its answers while the sort grows.
    let sorted = "select length(pad) from (
            select (select repeat('x', 2000) || (g % 1000)) || g as pad from generate_series(1, abs(40000)) g
            order by 1 desc offset 39999) s";
    c.expect(&[(sorted, "2005\nSELECT 1")]).await;
    db.expect_no_query_memory("the last statement").await;
    c.run("set executor = 'row'").await;
    let refused = c.run(sorted).await;
    assert!(refused.starts_with("ERROR 53200"), "{refused:.200}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hash_join_of_any_kind_spills() {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = connect(directory.path(), 1 << 30).await;
    // Each side has 60 MB. Half of its keys have a partner, and one is NULL.
    for (table, from, to) in [("a", 1, 60_000), ("b", 30_001, 90_000)] {
        let rows = format!(
            "select nullif(g, {to}) k, repeat('x', 1000) || g pad from generate_series({from}, {to}) g"
        );
        c.expect(&[(&format!("create table {table} as {rows}"), "SELECT 60000")]).await;
    }
    c.run("analyze").await;
    let joined = |kind: &str| {
        format!(
            "select count(*), count(a.pad), count(b.pad) from a {kind} join b on a.k = b.k and a.pad <= b.pad"
        )
    };
    let tested = |test: &str| {
        format!(
            "select count(a.pad) from a where {test} (select from b where b.pad = a.pad and b.k = a.k)"
        )
    };
    let by_computed_keys =
        "select count(*) from a join b on repeat('x', 1000) || a.k = repeat('x', 1000) || b.k";
    c.expect(&[
        (&joined("inner"), "29999|29999|29999\nSELECT 1"),
        (&joined("left"), "60000|60000|29999\nSELECT 1"),
        (&joined("full"), "90001|60000|60000\nSELECT 1"),
        (&tested("exists"), "29999\nSELECT 1"),
        (&tested("not exists"), "30001\nSELECT 1"),
        (by_computed_keys, "29999\nSELECT 1"),
    ])
    .await;
    db.expect_no_query_memory("the last statement").await;

    // Splitting does not help rows of one key.
    let skewed =
        "select count(a.pad), count(b.pad) from a full join b on a.k / 100000 = b.k / 100000 + 1";
    let refused = c.run(skewed).await;
    assert!(refused.starts_with("ERROR 53200"), "{refused:.200}");
    db.expect_no_query_memory("the last statement").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sorts_spill_under_the_smallest_budgets() {
    let directory = tempfile::tempdir().unwrap();
    let (_db, mut c) = connect(directory.path(), 1 << 30).await;
    for budget in ["1MB", "8MB", "12MB"] {
        c.expect(&[(&format!("alter system set query_memory = '{budget}'"), "ALTER SYSTEM")]).await;
        c.expect(&[(
            "select setting::int <= 12288 from pg_settings where name = 'query_memory'",
            "t\nSELECT 1",
        )])
        .await;
        for key in ["g", "lpad(g::text, 20, '0')", "lpad(g::text, 200, '0')"] {
            let sql = format!(
                "select count(*) from (select g, row_number() over (order by {key} desc) n
                 from generate_series(1, 60000) g) sorted where g + n = 60001"
            );
            c.expect(&[(&sql, "60000\nSELECT 1")]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_the_rows_of_a_set_share_counts_once() {
    let directory = tempfile::tempdir().unwrap();
    let (_db, mut c) = connect(directory.path(), 1 << 30).await;
    let sql = "
        select count(*), sum(id), min(title) from (
            select jsonb_build_object('title', 't', 'items', jsonb_agg(jsonb_build_object('id', g, 'name', 'n' || g))) doc
            from generate_series(1, 3000) g) d,
        json_table(doc, '$' columns (title text, nested '$.items[*]' columns (id int))) t";
    c.expect(&[(sql, "3000|4501500|t\nSELECT 1")]).await;
}
