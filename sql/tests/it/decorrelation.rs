//! A correlated subquery does not read its table again for each outer row.

use crate::column_cache::run;
use crate::harness::{Client, Database};

const ORDERS: u64 = 600;

async fn with_tables() -> (Database, Client) {
    let db = Database::new();
    let mut c = db.connect().await;
    let tables = "create table c (id int primary key, k int, vip bool) with (autovacuum_enabled = false);
        create table o (id int primary key, k int, amount int, price numeric) with (autovacuum_enabled = false);
        insert into c select g, nullif(g % 90, 7), g % 10 = 0 from generate_series(1, 100) g;
        insert into o select g, nullif(g * 7 % 120, 14), nullif(g % 50, 49), g / 4.0 from generate_series(1, 600) g;
        delete from o where k between 20 and 29;
        update o set amount = 0 where k >= 100";
    run(&mut c, tables).await;
    (db, c)
}

/// Checks the answer against that of a subquery which can only be run for each row, and returns the plan. `{}` stands for the outer key.
async fn plan_of(c: &mut Client, query: &str) -> String {
    let (sql, plain) = (query.replace("{}", "c.k"), query.replace("{}", "(c.k + 0 * o.id)"));
    assert_eq!(run(c, &sql).await, run(c, &plain).await, "{sql}");
    let plan = run(c, &format!("explain (analyze) {sql}")).await;
    let keys = plan.lines().filter_map(|line| line.split_once("Store: keys=")?.1.split(' ').next());
    assert!(keys.map(|count| count.parse::<u64>().unwrap()).sum::<u64>() < 3 * ORDERS, "{plan}");
    plan
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_subqueries_give_the_same_as_joins() {
    let (_db, mut c) = with_tables().await;
    // Without statistics there is no transient index.
    for query in [
        "select id, (select count(*) from o where o.k = {}) from c order by id",
        "select id, (select count(amount) + coalesce(sum(price * 2), -1) from o where o.k = {} and amount > 5) from c order by id",
        "select id from c where 100 / (select sum(amount) + 1 - min(amount) from o where o.k = {}) < 1 order by id",
        "select id from c where 1000 / (select max(amount) from o where o.k = {} and o.k <> 0) > 22 order by id",
        "select id from c where vip or exists (select from o where o.k = {} and amount > 40) order by id",
        "select sum(case when not exists (select from o join c d on d.id = amount where o.k = {} and d.vip) then id end) from c",
        "select c.id, n, top from c, lateral (select count(*) as n, max(price) as top from o where o.k = {}) l order by 1",
        "select c.id, l.id from c, lateral (select id from o where o.k = {} and amount < c.id) l order by 1, 2",
        "select c.id, l.id from c left join lateral (select id from o where o.k = {} and amount > c.id) l on true order by 1, 2",
    ] {
        let plan = plan_of(&mut c, query).await;
        assert!(plan.contains("Hash") && !plan.contains("SubPlan"), "{plan}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_subqueries_use_a_transient_index() {
    let (_db, mut c) = with_tables().await;
    run(&mut c, "analyze").await;
    for query in [
        "select id, array(select id from o where o.k = {} order by price desc limit 2) from c order by id",
        // Only orders without a customer would fail.
        "select id, (select sum(100 / (amount + sign(100 - o.k))) from o where o.k = {}) from c order by id",
        "select id, id in (select amount from o where o.k = {}) from c order by id",
        "select c.id, l.id from c left join lateral (select id from o where o.k = {} and amount > c.id order by id limit 3) l on true order by 1, 2",
    ] {
        let plan = plan_of(&mut c, query).await;
        assert!(plan.contains("CTE Scan on once_1") && plan.contains("Hash Cond"), "{plan}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lateral_subquery_is_joined_by_the_conditions_around_it() {
    let (_db, mut c) = with_tables().await;
    // The last three must become NULL without a partner, and the division fails for rows that have none.
    let list = "o.k, o.id, c.id + amount as sum, c.id as own, 'x' as constant, coalesce(amount, c.id) as either,
        100 / sign(100 - o.k) as quotient";
    for (join, condition) in [
        ("left join", "on l.k = c.k"),
        ("left join", "on (l.k, l.own) = (c.k, l.either) and c.vip is not null"),
        ("left join", "on l.k = c.k and l.either > 20 where l.constant is null or c.vip"),
        ("cross join", "where l.k = c.k"),
    ] {
        let query = |fence| {
            format!(
                "select c.id, l.* from c {join} lateral (select {list} from o where o.k <> 100 {fence}) l {condition} order by 1, 3"
            )
        };
        assert_eq!(run(&mut c, &query("")).await, run(&mut c, &query("offset 0")).await);
        let plan = run(&mut c, &format!("explain {}", query(""))).await;
        assert!(plan.contains("Hash Cond") && !plan.contains("CTE Scan"), "{plan}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_select_list_of_an_outer_join_does_not_fail_for_a_row_without_a_partner() {
    let (_db, mut c) = with_tables().await;
    run(&mut c, "create domain present as int not null").await;
    for subquery in [
        "(select k, id::present as v from o)",
        "lateral (select o.k, o.id::present as v from o)",
        "lateral (select o.k, 100 / (c.id - 20) + o.id as v from o)",
    ] {
        let sql = format!("select count(*) - count(v) from c left join {subquery} l on l.k = c.k");
        assert_eq!(run(&mut c, &sql).await, "13\nSELECT 1", "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_equality_of_rows_is_planned_as_those_of_its_fields() {
    let (_db, mut c) = with_tables().await;
    for query in [
        "select c.id, o.id from c join o on {} order by 1, 2",
        "select c.id, o.id from c left join o on {} order by 1, 2",
        "select c.id, o.id from c full join o on {} order by 1, 2",
        "select id from c where not exists (select from o where {}) order by 1",
        "select id, (select count(*) from o where {}) from c order by 1",
    ] {
        let [rows, fields] =
            ["(c.k, c.id % 7) = (o.k, amount % 7)", "c.k = o.k and c.id % 7 = amount % 7"]
                .map(|condition| query.replace("{}", condition));
        for prefix in ["", "explain"] {
            let expected = run(&mut c, &format!("{prefix} {fields}")).await;
            let (expected, _) = expected.split_once("Guarantee").unwrap_or((&expected, ""));
            let answer = run(&mut c, &format!("{prefix} {rows}")).await;
            assert!(answer.starts_with(expected), "{rows}: {answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn in_of_several_columns_is_hashed_and_minds_nulls() {
    let (_db, mut c) = with_tables().await;
    for rows in ["o", "o where k is not null and amount is not null", "o where id < 12"] {
        let (list, pairs) = (format!("(select k, amount from {rows})"), "(k, nullif(id % 50, 3))");
        let listed =
            format!("select id, {pairs} in {list}, {pairs} not in {list} from c order by id");
        let compared = format!(
            "select id, found, not found from c, lateral (select case when bool_or(same) then true when bool_and(same is false) then false end
                as found from (select (c.k, nullif(c.id % 50, 3)) = (k, amount) as same from {rows}) x) y order by id"
        );
        assert_eq!(run(&mut c, &listed).await, run(&mut c, &compared).await, "{rows}");
        assert!(
            run(&mut c, &format!("explain (verbose) {listed}")).await.contains("hashed SubPlan")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dates_are_joined_with_timestamps_by_hashing() {
    let (_db, mut c) = with_tables().await;
    let sql = "select count(*) from (select date '2024-01-01' + id as d from c) a
        join (select timestamp '2024-01-01' + id * interval '6 hours' as t from c) b on d = t";
    assert_eq!(run(&mut c, sql).await, "25\nSELECT 1");
    assert!(run(&mut c, &format!("explain {sql}")).await.contains("Hash Join"));
}
