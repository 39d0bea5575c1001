//! A statement locks only the partitions that it can use.

use crate::harness::{Client, Database};
use crate::locks::waiting;

const SETUP: &str = "
    create table t (k int, j int, v int, primary key (k, j)) partition by range (k);
    create table t_a partition of t for values from (0) to (10);
    create table t_b partition of t for values from (10) to (20);
    create table t_c partition of t for values from (20) to (30) partition by list (j);
    create table t_c1 partition of t_c for values in (1);
    create table t_c2 partition of t_c for values in (2);
    create table t_rest partition of t default;
    create table u (k int primary key);
    insert into t values (1, 1, 0), (11, 1, 0), (21, 1, 0), (21, 2, 0), (99, 1, 0);
    insert into u values (1), (11)";
const ALL: &str = "t t_a t_b t_c t_c1 t_c2 t_rest";

async fn client_with_tables(db: &Database) -> Client {
    let mut client = db.connect().await;
    let created = client.run(SETUP).await;
    assert!(!created.contains("ERROR"), "{created}");
    client
}

/// The tables of `t`'s tree that the open transaction of `client` has locked.
async fn locked(client: &mut Client) -> String {
    let sql = "select distinct relname from pg_locks join pg_class on pg_class.oid = relation
               where pid = pg_backend_pid() and relkind in ('r', 'p')
                 and (relname = 't' or relispartition)
               order by 1";
    let answer = client.run(sql).await;
    Vec::from_iter(answer.lines().filter(|line| !line.starts_with("SELECT"))).join(" ")
}

/// Runs each statement in a transaction that is rolled back, and checks its answer and its locks.
async fn check(client: &mut Client, cases: &[(&str, &str, &str)]) {
    for &(sql, answer, tables) in cases {
        client.expect(&[("begin", "BEGIN"), (sql, answer)]).await;
        assert_eq!(locked(client).await, tables, "{sql}");
        client.run("rollback").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_locks_the_partitions_that_its_values_choose() {
    let db = Database::new();
    let mut client = client_with_tables(&db).await;
    let cases = [
        ("insert into t values (2, 1, 0)", "INSERT 0 1", "t t_a"),
        ("insert into t values (12, 1, 0)", "INSERT 0 1", "t t_b"),
        ("insert into t values (50, 1, 0)", "INSERT 0 1", "t t_rest"),
        ("insert into t values (2, 1, 0), (22, 2, 0)", "INSERT 0 2", "t t_a t_c t_c2"),
        ("insert into t values (1, 1, 0) on conflict do nothing", "INSERT 0 0", "t t_a"),
        ("select count(*) from t where k = 11", "1\nSELECT 1", "t t_b"),
        ("select count(*) from t where k >= 5 and k < 20", "1\nSELECT 1", "t t_a t_b"),
        ("select count(*) from t where k >= 10 and k < 15", "1\nSELECT 1", "t t_b"),
        ("select count(*) from t where k > 40", "1\nSELECT 1", "t t_rest"),
        ("select count(*) from t where k = 21 and j = 2", "1\nSELECT 1", "t t_c t_c2"),
        ("select count(*) from t where k = 21 and j = 3", "0\nSELECT 1", "t t_c"),
        ("select count(*) from u join t using (k) where t.k = 1", "1\nSELECT 1", "t t_a"),
        ("select count(*) from t x, t y where x.k = 1 and y.k = 11", "1\nSELECT 1", "t t_a t_b"),
        ("select v from t where k = 1 for update", "0\nSELECT 1", "t t_a"),
        ("update t set v = 1 where k = 11", "UPDATE 1", "t t_b"),
        ("delete from t where k in (1, 99)", "DELETE 2", "t t_a t_rest"),
    ];
    // The second round runs on cached plans.
    check(&mut client, &cases).await;
    check(&mut client, &cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_may_reach_any_partition_locks_them_all() {
    let db = Database::new();
    let mut client = client_with_tables(&db).await;
    let cases = [
        ("select count(*) from t where v = 0", "5\nSELECT 1", ALL),
        ("select count(*) from t x, t y where x.k = 1", "5\nSELECT 1", ALL),
        ("select count(*) from t, t_b where t.k = 1", "1\nSELECT 1", ALL),
        ("select count(*) from u left join t using (k) where t.k is null", "0\nSELECT 1", ALL),
        ("insert into t select k, 2, 0 from u", "INSERT 0 2", ALL),
        (
            "update t set k = 12 where k = 1 returning tableoid::regclass::text",
            "t_b\nUPDATE 1",
            ALL,
        ),
    ];
    check(&mut client, &cases).await;

    client
        .run(
            "create function shift() returns trigger language plpgsql
                 as 'begin new.k := 12; return new; end';
             create trigger shift before update on t_a for each row execute function shift()",
        )
        .await;
    check(&mut client, &[("update t set v = 1 where k = 1 returning k", "12\nUPDATE 1", ALL)])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_key_within_the_table_reaches_other_partitions() {
    let db = Database::new();
    let mut client = db.connect().await;
    client
        .run(
            "create table t (k int primary key, up int references t on delete cascade)
                 partition by list (k);
             create table t_a partition of t for values in (1);
             create table t_b partition of t for values in (2);
             insert into t values (1, null); insert into t values (2, 1)",
        )
        .await;
    client.expect(&[("begin", "BEGIN"), ("delete from t where k = 1", "DELETE 1")]).await;
    assert_eq!(locked(&mut client).await, "t t_a t_b");
    client.expect(&[("select count(*) from t", "0\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_lock_on_a_used_partition_blocks() {
    let db = Database::new();
    let (mut holder, mut client) = (client_with_tables(&db).await, db.connect().await);
    let insert = client.prepare("insert into t values ($1, 5, 0)").await;
    holder.expect(&[("begin", "BEGIN"), ("lock t_a", "LOCK TABLE")]).await;
    client.run("set lock_timeout = 100").await;
    assert_eq!(client.execute(&insert, &["12"]).await, "INSERT 0 1");
    client
        .expect(&[
            ("select count(*) from t where k = 12", "1\nSELECT 1"),
            ("update t set v = 1 where k = 12", "UPDATE 1"),
            ("delete from t where k = 12", "DELETE 1"),
        ])
        .await;
    let refused = client.execute(&insert, &["2"]).await;
    assert!(refused.contains("55P03"), "{refused}");
    for sql in ["select v from t where k = 1", "update t set k = 2 where k = 11"] {
        let refused = client.run(sql).await;
        assert!(refused.contains("55P03"), "{sql}: {refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_has_waited_for_a_new_partition_chooses_again() {
    let db = Database::new();
    let (mut changer, mut client) = (client_with_tables(&db).await, db.connect().await);
    changer.run("set online_schema_changes = off").await;
    changer.run("begin; create table t_d partition of t for values from (30) to (40)").await;
    client.run("begin").await;
    let insert = waiting(&db, client, "insert into t values (35, 1, 0)").await;
    changer.expect(&[("commit", "COMMIT")]).await;
    let (mut client, answer) = insert.await.unwrap();
    assert_eq!(answer, "INSERT 0 1");
    let tables = locked(&mut client).await;
    assert!(tables.contains("t_d") && !tables.contains("t_a"), "{tables}");
}
