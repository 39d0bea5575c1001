//! Advisory locks, what ends a wait, and who is shown to hold and to wait.

use crate::harness::{Client, Database, Fault};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use transactions::RangeRequest;

/// A statement in the background, once `pg_stat_activity` shows that it waits for a lock.
pub async fn waiting(
    db: &Database,
    mut client: Client,
    sql: &'static str,
) -> JoinHandle<(Client, String)> {
    let pid = client.session.backend_key().0;
    let task = tokio::spawn(async move {
        let got = client.run(sql).await;
        (client, got)
    });
    let mut watch = db.connect().await;
    let waits = "wait_event_type = 'Lock'";
    let seen = format!("select 1 from pg_stat_activity where pid = {pid} and {waits}");
    while watch.run(&seen).await != "1\nSELECT 1" {
        assert!(!task.is_finished(), "{sql} is over");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    task
}

/// A session whose schema changes keep their place in the queue. By default they let others pass after a moment.
async fn queueing(db: &Database) -> Client {
    let mut client = db.connect().await;
    client.expect(&[("set online_schema_changes = off", "SET")]).await;
    client
}

const TAKEN: &str = "t\nSELECT 1";
const NOT_TAKEN: &str = "f\nSELECT 1";

#[tokio::test(flavor = "multi_thread")]
async fn session_locks_are_counted_and_outlive_transactions() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.expect(&[
        ("begin", "BEGIN"),
        ("select pg_try_advisory_lock(1)", TAKEN),
        ("select pg_try_advisory_lock(1)", TAKEN),
        ("select pg_try_advisory_lock(1, 1)", TAKEN),
        ("select 1/0", "ERROR 22012: division by zero"),
        ("rollback", "ROLLBACK"),
    ])
    .await;
    b.expect(&[
        ("select pg_try_advisory_lock(1)", NOT_TAKEN),
        ("select pg_try_advisory_lock_shared(1)", NOT_TAKEN),
        ("select pg_try_advisory_lock(0, 1)", TAKEN),
        (
            "select pg_advisory_unlock(1)",
            "f\nSELECT 1\nWARNING: you don't own a lock of type ExclusiveLock",
        ),
    ])
    .await;
    a.expect(&[("select pg_advisory_unlock(1)", TAKEN)]).await;
    b.expect(&[("select pg_try_advisory_lock(1)", NOT_TAKEN)]).await;
    a.expect(&[("select pg_advisory_unlock(1)", TAKEN)]).await;
    b.expect(&[
        ("select pg_try_advisory_lock(1)", TAKEN),
        ("select pg_try_advisory_lock(1, 1)", NOT_TAKEN),
    ])
    .await;
    a.session.close().await;
    b.expect(&[("select pg_try_advisory_lock(1, 1)", TAKEN)]).await;
    b.run("discard all").await;
    let mut c = db.connect().await;
    c.expect(&[
        ("select pg_try_advisory_lock(1), pg_try_advisory_lock(1, 1)", "t|t\nSELECT 1"),
        ("select count(*) from pg_locks where locktype = 'advisory'", "2\nSELECT 1"),
        ("select pg_advisory_unlock_all()", "\nSELECT 1"),
        ("select count(*) from pg_locks where locktype = 'advisory'", "0\nSELECT 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_locks_end_with_it_or_with_their_savepoint() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.expect(&[
        ("select pg_advisory_xact_lock(1)", "\nSELECT 1"),
        ("begin", "BEGIN"),
        ("select pg_try_advisory_xact_lock(2)", TAKEN),
        ("savepoint s", "SAVEPOINT"),
        ("select pg_try_advisory_xact_lock(3)", TAKEN),
        (
            "select pg_advisory_unlock(2)",
            "f\nSELECT 1\nWARNING: you don't own a lock of type ExclusiveLock",
        ),
    ])
    .await;
    b.expect(&[
        ("select pg_try_advisory_xact_lock(1)", TAKEN),
        ("select pg_try_advisory_xact_lock_shared(2)", NOT_TAKEN),
        ("select pg_try_advisory_xact_lock(3)", NOT_TAKEN),
    ])
    .await;
    a.expect(&[("rollback to s", "ROLLBACK")]).await;
    b.expect(&[
        ("select pg_try_advisory_xact_lock(2)", NOT_TAKEN),
        ("select pg_try_advisory_xact_lock(3)", TAKEN),
    ])
    .await;
    let b = waiting(&db, b, "select pg_advisory_xact_lock(2)").await;
    a.expect(&[("commit", "COMMIT")]).await;
    assert_eq!(b.await.unwrap().1, "\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn sharers_go_together_and_a_session_is_never_in_its_own_way() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.expect(&[
        ("select pg_advisory_lock_shared(1)", "\nSELECT 1"),
        ("begin", "BEGIN"),
        ("select pg_try_advisory_xact_lock_shared(1)", TAKEN),
        ("select pg_try_advisory_xact_lock(1)", TAKEN),
        ("commit", "COMMIT"),
        ("select pg_try_advisory_lock_shared(1)", TAKEN),
    ])
    .await;
    b.expect(&[("select pg_try_advisory_lock(1)", NOT_TAKEN)]).await;
    a.expect(&[
        ("select pg_advisory_unlock_shared(1)", TAKEN),
        ("select pg_advisory_unlock_shared(1)", TAKEN),
    ])
    .await;
    b.expect(&[("select pg_advisory_lock_shared(1)", "\nSELECT 1")]).await;
    a.expect(&[("select pg_try_advisory_lock_shared(1)", TAKEN)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_end_by_time_outs_and_requests() {
    let db = Database::new();
    let mut a = db.connect().await;
    a.run("create table t (id int primary key); insert into t values (1)").await;
    a.expect(&[
        ("select pg_advisory_lock(1)", "\nSELECT 1"),
        ("begin", "BEGIN"),
        ("delete from t", "DELETE 1"),
    ])
    .await;
    let lock_timeout = "ERROR 55P03: canceling statement due to lock timeout";
    let statement_timeout = "ERROR 57014: canceling statement due to statement timeout";
    for wait in ["select pg_advisory_lock(1)", "delete from t", "alter table t add column n int"] {
        let mut b = db.connect().await;
        b.expect(&[
            ("set lock_timeout = 50", "SET"),
            (wait, lock_timeout),
            ("set lock_timeout = 0", "SET"),
            ("set statement_timeout = 50", "SET"),
            (wait, statement_timeout),
            ("set statement_timeout = 0", "SET"),
        ])
        .await;
        let wait: &'static str = wait;
        let pid = b.session.backend_key().0;
        let blocked = format!("select pg_blocking_pids({pid}) = array[pg_backend_pid()]");
        let b = waiting(&db, b, wait).await;
        assert_eq!(a.run(&blocked).await, TAKEN, "{wait}");
        assert_eq!(a.run(&format!("select pg_cancel_backend({pid})")).await, TAKEN);
        let (b, got) = b.await.unwrap();
        assert_eq!(got, "ERROR 57014: canceling statement due to user request", "{wait}");
        let b = waiting(&db, b, wait).await;
        assert_eq!(a.run(&format!("select pg_terminate_backend({pid})")).await, TAKEN);
        let (b, got) = b.await.unwrap();
        assert_eq!(got, "FATAL 57P01: terminating connection due to administrator command");
        b.session.close().await;
    }
    let gone = "f\nSELECT 1\nWARNING: PID 12345 is not a PostgreSQL backend process";
    assert_eq!(a.run("select pg_terminate_backend(12345)").await, gone);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_query_is_cancelled_or_its_session_ended() {
    let db = Database::new();
    let mut a = db.connect().await;
    let long = "select count(*) from generate_series(1, 30000) s(a), generate_series(1, 300000) t(b) where a + b = 7";
    for (function, answer) in [
        ("pg_cancel_backend", "ERROR 57014: canceling statement due to user request"),
        (
            "pg_terminate_backend",
            "FATAL 57P01: terminating connection due to administrator command",
        ),
    ] {
        let mut b = db.connect().await;
        let pid = b.session.backend_key().0;
        let b = tokio::spawn(async move { b.run(long).await });
        let is_active =
            format!("select 1 from pg_stat_activity where pid = {pid} and state = 'active'");
        while a.run(&is_active).await != "1\nSELECT 1" {
            assert!(!b.is_finished(), "it is over");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let began = Instant::now();
        assert_eq!(a.run(&format!("select {function}({pid})")).await, TAKEN);
        assert_eq!(b.await.unwrap(), answer);
        assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_takes_too_long_ends_its_connection() {
    let db = Database::new();
    let fatal = "FATAL 25P04: terminating connection due to transaction timeout";
    for statement in ["select pg_sleep(10)", "select pg_advisory_lock(9)"] {
        let mut holder = db.connect().await;
        holder.run("select pg_advisory_lock(9)").await;
        let mut c = db.connect().await;
        c.expect(&[("set transaction_timeout = 100", "SET"), ("begin", "BEGIN")]).await;
        assert!(c.session.transaction_deadline().is_some());
        assert_eq!(c.run(statement).await, fatal);
        holder.run("select pg_advisory_unlock_all()").await;
    }
    let mut c = db.connect().await;
    c.expect(&[
        ("begin", "BEGIN"),
        ("set local transaction_timeout = '10s'", "SET"),
        ("select pg_sleep(0.01)", "\nSELECT 1"),
        ("commit", "COMMIT"),
        ("show transaction_timeout", "0\nSHOW"),
    ])
    .await;
    assert_eq!(c.session.transaction_deadline(), None);
}

/// A session's advisory locks and its rows are held by two transactions below: it is one waiter.
#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_of_an_advisory_lock_and_a_row_is_found() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.run("create table t (id int primary key); insert into t values (1)").await;
    a.expect(&[("begin", "BEGIN"), ("select pg_advisory_lock(1)", "\nSELECT 1")]).await;
    b.expect(&[("begin", "BEGIN"), ("delete from t", "DELETE 1")]).await;
    let b = waiting(&db, b, "select pg_advisory_lock(1)").await;
    let got = a.run("delete from t").await;
    assert!(got.starts_with("ERROR 40P01: deadlock detected"), "{got}");
    a.expect(&[("rollback", "ROLLBACK"), ("select pg_advisory_unlock(1)", TAKEN)]).await;
    assert_eq!(b.await.unwrap().1, "\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_victim_of_a_deadlock_of_advisory_locks_does_not_run_again() {
    let db = Database::new();
    let (mut a, mut b, mut gate) = (db.connect().await, db.connect().await, db.connect().await);
    gate.run("create sequence runs; select pg_advisory_lock(3)").await;
    a.run("select pg_advisory_lock(2)").await;
    b.run("begin").await;
    let locks = [1, 3, 2].map(|key| format!("pg_advisory_xact_lock({key})")).join(", ");
    let b = waiting(&db, b, format!("select nextval('runs'), {locks}").leak()).await;
    let a = waiting(&db, a, "select pg_advisory_lock(1)").await;
    gate.run("select pg_advisory_unlock(3)").await;
    let (mut b, got) = b.await.unwrap();
    assert!(got.starts_with("ERROR 40P01"), "{got}");
    b.expect(&[("rollback", "ROLLBACK"), ("select currval('runs')", "1\nSELECT 1")]).await;
    assert_eq!(a.await.unwrap().1, "\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_advisory_lock_that_nobody_waits_for_keeps_no_statement_from_running_again() {
    let db = Database::new();
    let (mut a, mut b, mut c) = (db.connect().await, db.connect().await, db.connect().await);
    a.run("create table t (id int primary key); insert into t values (1), (2), (3)").await;
    a.expect(&[("select pg_advisory_lock(1)", "\nSELECT 1")]).await;
    b.expect(&[("begin", "BEGIN"), ("delete from t where id = 3", "DELETE 1")]).await;
    c.expect(&[("begin", "BEGIN"), ("delete from t where id = 2", "DELETE 1")]).await;
    let a = waiting(&db, a, "select id from t order by id limit 3 for update").await;
    let b = waiting(&db, b, "delete from t where id = 1").await;
    // It goes on to the third row, and closes the circle.
    c.run("rollback").await;
    let (mut b, got) = b.await.unwrap();
    assert_eq!(got, "DELETE 1");
    b.run("commit").await;
    assert_eq!(a.await.unwrap().1, "2\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn who_has_won_a_race_is_asked_no_longer_than_the_statement_may_take() {
    let db = Database::new().another_node();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.run("create table t (id int primary key)").await;
    a.run("begin isolation level serializable; select * from t where id = 1").await;
    b.run("insert into t values (1)").await;
    db.inject(Fault::Lose(|request| matches!(request, RangeRequest::Validate { .. })));
    a.run("set statement_timeout = '1s'").await;
    let refused = tokio::time::timeout(Duration::from_secs(10), a.run("insert into t values (1)"));
    let got = refused.await.expect("an answer");
    assert!(got.starts_with("ERROR 40001") && got.contains("by another transaction"), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_says_what_is_wanted_and_by_whom() {
    for (of_a, of_b, wanted_by_b, wanted_by_a, what) in [
        (
            "update t set n = 2 where id = 1",
            "update t set n = 2 where id = 2",
            "delete from t where id = 1",
            "delete from t where id = 2",
            "Key (id)=(2) of table \"t\" is locked by transaction ",
        ),
        (
            "alter table t add column m int",
            "select * from u",
            "select * from t",
            "alter table u add column m int",
            "Table \"u\" is held by process ",
        ),
    ] {
        let db = Database::new();
        let (mut a, mut b) = (db.connect().await, db.connect().await);
        a.run("create table t (id int primary key, n int); create table u (id int)").await;
        a.run("insert into t values (1, 1), (2, 1)").await;
        a.run("begin").await;
        a.run(of_a).await;
        b.run("begin").await;
        b.run(of_b).await;
        let b = waiting(&db, b, wanted_by_b).await;
        let wanted = a.prepare(wanted_by_a).await;
        let Err(error) = a.session.execute(&wanted, vec![]).await else { panic!("no deadlock") };
        let detail = error.detail.clone().unwrap_or_default();
        assert!(detail.starts_with(what) && detail.ends_with(" waits for it."), "{detail}");
        a.run("rollback").await;
        b.await.unwrap();
    }
}

/// A block that has only read has no id yet, but holds a table: it is the same transaction afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_of_a_table_that_was_read_and_a_row_is_found() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.run("create table t (id int primary key); create table u (id int primary key)").await;
    a.run("insert into u values (1)").await;
    a.expect(&[("begin", "BEGIN"), ("select * from t", "SELECT 0")]).await;
    b.expect(&[("begin", "BEGIN"), ("delete from u", "DELETE 1")]).await;
    let b = waiting(&db, b, "alter table t add column n int").await;
    let got = a.run("delete from u").await;
    assert!(got.starts_with("ERROR 40P01: deadlock detected"), "{got}");
    a.expect(&[("rollback", "ROLLBACK")]).await;
    assert_eq!(b.await.unwrap().1, "ALTER TABLE");
}

#[tokio::test(flavor = "multi_thread")]
async fn pg_locks_and_pg_stat_activity_show_holders_and_waiters() {
    let db = Database::new();
    let (mut a, mut b, c) = (db.connect().await, db.connect().await, db.connect().await);
    let mut watch = db.connect().await;
    a.run("create table t (id int primary key, n int); insert into t values (1, 1)").await;
    let (pid_a, pid_b, pid_c) =
        (a.session.backend_key().0, b.session.backend_key().0, c.session.backend_key().0);
    a.run("begin").await;
    a.run("update t set n = 2").await;
    a.run("select pg_advisory_lock(4294967303), pg_advisory_xact_lock_shared(5, -1)").await;
    let held = "select locktype, mode, granted, classid, objid, objsubid from pg_locks where ";
    let of = |pid: i32| format!("{held} pid = {pid} order by 1, 4, 5");
    assert_eq!(
        watch.run(&of(pid_a)).await,
        "advisory|ExclusiveLock|t|1|7|1\n\
         advisory|ShareLock|t|5|4294967295|2\n\
         relation|RowExclusiveLock|t|NULL|NULL|NULL\n\
         transactionid|ExclusiveLock|t|NULL|NULL|NULL\n\
         virtualxid|ExclusiveLock|t|NULL|NULL|NULL\nSELECT 5"
    );
    b.run("begin").await;
    let b = waiting(&db, b, "update t set n = 3").await;
    let c = waiting(&db, c, "select pg_advisory_lock(7 + 4294967296)").await;
    let waits = format!(
        "select pid, locktype, mode, granted, relation = 't'::regclass from pg_locks \
         where pid in ({pid_b}, {pid_c}) and locktype in ('tuple', 'transactionid', 'advisory') \
         order by pid, locktype"
    );
    let shown = watch.run(&waits).await;
    assert!(shown.contains(&format!("{pid_b}|transactionid|ShareLock|f|NULL")), "{shown}");
    assert!(shown.contains(&format!("{pid_b}|tuple|ExclusiveLock|t|t")), "{shown}");
    assert!(shown.contains(&format!("{pid_c}|advisory|ExclusiveLock|f|NULL")), "{shown}");
    let activity = "select pid, state, wait_event_type, wait_event, backend_xid is not null, \
                    xact_start is not null, query from pg_stat_activity \
                    where pid <> pg_backend_pid() order by pid";
    assert_eq!(
        watch.run(activity).await,
        format!(
            "{pid_a}|idle in transaction|Client|ClientRead|t|t|\
             select pg_advisory_lock(4294967303), pg_advisory_xact_lock_shared(5, -1)\n\
             {pid_b}|active|Lock|transactionid|f|t|update t set n = 3\n\
             {pid_c}|active|Lock|advisory|f|t|select pg_advisory_lock(7 + 4294967296)\nSELECT 3"
        )
    );
    let blocking = format!("select pg_blocking_pids({pid_b}), pg_blocking_pids({pid_a})");
    assert_eq!(watch.run(&blocking).await, format!("{{{pid_a}}}|{{}}\nSELECT 1"));
    a.run("commit").await;
    a.run("select pg_advisory_unlock_all()").await;
    b.await.unwrap();
    c.await.unwrap();
}

/// A lock that is not taken must not seem to be.
#[tokio::test(flavor = "multi_thread")]
async fn for_update_of_what_is_no_tables_row_is_refused() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key, n int)").await;
    c.run("create view grouped as select n from t group by n").await;
    c.run("create view united as select id from t union all select n from t").await;
    for (query, refusal) in [
        ("select * from grouped for update", "FOR UPDATE is not allowed with GROUP BY clause"),
        ("select distinct n from t for share", "FOR SHARE is not allowed with DISTINCT clause"),
        (
            "select * from united for key share",
            "FOR KEY SHARE is not allowed with UNION/INTERSECT/EXCEPT",
        ),
        (
            "select * from (select count(*) from t) s for no key update",
            "FOR NO KEY UPDATE is not allowed with aggregate functions",
        ),
        (
            "select * from (select rank() over () from t) s for update",
            "FOR UPDATE is not allowed with window functions",
        ),
        (
            "select generate_series(1, n) from t for update",
            "FOR UPDATE is not allowed with set-returning functions in the target list",
        ),
        ("values (1) for update", "FOR UPDATE cannot be applied to VALUES"),
        (
            "select * from (t join t u using (id)) j for update of j",
            "FOR UPDATE cannot be applied to a join",
        ),
        (
            "select * from t, generate_series(1, 2) g for update of g",
            "FOR UPDATE cannot be applied to a function",
        ),
        (
            "with w as (select * from t) select * from w for update of w",
            "FOR UPDATE cannot be applied to a WITH query",
        ),
    ] {
        assert_eq!(c.run(query).await, format!("ERROR 0A000: {refusal}"), "{query}");
    }
    // Beside tables that are not meant, there may be anything.
    c.run("insert into t values (1, 2)").await;
    c.expect(&[
        ("select t.id, g.n from t, grouped g for update of t", "1|2\nSELECT 1"),
        ("select * from t, (values (1)) x for update", "1|2|1\nSELECT 1"),
        ("(select * from t) for update", "1|2\nSELECT 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn for_update_locks_the_rows_below_views_and_subqueries() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.run("create table t (id int primary key, n int); create table u (id int, m int)").await;
    a.run("insert into t values (1, 10), (2, 20), (3, 30); insert into u select * from t").await;
    a.run("create view v as select t.id, n, m from t join u on t.id = u.id where n < 25").await;
    for (query, rows, free_t, free_u) in [
        ("select m from v where id = 1 for update", "10", "2,3", "2,3"),
        (
            "select v.n from v join t on v.id = t.id where t.n = 20 for update of v",
            "20",
            "1,3",
            "1,3",
        ),
        (
            "select n from (select * from t order by id limit 2) s where n > 10 for update",
            "20",
            "3",
            "1,2,3",
        ),
        (
            "select m from (t join u using (id)) j where id = 3 for update of u",
            "30",
            "1,2,3",
            "1,2",
        ),
        (
            "select m from t join lateral (select m from u where u.id = t.id) s on true where n = 10 for update",
            "10",
            "2,3",
            "2,3",
        ),
    ] {
        a.run("begin").await;
        assert_eq!(a.run(query).await, format!("{rows}\nSELECT 1"), "{query}");
        for (table, free) in [("t", free_t), ("u", free_u)] {
            let sql = format!(
                "select string_agg(id::text, ',' order by id) from \
                 (select id from {table} for update skip locked) s"
            );
            assert_eq!(b.run(&sql).await, format!("{free}\nSELECT 1"), "{query}: {table}");
        }
        a.run("rollback").await;
    }
}

/// The rest of the join is what the statement's snapshot showed.
#[tokio::test(flavor = "multi_thread")]
async fn a_join_that_waited_looks_again_at_the_locked_rows_only() {
    let db = Database::new();
    let mut a = db.connect().await;
    a.run("create table t (id int primary key, n int); create table u (id int, m int)").await;
    a.run("insert into t values (1, 10), (2, 20), (3, 30); insert into u select id, n * 10 from t")
        .await;
    for (query, answer) in [
        (
            "select t.id, n, m, n + m from t join u on t.id = u.id where n < 30 order by n desc for update of t",
            "2|21|200|221\n1|11|100|111\nSELECT 2",
        ),
        (
            "select s.id, n, m from (select id, -n as n from t) s join u on s.id = u.id where n > -22 order by s.id for update",
            "1|-11|101\n2|-21|201\nSELECT 2",
        ),
        (
            "select t.id, most, (select max(m) from u) from t, (select max(m) as most from u) s where n = 10 or n = 31 for update of t",
            "SELECT 0",
        ),
    ] {
        a.run("begin").await;
        a.run("update t set n = n + 1; update u set m = m + 1; insert into t values (4, 0)").await;
        a.run("insert into u values (4, 0)").await;
        let b = waiting(&db, db.connect().await, query).await;
        a.run("commit").await;
        assert_eq!(b.await.unwrap().1, answer, "{query}");
        a.run("delete from t where id = 4; delete from u where id = 4").await;
        a.run("update t set n = id * 10; update u set m = id * 100").await;
    }
}

/// UPDATE and DELETE by key: what the statement's snapshot does not show as a match is free.
#[tokio::test(flavor = "multi_thread")]
async fn rows_that_do_not_match_are_neither_waited_for_nor_locked() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.run("create table t (id int primary key, n int); insert into t values (1, 10), (2, 20)")
        .await;
    a.run("begin").await;
    a.run("update t set n = 11 where id = 1; insert into t values (7, 70)").await;
    b.run("set lock_timeout = 5000").await;
    b.expect(&[
        ("begin", "BEGIN"),
        ("update t set n = 0 where id = 1 and n = 11", "UPDATE 0"),
        ("delete from t where id = 7", "DELETE 0"),
        ("update t set n = n + 1 where id in (2, 7) and n = 99", "UPDATE 0"),
        ("update t set n = 0 where id = 8", "UPDATE 0"),
        ("delete from t where id = null", "DELETE 0"),
    ])
    .await;
    a.run("set lock_timeout = 5000").await;
    a.expect(&[
        ("update t set n = 21 where id = 2", "UPDATE 1"),
        ("insert into t values (8, 80)", "INSERT 0 1"),
    ])
    .await;
    let b = waiting(&db, b, "delete from t where id = 1 and n = 10").await;
    a.run("commit").await;
    let (mut b, got) = b.await.unwrap();
    assert_eq!(got, "DELETE 0");
    b.expect(&[
        ("update t set n = 12 where id = 1 and n = 11", "UPDATE 1"),
        ("commit", "COMMIT"),
        ("select * from t order by id", "1|12\n2|21\n7|70\n8|80\nSELECT 4"),
    ])
    .await;
}

/// Without a queue, the table would never be free: somebody always reads.
#[tokio::test(flavor = "multi_thread")]
async fn a_schema_change_gets_its_turn_among_readers_and_writers() {
    let db = Database::new();
    let mut a = db.connect().await;
    a.run("create table t (id int primary key, n int); insert into t values (1, 10)").await;
    a.expect(&[("begin", "BEGIN"), ("select n from t where id = 1", "10\nSELECT 1")]).await;
    let change =
        waiting(&db, queueing(&db).await, "alter table t add column m int default 5").await;
    let reader = waiting(&db, db.connect().await, "select * from t where id = 1").await;
    let writer = waiting(&db, db.connect().await, "insert into t (id, n) values (2, 20)").await;
    // Whom the others wait for does not wait for them.
    a.expect(&[("update t set n = 11", "UPDATE 1"), ("commit", "COMMIT")]).await;
    assert_eq!(change.await.unwrap().1, "ALTER TABLE");
    assert_eq!(reader.await.unwrap().1, "1|11|5\nSELECT 1");
    assert_eq!(writer.await.unwrap().1, "INSERT 0 1");
    // Who gives up is not waited for.
    a.expect(&[("begin", "BEGIN"), ("select count(*) from t", "2\nSELECT 1")]).await;
    let mut b = queueing(&db).await;
    b.run("set lock_timeout = 2000").await;
    let change = waiting(&db, b, "truncate t").await;
    let reader = waiting(&db, db.connect().await, "select count(*) from t").await;
    let timed_out = "ERROR 55P03: canceling statement due to lock timeout";
    assert_eq!(change.await.unwrap().1, timed_out);
    assert_eq!(reader.await.unwrap().1, "2\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_for_a_table_makes_no_deadlock() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    a.run("create table t (id int primary key, n int); insert into t values (1, 10)").await;
    a.run("create table u (id int primary key)").await;
    a.expect(&[("begin", "BEGIN"), ("update t set n = 11", "UPDATE 1")]).await;
    b.expect(&[("begin", "BEGIN"), ("select * from u", "SELECT 0")]).await;
    let change = waiting(&db, queueing(&db).await, "alter table u add column m int").await;
    let b = waiting(&db, b, "update t set n = n + 1").await;
    // Behind the change, which waits for b, which waits for a.
    a.run("set statement_timeout = 5000").await;
    a.expect(&[("insert into u values (1)", "INSERT 0 1"), ("commit", "COMMIT")]).await;
    let (mut b, got) = b.await.unwrap();
    assert_eq!(got, "UPDATE 1");
    b.expect(&[("commit", "COMMIT")]).await;
    assert_eq!(change.await.unwrap().1, "ALTER TABLE");
}

/// A process id seen on one node must not end a session of another.
#[tokio::test(flavor = "multi_thread")]
async fn process_ids_are_those_of_one_node() {
    let first = Database::new();
    let second = Database::new().another_node();
    let (mut a, b) = (first.connect().await, second.connect().await);
    let stranger = b.session.backend_key().0;
    let ended = a.run(&format!("select pg_terminate_backend({stranger})")).await;
    assert!(ended.starts_with("f\n"), "{ended}");
    assert_ne!(a.session.backend_key().0, stranger);
}

/// INSERT gives the row back that is not in its way any more, and meets it once more when it is deleted.
#[tokio::test(flavor = "multi_thread")]
async fn on_conflict_brings_no_deleted_row_back() {
    for _ in 0..10 {
        let db = Database::new();
        let (mut a, mut b) = (db.connect().await, db.connect().await);
        let (mut c, mut d) = (db.connect().await, db.connect().await);
        a.run("create table t (id int primary key, a int unique, x int default 0)").await;
        a.run("insert into t values (3, 3)").await;
        d.expect(&[("begin", "BEGIN"), ("insert into t values (8, 50)", "INSERT 0 1")]).await;
        b.expect(&[("begin", "BEGIN"), ("update t set a = 4 where id = 3", "UPDATE 1")]).await;
        let upsert = "insert into t values (5, 3), (7, 50), (6, 4) \
                      on conflict (a) do update set x = t.x + 1";
        let a = waiting(&db, a, upsert).await;
        b.run("commit").await;
        c.run("begin").await;
        let c = tokio::spawn(async move {
            let deleted = c.run("delete from t where id = 3").await;
            c.run("commit").await;
            deleted
        });
        tokio::time::sleep(Duration::from_millis(20)).await;
        d.run("rollback").await;
        assert_eq!(a.await.unwrap().1, "INSERT 0 3");
        assert_eq!(c.await.unwrap(), "DELETE 1");
        // Found by its index entry, or not there.
        let found = b.run("select id from t where a = 4").await;
        assert_eq!(found, b.run("select id from t where a + 0 = 4").await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_through_an_altered_sequence_is_found() {
    let db = Database::new();
    let (mut migration, mut writer) = (db.connect().await, db.connect().await);
    migration.run("create table t (id serial); insert into t default values").await;
    migration.run("begin; alter sequence t_id_seq as bigint").await;
    writer.run("begin; lock t in row exclusive mode").await;
    let writer = tokio::spawn(async move { writer.run("insert into t default values").await });
    let answers =
        (migration.run("alter table t alter id type bigint").await, writer.await.unwrap());
    let [first, second] = [&answers.0, &answers.1].map(|own| own.starts_with("ERROR 40P01"));
    assert_ne!(first, second, "{answers:?}");
}
