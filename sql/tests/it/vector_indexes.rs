//! Searches of vector indexes, together with other features. The simulator adds faults.

use crate::column_cache::{await_change_index, run};
use crate::harness::{Client, Database, until};
use core_domain::limits::Limit;

const NEAREST: &str = "select id from t order by v <-> '[100.3,0]' limit 5";

/// Row `n` of `t` is at `[n,0]`. Its tree has more leaves than a search opens at first.
async fn with_rows() -> (Database, Client) {
    Limit::VectorPartitionMembers.shrink();
    let db = Database::new();
    let mut c = db.connect().await;
    let table =
        "create extension vector; create table t (id int primary key, v vector(2), tag int);
        insert into t select n, array[n, 0], n % 100 from generate_series(1, 600) n;
        create index near on t using hnsw (v vector_l2_ops); set enable_seqscan = off";
    run(&mut c, table).await;
    (db, c)
}

/// Returns the plan.
async fn assert_exact(c: &mut Client, sql: &str) -> String {
    let (plan, found) = (run(c, &format!("explain (analyze) {sql}")).await, run(c, sql).await);
    assert!(plan.contains("Order By"), "{sql}: {plan}");
    run(c, "set enable_indexscan = off").await;
    assert_eq!(found, run(c, sql).await, "{sql}: {plan}");
    run(c, "reset enable_indexscan").await;
    plan
}

