//! Joins and top-N sorts filter the scans below them, and that changes no answer.

use crate::column_cache::{await_change_index, run};
use crate::harness::{Client, Database};
use core_domain::limits::Limit;

async fn with_tables() -> (Database, Client) {
    Limit::SegmentRows.shrink();
    let db = Database::new();
    let mut c = db.connect().await;
    let tables = "create table fact (id int primary key, k int, far bigint, price numeric(8, 2));
        create table wanted (k int, far bigint);
        insert into fact select g, nullif(g % 100, 99), g % 100 * 1e15, nullif(g * 7 % 1000, 7) / 4.0 from generate_series(1, 1000) g;
        insert into wanted values (3, 3e15), (3, 50e15), (98, null), (null, -1), (200, 200e15);
        analyze; set executor = vectorized; set parallel_setup_cost = 0";
    run(&mut c, tables).await;
    await_change_index(&db).await;
    (db, c)
}

/// How many rows the runtime filters drop.
async fn dropped(c: &mut Client, sql: &str) -> u64 {
    run(c, "set executor = row; set column_cache = off").await;
    let expected = run(c, sql).await;
    run(c, "set executor = vectorized").await;
    assert_eq!(run(c, sql).await, expected, "{sql}");
    run(c, "set column_cache = on").await;
    assert_eq!(run(c, sql).await, expected, "{sql}");
    let plan = run(c, &format!("explain (analyze) {sql}")).await;
    let counts = plan.lines().filter_map(|line| line.split_once("Runtime Filters: dropped="));
    counts.map(|(_, count)| count.parse::<u64>().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_drops_the_rows_without_a_partner_in_the_scan() {
    let (db, mut c) = with_tables().await;
    for sql in [
        "select count(*), sum(price) from fact join wanted using (k)",
        "select count(*), sum(price) from fact join wanted using (far)",
        "select count(*), sum(price) from wanted left join fact using (k)",
        "select count(*) from fact where k in (select k from wanted)",
        "select count(*) from wanted w where not exists (select from fact where fact.k = w.k)",
        "select sum(total) from wanted join (select k, sum(price) as total from fact group by k) g using (k)",
    ] {
        let dropped = dropped(&mut c, sql).await;
        assert!(dropped > 700, "{sql}: {dropped}");
    }
    db.expect_no_query_memory("the last statement").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_count_without_a_partner_are_kept() {
    let (_db, mut c) = with_tables().await;
    for sql in [
        "select count(*), sum(price) from fact left join wanted using (k)",
        "select count(*), sum(price) from fact full join wanted using (k)",
        "select count(*) from fact where not exists (select from wanted w where fact.k = w.k)",
    ] {
        assert_eq!(dropped(&mut c, sql).await, 0, "{sql}");
    }
    let counted =
        "select max(count) from wanted join (select k, count(*) over () from fact) f using (k)";
    assert_eq!(run(&mut c, counted).await, "1000\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_has_lost_rows_is_not_seen() {
    let (_db, mut c) = with_tables().await;
    let sql = "select count(*) from wanted join (select k from fact group by k having 10 / (count(*) / 10) > 0) g using (k)";
    dropped(&mut c, sql).await;
    // Changed rows pass the scan's filter.
    run(&mut c, "update fact set price = 1 where id = 5").await;
    assert!(dropped(&mut c, sql).await > 700);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_top_n_drops_the_rows_beyond_its_threshold() {
    let (_db, mut c) = with_tables().await;
    for order in ["price", "price desc", "price desc nulls last", "k nulls first", "far desc"] {
        let dropped = dropped(
            &mut c,
            &format!("select id from fact order by {order}, id desc limit 9 offset 3"),
        )
        .await;
        assert!(dropped > 500, "{order}: {dropped}");
    }
}
