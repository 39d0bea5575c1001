//! `xmin` has no order, and `shanghai_commit_timestamp` has.

use crate::harness::Database;

#[tokio::test(flavor = "multi_thread")]
async fn ordering_by_xmin_is_refused_and_equality_works() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key); insert into t values (1)").await;
    c.run("create view v as select id, xmin::text::bigint as version from t").await;
    for sql in [
        "select array_agg(id order by xmin::text::bigint) from t",
        "select id from t where xmin::text::bigint % 4294967296 >= 7",
        "select id from t where xmin::text::bigint between 1 and 2",
        "select max(version) from v",
        "with w as materialized (select * from v) select id from w order by version",
        "select 1 from v where exists (select from t where t.id < v.version)",
        "delete from t where xmin::text::int8 < 5",
    ] {
        let answer = c.run(sql).await;
        assert!(answer.contains("0A000") && answer.contains("ordering by xmin"), "{sql}: {answer}");
    }
    let equal = "select t.id from t join v on v.version = t.xmin::text::bigint where v.id > 0 order by t.id";
    assert_eq!(c.run(equal).await, c.run("select 1").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_timestamps_ascend_and_find_the_changed_rows() {
    for table in [
        "t (id int primary key)",
        "t (id int)",
        "t (id int, k text default 'k', primary key (k, id))",
    ] {
        let mut c = Database::new().connect().await;
        c.run(&format!("create table {table}")).await;
        c.run("insert into t (id) select generate_series(100, 5000)").await;
        c.run("create table seen as select max(shanghai_commit_timestamp) as last from t").await;
        for sql in [
            "insert into t (id) values (3)",
            "update t set id = id where id = 4000",
            "insert into t (id) values (1)",
        ] {
            c.run(sql).await;
        }
        let changed = "select array_agg(id order by t.shanghai_commit_timestamp) from t, seen where t.shanghai_commit_timestamp > last";
        assert_eq!(c.run(changed).await, c.run("select '{3,4000,1}'::int[]").await, "{table}");
        c.run("begin; update t set id = id where id = 200").await;
        let own = "select id from t where shanghai_commit_timestamp is null";
        assert_eq!(c.run(own).await, c.run("select 200").await, "{table}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_on_ctid_does_not_show_the_key() {
    let db = Database::new();
    let mut c = db.connect().await;
    c.run("alter system set privileges = 'enforced'").await;
    c.run("create table t (id int primary key); insert into t values (1); create role reader")
        .await;
    c.run("grant select (ctid) on t to reader; set role reader").await;
    let refused = c.run("select ctid from t").await;
    assert!(refused.contains("42501"), "{refused}");
    c.run("reset role; grant select (id) on t to reader; set role reader").await;
    assert!(c.run("select ctid from t").await.ends_with("SELECT 1"));
}