async fn await_drained(db: &Database, sql: &str) {
    until("the queue is empty", async || {
        let mut c = db.connect_with("shanghai", "-c enable_seqscan=off").await.unwrap();
        run(&mut c, &format!("explain (analyze) {sql}")).await.contains("queued=0")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_serves_the_queries_of_frameworks() {
    let (_db, mut c) = with_rows().await;
    let more = "create table tags as select generate_series(0, 99, 2) as tag; alter table tags add primary key (tag);
        insert into t values (0, null, 7); analyze;
        prepare near(vector, int) as select id, v <-> $1 as distance from t order by distance limit $2";
    run(&mut c, more).await;
    for sql in [
        "execute near('[7.1,3]', 4)",
        "execute near('[7.1,3]', null)",
        "execute near('[7.1,3]', 0)",
        "select id from t order by '[7.1,3]' <-> v limit 3 offset 400",
        "select id from t where tag = 7 order by v <-> '[1,1]' limit 10",
        "select id from t order by v <-> '[10,0]', id desc limit 2",
        "select id from t order by v <-> '[10,0]', id limit 2",
        "select id from t where id <> 1 order by v <-> (select v from t where id = 1) limit 3",
        "select id from t order by v <-> (select v from t where id = 0), id limit 3",
        "select id from t join tags using (tag) order by v <-> '[50.2,0]' limit 3",
        "select id from t left join tags using (tag) order by v <-> '[50.2,0]' limit 3",
        "select id from (select id, v <-> '[9.9,0]' d from t) s where id % 2 = 0 order by d limit 3",
        "with q as (select '[9.9,0]'::vector as v) select id from t, q order by t.v <-> q.v limit 3",
        "select id, rank() over (order by v <-> '[9.9,0]') from t order by v <-> '[9.9,0]' limit 3 offset 2",
        "select a.id, b.id from t a, lateral (select id from t order by v <-> a.v, id limit 3) b where a.id in (5, 500)",
    ] {
        assert_exact(&mut c, sql).await;
    }
    for bound in ["v <-> '[9.9,0]' < 2", "1 - (v <-> '[9.9,0]') > -1"] {
        let plan = assert_exact(
            &mut c,
            &format!("select id from t where {bound} order by v <-> '[9.9,0]' limit 10"),
        )
        .await;
        assert!(!plan.contains("Rows Removed"), "{plan}");
    }
    for order in
        ["v <-> '[1,1]'", "v <-> '[1,1]' desc limit 1", "v <=> '[1,1]' limit 1", "v <-> v limit 1"]
    {
        assert!(
            !run(&mut c, &format!("explain table t order by {order}")).await.contains("Order By"),
            "{order}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_operator_class_finds_the_nearest_rows() {
    let (_db, mut c) = with_rows().await;
    let table = "create table u as select n as id, array[sin(n), cos(n * 1.3), sin(n * 0.7)]::vector(3) v from generate_series(1, 150) n;
        insert into u values (0, '[0,0,0]'), (-1, null); set hnsw.ef_search = 200";
    run(&mut c, table).await;
    let mut cases = vec![
        ("(id::bit(9))".to_owned(), "bit_hamming".to_owned(), "<~>"),
        ("(id::bit(9))".into(), "bit_jaccard".into(), "<%>"),
    ];
    for ty in ["vector", "halfvec", "sparsevec"] {
        let classes = [("l2", "<->"), ("ip", "<#>"), ("cosine", "<=>"), ("l1", "<+>")];
        cases.extend(
            classes.map(|(class, operator)| {
                (format!("(v::{ty}(3))"), format!("{ty}_{class}"), operator)
            }),
        );
    }
    for (key, class, operator) in cases {
        run(&mut c, &format!("begin; create index on u using hnsw ({key} {class}_ops)")).await;
        for (id, limit) in [(77, 5), (77, 151), (77, 200), (0, 151)] {
            assert_exact(&mut c, &format!("select {key} {operator} (select {key} from u where id = {id}) from u order by 1 limit {limit}")).await;
        }
        run(&mut c, "rollback").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_write_is_found_before_and_after_its_queue_entry_is_drained() {
    let (db, mut c) = with_rows().await;
    await_change_index(&db).await;
    for write in [
        "insert into t values (1000, '[100.4,0]')",
        "update t set v = '[100.25,0]' where id = 600",
        "update t set id = 2000 where id = 100",
        "update t set v = null where id = 101",
        "savepoint s; delete from t; rollback to s",
        "insert into t values (101, '[100.6,0]') on conflict (id) do update set v = excluded.v",
        "delete from t where id between 20 and 500",
        "alter table t alter tag type bigint using tag + 1",
        "truncate t; insert into t select n, array[n, 1] from generate_series(1, 200) n",
    ] {
        run(&mut c, &format!("begin; {write}")).await;
        assert_exact(&mut c, NEAREST).await;
        run(&mut c, "commit").await;
        assert_exact(&mut c, NEAREST).await;
        await_drained(&db, NEAREST).await;
        assert_exact(&mut c, NEAREST).await;
        assert_exact(&mut c, &format!("{NEAREST}000")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_queue_is_searched_in_parts() {
    let (_db, mut c) = with_rows().await;
    run(&mut c, "begin; insert into t select n, array[n, 0], n from generate_series(601, 6000) n")
        .await;
    assert_exact(
        &mut c,
        "select id from t where tag % 1000 = 999 order by v <-> '[9000,0]' limit 5",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_transaction_keeps_its_rows_and_its_late_commit_is_found() {
    let (db, mut c) = with_rows().await;
    await_change_index(&db).await;
    let mut other = db.connect().await;
    run(
        &mut c,
        "begin isolation level repeatable read; update t set v = '[100.3,0]' where id = 600",
    )
    .await;
    let before = run(&mut c, NEAREST).await;
    run(&mut other, "update t set v = v + '[0,50]' where id < 600").await;
    await_drained(&db, NEAREST).await;
    assert_eq!(run(&mut c, NEAREST).await, before);
    run(&mut c, "prepare transaction 'late'").await;
    assert_exact(&mut c, NEAREST).await;
    run(&mut c, "commit prepared 'late'").await;
    assert!(run(&mut c, NEAREST).await.starts_with("600\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn serializable_conflicts_with_writers_and_not_with_the_background() {
    let (db, mut c) = with_rows().await;
    let begin =
        format!("begin isolation level serializable; {NEAREST}; update t set tag = 0 where id = 1");
    run(&mut c, &format!("begin; update t set v = v + '[0,1]'; commit; {begin}")).await;
    await_drained(&db, NEAREST).await;
    run(&mut c, &format!("commit; {begin}")).await;
    run(&mut db.connect().await, "insert into t values (1000, '[100.3,0]')").await;
    assert!(c.run("commit").await.contains("40001"));
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_policies_and_partial_indexes_are_searched() {
    let (_db, mut c) = with_rows().await;
    let partitioned = "create table p (like t including all) partition by range (id);
        create table low partition of p for values from (0) to (101); create table high partition of p default;
        insert into p table t; update p set id = 900 where id = 99";
    run(&mut c, partitioned).await;
    assert_exact(&mut c, &NEAREST.replace("from t", "from p")).await;
    run(&mut c, "create index few on t using ivfflat (v) where tag % 100::bigint = 3; update t set tag = 7 - tag where id in (3, 4)").await;
    assert!(
        assert_exact(&mut c, &NEAREST.replace("order", "where tag % 100::bigint = 3 order"))
            .await
            .contains("using few")
    );
    let policy =
        "create role ann; grant select on t to ann; alter table t enable row level security;
        create policy own on t using (tag = 9); set role ann";
    run(&mut c, "alter system set privileges = 'enforced'").await;
    run(&mut c, policy).await;
    assert_exact(&mut c, NEAREST).await;
    assert!(run(&mut c, NEAREST).await.starts_with("109\n9\n209\n"));
    let plan =
        assert_exact(&mut c, &NEAREST.replace("order", "where v <-> '[100.3,0]' < 10 order")).await;
    assert!(plan.contains("Rows Removed by Filter: 19"), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_that_gives_up_its_order_is_exact() {
    let (_db, mut c) = with_rows().await;
    run(&mut c, "alter system set query_memory = '16MB'").await;
    run(&mut c, "begin; insert into t select n, array[n, 0], n from generate_series(601, 30000) n")
        .await;
    assert_exact(&mut c, "select id from t where id % 300 = 0 and id + 0 not between 9000 and 29500 order by v <-> '[30000,0]' limit 5").await;
    run(&mut c, "rollback; drop index near; create index on t using ivfflat (v) with (lists = 1)")
        .await;
    assert!(assert_exact(&mut c, NEAREST).await.contains("keys=600"));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_background_could_not_index_is_refused() {
    let (_db, mut c) = with_rows().await;
    let objects = "create table u (id text primary key, v vector(2)); create index on u using ivfflat (v);
        create function f(vector) returns vector immutable language plpgsql as 'begin return $1; end'";
    run(&mut c, objects).await;
    for (sql, sqlstate) in [
        ("insert into u values (repeat('x', 5000), '[1,1]')", "54000"),
        ("create index on u using ivfflat ((f(v)::vector(2)))", "0A000"),
        (
            "create table p (like t) partition by list (id); create index on p using ivfflat ((f(v)::vector(2))); create table leaf partition of p default",
            "0A000",
        ),
    ] {
        let answer = c.run(sql).await;
        assert!(answer.contains(sqlstate), "{sql}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_cannot_be_drained_is_counted_until_it_can() {
    let (db, mut c) = with_rows().await;
    let define =
        |rest| format!("create or replace function f(vector) returns vector immutable {rest}");
    let (inlined, called) = (
        define("language sql as 'select $1'"),
        define("language plpgsql as 'begin return $1; end'"),
    );
    run(&mut c, "drop index near").await;
    run(&mut c, &format!("{inlined}; create index on t using ivfflat ((f(v)::vector(2)))")).await;
    run(&mut c, &format!("{called}; insert into t values (1000, '[100.3,0]')")).await;
    until("the index is behind", async || db.server.vector_indexes_behind() == 1).await;
    run(&mut c, &inlined).await;
    until("it has caught up", async || db.server.vector_indexes_behind() == 0).await;
    let nearest = NEAREST.replace("v <->", "f(v)::vector(2) <->");
    assert!(assert_exact(&mut c, &nearest).await.contains("queued=0"));
}
