//! Plans whose scans are shared by several threads.

use crate::harness::{Client, Database};

async fn with_tables() -> (Database, Client) {
    let db = Database::new();
    let mut c = db.connect().await;
    let tables = "create table t (id int primary key, k int, n numeric, s text);
        create table heap (k int, s text);
        create table kind (k int primary key, name text);
        insert into t select g, g % 7, g / 8.0, md5(g::text) from generate_series(1, 5000) g;
        insert into heap select k, s from t;
        insert into kind select g, 'k' || g from generate_series(1, 9) g;
        create index on t (s);
        analyze";
    assert!(!c.run(tables).await.contains("ERROR"));
    (db, c)
}

#[tokio::test(flavor = "multi_thread")]
async fn parallel_plans_answer_as_serial_ones() {
    let (db, mut c) = with_tables().await;
    c.run("begin; delete from t where id % 50 = 0; insert into t values (-5, 1, 1, 'own')").await;
    for sql in [
        "select count(*), sum(n), avg(id), min(s), count(distinct k) from t",
        "select max(n), min(n) from t",
        "select k, count(*), sum(n) from t where id > 10 and s like '%a%' group by k order by k",
        "select count(*) from (select s from heap group by s) g",
        "select count(*) from t where s between '1' and 'c'",
        "select name, count(heap.k) from kind left join heap using (k) group by name order by name",
        "select sum((select count(*) from kind where kind.k = t.k)) from t",
        "select s from heap order by s desc limit 3 offset 2",
        "select n, id from t order by k desc, n",
        "select s from heap order by nullif(k, 3) nulls first, s desc",
    ] {
        c.run("set max_parallel_workers_per_gather = 0").await;
        let serial = c.run(sql).await;
        assert!(!serial.contains("ERROR"), "{serial}");
        c.run("set max_parallel_workers_per_gather = 1; set parallel_setup_cost = 0").await;
        assert_eq!(c.run(sql).await, serial, "{sql}");
        let plan = c.run(&format!("explain (analyze, costs off, timing off) {sql}")).await;
        assert!(plan.contains("loops=2)"), "{plan}");
    }
    db.expect_no_query_memory("the last statement").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_depends_on_the_order_of_rows_is_not_parallel() {
    let (_db, mut c) = with_tables().await;
    c.run("set parallel_setup_cost = 0; create sequence numbers").await;
    for sql in [
        "select length(string_agg(s, ',')) from t",
        "select sum(n::float8) from (select n from t order by id) ordered",
        "select max(nextval('numbers') - id) from t",
        "with gone as (delete from kind where k > 8) select count(*) from t",
    ] {
        let plan = c.run(&format!("explain (analyze, costs off, timing off) {sql}")).await;
        assert!(plan.contains("(actual rows=5000 loops=1)"), "{plan}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_in_one_thread_ends_the_statement() {
    let (_db, mut c) = with_tables().await;
    c.run("set parallel_setup_cost = 0").await;
    let answer = c.run("select sum(1 / (id - 4000)) from t").await;
    assert!(answer.starts_with("ERROR 22012"), "{answer}");
    c.expect(&[("select count(*) from t", "5000\nSELECT 1")]).await;
}
